"""A call and a batcher record for named readers, and never for others."""

import asyncio
from datetime import timedelta
from itertools import batched

import pytest

from tests.integration.segments.writing.looking import (
    BOTH,
    INSURER,
    SECRET,
    after_staging,
    readers,
    refused,
    transactions_since,
    values,
)
from twinledger.client import Code, LedgerError, LedgerWarning, Permission, RecordingError, Samples
from twinledger.client import operations as op
from twinledger.client.connection.session import Session
from twinledger.client.delivery.private import oversights, sorting
from twinledger.client.internal.connection import session_of
from twinledger.client.sending.sender import Sender
from twinledger.client.sending.transactions import OutcomeUnknown
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.operations.exposure import PUBLIC_SALT
from twinledger.server.services.write_terms import WriteTerms


def test_samples_are_stored_as_the_model_has_them_with_a_segment_for_each_day(site, clinic, twin):
    first = (clinic.now_us // DAY_US - 2) * DAY_US
    times = [first + HOUR_US, first + 2, first + DAY_US, first + 1]
    samples = {"pulse": Samples(times, [1.0, 2, 3, 4]), "heat": [(first, 37)]}
    assert len(clinic.twins.record(twin, samples, readers=INSURER, keep="10y")) == 2
    insurer = site.client("insurer")
    assert repr([values(insurer, twin), values(insurer, twin, "heat")]) == "[[2, 4, 1, 3], [37.0]]"
    assert clinic.twins.get(twin).private_series[0].latest.keep_days == 3653


def test_an_hour_that_exceeds_a_segment_keeps_its_order(clinic, twin, monkeypatch):
    monkeypatch.setattr(sorting, "WEIGHT_MAX", 3)
    first = clinic.now_us // HOUR_US * HOUR_US
    samples = Samples(range(first, first + 5), range(5))
    assert len(clinic.twins.record(twin, {"pulse": samples}, readers=[])) == 2
    assert values(clinic, twin) == [*range(5)]


def test_a_call_with_a_bad_sample_or_reader_binds_nothing(site, clinic, twin):
    for code, value, age_days, options in [
        (Code.MODEL_VIOLATION, "high", 0, {"readers": INSURER}),
        (Code.SERIES_ERASED, 1, 3, {"keep": "1d"}),
        (Code.BAD_REQUEST, 1, 0, {"keep": "5h"}),
        (Code.BAD_READERS, 1, 0, {"readers": ["identity:insurer/admn"]}),
        (Code.BAD_REQUEST, 1, 0, {"readers": INSURER, "copies": 3}),
        (Code.BAD_SUBJECT, 1, 0, {"readers": ["insurer"]}),
    ]:
        with refused(code):
            clinic.twins.record(
                twin, {"pulse": [(site.now - timedelta(age_days), value)]}, **options
            )
    assert not readers(clinic, twin)


def test_a_batcher_with_more_copies_than_holders_binds_nothing(clinic, twin):
    with (
        refused(Code.BAD_REQUEST, "3 copies need as many members"),
        clinic.twins.batcher(readers=INSURER, copies=3) as batcher,
    ):
        batcher.add(twin, "pulse", 1)
    assert not readers(clinic, twin)


@pytest.mark.parametrize(
    ("writer", "bound", "new", "code"),
    [
        ("clinic", 1, 1_100, Code.TOO_MANY_SERIES),
        ("clinic", 1_000, 50, Code.TOO_MANY_SERIES),
        ("clinic", 100, 1_000, Code.TOO_MANY_SERIES),
        ("maker/monitor", 1, 600, Code.ACCESS_DENIED),
    ],
)
def test_a_flush_binds_nothing_for_a_twin_that_lacks_room(
    site, clinic, new_twin, writer, bound, new, code
):
    crowded, other, named = new_twin("Stretcher"), new_twin("Stretcher"), [*BOTH, "member:maker"]
    names = [f"s{number:04}" for number in range(bound + new)]
    for part in batched(names[:bound], 250, strict=False):
        clinic.submit(op.bind_series(crowded, part, named))
    for twin_id in (crowded, other):
        clinic.access.grant(twin_id, "identity:maker/monitor", [Permission.WRITE])
    with refused(code) as caught, site.client(writer).twins.batcher(readers=named) as batcher:
        batcher.record(crowded, {name: [(site.now, 1)] for name in names[bound - 1 :]})
        batcher.add(other, "pulse", 2)
    assert sorted(lost.series for lost in caught.value.unrecorded) == names[bound:]
    assert len(readers(clinic, crowded)) == bound
    assert (values(clinic, crowded, names[bound - 1]), values(clinic, other)) == ([1], [2])


def test_the_bindings_of_wide_twins_share_a_transaction(site, clinic, new_twin):
    twins, names = [new_twin("Stretcher") for _ in range(2)], [f"s{n}" for n in range(70)]
    height = clinic.linearize()
    with clinic.twins.batcher(readers=INSURER) as batcher:
        for twin_id in twins:
            batcher.record(twin_id, {name: [(site.now, 1)] for name in names})
    assert len(transactions_since(clinic, height + 1)) == 2


def test_a_writer_who_may_not_read_and_names_nobody_writes_to_the_readers(site, clinic, twin):
    monitor = site.client("maker/monitor")
    clinic.submit(op.bind_series(twin, ["word"], BOTH))
    with refused(Code.ACCESS_DENIED):
        monitor.twins.record(twin, {"word": [(site.now, SECRET)]})
    height = clinic.access.grant(twin, "identity:maker/monitor", [Permission.WRITE]).height
    monitor.twins.record(
        twin, {"word": [(site.now, SECRET)], "pulse": [(site.now, 1)]}, public=True
    )
    assert (values(clinic, twin, "word"), readers(clinic, twin)) == ([SECRET], {"word": BOTH})
    blocks = clinic.blocks(height, clinic.linearize())
    assert SECRET.encode() not in b"".join(raw for each in blocks for raw in each.transactions)


def test_a_call_begins_a_public_series_beside_private_ones_only_if_it_says_so(site, clinic, twin):
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH))
    with refused(Code.PROPERTY_IS_PRIVATE, "heat of .* is new") as caught:
        clinic.twins.record(twin, {"pulse": [(site.now, 1)], "heat": [(site.now, 1.0)]})
    assert len(caught.value.unrecorded) == 2
    clinic.twins.record(twin, {"heat": [(site.now, 2.0)]}, public=True)
    clinic.twins.record(twin, {"heat": [(site.now, 3.0)]})
    assert (values(clinic, twin), values(clinic, twin, "heat")) == ([], [2.0, 3.0])


