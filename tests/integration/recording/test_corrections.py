"""Samples of a real node are corrected, and every reader then gets the corrected ones."""

import asyncio
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from tests.support.ledger.refusals import refused
from tests.support.nodes.lying_node import METHODS, LyingNode, honest, trusting
from tests.support.nodes.single_node import SingleNode
from tests.support.proofs.verdicts import REFERENCE, reference_verdict, verdict
from tests.support.twins.dtdl import content, interface
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Identity,
    LedgerError,
    LedgerWarning,
    Permission,
    Role,
    SampleChange,
    Samples,
    Timestamp,
    connect,
    connect_sync,
    operations,
    proofs,
)
from twinledger.client.correcting.recounting import Recounting
from twinledger.client.reading.series.recorded_samples import read_samples
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US, Limits
from twinledger.devnet.upgrading import vote_for_newest
from twinledger.server.services.updates import Updates

NEW_YEAR = 1_767_225_600_000_000
"""2026-01-01T00:00Z."""
QUARTER = 15 * MINUTE_US
SLIP = [(NEW_YEAR, 20), (NEW_YEAR + QUARTER, 2100), (NEW_YEAR + 40 * DAY_US, 5)]
_numbers = count()


@dataclass(frozen=True)
class World:
    node: SingleNode
    liar: LyingNode
    admin: Identity
    folder: Path
    ledger: Any = None

    def options(self, **more: Any) -> dict[str, Any]:
        return {"profile": trusting(self.liar), "identity": self.admin, "discover": False, **more}

    def twin(self, samples: Any = SLIP, model: str = "") -> str:
        twin_id = f"pack-{next(_numbers)}"
        self.ledger.twins.create(twin_id, model=model)
        self.ledger.twins.record(twin_id, {"soh": samples})
        return twin_id

    def samples(self, twin_id: str) -> list[tuple[int, Any]]:
        return [*self.ledger.twins.samples(twin_id, "soh")]

    def run(
        self, *arguments: object, text: str | None = None, code: int = 0, key: Path | None = None
    ) -> Result:
        profile = self.folder / "profile.toml"
        profile.unlink(missing_ok=True)
        replace(trusting(self.liar), key=key or self.folder / "key").save(profile)
        line = [*map(str, arguments), "--profile", str(profile)]
        result = CliRunner().invoke(root, line, input=text, catch_exceptions=False)
        assert result.exit_code == code, result.output
        self.ledger.catch_up()
        return result


@pytest.fixture(scope="module")
def shared_world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("corrections")
    limits = Limits(max_transaction_bytes=32_768)
    with SingleNode(folder, limits=limits) as node, LyingNode(node, METHODS) as liar:
        world = World(node, liar, Identity(node.admin.identity, node.key), folder)
        world.admin.save(folder / "key")

        async def upgrade() -> None:
            async with connect(**world.options()) as ledger:
                await vote_for_newest([ledger])

        asyncio.run(upgrade())
        with connect_sync(**world.options()) as ledger:
            yield replace(world, ledger=ledger)


@pytest.fixture
def world(shared_world: World) -> Iterator[World]:
    yield shared_world
    shared_world.liar.lie = honest


def test_a_corrected_sample_counts_instead_and_its_old_value_stays(world: World) -> None:
    pack, twins = world.twin(), world.ledger.twins
    result = twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="decimal slip")

    assert result.changes == (SampleChange(NEW_YEAR + QUARTER, 2100, 21),)
    assert len(result.receipts) == 1
    assert [value for _, value in world.samples(pack)] == [20, 21, 5]
    totals = twins.totals(pack, "soh", NEW_YEAR, NEW_YEAR + DAY_US)
    assert (totals.sum, totals.max, totals.corrections) == (41, 21, 1)
    with connect_sync(**world.options(verify=False)) as trustful:
        (listed,) = trustful.twins.corrections(pack, "soh")
    assert [listed] == twins.corrections(pack, "soh", NEW_YEAR + QUARTER)
    assert (listed.changes, listed.reason) == (result.changes, "decimal slip")
    assert twins.corrections(pack, "soh", NEW_YEAR, NEW_YEAR + QUARTER) == []
    update = [*twins.history(pack)][-1]
    assert (update.corrected, update.changes) == ({"soh": result.changes}, ())
    past = twins.get(pack, at=Timestamp(NEW_YEAR + HOUR_US), device_time=True)
    assert [(each.count, each.value) for each in past.series] == [(2, 21)]


