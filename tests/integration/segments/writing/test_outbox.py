"""An outbox keeps private readings private, delivers each once, and destroys erased ones."""

import asyncio
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest

from tests.integration.segments.writing.looking import (
    BOTH,
    INSURER,
    SECRET,
    readers,
    refused,
    transactions_since,
    values,
)
from twinledger.client import Code, LedgerError, Permission, Role
from twinledger.client import operations as op
from twinledger.client.internal.writing import Privacy
from twinledger.client.private_series.transport import SegmentTransport
from twinledger.client.sending.sender import Sender
from twinledger.client.sending.transactions import OutcomeUnknown, read_body
from twinledger.connectors import Kind, Outbox, Reading, Unusable, private_rows
from twinledger.connectors.store import Store

GATEWAY = "clinic/gateway"


@pytest.fixture
def path(tmp_path):
    return tmp_path / "outbox"


@pytest.fixture
def deliver(site, path):
    """Puts and flushes readings; returns the status, and the bytes of the files while open."""

    async def run(readings, options):
        who = {"profile": site.profile_file(GATEWAY), "identity": site.identity(GATEWAY)}
        async with Outbox(path, **who, **options) as outbox, asyncio.timeout(60):
            await outbox.put(readings)
            await outbox.flush()
            return outbox.status(), b"".join(each.read_bytes() for each in path.parent.iterdir())

    return lambda *readings, **options: asyncio.run(run(readings, options))


def queue(clinic, path, reading, named):
    with closing(Store(path, clinic.chain_id, GATEWAY, 10**6)) as store:
        store.add([reading.row()], {}, [named and Privacy.of(named, None)])
    with closing(sqlite3.connect(path)) as database:
        return database.execute("PRAGMA application_id").fetchone()[0].to_bytes(4)


def test_a_private_reading_keeps_its_readers_and_shuts_out_earlier_releases(
    site, clinic, twin, path, deliver
):
    clinic.twins.record(twin, {"heat": [(site.now, 0.5)]})
    queue(clinic, path, Reading(twin, "heat", site.now, 1.0), None)
    assert queue(clinic, path, Reading(twin, "pulse", site.now, 1), INSURER) == b"TLO3"
    status, _ = deliver(
        Reading(twin, "pulse", site.now, 2), Reading(twin, "pulse", site.now, 3, readers=["all"])
    )
    assert [each.code for each in status.problems] == [Code.READERS_DIFFER]
    assert (values(clinic, twin), values(clinic, twin, "heat")) == ([1, 2], [0.5, 1.0])
    assert readers(clinic, twin) == {"pulse": BOTH}
    with refused(Code.BAD_REQUEST, "every member would see"):
        deliver(Reading(twin, "name", site.now, SECRET, Kind.PROPERTY), readers=INSURER)


def test_a_new_public_series_is_set_aside_even_if_it_is_put_before_a_private_one(
    site, clinic, new_twin, deliver
):
    twin = new_twin("Stretcher")
    status, _ = deliver(
        Reading(twin, "Heart Rate", site.now, 1),
        Reading(twin, "battery", site.now, 2),
        Reading(twin, "heart_rate", site.now, 3, readers=INSURER),
    )
    assert (status.rejected, clinic.twins.get(twin).latest) == (2, {"heart_rate": 3})


def test_an_outbox_publishes_the_names_that_it_declares_and_no_other(
    site, clinic, new_twin, deliver
):
    twin, height = new_twin("Stretcher"), clinic.linearize()
    clinic.twins.update(twin, set={"ward": 1})
    clinic.twins.record(twin, {"steps": [(site.now - timedelta(minutes=1), 0)]})
    deliver(Reading(twin, "pulse", site.now, 1, readers=INSURER))
    status, _ = deliver(
        Reading(twin, "puls", site.now, SECRET),
        Reading(twin, "battery", site.now, 2),
        Reading(twin, "battery/puls", site.now, SECRET),
        Reading(twin, "steps", site.now, 3),
        Reading(twin, "ward", site.now, 4, Kind.PROPERTY),
        Reading(twin, "Bed site", site.now, "Ulm", Kind.PROPERTY),
        Reading(twin, "diagnosis", site.now, SECRET, Kind.PROPERTY),
        public=["battery", "Bed site"],
    )
    stored = clinic.twins.get(twin)
    assert stored.latest == {"pulse": 1, "battery": 2, "steps": 3}
    assert sorted(map(str, stored.reported.values())) == ["4", "Ulm"]
    assert status.rejected == 3
    assert SECRET.encode() not in b"".join(transactions_since(clinic, height))


def status_readings(site, twin, *objects):
    return [
        Reading(twin, "status", site.now + timedelta(milliseconds=number), fields, Kind.PROPERTY)
        for number, fields in enumerate(objects)
    ]


