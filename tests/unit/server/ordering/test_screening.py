"""A node that lags behind a private write lets no plain value for its path pass."""

import asyncio
import os
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest

from scripts.benchmark.chain import ADMIN
from scripts.benchmark.hostile.filling import ground_now
from tests.support.client.looped import looped
from tests.support.execution.protocol_2 import correcting
from tests.support.node_parts.ordering import CALLER, World, world
from twinledger.client import operations as op
from twinledger.consensus import EntryKind, NodeId
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.execution.results import Block
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import sign
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.server.ordering.lag import LeaderContact, UnexecutedPuts
from twinledger.server.ordering.pool import Pool
from twinledger.server.ordering.screening import screen as screening
from twinledger.server.ordering.statuses import Waiting

PUT = op.put_content("a", "reported/x", bytes(range(32)), ["member:utility"])
PLAIN = op.update_twin("a", set={"x": "secret"})
MISTYPED = op.update_twin("a", set={"xx": "secret"})


def signed(here: World, *operations: op.Operation, mark: bytes = b"") -> bytes:
    salt = mark + os.urandom(16 - len(mark))
    expires_at_us = time.time_ns() // 1000 + 600_000_000
    return sign(here.chain.genesis.chain_id, [ADMIN], operations, expires_at_us, salt)


