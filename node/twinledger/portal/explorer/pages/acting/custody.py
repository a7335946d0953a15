"""The card of a twin's present and past custodians, with the buttons that change its custody."""

from collections.abc import Mapping
from functools import partial
from typing import Final, NamedTuple

from twinledger.client import operations
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.proofs.wording.phrases import capital
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.custody import CustodyKind
from twinledger.mirror.approvals import queries
from twinledger.mirror.approvals.answers import ApprovalDetail
from twinledger.mirror.reading import contents, custody
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.custody import CustodyReport, Leg
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.acting import wording
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.editing import hand_overs
from twinledger.portal.explorer.pages import twin_contents
from twinledger.portal.explorer.pages.acting import offers
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.signing import actions
from twinledger.portal.web.principals import can_sign

_LEGS_AT_ONCE: Final = 5
_OFFERS_MAX: Final = 5
_UNREADABLE: Final = (Code.CONTENT_NOT_FOUND, Code.PRUNED, Code.UPDATE_NOT_FOUND)
_FAULTS: Final = {"lost": "has lost it", "unanswered": "does not answer"}


class _CustodyState(NamedTuple):
    """A twin's custody. It compares equal until it changes.

    Attributes:
        present: The leg that lasts.
        legs: A page of them, and `older` the cursor of the next.
        photos: The readable photos of that page, by the entry of each leg.
        acts_for: The viewer's member if it may act on this twin's custody for that; else empty.
    """

    owner: str
    present: Leg
    legs: tuple[Leg, ...]
    older: str | None
    photos: Mapping[int | None, Content]
    offered: list[ApprovalDetail]
    acts_for: str


def _read_custody(view: View, twin_id: str, after: str | None) -> _CustodyState | None:
    twin = view.twin(twin_id)
    photos = {}
    first = custody.of_twin(view, twin_id, limit=_LEGS_AT_ONCE)
    if not first.items:
        return None
    page = custody.of_twin(view, twin_id, limit=_LEGS_AT_ONCE, after=after) if after else first
    for leg in (item for item in page.items if item.photo):
        with suppress_codes(*_UNREADABLE):
            path = f"{FILE}/{leg.photo}"
            photos[leg.entry] = contents.get(view, twin_id, path, leg.photo_version)
    asked = queries.page(view, only_open=True, twin_id=twin_id, limit=_OFFERS_MAX).items
    offered = [
        queries.get(view, summary.number)
        for summary in asked
        if offers.is_hand_over(view, summary.number)
    ]
    member = view.reader.member if view.reader.role in KEEPERS and not twin.retired else ""
    return _CustodyState(twin.owner, first.items[0], page.items, page.next, photos, offered, member)