@pytest.mark.parametrize(
    ("public", "fields", "unlisted"),
    [
        (["status"], {"battery": 2, "diagnosis": SECRET}, "status/battery, status/diagnosis"),
        (["status/battery"], {"battery": 2, "own note": SECRET}, "status/own note"),
        (["status/battery"], {"battery": {"diagnosis": SECRET}}, "status/battery/diagnosis"),
        (["status/a/b"], {"a/b": SECRET}, r"status/a\/b"),
        (["status"], {" padded": SECRET}, "status/' padded'"),
    ],
)
def test_an_object_with_an_unlisted_field_is_set_aside_with_the_entry_that_it_lacks(
    site, clinic, new_twin, deliver, public, fields, unlisted
):
    twin = new_twin("Stretcher")
    height = clinic.submit(op.bind_series(twin, ["pulse"], BOTH)).height
    status, _ = deliver(*status_readings(site, twin, fields), public=public)
    (problem,) = status.problems
    assert problem.code is Code.PROPERTY_IS_PRIVATE
    assert problem.message.endswith(f"the option public does not list {unlisted}.")
    assert SECRET.encode() not in b"".join(transactions_since(clinic, height))


def test_an_object_is_published_if_each_of_its_fields_is_listed(site, clinic, new_twin, deliver):
    twin, fields = new_twin("Stretcher"), {"battery": 1, "air": {"in °C": 2}, "a/b": 3, "none": {}}
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH))
    public = ["status/battery", "status/air/in °C", r"status/a\/b", "status/none"]
    deliver(*status_readings(site, twin, fields), public=public)
    assert clinic.twins.get(twin).reported == {"status": fields}


def test_listed_and_unlisted_objects_of_one_property_keep_their_order(
    site, clinic, new_twin, deliver
):
    twin = new_twin("Stretcher")
    earlier = site.now - timedelta(minutes=1)
    clinic.twins.update(twin, set={"status": {"mode": 0}}, observed_at=earlier)
    height = clinic.submit(op.bind_series(twin, ["pulse"], BOTH)).height
    objects = {"mode": 1}, {"battery": 2}, {"battery": 3, "diagnosis": SECRET}, {"battery": 4}
    status, _ = deliver(*status_readings(site, twin, *objects), public=["status/battery"])
    assert (status.recorded, status.rejected) == (3, 1)
    assert clinic.twins.get(twin).reported == {"status": {"battery": 4}}
    assert SECRET.encode() not in b"".join(transactions_since(clinic, height))


def test_more_new_series_than_a_twin_takes_are_set_aside_and_none_is_bound(
    site, clinic, new_twin, deliver
):
    twin = new_twin("Stretcher")
    readings = [Reading(twin, f"s{number}", site.now, 1) for number in range(1_100)]
    status, _ = deliver(*readings, readers=INSURER, on_problem=str)
    assert (status.rejected, readers(clinic, twin)) == (1_100, {})
    assert Code.TOO_MANY_SERIES in {problem.code for problem in status.problems}


def test_an_erasure_leaves_no_reading_or_digest_even_after_a_reopening(
    site, clinic, twin, path, deliver
):
    clinic.submit(op.bind_series(twin, ["word"], BOTH))
    old = [Reading(twin, "word", site.now, it) for it in (SECRET, [SECRET], f"{SECRET}!")]
    traces = [SECRET.encode(), *(each.row().digest for each in old)]
    _, stored = deliver(*old[:2])
    assert all(each in stored for each in traces[:3])
    queue(clinic, path, old[2], None)
    clinic.submit(op.erase_series(twin, ["word"]))
    clinic.submit(op.bind_series(twin, ["word"], BOTH, reopens=True))
    status, stored = deliver(Reading(twin, "word", site.now, "new"))
    assert (status.recorded, status.rejected, status.discarded) == (2, 0, 2)
    assert not any(each in stored for each in traces)
    assert values(clinic, twin, "word") == ["new"]


def test_the_digest_of_a_message_after_an_erasure_is_destroyed(
    site, clinic, twin, path, monkeypatch
):
    clinic.submit(op.bind_series(twin, ["word"], BOTH))
    clinic.submit(op.erase_series(twin, ["word"]))
    monkeypatch.setattr(private_rows, "_SWEEP_SECONDS", 0)
    monkeypatch.setattr(Outbox, "_telling_marks", lambda outbox, _: dict(outbox._marks))

    async def run():
        who = {"profile": site.profile_file(GATEWAY), "identity": site.identity(GATEWAY)}
        async with Outbox(path, **who) as outbox, asyncio.timeout(60):
            for at, marks in enumerate([{}, {}, {"mqtt/1": SECRET}, {}]):
                await outbox.put([Reading(twin, "word", site.now, f"w{at}")], marks=marks)
                await outbox.flush()
            return b"".join(each.read_bytes() for each in path.parent.iterdir())

    assert SECRET.encode() not in asyncio.run(run())


