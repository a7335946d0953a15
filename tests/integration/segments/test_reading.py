"""Private series as their readers see them through nodes. `port` reads none."""

import json
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from hashlib import sha256
from itertools import islice
from unittest.mock import Mock

import pytest

from tests.integration.segments.holding import READERS, Ward
from tests.support.cli.user import User, until
from twinledger.bulk.archive.reading import read_archive
from twinledger.bulk.records import EarlierModels, SampleRun
from twinledger.bulk.tables.exported import read_exported
from twinledger.client import (
    Code,
    Cursor,
    LedgerError,
    LedgerWarning,
    ModelHash,
    Permission,
    Role,
    connect_sync,
    operations,
)
from twinledger.client.delivery.private import corrections
from twinledger.client.private_series.reading import late_segments
from twinledger.client.private_series.reading.pages import SeriesPages
from twinledger.client.proofs import false_seal
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.bundle import decode_claim, encode_claim
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.core.segments.files import pack
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.series.totals import hour_text
from twinledger.server.segments.reading import excerpts, latest, pages
from twinledger.server.segments.reading.source import ReadableFiles
from twinledger.server.services import proving, segment_service
from twinledger.testing import TestLedger


@pytest.fixture(scope="module")
def ledger():
    with TestLedger(["clinic", "insurer", "port"], protocol=3) as started:
        started.admit("insurer/clerk")
        started.admit("clinic/band", Role.DEVICE)
        yield started


@pytest.fixture(scope="module")
def plain(ledger):
    access = {"profile": ledger._profile, "identity": ledger.identity("insurer")}
    with connect_sync("port-1", verify=False, **access) as client:
        yield client


@pytest.fixture
def reader(ledger):
    return ledger.client("insurer")


class Beds(Ward):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.pulse, self.at = (self.twins[0], "pulse"), self.day.day * DAY_US
        self.period = self.at, self.at + DAY_US
        self.start = Cursor(self.ledger._nodes.height, WHOLE_BLOCK)

    def add(self, *samples, twin=0):
        """Records pairs of an hour and a value."""
        pairs = [(self.at + int(hour * HOUR_US), value) for hour, value in samples]
        return self.client.twins.record(self.twins[twin], {"pulse": pairs})[-1]

    def watched(self, client, count, *twins, **options):
        with closing(client.watch(*twins, **{"after": self.start} | options)) as updates:
            return [*islice((it for it in updates if it.is_private), count)]


@pytest.fixture
def ward(ledger):
    return Beds(ledger)


def refused(code):
    return pytest.raises(LedgerError, match=code)


def with_gaps():
    return pytest.warns(LedgerWarning, match="dated (before|from (?!1 January 1970))")


def causes(gaps):
    return {(it.kind, it.author, it.code) for it in gaps}


def test_a_twin_rebuilt_without_a_hidden_series_has_the_true_numbers(ledger, ward):
    twin = ward.twins[0]
    ward.client.submit(operations.bind_series(twin, ["weight"], READERS))
    ward.client.access.grant(twin, "member:insurer", [Permission.READ], path="telemetry/weight")
    access = {"profile": ledger._profile, "identity": ledger.identity("insurer/clerk")}
    with connect_sync(verify=False, **access) as clerk:
        clerk.linearize()
        (series,) = clerk.twins.get(twin, device_time=True).private_series
    assert (series.name, series.number) == ("weight", 1)