class Card:
    """The card on a twin's page. It ignores the slider."""

    def __init__(self, visit: Visit, twin_id: str) -> None:
        self._visit, self._id = visit, twin_id
        self._after: str | None = None
        self._older: str | None = None
        self._photos: dict[int | None, ContentDetail] = {}
        self.region = Region("who has it", self._load, self._draw)

    async def _load(self) -> _CustodyState | None:
        visit = self._visit
        if (standing := await visit.ask(_read_custody, self._id, self._after)) is None:
            return None
        if standing.photos != {key: photo.record for key, photo in self._photos.items()}:
            records = [*standing.photos.values()]
            opened = await contents.open_all(visit.mirror, visit.identity, records)
            self._photos = dict(zip(standing.photos, opened, strict=True))
        self._older = standing.older  # a cursor changes with each block
        return standing._replace(older=standing.older and "more")

    async def _turn(self, *, is_older: bool) -> None:
        self._after = self._older if is_older else None
        await self.region.reload()

    def _draw(self, standing: _CustodyState | None) -> None:
        if standing is None:
            return
        present = standing.present
        with elements.card("Who has it"), elements.line(classes="stack close"):
            since = "" if present.from_us is None else f" since {words.moment(present.from_us)}"
            own = ", its owner," if present.member == standing.owner else ""
            elements.line(f"{capital(present.member)}{own} has it{since}.", "name")
            if present.report:
                _report(present.member, present.report)
            for detail in standing.offered:
                _offer(self._visit, detail)
            if can_sign(self._visit.request):
                _buttons(self._visit, self._id, standing)
            if standing.legs != (present,) or present.entry:
                with elements.line():
                    for leg in standing.legs:
                        self._leg(leg, is_present=leg == present)
            if standing.older or self._after:
                with elements.line(classes="beside"):
                    if self._after:
                        elements.button("Newest", partial(self._turn, is_older=False))
                    if standing.older:
                        elements.button("Earlier", partial(self._turn, is_older=True))

    def _leg(self, leg: Leg, *, is_present: bool) -> None:
        with elements.line(classes="entry"), elements.line(classes="grows"):
            elements.text(capital(leg.member), "value")
            elements.text(_period(leg))
            if leg.kind == CustodyKind.TAKE_OVER:
                giver = capital(leg.giver or "")
                elements.line(f"{giver} did not sign. The owner signed in its place.", "attention")
            if leg.reservation:
                elements.line(
                    f"Accepted with a reservation: “{leg.reservation}”", "attention exact"
                )
            if leg.note and leg.kind not in _FAULTS:
                wording.add_reason(leg.note)
            if leg.report and not is_present:
                _report(leg.member, leg.report)
            if photo := self._photos.get(leg.entry):
                twin_contents.inline_file(self._visit, photo)
            elif leg.photo:
                elements.note("It has a photo that you may not see.")
            if leg.kind not in (custody.CREATION, *_FAULTS):
                _source(leg)


def _period(leg: Leg) -> str:
    start = "" if leg.from_us is None else f" from {words.moment(leg.from_us)}"
    if leg.to_us is None:
        return f"{start} until now"
    return f"{start} until {words.moment(leg.to_us)}{'' if leg.exact else ' at the latest'}"


def _source(leg: Leg) -> None:
    with elements.note():
        if leg.container:
            elements.text("In ")
            elements.twin_link(leg.container)
            elements.text(". ")
        lead = "By a sale, signed" if leg.kind == CustodyKind.SALE else "Signed"
        text = f"{lead} by {words.authors(leg.origin.authors)}"
        elements.link(text, f"/blocks/{leg.origin.height}", "subtle")


def _report(member: str, report: CustodyReport) -> None:
    when = words.moment(report.origin.effective_time_us)
    elements.line(
        f"The owner says that {capital(member)} {_FAULTS[report.kind]} ({when}).", "attention"
    )
    wording.add_reason(report.reason)


def _offer(visit: Visit, approval: ApprovalDetail) -> None:
    receiver = capital(approval.operations[0].hand_over.receiver)
    with elements.line(classes="alarm beside"):
        text = "It is offered to you." if approval.waits_for_you else f"Offered to {receiver}."
        elements.approval_link(approval.number, text, "value")
        elements.text(f"Not accepted yet; open until {words.moment(approval.expires_at_us)}.")
        if visit.identity == approval.asked.authors[0] and can_sign(visit.request):
            action = actions.submit(operations.decline(approval.number, approval.hash))
            title = f"Withdraw the offer to {receiver}?"
            elements.button("Withdraw…", partial(confirm, visit, title, action, verb="Withdraw"))


def _buttons(visit: Visit, twin_id: str, standing: _CustodyState) -> None:
    member, present = standing.acts_for, standing.present
    if member == present.member and not standing.offered:
        with elements.line(classes="beside decision"):
            action = partial(hand_overs.open_form, visit, twin_id, present.member)
            elements.button("Hand over", action, "button primary")
    elif member == standing.owner != present.member:
        with elements.line(classes="beside"):
            reporting = partial(hand_overs.open_report, visit, twin_id, present.member)
            elements.button("Report lost or no answer", reporting)
            if present.report:
                action = partial(hand_overs.open_form, visit, twin_id, present.member)
                elements.button("Take it over", action)