def test_withdrawing_the_last_hour_presents_the_one_before(world: World) -> None:
    pack = world.twin()
    world.ledger.twins.withdraw(pack, "soh", SLIP[2][0], reason="unplugged")
    (series,) = world.ledger.twins.get(pack).series
    assert (series.count, series.latest_us, series.value) == (2, *SLIP[1])
    assert world.samples(pack) == SLIP[:2]

    async def as_of_version_2() -> Samples:
        async with connect(**world.options()) as it:
            return await read_samples(it._session, it._reads, pack, "soh", None, None, 2)

    assert [*asyncio.run(as_of_version_2())] == SLIP


def test_many_changes_are_all_checked_before_the_first_is_sent(world: World) -> None:
    pack, twins = world.twin(), world.ledger.twins
    first = SampleChange(NEW_YEAR, 20, withdrawn=True)
    with refused(Code.SAMPLE_NOT_FOUND, "is 5, not 6"):
        twins.correct_many(pack, "soh", [first, SampleChange(SLIP[2][0], 6, 7)], reason="r")
    assert world.samples(pack) == SLIP
    result = twins.correct_many(pack, "soh", [first, SampleChange(SLIP[2][0], 5, 7)], reason="r")
    assert len(result.receipts) == 2
    assert world.samples(pack) == [SLIP[1], (SLIP[2][0], 7)]


def test_a_series_whose_samples_were_all_withdrawn_is_not_called_unknown(world: World) -> None:
    pack, twins = world.twin(SLIP[:1]), world.ledger.twins
    twins.correct_many(pack, "soh", [SampleChange(NEW_YEAR, 20, withdrawn=True)], reason="r")
    hour = NEW_YEAR, NEW_YEAR + HOUR_US
    totals = twins.totals(pack, "soh", *hour)
    assert (totals.count, totals.corrections) == (0, 1)
    assert world.samples(pack) == []
    with pytest.raises(LedgerError, match="has no series sho"):
        twins.totals(pack, "sho", *hour)


def test_of_two_values_for_one_time_the_caller_names_the_wrong_one(world: World) -> None:
    with pytest.warns(LedgerWarning, match="both count"):
        pack = world.twin([(NEW_YEAR, 1), (NEW_YEAR, 2)])
    command = "twin", "correct", pack, "soh", "2026-01-01T00:00Z", "--withdraw", "--reason", "twice"
    assert "is 1 and 2" in world.run(*command, code=1).output
    world.run(*command, "--old", 2)
    assert world.samples(pack) == [(NEW_YEAR, 1)]


def dense(length: int) -> list[tuple[int, float]]:
    return [(NEW_YEAR + each * 1000, each + 0.5) for each in range(length)]


def before_the_first_attempt(monkeypatch: pytest.MonkeyPatch, act: Callable[[], object]) -> None:
    real = Recounting.send

    async def send(*arguments: Any) -> None:
        monkeypatch.setattr(Recounting, "send", real)
        await asyncio.to_thread(act)
        await real(*arguments)

    monkeypatch.setattr(Recounting, "send", send)


def test_a_dense_hour_is_presented_once_although_a_sample_arrives_meanwhile(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    pack, late = world.twin(dense(6000)), (NEW_YEAR + QUARTER, 1.0)
    dry = world.ledger.twins.correct(pack, "soh", NEW_YEAR, 9.0, reason="r", dry_run=True)
    assert (dry.receipts, dry.simulation) == ((), None)
    with connect_sync(**world.options()) as other:
        before_the_first_attempt(monkeypatch, lambda: other.twins.record(pack, {"soh": [late]}))
        result = world.ledger.twins.correct(pack, "soh", NEW_YEAR, 9.0, reason="r")

    blocks = [world.ledger.block(each.height) for each in result.receipts]
    assert len(blocks) >= 4
    assert sum(len(it) for each in blocks for it in each.transactions) < 6001 * 18
    assert world.samples(pack) == [(NEW_YEAR, 9.0), *dense(6000)[1:], late]


@pytest.mark.parametrize("other_time_us", [NEW_YEAR, NEW_YEAR + QUARTER], ids=["other", "same"])
def test_a_correction_gives_up_only_if_somebody_corrects_the_same_sample(
    world: World, monkeypatch: pytest.MonkeyPatch, other_time_us: int
) -> None:
    pack, twins = world.twin(), world.ledger.twins
    with connect_sync(**world.options()) as other:
        before_the_first_attempt(
            monkeypatch, lambda: other.twins.correct(pack, "soh", other_time_us, 3, reason="r")
        )
        if other_time_us == NEW_YEAR:
            twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="r")
        else:
            with refused(Code.HOUR_CHANGED, "utility/admin has just corrected soh"):
                twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="r")
    expected = [3, 21, 5] if other_time_us == NEW_YEAR else [20, 3, 5]
    assert [value for _, value in world.samples(pack)] == expected


