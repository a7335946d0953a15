"""Models are registered, read and used through the SDK and the command line, on one real node."""

import asyncio
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.user import User
from tests.support.nodes.single_node import SingleNode
from tests.support.twins.build import model, prop
from twinledger.client import (
    AddedModels,
    Code,
    Identity,
    InvalidDocuments,
    LedgerError,
    Profile,
    Role,
    SyncLedger,
    TrustedNode,
    connect,
    connect_sync,
    operations,
)
from twinledger.client.sending.sender import Sender
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.limits import Limits
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.consortium_service_pb2_grpc import ConsortiumServiceStub

PUMP = "dtmi:utility:Pump;1"


def interface(model_id: str, *contents: dict[str, Any], **more: Any) -> dict[str, Any]:
    context = ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"]
    head = {"@context": context, "@id": model_id, "@type": "Interface"}
    return {**head, "contents": list(contents), **more}


def dtdl_property(name: str, schema: str, **more: Any) -> dict[str, Any]:
    return {"@type": "Property", "name": name, "schema": schema, **more}


def lineage(name: str, count: int) -> list[dict[str, Any]]:
    """Models of which each extends the one before it, the first a pump; the youngest first."""
    ids = [PUMP, *(f"dtmi:utility:{name}:M{number};1" for number in range(count))]
    return [interface(ids[n + 1], extends=ids[n]) for n in reversed(range(count))]


LENGTH = {"@type": ["Property", "Length"], "unit": "metre"}
DOCUMENTS = [
    interface(
        PUMP,
        dtdl_property("head", "double", **LENGTH),
        {"@type": "Component", "name": "motor", "schema": "dtmi:utility:Motor;1"},
        extends="dtmi:utility:Asset;1",
    ),
    interface(
        "dtmi:utility:Asset;1",
        dtdl_property("serial", "string", writable=True),
        dtdl_property("installed", "dateTime"),
    ),
    interface("dtmi:utility:Motor;1", dtdl_property("shaft", "double", **LENGTH)),
]


@dataclass(frozen=True)
class World:
    node: SingleNode
    profile: Path
    admin: Identity

    def type(self, *words: object) -> str:
        return User().type(*words, "--profile", self.profile)

    def fail(self, code: str, *words: object) -> str:
        return User().fail(code, *words, "--profile", self.profile)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("registry")
    with SingleNode(folder, limits=Limits(max_operations=3)) as node:
        admin = Identity(node.admin.identity, node.key)
        admin.save(folder / "admin.key")
        certificates = (node.held[node.node_id].certificate,)
        trusted = TrustedNode(node.node_id, node.client_address, node.peer_address, certificates)
        Profile(node.genesis.chain_id, (trusted,), key=folder / "admin.key").save(folder / "p.toml")
        (folder / "pump.json").write_text(json.dumps(DOCUMENTS))
        world = World(node, folder / "p.toml", admin)
        world.type("model", "add", folder / "pump.json")
        yield world


@pytest.fixture
def ledger(world: World) -> Iterator[SyncLedger]:
    with connect_sync(profile=world.profile, identity=world.admin) as connected:
        yield connected


def ids(ledger: SyncLedger, prefix: str) -> list[str]:
    return [each.model.id for each in ledger.models.list(prefix=prefix)]


def test_models_in_any_order_build_on_the_ledgers_and_fill_their_transactions(ledger: SyncLedger):
    documents = lineage("packed", 7)
    outcome = ledger.models.add(*documents)
    assert [len(each.events) for each in outcome.receipts] == [3, 3, 1]
    assert list(outcome.added) == ids(ledger, "dtmi:utility:packed:")
    resolved = ledger.models.resolve(outcome.added[-1])
    assert list(resolved)[2:] == [PUMP, *outcome.added]
    again = ledger.models.add(documents)
    assert (again.added, again.unchanged, again.receipts) == ((), outcome.added, ())


def test_an_interrupted_call_is_completed_by_the_next(
    ledger: SyncLedger, monkeypatch: pytest.MonkeyPatch
):
    submit = Sender.submit

    async def interrupted(*arguments: Any, **options: Any) -> None:
        await submit(*arguments, **options)
        raise LedgerError(Code.CONNECTION_LOST)

    with monkeypatch.context() as patch:
        patch.setattr(Sender, "submit", interrupted)
        with pytest.raises(LedgerError, match="CONNECTION_LOST"):
            ledger.models.add(lineage("resumed", 5))
    outcome = ledger.models.add(lineage("resumed", 5))
    assert (len(outcome.unchanged), len(outcome.added)) == (3, 2)


