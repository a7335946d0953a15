"""The dialog that shows what would be signed. Only its button makes the mirror sign.

The draft stays in the mirror's memory, and the browser sends nothing but the click. So neither a
form that changes afterwards nor a repeated click can have anything else signed.

It has a question, the facts that decide it, and one fold for the rest. An operation is folded only
if its kind is in `_IN_THE_QUESTION`, and even then its values are not.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, TypeAlias

from nicegui import background_tasks

from twinledger.client import OutcomeUnknown, TransactionReceipt
from twinledger.client.internal.connection import NoEffect
from twinledger.client.internal.reading import SIGNATURES_MISSING
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import UNKNOWN_DURATION, EventKind
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.acting import advice, forms, wording
from twinledger.portal.explorer.dialogs import Dialog
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.signing import actions
from twinledger.portal.signing.actions import Action
from twinledger.portal.signing.drafts import Draft
from twinledger.portal.signing.signer import Result, Signer
from twinledger.portal.web.principals import signing_of

Then: TypeAlias = Callable[[Result], Awaitable[object]]
_PATIENCE_S: Final = 20.0
"""The SDK tries for minutes. After this time the dialog says so, and can be closed."""
_WAITS_FOR_THE_MIRROR: Final = 12
_IN_THE_QUESTION: Final = frozenset(
    {
        *("approve", "decline", "vote", "accept_rule", "close_alarm", "update_twin", "record"),
        *("recount_samples", "commit_segment"),
    }
)
"""The kinds of operation whose sentence only repeats the question and the caller's details."""
_WAITS: Final = "It still waits for others."
_OUTCOMES: Final = {
    EventKind.APPROVED: _WAITS,
    EventKind.APPROVAL_DECLINED: "The request has ended, and nothing of it happens.",
    EventKind.VOTED: "Your company's vote is counted. The proposal is still open.",
    EventKind.PROPOSAL_PASSED: "The proposal has passed.",
    EventKind.PROPOSAL_REJECTED: "The proposal is rejected: it cannot pass any more.",
}

_logger = logging.getLogger(__name__)


async def confirm(
    visit: Visit,
    title: str,
    action: Action,
    *,
    verb: str = "Confirm",
    then: Then | None = None,
    details: Callable[[], object] | None = None,
    within: str = "",
    samples: Sequence[wording.Row] = (),
    is_private: bool = False,
    folded: Callable[[], object] | None = None,
    covered: Collection[str] = (),
) -> None:
    """Opens the confirmation of an action, above a form's dialog if there is one.

    Args:
        visit: The page.
        title: The dialog's question.
        action: The action.
        verb: The words on the button that signs.
        then: Is awaited after success, once the mirror shows it; not if only an approval was asked
            for. By default a form's dialog closes, and the page's parts reload.
        details: Adds what the operations only refer to: a private value, a file, a proposal.
        within: The time that a command's device has, from the moment of signing.
        samples: The readings that it records. If they are private, its operations lack them.
        is_private: Whether it corrects a private reading.
        folded: Adds what need not be read before signing.
        covered: The codes of the findings that `details` states in its own words.
    """
    dialog = Dialog(visit.confirmation, title)
    confirmation = _Confirmation(
        visit, dialog, title, verb, then, details, within, samples, is_private, folded, covered
    )
    await confirmation.prepare(action)