def test_a_pruned_hour_needs_a_true_copy_unless_it_has_one_sample(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    def pruned(*_: object, **_options: object) -> None:
        raise LedgerError(Code.PRUNED)

    pack = world.twin()
    monkeypatch.setattr(Updates, "history", pruned)
    command = "twin", "correct", pack, "soh", "2026-01-01T00:15Z"
    copy = "time,value\n2026-01-01T00:15Z,2100\n2026-01-01T00:00Z,{}\n"
    assert "--samples FILE" in world.run(*command, 21, "--reason", "r", code=1).output
    given = "--reason", "r", "--samples", "-"
    assert "differs" in world.run(*command, 21, *given, text=copy.format(19), code=1).output
    assert "is not known" in world.run(*command, 22, *given, text=copy.format(20)).output
    world.run(*command, 21, *given, text=copy.format(20))  # the copy is outdated by now
    export = f"time,twin,series,value\n2026-01-01T00:00Z,{pack},state,on\n" + "".join(
        f"2026-01-01T00:{at}Z,{twin},soh,{value}\n"
        for at, twin, value in (("00", pack, 20), ("00", "other", 3), ("15", pack, 21))
    )
    world.run(*command, 23, *given, "--dry-run", text=export)
    with pytest.warns(LedgerWarning, match="is not known"):
        world.ledger.twins.correct(pack, "soh", SLIP[2][0], 6, reason="r")
    monkeypatch.undo()
    assert [value for _, value in world.samples(pack)] == [20, 21, 6]


def test_a_node_cannot_hide_the_old_value_of_a_corrected_sample(world: World) -> None:
    pack = world.twin()
    world.ledger.twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="r")

    def lie(method: str, response: Any) -> Any:
        if method.endswith("GetHistory"):
            response.updates[0].operation.record.batches[0].ints[1] = 21
        return response

    world.liar.lie = lie
    with refused(Code.ANSWER_UNPROVEN):
        world.samples(pack)


def test_the_command_line_corrects_and_shows_who_when_and_why(world: World) -> None:
    pack = world.twin()
    command = "twin", "correct", pack, "soh"
    wrong_time = world.run(*command, "2026-01-01T00:16Z", 21, "--reason", "r", code=1).output
    assert "2100 at 2026-01-01T00:15:00Z" in wrong_time
    right = *command, "2026-01-01T00:15Z", 21, "--reason", "decimal\x1b[2J slip"
    assert "Would correct" in world.run(*right, "--dry-run").output
    assert world.samples(pack) == SLIP
    changes = json.loads(world.run(*right, "--json").stdout)["changes"]
    assert changes == [{"time_us": NEW_YEAR + QUARTER, "old": 2100, "new": 21, "withdrawn": False}]
    assert "is already 21" in world.run(*right, code=1).output

    for listing in (("corrections", pack, "soh"), ("history", pack)):
        line = world.run("twin", *listing).stdout.splitlines()[-1]
        assert all(each in line for each in ("2100", " 21", "utility/admin", "slip"))
        assert "\x1b" not in line
    day = "--from", "2026-01-01T00:00Z", "--to", "2026-01-01T02:00Z"
    header, *rows = world.run("twin", "totals", pack, "soh", *day, "--hourly").stdout.splitlines()
    assert [each.split()[-1] for each in (header, *rows)] == ["CORRECTIONS", "1", "0"]