def test_verified_and_plain_readers_get_samples_totals_and_the_latest_value(ward, reader, plain):
    height = ward.add((1, 60), (2.5, 70)).height
    ward.add((2.75, 80))
    ward.add((2.25, 50))
    for twins in (reader.twins, plain.twins):
        assert twins.samples(*ward.pulse).values == [60, 70, 80, 50]
        assert twins.samples(*ward.pulse, ward.at + 5 * HOUR_US // 2).values == [70, 80]
        totals = twins.totals(*ward.pulse, *ward.period)
        assert (totals.count, totals.min, totals.sum, totals.gaps) == (4, 50, 260, ())
        assert [it.count for it in twins.hourly_totals(*ward.pulse, *ward.period)][:3] == [0, 1, 3]
        assert [*twins.calendar_totals(*ward.pulse, *ward.period, tz="UTC")] == [totals]
        assert [it.latest for it in twins.list(prefix=ward.twins[0][:-1])] == [
            {"pulse": 80},
            {},
            {},
        ]
        assert twins.get(ward.twins[0], at=height).latest == {"pulse": 70}
    assert reader.twins.get(ward.twins[0], device_time=True).private_latest[0].error


def test_readers_get_the_public_past_too_and_others_never_take_it_for_all(ward, ledger, reader):
    twin, others = ward.twins[0], ledger.client("port").twins
    ward.client.twins.record(twin, {"heat": [(ward.at, 36)]}, public=True)
    ward.client.submit(operations.bind_series(twin, ["heat"], READERS))
    assert reader.twins.get(twin).latest == {"heat": 36}
    ward.client.twins.record(twin, {"heat": [(ward.at + 1, 39)]})
    assert reader.twins.totals(twin, "heat", *ward.period).sum == 75
    with refused("with --public"):
        ward.client.twins.correct(twin, "heat", ward.at, 37, reason="slip")
    ward.client.twins.correct(twin, "heat", ward.at, 37, reason="slip", public=True)
    assert reader.twins.samples(twin, "heat").values == [37, 39]
    query = twin, "heat", *ward.period
    for read in (others.totals, others.hourly_totals, partial(others.calendar_totals, tz="UTC")):
        with refused("ANSWER_INCOMPLETE.*dated from .* for other readers.*partial=True"):
            next(read(*query))
    with with_gaps():
        assert others.samples(*query).values == [37]
    totals = others.totals(*query, partial=True)
    assert (totals.sum, causes(totals.gaps)) == (37, {("private", "", "")})
    assert (others.get(twin).latest, others.get(twin).series) == ({}, ())
    for read in (others.samples, others.totals, others.hourly_totals, others.corrections):
        with refused("SERIES_IS_PRIVATE"):
            next(read(*ward.pulse, *ward.period))


def test_totals_over_an_erasure_must_be_asked_for_as_partial(ward, reader):
    twin, now = ward.twins[0], datetime.now(UTC)
    ward.add((1, 60))
    ward.client.submit(operations.erase_series(twin, ["pulse"]))
    ward.client.submit(operations.bind_series(twin, ["pulse"], READERS))
    ward.client.twins.record(twin, {"pulse": [(now + timedelta(minutes=5), 70)]})
    query = *ward.pulse, ward.at, ward.at + 400 * DAY_US
    with refused("ANSWER_INCOMPLETE.*were erased.*--partial"):
        reader.twins.totals(*query)
    totals = reader.twins.totals(*query, partial=True)
    assert (totals.sum, causes(totals.gaps)) == (70, {("erased", "", "")})


def test_the_access_rules_apply_to_a_reader(ward, ledger):
    clerk, grant = ledger.client("insurer/clerk"), ward.client.access.grant
    grant(ward.twins[0], "member:insurer", [Permission.READ], path="reported")
    grant(ward.twins[1], "member:insurer", [Permission.READ])
    ward.write(10)
    with refused("ACCESS_DENIED"):
        clerk.twins.samples(*ward.pulse)
    assert [clerk.twins.get(it).latest for it in ward.twins[:2]] == [{}, {"pulse": 11}]
    assert clerk.twins.samples(ward.twins[1], "pulse").values == [11]
    assert ward.watched(clerk, 1)[0].samples["pulse"].values == [11]


def test_nothing_unshared_or_erased_is_served_at_any_height_from_an_old_file(
    ward, reader, monkeypatch
):
    ward.write(10)
    height, raw = ward.ledger._nodes.height, ward.read(entry := ward.entries()[0])
    monkeypatch.setattr(ReadableFiles, "open", lambda *_: pages.SegmentFile.of(raw, entry.root))
    ward.client.submit(
        operations.unshare_series(ward.twins[0], ["pulse"], ["member:insurer"]),
        operations.erase_series(ward.twins[1], ["pulse"]),
    )
    for twin, code in zip(ward.twins, ("SERIES_IS_PRIVATE", "SERIES_ERASED"), strict=False):
        with refused(code):
            reader.twins.samples(twin, "pulse")
        assert reader.twins.get(twin).private_latest[0].error.code.value == code
        assert not reader.twins.get(twin, at=height).latest
    assert ward.watched(reader, 1)[0].samples["pulse"].values == [12]


def test_a_period_is_read_in_pages_and_a_dense_hour_in_pieces(ward, reader, monkeypatch):
    ward.write(10)
    ward.seal(10)
    ward.answer()
    store = ward.node("insurer").held.store
    until(lambda: len([*store.names(ward.day)]) == 1, "the seal has replaced the segment")
    for hour, value in ((0.1, 1), (0.2, 2), (5, 3), (-30, 4)):
        ward.add((hour, value))
    ward.client.twins.correct(*ward.pulse, ward.at, 20, reason="slip")
    monkeypatch.setattr(pages, "PAGE_COST", 1)
    monkeypatch.setattr(latest, "PAGES_A_CALL", 0)
    assert reader.twins.samples(*ward.pulse).values == [4, 20, 1, 2, 3]
    assert reader.twins.totals(*ward.pulse, *ward.period).sum == 26
    assert reader.twins.get(ward.twins[1]).latest == {"pulse": 11}
    assert ward.watched(reader, 1, ward.twins[0])[0].samples["pulse"].values == [10]


def test_a_watch_resumes_after_its_cursor(ward, reader, plain, monkeypatch):
    monkeypatch.setattr(excerpts, "SLOTS_A_CALL", 1)
    ward.write(10)
    ward.add((1, 5), twin=2)
    ward.add((1, 777))
    for client in (reader, plain):
        first = ward.watched(client, 2, *ward.twins[:2])
        (last,) = ward.watched(client, 1, *ward.twins[:2], after=first[-1].cursor)
        assert [it.samples["pulse"].values for it in (*first, last)] == [[10], [11], [777]]
        assert first[0].cursor < first[1].cursor
    assert "batches" not in repr(last)
    with closing(reader.watch(ward.twins[0], after=first[-1].cursor)) as updates:
        next(updates)
        ward.client.twins.withdraw(*ward.pulse, ward.at, reason="loose")
        assert next(updates).corrected["pulse"][0].old == 10


def test_a_correction_follows_an_unsharing_and_a_lost_race_is_reported(ward, monkeypatch):
    twins, send = ward.client.twins, corrections.send_corrections
    ward.add((0, 60), (9, 70))
    ward.client.submit(operations.unshare_series(ward.twins[0], ["pulse"], ["member:insurer"]))
    twins.withdraw(*ward.pulse, ward.at + 9 * HOUR_US, reason="loose")
    assert not twins.correct(*ward.pulse, ward.at, 1, reason="slip", dry_run=True).receipts
    with refused("SAMPLE_NOT_FOUND"):
        twins.correct(*ward.pulse, ward.at + 1, 61, reason="slip")

    async def second(*arguments, **options):
        await send(*arguments, **options)
        return await send(*arguments, **options)

    monkeypatch.setattr(corrections, "send_corrections", second)
    with refused("HOUR_CHANGED"):
        twins.correct(*ward.pulse, ward.at, 61, reason="slip")
    assert twins.get(ward.twins[0]).latest == {"pulse": 61}
    assert [it.reason for it in twins.corrections(*ward.pulse)] == ["slip", "loose"]


def test_a_correction_whose_effect_cannot_be_read_still_gives_its_receipt(ward, monkeypatch):
    twins, send = ward.client.twins, corrections.send_corrections
    ward.add((0, 60))

    async def last(*arguments, **options):
        monkeypatch.setattr(
            SeriesPages, "read", Mock(side_effect=LedgerError(Code.CONNECTION_LOST))
        )
        return await send(*arguments, **options)

    monkeypatch.setattr(corrections, "send_corrections", last)
    with pytest.warns(LedgerWarning, match="is recorded, but its effect could not be read"):
        assert twins.correct(*ward.pulse, ward.at, 61, reason="slip").receipts


@pytest.mark.parametrize(
    ("fault", "kind", "code"),
    [
        ("page", "refused", "BAD_SEGMENT"),
        ("hour", "refused", "BAD_SEGMENT"),
        ("right", "refused", "ACCESS_DENIED"),
        ("bytes", "missing", ""),
    ],
)
@pytest.mark.filterwarnings("ignore:The watch ends without")
def test_a_bad_segment_is_a_gap_with_its_author(ward, ledger, reader, fault, kind, code):
    ward.client.access.revoke(ward.twins[1], "identity:clinic/band", [Permission.WRITE])
    ward.write(10)
    leaves, twin = ward.leaves(20), ward.twins[1]
    if fault == "hour":
        leaves[1] = Leaf(ward.slots[1], [ward.at + HOUR_US], [21])
    packed, raw = pack(leaves)
    raw = bytes(9) + raw[9:] if fault == "page" else raw
    stated = packed._asdict() | {"file": sha256(raw).digest(), "as_of": ledger._nodes.height}
    operation = operations.commit_segment(*ward.day, **stated)
    if fault != "bytes":
        ward.stage(operation, raw, "clinic/band")
    ledger.client("clinic/band").submit(operation)
    reads, is_missing = (reader.twins.samples, reader.twins.totals), kind == "missing"
    for read in reads if is_missing else ():
        with pytest.raises(LedgerError, match=r"ANSWER_INCOMPLETE.*clinic/band.*partial=True"):
            read(twin, "pulse", *ward.period)
    with with_gaps():
        samples, totals = (it(twin, "pulse", *ward.period, partial=is_missing) for it in reads)
        last, update = reader.twins.get(twin).private_latest[0], ward.watched(reader, 2, twin)[1]
    assert (samples.values, totals.sum, last.value, update.samples) == ([11], 11, 11, {})
    for gaps in (samples.gaps, totals.gaps, last.gaps, update.gaps["pulse"]):
        assert causes(gaps) == {(kind, "clinic/band", code)}
    if fault in ("hour", "right"):
        assert reader.twins.samples(*ward.pulse).values == [10, 20]


def test_an_export_that_would_lack_a_segment_must_be_asked_for_as_partial(ward, tmp_path):
    ward.write(10)
    ward.client.submit(ward.segment(20)[0])
    options = {"prefix": ward.twins[0], "private": True}
    with pytest.raises(LedgerError, match="ANSWER_INCOMPLETE"):
        ward.client.export(tmp_path / "a.zip", **options)
    assert ward.client.export(tmp_path / "a.zip", partial=True, **options).samples == 1


def test_a_false_seal_is_not_used_by_the_member_that_disputes_it(ward, reader):
    ward.write(10)
    ward.seal(90)
    ward.answer(confirms=False)
    assert reader.twins.samples(*ward.pulse).values == [10]
    with with_gaps():
        gaps = ward.client.twins.samples(*ward.pulse).gaps
    assert causes(gaps) == {("disputed", "insurer/admin", "")}
    facts = reader.prove(false_seal(*ward.pulse[:2], ward.day.day * DAY_US)).proven.claim.facts
    assert (facts["sealed"]["sum"], facts["sent"]["sum"]) == (90, 10)


def test_two_holders_that_each_lack_a_segment_give_a_whole_answer(ward, reader, monkeypatch):
    ward.write(10)
    ward.write(20)
    honest, lacks = ReadableFiles.open, {"clinic": 1, "insurer": 2}

    def lacking(self, *address):
        return (
            None
            if address[2].number == lacks[self.held.holdings.member]
            else honest(self, *address)
        )

    monkeypatch.setattr(ReadableFiles, "open", lacking)
    assert reader.twins.samples(*ward.pulse).values == [10, 20]
    assert ward.watched(reader, 2, ward.twins[0])[1].samples["pulse"].values == [20]


def test_a_watch_goes_on_and_returns_once_to_a_segment_that_was_missing(ward, reader, monkeypatch):
    ward.write(10)
    ward.write(20)
    honest, lacks = ReadableFiles.open, {1}
    monkeypatch.setattr(
        ReadableFiles, "open", lambda *it: None if it[3].number in lacks else honest(*it)
    )
    with closing(reader.watch(ward.twins[0], after=ward.start)) as updates:
        with with_gaps():
            gap, second = next(updates), next(updates)
        lacks.clear()
        late = next(updates)
        ward.write(30)
        values = [it.samples["pulse"].values for it in (second, late, next(updates))]
    assert values == [[20], [10], [30]]
    assert (late.origin, late.cursor, late.gaps) == (gap.origin, second.cursor, {})


@pytest.mark.parametrize(("most", "words"), [(256, "ends without"), (0, "stops waiting")])
def test_a_watch_that_gives_up_a_segment_names_the_cursor_that_brings_it(
    ward, reader, monkeypatch, most, words
):
    ward.write(10)
    with monkeypatch.context() as patch, pytest.warns(LedgerWarning) as caught:  # noqa: PT031
        patch.setattr(late_segments, "_SEGMENTS_MAX", most)
        patch.setattr(ReadableFiles, "open", lambda *_: None)
        ward.watched(reader, 1, ward.twins[0])
    (finding,) = [it.message.finding for it in caught if words in str(it.message)]
    with closing(reader.watch(ward.twins[0], after=Cursor.parse(finding.fields["cursor"]))) as it:
        assert next(it).samples["pulse"].values == [10]


def test_the_latest_value_waits_for_busy_holders_longer_than_for_absent_ones(
    ward, reader, monkeypatch
):
    ward.write(10)
    refusals = [Code.OVERLOADED] * 2

    def busy(*arguments):
        if refusals:
            raise LedgerError(refusals.pop())
        return latest.LatestSearch(*arguments)

    monkeypatch.setattr(segment_service, "LatestSearch", busy)
    monkeypatch.setattr("twinledger.client.private_series.reading.latest._OUTAGE_SECONDS", 0)
    assert reader.twins.get(ward.twins[0]).latest == {"pulse": 10}


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
def test_an_archive_names_the_earlier_model_of_sealed_and_unsealed_samples(ward, tmp_path):
    def migrate(version, schema):
        model = {"@context": "dtmi:dtdl:context;3", "@id": f"dtmi:clinic:Cot;{version}"}
        contents = [{"@type": "Telemetry", "name": "pulse", "schema": schema}]
        ward.client.models.add(model | {"@type": "Interface", "contents": contents})
        migration = {"twin_id": ward.twins[0], "model": model["@id"]}
        ward.client.submit(operations.Operation(migrate_twin=migration))

    migrate(1, "integer")
    ward.write(10)
    ward.seal(10)
    ward.add((2, 20))
    migrate(2, "string")
    ward.add((1, "calm"))
    path = ward.client.export(tmp_path / "a.zip", prefix=ward.twins[0], private=True).path
    (record,) = [it for it in read_archive(path, "a.zip") if isinstance(it, EarlierModels)]
    assert [record.models[it[2]][-1] for it in record.starts] == ["1", "2", "1"]


@pytest.mark.parametrize("lie", ["twin", "height", "omission"])
def test_a_false_page_is_never_taken(ward, reader, monkeypatch, lie):
    height, liars = ward.add((0, 60)).height, {"insurer"}
    ward.write(10)

    def lying(permitted, files, request):
        if files.held.holdings.member not in liars:
            return pages.series_page(permitted, files, request)
        other = {"twin": {"twin_id": ward.twins[1]}, "height": {"height": height}}.get(lie, {})
        request.series.MergeFrom(type(request.series)(**other))
        response = pages.series_page(permitted, files, request)
        if not other:
            claim = decode_claim(response.claim)
            day = replace(claim.days[0], segments=claim.days[0].segments[:1])
            response.claim = encode_claim(replace(claim, days=(day,)))
        return response

    monkeypatch.setattr(proving, "series_page", lying)
    assert reader.twins.samples(*ward.pulse).values == [60, 10]
    liars.add("clinic")
    with refused("ANSWER_UNPROVEN|PROOF_STATE"):
        reader.twins.samples(*ward.pulse)


def test_no_node_passes_off_another_twins_or_an_invented_sample(ward, reader, monkeypatch):
    ward.write(10)

    def swapped(request, files):
        request.twin_ids[:] = [ward.twins[1]]
        response = excerpts.read_excerpt(request, files)
        response.series[0].twin_id = ward.twins[0]
        return response

    class Inventing(latest.LatestSearch):
        def run(self):
            response, ((root, *_), raw) = super().run(), pack(ward.leaves(90))
            it, file = response.segments[0], pages.SegmentFile.of(raw, root)
            it.entry, it.excerpt[:] = root + it.entry[48:], file.excerpt(ward.slots[:1], bool)
            return response

    monkeypatch.setattr(segment_service, "read_excerpt", swapped)
    with refused("another twin's"):
        ward.watched(reader, 1, ward.twins[0])
    for liar in (Inventing, lambda _, *rest: latest.LatestSearch(ward.twins[1], *rest)):
        monkeypatch.setattr(segment_service, "LatestSearch", liar)
        assert "ANSWER_UNPROVEN" in str(reader.twins.get(ward.twins[0]).private_latest[0].error)


def test_an_export_marks_private_samples_and_says_what_it_lacks(ward, ledger, reader, tmp_path):
    twin, options = ward.twins[0], {"prefix": ward.twins[0], "samples": True, "private": True}
    ward.client.access.grant(twin, "member:insurer", [Permission.READ])
    ward.add((0.5, 61), (0, 6))
    ward.client.twins.correct(*ward.pulse, ward.at, 60, reason="slip")
    ward.client.twins.record(twin, {"heat": [(ward.at, 37)]}, readers=READERS, keep="30d")
    ward.client.twins.record(twin, {"mood": [(ward.at, 3)]}, readers=[])
    for form, read in (("archive", read_archive), ("csv", read_exported), ("xlsx", read_exported)):
        result = reader.export(tmp_path / form, format=form, **options)
        runs = [it for it in read(result.path, form) if isinstance(it, SampleRun)]
        assert {it.series: it.values for it in runs} == {"heat": [37], "pulse": [60, 61]}
        assert all(it.is_private for it in runs)
        kept = {it.name: it.latest.keep_days for it in reader.twins.get(twin).private_series}
        assert all(it.keep_days == kept[it.series] for it in runs)
        assert "others_samples" in [it.kind for it in result.left_out]
    result = ledger.client("port").export(tmp_path / "port.zip", **options)
    assert not result.samples
    assert "others_samples" in [it.kind for it in result.left_out]
    table = tmp_path / "csv" / "private_samples.csv"
    table.write_bytes(table.read_bytes().replace(b"heat", b"fever"))
    ward.client.imports.run(ward.client.imports.plan(table))
    kept = {it.name: it.latest.keep_days for it in reader.twins.get(twin).private_series}
    assert kept["fever"] == 30


def test_a_prediction_from_private_samples_must_be_declared_public(ward):
    ward.add((0, 60))
    inputs = [ward.client.predictions.read(*ward.pulse).input]
    query = "guess", *ward.pulse, [(ward.at + 3 * DAY_US, 61.0)]
    options = {"model": ModelHash.of("mean", b""), "inputs": inputs}
    with refused("public=True"):
        ward.client.predictions.forecast(*query, **options)
    ward.client.predictions.forecast(*query, **options, public=True)


def test_commands_show_the_value_to_a_reader_and_a_mark_to_others(ward, ledger):
    ward.add((0, 61.5))

    def typed(name, *words):
        return User().type("twin", *words, ward.twins[0], "--profile", ledger.profile_file(name))

    assert "61.5" in typed("insurer", "get")
    assert "(private)" in typed("port", "get")
    update = typed("insurer", "watch", "--json", "--limit", 1, "--after", ward.start)
    assert json.loads(update)["private"]


def test_the_command_totals_names_a_gap_in_its_refusal_and_in_a_partial_answer(ward, ledger):
    twin, (start, end) = ward.twins[0], map(hour_text, ward.period)
    ward.client.twins.record(twin, {"heat": [(ward.at, 36.5)]}, public=True)
    ward.client.submit(operations.bind_series(twin, ["heat"], READERS))
    ward.client.twins.record(twin, {"heat": [(ward.at + 1, 39)]})
    words = "twin", "totals", twin, "heat", "--from", start, "--to", end
    words += "--profile", ledger.profile_file("port")
    refusal = User().attempt(*words)
    assert (refusal.stdout, "--partial" in refusal.stderr) == ("", True)
    answer = User().attempt(*words, "--partial")
    assert ("36.5" in answer.stdout, answer.stderr) == (True, "")
    for text in (refusal.stderr, answer.stdout):
        assert "for other readers" in " ".join(text.split())


def test_an_expired_day_is_refused_or_a_gap(ledger, reader):
    ward = Beds(ledger, 2)
    ward.write(10)
    ledger.advance(timedelta(days=3))
    with refused("SERIES_ERASED"):
        reader.twins.totals(*ward.pulse, *ward.period)
    with with_gaps():
        samples, update = reader.twins.samples(*ward.pulse), ward.watched(reader, 1)[0]
    assert causes(samples.gaps) == causes(update.gaps["pulse"]) == {("expired", "", "")}
    assert not any((samples, update.samples, reader.twins.get(ward.twins[0]).latest))
