"""Who may call what, and what a reader sees of a faulty writer's segments."""

from hashlib import sha256

import grpc.aio
import pytest

from tests.integration.segments.holding import Ward
from tests.integration.segments.plain_list import UNWARNED
from twinledger.client import Code, LedgerError, Permission, Role, operations
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.segments import files
from twinledger.testing import TestLedger
from twinledger.v1 import segment_service_pb2 as pb

pytestmark = UNWARNED


@pytest.fixture(scope="module")
def ledger():
    with TestLedger(["clinic", "insurer", "port"], protocol=3) as started:
        yield started


def served(ward, name):
    """Returns the calls with which an identity gets anything from the owner's node."""
    transport, [entry], day = ward.transport(name), ward.entries(), ward.day._asdict()

    async def connected():  # a channel belongs to the loop in which it is opened
        return transport.nodes_of(["member:clinic"])[0].segments

    stub = ward.run(connected())
    segment = {**day, "root": entry.root, "file": entry.file, "hours": entry.hours}
    notice = pb.ReadExcerptRequest(segment=segment, height=entry.origin.height, prefix="bed")
    latest = pb.FindLatestRequest(twin_id=ward.twins[0])
    calls = {
        "excerpt": lambda: stub.ReadExcerpt(notice),
        "segments": lambda: stub.FindLatest(latest),
        "entries": lambda: stub.ListSegments(pb.ListSegmentsRequest(**day)),
        "chunk": lambda: stub.ReadSegment(pb.ReadSegmentRequest(**day, number=1)).read(),
        "time_us": lambda: stub.ConfirmErasures(pb.ConfirmErasuresRequest(mirror="m")),
    }

    async def has(field):
        try:
            return getattr(await calls[field](), field)
        except grpc.aio.AioRpcError:
            return False

    return {field for field in calls if ward.run(has(field))}


def test_samples_need_a_reader_and_a_grant_and_files_an_own_auditor(ledger):
    ward, samples = Ward(ledger), {"excerpt", "segments"}
    ward.write(10)
    for name in ("insurer/granted", "insurer/clerk", "port/granted"):
        ledger.admit(name)
    ledger.admit("insurer/meter", Role.DEVICE)
    for name in ("clinic/auditor", "clinic/second"):
        ledger.admit(name, Role.AUDITOR)
    for member in ("insurer", "port"):
        ward.client.access.grant(ward.twins[0], f"identity:{member}/granted", Permission.READ)
    expected = {
        "clinic/auditor": {*samples, "entries", "chunk", "time_us"},
        "clinic/second": {*samples, "entries", "chunk"},  # it cannot speak for the first's mirror
        "insurer": {*samples, "entries"},
        "insurer/granted": {*samples, "entries"},
        "insurer/clerk": {"entries"},  # as a watch of the collection would show them
        "insurer/meter": {"entries"},
        "port": {"entries"},
        "port/granted": set(),
    }
    assert {name: served(ward, name) for name in expected} == expected
    ward.run(ward.transport().confirm("m", retired=True))
    ward.client.identities.revoke("clinic/auditor")
    assert not served(ward, "clinic/auditor")


def with_row(ward, **changes):
    """Returns a segment whose directory says something false of its page."""
    operation, raw = ward.segment(20)
    message = operation.commit_segment
    [row] = files.SegmentFile.of(raw, message.root).rows
    row = row._replace(**{name: change(row) for name, change in changes.items()})
    raw = raw[: row.length] + files._ending([row])
    message.root, message.file = row.node, sha256(raw).digest()
    return operation, raw


@pytest.mark.parametrize(
    "changes", [{"node": lambda it: it.node[:16] + bytes(32)}, {"expanded": lambda _: 9}]
)
def test_a_page_with_another_root_or_size_is_a_gap_that_names_its_author(ledger, changes):
    ward = Ward(ledger)
    ward.write(10)
    with pytest.raises(LedgerError, match="BAD_SEGMENT"):
        ward.stage(*with_row(ward, expanded=lambda _: 1 << 30))
    ward.client.submit(ward.stage(*with_row(ward, **changes)))
    assert seen(ward) == ([10], [(Code.BAD_SEGMENT, "clinic/admin")])


def test_a_sample_against_its_model_is_a_gap_and_the_other_twins_count(ledger):
    ward, model_id = Ward(ledger), "dtmi:clinic:Bed;1"
    contents = [{"name": "pulse", "telemetry": {"schema": {"standard": "string"}}}]
    model = {"id": model_id, "dtdl_version": 3, "contents": contents}
    ward.client.submit(operations.Operation(register_model={"model": model}))
    migration = {"twin_id": ward.twins[0], "model": model_id}
    ward.client.submit(operations.Operation(migrate_twin=migration))
    ward.write(10)
    assert seen(ward) == ([], [(Code.MODEL_VIOLATION, "clinic/admin")])
    assert seen(ward, 1) == ([11], [])


def seen(ward, twin=0):
    reader, start = ward.ledger.client("insurer"), ward.day.day * DAY_US
    reader.linearize()
    samples = reader.twins.samples(ward.twins[twin], "pulse")
    totals = reader.twins.totals(ward.twins[twin], "pulse", start, start + DAY_US)
    assert (totals.count, len(totals.gaps)) == (len(samples.values), len(samples.gaps))
    return samples.values, [(each.code, each.author) for each in samples.gaps]


def test_the_erasure_of_a_series_for_all_does_not_speak_for_former_members(ledger):
    client = ledger.client()
    client.twins.create("hall")
    client.twins.record("hall", {"heat": [(ledger.now, 7)]}, readers=["all"])
    client.content.erase("hall", everything=True)
    assert len(client.content.holders("hall", wait=True)[0].holders) == 3
    assert "any that has left" in client.content.prove_erasure("hall").proven.overview[0]