def test_a_proof_of_totals_shows_their_corrections_and_checks_the_corrected_samples(
    world: World, tmp_path: Path
) -> None:
    pack = world.twin()
    world.ledger.twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="decimal slip")
    world.ledger.twins.correct(pack, "soh", SLIP[2][0], 6, reason="elsewhere")
    world.ledger.twins.correct(other := world.twin(), "soh", NEW_YEAR, 1, reason="elsewhere")
    of_other_twin = f"correction/{other}/soh/2026-01-01T00/#1".encode()
    world.ledger.twins.totals(other, "soh", NEW_YEAR, NEW_YEAR + HOUR_US)  # it is certified now
    question = proofs.totals(pack, "soh", NEW_YEAR, NEW_YEAR + DAY_US, hourly=True)
    proof = world.ledger.prove(question)
    first, _, second = proof.proven.summary[:3]
    assert "sum 41.0, mean 20.5. 1 sample was CORRECTED" in first
    assert "utility/admin corrected the sample dated 1 January 2026 at 00:15:00 UTC" in second
    assert second.endswith('from 2100 to 21, giving the reason "decimal slip".')
    assert "elsewhere" not in str(proof.proven.summary)
    bare = world.ledger.prove(replace(question, details=False))
    assert "no details of 1 of them" in bare.proven.summary[0]

    foreign = f"correction/{pack}/soh/2026-02-10T00/#1".encode()
    for key in (foreign, f"correction/{pack}/soh/2026-01-01T00/#2".encode(), of_other_twin):
        request = proofs.state([*question.fields["keys"], key]).to_message(0)
        raw, chain_id = world.node.ledger.Prove(request).bundle, world.ledger.chain_id
        assert (
            verdict(raw, chain_id, None) == reference_verdict(raw, chain_id, None) == "PROOF_STATE"
        )

    assert REFERENCE.about(bare.raw).endswith("sum 41.0, corrected 1, 1 not detailed")
    assert f"corrected 1, sample {NEW_YEAR + QUARTER} from 2100 to 21 by" in REFERENCE.about(
        proof.raw
    )
    assert reference_verdict(proof.raw, world.ledger.chain_id, None) == "PROVEN"

    proof.save(tmp_path / "p")
    for value, code in ((21, 0), (2100, 1)):
        (tmp_path / "s.csv").write_text(f"2026-01-01T00:00Z,20\n2026-01-01T00:15Z,{value}\n")
        chain = "--chain-id", world.ledger.chain_id.hex(), "--samples", str(tmp_path / "s.csv")
        result = CliRunner().invoke(root, ["verify", str(tmp_path / "p"), *chain])
        assert result.exit_code == code, result.output
    assert "the ledger has 1 sample corrected" in result.output


def test_the_independent_verifier_knows_the_records_of_protocol_2(world: World) -> None:
    hour = "pack/soh/2026-01-01T00"
    keys = [f"correction/{hour}/#1", f"recount/{hour}/#utility/admin", "fleet/utility", "approvals"]
    keys += ["approval/0000000001", "open-approvals/utility", "relationship-types/dtmi:a:B;1"]
    proof = world.ledger.prove(proofs.state(map(str.encode, keys)))
    assert reference_verdict(proof.raw, world.ledger.chain_id, None) == "PROVEN"


def test_the_work_of_a_rule_that_fired_on_the_wrong_value_is_named(
    world: World, tmp_path: Path
) -> None:
    (tmp_path / "high.rule").write_text(
        'rule high\nfor model "Cell"\nwhen telemetry.soh > 100\n'
        'then\n  create "WorkOrder" related by concerns with reading = telemetry.soh\n'
    )
    world.run("rule", "add", tmp_path / "high.rule")
    world.run("rule", "accept", "utility/high@1")
    pack = world.twin(SLIP[:1], model="Cell")
    (receipt,) = world.ledger.twins.record(pack, {"soh": SLIP[1:2]})
    order = receipt.firings[0].events[0].subject

    assert world.ledger.twins.correct(pack, "soh", NEW_YEAR, 19, reason="r").firings == ()
    result = world.run("twin", "correct", pack, "soh", "2026-01-01T00:15Z", 21, "--reason", "r")
    assert (
        f"utility/high@1 fired when the old value was recorded, and created {order}"
        in result.stderr
    )


