"""Runs the action of a plain write, and reports what became of it."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, Final

from fastapi import Response

from twinledger.client import (
    Difference,
    Operation,
    OutcomeUnknown,
    Rejected,
    Stage,
    TransactionReceipt,
)
from twinledger.client.internal.connection import NoEffect
from twinledger.client.internal.writing import FORESEEN
from twinledger.core.inputs.findings import Finding, FindingRecord, Weight, reported
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, to_json
from twinledger.core.ledger.receipt import EventKind
from twinledger.portal import access_log
from twinledger.portal.api.responses import JSON, entity_tag
from twinledger.portal.api.writing.requests import IF_MATCH, Write
from twinledger.portal.signing.actions import Action, ask_approval
from twinledger.portal.signing.actions.patches import NothingToChange
from twinledger.portal.web.errors import ErrorBody, body_of, retry_header, status_of
from twinledger.portal.web.settings import API_PREFIX

_ASK: Final = "Repeat the request with ask=REASON, so that the others can approve it."
_NEXT_STEPS: Final = {
    Code.VERSION_MISMATCH: "Read the twin, look at what changed, and send the request again.",
    Code.SIGN_OFF_MISSING: _ASK,
    Code.PARTY_MISSING: _ASK,
    Code.APPROVAL_NOT_NEEDED: "Send the request without asking for approval.",
    Code.PARTS_UNDECIDED: 'Say with "with_parts" whether they go with it.',
    Code.NOT_CUSTODIAN: "Only its custodian can hand it over; /twins/ID/custody says who that is.",
    Code.ALARM_UNSEEN: "Nothing was signed. Read the approval again, and send its condition.seen as"
    ' "seen", with a "reservation" if you have one. Or decline it.',
    Code.EXPIRED: "It had no effect. Send the request again.",
}
"""For the errors whose usual advice is about signing."""
_REPEAT: Final = "Repeat the request with the same Idempotency-Key: it takes effect at most once."
_LOOK: Final = (
    "Do not repeat it, or both may take effect. Read /transactions/{} for five minutes, after which"
    " it has expired. A request with an Idempotency-Key can always be repeated."
)
_LAGGING: Final = Finding(
    "MIRROR_LAGS", "It took effect, but this mirror does not show it yet.", Weight.NOTE
)


@dataclass(frozen=True, slots=True)
class Written:
    """The outcome of a plain write.

    Attributes:
        transaction_id: Null after a dry run, and if there was nothing to change.
        stage: CERTIFIED if the mirror's answers show the write, and otherwise COMMITTED.
        version: The twin's version afterwards. That of a command is its number.
        approval: The number of the approval that was asked for. Nothing else has changed yet.
        repeated: Whether an earlier request with the same Idempotency-Key had the effect.
        operations: After a dry run, the operations that would be signed.
        differences: After a dry run, what would change, by twin; for an approval, once it is
            executed. Null if you may not read enough.
        warnings: Why it may not do what was meant. A repetition lacks those of the first.
        findings: The same, each with a code and fields.
    """

    transaction_id: bytes | None = None
    stage: Stage | None = None
    receipt: TransactionReceipt | None = None
    version: int | None = None
    approval: int | None = None
    repeated: bool = False
    operations: tuple[Operation, ...] | None = None
    differences: Mapping[str, tuple[Difference, ...]] | None = None
    warnings: tuple[str, ...] = ()
    findings: tuple[FindingRecord, ...] = ()


@dataclass(frozen=True)
class UnknownOutcome(ErrorBody):
    """The answer to a write that may have taken effect, or may yet."""

    transaction_id: bytes


async def run(write: Write, action: Action, twin_id: str = "") -> Written:
    """Submits an action, asks for its approval or tries it out, as the request says."""
    signer = write.signer
    actor = write.actor
    action = replace(action, consent=write.consent)
    if (reason := write.request.query_params.get("ask")) is not None:
        action = ask_approval(action, reason, write.subjects("approvers") or ())
    try:
        if write.is_dry_run:
            return await _dry_run(write, action)
        result = await signer.submit(actor, action, write.once())
    except NothingToChange as unchanged:
        return Written(
            version=unchanged.version,
            repeated=unchanged.is_repetition,
            differences={} if write.is_dry_run else None,
        )
    receipt, stage = result.receipt, Stage.COMMITTED
    warnings = (*result.warnings, *_deferrals(receipt))
    if write.waits_for_mirror:
        if await signer.followed(receipt):
            stage = Stage.CERTIFIED
        else:
            warnings += (_LAGGING,)
    asked = [
        int(event.subject) for event in receipt.events if event.kind is EventKind.APPROVAL_ASKED
    ]
    versions = [
        event.version for event in receipt.events if event.subject == twin_id and event.version
    ]
    return Written(
        receipt.transaction_id,
        stage,
        receipt,
        max(versions, default=None),
        max(asked, default=None),
        result.is_repetition,
        **reported(warnings),
    )


async def _dry_run(write: Write, action: Action) -> Written:
    try:
        draft = await write.signer.draft(write.actor, action)
        effect = await write.signer.effect(write.actor, draft)
    except Rejected as error:
        error.receipt = replace(error.receipt, height=0)  # it is made up
        raise
    access_log.note(write.request.scope, **access_log.subjects_of(draft.plan.operations))
    differences = effect.differences if effect and effect.receipt.committed else None
    return Written(
        operations=draft.plan.operations, differences=differences, **reported(draft.plan.findings)
    )


def _deferrals(receipt: TransactionReceipt) -> Iterator[Finding]:
    for approval in receipt.approvals:
        if not approval.executed:
            why = f" ({approval.code})" if approval.code else ""
            text = f"Your answer counts, but approval {approval.number} was not executed{why}."
            yield Finding("APPROVAL_DEFERRED", text, approval=str(approval.number))


def answer(written: Written, created: str = "") -> Response:
    """Returns the answer to a write. `created` is the path of what it creates, if anything."""
    status = HTTPStatus.OK
    headers = {}
    if written.approval:
        status = HTTPStatus.ACCEPTED
        created = f"/approvals/{written.approval}"
    elif created and written.receipt:
        status = HTTPStatus.CREATED
    if status is not HTTPStatus.OK:
        headers["Location"] = API_PREFIX + created
    if written.version:
        headers["ETag"] = entity_tag(written.version)
    # `to_json` would go through the receipt twice more.
    content = record_to_json(written, receipt=None)
    content["receipt"] = written.receipt and written.receipt.to_json()
    return _json_response(content, status, headers)


def failure(write: Write, error: LedgerError) -> Response:
    """Returns the answer to a write that failed or whose outcome is unknown.

    Raises:
        LedgerError: the caller's own login has ended.
    """
    status = status_of(error)
    headers = retry_header(error)
    body: dict[str, Any] = body_of(error)
    body["next_step"] = _NEXT_STEPS.get(error.code, body["next_step"])
    if isinstance(error, OutcomeUnknown):
        body["transaction_id"] = error.transaction_id.hex()
        body["next_step"] = _REPEAT if write.key else _LOOK.format(body["transaction_id"])
        headers = headers if write.key else {}  # a client's library may repeat at Retry-After
    elif status is HTTPStatus.UNAUTHORIZED:
        write.actor.check()
        status = HTTPStatus.FORBIDDEN  # the node refuses the identity; another password won't help
    elif error.code is Code.VERSION_MISMATCH and write.request.headers.get(IF_MATCH, "*") != "*":
        status = HTTPStatus.PRECONDITION_FAILED
    elif isinstance(error, NoEffect) and status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        status = HTTPStatus.CONFLICT
    # Programs read the receipt of a wrong value, whether or not a block had to find it.
    is_of_value = error.code in FORESEEN and not write.is_dry_run
    if isinstance(error, Rejected) and (error.receipt.height or is_of_value):
        body["receipt"] = to_json(error.receipt)
    return _json_response(body, status, headers)


def _json_response(content: Any, status: int, headers: Mapping[str, str]) -> Response:
    return Response(json.dumps(content, separators=(",", ":")) + "\n", status, headers, JSON)
