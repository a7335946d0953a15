"""The list of approvals, the page of one, and those on a twin's page."""

import json
from typing import Final

from twinledger.core.ledger.json_form import operation_json
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording.catalogue import describe, say
from twinledger.core.proofs.wording.phrases import capital, plural
from twinledger.core.twins.records import Origin
from twinledger.mirror.approvals import queries
from twinledger.mirror.approvals.answers import (
    ApprovalDetail,
    ApprovalSummary,
    PartyAnswer,
    SeatStatus,
    Standing,
)
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import claims, elements, frame, verifying, words
from twinledger.portal.explorer.acting import advice, wording
from twinledger.portal.explorer.elements import Tag, Tone
from twinledger.portal.explorer.pages import sentences
from twinledger.portal.explorer.pages.acting import answering, offers
from twinledger.portal.explorer.pages.acting.offers import Condition
from twinledger.portal.explorer.visit import Region, Visit

_LABEL_STAYS: Final = "A printed label keeps working, and shows only what the new owner chooses."
_POLICY_STAYS: Final = "Others keep the rights that they have to it, and its sign-offs stay."
_PAGE: Final = 25
_ON_A_TWIN: Final = 5
_REASON_MAX: Final = 160
_VIEWS: Final = {"": "All", "open": "Open", "waiting": "Waiting for you"}
_TONES: Final[dict[Standing, Tone]] = {Standing.OPEN: "attention"}
_ANSWERS: Final = {
    SeatStatus.UNANSWERED: "has not answered",
    SeatStatus.APPROVED: "approved",
    SeatStatus.DECLINED: "declined",
    SeatStatus.LAPSED: "approved with a key that no longer counts",
}


async def show_approvals(visit: Visit) -> None:
    """Fills the list. Its parameters are `show` (open or waiting) and `twin`."""
    chosen = visit.parameter("show")
    twin_id = visit.twin() or None
    after = visit.parameter("after") or None
    subtitle = "Changes that wait until others agree to them with their own keys."
    frame.heading(f"Approvals of {twin_id}" if twin_id else "Approvals", subtitle)
    with Tag("div", "chips kinds", role="group", aria_label="Which approvals"):
        for key, title in _VIEWS.items():
            link = elements.link(title, visit.address(show=key, after=None), "chip")
            link.set(aria_current="page" if key == chosen else None)

    def load(view: View) -> tuple[tuple[ApprovalSummary, ...], str | None]:
        page = queries.page(
            view,
            only_open=chosen == "open",
            waiting=chosen == "waiting",
            twin_id=twin_id,
            limit=_PAGE,
            after=after,
        )
        return page.items, page.next

    await visit.show(
        Region("approvals", lambda: visit.ask(load), lambda listed: _list(visit, *listed))
    )


def _list(visit: Visit, approvals: tuple[ApprovalSummary, ...], cursor: str | None) -> None:
    with elements.card():
        if not approvals:
            advice = (
                "You see those that you asked for or answered, and those of twins you may read."
            )
            elements.empty("There are none that you may see.", advice)
        for approval in sorted(approvals, key=_urgency):
            with elements.line(classes="entry update"):
                sentences.when(approval.asked.block_time_us)
                _entry(approval)
                _status(approval)
    sentences.more(visit, cursor, "Older", "Newest")


def _urgency(approval: ApprovalSummary) -> tuple[bool, bool]:
    return not approval.waits_for_you, approval.status is not Standing.OPEN


def summary(approval: ApprovalSummary) -> str:
    """Returns its first change in short, and how many more there are."""
    others = approval.operation_count - 1
    rest = f", and {plural(others, 'more change')}" if others else ""
    return words.without_versions(approval.first_sentence) + rest


def _entry(approval: ApprovalSummary) -> None:
    with elements.line(classes="grows"):
        elements.approval_link(approval.number, capital(summary(approval)), "name")
        reason = shortened(approval.reason, _REASON_MAX)
        elements.note(f"{words.authors(approval.asked.authors)} asks: “{reason}”")
        if approval.status is Standing.OPEN:
            elements.note(
                f"{progress(approval)}; open until {words.moment(approval.expires_at_us)}"
            )


def progress(approval: ApprovalSummary) -> str:
    """Returns `1 approved, 2 needed`."""
    given = sum(seat.status is SeatStatus.APPROVED for seat in approval.seats)
    return f"{given} approved, {approval.required} needed"


