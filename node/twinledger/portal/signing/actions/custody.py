"""The actions on custody: a hand-over, and the owner's report. Names are in the ledger's form."""

from twinledger.client import Ledger, Operation
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.reading import PlainReads
from twinledger.client.internal.writing import (
    HandOverRequest,
    prepare_hand_over,
    prepare_report,
    writer_of,
)
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.portal.signing.actions import Action, ask_approval
from twinledger.system.arguments.forms import Time


def hand_over(identity: IdentityName, request: HandOverRequest, photo: str = "") -> Action:
    """Offers a twin to another member. An owner that takes it over itself needs no approval.

    `identity` is the actor's, and `photo` the name of a file that the twin has.
    """

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        _, changes = await prepare_hand_over(writer_of(ledger), request, (), None)
        if photo:
            first = changes[0].hand_over
            first.photo, first.photo_version = photo, await _version(ledger, first.twin_id, photo)
        return changes

    if request.receiver == member_of(identity):
        return Action(build)
    return ask_approval(Action(build), request.note or "hand-over")


async def _version(ledger: Ledger, twin_id: str, name: str) -> int:
    twin = await PlainReads(session_of(ledger)).twin(twin_id, None)
    path = f"{FILE}/{name}"
    for content in twin.contents:
        if content.path == path and not content.erased:
            return content.number
    raise LedgerError(Code.CONTENT_NOT_FOUND, f"{path} of {twin_id}")


def report(twin_id: str, reason: str, *, lost: bool, at: Time | None = None) -> Action:
    """Records that a twin's custodian has `lost` it, or else does not answer."""

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        return [await prepare_report(writer_of(ledger), twin_id, reason, lost=lost, at=at)]

    return Action(build)