def test_an_erasure_leaves_no_trace_of_the_unusable_messages_that_may_have_its_readings(
    site, clinic, twin, deliver, path
):
    def message(samples):
        error = LedgerError(Code.PAYLOAD_UNREADABLE)
        return Unusable("ward", now_us, SECRET.encode() * 1000, error, samples)

    now_us = int(site.now.timestamp()) * 10**6
    clinic.submit(op.bind_series(twin, ["word"], BOTH))
    status, stored = deliver(message([(twin, "word", now_us)]), message(None))
    assert (status.unusable, SECRET.encode() in stored) == (2, True)
    assert {each.stat().st_mode & 0o777 for each in path.parent.iterdir()} == {0o600}
    clinic.submit(op.erase_series(twin, ["word"]))
    status, stored = deliver(Reading(twin, "word", site.now, "w"))
    assert (status.unusable, SECRET.encode() in stored) == (0, False)


def test_a_reading_that_is_older_than_its_retention_is_destroyed(site, twin, deliver):
    status, stored = deliver(Reading(twin, "word", site.now - timedelta(3), SECRET), keep="1d")
    assert (status.discarded, SECRET.encode() in stored) == (1, False)


def test_a_holder_that_is_away_delays_only_its_own_series(site, clinic, twin, deliver, monkeypatch):
    stage, tried = SegmentTransport.stage, []

    async def away_at_first(transport, message, raw, named, *terms, **options):
        tried.append(named)
        if len(tried) == 1:
            raise LedgerError(Code.HOLDER_REFUSED)
        await stage(transport, message, raw, named, *terms, **options)

    clinic.submit(op.bind_series(twin, ["pulse"], BOTH), op.bind_series(twin, ["heat"], BOTH[:1]))
    monkeypatch.setattr(SegmentTransport, "stage", away_at_first)
    now, problems = site.now, []
    status, _ = deliver(
        Reading(twin, "pulse", now, 1), Reading(twin, "heat", now, 2.0), on_problem=problems.append
    )
    assert (status.recorded, tried) == (2, [BOTH, BOTH[:1], BOTH])
    assert [each.ended for each in problems if each.code is Code.HOLDER_REFUSED] == [False, True]


@pytest.mark.parametrize("has_arrived", [True, False])
def test_a_transaction_that_the_nodes_forgot_counts_once(
    site, clinic, twin, deliver, monkeypatch, has_arrived
):
    submit, lost = Sender.submit, []

    async def forgetful(sender, transaction, *terms, **options):
        if not lost and read_body(transaction).operations[0].HasField("commit_segment"):
            lost.append(transaction.id)
            if has_arrived:
                await submit(sender, transaction, *terms, **options)
            await asyncio.to_thread(site.advance, minutes=6)
        if transaction.id in lost:
            raise OutcomeUnknown(transaction)
        return await submit(sender, transaction, *terms, **options)

    monkeypatch.setattr(Sender, "submit", forgetful)
    status, _ = deliver(Reading(twin, "pulse", site.now, 1), readers=INSURER)
    assert (status.recorded, values(clinic, twin)) == (1, [1])


@pytest.mark.parametrize("end", ["erasure", "retention"])
def test_an_outbox_that_never_had_a_right_destroys_what_it_has_set_aside(
    site, clinic, twin, path, deliver, end
):
    clinic.access.revoke(twin, f"identity:{GATEWAY}", [*Permission])
    status, stored = deliver(
        Reading(twin, "word", site.now - timedelta(3), SECRET), readers=INSURER
    )
    assert (status.rejected, SECRET.encode() in stored) == (1, True)
    clinic.submit(op.bind_series(twin, ["word"], BOTH, keep_days=int(end == "retention")))
    if end == "erasure":
        clinic.submit(op.erase_series(twin, ["word"]))
    status, stored = deliver(Reading(twin, "heat", site.now, 1.0), readers=INSURER)
    assert (status.rejected, status.discarded, SECRET.encode() in stored) == (1, 1, False)


def test_a_revoked_outbox_says_that_no_erasure_reaches_it(site, clinic, twin, path):
    site.admit(name := "clinic/stolen", Role.OPERATOR)
    who = {"profile": site.profile_file(name), "identity": site.identity(name)}
    clinic.identities.revoke(name)

    async def run():
        async with Outbox(path, **who, readers=INSURER) as outbox, asyncio.timeout(60):
            await outbox.put([Reading(twin, "word", site.now, SECRET)])
            while not outbox.problems.open:
                await outbox._progress.wait()
            return outbox.problems.open[0].next_step

    assert "no erasure reaches its private readings" in asyncio.run(run())