def test_a_batcher_that_may_not_read_hands_back_a_new_name_each_time(site, clinic, new_twin):
    twin = new_twin("Stretcher")
    clinic.twins.record(twin, {"battery": [(site.now - timedelta(minutes=1), 0)]})
    clinic.submit(op.bind_series(twin, ["heartRate"], BOTH))
    clinic.access.grant(twin, "identity:maker/monitor", [Permission.WRITE])
    with site.client("maker/monitor").twins.batcher() as batcher:
        for value in (1, 2):
            for name in ("Heart_Rate", "battery", "heartRate"):
                batcher.add(twin, name, value)
            with refused(Code.PROPERTY_IS_PRIVATE, "Heart_Rate.* is new"):
                batcher.flush()
    assert clinic.twins.get(twin).latest == {"battery": 2, "heartRate": 2}


def test_a_batcher_publishes_the_names_that_it_declares_and_no_other(site, clinic, new_twin):
    twins = [new_twin("Stretcher") for _ in range(3)]
    for twin_id in twins:
        clinic.twins.record(twin_id, {"steps": [(site.now - timedelta(minutes=1), 0)]})
        clinic.submit(op.bind_series(twin_id, ["pulse"], BOTH))
    height = clinic.linearize()
    with clinic.twins.batcher(public=["Battery level"]) as batcher:
        for twin_id in twins:
            for name in ("steps", "Battery level", "pulse"):
                batcher.add(twin_id, name, 1)
            batcher.add(twin_id, "puls", SECRET)
        with refused(Code.PROPERTY_IS_PRIVATE, "puls.* is new") as caught:
            batcher.flush()
        assert [lost.series for lost in caught.value.unrecorded] == ["puls"] * 3
        sent = transactions_since(clinic, height + 1)
        assert SECRET.encode() not in b"".join(sent)
        assert [b"steps" in raw for raw in sent if PUBLIC_SALT in raw] == [False]
        height = clinic.linearize()
        batcher.record(twins[0], {name: [(site.now, 2)] for name in ("steps", "Battery level")})
    assert len(transactions_since(clinic, height + 1)) == 1, "known names keep their row whole"
    assert [values(clinic, twin_id, "Battery level") for twin_id in twins] == [[1, 2], [1], [1]]
    with refused(Code.BAD_REQUEST, "public must be a list of names"):
        clinic.twins.batcher(public=True)


