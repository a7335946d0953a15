"""The buttons Approve and Decline, and the changes and rules that an approver agrees to."""

from collections import defaultdict
from functools import partial
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId, member_of
from twinledger.core.proofs.wording.phrases import capital, plural, some
from twinledger.core.twins.reading import find_twin
from twinledger.mirror.approvals.answers import ApprovalDetail
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.rules import RuleVersion
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.acting import advice, forms, rule_terms, wording
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.dialogs import Dialog
from twinledger.portal.explorer.pages.acting import offers
from twinledger.portal.explorer.pages.acting.offers import Condition
from twinledger.portal.explorer.pages.rules import explanation_of
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.signing.actions import agreements
from twinledger.portal.web.principals import can_sign

_RULES_MAX: Final = 25


class FollowingRule(NamedTuple):
    """A rule that a transfer lists, with its twins. `version` is None if it is not shown."""

    name: str
    twin_ids: list[str]
    version: RuleVersion | None = None
    explanation: tuple[str, ...] = ()


def following_rules(view: View, approval: ApprovalDetail) -> list[FollowingRule]:
    """Returns the rules that come with an approval's twins."""
    twin_ids = defaultdict[str, list[str]](list)
    for changes in approval.rule_changes:
        for name in changes.following:
            twin_ids[name].append(changes.twin_id)
    listed = [FollowingRule(*rule_and_twins) for rule_and_twins in twin_ids.items()]
    for position, follower in enumerate(listed[:_RULES_MAX]):
        with suppress_codes(Code.UNKNOWN_RULE):  # the asker may list any name
            version = rules.version(view, follower.name)
            listed[position] = FollowingRule(*follower[:2], version, explanation_of(version))
    return listed


def add_following(listed: list[FollowingRule], *, names_twins: bool = True) -> None:
    """Adds the terms of each rule that comes with a twin."""
    for followed_rule in listed[:_RULES_MAX]:
        with elements.line():
            rule_terms.link(followed_rule.name, "value")
            elements.text(f" stays with {some(followed_rule.twin_ids) if names_twins else 'it'}. ")
            if followed_rule.version is None:
                elements.text("The ledger has no such rule.", "attention")
            else:
                elements.text(rule_terms.gist(followed_rule.version, followed_rule.explanation))
    if len(listed) > _RULES_MAX:
        more = plural(len(listed) - _RULES_MAX, "more rule")
        elements.line(f"It lists {more}, which its exact changes name.", "attention")


def add_texts(listed: list[FollowingRule]) -> None:
    """Adds the full text of each rule that comes with the twins."""
    for followed_rule in listed:
        if followed_rule.version:
            elements.line(f"{followed_rule.name} comes with {some(followed_rule.twin_ids)}", "name")
            rule_terms.text_and_sentences(followed_rule.version, followed_rule.explanation)


def headline(view: View, approval: ApprovalDetail) -> str:
    """Returns `Accept box-5 from Maker?`, or another short summary."""
    if question := offers.question(view, approval):
        return question
    asker = member_of(approval.asked.authors[0])
    own = view.reader.member
    transfers = [operation.transfer_twin for operation in approval.operations]
    new_owners = {transfer.new_owner for transfer in transfers}
    twin_ids = [transfer.twin_id for transfer in transfers]
    known = {twin_changes.twin_id for twin_changes in approval.rule_changes if twin_changes.known}
    # Anybody can ask for a transfer, and must not pass for the owner by that.
    twins = [
        find_twin(view.state, TwinId(twin_id)) if twin_id in known else None for twin_id in twin_ids
    ]
    owners = {twin and twin.owner for twin in twins}
    lead = capital(asker)
    if owners == {own} and new_owners == {asker}:
        return f"{lead} asks you for the ownership of {some(twin_ids)}."
    subject = f" of {some([*approval.twins])}" if approval.twins else ""
    changes = "a change" if approval.operation_count == 1 else f"{approval.operation_count} changes"
    lead = words.authors(approval.asked.authors) if asker == own else lead
    return f"{lead} asks you to approve {changes}{subject}."


def buttons(visit: Visit, approval: ApprovalDetail, condition: Condition | None) -> None:
    """Adds the answers, if the mirror signs for this visit. `condition` is the one on the page."""
    if not can_sign(visit.request):
        return
    approve = partial(_approve, visit, approval, condition)
    if condition is None or not condition.question:
        with elements.line(classes="beside"):
            elements.button("Approve…", approve, "button primary")
            elements.button("Decline…", partial(_decline, visit, approval))
        return
    with elements.line(classes="beside decision"):
        elements.button("Accept…", approve, "button primary")
        elements.button("Refuse…", partial(_decline, visit, approval, "Refuse"))
        reserve = partial(_reserve, visit, approval, condition)
        elements.button("Accept with a reservation…", reserve)


