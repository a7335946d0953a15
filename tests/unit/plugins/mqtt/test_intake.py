"""Which messages count, and how often their problems are reported."""

import asyncio
import json
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest

from tests.unit.plugins.mqtt.outbox_in_memory import OutboxInMemory
from twinledger.client import Code, LedgerError
from twinledger.plugins.mqtt import intake
from twinledger.plugins.mqtt.contents import reread
from twinledger.plugins.mqtt.intake import Intake
from twinledger.plugins.mqtt.session import WINDOW, Message
from twinledger.plugins.mqtt.settings import Settings

SETTINGS = Settings.model_validate(
    {
        "ledger": {"profile": "p"},
        "broker": {"address": "b:1", "client_id": "c"},
        "readings": [
            {"topic": "bare/{t}", "twin": "{t}", "series": "s"},
            {"topic": "two", "twin": "t", "series": "a", "value_at": "a", "time_at": "t"},
            {"topic": "two", "twin": "t", "series": "b", "value_at": "b", "time_at": "t"},
        ],
    }
)


def stored(*messages: Message, after: OutboxInMemory | None = None) -> OutboxInMemory:
    outbox: Any = after or OutboxInMemory()
    asyncio.run(Intake(SETTINGS, outbox).store(messages))
    return outbox  # type: ignore[no-any-return]


def test_a_message_is_acknowledged_only_once_it_is_stored() -> None:
    stored_one, lost_one = [Message("bare/t", b"1", 1)], [Message("bare/t", b"2", 2)]
    session = Mock(receive=AsyncMock(side_effect=[stored_one, lost_one]))
    outbox: Any = OutboxInMemory()
    outbox.put = AsyncMock(side_effect=[None, LedgerError(Code.OUTBOX_INVALID)])
    with pytest.raises(LedgerError):
        asyncio.run(Intake(SETTINGS, outbox).run(session))
    session.acknowledge.assert_called_once_with(stored_one)


@pytest.mark.parametrize(("topics", "source"), [(2, "topic bare/t0"), (WINDOW, f"{WINDOW} topics")])
def test_a_flood_is_blamed_on_a_topic_only_if_that_is_loud(monkeypatch, topics, source):
    monkeypatch.setattr(intake, "_FLOOD_SECONDS", 0)
    messages = [Message(f"bare/t{each % topics}", b"1", 1 + each) for each in range(WINDOW)]
    outbox, session = OutboxInMemory(), Mock(receive=AsyncMock(side_effect=[messages, EOFError]))
    outbox.problems = Mock()
    with pytest.raises(EOFError):
        asyncio.run(Intake(SETTINGS, outbox).run(session))
    assert outbox.problems.report.call_args.args[1].detail.endswith(f"came on {source}")


def test_a_reused_packet_id_is_a_new_reading_unless_the_broker_says_otherwise() -> None:
    first = Message("bare/t", b"1", 7)
    other, again = (Message("bare/t", each, 7, redelivered=True) for each in (b"2", b"1"))
    readings = stored(first, first, again, other).readings
    assert [each.value for each in readings] == [1, 1, 2]
    assert len({each.time for each in readings}) == 3


@pytest.mark.parametrize(("is_confirmed", "count"), [(False, 1), (True, 2)])
def test_without_dup_a_message_is_a_repeat_only_if_its_acknowledgement_may_be_lost(
    is_confirmed: bool, count: int
) -> None:
    message = Message("bare/t", b"1", 7)
    outbox: Any = stored(message)
    if is_confirmed:
        outbox.marks["mqtt/confirmed"] = outbox.marks["mqtt/count"]
    broker = SETTINGS.broker.model_copy(update={"version": "3.1.1"})
    session = Mock(receive=AsyncMock(side_effect=[[message], EOFError]), resumed=True)
    with pytest.raises(EOFError):
        asyncio.run(Intake(SETTINGS.model_copy(update={"broker": broker}), outbox).run(session))
    assert len(outbox.readings) == count


def test_a_broker_may_leave_more_unacknowledged_than_it_was_told() -> None:
    messages = [Message("bare/t", b"1", 1 + each, redelivered=True) for each in range(3 * WINDOW)]
    assert len(stored(*messages, after=stored(*messages)).readings) == len(messages)