def test_a_name_that_passed_a_batchers_check_gets_no_declaration(clinic, new_twin, monkeypatch):
    async def nothing_refused(*_):
        return {}

    twin = new_twin("Stretcher")
    height = clinic.submit(op.bind_series(twin, ["pulse"], BOTH)).height
    monkeypatch.setattr(oversights, "private_names", nothing_refused)  # as before that binding
    with refused(Code.PROPERTY_IS_PRIVATE), clinic.twins.batcher(public=["battery"]) as batcher:
        batcher.record(twin, {"battery": [(clinic.now_us, 1)], "puls": [(clinic.now_us, SECRET)]})
    assert values(clinic, twin, "battery") == [1]
    assert SECRET.encode() not in b"".join(transactions_since(clinic, height))


def test_a_time_that_a_private_series_has_is_a_warning_for_its_readers(site, clinic, twin):
    gateway, time_us = site.client("clinic/gateway"), clinic.now_us - HOUR_US
    clinic.twins.record(twin, {"pulse": [(time_us, 1), (time_us + 2, 2)]}, readers=INSURER)
    with pytest.raises(LedgerWarning, match="already has a sample"):
        gateway.twins.record(twin, {"pulse": [(time_us, 1), (time_us + 1, 3)]})
    gateway.twins.record(twin, {"pulse": [(time_us + 1, 3)]})
    clinic.access.grant(twin, "identity:maker/monitor", [Permission.WRITE])
    site.client("maker/monitor").twins.record(twin, {"pulse": [(time_us, 4)]})
    assert values(clinic, twin) == [1, 2, 3, 4]


def test_a_client_that_has_missed_the_upgrade_still_writes_in_private(site, clinic, twin):
    clinic.twins.record(twin, {"heat": [(site.now - timedelta(minutes=1), 1.0)]})
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH))

    async def write():
        async with site.connect() as ledger:
            session_of(ledger).allows_private_series = False
            await ledger.twins.record(twin, {"pulse": [(site.now, 1)], "heat": [(site.now, 2.0)]})

    asyncio.run(write())
    assert (values(clinic, twin), values(clinic, twin, "heat")) == ([1], [1.0, 2.0])


def test_a_client_that_has_missed_the_upgrade_shows_no_value_to_another_member(
    site, clinic, twin, monkeypatch
):
    clinic.submit(op.bind_series(twin, ["word"], BOTH))
    deliver, sent = Sender._deliver, []

    def noting(sender, transaction, *terms):
        sent.append(transaction.raw)
        return deliver(sender, transaction, *terms)

    async def write():
        async with site.connect() as ledger:
            session_of(ledger).allows_private_series = False
            session_of(ledger).believe_protocol()
            await ledger.twins.record(twin, {"word": [(site.now, SECRET)]})

    with monkeypatch.context() as patch:
        patch.setattr(Session, "is_own", lambda *_: False)
        patch.setattr(Sender, "_deliver", noting)
        asyncio.run(write())
    assert sent
    assert SECRET.encode() not in b"".join(sent)
    assert values(clinic, twin, "word") == [SECRET]