@pytest.mark.full
def test_values_are_typed_by_the_model_and_a_changed_unit_is_announced(world: World) -> None:
    for version, unit in ((1, "metre"), (2, "foot")):
        length = content(["Telemetry", "Length"], "soh", schema="double", unit=unit)
        code = content("Telemetry", "code", schema="string")
        model_id, context = f"dtmi:utility:Rod;{version}", "dtmi:dtdl:context;2"
        world.ledger.models.add(interface(length, code, model_id=model_id, context=context))
    rod = world.twin(model="dtmi:utility:Rod;1")
    world.ledger.twins.record(rod, {"code": [(NEW_YEAR, "70")]})
    world.run("twin", "correct", rod, "code", "2026-01-01T00:00Z", 71, "--old", 70, "--reason", "r")
    assert world.ledger.twins.samples(rod, "code").values == ["71"]
    with refused(Code.MODEL_VIOLATION):
        world.ledger.twins.correct(rod, "soh", NEW_YEAR, "long", reason="r")

    world.ledger.submit(operations.Operation(migrate_twin={"twin_id": rod, "model": model_id}))
    with pytest.warns(LedgerWarning, match="was in metre .* is in foot"):
        world.ledger.twins.correct(rod, "soh", NEW_YEAR, 3, reason="r")


WRONG = "time,soh\n2026-01-01T00:00Z,20\n2026-01-01T00:15Z,2100\n2026-02-10T00:00Z,5\n"
RIGHT = WRONG.replace("2100", "21") + "2026-01-01T00:30Z,7\n"


def importing(command_name: str, pack: str, folder: Path) -> tuple[object, ...]:
    if command_name == "import":
        return "import", "-", "--twin", pack, "--yes", "--refused", folder / "refused.csv"
    return "twin", "record", pack, "soh", "--csv", "-"


@pytest.mark.parametrize("command_name", ["import", "record"])
def test_a_file_corrects_its_conflicts_once_and_brings_no_withdrawn_sample_back(
    world: World, tmp_path: Path, command_name: str
) -> None:
    pack = world.twin()
    command = importing(command_name, pack, tmp_path)
    assert "--correct --reason" in world.run(*command, text=RIGHT, code=1).output
    correcting = *command, "--correct", "--reason", "recalibrated"
    assert "from 2100 to 21" in world.run(*correcting, "--dry-run", text=RIGHT).stdout
    assert world.samples(pack) == SLIP
    for _ in range(2):
        world.run(*correcting, text=RIGHT)
        assert [value for _, value in world.samples(pack)] == [20, 21, 5, 7]
    assert [each.reason for each in world.ledger.twins.corrections(pack, "soh")] == ["recalibrated"]

    world.ledger.twins.withdraw(pack, "soh", SLIP[2][0], reason="unplugged")
    assert "withdrawn" in world.run(*correcting, text=RIGHT, code=1).output
    world.run(*command, "--on-conflict", "skip", text=RIGHT)
    assert [value for _, value in world.samples(pack)] == [20, 21, 7]


@pytest.mark.parametrize("command_name", ["import", "record"])
def test_an_old_file_undoes_a_correction_only_on_request(
    world: World, tmp_path: Path, command_name: str
) -> None:
    pack = world.twin()
    world.ledger.twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="slip")
    command = importing(command_name, pack, tmp_path)
    correcting = *command, "--correct", "--reason", "nightly"
    for each in (command, correcting):
        assert "a correction has replaced" in world.run(*each, text=WRONG, code=1).output
    world.run(*correcting, "--on-conflict", "skip", text=WRONG)
    assert [value for _, value in world.samples(pack)] == [20, 21, 5]
    world.run(*correcting, "--on-conflict", "write", text=WRONG)
    assert world.samples(pack) == SLIP


