"""Public ontologies, from their files through execution to checked twins."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import pytest

from tests.support.execution.chain import START_US, Chain, member, signer
from tests.support.ledger.wire import batch, record
from tests.unit.client.dtdl.corpus import needs_ontologies, ontology
from twinledger.client import operations as op
from twinledger.client.dtdl.parser import parse
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.v1 import model_pb2 as pb
from twinledger.v1.operation_pb2 import Operation

pytestmark = needs_ontologies

SIZES = {"energygrid": 113, "smartcities": 63}
# A member may register under its own name. The second is a slip in the energy grid's ids.
MEMBERS = ("digitaltwins", "igitaltwins")
# For each schema a value that fits, and one that nearly does.
VALUES: dict[str, tuple[Any, Any]] = {
    "boolean": (True, 1),
    "dateTime": ("2026-11-22T08:30:00Z", "2026-11-31T08:30:00Z"),
    "double": (5, "5"),
    "float": (1.5, 1e39),
    "integer": (-7, 2**31),
    "string": ("text", 7),
    "time": ("08:30:00Z", "24:30:00Z"),
}


@dataclass
class Registered:
    """A ledger that has the models of one ontology."""

    chain: Chain
    models: dict[str, pb.Model]

    def outcomes(self, operations: list[Operation]) -> list[str]:
        """Executes each operation in a transaction of its own."""
        by = [signer(f"{MEMBERS[0]}/admin")]
        return [self.chain.outcome(each, by=by) for each in operations]

    def lineage(self, model_id: str) -> dict[str, pb.Model]:
        """Returns a model and all that it extends."""
        model = self.models[model_id]
        inherited = [self.lineage(each) for each in model.extends]
        return {model_id: model} | {key: each[key] for each in inherited for key in each}

    def contents(self, model_id: str) -> Iterator[tuple[str, pb.Model, pb.Content]]:
        """Yields each content with its path and the model that defines it."""
        for model in self.lineage(model_id).values():
            for content in model.contents:
                yield content.name, model, content
                if content.component:
                    for path, owner, part in self.contents(content.component):
                        yield f"{content.name}/{path}", owner, part


def registered(name: str) -> Registered:
    members = [member(each, 7000 + 100 * index) for index, each in enumerate(MEMBERS)]
    genesis = Genesis.parse(build("ontologies", START_US, members, DEFAULT_LIMITS))
    for each in MEMBERS:
        genesis = genesis.signed_by(signer(f"{each}/admin"))
    chain, parsed = Chain(genesis=genesis), parse(ontology(name))
    assert (parsed.problems, len(parsed.models)) == ((), SIZES[name])
    for model in parsed.models:
        owner = signer(f"{model.id.split(':')[1]}/admin")
        assert chain.outcome(op.register_model(model), by=[owner]) == "COMMITTED", model.id
    return Registered(chain, {model.id: model for model in parsed.models})


@pytest.mark.full
@pytest.mark.parametrize(
    ("name", "member_name", "size"), [("rec4", "org", 1364), ("willow", "com", 3700)]
)
def test_a_ledger_registers_every_interface_of_a_building_ontology(
    name: str, member_name: str, size: int
) -> None:
    owner = signer(f"{member_name}/admin")
    founders = [member(member_name, 7000)]
    genesis = Genesis.parse(build("buildings", START_US, founders, DEFAULT_LIMITS))
    chain, models = Chain(genesis=genesis.signed_by(owner)), parse(ontology(name)).models
    outcomes = [chain.outcome(op.register_model(each), by=[owner]) for each in models]
    assert outcomes == ["COMMITTED"] * size


def values_of(model: pb.Model, schema: pb.Schema) -> list[Any]:
    """Returns a value that fits, and then that value with each one of its parts made wrong."""
    if schema.standard:
        return list(VALUES[schema.standard])
    complex_schema = model.schemas[schema.complex]
    match complex_schema.WhichOneof("kind"):
        case "array":
            right, *wrong = values_of(model, complex_schema.array)
            return [[right, right], *([right, each] for each in wrong), right]
        case "map":
            return map_values({"key": values_of(model, complex_schema.map.schema)})
        case "enum":
            last = complex_schema.enum.values[-1].value
            if last.HasField("int_value"):
                return [last.int_value, 2**31 - 1]
            return [last.string_value, f"{last.string_value} "]
        case _:
            fields = complex_schema.object.fields
            parts = {each.name: values_of(model, each.quantity.schema) for each in fields}
            right, *wrong = map_values(parts)
            return [right, *wrong, right | {"unknown": 1}]


def map_values(parts: Mapping[str, list[Any]]) -> list[dict[str, Any]]:
    right = {key: values[0] for key, values in parts.items()}
    return [right, *(right | {key: each} for key, values in parts.items() for each in values[1:])]


@pytest.mark.slow
@pytest.mark.parametrize("name", SIZES)
@pytest.mark.parametrize("step", [12, pytest.param(1, marks=pytest.mark.full)])
def test_a_twin_of_each_interface_is_refused_when_any_one_value_is_wrong(
    name: str, step: int
) -> None:
    ledger = registered(name)
    refused = 0
    for index, model_id in list(enumerate(ledger.models))[::step]:
        parts = {
            path: values_of(model, content.property.quantity.schema)
            for path, model, content in ledger.contents(model_id)
            if content.HasField("property")
        }
        right, *wrong = (
            op.create_twin(f"twin-{index}", model=model_id, set=values)
            for values in map_values(parts)
        )
        expected = ["MODEL_VIOLATION"] * len(wrong) + ["COMMITTED"]
        assert ledger.outcomes([*wrong, right]) == expected, model_id
        refused += len(wrong)
    assert refused > 500 // step


@pytest.mark.full
def test_a_series_of_an_interface_takes_only_samples_that_fit() -> None:
    outcomes: list[tuple[str, ...]] = []
    for ledger in map(registered, SIZES):
        for index, model_id in enumerate(ledger.models):
            for path, model, content in ledger.contents(model_id):
                if content.HasField("telemetry"):
                    twin = f"twin-{index}-{len(outcomes)}"
                    right, wrong, *_ = (
                        record(twin, batch(path, [1], [value]))
                        for value in values_of(model, content.telemetry.schema)
                    )
                    created = op.create_twin(twin, model=model_id)
                    outcomes.append(tuple(ledger.outcomes([created, wrong, right])))
    assert set(outcomes) == {("COMMITTED", "MODEL_VIOLATION", "COMMITTED")}


@pytest.mark.full
def test_a_relationship_takes_a_twin_of_its_target_and_targets_may_be_missing() -> None:
    missing = []
    for name in SIZES:
        ledger = registered(name)
        twins = {model_id: f"twin-{index}" for index, model_id in enumerate(ledger.models)}
        creations = [op.create_twin(twin, model=model_id) for model_id, twin in twins.items()]
        creations += [op.create_twin(f"other-{twin}", model=key) for key, twin in twins.items()]
        assert set(ledger.outcomes([*creations, op.create_twin("plain")])) == {"COMMITTED"}
        for model_id, model in ledger.models.items():
            for content in (each for each in model.contents if each.relationship.target):
                source, target = twins[model_id], content.relationship.target
                assert ledger.outcomes([op.relate(source, content.name, "plain")]) == [
                    "MODEL_VIOLATION"
                ]
                if target in twins:
                    fitting = op.relate(source, content.name, f"other-{twins[target]}")
                    assert ledger.outcomes([fitting]) == ["COMMITTED"]
                else:
                    missing.append(target)
    assert (len(missing), len(set(missing))) == (26, 21)
