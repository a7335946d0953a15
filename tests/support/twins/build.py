"""Builders of Model messages for tests.

    model("dtmi:maker:Pump;1", prop("flow", "double"), telemetry("modes", array(enum("on", "off"))))

A schema is a DTDL term, or the result of `array`, `map_of`, `enum` or `obj`.
"""

from collections.abc import Callable, Iterable

from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.models import CompiledModel, compile_model, read_model
from twinledger.v1 import model_pb2 as pb

Schema = str | Callable[[pb.Model], pb.ComplexSchema]
Content = Callable[[pb.Model], pb.Content]


def model(
    model_id: str, *contents: Content, extends: Iterable[str] = (), dtdl_version: int = 3
) -> pb.Model:
    message = pb.Model(id=model_id, dtdl_version=dtdl_version, extends=extends)
    message.contents.extend([content(message) for content in contents])
    return message


def compiled(*models: pb.Model) -> CompiledModel:
    """Compiles models in order and returns the last."""
    known: dict[str, CompiledModel] = {}
    for each in models:
        known[each.id] = compile_model(read_model(each), known.get)
    return known[models[-1].id]


def prop(name: str, schema: Schema, *, writable: bool = False) -> Content:
    return lambda m: pb.Content(
        name=name, property=pb.PropertyContent(quantity=_quantity(m, schema), writable=writable)
    )


def telemetry(name: str, schema: Schema) -> Content:
    return lambda m: pb.Content(name=name, telemetry=_quantity(m, schema))


def command(name: str, request: Schema | None = None, response: Schema | None = None) -> Content:
    return lambda m: pb.Content(
        name=name,
        command=pb.CommandContent(
            request=None if request is None else _field(m, "request", request),
            response=None if response is None else _field(m, "response", response),
        ),
    )


def relationship(name: str, target: str = "", most: int = 0) -> Content:
    rule = pb.RelationshipContent(target=target, max_multiplicity=most)
    return lambda _: pb.Content(name=name, relationship=rule)


def component(name: str, model_id: str) -> Content:
    return lambda _: pb.Content(name=name, component=model_id)


def array(item: Schema) -> Schema:
    return lambda m: pb.ComplexSchema(array=_quantity(m, item).schema)


def map_of(item: Schema) -> Schema:
    return lambda m: pb.ComplexSchema(map=_quantity(m, item))


def enum(*values: int | str) -> Schema:
    named = [pb.EnumValue(name=f"v{n}", value=to_wire(value)) for n, value in enumerate(values)]
    return lambda _: pb.ComplexSchema(enum=pb.EnumSchema(values=named))


def obj(**fields: Schema) -> Schema:
    return lambda m: pb.ComplexSchema(
        object=pb.ObjectSchema(fields=[_field(m, name, each) for name, each in fields.items()])
    )


def _field(message: pb.Model, name: str, schema: Schema) -> pb.Field:
    return pb.Field(name=name, quantity=_quantity(message, schema))


def _quantity(message: pb.Model, schema: Schema) -> pb.Quantity:
    if isinstance(schema, str):
        return pb.Quantity(schema=pb.Schema(standard=schema))
    message.schemas.append(schema(message))
    return pb.Quantity(schema=pb.Schema(complex=len(message.schemas) - 1))
