"""Without a ledger, an outbox keeps what it is given, and says why it waits."""

import asyncio
import math
import sqlite3
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import Code, Identity, LedgerError, Profile
from twinledger.connectors import (
    Answer,
    Kind,
    Outbox,
    Problem,
    Reading,
    Unusable,
    discard_set_aside,
    read_set_aside,
    store,
)

READING = Reading("pump-7", "flow", 1, 1.5)
MESSAGE = Unusable("plant/pump-7", 1, b"1.5", LedgerError(Code.TOPIC_UNMAPPED))


@pytest.fixture(autouse=True)
def ledger_is_down(monkeypatch):
    def refuse(*_, **__):
        raise LedgerError(Code.CONNECTION_LOST)

    monkeypatch.setattr("twinledger.connectors.outbox.connect", refuse)
    monkeypatch.setattr("twinledger.connectors.outbox._TICK_SECONDS", 0.001)


def outbox_in(folder: Path, **options) -> Outbox:
    identity, profile = Identity.generate("utility/gateway"), Profile(bytes(32), ())
    return Outbox(folder / "outbox.db", profile=profile, identity=identity, **options)


def test_readings_and_marks_outlast_the_connector_and_the_outage_is_reported_once(tmp_path):
    reports: list[Problem] = []

    async def run() -> None:
        async with outbox_in(tmp_path, on_problem=reports.append) as outbox:
            await outbox.put([READING], marks={"line": 7, "file": "a.csv"})
            await outbox.put(marks={"file": None})
            while outbox.status().problems[0].count < 3:
                await outbox._progress.wait()
        async with outbox_in(tmp_path, on_problem=str) as outbox:
            assert (outbox.mark("line"), outbox.mark("file")) == (7, None)
            assert outbox.status().waiting == 1

    asyncio.run(run())
    assert [each.code for each in reports] == [Code.READINGS_DELAYED]


def test_a_call_that_waits_for_room_holds_back_later_marks_and_fails_at_the_end(tmp_path):
    async def run() -> None:
        reports = asyncio.Queue[Problem]()
        async with outbox_in(tmp_path, max_bytes=1, on_problem=reports.put_nowait) as outbox:
            await outbox.put([READING])
            later = [outbox.put([Reading("pump-7", "flow", 2, 0)]), outbox.put(marks={"line": 2})]
            waiting = asyncio.gather(*later, return_exceptions=True)
            while (await reports.get()).code is not Code.OUTBOX_FULL:
                pass
            assert (outbox.status().waiting, outbox.mark("line")) == (1, None)
        assert [type(each) for each in await waiting] == [LedgerError, LedgerError]

    asyncio.run(run())


def test_a_full_disk_delays_a_call_and_stores_its_reading_once(tmp_path, monkeypatch):
    reports: list[Problem] = []
    failures, status = [sqlite3.OperationalError("database or disk is full")] * 2, store._status

    def failing(database):
        if failures and status(database).waiting:
            raise failures.pop()
        return status(database)

    async def run() -> None:
        async with outbox_in(tmp_path, on_problem=reports.append) as outbox:
            await outbox.put([READING])
            assert (outbox.status().waiting, outbox.status().repeats) == (1, 0)

    monkeypatch.setattr(store, "_status", failing)
    asyncio.run(run())
    assert [each.ended for each in reports if each.code is Code.OUTBOX_UNWRITABLE] == [False, True]


@pytest.mark.parametrize(
    ("build", "code"),
    [
        (lambda: Reading("pump-7 ", "flow", 1, 1), Code.BAD_TWIN_ID),
        (lambda: Reading("pump-7", "a//b", 1, 1), Code.BAD_PATH),
        (lambda: Reading("pump-7", "flow", 1_700_000_000, 1), Code.BAD_REQUEST),
        (lambda: Reading("pump-7", "flow", 1, math.nan), Code.NOT_FINITE),
        (lambda: Reading("pump-7", "flow", 1, "\ud800"), Code.BAD_VALUE),
        (lambda: Reading("pump-7", "note", 1, "x" * 70_000, Kind.PROPERTY), Code.TOO_LARGE),
        (lambda: Answer("pump-7", "stop", 2**64), Code.BAD_REQUEST),
        (lambda: Answer("pump-7", "stop", 1, "done", "failed"), Code.BAD_REQUEST),
    ],
)
def test_what_no_ledger_accepts_is_refused_when_it_is_built(build, code):
    with refused(code):
        build()


