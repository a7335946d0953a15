"""The list of rules, and the page of one: what it does, whom it binds, and why it fired."""

from typing import Any, Final, NamedTuple

from twinledger.client.rule_text import check_rule
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.roles import VOTERS
from twinledger.core.ledger.untrusted import excerpt, shortened
from twinledger.core.proofs.wording import phrases
from twinledger.core.twins.rules.expressions import RELATED
from twinledger.core.twins.rules.printing import offer_text, print_protected
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.causes.answers import ExplainedFiring
from twinledger.mirror.reading import details, rules
from twinledger.mirror.reading.rules import RuleSummary, RuleVersion
from twinledger.mirror.reading.series import plots
from twinledger.mirror.reading.series.plots import Plot
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import (
    drawings,
    elements,
    frame,
    listings,
    viewer_zone,
    vocabulary,
    words,
)
from twinledger.portal.explorer.acting import advice, rule_terms
from twinledger.portal.explorer.charts import TimeChart
from twinledger.portal.explorer.pages import episodes, firings, sentences
from twinledger.portal.explorer.pages.chain import transaction_id_of
from twinledger.portal.explorer.visit import Region, Visit

_PAGE: Final = 25
_FIRINGS_PAGE: Final = 10
_CHOICES: Final = ("twin", "cause", "failed", "reached", "after")
_SENTENCE_MAX: Final = 1_000
_EXAMPLE: Final = """\
rule service
for model "dtmi:acme:Machine;1"
when telemetry.temperature < 40
then
  create "WorkOrder" related by concerns with status = "open"
"""


class _Subjects(NamedTuple):
    """The names of the models that the listed rules apply to, and the rules' retired twins."""

    kinds: dict[str, str]
    retired: frozenset[str]


_Rows = tuple[list[tuple[RuleSummary, ExplainedFiring | None]], _Subjects, str | None]


def _subjects(view: View, versions: list[RuleVersion]) -> _Subjects:
    kinds = vocabulary.kinds(
        view, (version.model for version in versions if version.model is not None)
    )
    return _Subjects(
        kinds,
        details.retired_among(view, [version.twin_id for version in versions if version.twin_id]),
    )


def _rows(view: View, after: str | None) -> _Rows:
    page = rules.page(view, limit=_PAGE, after=after)
    subjects = _subjects(view, [_in_force(summary) for summary in page.items])
    return (
        [(summary, firings.last(view, summary.name)) for summary in page.items],
        subjects,
        page.next,
    )


async def show_rules(visit: Visit) -> None:
    """Fills the list of rules."""
    after = visit.parameter("after") or None
    frame.heading(
        "Rules",
        "What the ledger checks and does by itself, for the twins of those who accepted it.",
    )
    await visit.show(
        Region("rules", lambda: visit.ask(_rows, after), lambda rows: _table(visit, rows))
    )


def _table(visit: Visit, listed: _Rows) -> None:
    rows, subjects, cursor = listed
    if not rows:
        _invitation()
        return
    headings = ("Rule", "Kind", "Applies to", "Accepted by", "Last firing")
    with elements.card(), elements.table(headings) as cell:
        for rule, firing in rows:
            version = _in_force(rule)
            with cell():
                elements.rule_link(rule.name, "name")
            with cell():
                elements.text(version.kind, "listing")
            with cell(), elements.text(""):  # on a phone, each child of a cell is a column
                _scope(version, subjects)
            with cell():
                members = sorted(
                    {name for rule_version in rule.versions for name in rule_version.accepted_by}
                )
                elements.text(
                    ", ".join(members) or _acceptance_text(version), "" if members else "quiet"
                )
            with cell():
                firings.latest(visit, version, firing)
    sentences.more(visit, cursor, "More", "First page")


def _invitation() -> None:
    with elements.card(), elements.line(classes="stack close rule-invitation"):
        elements.line("No member has added a rule yet.", "name")
        elements.line(
            "A rule acts when a condition becomes true, guards twins against wrong values, or"
            " derives one value from others. This one orders a service when a machine gets cold:"
        )
        listings.block(_EXAMPLE)
        elements.line("An admin or a developer of your company can add one.")


def _in_force(rule: RuleSummary) -> RuleVersion:
    """Returns the newest version that binds somebody, or else the newest."""
    return next(
        (version for version in rule.versions if version.state == "active"), rule.versions[0]
    )


def _acceptance_text(version: RuleVersion) -> str:
    if version.state == "disabled":
        return "ended everywhere" if version.parties else "disabled everywhere"
    if version.accepted_by:
        return phrases.listing(version.accepted_by)
    return "nobody, but it binds the twins that it followed" if version.has_followed else "nobody"


def _scope(version: RuleVersion, subjects: _Subjects) -> None:
    if version.model is not None:
        elements.model_link(f"every {subjects.kinds[version.model]}", version.model)
        elements.text(", with subtypes and later versions" if version.subtypes else "")
    elif version.twin_id:
        elements.twin_link(version.twin_id, retired=version.twin_id in subjects.retired)
    else:
        elements.text("a twin that you may not see", "quiet")


