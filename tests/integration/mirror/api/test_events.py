"""The live stream: no gaps, no duplicates, and a clear end."""

from collections.abc import Iterator
from contextlib import ExitStack
from itertools import islice
from types import SimpleNamespace

import pytest

from tests.support.cli.user import until
from tests.support.mirror.rig import Event, Rig, restricted
from twinledger.client import Code, LedgerError
from twinledger.client import operations as op
from twinledger.mirror.reading import history
from twinledger.mirror.reading.concurrency_limiter import ConcurrencyLimiter
from twinledger.portal.api import events
from twinledger.portal.web import guard


def updates(stream: Iterator[Event], count: int) -> list[Event]:
    return list(islice((event for event in stream if event.name != "heartbeat"), count))


def versions(event: Event) -> list[int]:
    return [update["version"] for update in event.data["updates"]]


def test_resuming_after_every_event_yields_each_update_exactly_once(rig: Rig, monkeypatch):
    monkeypatch.setattr(history, "PAGE_MAX", 2)  # so that batches end inside a transaction
    step = op.update_twin("e-resume", increment={"n": 1})
    with rig.stream(params={"twin": "e-resume"}) as live:
        start = next(live)
        rig.write(op.create_twin("e-resume", set={"n": 0}), op.create_twin("e-other"))
        rig.write(step, step, step)
        results = list(rig.ledger.submit_many([step] * 3))
        whole = updates(live, 5)
    assert all(result.error is None for result in results)
    assert [versions(event) for event in whole] == [[1], [2, 3, 4], [5], [6], [7]]
    for previous, following in zip([start, *whole], whole, strict=False):
        headers = {"Last-Event-ID": previous.id}
        with rig.stream(params={"twin": "e-resume", "after": 0}, headers=headers) as resumed:
            assert updates(resumed, 1) == [following]


def test_a_stream_continues_a_receipt_or_the_height_of_a_list(rig: Rig):
    receipt = rig.write(op.create_twin("e-after"))
    rig.write(op.update_twin("e-after", set={"n": 1}))
    for after in (receipt.cursor, receipt.height):
        with rig.stream(params={"prefix": "e-aft", "after": str(after)}) as stream:
            assert versions(next(stream)) == [2]


def test_a_stream_continues_any_update_of_a_history_without_a_gap(rig: Rig):
    step = op.update_twin("e-history", increment={"n": 1})
    rig.write(op.create_twin("e-history", set={"n": 0}))
    rig.write(step, step)
    rig.write(step)
    listed = rig.get("/twins/e-history/history")["items"]
    for version, following in ((1, [2, 3]), (2, [2, 3]), (3, [4])):
        update = rig.get(f"/twins/e-history/history/{version}")["update"]
        assert update == listed[-version]["update"]
        with rig.stream(params={"twin": "e-history", "after": update["cursor"]}) as stream:
            assert versions(next(stream)) == following


def test_a_silent_stream_has_heartbeats_whose_ids_move_on(rig: Rig, monkeypatch):
    monkeypatch.setattr(events, "HEARTBEAT_S", 0.01)
    with rig.stream(params={"twin": "e-never"}) as stream:
        height = rig.write(op.create_twin("e-noise")).height
        beat = next(event for event in stream if event.data["height"] >= height)
    assert (beat.name, str(beat.id).partition(":")[0]) == ("heartbeat", str(height))


def test_a_stream_has_only_what_its_login_may_read_and_ends_with_its_revocation(
    rig: Rig, monkeypatch
):
    monkeypatch.setattr(guard, "RECHECK_S", 600)  # the stream must notice by itself
    guest = rig.admit("e-guest")
    rig.write(op.create_twin("e-shared"), *restricted("e-shared", guest, "reported/open"))
    with rig.stream(guest) as stream:
        rig.write(op.create_twin("e-secret"), *restricted("e-secret", guest))
        rig.write(op.update_twin("e-shared", set={"open": 1, "shut": 2}))
        ((update,),) = (event.data["updates"] for event in updates(stream, 1))
        assert [change["path"] for change in update["operation"]["changes"]] == ["open"]
        rig.write(
            op.revoke_identity(f"utility/{guest}"), op.update_twin("e-shared", set={"open": 2})
        )
        assert [(each.name, each.data["code"]) for each in stream] == [
            ("failure", "IDENTITY_REVOKED")
        ]


def test_a_cursor_whose_block_was_replaced_is_refused_also_in_an_open_stream(rig: Rig, monkeypatch):
    monkeypatch.setattr(events, "HEARTBEAT_S", 0.01)
    with rig.stream() as stream:
        position = next(stream)
        with rig.tampered("blocks", "hash", "ab" * 32, f"height = {position.data['height']}"):
            assert [event.data["code"] for event in updates(stream, 2)] == ["CURSOR_CUT_OFF"]
            assert rig.refusal("/events", after=position.id) == (410, "CURSOR_CUT_OFF")


def test_a_cursor_ahead_of_the_mirror_is_refused_for_now_and_after_a_recovery_for_good(
    rig: Rig, monkeypatch
):
    monkeypatch.setattr(events, "CATCHING_UP_S", 0.01)
    ahead = f"999999:0:{'a' * 16}"
    assert rig.refusal("/events", after=ahead) == (400, "HEIGHT_NOT_REACHED")
    monkeypatch.setattr(
        "twinledger.mirror.reading.consortium.current", lambda _: SimpleNamespace(epoch=1)
    )
    until(lambda: rig.mirror.follower.progress.lag == 0, "the mirror to catch up")
    assert rig.refusal("/events", after=ahead) == (410, "CURSOR_CUT_OFF")


def test_a_stream_outlasts_a_database_that_is_down_for_a_moment(rig: Rig, monkeypatch):
    def down_once(*_arguments, **_options):
        monkeypatch.setattr(history, "updates_after", working)
        raise LedgerError(Code.DATABASE_UNAVAILABLE)

    working = history.updates_after
    monkeypatch.setattr(events, "_RETRY_S", 0.01)
    until(lambda: not rig.mirror.streams.requests, "earlier streams to end")
    with rig.stream(params={"twin": "e-outage"}) as stream:
        monkeypatch.setattr(history, "updates_after", down_once)
        rig.write(op.create_twin("e-outage"))
        assert versions(*updates(stream, 1)) == [1]
    assert history.updates_after is working


@pytest.fixture
def few_streams(rig: Rig, monkeypatch) -> ConcurrencyLimiter:
    few = ConcurrencyLimiter("live streams", 3, 2, waiting_s=0, own_member="utility")
    monkeypatch.setattr(rig.mirror, "streams", few)
    return rig.mirror.streams


def test_streams_are_counted_until_their_clients_leave(rig: Rig, few_streams: ConcurrencyLimiter):
    with ExitStack() as stack:
        for _ in range(2):
            stack.enter_context(rig.stream())
        assert rig.refusal("/events") == (503, "OVERLOADED")
        stack.enter_context(rig.stream(rig.admit("e-another")))
    until(lambda: not few_streams.requests, "the streams to end")