def test_two_calls_at_once_register_a_model_once_and_both_succeed(world: World, ledger: SyncLedger):
    async def race() -> list[AddedModels]:
        async with connect(profile=world.profile, identity=world.admin) as own:
            return await asyncio.gather(*(own.models.add(lineage("raced", 7)) for _ in range(2)))

    outcomes = asyncio.run(race())
    ledger.linearize()
    added = sorted(each for outcome in outcomes for each in outcome.added)
    assert added == ids(ledger, "dtmi:utility:raced:")
    assert len(added) == 7


def test_nothing_is_sent_if_one_document_differs_from_its_model_or_lacks_its_parent(
    ledger: SyncLedger,
):
    new = interface("dtmi:utility:unsent:Good;1")
    other = interface(
        "dtmi:utility:Asset;1", dtdl_property("serial", "long"), dtdl_property("x", "long")
    )
    explained = "yours adds x and lacks installed and changes serial"
    with pytest.raises(LedgerError, match=f"MODEL_EXISTS.*by utility/admin in block.*{explained}"):
        ledger.models.add(new, other)
    with pytest.raises(InvalidDocuments) as invalid:
        ledger.models.add(new, interface("dtmi:utility:B;1", extends="dtmi:utility:None;1"))
    assert [(each.document, each.rule) for each in invalid.value.problems] == [
        ("document 2", "missing")
    ]
    with pytest.raises(LedgerError, match=r"BAD_REQUEST.*no such\.json"):
        ledger.models.add(new, "no such.json")
    assert ids(ledger, "dtmi:utility:unsent:") == []


@pytest.mark.parametrize("verify", [True, False])
def test_an_operator_registers_and_reads_although_absences_are_not_proven_to_it(
    world: World, ledger: SyncLedger, verify: bool
):
    operator = Identity.generate(f"utility/operator-{verify}")
    ledger.identities.admit(operator.name, operator.public_key, Role.OPERATOR)
    with connect_sync(profile=world.profile, identity=operator, verify=verify) as own:
        outcome = own.models.add(lineage(f"by{verify}", 8), *DOCUMENTS)
        assert (len(outcome.added), len(outcome.unchanged)) == (8, 3)
        assert own.models.get(PUMP) == ledger.models.get(PUMP)
        assert ids(own, f"dtmi:utility:by{verify}:") == list(outcome.added)
        with pytest.raises(LedgerError, match="MODEL_NOT_FOUND"):
            own.models.get("dtmi:utility:Pump;2")


def test_a_page_of_models_is_bounded_in_number_and_in_bytes(world: World, ledger: SyncLedger):
    large = [model(f"dtmi:utility:large:M{number};1", prop("x", "long")) for number in range(7)]
    for each in large:
        each.labels.description.add(language="en", text="x" * 180_000)
        ledger.submit(operations.register_model(each))
    stub, prefix = ConsortiumServiceStub(world.node.channel), "dtmi:utility:large:"
    for page_size, expected in ((2, 2), (1000, 6)):
        page = stub.ListModels(pb.ListModelsRequest(prefix=prefix, page_size=page_size))
        assert (len(page.records), page.next_after_id) == (expected, large[expected - 1].id)
    assert [each.model for each in ledger.models.list(prefix=prefix)] == large


def test_one_printed_command_gets_all_missing_namespaces(world: World, tmp_path: Path):
    foreign = ("dtmi:com:example:Thermostat;1", "dtmi:com:example:a:B;1", "dtmi:acme:Valve;1")
    for number, each in enumerate(foreign):
        (tmp_path / f"{number}.json").write_text(json.dumps(interface(each)))
    output = world.fail("NAMESPACE_DENIED", "model", "add", tmp_path)
    assert "grant-namespace dtmi:acme dtmi:com:example utility --profile" in output
    assert "has passed" in User().follow(Step.GRANT_NAMESPACE, output)
    assert "Registered 3 models in 1 transaction." in world.type("model", "add", tmp_path)
    world.type("consortium", "propose", "revoke-namespace", "dtmi:acme")
    assert "revoke_namespaces dtmi:acme " in world.type("consortium", "proposals")
    state = json.loads(world.type("consortium", "show", "--json"))
    assert state["namespaces"] == {"dtmi:com:example": "utility"}