def _read_rule(
    view: View, name: str, number: int | None
) -> tuple[RuleSummary, RuleVersion, tuple[str, ...]]:
    """Returns a rule, the version to show, and the sentences that explain it."""
    rule = rules.get(view, name)
    chosen = [rule_version for rule_version in rule.versions if rule_version.version == number]
    if number is not None and not chosen:
        raise LedgerError(Code.UNKNOWN_RULE, f"version {number} of {excerpt(name)} is not listed")
    version = chosen[0] if chosen else _in_force(rule)
    return rule, version, explanation_of(version)


def explanation_of(version: RuleVersion) -> tuple[str, ...]:
    """Returns the sentences that say what a version does."""
    try:
        return tuple(check_rule(version.text).explanation)
    except LedgerError:  # a node accepts some trees that the checker does not
        return ()


async def show_rule(visit: Visit) -> None:
    """Fills a rule's page. Parameters choose a `version`, and firings by `twin` or `cause`."""
    name = "{member}/{rule}".format_map(visit.request.path_params)
    rule, version, explanation = await visit.ask(_read_rule, name, visit.number("version"))
    with frame.heading(rule.name, above="Rules").badges:
        badges = elements.line(classes="beside")
    after = visit.parameter("after") or None
    wanted = _firing_filters(visit)

    def draw_standing(now: _Now) -> None:
        with badges.clear():
            if now.rule.versions[1:]:
                elements.badge(f"version {version.version:,}")
            if (state := now.version.state) != "active":
                text = _acceptance_text(now.version) if state == "disabled" else "binds nobody"
                elements.badge(text, "attention")
        with offer.clear():
            if now.may_accept and (reason := advice.why_no_buttons(visit)):
                elements.note(f"Your company has not accepted this version. {reason}")
            elif now.may_accept:
                rule_terms.accept_button(visit, version, explanation)
        _about(now.version, now.subjects)
        _versions(visit, now.rule, now.version)

    with frame.columns() as (wide, narrow):
        with wide:
            with elements.card("What it does"), elements.line(classes="stack close"):
                if explanation and version.kind == "when":
                    elements.line(shortened(explanation[1], _SENTENCE_MAX), "name")
                elements.line(rule_terms.gist(version, explanation))
                with elements.details("Its text and all its terms", open=not explanation or None):
                    rule_terms.text_and_sentences(version, explanation)
                    elements.note(_rights(rule, version))
                if version.kind == "when":
                    with elements.line():
                        address = episodes.address(name, visit.twin())
                        elements.link("For how long did its condition hold?", address)
                offer = elements.line(classes="region")
            region = Region(
                "its firings",
                lambda: visit.ask(_activity, name, wanted, after),
                lambda activity: _firings(visit, version, activity),
            )
        with narrow:
            standing = Region("its terms", lambda: visit.ask(_now, version), draw_standing)
    await visit.show(standing)
    await visit.show(region, is_live=after is None)


def _rights(rule: RuleSummary, version: RuleVersion) -> str:
    if version.edition == 1:
        return f"It reads and writes with the rights of an operator of {rule.member}."
    verbs = "read, set and raise" if version.writes_without_grant else "read and raise"
    return (
        f"It may {verbs} what it names on the twins that it binds. For the rest it has"
        f" the rights of an operator of {rule.member}."
    )


class _Now(NamedTuple):
    """The parts of a rule's page that an acceptance changes."""

    rule: RuleSummary
    version: RuleVersion
    subjects: _Subjects
    may_accept: bool


def _now(view: View, opened: RuleVersion) -> _Now:
    rule = rules.get(view, opened.id.partition("@")[0])
    version = rules.version(view, opened.id)
    return _Now(rule, version, _subjects(view, [version]), _may_accept(view, version))


def _may_accept(view: View, version: RuleVersion) -> bool:
    member, offered_to = view.reader.member, version.offered_to
    is_offered = offered_to is None or member in (*offered_to, version.id.partition("/")[0])
    is_new = version.state != "disabled" and member not in version.accepted_by
    return is_offered and is_new and view.reader.role in VOTERS


def _firing_filters(visit: Visit) -> dict[str, Any]:
    """Returns the arguments of `causes.firings`. Parts are listed only if they are asked for."""
    cause_id = transaction_id_of(visit.parameter("cause")) or None
    failed = visit.parameter("failed") == "true"
    return {
        "twin_id": visit.twin() or None,
        "transaction_id": cause_id,
        "failed": failed,
        "only_own": not (cause_id or failed),
        "related_id": visit.twin("reached") or None,
    }


