"""The inbox: what waits for the viewer, the most urgent first."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording.phrases import capital, listing, plural
from twinledger.core.queries.handing_over import moves_in
from twinledger.mirror.approvals import queries
from twinledger.mirror.approvals.answers import ApprovalDetail
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.consortium import ProposalDetail
from twinledger.mirror.reading.rules import RuleVersion, version
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame, words
from twinledger.portal.explorer.acting import advice, rule_terms, waiting, wording
from twinledger.portal.explorer.acting.waiting import Waiting
from twinledger.portal.explorer.pages import members, rules
from twinledger.portal.explorer.pages.acting import (
    alarms,
    answering,
    approvals,
    offers,
    scan,
    work_orders,
)
from twinledger.portal.explorer.visit import Region, Visit

_ROWS_MAX: Final = 6
_INSPECTED_MAX: Final = 6
"""Each costs the node a search. Further twins that change hands are answered on their own page."""
_SENTENCE_MAX: Final = 400
_FAILED_US: Final = 7 * DAY_US
_LISTS: Final = {
    "approvals": "/approvals?show=waiting",
    "proposals": "/proposals",
    "offers": "/rules",
    "alarms": "/alarms",
    "orders": work_orders.ALL,
}


class _PendingApproval(NamedTuple):
    """An approval, with the first of its rows and one more."""

    approval: ApprovalDetail
    headline: str
    rows: list[wording.Row]
    following: list[answering.FollowingRule]
    condition: offers.Condition | None = None


class _Items(NamedTuple):
    """The inbox. It compares equal until it changes.

    Attributes:
        failed: The viewer's own recent requests that came to nothing.
    """

    asked: list[_PendingApproval]
    proposals: list[ProposalDetail]
    offers: list[tuple[RuleVersion, tuple[str, ...]]]
    alarms: alarms.AlarmPage
    orders: list[work_orders.Order]
    incomplete: frozenset[str]
    failed: list[ApprovalDetail]


def _items(view: View) -> _Items:
    keys = waiting.find(view)
    offered = [version(view, name) for name, _ in keys.offers]
    asked = [_describe_approval(view, queries.get(view, number)) for number in keys.approvals]
    return _Items(
        sorted(asked, key=lambda request: request.approval.expires_at_us),
        [consortium.proposal(view, number) for number in keys.proposals],
        [(rule_version, rules.explanation_of(rule_version)) for rule_version in offered],
        alarms.of_groups(view, keys.alarms),
        work_orders.read_orders(view, keys.orders),
        keys.incomplete,
        queries.failed_requests(view, _FAILED_US, _ROWS_MAX),
    )


def _describe_approval(view: View, approval: ApprovalDetail) -> _PendingApproval:
    rows = wording.rows_with_present(view, approval.operations[: _ROWS_MAX + 1], _ROWS_MAX + 1)
    headline = answering.headline(view, approval)
    following = answering.following_rules(view, approval)
    return _PendingApproval(approval, headline, rows, following)


async def _load(visit: Visit) -> _Items:
    items = await visit.ask(_items)
    moving = [n for n, request in enumerate(items.asked) if moves_in(request.approval.operations)]
    for position in moving[:_INSPECTED_MAX]:
        condition = await offers.condition_of(visit, items.asked[position].approval)
        items.asked[position] = items.asked[position]._replace(condition=condition)
    return items


async def show(visit: Visit) -> None:
    """Fills the page, and keeps it up to date."""
    subtitle = f"Everything that waits for {words.authors([visit.identity])}."
    heading = frame.heading("Inbox", subtitle)
    with heading.actions:
        elements.link("Take over an item", scan.PATH, "button")
    await visit.show(Region("the inbox", lambda: _load(visit), lambda items: _draw(visit, items)))


def _draw(visit: Visit, items: _Items) -> None:
    if not (items.asked or items.proposals or items.offers or items.alarms.groups or items.orders):
        if not items.incomplete:
            with elements.card():
                subjects = "Work orders, approvals, alarms, votes and offered rules"
                elements.empty("Nothing waits for you.", f"{subjects} appear here if you may act.")
    elif reason := advice.why_no_buttons(visit):
        elements.warnings([reason])
    is_acute = any(map(alarms.holds, items.alarms.groups))
    for add in (_alarms, _approvals) if is_acute else (_approvals, _alarms):
        add(visit, items)
    with _kind("Work orders", "orders", items, items.orders):
        for order in items.orders:
            work_orders.entry(visit, order)
    with _kind("Votes", "proposals", items, items.proposals):
        for detail in items.proposals:
            _proposal(visit, detail)
    with _kind("Offered rules", "offers", items, items.offers):
        for offer in items.offers:
            _offer(visit, *offer)
    _add_news(items)


def _alarms(visit: Visit, items: _Items) -> None:
    with _kind("Alarms", "alarms", items, items.alarms.groups):
        alarms.entries(visit, items.alarms, names_twin=True)


def _approvals(visit: Visit, items: _Items) -> None:
    with _kind("Approvals", "approvals", items, items.asked):
        for asked in items.asked:
            _approval(visit, asked)


def _add_news(items: _Items) -> None:
    """Adds what the viewer should know, and cannot answer."""
    with _kind("Your requests that came to nothing", "failed", items, items.failed):
        for detail in items.failed:
            _add_failed_approval(detail)


def _add_failed_approval(approval: ApprovalDetail) -> None:
    headline = f"{capital(approval.status)}: {approvals.summary(approval)}"
    with _item(headline, f"/approvals/{approval.number}"):
        if approval.obstacle:
            elements.line(f"{capital(approval.obstacle)}.")
        if approval.closed and approval.closing_reason:
            wording.add_reason(approval.closing_reason, approval.closed.authors[0])
        elements.note("Nothing of it happens. You can ask again.")


@contextmanager
def _kind(title: str, field: str, items: _Items, listed: object) -> Iterator[None]:
    if not listed and field not in items.incomplete:
        yield
        return
    with elements.card(title, classes="inbox"):
        yield
        if field in items.incomplete:
            elements.last_link("There may be more. See the whole list", _LISTS[field])


@contextmanager
def _item(headline: str, address: str, reason: str = "") -> Iterator[None]:
    with elements.Tag("article", "entry"), elements.line(classes="grows stack close"):
        with elements.line():
            elements.link(headline, address, "name")
        if reason:
            wording.add_reason(reason)
        yield


def _approval(visit: Visit, asked: _PendingApproval) -> None:
    approval, condition = asked.approval, asked.condition
    address = f"/approvals/{approval.number}"
    if condition and condition.question:
        with _item(condition.question, address):
            approvals.offer(visit, approval, asked.following, condition)
        return
    with _item(asked.headline, address, approval.reason):
        if condition:
            offers.add_decisive(condition)
        wording.add_rows(
            wording.Row(shortened(label, _SENTENCE_MAX), value and shortened(value, _SENTENCE_MAX))
            for label, value in asked.rows[:_ROWS_MAX]
        )
        if len(asked.rows) > _ROWS_MAX:
            elements.line("There is more. You see all of it before you sign.", "attention")
        elements.note(
            f"Asked for by {words.authors(approval.asked.authors)}; {approvals.progress(approval)};"
            f" open until {words.moment(approval.expires_at_us)}"
        )
        if condition is None and moves_in(approval.operations):
            with elements.line():
                elements.link("Look at it, and answer", address, "button primary")
        else:
            answering.buttons(visit, approval, condition)


def _proposal(visit: Visit, detail: ProposalDetail) -> None:
    proposal = detail.proposal
    proposer = capital(proposal.proposing_member)
    headline = f"{proposer} proposes: {members.title_of(proposal.change)}."
    with _item(headline, f"/proposals/{proposal.number}", proposal.reason):
        for sentence in members.further_meaning(detail)[:_ROWS_MAX]:
            elements.line(sentence)
        if detail.obstacle:
            elements.line(f"As things stand it cannot pass. {detail.obstacle}", "attention")
        until = words.moment(proposal.expires_at_us)
        elements.note(f"{members.votes_text(proposal)}; open until {until}")
        members.vote_buttons(visit, detail)


def _offer(visit: Visit, offered: RuleVersion, explanation: tuple[str, ...]) -> None:
    with _item(f"Accept {rule_terms.name(offered.id)}?", elements.rule_address(offered.id)):
        elements.line(rule_terms.gist(offered, explanation))
        elements.note("Unless you accept it, it changes nothing.")
        rule_terms.accept_button(visit, offered, explanation)


def overview_link(keys: Waiting) -> None:
    """Adds a link to what waits in the inbox, apart from the alarms that the overview has."""
    counts = {
        "approval": len(keys.approvals),
        "vote": len(keys.proposals),
        "work order": len(keys.orders),
    }
    counts["offered rule"] = keys.total - len(keys.alarms) - sum(counts.values())
    if kinds := [plural(count, name) for name, count in counts.items() if count]:
        text = listing([*kinds, "more"] if keys.count_text.endswith("+") else kinds)
        with elements.Tag("div", "alarm warning", role="status"):
            elements.link(f"Waiting for you: {text}", "/inbox", "name")