def test_an_id_that_the_shell_cut_off_leads_to_the_list(world: World):
    output = world.fail("MODEL_NOT_FOUND", "model", "show", "dtmi:utility:Pump")
    assert PUMP in User().follow(Step.LIST_MODELS, output)


def test_a_misfit_leads_to_the_model(world: World):
    output = world.fail("MODEL_VIOLATION", "twin", "create", "misfit", "--model", PUMP, "haed=1")
    assert "motor/shaft" in User().follow(Step.SHOW_MODEL, output)


def test_show_lists_what_is_inherited_and_in_components(world: World):
    rows = [line.split() for line in world.type("model", "show", PUMP).splitlines()]
    assert rows[-5:] == [
        ["serial", "property", "-", "yes", "dtmi:utility:Asset;1", "string"],
        ["installed", "property", "-", "no", "dtmi:utility:Asset;1", "dateTime"],
        ["head", "property", "metre", "no", "-", "double"],
        ["motor", "component", "-", "-", "-", "dtmi:utility:Motor;1"],
        ["motor/shaft", "property", "metre", "no", "dtmi:utility:Motor;1", "double"],
    ]


def test_typed_values_mean_what_the_model_needs_and_are_read_with_units(world: World):
    values = ("serial=1.10", "installed=2026-03-01T08:00+01:00", "head=5", "motor/shaft=0.5")
    world.type("twin", "create", "pump-1", "--model", PUMP, *values)
    assert '"7"' in world.type("twin", "set", "pump-1", "serial=7", "--dry-run")
    world.type("twin", "set", "pump-1", "--desired", "serial=true")
    output = world.type("twin", "get", "pump-1")
    for text in ('"1.10"', '"true"', '"2026-03-01T07:00:00Z"', " 5.0 metre ", " 0.5 metre "):
        assert text in output
    for misfit, advice in (
        ("installed=2026-03-01T08:00", "like 2026-11-22T08:30:00Z"),
        ("serial=null", "must be a text, not null"),
        ("head=high", "must be a double"),
    ):
        assert advice in world.fail("MODEL_VIOLATION", "twin", "set", "pump-1", misfit)


def test_the_proof_of_a_model_reads_as_sentences_offline(world: World, tmp_path: Path):
    proven = world.type("model", "prove", PUMP, "--out", tmp_path / "proof")
    assert f"the ledger held the model {PUMP}, which utility/admin" in proven.splitlines()[0]
    output = " ".join(User().follow(Step.VERIFY, proven).split())
    assert "It extends dtmi:utility:Asset;1. " in output
    assert "It has the property head (double in metre)." in output
    assert "It has the writable property serial (string)." in output


def test_an_export_has_the_needed_models_first_and_registers_as_the_same(ledger: SyncLedger):
    documents = ledger.models.export(PUMP)
    exported = tuple(each["@id"] for each in documents)
    assert (sorted(exported), exported[-1]) == (sorted(each["@id"] for each in DOCUMENTS), PUMP)
    assert sorted(ledger.models.add(documents).unchanged) == sorted(exported)
    assert ledger.models.export(prefix="dtmi:utility:Pump;1") == documents


def test_an_export_says_which_models_are_not_dtdl(ledger: SyncLedger):
    handmade = model("dtmi:utility:handmade:A;1", prop("flow", "double"))
    handmade.contents[0].property.quantity.unit = "bucketsPerDay"
    ledger.submit(operations.register_model(handmade))
    with pytest.warns(UserWarning, match="gives a different model: dtmi:utility:handmade:A;1"):
        ledger.models.export(handmade.id)


@pytest.mark.parametrize("name", ["folder", "file.json"])
def test_the_export_command_writes_what_can_be_added_and_replaces_nothing(
    world: World, tmp_path: Path, name: str
):
    out = tmp_path / name
    assert "Wrote 3 models" in world.type("model", "export", PUMP, "--out", out)
    assert "3 models were registered already" in world.type("model", "add", out)
    assert "exists already" in world.fail("BAD_REQUEST", "model", "export", "--out", out)
    for absent in (["dtmi:utility:Absent;1"], ["--prefix", "dtmi:absent"]):
        world.fail("MODEL_NOT_FOUND", "model", "export", *absent)