def _status(approval: ApprovalSummary) -> None:
    text = "waits for you" if approval.waits_for_you else approval.status.value
    elements.badge(text, _TONES.get(approval.status, ""))


def open_on(view: View, twin_id: str) -> Page[ApprovalSummary]:
    """Returns a twin's newest open approvals but hand-overs. They compare equal until changed."""
    page = queries.page(view, only_open=True, twin_id=twin_id, limit=_ON_A_TWIN)
    items = tuple(
        approval_summary
        for approval_summary in page.items
        if not offers.is_hand_over(view, approval_summary.number)
    )
    return Page(items, page.next and "more", 0)


def twin_card(twin_id: str, page: Page[ApprovalSummary]) -> None:
    """Adds a twin's open approvals, if it has any."""
    if not page.items:
        return
    with elements.card("Waiting for approval"):
        for approval_summary in page.items:
            with elements.line(classes="entry"):
                _entry(approval_summary)
                if approval_summary.waits_for_you:
                    _status(approval_summary)
        if page.next:
            address = elements.address("/approvals", {"twin": twin_id, "show": "open"})
            elements.last_link("There are more", address)


async def show_approval(visit: Visit) -> None:
    """Fills the page of one approval, and keeps it up to date."""
    number = visit.number("approval") or 0

    async def load() -> tuple[ApprovalDetail, list[answering.FollowingRule], Condition | None]:
        approval, following = await visit.ask(_with_rules, number)
        return approval, following, await offers.condition_of(visit, approval)

    answer = await load()
    region = Region("the approval", load, lambda loaded: _page(visit, *loaded))
    region.draw(answer)
    visit.follow(region.keep_up)


def _with_rules(view: View, number: int) -> tuple[ApprovalDetail, list[answering.FollowingRule]]:
    approval = queries.get(view, number)
    return approval, answering.following_rules(view, approval)


def offer(
    visit: Visit,
    approval: ApprovalDetail,
    following: list[answering.FollowingRule],
    condition: Condition,
) -> None:
    """Adds what decides an approval that has a `question`, its answers, and its twins' values."""
    offers.add_decisive(condition)
    offers.add_terms(approval)
    answering.add_following(following, names_twins=len(approval.twins) > 1)
    answering.buttons(visit, approval, condition)
    offers.add_values(condition)
    asker = words.authors(approval.asked.authors[:1])
    until = words.moment(approval.expires_at_us)
    elements.note(f"Offered by {asker}; open until {until}")


def _page(
    visit: Visit,
    approval: ApprovalDetail,
    following: list[answering.FollowingRule],
    condition: Condition | None,
) -> None:
    if condition and condition.question and approval.waits_for_you:
        frame.heading(condition.question, above="Inbox")
        _alarm(approval)
        with elements.card(classes="stack close narrow"):
            offer(visit, approval, following, condition)
        if advice.why_no_buttons(visit):
            _how_to_answer(visit, approval, condition)
        with elements.details("All details", "whole"):
            _details(visit, approval, following, None, asks=False)
        return
    asked = approval.asked
    subtitle = (
        f"Asked for by {words.authors(asked.authors)} on {words.moment(asked.block_time_us)}."
    )
    title = shortened(capital(summary(approval)), _REASON_MAX)
    heading = frame.heading(title, subtitle, above="Approvals")
    with heading.badges:
        _status(approval)
    with heading.actions:
        verifying.button(visit, claims.of_approval(visit, approval))
    _alarm(approval)
    over = approval.operations[0].hand_over
    if over.twin_id and approval.status is Standing.EXECUTED:
        with elements.line(f"{capital(over.receiver)} has accepted ", "name"):
            elements.link(over.twin_id, elements.address(f"/twins/{over.twin_id}"))
            elements.text(".")
    _details(visit, approval, following, condition, asks=approval.status is Standing.OPEN)


def _details(
    visit: Visit,
    approval: ApprovalDetail,
    following: list[answering.FollowingRule],
    condition: Condition | None,
    *,
    asks: bool,
) -> None:
    with frame.columns() as (wide, narrow):
        with wide:
            if condition:
                with elements.card("Condition"), elements.line(classes="stack close"):
                    offers.add_decisive(condition)
                    offers.add_values(condition)
            with elements.card("Reason", "in the asker's words"):
                elements.line(approval.reason, "exact")
            _operations(visit, approval)
            if approval.rule_changes:
                _rules(approval, following)
            if asks:
                _how_to_answer(visit, approval, condition)
        with narrow:
            with elements.card("Who is asked", progress(approval)):
                for seat in approval.seats:
                    _seat(seat)
            _record(approval)