def test_a_reading_outside_a_list_is_refused_with_the_remedy(tmp_path):
    async def run() -> None:
        async with outbox_in(tmp_path, on_problem=str) as outbox:
            await outbox.put(READING)  # type: ignore[arg-type]

    with pytest.raises(LedgerError, match=r"put\(\[reading\]\)"):
        asyncio.run(run())


@pytest.mark.parametrize("is_retried", [False, True])
def test_it_takes_nothing_while_too_much_is_set_aside_until_that_is_settled(tmp_path, is_retried):
    async def run() -> None:
        reports = asyncio.Queue[Problem]()
        options = {"on_problem": reports.put_nowait, "reread": lambda _: [READING]}
        async with outbox_in(tmp_path, max_rejected_bytes=1, **options) as outbox:
            await outbox.put([MESSAGE])
            waiting = asyncio.create_task(outbox.put([Reading("pump-7", "flow", 2, 0)]))
            while (problem := await reports.get()).code is not Code.SET_ASIDE_FULL:
                pass
            assert "it keeps 0 readings and 1 message" in problem.message
            assert (waiting.done(), outbox.status().waiting) == (False, 0)
            if is_retried:
                await outbox.retry()
            else:
                discard_set_aside(tmp_path / "outbox.db")
            await waiting
            assert (outbox.status().waiting, outbox.status().unusable) == (1 + is_retried, 0)
            assert Code.SET_ASIDE_FULL not in [each.code for each in outbox.status().problems]

    asyncio.run(run())


@pytest.mark.parametrize("public", [True, "flow"])
def test_an_outbox_declares_only_a_list_of_names_public(tmp_path, public):
    with pytest.raises(LedgerError, match="public must be a list of names"):
        outbox_in(tmp_path, public=public)


@pytest.mark.parametrize("settled_by", [{"readers": ["member:maker"]}, {"public": ["flow"]}])
def test_a_message_that_had_readers_gives_no_public_reading_unasked(tmp_path, settled_by):
    async def waiting_after_retry(**options) -> int:
        async with outbox_in(tmp_path, on_problem=str, reread=lambda _: [READING], **options) as it:
            await it.retry()
            return it.status().waiting

    async def run() -> None:
        async with outbox_in(tmp_path, on_problem=str, readers=["member:maker"]) as outbox:
            await outbox.put([MESSAGE])
        assert await waiting_after_retry() == 0
        assert await waiting_after_retry(public=["battery"]) == 0
        (kept,) = read_set_aside(tmp_path / "outbox.db")
        assert "flow would be public" in kept.error.detail
        assert await waiting_after_retry(**settled_by) == 1

    asyncio.run(run())


def test_a_message_that_had_readers_gives_an_object_only_if_its_fields_are_listed(tmp_path):
    reading = Reading("pump", "status", READING.time, {"battery": 1}, Kind.PROPERTY)

    async def waiting_after_retry(entry: str) -> int:
        options = {"on_problem": str, "reread": lambda _: [reading], "public": [entry]}
        async with outbox_in(tmp_path, **options) as outbox:
            await outbox.retry()
            return outbox.status().waiting

    async def run() -> None:
        async with outbox_in(tmp_path, on_problem=str, readers=["member:maker"]) as outbox:
            await outbox.put([MESSAGE])
        assert await waiting_after_retry("status") == 0
        (kept,) = read_set_aside(tmp_path / "outbox.db")
        assert "status/battery would be public" in kept.error.detail
        assert await waiting_after_retry("status/battery") == 1

    asyncio.run(run())