async def execute(here: World, *operations: op.Operation) -> None:
    body = encode_body(time.time_ns() // 1000, [signed(here, *operations)])
    (execution,) = here.chain.extend([(EntryKind.BLOCK, body)])
    assert not execution.refusals
    await here.submission.executed(execution)
    here.node.notifier.advance(execution.header.height)


def leader_has_committed(here: World, height: int) -> AsyncMock:
    """Returns the question for the leader's height, which has this answer."""
    here.submission.screening.reads = Mock(height=(question := AsyncMock(return_value=height)))
    return question


async def status_of(here: World, *operations: op.Operation, mark: bytes = b"") -> Any:
    ((_, status),) = await here.submission.submit([signed(here, *operations, mark=mark)], CALLER)
    return status.code if isinstance(status, LedgerError) else status


def logged(height: int, *raws: bytes) -> Any:
    return Mock(index=height, payload=encode_body(1, raws), kind=EntryKind.BLOCK, term=1)


@looped
async def test_a_put_in_the_log_holds_up_no_value_for_a_public_path(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        await execute(here, op.create_twin("a", set={"y": 0}))
        question = leader_has_committed(here, 2)
        here.node.replica.unexecuted_puts.logged([logged(2, signed(here, PUT))], Block.of)
        assert await status_of(here, op.update_twin("a", set={"y": 1})) == Waiting()
        question.assert_not_called()
        waiting = asyncio.gather(status_of(here, PLAIN), status_of(here, MISTYPED))
        await asyncio.sleep(0)
        await execute(here, PUT)
        assert await waiting == [Code.PROPERTY_IS_PRIVATE] * 2


@looped
async def test_what_had_no_content_is_looked_at_again_after_a_put(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        leader_has_committed(here, 2)
        await execute(here, op.create_twin("a"))
        assert await status_of(here, PLAIN) == Waiting()
        await execute(here, PUT)
        assert await status_of(here, PLAIN) is Code.PROPERTY_IS_PRIVATE
        assert await status_of(here, op.update_twin("a", delete=["x"])) == Waiting()
        beside = op.update_twin("a", set={"y": 1})
        await execute(here, beside)
        assert await status_of(here, beside) == Waiting()
        await execute(here, op.update_twin("a", delete=["y"]))
        assert await status_of(here, beside) is Code.PROPERTY_IS_PRIVATE


@looped
async def test_a_node_that_lags_behind_an_erasure_does_not_refuse_by_it(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        await execute(here, op.create_twin("a"), PUT)
        leader_has_committed(here, 2)
        waiting = asyncio.create_task(status_of(here, PLAIN, mark=b"PUB!"))
        await asyncio.sleep(0)
        await execute(here, op.erase_content("a", "reported/x"))
        assert await waiting == Waiting()
        assert await status_of(here, PLAIN) is Code.PROPERTY_IS_PRIVATE


@looped
async def test_a_put_in_the_log_holds_up_the_samples_of_its_name(tmp_path: Path) -> None:
    sample = op.record("a", {"x": [(1_735_732_800_000_000, 1.5)]})
    with world(tmp_path) as here:
        await execute(here, op.create_twin("a"))
        assert await status_of(here, sample) == Waiting()
        leader_has_committed(here, 2)
        here.node.replica.unexecuted_puts.logged([logged(2, signed(here, PUT))], Block.of)
        waiting = asyncio.create_task(status_of(here, sample))
        await asyncio.sleep(0)
        await execute(here, PUT)
        assert await waiting is Code.PROPERTY_IS_PRIVATE
        assert await status_of(here, sample, mark=b"PUB!") == Waiting()


@looped
async def test_without_a_leader_a_suspect_is_refused_for_now(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        await execute(here, op.create_twin("a", set={"y": 0}), PUT)
        assert await status_of(here, PLAIN) is Code.NO_LEADER
        assert await status_of(here, op.update_twin("a", set={"y": 1})) == Waiting()


@looped
async def test_a_follower_gives_the_leaders_refusal_once_it_sees_the_reason(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        leader_has_committed(here, 2)
        await execute(here, op.create_twin("a"))
        await status_of(here, PLAIN)
        (forwarded,) = refused = here.node.pool.take(1, 10_000, 10_000)
        outcomes: list[Any] = []
        here.node.notifier.subscribe(forwarded.id, outcomes.append)
        await here.submission.recheck_refused(refused)
        assert not outcomes  # the leader may be lying
        await execute(here, PUT)
        await here.submission.recheck_refused(refused)
        assert [each.code for each in outcomes] == [Code.PROPERTY_IS_PRIVATE]
        assert here.node.pool.oldest is None  # so no leader is blamed for it


@looped
async def test_a_new_leader_proposes_nothing_that_it_admitted_while_it_lagged(
    tmp_path: Path,
) -> None:
    with world(tmp_path) as here:
        node = here.node
        node.proposer.screening = here.submission.screening
        await execute(here, op.create_twin("a", set={"y": 0}))
        assert await status_of(here, PLAIN) == Waiting()
        node.take_block(b"of the leader before")
        node.lead()
        await execute(here, PUT)
        before = node.core.last_index
        node.proposer.wake()
        await here.submission.screening.screen_pool()
        node.proposer.wake()
        assert (len(node.pool), node.core.last_index) == (0, before)
        assert await status_of(here, op.update_twin("a", set={"y": 1})) == Waiting()
        assert node.core.last_index == before + 1


@looped
async def test_a_batch_of_suspects_gets_only_so_much_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(screening, "_JUDGING_S", -1.0)
    with world(tmp_path) as here:
        await execute(here, op.create_twin("a"), PUT)
        leader_has_committed(here, 1)
        raws = [signed(here, PLAIN) for _ in range(3)]
        refusals = await here.submission.take_forwarded(raws, NodeId("b"))
        codes = [error.code for _, error in refusals]
        assert codes == [Code.PROPERTY_IS_PRIVATE, Code.OVERLOADED, Code.OVERLOADED]


def test_too_many_unexecuted_puts_make_every_path_suspect_until_they_are_executed() -> None:
    puts = UnexecutedPuts()
    puts.logged([logged(1, b"reported/x", b"plain"), logged(2, b"plain")], Block.of)
    assert puts.text == b"reported/x"
    puts.logged([logged(3, b"desired/" * 10_000)], Block.of)
    texts = []
    for height in (2, 3):
        puts.executed(height)
        texts.append(puts.text)
    assert texts == [None, b""]


def test_contact_stays_broken_after_a_silence_or_a_gap_until_the_node_has_caught_up() -> None:
    contact = LeaderContact(silence_s=1)
    for now_s, is_ahead in ((0.0, False), (2.0, False), (2.5, True)):
        contact.heard(now_s, is_ahead=is_ahead)
        contact.heard(now_s, is_ahead=False)
        assert contact.is_broken(now_s)
        contact.restore()
        assert (contact.is_broken(now_s + 1), contact.is_broken(now_s + 1.1)) == (False, True)


OURS, HOUR = ["member:utility"], (1_735_732_800_000_000, 1.5)
SAMPLE, BIND = op.record("a", {"x": [HOUR]}), op.bind_series("a", ["x"], OURS)
NEW_MODEL = "dtmi:utility:New;1"
MIGRATE = op.Operation(migrate_twin={"twin_id": "a", "model": NEW_MODEL})
TURNS = {"bind": BIND, "model": op.set_private_model("Pump", OURS), "migration": MIGRATE}


@asynccontextmanager
async def under_protocol_3(folder: Path) -> AsyncIterator[World]:
    """At height 2, `a` has a public sample of `x`, and another model than its own is private."""
    contents = [{"name": "x", "telemetry": {"schema": {"standard": "double"}}}]
    model = {"id": NEW_MODEL, "dtdl_version": 3, "contents": contents}
    with world(folder) as here:
        vote = op.propose(ground_now(here.chain), ChangeProtocol(3, 2))
        await execute(here, vote, op.Operation(register_model={"model": model}))
        private = op.set_private_model(NEW_MODEL, OURS)
        await execute(here, private, op.create_twin("a", model="Pump"), SAMPLE)
        leader_has_committed(here, 2)
        yield here


@pytest.mark.parametrize("turn", TURNS.values(), ids=TURNS)
@looped
async def test_no_sample_passes_with_behind_or_after_what_makes_it_private(
    tmp_path: Path, turn: op.Operation
) -> None:
    async with under_protocol_3(tmp_path) as here:
        assert await status_of(here, SAMPLE) == Waiting()
        assert await status_of(here, turn, SAMPLE) is Code.SERIES_IS_PRIVATE
        assert await status_of(here, op.retire_twin("z"), turn, SAMPLE) is Code.TWIN_NOT_FOUND
        assert await status_of(here, turn) == Waiting()
        assert await status_of(here, SAMPLE) is Code.POOL_FULL
        await execute(here, turn)
        await here.submission.screening.screen_pool()
        (only,) = here.node.pool.unhanded()
        here.node.pool.remove(only.id)
        for each in (SAMPLE, op.ask_approval([SAMPLE], OURS, "please")):
            assert await status_of(here, each, mark=b"PUB!") is Code.SERIES_IS_PRIVATE


@pytest.mark.parametrize("name", ["bind", "model"])
@looped
async def test_a_follower_holds_up_samples_for_what_its_log_makes_private(
    tmp_path: Path, name: str
) -> None:
    async with under_protocol_3(tmp_path) as here:
        leader_has_committed(here, 3)
        here.node.replica.unexecuted_binds.logged([logged(3, signed(here, TURNS[name]))], Block.of)
        waiting = asyncio.create_task(status_of(here, SAMPLE))
        await asyncio.sleep(0)
        await execute(here, TURNS[name])
        assert await waiting is Code.SERIES_IS_PRIVATE


@looped
async def test_other_values_under_the_name_of_a_private_series_must_be_declared(
    tmp_path: Path,
) -> None:
    async with under_protocol_3(tmp_path) as here:
        await execute(here, BIND)
        correction = correcting("a", "x", [HOUR], SampleChange(*HOUR, 2.5))
        for each in ([PLAIN], [op.update_twin("a", desired={"x/y": 1})], correction):
            assert await status_of(here, *each) is Code.SERIES_IS_PRIVATE
            assert await status_of(here, *each, mark=b"PUB!") == Waiting()
        new, sample = op.create_twin("b", model=NEW_MODEL), op.record("b", {"x": [HOUR]})
        assert await status_of(here, new, sample) is Code.SERIES_IS_PRIVATE
        assert await status_of(here, sample) is Code.TWIN_NOT_FOUND


def block_of(here: World, taken: list, executed: int, proposed: int) -> list:
    """The next block, if it is the turn of these transactions."""
    with patch.object(Pool, "take", lambda pool, *_: pool.take_out_of_turn(taken)):
        return here.submission.screening.deferring.take((9, 9, 9), executed, proposed)


@pytest.mark.parametrize("turn", TURNS.values(), ids=TURNS)
@looped
async def test_no_block_has_an_admitted_sample_behind_what_makes_it_private(tmp_path, turn) -> None:
    async with under_protocol_3(tmp_path) as here:
        pool, deferring = here.node.pool, here.submission.screening.deferring
        for each in (SAMPLE, op.create_twin("z"), turn):
            assert await status_of(here, each) == Waiting()
        sample, later, turning = pool.unhanded()
        assert block_of(here, [turning, sample, later], 2, 2) == [turning]
        assert [deferring.waits(*it) for it in ((2, 3), (3, 3), (2, 2))] == [True, False, False]
        assert not any(block_of(here, [sample], 2, 3) for _ in range(9))
        await execute(here, turn)
        await here.submission.screening.screen_pool()
        assert block_of(here, [later], 3, 3) == [later]
        assert not pool.waiting


@looped
async def test_transactions_that_keep_failing_hold_a_sample_back_only_once(tmp_path: Path) -> None:
    async with under_protocol_3(tmp_path) as here:
        assert [await status_of(here, each) for each in (SAMPLE, BIND, BIND)] == [Waiting()] * 3
        sample, first, second = here.node.pool.unhanded()
        assert block_of(here, [first, sample], 2, 2) == [first]
        assert block_of(here, [second, sample], 3, 3) == [sample]


@looped
async def test_a_block_that_was_not_proposed_does_not_hide_the_one_before(tmp_path: Path) -> None:
    async with under_protocol_3(tmp_path) as here:
        assert [await status_of(here, each) for each in (SAMPLE, BIND, BIND)] == [Waiting()] * 3
        sample, first, second = here.node.pool.unhanded()
        assert block_of(here, [first], 2, 2) + block_of(here, [second], 2, 3) == [first, second]
        assert not block_of(here, [sample], 2, 3)


@looped
async def test_a_sample_that_waits_since_before_the_vote_is_held_back_too(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        await execute(here, op.create_twin("a"))
        assert await status_of(here, SAMPLE) == Waiting()
        await execute(here, op.propose(ground_now(here.chain), ChangeProtocol(3, 3)))
        leader_has_committed(here, 1)
        await here.submission.screening.screen_pool()
        assert await status_of(here, BIND) == Waiting()
        sample, bind = here.node.pool.unhanded()
        assert block_of(here, [bind, sample], 1, 1) == [bind]


FILE = op.put_content("a", "file/scan", bytes(32), OURS)
PRIVATE_DATA = {
    "property": [PUT],
    "erased property": [PUT, op.erase_content("a", "reported/x")],
    "file": [FILE],
    "series": [op.bind_series("a", ["pulse"], OURS)],
}
NEW_NAMES = [
    MISTYPED,
    op.update_twin("a", desired={"site/town": "secret"}),
    op.update_twin("a", set={"site/floor": "secret"}),
    op.update_twin("a", increment={"count": 1}),
    op.update_twin("a", set={"site": "secret"}),
    op.update_twin("a", set={"site": {"town": "Ulm", "floor": "secret"}}),
    op.update_twin("a", set={"site/town/street": "secret"}),
    op.update_twin("a", set={"site/town": {"street": "secret"}}),
    op.update_twin("a", set={"cost/amuont": "secret"}),
    op.update_twin("a", set={"cost": {"\0/" * 60: "secret"}, "site": {"é" * 60: "secret"}}),
    op.update_twin("a", set={"cost": {"net": {"euro": 1, "dollar": "secret"}}}),
    op.record("a", {"puls": [HOUR]}),
    op.record("a", {"flow": [HOUR], "puls": [HOUR]}),
    op.ask_approval([MISTYPED], OURS, "please"),
]


@pytest.mark.parametrize("private", PRIVATE_DATA.values(), ids=PRIVATE_DATA)
@looped
async def test_a_new_name_beside_private_data_must_be_declared_public(tmp_path, private) -> None:
    objects = {"site/town": "Ulm", "cost": {"net": {"euro": 1}, "tax rate": 19}}
    public = [op.update_twin("a", set=objects), op.record("a", {"flow": [HOUR]})]
    async with under_protocol_3(tmp_path) as here:
        assert await status_of(here, MISTYPED) == Waiting()  # so the twin is remembered as plain
        await execute(here, *public, *private)
        assert await status_of(here, public[0]) == Waiting()  # so its paths are remembered
        for each in NEW_NAMES:
            assert await status_of(here, each) is Code.PROPERTY_IS_PRIVATE
            assert await status_of(here, each, mark=b"PUB!") == Waiting()
            here.node.pool.remove(*(pending.id for pending in here.node.pool.unhanded()))
        whole = op.update_twin("a", delete=["site/town"]), op.update_twin("a", set={"site": {}})
        for each in ([public[0]], [public[1]], whole):
            assert await status_of(here, *each) == Waiting()
        for other_form in ({"site": {"town": "Aalen"}}, {"cost/net/euro": 2}):
            assert await status_of(here, op.update_twin("a", set=other_form)) == Waiting()
        await execute(here, op.update_twin("a", set={"cost": {}}))
        dropped_field = op.update_twin("a", set={"cost/net/euro": "secret"})
        assert await status_of(here, dropped_field) is Code.PROPERTY_IS_PRIVATE


@looped
async def test_the_refusal_of_a_new_name_says_which_it_is_and_what_to_do(tmp_path: Path) -> None:
    async with under_protocol_3(tmp_path) as here:
        await execute(here, BIND)
        raws = [signed(here, MISTYPED), signed(here, op.record("a", {"puls": [HOUR]}))]
        (_, first), (_, second) = await here.submission.submit(raws, CALLER)
    common = {"twin": "a", "case": "new_name", "kept_out": "0"}
    assert first.fields == common | {"path": "reported/xx"}
    assert second.fields == common | {"series": "puls"}
    assert "--public" in first.next_step
    assert "secret" not in first.message


@pytest.mark.parametrize("mark", [b"", b"PUB!"])
@pytest.mark.parametrize(
    "write",
    [
        op.update_twin("b", set={"x": "secret"}),
        op.record("b", {"x": [HOUR]}),
        op.raise_event("b", "note", "secret"),
        op.relate("b", "feeds", "a"),
    ],
)
@looped
async def test_a_write_to_a_missing_twin_is_refused_unless_an_earlier_one_creates_it(
    tmp_path: Path, write: op.Operation, mark: bytes
) -> None:
    create = op.create_twin("b")
    with world(tmp_path) as here:
        await execute(here, op.create_twin("a"))
        leader_has_committed(here, 1)
        assert await status_of(here, write, mark=mark) is Code.TWIN_NOT_FOUND
        assert await status_of(here, create, write, mark=mark) == Waiting()
        here.node.pool.remove(*(each.id for each in here.node.pool.unhanded()))
        batch = [signed(here, each, mark=mark) for each in (write, create, write)]
        before, _, behind = (status for _, status in await here.submission.submit(batch, CALLER))
        assert (before.code, behind) == (Code.TWIN_NOT_FOUND, Waiting())
        assert await status_of(here, write, mark=mark) == Waiting()
        here.node.pool.remove(*(each.id for each in here.node.pool.unhanded()))
        assert await status_of(here, write, mark=mark) is Code.TWIN_NOT_FOUND


@looped
async def test_a_node_that_lags_behind_a_creation_does_not_refuse_by_it(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        leader_has_committed(here, 1)
        waiting = asyncio.create_task(status_of(here, PLAIN))
        await asyncio.sleep(0)
        await execute(here, op.create_twin("a"))
        assert await waiting == Waiting()


@looped
async def test_a_node_without_tls_orders_nothing_that_makes_data_private(tmp_path: Path) -> None:
    async with under_protocol_3(tmp_path) as here:
        await execute(here, FILE)
        here.submission.screening.takes_private_writes = False
        for each in (PUT, BIND, op.set_private_model("Pump", OURS)):
            assert await status_of(here, each) is Code.PRIVACY_NEEDS_TLS
        for each in (SAMPLE, op.erase_content("a", "file/scan")):
            assert await status_of(here, each) == Waiting()