def test_an_equal_message_is_new_once_the_packet_ids_have_come_round(monkeypatch) -> None:
    monkeypatch.setattr(intake, "_REMEMBERED", 3)
    outbox = stored(*(Message("bare/t", b"1", each) for each in (1, 2, 3, 4)))
    assert len(stored(Message("bare/t", b"1", 1, redelivered=True), after=outbox).readings) == 5


def test_a_missing_value_does_not_cost_the_other_of_its_message() -> None:
    outbox = stored(Message("two", b'{"b": 2, "t": "2026-01-01T00:00Z"}', 1))
    assert [each.name for each in outbox.readings] == ["b"]
    assert [each.code for each in outbox.reports] == [Code.PAYLOAD_UNREADABLE]


def test_endless_strange_topics_are_escaped_and_hide_no_other_problem() -> None:
    strange = [Message(f"\x1b[2J/{number}", b"", 1) for number in range(300)]
    *unmapped, last = stored(*strange, Message("bare/ no twin", b"1", 1)).reports
    assert (len(unmapped), unmapped[-1].subject) == (21, "further topics")
    assert all(str(each).isprintable() for each in unmapped)
    assert (last.subject, last.code) == ("topic bare/ no twin", Code.BAD_TWIN_ID)


def test_a_clock_that_jumps_back_is_reported_once_and_loses_nothing() -> None:
    times = ["2026-01-01T12:00Z", "2026-01-01T11:00Z", "1970-01-01T00:01Z"]
    payloads = [json.dumps({"a": 1, "b": 2, "t": each}).encode() for each in times]
    outbox = stored(*(Message("two", each, 1) for each in payloads))
    assert len(outbox.readings) == 6
    assert [each.code for each in outbox.reports] == [Code.CLOCK_WENT_BACK]


def stored_by(mapping: dict[str, Any], *payloads: object, after: Any = None) -> Any:
    readings = [{"topic": "t", "twin": "t", "series": "s", **mapping}]
    broker = {"address": "b:1", "client_id": "c"}
    settings = Settings.model_validate(
        {"ledger": {"profile": "p"}, "broker": broker, "readings": readings}
    )
    raws = [each if isinstance(each, bytes) else json.dumps(each).encode() for each in payloads]
    outbox: Any = after or OutboxInMemory()
    messages = [Message("t", raw, number) for number, raw in enumerate(raws, 1)]
    asyncio.run(Intake(settings, outbox).store(messages))
    return outbox


def test_an_optional_value_is_reported_only_if_it_has_never_come() -> None:
    mapping, lacking = {"value_at": "tC", "optional": True}, [{"tc": 1}] * 20
    assert [each.code for each in stored_by(mapping, *lacking).reports] == [Code.VALUE_NEVER_SEEN]
    assert stored_by(mapping, *lacking, after=stored_by(mapping, {"tC": 1})).reports == []


@pytest.mark.parametrize("payload", [b"offline", b'{"tC": 2'])
@pytest.mark.parametrize("text", [False, True])
def test_optional_hides_no_message_that_is_not_a_document(payload: bytes, text: bool) -> None:
    outbox = stored_by({"value_at": "tC", "optional": True, "text": text}, payload)
    assert [each.code for each in outbox.reports] == [Code.PAYLOAD_UNREADABLE]


LOCAL = {"value_at": "v", "time_at": "at", "time_zone": "Europe/Berlin"}


