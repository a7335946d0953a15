"""The route that passes a signed transaction to the node. It needs no key at the mirror."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from typing import Annotated, Any, Final

from fastapi import APIRouter, Query, Response

from twinledger.client import (
    Ledger,
    Operation,
    Rejected,
    SignedTransaction,
    Stage,
    TransactionReceipt,
    TransactionStatus,
    Wait,
)
from twinledger.client.internal.connection import TRANSACTION_BYTES_MAX, KeptOut, rejected
from twinledger.client.internal.writing import (
    Deliveries,
    check_operations,
    check_size,
    check_stated_times,
    doubts,
    labels_of,
    writer_of,
)
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.inputs.findings import Finding, FindingRecord, Weight, reported
from twinledger.core.ledger import json_form
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import RANGES
from twinledger.core.ledger.transaction import assemble, transaction_id
from twinledger.core.ledger.wire import read_message
from twinledger.core.proofs import signed_transactions
from twinledger.core.queries.seen_alarms import Seen
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.visibility import sees_detail
from twinledger.mirror.reading import short_names
from twinledger.mirror.reading.mirror import node_calls_per_second
from twinledger.mirror.reading.view import View
from twinledger.portal import access_log
from twinledger.portal.api import write_warnings
from twinledger.portal.api.dependencies import Asker, read_body
from twinledger.portal.api.responses import BYTES, JSON, describe, json_answer
from twinledger.portal.api.schemas import schema_of
from twinledger.portal.signing.conditions import check_posted, read_seen
from twinledger.portal.web.errors import ErrorBody, body_of, status_of
from twinledger.system.consent import consenting
from twinledger.v1 import transaction_pb2

router: Final = APIRouter(tags=["Chain"])

WAITING_S: Final = 30.0
_FOLLOWING_S: Final = 5.0
"""How long a certified transaction's answer waits for the mirror to store its block."""
_SEE_ALARMS: Final = (
    "It was not sent. Read the approval, and post it again with its condition.seen as the parameter"
    " seen. Or decline it."
)
_BODY_BYTES_MAX: Final = {
    JSON: 2 * TRANSACTION_BYTES_MAX + (64 << 10),
    BYTES: TRANSACTION_BYTES_MAX,
}


@dataclass(frozen=True)
class Rejection(ErrorBody):
    """The error of a transaction that is in a block, but had no effect and never will."""

    receipt: TransactionReceipt


@dataclass(frozen=True)
class Submission(TransactionStatus):
    """A posted transaction's stage. `warnings` say why it may not do what was meant."""

    warnings: tuple[str, ...] = ()
    findings: tuple[FindingRecord, ...] = ()


def _description() -> dict[str, Any]:
    def answer(description: str, kind: Any) -> dict[str, Any]:
        return {"description": description, "content": {JSON: {"schema": schema_of(kind)}}}

    described = describe(Submission)
    described["responses"] |= {
        HTTPStatus.ACCEPTED.value: answer("The node has accepted it.", Submission),
        HTTPStatus.CONFLICT.value: answer(
            "It had no effect. It has a `receipt` if it is in a block.", Rejection | ErrorBody
        ),
    }
    content = {
        JSON: {"schema": schema_of(transaction_pb2.SignedTransaction)},
        BYTES: {"schema": {"type": "string", "format": "binary"}},
    }
    body = {
        "description": "The output of `twinledger tx sign`, or a serialized SignedTransaction.",
        "required": True,
        "content": content,
    }
    return described | {"openapi_extra": {"requestBody": body}}


@router.post("/transactions", **_description())
async def post_transaction(
    asker: Asker,
    wait: Annotated[
        Wait,
        Query(
            description="Wait until the node has accepted it (`none`), it is in a block"
            " (`committed`), or members have signed that block and the mirror has it (`certified`)."
        ),
    ] = Wait.COMMITTED,
    seen: Annotated[
        str | None,
        Query(
            description="If it approves a hand-over or a sale: that approval's `condition.seen`."
            " Without it, any open alarm stops a hand-over, and a sale warns of it."
        ),
    ] = None,
    allow_implausible: Annotated[
        bool,
        Query(
            description="Record a time in 1970, or a latitude or longitude that is out of range."
        ),
    ] = False,
) -> Response:
    """Sends a transaction that you have signed.

    Sending the same bytes again is always safe: they take effect once, and get the same receipt.
    Do so after any status from 500 on, rather than signing anew.
    """
    if "if-match" in asker.request.headers:
        raise LedgerError(Code.BAD_REQUEST, "If-Match is not signed; sign an expected_version")
    mirror = asker.mirror
    reader, rate = await asker.ask(lambda view: (view.reader, node_calls_per_second(view)))
    with await mirror.submissions.take(asker.identity, rate):
        media_type, content = await read_body(asker.request, _BODY_BYTES_MAX)
        transaction, authors, operations = await asyncio.to_thread(_parse, media_type, content)
        subjects = await asyncio.to_thread(access_log.subjects_of, operations)
        access_log.note(asker.request.scope, transaction=transaction.id.hex(), **subjects)
        ledger = await mirror.follower.ledger()
        checking = partial(_check_with_mirror, asker, authors, operations, read_seen(seen))
        with consenting(allow_implausible=allow_implausible):
            alarms = await _guard(ledger, transaction, operations, checking)
        warnings, height = await _warnings(asker, operations)
        warnings += tuple(alarms)
        warnings += tuple(await asyncio.to_thread(doubts, operations, ledger.now_us))
        try:
            status = await _send(await mirror.follower.ledger(), transaction, wait)
        except KeptOut as error:  # it is in no block, so it has no receipt
            return await json_answer(body_of(error), HTTPStatus.CONFLICT)
        except Rejected as error:
            receipt = _disclosed(error.receipt, reader, authors[0])
            rejection = body_of(rejected(receipt)) | {"receipt": receipt}
            return await json_answer(rejection, HTTPStatus.CONFLICT)
        except LedgerError as error:
            if status_of(error) is not HTTPStatus.UNAUTHORIZED:
                raise
            # It is about the transaction's author. With 401 a browser would ask for a password.
            return await json_answer(body_of(error), HTTPStatus.FORBIDDEN)
    if status.receipt is None:
        return await json_answer(
            Submission(transaction.id, status.stage, None, **reported(warnings)),
            HTTPStatus.ACCEPTED,
        )
    if wait is Wait.CERTIFIED:
        with suppress(TimeoutError):  # it took effect all the same, and the answer must say so
            await asyncio.wait_for(
                mirror.follower.wait_beyond(status.receipt.height - 1), _FOLLOWING_S
            )
    if status.receipt.height <= height:  # it was posted before, and has been compared with itself
        warnings = ()
    receipt = _disclosed(status.receipt, reader, authors[0])
    return await json_answer(
        Submission(transaction.id, status.stage, receipt, **reported(warnings))
    )