def rule_changes(approval: ApprovalDetail) -> list[wording.Row]:
    """Returns a sentence for each rule that would end or begin to bind a twin."""
    texts = list[str]()
    for changes in approval.rule_changes:
        if not changes.known:
            texts.append(f"Which rules would end or begin for {changes.twin_id} is hidden.")
        for verb, ids in (("no longer bind", changes.ending), ("begin to bind", changes.starting)):
            texts += [
                f"{rule_terms.name(version_id)} would {verb} {changes.twin_id}."
                for version_id in ids
            ]
    return [*map(wording.Row, texts)]


def _terms(
    view: View, approval: ApprovalDetail
) -> tuple[str, list[wording.Row], list[FollowingRule]]:
    rows = wording.rows_with_present(view, approval.operations)
    return headline(view, approval), rows, following_rules(view, approval)


async def _approve(
    visit: Visit, approval: ApprovalDetail, condition: Condition | None, reservation: str = ""
) -> None:
    try:
        title, rows, listed = await visit.ask(_terms, approval)
    except LedgerError as error:
        with Dialog(visit.overlay, "Approve").body:
            advice.problem(error)
        return
    is_offer = bool(condition and condition.question)
    is_plain = is_offer and offers.is_plain(approval)

    def details() -> None:
        if not is_offer:
            elements.line(title)
        if condition:
            offers.add_decisive(condition)
        if is_offer:
            offers.add_terms(approval, with_reason=False)
        else:
            wording.add_reason(approval.reason, approval.asked.authors[0])
        wording.add_rows([*(() if is_plain else rows), *rule_changes(approval)])
        add_following(listed, names_twins=not is_plain or len(approval.twins) > 1)

    def folded() -> None:
        if is_offer:
            wording.add_reason(approval.reason, approval.asked.authors[0])
        wording.add_rows(rows if is_plain else ())
        add_texts(listed)
        wording.add_exact(approval.operations, "The exact changes that you approve")

    seen = condition.inspection.seen if condition else None
    action = agreements.approve(
        visit.mirror, approval.number, approval.hash, seen=seen, reservation=reservation
    )
    covered = _covered_findings(listed, condition, is_offer=is_offer)
    question, verb = (title, "Accept") if is_offer else ("Approve this request?", "Approve")
    await confirm(
        visit, question, action, verb=verb, details=details, folded=folded, covered=covered
    )


def _covered_findings(
    rules: list[FollowingRule], condition: Condition | None, *, is_offer: bool
) -> list[str]:
    """Returns the codes of the findings that the confirmation states in its own words."""
    codes = []
    if rules:
        codes.append("RULE_FOLLOWS")
    if condition:
        codes.append("ALARM_OPEN")
    if is_offer:
        codes.append("RULE_NEEDS_GRANTS")  # about future twins; these get their own warning
    return codes


def _reserve(visit: Visit, approval: ApprovalDetail, condition: Condition) -> None:
    async def submit(fields: forms.Fields) -> None:
        if not (reservation := forms.one_line(fields.get("reason", ""))):
            raise LedgerError(Code.BAD_REQUEST, "say what is wrong with it")
        await _approve(visit, approval, condition, reservation)

    with forms.dialog(visit, "Accept with a reservation") as dialog, forms.form(submit):
        forms.reason_area("What is wrong with it?", required=True)
        elements.note("You take it all the same. Every member can read this, for good.")
        forms.decision("Review", dialog.close)


def _decline(visit: Visit, approval: ApprovalDetail, verb: str = "Decline") -> None:
    def details() -> None:
        asked = words.without_versions(approval.first_sentence)
        elements.line(f"It asks to {asked}. You cannot approve it afterwards.")

    async def submit(fields: forms.Fields) -> None:
        action = agreements.decline(approval.number, forms.one_line(fields.get("reason", "")))
        await confirm(visit, f"{title}?", action, verb=verb, details=details)

    title = "Decline this request" if verb == "Decline" else "Refuse the offer"
    with forms.dialog(visit, title) as dialog, forms.form(submit):
        forms.reason_area(f"Your reason, for {words.authors(approval.asked.authors)}")
        forms.decision("Review", dialog.close)