def minutes_of(outbox: Any) -> list[int]:
    """Returns the times as minutes after 00:00 UTC, when the hour that repeats begins."""
    return [(each.time - 1_761_436_800 * 10**6) // (60 * 10**6) for each in outbox.readings]


def at(*times: str) -> list[dict[str, object]]:
    return [{"v": 1, "at": f"2025-10-26T{each}"} for each in times]


def test_a_list_across_the_change_of_the_clocks_gives_its_certain_times_and_is_set_aside() -> None:
    entries = at("01:50", "02:10", "02:30", "02:50", "02:10", "02:30", "02:50", "03:10")
    outbox = stored_by(LOCAL, entries)
    assert minutes_of(outbox) == [-10, 130]
    assert [each.error.code for each in outbox.unusable] == [Code.TIME_AMBIGUOUS]


def test_a_late_message_in_the_hour_that_repeats_moves_no_other() -> None:
    with patch("time.time_ns", return_value=(1_761_436_800 + 30 * 60) * 10**9):
        outbox = stored_by(LOCAL, *at("02:10", "02:20", "02:10", "02:30"))
    assert minutes_of(outbox) == [10, 20, 10, 30]


def test_a_private_mapping_gives_its_readers_and_no_problem_quotes_its_value() -> None:
    mapping = SETTINGS.readings[0].model_copy(
        update={"readers": ("all",), "keep": "1y", "numeric": True}
    )
    outbox: Any = OutboxInMemory()
    outbox.problems = Mock()
    settings = SETTINGS.model_copy(update={"readings": (mapping,)})
    messages = [Message("bare/t", b"71", 1), Message("bare/t", b"x71", 2)]
    asyncio.run(Intake(settings, outbox).store(messages))
    assert [(each.readers, each.keep) for each in outbox.readings] == [(("all",), "1y")]
    assert "71" not in outbox.problems.report.call_args.args[1].message


def test_an_erasure_may_delete_only_the_digests_of_confirmed_messages() -> None:
    outbox: Any = stored(Message("bare/t", b"1", 1), Message("bare/t", b"2", 2))
    asyncio.run(outbox.put([], marks={"mqtt/confirmed": 1}))
    assert [*intake.confirmed_digests(outbox, ["mqtt/1", "mqtt/2", "mqtt/count"])] == ["mqtt/1"]


def settings_with(*readings: dict[str, Any], **broker: Any) -> Settings:
    broker |= {"address": "b:1", "client_id": "c"}
    tables = {"ledger": {"profile": "p"}, "broker": broker, "readings": readings}
    return Settings.model_validate(tables)


@pytest.mark.parametrize(
    ("topic", "payload", "code"),
    [
        ("strange", b"1", Code.TOPIC_UNMAPPED),
        ("two", b"{broken", Code.PAYLOAD_UNREADABLE),
        ("bare/t", b"\xff" * 70_000, Code.PAYLOAD_UNREADABLE),
        ("bare/t", b"NaN", Code.NOT_FINITE),
        ("bare/ no twin", b"1", Code.BAD_TWIN_ID),
    ],
    ids=["unmapped", "broken", "large", "not finite", "no twin"],
)
def test_an_unusable_message_is_kept_once_even_if_it_is_redelivered(topic, payload, code):
    outbox = stored(Message(topic, payload, 7))
    (kept,) = stored(Message(topic, payload, 7, redelivered=True), after=outbox).unusable
    assert (kept.source, kept.payload, kept.error.code) == (topic, payload, code)


def test_an_ignored_topic_is_dropped_only_if_it_has_no_mapping() -> None:
    settings = settings_with({"topic": "a/flow", "twin": "t", "series": "s"}, ignore=["a/#"])
    outbox: Any = OutboxInMemory()
    messages = [Message(each, b"1", 1) for each in ("a/flow", "a/status", "b/status")]
    asyncio.run(Intake(settings, outbox).store(messages))
    assert (len(outbox.readings), [each.source for each in outbox.unusable]) == (1, ["b/status"])


def test_a_retry_takes_only_the_readings_that_a_message_has_not_given_with_its_arrival_time():
    def mapping(series: str, value_at: str) -> dict[str, Any]:
        return {"topic": "t", "twin": "t", "series": series, "value_at": value_at}

    outbox: Any = OutboxInMemory()
    settings = settings_with(mapping("a", "a"), mapping("b", "B"), mapping("c", "C"))
    asyncio.run(Intake(settings, outbox).store([Message("t", b'{"a": 1, "b": 2, "c": 3}', 1)]))
    (first,), (kept,) = outbox.readings, outbox.unusable
    assert {name for _, name, _ in kept.samples} == {"a", "b", "c"}
    mended = mapping("a", "a"), mapping("b", "b")
    second, kept = reread(settings_with(*mended, mapping("c", "C")), kept)
    (third,) = reread(settings_with(*mended, mapping("c", "c")), kept)
    assert [(each.value, each.time) for each in (second, third)] == [
        (2, first.time),
        (3, first.time),
    ]
