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

from tests.support.client.fake_node import Refusal
from tests.support.ledger.refusals import refused
from tests.support.nodes.lying_node import METHODS, LyingNode, honest, nothing, trusting
from tests.support.nodes.single_node import SingleNode
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Identity,
    LedgerWarning,
    SampleChange,
    Samples,
    Timestamp,
    connect,
    connect_sync,
    proofs,
)
from twinledger.client.correcting.recounting import Recounting
from twinledger.client.reading.recorded_samples import read_samples
from twinledger.devnet.preview import vote_for_newest
from twinledger.ledger.limits import DAY_US, HOUR_US, MINUTE_US, Limits

NEW_YEAR = 1_767_225_600_000_000
"""2026-01-01T00:00Z."""
QUARTER = 15 * MINUTE_US
SLIP = [(NEW_YEAR, 20), (NEW_YEAR + QUARTER, 2100), (NEW_YEAR + 40 * DAY_US, 5)]
_numbers = count()


@dataclass(frozen=True)
class World:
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

    def run(self, *arguments: object, text: str | None = None, code: int = 0) -> Result:
        line = [*map(str, arguments), "--profile", str(self.folder / "profile.toml")]
        result = CliRunner().invoke(root, line, input=text, catch_exceptions=False)
        assert result.exit_code == code, result.output
        self.ledger.catch_up()
        return result

    def prune(self) -> None:
        self.liar.refuse = lambda method, _: Refusal("PRUNED") if method == "GetHistory" else None


@pytest.fixture(scope="module")
def shared_world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("corrections")
    limits = Limits(max_transaction_bytes=32_768)
    with SingleNode(folder, limits=limits) as node, LyingNode(node, METHODS) as liar:
        world = World(liar, Identity(node.admin.identity, node.key), folder)
        world.admin.save(folder / "key")
        replace(trusting(liar), key=folder / "key").save(folder / "profile.toml")

        async def upgrade() -> None:
            async with connect(**world.options()) as ledger:
                await vote_for_newest([ledger])

        asyncio.run(upgrade())
        with connect_sync(**world.options()) as ledger:
            yield replace(world, ledger=ledger)


@pytest.fixture
def world(shared_world: World) -> Iterator[World]:
    yield shared_world
    shared_world.liar.lie, shared_world.liar.refuse = honest, nothing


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


def test_a_pruned_hour_needs_a_true_copy_unless_it_has_one_sample(world: World) -> None:
    pack = world.twin()
    world.prune()
    command = "twin", "correct", pack, "soh", "2026-01-01T00:15Z"
    copy = "time,value\n2026-01-01T00:15Z,2100\n2026-01-01T00:00Z,{}\n"
    assert "--samples FILE" in world.run(*command, 21, "--reason", "r", code=1).output
    given = "--reason", "r", "--samples", "-"
    assert "differs" in world.run(*command, 21, *given, text=copy.format(19), code=1).output
    assert "is not known" in world.run(*command, 22, *given, text=copy.format(20)).output
    world.run(*command, 21, *given, text=copy.format(20))  # the copy is outdated by now
    with pytest.warns(LedgerWarning, match="is not known"):
        world.ledger.twins.correct(pack, "soh", SLIP[2][0], 6, reason="r")
    world.liar.refuse = nothing
    assert [value for _, value in world.samples(pack)] == [20, 21, 6]


def test_a_node_cannot_hide_the_old_value_of_a_corrected_sample(world: World) -> None:
    pack = world.twin()
    world.ledger.twins.correct(pack, "soh", NEW_YEAR + QUARTER, 21, reason="r")

    def lie(method: str, response: Any) -> Any:
        if method == "GetHistory":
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
    for key in (foreign, f"correction/{pack}/soh/2026-01-01T00/#2".encode()):
        with refused(Code.PROOF_STATE, "is no correction of its totals"):
            world.ledger.prove(proofs.state([*question.fields["keys"], key]))

    proof.save(tmp_path / "p")
    for value, code in ((21, 0), (2100, 1)):
        (tmp_path / "s.csv").write_text(f"2026-01-01T00:00Z,20\n2026-01-01T00:15Z,{value}\n")
        chain = "--chain-id", world.ledger.chain_id.hex(), "--samples", str(tmp_path / "s.csv")
        result = CliRunner().invoke(root, ["verify", str(tmp_path / "p"), *chain])
        assert result.exit_code == code, result.output
    assert "the ledger has 1 sample corrected" in result.output