def test_old_readers_undo_no_unsharing_that_overtakes_a_segment(site, clinic, twin, monkeypatch):
    after_staging(monkeypatch, site, op.unshare_series(twin, ["pulse"], INSURER))
    with refused(Code.READERS_DIFFER, "is for member:clinic,"):
        clinic.twins.record(twin, {"pulse": [(site.now, 0)]}, readers=INSURER)
    with (
        pytest.warns(LedgerWarning, match="is now for member:clinic"),
        clinic.twins.batcher(readers=INSURER) as batcher,
    ):
        batcher.add(twin, "pulse", 1)
    assert (values(clinic, twin), readers(clinic, twin)) == ([1], {"pulse": BOTH[:1]})
    with refused(Code.READERS_DIFFER):
        clinic.twins.record(twin, {"pulse": [(site.now, 2)]}, readers=["all"])


def test_only_sharing_begins_a_series_again_after_an_erasure(site, clinic, twin, monkeypatch):
    old = {"pulse": [(site.now, 1)]}
    after_staging(monkeypatch, site, op.erase_series(twin, ["pulse"]))
    for named in (INSURER, INSURER, None):
        with refused(Code.SERIES_ERASED):
            clinic.twins.record(twin, old, readers=named)
    with refused(Code.SERIES_ERASED), clinic.twins.batcher(readers=INSURER) as batcher:
        batcher.add(twin, "pulse", 2)
    clinic.content.share(twin, "pulse", INSURER, make_private=True)
    clinic.twins.record(twin, {"pulse": [(site.now, 3)]}, readers=INSURER)
    with refused(Code.SERIES_ERASED), clinic.twins.batcher(readers=INSURER) as batcher:
        batcher.record(twin, old)
        batcher.add(twin, "pulse", 4)
    assert values(clinic, twin) == [3, 4]


@pytest.mark.filterwarnings("ignore:The transfer ends a fleet right")
def test_after_a_sale_each_sample_reaches_the_readers_of_its_time(site, clinic, twin):
    maker, gateway, before = site.client("maker"), site.client("clinic/gateway"), site.now
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH))
    with pytest.warns(LedgerWarning, match="for maker alone"):
        clinic.access.transfer(twin, "maker", authors=[site.identity(), site.identity("maker")])
    maker.access.grant(twin, "identity:clinic/gateway", [Permission.WRITE])
    samples = {"pulse": [(before, 1), (site.now, 2)]}
    with refused(Code.READERS_DIFFER, "is for member:maker"):
        gateway.twins.record(twin, samples, readers=INSURER)
    with (
        pytest.warns(LedgerWarning, match="is now for member:maker"),
        gateway.twins.batcher(readers=INSURER) as batcher,
    ):
        batcher.record(twin, samples)
    assert (values(site.client("insurer"), twin), values(maker, twin)) == ([1], [2])


def test_a_batcher_goes_around_bad_samples_and_reads_only_changed_twins_again(
    site, clinic, new_twin, monkeypatch
):
    twins, asked, answer = [new_twin(), new_twin()], [], WriteTerms.answer
    monkeypatch.setattr(
        WriteTerms, "answer", lambda it: asked.extend(it.request.twins) or answer(it)
    )
    with clinic.twins.batcher(readers=INSURER) as batcher:
        for twin_id in (*twins, "nowhere"):
            batcher.add(twin_id, "pulse", 1)
        batcher.add(twins[0], "pulse", 1.5)
        batcher.add(twins[0], "unknown", 7)
        height = clinic.linearize()
        with pytest.raises(RecordingError) as caught:
            batcher.flush()
        assert sorted(each.samples.values for each in caught.value.unrecorded) == [[1], [1.5], [7]]
        assert clinic.linearize() == height + 2
        asked.clear()
        after_staging(monkeypatch, site, op.retire_twin(twins[1]))
        for twin_id in twins:
            batcher.add(twin_id, "pulse", 2)
        with refused(Code.TWIN_RETIRED):
            batcher.flush()
    assert [each.twin_id for each in asked] == twins[1:]
    assert [values(clinic, each) for each in twins] == [[1, 2], [1]]