def _alarm(approval: ApprovalDetail) -> None:
    attempt, again = approval.attempt, "Ask again if it is still wanted."
    if approval.obstacle:
        elements.alarm("It can no longer be executed.", f"The reason: {approval.obstacle}. {again}")
    elif approval.status is Standing.EXPIRED:
        elements.alarm(f"It expired on {words.moment(approval.expires_at_us)}.", again)
    elif approval.status is Standing.OPEN and attempt and not attempt.executed:
        headline = f"It was tried on {words.moment(attempt.block_time_us)}, and changed nothing."
        advice = "It stays open, and each further approval tries it again."
        elements.alarm(headline, f"{sentences.deferral(attempt)} {advice}")


def _operations(visit: Visit, approval: ApprovalDetail) -> None:
    first = visit.number("from") or 0
    total = approval.operation_count
    indexes = range(first, min(total, first + _PAGE))
    done = approval.status is Standing.EXECUTED
    with elements.card("What was done" if done else "What it asks to do", plural(total, "change")):
        for index in indexes:
            with elements.line(classes="entry"), elements.line(classes="grows"):
                operation = approval.operations[index]
                sentence = describe(operation, done=False, plain=True)
                if is_sale := operation.HasField("transfer_twin"):
                    sentence = words.without_versions(sentence)
                elements.line(f"{capital(sentence)}.")
                if not done and is_sale:
                    elements.line(f"{_POLICY_STAYS} {_LABEL_STAYS}", "note")
                with elements.details("exactly, as JSON"):
                    Tag("pre", text=json.dumps(operation_json(operation)))
    following = str(first + _PAGE) if first + _PAGE < total else None
    sentences.more(visit, following, "More changes", "First page", "from")


def _rules(approval: ApprovalDetail, following: list[answering.FollowingRule]) -> None:
    changes = answering.rule_changes(approval)
    with elements.card("Rules"), elements.line(classes="stack close"):
        answering.add_following(following)
        wording.add_rows(changes[:_PAGE])
        if more := len(changes[_PAGE:]):
            elements.line(f"You see {more:,} more before you sign.", "attention")
        if following:
            with elements.details("The rules in full", "rest"), elements.line(classes="stack"):
                answering.add_texts(following)
        elif not changes:
            elements.line("None would end or begin.")


def _seat(seat: PartyAnswer) -> None:
    with elements.line(classes="entry"), elements.line(classes="grows"):
        elements.text(_party(seat.party), "name")
        elements.text(f" {_ANSWERS[seat.status]}")
        if seat.reason:
            elements.line(f"“{seat.reason}”", "exact")
        if seat.origin:
            with elements.note():
                _add_authors_and_time(seat.origin)


def _party(party: str) -> str:
    kind, _, name = party.partition(":")
    return words.authors([name]) if kind == "identity" else capital(say("party", party))


def _add_authors_and_time(origin: Origin) -> None:
    elements.text(f"by {words.authors(origin.authors)}, ")
    elements.link(words.moment(origin.block_time_us), f"/blocks/{origin.height}", "subtle")


def _how_to_answer(visit: Visit, approval: ApprovalDetail, condition: Condition | None) -> None:
    with elements.card("Your answer"):
        if reason := advice.why_no_buttons(visit):
            elements.line(reason)
        elif approval.waits_for_you:
            answering.buttons(visit, approval, condition)
        else:
            elements.line("It waits for no answer of yours.", "quiet")


def _record(approval: ApprovalDetail) -> None:
    with elements.card("In the ledger"):
        if approval.closed:
            with elements.fact(approval.status.value):
                _add_authors_and_time(approval.closed)
        else:
            elements.facts({"open until": words.moment(approval.expires_at_us)})
        if approval.status is Standing.WITHDRAWN and approval.closing_reason:
            elements.facts({"because": f"“{approval.closing_reason}”"}, "exact")
        if approval.twins:
            with elements.fact("twins"):
                elements.twin_links(approval.twins[:_ON_A_TWIN])
                if len(approval.twins) > _ON_A_TWIN:
                    elements.text(f" and {len(approval.twins) - _ON_A_TWIN:,} more")
        with elements.details("Its number, block and hash"):
            elements.facts({"number": str(approval.number)})
            with elements.fact("asked in"):
                elements.block_link(approval.asked.height)
            Tag("pre", text=approval.hash.hex())