async def _check_with_mirror(
    asker: Asker, authors: Sequence[str], operations: Sequence[Operation], seen: Seen | None
) -> list[Finding]:
    """Refuses a model's short name as a label, and unseen alarms. Returns warnings of alarms."""

    def check_labels(view: View, labels: list[str]) -> None:
        model_names = short_names.names_for(view, labels, authors[0].partition("/")[0])
        for label in labels:
            model_names.check_stored(label)

    if labels := await asyncio.to_thread(labels_of, operations):
        await asker.ask(check_labels, labels)
    return await check_posted(asker.mirror, asker.identity, authors, operations, seen)


async def _guard(
    ledger: Ledger,
    transaction: SignedTransaction,
    operations: Sequence[Operation],
    check_with_mirror: Callable[[], Awaitable[list[Finding]]],
) -> list[Finding]:
    """Refuses what the SDK would not sign, unless a node has it: that must get its receipt.

    It returns the warnings about alarms.
    """

    def check() -> None:
        for operation in operations:
            check_stated_times(operation)
        check_operations(operations, ledger.now_us)

    try:
        await asyncio.to_thread(check)
        return await check_with_mirror()
    except LedgerError as error:
        status = await ledger.transaction(transaction.id, timeout_seconds=WAITING_S)
        if status.stage is Stage.UNKNOWN:
            if error.code is Code.ALARM_UNSEEN:
                raise LedgerError(error.code, error.detail, next_step=_SEE_ALARMS) from None
            raise
        return []


async def _warnings(
    asker: Asker, operations: Sequence[Operation]
) -> tuple[tuple[Finding, ...], int]:
    if not await asyncio.to_thread(write_warnings.may_have_any, operations):
        return (), 0
    try:
        return await asker.ask(write_warnings.of_operations, operations)
    except LedgerError as error:  # a busy database must not stop a write
        text = f"It was not compared with the recorded values: {error.summary}"
        return (Finding("NOT_CHECKED", text, Weight.NOTE),), 0


def _parse(
    media_type: str, raw: bytes
) -> tuple[SignedTransaction, Sequence[str], Sequence[Operation]]:
    """Returns a transaction, its authors and its operations. No node gets a forged one."""
    if media_type == JSON:
        content = json_form.parse(raw.decode(errors="replace"))
        if isinstance(content, list) or (isinstance(content, dict) and "operation" in content):
            detail = "operations must be signed before they are posted (docs/rest.md, Writing)"
            raise LedgerError(Code.BAD_REQUEST, detail)
        message = json_form.message_from_json(transaction_pb2.SignedTransaction, content)
        raw = assemble(message.body, message.signatures)
    check_size(len(raw))
    signed = signed_transactions.split(raw)
    body = read_message(transaction_pb2.TransactionBody, signed.body, newer=True)
    if len(signed.signatures) > RANGES["max_authors"][1]:
        raise LedgerError(Code.WRONG_SIGNATURE_COUNT, "no transaction may have so many")
    authors = signed_transactions.check(signed)
    # Without earlier deliveries: a refusal is the answer to this request, whatever others sent.
    parsed = SignedTransaction(transaction_id(signed.body), raw, body.expires_at_us, Deliveries())
    return parsed, authors, body.operations


async def _send(ledger: Ledger, transaction: SignedTransaction, wait: Wait) -> TransactionStatus:
    status = await writer_of(ledger).relay(transaction, wait, WAITING_S)
    stage = Stage.CERTIFIED if wait is Wait.CERTIFIED else Stage.COMMITTED
    return status if wait is Wait.NONE else TransactionStatus(transaction.id, stage, status.receipt)


def _disclosed(
    receipt: TransactionReceipt, reader: IdentityRecord, author: str
) -> TransactionReceipt:
    """Returns a receipt as the node would give it to the reader; the mirror is told more."""
    if reader.role in READ_ALL:
        return receipt
    return replace(
        receipt,
        detail=receipt.detail if sees_detail(reader, author) else None,
        firings=tuple(replace(firing, detail="") for firing in receipt.firings),
        approvals=tuple(replace(approval, detail="") for approval in receipt.approvals),
    )