def _about(version: RuleVersion, subjects: _Subjects) -> None:
    with elements.card("Terms"):
        with elements.fact("applies to"):
            _scope(version, subjects)
        elements.facts(
            {
                "offered to": offer_text(version.offered_to),
                "accepted by": _acceptance_text(version),
                "added by": words.authors(version.authors),
            }
        )
        if version.edition > 1:
            elements.facts(
                {
                    "at a transfer": "follows the twin" if version.follows else "does not follow",
                    "its end needs": phrases.listing(["the twin's owner", *version.parties]),
                }
            )
        if version.protects:
            elements.facts({"protects": print_protected(version.protects)})
        with elements.fact("added on"):
            elements.link(words.moment(version.block_time_us), f"/blocks/{version.height}")


def _versions(visit: Visit, rule: RuleSummary, current: RuleVersion) -> None:
    if len(rule.versions) == 1:
        return
    with elements.card("Versions"):
        for version in rule.versions:
            with elements.line(classes="entry"):
                with elements.line(classes="grows"):
                    title = f"Version {version.version:,}"
                    if version.id == current.id:
                        elements.text(title, "name")
                    else:
                        elements.link(title, visit.address(version=version.version))
                    accepted = "" if version.state == "disabled" else "accepted by "
                    elements.note(f"{accepted}{_acceptance_text(version)}")
                elements.note(words.day(version.block_time_us))


class _Activity(NamedTuple):
    """A page of firings, and the chart of a number that the newest of them read."""

    explained: list[firings.DescribedFiring]
    cursor: str | None
    plot: Plot | None


def _activity(view: View, name: str, wanted: dict[str, Any], after: str | None) -> _Activity:
    page = causes.firings(view, rule=name, limit=_FIRINGS_PAGE, after=after, **wanted)
    return _Activity(firings.describe_all(view, page.items), page.next, _plot(view, page.items))


def _plot(view: View, listed: tuple[ExplainedFiring, ...]) -> Plot | None:
    """Returns a changed number of the newest firing, around the listed firings for that twin."""
    inputs = (
        [source for source in listed[0].inputs if not source.key.startswith(RELATED)]
        if listed
        else []
    )
    keys = [
        source.key
        for source in inputs
        if words.is_number(source.after) and source.before != source.after
    ]
    if not keys:
        return None
    times_us = _times_us(listed, listed[0].twin_id)
    from_us = min(times_us) - DAY_US
    to_us = max(times_us) + DAY_US
    plot = plots.plot(view, listed[0].twin_id, keys[0], from_us=from_us, to_us=to_us)
    if (buckets := plot.chart.buckets) and not plot.points:  # again, as finely as they allow
        from_us = max(from_us, buckets[0].from_us)
        to_us = min(to_us, buckets[-1].to_us)
        plot = plots.plot(view, listed[0].twin_id, keys[0], from_us=from_us, to_us=to_us)
    return plot if len(plot.points or plot.chart.buckets) > 1 else None


def _times_us(listed: tuple[ExplainedFiring, ...], twin_id: str) -> list[int]:
    return [firing.time_us for firing in listed if firing.twin_id == twin_id]


def _firings(visit: Visit, version: RuleVersion, activity: _Activity) -> None:
    if plot := activity.plot:
        chart = plot.chart
        model = activity.explained[0].models[plot.chart.twin_id]
        title = f"{model.name(chart.key)} of {chart.twin_id}"
        listed = tuple(listed.firing for listed in activity.explained)
        with elements.card(f"The {title}", "a line marks each firing listed below"):
            drawing = drawings.of_plot(plot, model)
            marks_us = _times_us(listed, chart.twin_id)
            TimeChart(f"{title} over time").draw(drawing, marks_us=marks_us)
            elements.note(drawings.caption(plot, model))
    twin_id = visit.twin()
    cause = visit.parameter("cause")
    kind = "Failures" if visit.parameter("failed") == "true" else "Firings"
    heading = f"{kind}{f' for {twin_id}' if twin_id else ''}{' after one cause' if cause else ''}"
    with elements.card(heading, f"times in {viewer_zone.name()}"):
        if not activity.explained:
            elements.empty(*_silence(version))
        for explained_firing in activity.explained:
            firings.entry(explained_firing)
        if twin_id or cause or kind == "Failures":
            elements.last_link("Show all firings", visit.address(**dict.fromkeys(_CHOICES)))
    sentences.more(visit, activity.cursor, "Older", "Newest")


def _silence(version: RuleVersion) -> tuple[str, str]:
    """Returns the headline and the reason for a rule without firings."""
    if version.kind == "require":
        reason = "A transaction that would break it is rejected, and its author is told why."
        return "This kind of rule only rejects.", reason
    headline = "No firing that you may see."
    if version.state != "active":
        return headline, "A rule does nothing unless the owner of a twin has accepted it."
    if version.kind == "derive":
        return headline, "It fires when a transaction changes the value that it derives."
    return headline, "It fires when its condition becomes true, not while it stays true."
