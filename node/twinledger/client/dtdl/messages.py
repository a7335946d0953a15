"""Writes a checked interface as a `Model` message."""

from functools import partial
from typing import Final

from twinledger.client.dtdl.elements import Element, Reference
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.models.definition import DEFINITION_BYTES_MAX
from twinledger.v1 import model_pb2 as pb

_TEXT_OVERHEAD: Final = 4  # a canonical value also holds the name of the field, which is no shorter


def to_message(interface: Element) -> pb.Model:
    """Returns the model of an interface that passed `check_structure`.

    Raises:
        LedgerError: MODEL_TOO_LARGE.
    """
    return _Writer().model(interface)


def _id_of(link: Element | Reference | str) -> str:
    return link if isinstance(link, str) else link.id


class _Writer:
    """Writes one model. A schema is written once, however often it is used."""

    def __init__(self) -> None:
        self._schemas: list[pb.ComplexSchema] = []
        self._positions: dict[Element, int] = {}
        self._size = 0

    def model(self, interface: Element) -> pb.Model:
        contents = [self._content(child) for child in interface.children("contents")]
        return pb.Model(
            id=interface.id,
            dtdl_version=interface.dialect.version,
            extends=dict.fromkeys(map(_id_of, interface.links.get("extends", ()))),
            contents=contents,
            schemas=self._schemas,
            labels=self._labels(interface),
        )

    def _content(self, element: Element) -> pb.Content:
        content = partial(pb.Content, name=element.literals["name"], labels=self._labels(element))
        match element.class_name:
            case "Property":
                quantity = self._quantity(element)
                writable = element.literals.get("writable", False)
                return content(property=pb.PropertyContent(quantity=quantity, writable=writable))
            case "Telemetry":
                return content(telemetry=self._quantity(element))
            case "Command":
                request, response = (
                    next(map(self._field, element.children(name)), None)
                    for name in ("request", "response")
                )
                return content(command=pb.CommandContent(request=request, response=response))
            case "Relationship":
                relationship = pb.RelationshipContent(
                    target=element.literals.get("target", ""),
                    max_multiplicity=element.literals.get("maxMultiplicity", 0),
                    properties=[self._field(child) for child in element.children("properties")],
                )
                return content(relationship=relationship)
            case _:
                return content(component=_id_of(element.links["schema"][0]))

    def _field(self, element: Element) -> pb.Field:
        name = element.literals["name"]
        return pb.Field(name=name, quantity=self._quantity(element), labels=self._labels(element))

    def _quantity(self, element: Element) -> pb.Quantity:
        return pb.Quantity(
            schema=self._schema(element.links["schema"][0]),
            semantic_type=element.semantic_type,
            unit=_id_of(element.links["unit"][0]) if element.semantic_type else "",
        )

    def _schema(self, link: Element | Reference | str) -> pb.Schema:
        if not isinstance(link, Element):
            return pb.Schema(standard=_id_of(link))
        if link not in self._positions:
            self._schemas.append(self._complex_schema(link))
            self._positions[link] = len(self._schemas) - 1
        return pb.Schema(complex=self._positions[link])

    def _complex_schema(self, element: Element) -> pb.ComplexSchema:
        match element.class_name:
            case "Array":
                return pb.ComplexSchema(array=self._schema(element.links["elementSchema"][0]))
            case "Map":
                return pb.ComplexSchema(map=self._quantity(element.children("mapValue")[0]))
            case "Enum":
                values = [self._enum_value(child) for child in element.children("enumValues")]
                return pb.ComplexSchema(enum=pb.EnumSchema(values=values))
            case _:
                fields = [self._field(child) for child in element.children("fields")]
                return pb.ComplexSchema(object=pb.ObjectSchema(fields=fields))

    def _enum_value(self, element: Element) -> pb.EnumValue:
        name = element.literals["name"]
        value = element.literals["enumValue"]
        self._count(str(value))
        return pb.EnumValue(name=name, value=to_wire(value), labels=self._labels(element))

    def _labels(self, element: Element) -> pb.Labels | None:
        self._count(element.literals.get("name", element.id))
        display_name, description = (
            [
                pb.LocalText(language=self._count(language), text=self._count(text))
                for language, text in sorted(element.literals.get(name, {}).items())
            ]
            for name in ("displayName", "description")
        )
        if not display_name and not description:
            return None
        return pb.Labels(display_name=display_name, description=description)

    def _count(self, text: str) -> str:
        """Returns a text. A shared field is copied at each use, so copies must be bounded."""
        self._size += len(text) + _TEXT_OVERHEAD
        if self._size > DEFINITION_BYTES_MAX:
            detail = f"its names and texts take more than {DEFINITION_BYTES_MAX:,} bytes"
            raise LedgerError(Code.MODEL_TOO_LARGE, detail)
        return text
