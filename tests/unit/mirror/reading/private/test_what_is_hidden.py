"""Whoever lacks a private series, or a part of one, is told so."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import key_proof, signer
from tests.support.ledger.refusals import refused
from tests.support.twins.predictions import forecast
from tests.unit.mirror.reading.private.tanks import BOTH, OWN, T0, Site, where
from twinledger.client import Cursor
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.roles import Role
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.core.segments.files import SegmentFile
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.private.retention import retention_text
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.lake import snapshot
from twinledger.mirror.operating.reader import MirrorReader
from twinledger.mirror.predictions.queries import score
from twinledger.mirror.reading import details, facets, twins
from twinledger.mirror.reading.holding import Holding
from twinledger.mirror.reading.series import (
    corrections,
    held_ranking,
    live,
    ranking,
    samples,
    totals,
)
from twinledger.mirror.reading.series.past_values import value_at
from twinledger.mirror.trials.checking import check
from twinledger.mirror.trials.replaying import try_rule
from twinledger.portal.public.choosing import choose
from twinledger.portal.public.content import public_content
from twinledger.portal.public.settings import Publication, PublicSettings

OTHER = "maker/admin"
RULE = 'rule r for twin "tank" when telemetry.level > 5 then raise high'


@pytest.fixture
def site(tmp_path):
    """`open` is public. `tank` had the level 3 in public, and then 77 and 88 for the utility."""
    with Site(tmp_path / "mirror.sqlite", tmp_path) as site:
        site.run(*(op.create_twin(each, model="Tank") for each in ("open", "tank", "vat")))
        site.record("open", "level", [(T0, 10.0)])
        site.record("tank", "level", [(T0 - DAY_US, 3.0)])
        site.files.record({site.bind("tank"): [(T0, 77.0), (T0 + 1, 88.0)]})
        site.kept.catch_up()
        yield site


def ids(page):
    return [each.id for each in page.items]


def kinds(answer):
    return [each.kind for each in answer.gaps]


def require_refusals(site, code, twin_id, **asker):
    for question in (samples.page, samples.chart):
        with refused(code):
            site.ask(question, twin_id, "level", from_us=T0, **asker)
    with refused(code):
        site.ask(totals.of_series, twin_id, "level", T0, T0 + DAY_US, **asker)
    with refused(code):
        site.ask(details.last_sample_warnings, twin_id, "level", None, has_value=False, **asker)
    assert not site.ask(twins.get, twin_id, **asker).series
    assert twin_id not in site.ask(twins.values_at, "level", **asker)
    assert not site.ask(corrections.page, **asker).items


def test_another_member_gets_neither_a_value_nor_the_last_public_one(site):
    site.files.correct(site.slot("tank"), SampleChange(T0, 77.0, 66.0))
    site.kept.catch_up()
    require_refusals(site, Code.SERIES_IS_PRIVATE, "tank", by=OTHER)
    (series,) = site.ask(twins.get, "tank", by=OTHER).private_series
    assert (series.readers, series.readable) == (tuple(OWN), False)
    page = site.ask(samples.page, "tank", "level", by=OTHER)
    assert ([each.value for each in page.items], kinds(page)) == ([3.0], ["private"])
    assert "gaps" not in to_json(site.ask(samples.page, "tank", "level", to_us=T0, by=OTHER))


def test_hidden_values_move_no_list_and_no_ranking(site):
    for sort in ("level", "-level"):
        page = site.ask(twins.page, sort=sort, columns=["level"], by=OTHER)
        assert ids(page)[0] == "open"
        assert [each.id for each in page.items if each.private] == ["tank"]
    page = site.ask(twins.page, where("level.gt=0"), by=OTHER)
    assert ids(page) == ["open"]
    assert page.warnings[0].endswith("not considered: tank.")
    ranked = site.ask(ranking.rank, "level", from_us=T0, by=OTHER)
    assert (ranked.total, ranked.unranked[0].reason, ranked.unranked[0].twins) == (
        1,
        "private",
        ("tank",),
    )


def test_a_reader_also_needs_the_access_rules(site):
    name = "utility/clerk"
    key = signer(name).key.public_key
    site.run(op.admit_identity(name, key, Role.OPERATOR, key_proof=key_proof(key, name)))
    assert ids(site.ask(twins.page, where("level.gt=50"), by=name)) == ["tank"]
    rule = op.rule(
        f"identity:{name}", [Permission.READ], path="telemetry/level", effect=Effect.REVOKE
    )
    site.run(op.put_rule("tank", rule))
    page, twin = (
        site.ask(twins.page, where("level.gt=50"), by=name),
        site.ask(twins.get, "tank", by=name),
    )
    assert (page.items, page.warnings, twin.series, twin.private_series) == ((), (), (), ())
    assert not site.ask(samples.page, "tank", "level", by=name).items
    assert site.ask(ranking.rank, "level", by=name).total == 1


def test_unsharing_and_erasing_reach_the_past_and_end_a_list_at_once(site):
    site.files.record({site.bind("vat", BOTH): [(T0, 1.0), (T0 + 1, 2.0)]})
    site.kept.catch_up()
    height, first = site.height, site.ask(samples.page, "vat", "level", limit=1, by=OTHER)
    site.run(
        op.unshare_series("vat", ["level"], ["member:maker"]), op.erase_series("tank", ["level"])
    )
    require_refusals(site, Code.SERIES_IS_PRIVATE, "vat", by=OTHER, at=height)
    require_refusals(site, Code.SERIES_ERASED, "tank", at=height)
    with refused(Code.BAD_CURSOR):
        site.ask(samples.page, "vat", "level", after=first.next, by=OTHER)
    assert site.ask(twins.values_at, "level")["vat"].value == 2


def test_a_former_reader_keeps_its_period_but_has_no_present_value(site):
    site.files.record({site.bind("vat", BOTH): [(T0, 1.0)]})
    site.files.record({site.bind("vat", replaces=True): [(site.chain.now_us, 2.0)]})
    site.kept.catch_up()
    page = site.ask(samples.page, "vat", "level", by=OTHER)
    assert ([each.value for each in page.items], kinds(page)) == ([1.0], ["private"])
    assert not site.ask(twins.get, "vat", by=OTHER).series
    assert site.ask(twins.get, "vat").series[0].last.value == 2
    assert site.ask(twins.get, "vat", time_us=T0 + HOUR_US, by=OTHER).series[0].last.value == 1


def test_a_gap_covers_the_sample_of_a_fast_clock_after_a_change_of_readers(site):
    time_us = site.chain.now_us + HOUR_US // 12
    site.files.record({site.bind("vat"): [(time_us, 1.0)]})
    site.bind("vat", BOTH, replaces=True)
    site.kept.catch_up()
    assert kinds(site.ask(samples.page, "vat", "level", from_us=time_us, by=OTHER)) == ["private"]


def test_a_twin_shows_the_retention_of_each_period(site):
    site.bind("vat")
    site.bind("vat", BOTH, replaces=True)
    site.bind("vat", BOTH, keep_days=1, replaces=True)
    site.kept.catch_up()
    (series,) = site.ask(twins.get, "vat").private_series
    assert retention_text(series.retentions, lambda _: "then") == "for 1 day; for ever before then"


def test_expired_days_are_a_gap(site):
    site.files.record({site.bind("vat", keep_days=5): [(T0, 1.0)]})
    site.kept.catch_up()
    site.run(op.create_twin("later"), time_us=T0 + 7 * DAY_US)
    assert kinds(site.ask(samples.chart, "vat", "level")) == ["expired"]
    with refused(Code.SERIES_ERASED):
        site.ask(totals.of_series, "vat", "level", T0, T0 + DAY_US)


def whole(question):
    """Returns the question as REST asks it without `partial`."""

    def ask(view, *args, **kwargs):
        return question(replace(view, must_be_whole=True), *args, **kwargs)

    return ask


def lose_first_reading(site, kind):
    """Gives `vat` a reading that the maker lacks, and two later ones. Returns their first time."""
    slot = site.bind("vat", OWN if kind == "private" else BOTH, keep_days=5 * (kind == "expired"))
    site.files.record({slot: [(T0, 1.0)]})
    if kind == "erased":
        site.run(op.erase_series("vat", ["level"]))
    if kind != "expired":
        slot = site.bind("vat", BOTH, replaces=kind == "private")
    later_us = T0 + 7 * DAY_US
    site.run(op.create_twin("later"), time_us=later_us + HOUR_US)
    site.files.record({slot: [(later_us, 20.0), (later_us + 1, 30.0)]})
    site.kept.catch_up()
    return later_us


@pytest.mark.parametrize("kind", ["private", "erased", "expired"])
def test_a_figure_over_a_gap_is_refused_and_a_list_is_not(site, kind):
    later_us, vat = lose_first_reading(site, kind), where("id=vat")
    owned = Holding.of(owned_by="utility")
    for question, args, options in (
        (samples.chart, ("vat", "level"), {}),
        (totals.of_series, ("vat", "level"), {}),
        (totals.of_series, ("vat", "level"), {"holding": owned}),
        (held_ranking.rank, ("level", vat), {}),
        (held_ranking.rank, ("level", vat, owned), {}),
    ):
        options.update(to_us=later_us + HOUR_US, by=OTHER)
        with refused(Code.ANSWER_INCOMPLETE):
            site.ask(whole(question), *args, from_us=T0, **options)
        assert kinds(site.ask(question, *args, from_us=T0, **options)) == [kind]
        assert not site.ask(whole(question), *args, from_us=later_us, **options).gaps
    page = site.ask(whole(samples.page), "vat", "level", by=OTHER)
    assert ([sample.value for sample in page.items], kinds(page)) == ([20, 30], [kind])


@pytest.mark.parametrize("kind", ["private", "erased", "expired"])
def test_a_score_over_a_gap_is_refused(site, kind):
    later_us = lose_first_reading(site, kind)
    made = forecast({T0: 1.0, later_us: 20.0}, twin="vat")
    value = replace(made, target=replace(made.target, series="level")).to_value()
    site.run(op.create_twin("seer", set={"prediction": value}))
    site.kept.catch_up()
    with refused(Code.ANSWER_INCOMPLETE):
        site.ask(whole(score), "seer", by=OTHER)
    assert kinds(site.ask(score, "seer", by=OTHER)) == [kind]


@pytest.mark.parametrize(
    ("is_erased", "cause"), [(True, "were erased"), (False, "you may not read the outcomes")]
)
def test_a_score_without_any_outcome_is_refused_with_its_cause(site, is_erased, cause):
    site.files.record({site.bind("vat", BOTH if is_erased else OWN): [(T0, 1.0)]})
    if is_erased:
        site.run(op.erase_series("vat", ["level"]))
    made = forecast({T0: 1.0}, twin="vat")
    value = replace(made, target=replace(made.target, series="level")).to_value()
    site.run(op.create_twin("seer", set={"prediction": value}))
    site.kept.catch_up()
    with pytest.raises(LedgerError, match=f"ANSWER_INCOMPLETE.*{cause}"):
        site.ask(whole(score), "seer", by=OTHER)
    card = site.ask(score, "seer", by=OTHER)
    assert (card.complete, card.readable) == (False, is_erased)


def test_a_wholly_private_twin_is_unranked_but_fails_its_members_figures(site):
    rank, asked = whole(held_ranking.rank), {"from_us": T0, "by": OTHER}
    for holding in (Holding.of(), Holding.of(owned_by="utility")):
        answer = site.ask(rank, "level", where(""), holding, **asked)
        assert (answer.total, answer.unranked[0].twins) == (1, ("tank",))
    with refused(Code.ANSWER_INCOMPLETE):
        site.ask(rank, "level", where(""), Holding.of(group_by="owner"), **asked)


def test_a_ranking_is_refused_for_a_gap_of_a_twin_beyond_its_limit(site):
    with refused(Code.ANSWER_INCOMPLETE):
        site.ask(whole(ranking.rank), "level", limit=1, by=OTHER)


def test_an_increase_does_not_count_from_a_reading_before_a_gap(site):
    site.record("vat", "level", [(T0 - DAY_US, 0.0)])
    later_us = lose_first_reading(site, "private")
    asked = {"increase": True, "by": OTHER}
    with refused(Code.ANSWER_INCOMPLETE):
        site.ask(whole(samples.chart), "vat", "level", from_us=later_us - 1, **asked)
    chart = site.ask(whole(samples.chart), "vat", "level", from_us=later_us, **asked)
    assert sum(bucket.increase for bucket in chart.buckets) == 10


def test_every_answer_names_the_author_of_a_missing_segment(site):
    start = Cursor(site.height, WHOLE_BLOCK)
    site.kept.copies[site.files.record({site.slot("tank"): [(T0 + HOUR_US, 5.0)]})] = None
    assert kinds(site.ask(samples.page, "tank", "level")) == ["missing"]  # not yet looked at
    site.kept.catch_up()
    for answer in (
        site.ask(samples.chart, "tank", "level"),
        site.ask(totals.of_series, "tank", "level", T0, T0 + DAY_US),
        site.ask(ranking.rank, "level"),
        site.ask(twins.page, sort="level"),
    ):
        assert "utility/admin sent is missing" in " ".join(answer.warnings)
    (update,), *_ = site.ask(live.after, ["tank"], start, Cursor(site.height, WHOLE_BLOCK))
    assert kinds(update) == ["missing"]


def test_a_stream_waits_for_the_lake_and_sends_each_sample_once(site, monkeypatch):
    monkeypatch.setattr(live, "ROWS_MAX", 2)
    site.files.record({site.slot("tank"): [(T0 + 2, 99.0)]})
    site.files.correct(site.slot("tank"), SampleChange(T0, 77.0, 66.0))
    start, end = Cursor(0, WHOLE_BLOCK), Cursor(site.height, WHOLE_BLOCK)
    assert site.ask(live.after, ["tank"], start, end)[1].height == site.height - 2
    site.kept.catch_up()
    assert site.ask(live.after, ["tank"], start, end, by=OTHER)[:2] == ([], end)
    seen = []
    while start < end:
        updates, start, _ = site.ask(live.after, ["tank"], start, end)
        seen += [each.values or each.corrections[0].new for each in updates]
    assert seen == [[77.0, 88.0], [99.0], 66.0]


def test_a_stream_sends_late_parts_once_and_then_their_corrections(site):
    tank, vat = site.slot("tank"), site.bind("vat")
    cursor, awaited = Cursor(site.height, WHOLE_BLOCK), live.NOTHING_AWAITED

    def sent():
        nonlocal cursor, awaited
        site.kept.catch_up(2_000_000)
        end = Cursor(site.height, WHOLE_BLOCK)
        updates, cursor, awaited = site.ask(live.after, ["tank", "vat"], cursor, end, awaited)
        return [it.values + [c.new for c in it.corrections] + kinds(it) for it in updates]

    root = site.files.record({tank: [(T0 + 5, 1.0)], vat: [(T0 + 5, 2.0)]})
    site.kept.copies[root] = None
    site.files.correct(vat, SampleChange(T0 + 5, 2.0, 2.5))
    assert [sent(), sent()] == [[["missing"], ["missing"]], []]
    site.kept.copies[root] = b"".join(SegmentFile.of(site.files.raw[root], root).without([vat]))
    assert sent() == [[1.0], ["missing"]]
    site.kept.copies.clear()
    site.files.correct(vat, SampleChange(T0 + 5, 2.5, 3.0))
    assert [sent(), sent(), sent(), awaited.sent] == [[[2.0], [2.5]], [[3.0]], [], {}]


def test_trials_and_publications_say_that_a_series_is_private(site):
    own, other = (site.ask(try_rule, RULE, since_us=T0, by=it) for it in ("utility/admin", OTHER))
    assert (own.count, other.count, other.complete) == (1, 0, False)
    assert "would NOT act" in " ".join(own.notes)
    acting = RULE.partition("then")[0] + "then set full = true"
    warned = ["can only raise" in str(site.ask(check, it).warnings) for it in (RULE, acting)]
    assert warned == [False, True]
    with refused(Code.BAD_REQUEST):
        site.ask(choose, "Tank", ["level"], [], [])


def test_the_causes_of_rules_lack_a_series_from_its_binding_on(site):
    values = [site.ask(value_at, "tank", "telemetry/level", version).value for version in (2, 3)]
    assert values == [3.0, MISSING]


def test_a_public_page_has_no_value_of_a_series_that_became_private(site):
    publication = Publication(model="Tank", values=("telemetry/level",))
    settings = PublicSettings.new(bytes(32), "utility").changed(publications=[publication])
    pages = [repr(site.ask(public_content, settings, each)) for each in ("open", "tank")]
    assert ("value=10.0" in pages[0], "value=None" in pages[1]) == (True, True)


def test_a_command_reads_the_lake_with_its_user_s_rights(site):
    own, other = (
        MirrorReader(site.database, name, site.kept.lake, warn=lambda _: None)
        for name in ("utility/admin", OTHER)
    )
    assert [each.ask(try_rule, RULE, since_us=T0).count for each in (own, other)] == [1, 0]


def test_a_mirror_without_the_libraries_says_what_to_install(site, monkeypatch):
    monkeypatch.delattr(snapshot.Snapshot, "rows")
    site.is_installed = False
    require_refusals(site, Code.MISSING_EXTRA, "tank")
    require_refusals(site, Code.SERIES_IS_PRIVATE, "tank", by=OTHER)
    for answer in (
        site.ask(twins.get, "tank"),
        site.ask(twins.page, columns=["level"]),
        site.ask(twins.page, where("level.gt=0")),
        site.ask(samples.page, "tank", "level"),
        site.ask(ranking.rank, "level"),
        site.ask(corrections.page),
        site.ask(try_rule, RULE, since_us=T0),
    ):
        assert "installs the extra `mirror`" in str(to_json(answer))
    assert site.ask(facets.span)
    with refused(Code.MISSING_EXTRA):
        site.ask(live.after, ["tank"], Cursor(0, WHOLE_BLOCK), Cursor(site.height, WHOLE_BLOCK))


def test_many_old_gaps_hide_no_new_one(site, monkeypatch):
    monkeypatch.setattr(snapshot, "_LISTED_MAX", 1)
    for slot, time_us in (
        (site.slot("tank"), T0),
        (site.bind("vat"), T0),
        (site.slot("tank"), T0 + DAY_US),
    ):
        site.kept.copies[site.files.record({slot: [(time_us, 5.0)]})] = None
    site.kept.catch_up()
    assert site.ask(samples.page, "tank", "level").gaps[-1].to_us > T0 + DAY_US
    assert "vat: Data" in str(site.ask(ranking.rank, "level").warnings)
    ends = (Cursor(site.height - each, WHOLE_BLOCK) for each in (1, 0))
    (update,), *_ = site.ask(live.after, ["tank"], *ends)
    assert update.gaps[0].from_us == T0 + DAY_US


def test_a_column_warns_that_its_value_may_not_be_the_last(site):
    site.kept.copies[site.files.record({site.slot("tank"): [(T0 + HOUR_US, 5.0)]})] = None
    site.kept.catch_up()
    assert "tank: Data" in str(site.ask(twins.page, columns=["level"]).warnings)


def test_a_query_that_an_erasure_overtakes_fails_and_is_not_empty(site):
    def overtaken(view):
        site.run(op.erase_series("tank", ["level"]))
        site.kept.catch_up()
        return samples.page(view, "tank", "level")

    with refused(Code.MIRROR_NOT_READY):
        site.ask(overtaken)