@dataclass(slots=True)
class _Confirmation:
    """One dialog, from the draft to the outcome. `_offered` is the draft that a click may sign."""

    visit: Visit
    dialog: Dialog
    title: str
    verb: str
    then: Then | None
    details: Callable[[], object] | None
    within: str
    samples: Sequence[wording.Row]
    is_private: bool
    folded: Callable[[], object] | None
    covered: Collection[str]
    _offered: Draft | None = field(default=None, init=False)
    _attempt: "asyncio.Task[tuple[Signer, Result] | LedgerError] | None" = field(
        default=None, init=False
    )
    _may_be_sent: bool = field(default=False, init=False)

    async def prepare(self, action: Action, *, may_ask: bool = True) -> None:
        with self._step(self.title):
            elements.loading("what would be signed")
        try:
            with _failures_as_errors():
                signer, actor = signing_of(self.visit.request)
                draft = await signer.draft(actor, action)
                models = await self.visit.ask(wording.vocabularies, draft.plan.operations)
                if self.dialog.is_open:
                    self._offer(draft, models)
        except LedgerError as error:
            can_ask = may_ask and await self._can_ask(error, action)
            reasons: list[str] = []
            with suppress(LedgerError):
                reasons = await self.visit.ask(advice.background, error)
            if self.dialog.is_open:
                self._refusal(error, action if can_ask else None, reasons)

    @contextmanager
    def _step(self, title: str, tone: str = "") -> Iterator[None]:
        self._offered = None
        with self.dialog.body.clear():
            self.dialog.heading(title, tone)
            yield

    def _offer(self, draft: Draft, models: wording.Vocabularies) -> None:
        is_private = self.is_private or actions.has_segment(draft.plan.operations)
        fate = "This is permanent."
        if is_private:
            fate = "This is private: only the series' readers get it, and it can be erased."
        elif self.samples:
            fate = "This reading reaches every member. The ledger keeps this for good."
        rows = list[wording.Row]()
        repeated = list[wording.Row]()
        for operation in draft.plan.operations:
            sentence, *values = wording.rows_of(operation, models, self.within)
            (repeated if operation.WhichOneof("kind") in _IN_THE_QUESTION else rows).append(
                sentence
            )
            rows += values
        rows += self.samples if is_private else ()
        with self._step(self.title):
            if self.details:
                self.details()
            wording.add_rows(rows)
            wording.add_rows(wording.effects_of(draft.simulation) if draft.simulation else ())
            for finding in filter(self._decides, draft.plan.findings):
                advice.add_finding(finding)
            self._fold(draft, models, repeated)
            elements.note(f"You sign as {words.authors([draft.identity])}. {fate}")
            with elements.line(classes="beside decision"):
                elements.button(self.verb, partial(self._sign, draft), "button primary")
                elements.button("Cancel", self.dialog.close)
        self._offered = draft

    def _decides(self, finding: Finding) -> bool:
        return advice.decides(finding) and finding.code not in self.covered

    def _fold(self, draft: Draft, models: wording.Vocabularies, rows: list[wording.Row]) -> None:
        notes = [finding for finding in draft.plan.findings if not self._decides(finding)]
        is_unchecked = any(finding.code == "NOT_CHECKED" for finding in notes)
        summary = "Details, and what was not checked" if is_unchecked else "Details"
        with elements.details(summary, "rest"), elements.line(classes="stack"):
            for note in notes:
                elements.line(advice.in_browser(note))
            if self.folded:
                self.folded()
            if draft.simulation and (
                effects := [*wording.differences_of(draft.simulation, models)]
            ):
                with _part("What would change"):
                    wording.add_rows(effects)
            with _part("What you sign"):
                wording.add_rows(rows)
                as_json = partial(wording.draft_json, within=self.within)
                wording.add_exact(draft.plan.operations, as_json=as_json)

    async def _can_ask(self, error: LedgerError, action: Action) -> bool:
        """Returns whether others could approve a refused action. That needs protocol 2."""
        if error.code in SIGNATURES_MISSING:
            with suppress(LedgerError), _failures_as_errors():
                signer, actor = signing_of(self.visit.request)
                await signer.draft(actor, actions.ask_approval(action, "a trial"))
                return True
        return False

    def _refusal(self, error: LedgerError, askable: Action | None, reasons: list[str]) -> None:
        async def ask(action: Action, fields: forms.Fields) -> None:
            asking = actions.ask_approval(action, forms.one_line(fields.get("reason", "")))
            following = replace(self, verb="Ask for approval", then=None)
            await following.prepare(asking, may_ask=False)

        with self._step(self.title):
            if askable is None:
                advice.problem(error)
                for line in (*reasons, "Nothing was signed."):
                    elements.line(line)
                self._close_button("Back")
                return
            elements.line("You cannot do this alone, but you can ask for approval.", "name")
            elements.note(f"{advice.in_browser(error.message)} ({error.code})")
            with forms.form(partial(ask, askable)):
                forms.reason_area("Your reason, for those who are asked", required=True)
                forms.decision("Ask for approval", self.dialog.close)

    async def _sign(self, draft: Draft) -> None:
        if self._offered is not draft or not self.dialog.is_open:
            return
        with self._step(self.title):
            Tag("div", "loading", "Waiting for the ledger…", role="status")
        self.dialog.hold(True)
        self._attempt = attempt = self._attempt or background_tasks.create(self._submit(draft))
        await asyncio.wait([attempt], timeout=_PATIENCE_S)
        if self.dialog.body.is_deleted:
            return
        if not attempt.done():
            self._unknown(draft, "The ledger has not answered yet.")
            return
        self._attempt, outcome = None, attempt.result()
        if isinstance(outcome, LedgerError):
            self._failure(draft, outcome)
        else:
            await self._finish(draft, *outcome)

    async def _submit(self, draft: Draft) -> tuple[Signer, Result] | LedgerError:
        try:
            with _failures_as_errors():
                signer, actor = signing_of(self.visit.request)
                return signer, await signer.confirm(actor, draft)
        except LedgerError as error:
            return error

    async def _finish(self, draft: Draft, signer: Signer, result: Result) -> None:
        is_followed = await signer.followed(result.receipt)
        if not self.dialog.body.is_deleted:
            self._success(result, draft, is_followed=is_followed)
        for _ in range(_WAITS_FOR_THE_MIRROR):
            if is_followed or (is_followed := await signer.followed(result.receipt)):
                await self._continue(result)
                return

    async def _continue(self, result: Result) -> None:
        if self.visit.overlay.is_deleted:
            return
        with self.visit.confirmation:  # the button, in whose place a handler runs, is gone
            if self.then:
                await self.then(result)
            else:
                self.visit.overlay.clear()
                await self.visit.refresh()

    def _failure(self, draft: Draft, error: LedgerError) -> None:
        # Once it may have been sent, only the ledger can say that it had no effect.
        self._may_be_sent |= isinstance(error, OutcomeUnknown) or error.code is Code.INTERNAL
        if self._may_be_sent and not isinstance(error, NoEffect):
            self._unknown(draft, error.summary)
            return
        self.dialog.hold(False)
        with self._step("Not done", "attention"):
            advice.problem(error)
            elements.line("Nothing was changed.")
            self._close_button("Back")

    def _unknown(self, draft: Draft, reason: str) -> None:
        self.dialog.hold(False)
        with self._step("It is not known yet whether this was done", "attention"):
            elements.line("Do not enter it anew. Checking again is safe: it is done at most once.")
            elements.note(reason)
            with elements.line(classes="beside decision"):
                elements.button("Check again", partial(self._sign, draft), "button primary")
        self._offered = draft

    def _success(self, result: Result, draft: Draft, *, is_followed: bool) -> None:
        receipt = result.receipt
        self.dialog.hold(False)
        with self._step("Done", "proven" if is_followed else ""):
            with elements.line("The ledger has recorded it in "):
                elements.link("this transaction", f"/transactions/{receipt.transaction_id.hex()}")
                elements.text(".")
            _consequences(receipt)
            for warning in result.warnings:
                if warning not in draft.plan.findings:
                    advice.add_finding(warning)
            if not is_followed:
                elements.note("This mirror is behind, and does not show it yet.")
            self._close_button("Continue")

    def _close_button(self, label: str) -> None:
        with elements.line(classes="beside decision"):
            elements.button(label, self.dialog.close)