@pytest.mark.parametrize("command_name", ["import", "record"])
def test_undoing_a_correction_makes_no_other_time_count_twice(
    world: World, tmp_path: Path, command_name: str
) -> None:
    with pytest.warns(LedgerWarning):
        pack = world.twin([(NEW_YEAR, 18), (NEW_YEAR, 19), *SLIP[1:]])
    world.ledger.twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="mistaken")
    command = *importing(command_name, pack, tmp_path), "--on-conflict", "write"
    refusal = world.run(*command, "--correct", "--reason", "undo", text=WRONG, code=1)
    assert "not clear which to correct" in refusal.output
    assert [value for _, value in world.samples(pack)] == [18, 19, 21, 5]
    world.ledger.twins.withdraw(pack, "soh", SLIP[2][0], reason="mistaken")
    clear = WRONG.replace("2026-01-01T00:00Z,20\n", "")
    world.run(*command, "--correct", "--reason", "undo", text=clear)
    assert [value for _, value in world.samples(pack)] == [18, 19, 2100, 5]


@pytest.mark.parametrize("command_name", ["import", "record"])
@pytest.mark.parametrize(
    ("old", "lines"),
    [(-0.0, ["-0.0"]), (0.0, ["-0.0"]), (85, ["85", "21"])],
    ids=["minus zero", "other zero", "beside the new value"],
)
@pytest.mark.full
def test_no_form_of_a_replaced_value_comes_back_unasked(
    world: World, tmp_path: Path, command_name: str, old: float, lines: list[str]
) -> None:
    pack = world.twin([(NEW_YEAR, old)])
    world.ledger.twins.correct(pack, "soh", NEW_YEAR, 21, reason="slip")
    text = "time,soh\n" + "".join(f"2026-01-01T00:00Z,{each}\n" for each in lines)
    command = importing(command_name, pack, tmp_path)
    world.run(*command, "--correct", "--reason", "nightly", text=text, code=1)
    assert world.samples(pack) == [(NEW_YEAR, 21)]


def test_an_export_has_the_corrected_samples_and_counts_the_corrections(
    world: World, tmp_path: Path
) -> None:
    world.ledger.twins.create("site-1")
    world.ledger.twins.record("site-1", {"soh": [*SLIP, (NEW_YEAR + HOUR_US, 9)]})
    changes = SampleChange(*SLIP[1], 21), SampleChange(NEW_YEAR + HOUR_US, 9, withdrawn=True)
    world.ledger.twins.correct_many("site-1", "soh", changes, reason="r")
    export = world.ledger.export(tmp_path / "a.zip", prefix="site-", samples=True, history=True)

    assert export.samples == 3
    assert {each.kind: each.number for each in export.left_out}["corrected_values"] == 2
    plan = world.ledger.imports.plan(tmp_path / "a.zip")
    assert (plan.new.total, plan.present.samples, plan.conflicts) == (0, 3, ())


@pytest.mark.full
def test_a_device_may_not_correct_and_presents_no_dense_hour_in_vain(world: World) -> None:
    pack, device = world.twin(dense(3000)), Identity.generate("utility/gatecommand_name")
    world.ledger.submit(operations.admit_identity(device.name, device.public_key, Role.DEVICE))
    height = world.ledger.linearize()
    with connect_sync(**world.options(identity=device)) as ledger, refused(Code.ACCESS_DENIED):
        ledger.twins.correct(pack, "soh", NEW_YEAR, 9.0, reason="r")
    assert world.ledger.linearize() == height


@pytest.mark.full
def test_more_changes_than_one_correction_holds_are_divided(world: World) -> None:
    pack = world.twin(dense(300))
    changes = [SampleChange(time_us, value, -value) for time_us, value in dense(300)]
    world.ledger.twins.correct_many(pack, "soh", changes, reason="the sign was wrong")
    assert world.samples(pack) == [(time_us, -value) for time_us, value in dense(300)]
    assert len(world.ledger.twins.corrections(pack, "soh")) > 1


def guarded(world: World, samples: Any) -> tuple[str, Path]:
    """Returns a twin whose corrections need a second identity, and that identity's key file."""
    pack = world.twin(samples)
    checker = Identity.generate(f"utility/checker-{pack}")
    parties = ["identity:utility/admin", f"identity:{checker.name}"]
    world.ledger.submit(
        operations.admit_identity(checker.name, checker.public_key, Role.OPERATOR),
        operations.put_sign_off(pack, operations.sign_off(2, parties, [Permission.CORRECT])),
    )
    checker.save(world.folder / pack)
    return pack, world.folder / pack