def test_the_own_node_is_asked_first_again_after_it_has_reported_a_rejection(site, twin):
    async def spared_after_a_rejection():
        async with site.connect() as ledger:
            with refused(Code.TWIN_EXISTS):
                await ledger.submit(op.create_twin(twin))
            session = session_of(ledger)
            return [endpoint for endpoint in session.nodes.endpoints if session.spares(endpoint)]

    assert asyncio.run(spared_after_a_rejection()) == []


def test_a_transaction_ends_before_a_grant_and_can_be_settled_later(
    site, clinic, twin, monkeypatch
):
    async def lost(_sender, transaction, **_):
        raise OutcomeUnknown(transaction)

    monitor, until_us = site.client("maker/monitor"), clinic.now_us + 240 * 10**6
    clinic.access.grant(twin, "identity:maker/monitor", [Permission.WRITE], expires_at=until_us)
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH))
    with monkeypatch.context() as patch, refused(Code.OUTCOME_UNKNOWN) as caught:
        patch.setattr(Sender, "submit", lost)
        monitor.twins.record(twin, {"pulse": [(site.now, 1)]})
    assert (len(caught.value.uncertain), caught.value.unrecorded) == (1, ())
    assert caught.value.transaction.expires_at_us < until_us
    monitor.send(caught.value.transaction)
    assert values(clinic, twin) == [1]


def test_one_other_member_cannot_change_the_terms_while_the_own_node_is_silent(
    site, clinic, twin, monkeypatch
):
    answer, calls = WriteTerms.answer, []

    def unreliable(terms):
        calls.append(result := answer(terms))
        if len(calls) == 1:
            raise LedgerError(Code.OVERLOADED)
        if len(calls) == 2:
            result.twins[0].series[0].bindings[0].readers.append("member:maker")
        return result

    async def write():
        async with site.connect() as ledger:
            await ledger.twins.record(twin, {"pulse": [(site.now, 1)]})

    clinic.submit(op.bind_series(twin, ["pulse"], BOTH))
    monkeypatch.setattr(WriteTerms, "answer", unreliable)
    asyncio.run(write())
    assert (len(calls), values(clinic, twin)) == (5, [1])


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
def test_rules_that_would_go_blind_are_named_until_that_is_confirmed(site, clinic, new_twin):
    twin, ward, sample = new_twin("Cot"), new_twin("Ward"), {"pulse": [(site.now, 1)]}
    clinic.twins.relate(ward, "has", twin)
    rule = 'rule {} for model "{}" when {} > 150 then {}'.format
    own, related = (
        rule("own", "Cot", "telemetry.pulse", "set racing = true"),
        rule("far", "Ward", "related(has).telemetry.pulse", "raise racing(1)"),
    )
    for each in (own, related, rule("alarm", "Cot", "telemetry.pulse", "raise racing(1)")):
        clinic.rules.add(each, accept=True)
    both = "clinic/far@1 reads pulse; clinic/own@1 reads pulse"
    with refused(Code.RULE_READS_SERIES, both):
        clinic.twins.record(twin, sample, readers=INSURER)
    with refused(Code.RULE_READS_SERIES, both):
        clinic.submit(op.set_private_model("Cot", BOTH))
    clinic.twins.record(twin, sample, readers=INSURER, ignore_rules=True)
    for each in (own, related):
        with refused(Code.RULE_READS_SERIES, "@2 reads pulse"):
            clinic.rules.add(each.replace("150", "160"), accept=True)
    clinic.rules.add(own.replace("150", "160"), accept=True, ignore_rules=True)


def test_the_refusal_of_a_new_series_names_it_as_a_node_would(site, clinic, twin):
    clinic.twins.record(twin, {"pulse": [(site.now, 60)]}, readers=INSURER)
    with pytest.raises(LedgerError) as refusal, clinic.twins.batcher() as batcher:
        batcher.add(twin, "heat", 36.8)
    assert f"the series heat of {twin} is new" in refusal.value.message