def _consequences(receipt: TransactionReceipt) -> None:
    """Adds what a transaction's success does not say: how its approval stands, and failed rules."""
    for event in receipt.events:
        if event.kind is EventKind.APPROVAL_ASKED:
            with elements.line("Nothing changes until the others agree to "):
                elements.approval_link(int(event.subject), "your request")
                elements.text(".")
        elif event.kind in _OUTCOMES and not receipt.approvals:
            elements.line(_OUTCOMES[event.kind])
    for run in receipt.approvals:
        if run.executed:
            elements.line("Enough have agreed, so the changes are made.")
        elif run.code in SIGNATURES_MISSING:
            elements.line(_WAITS)
        else:
            reason = f"The node gives the reason {run.code or 'none'}. It stays open."
            elements.alarm("The approved changes could not be made.", reason)
    # If such a rule does more than raise alarms, the result has a warning of its own.
    unsure = [firing for firing in receipt.firings if firing.detail.endswith(UNKNOWN_DURATION)]
    for rule in dict.fromkeys(words.without_versions(firing.rule) for firing in unsure):
        elements.note(f"The rule {rule} took no action. {wording.JUDGED}")
    failed = dict.fromkeys(
        firing.rule for firing in receipt.firings if firing.failed and firing not in unsure
    )
    elements.warnings(
        f"The rule {words.without_versions(rule_id)} failed afterwards." for rule_id in failed
    )


@contextmanager
def _part(title: str) -> Iterator[None]:
    with Tag("section", "stack close part"):
        Tag("h3", text=title)
        yield


@contextmanager
def _failures_as_errors() -> Iterator[None]:
    """Or the dialog would wait for ever."""
    try:
        yield
    except LedgerError:
        raise
    except Exception as error:
        _logger.exception("a confirmation failed")
        raise LedgerError(Code.INTERNAL, "the mirror's log has the reason") from error