@pytest.mark.parametrize("length", [2, pytest.param(6000, marks=pytest.mark.full)])
@pytest.mark.parametrize("grows", [pytest.param(False, marks=pytest.mark.full), True])
def test_a_guarded_correction_waits_for_approval_while_its_hour_may_grow(
    world: World, length: int, grows: bool
) -> None:
    pack, key = guarded(world, dense(length))
    command = "twin", "correct", pack, "soh", "2026-01-01T00:00Z", 9.5, "--reason", "a slip"
    assert "--ask" in world.run(*command, code=1).output
    number = json.loads(world.run(*command, "--ask", "--json").stdout)["number"]
    late = [(NEW_YEAR + QUARTER, 1.0)] * grows
    world.ledger.twins.record(pack, {"soh": late})
    assert world.samples(pack) == dense(length) + late

    assert "FAIL" not in world.run("approval", "approve", number, "--dry-run", key=key).output
    assert world.samples(pack) == dense(length) + late
    *_, outcome, event = world.run("approval", "approve", number, key=key).stdout.splitlines()
    assert (outcome[-16:], event.split()[0]) == ("It was executed.", "SAMPLES_CORRECTED")
    assert world.samples(pack) == [(NEW_YEAR, 9.5), *dense(length)[1:], *late]
    (correction,) = world.ledger.twins.corrections(pack, "soh")
    assert correction.reason == world.ledger.approvals.get(number).reason == "a slip"
    assert correction.origin.authors == ("utility/admin", f"utility/checker-{pack}")


@pytest.mark.full
def test_with_both_keys_a_guarded_correction_needs_no_approval(world: World) -> None:
    pack, key = guarded(world, SLIP)
    command = "twin", "correct", pack, "soh", "2026-01-01T00:15Z", 21, "--reason", "r"
    world.run(*command, "--also-sign", key, "--dry-run")
    world.run(*command, "--also-sign", key)
    assert [value for _, value in world.samples(pack)] == [20, 21, 5]


def test_a_number_that_becomes_a_text_is_announced(world: World) -> None:
    pack = world.twin()
    words = "twin", "correct", pack, "soh", "2026-01-01T00:15Z", "21,5", "--reason", "r"
    result = world.run(*words, "--text")
    assert 'is a number, but "21,5" is not, so sums and means will leave it out' in result.stderr


def test_a_copy_that_keeps_the_wrong_value_is_announced(world: World) -> None:
    pack, twins = world.twin(), world.ledger.twins
    with pytest.warns(LedgerWarning):
        twins.record(pack, {"soh": [SLIP[1]]})
    with pytest.warns(LedgerWarning, match="2100 more than once.* 1 more will still count"):
        twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="r")
    twins.withdraw(pack, "soh", NEW_YEAR + QUARTER, old=2100, reason="r")
    assert [value for _, value in world.samples(pack)] == [20, 21, 5]


def test_a_blank_reason_is_refused(world: World) -> None:
    with refused(Code.BAD_REQUEST):
        world.ledger.twins.correct(world.twin(), "soh", NEW_YEAR, 21, reason=" ")


def test_a_withdrawn_sample_comes_back_as_the_error_says(world: World, tmp_path: Path) -> None:
    pack, file = world.twin(), tmp_path / "a.csv"
    world.ledger.twins.withdraw(pack, "soh", NEW_YEAR, reason="r")
    file.write_text("time,soh\n2026-01-01T00:00Z,20\n")
    line = "import", file, "--twin", pack, "--yes", "--refused", tmp_path / "refused.csv"
    refusal = world.run(*line, "--correct", "--reason", "r", code=1)
    assert "Only that brings back a withdrawn sample" in refusal.stderr
    world.run(*line, "--on-conflict", "write")
    assert (NEW_YEAR, 20) in world.samples(pack)


def test_only_the_readings_of_a_firing_are_blamed_for_it(world: World) -> None:
    text = 'rule long for model "Crate" when telemetry.soh > 8 for 30m then raise warm'
    world.ledger.rules.add(text, accept=True)
    values = [5, 5, 5, 5, *[12] * 4, 5, 5]
    crate = world.twin([(NEW_YEAR + QUARTER * n, it) for n, it in enumerate(values)], "Crate")

    def is_blamed(number: int) -> bool:
        time_us = NEW_YEAR + QUARTER * number
        return bool(
            world.ledger.twins.correct(crate, "soh", time_us, 6, reason="r", dry_run=True).firings
        )

    assert [is_blamed(it) for it in (0, 3, 9)] == [False] * 3
    assert [is_blamed(it) for it in (4, 6)] == [True] * 2


@pytest.mark.parametrize("more", ["", "set spoilt = true"], ids=["raises", "acts"])
def test_only_a_rule_that_does_more_than_raise_warns_of_what_a_mirror_judges(
    world: World, more: str
) -> None:
    name = f"tub{next(_numbers)}"
    text = f'rule {name} for model "{name}" when telemetry.soh > 8 for 15m then raise warm {more}'
    world.ledger.rules.add(text, accept=True)
    values = [5, 12, 12, 12, 5, 5]
    tub = world.twin([(NEW_YEAR + QUARTER * n, it) for n, it in enumerate(values)], name)
    line = "twin", "correct", tub, "soh", "2026-01-01T00:15Z", 13, "--reason", "r"
    for option in ("--dry-run", "--allow-commands"):
        result = world.run(*line, option)
        warned = " ".join(result.stderr.split())
        assert ("for how long" in warned, "does not undo" in warned) == (bool(more),) * 2
        assert "could not tell the duration, so a mirror judges any alarm" in result.stdout


def test_an_operator_who_gets_no_detail_learns_why_a_duration_fails(world: World) -> None:
    text = 'rule vat for model "Vat" when telemetry.soh > 8 for 15m then raise warm'
    world.ledger.rules.add(text, accept=True)
    vat = world.twin([(NEW_YEAR + QUARTER * n, it) for n, it in enumerate([12, 12, 5])], "Vat")
    vet, key = Identity.generate(f"{world.admin.name.partition('/')[0]}/vet"), world.folder / "vet"
    vet.save(key)
    rights = [Permission.READ, Permission.WRITE, Permission.CORRECT]
    world.ledger.submit(
        operations.admit_identity(vet.name, vet.public_key, Role.OPERATOR),
        operations.put_rule(vat, operations.rule(f"identity:{vet.name}", rights)),
    )
    line = "twin", "correct", vat, "soh", "2026-01-01T00:15Z", 13, "--reason", "r"
    for options in (["--dry-run"], []):
        assert "so a mirror judges any alarm" in world.run(*line, *options, key=key).stdout


def test_a_rule_that_only_raises_still_warns_of_its_other_failures(world: World) -> None:
    text = 'rule odd for model "Odd" when telemetry.soh > 8 for 15m then raise warm'
    world.ledger.rules.add(text, accept=True)
    odd = world.twin([(NEW_YEAR + DAY_US, 5)], "Odd")
    late = [(NEW_YEAR, 12), (NEW_YEAR + 3 * HOUR_US, 12)]
    (receipt,) = world.ledger.twins.record(odd, {"soh": late})
    assert "not known for how long" in receipt.firings[0].detail
    with pytest.warns(LedgerWarning, match="utility/odd@1 failed"):
        world.ledger.twins.record(odd, {"soh": [(NEW_YEAR + 2 * DAY_US, "warm")]})


def test_one_command_withdraws_a_period_across_hours(world: World) -> None:
    samples = [(NEW_YEAR + QUARTER * n, it) for n, it in enumerate([1, 2, None, 4, 5.5, 6, 7])]
    with pytest.warns(LedgerWarning, match="several samples"):
        pack = world.twin([*samples, samples[3]])
    line = "twin", "correct", pack, "soh", "2026-01-01T00:15Z", "--until", "2026-01-01T01:15Z"
    assert "--until needs --withdraw" in world.run(*line, 3, "--reason", "r", code=2).stderr
    assert world.run(*line, "--withdraw", "--reason", "r").stdout.count("Withdrew") == 5
    assert sorted(world.samples(pack)) == [samples[0], *samples[5:]]
    with refused(Code.SAMPLE_NOT_FOUND):
        world.ledger.twins.withdraw(pack, "soh", samples[1][0], until=samples[5][0], reason="r")
    world.ledger.twins.withdraw(pack, "soh", NEW_YEAR, until=samples[6][0], reason="r")
    assert world.samples(pack) == samples[6:]
