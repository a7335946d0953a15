"""Keeps from a client of protocol 1 or 2 what it would misread under protocol 3.

Such a client knows only the samples in blocks. It would show a private series as empty, or its last
public sample as the latest. So a question about that series, or for a proof of its whole twin, is
refused. Elsewhere the series is hidden as by an access rule: its twin is `partial`, and its updates
are `withheld`. Many writes read the twin first, and must not fail.

A caller that `knows_custody`, as the Go and TypeScript clients do, is not kept from custody's
operations, events and records. `before_custody` has the access rules that name the custodian.

Call these only for a caller that `lacks_protocol_3`, and before the checks of `older_clients`.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from itertools import chain
from typing import Any, Final, cast

from twinledger.core.consortium.governance.allowances import ALLOWANCE_USED, ALLOWANCES_KEY
from twinledger.core.consortium.governance.changes import ReleaseSignOffs
from twinledger.core.consortium.governance.proposals import PROPOSALS, Proposal
from twinledger.core.consortium.storing import RELEASED
from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.ledger.state import SortedState
from twinledger.core.ledger.transaction import operation_messages
from twinledger.core.ledger.wire import optional, read_message
from twinledger.core.proofs import claims
from twinledger.core.proofs.building.permitted_claims import PermittedClaims
from twinledger.core.proofs.building.reads import parts_claim
from twinledger.core.proofs.visibility import ProofVisibility
from twinledger.core.twins import tallies
from twinledger.core.twins.approvals import ApprovalRecord, ApprovalStatus
from twinledger.core.twins.content.records import Content, content_key, split_content_key
from twinledger.core.twins.custody import CUSTODY_TALLY
from twinledger.core.twins.operations.registry import KINDS
from twinledger.core.twins.operations.series_exposure import with_asked
from twinledger.core.twins.private import bindings
from twinledger.core.twins.private.keys import key_range, split_key
from twinledger.core.twins.rules import progress
from twinledger.core.twins.rules.protection import contract_in
from twinledger.core.twins.rules.records import VERSIONS, VersionRecord
from twinledger.core.twins.series.corrections import CORRECTIONS
from twinledger.core.twins.series.totals import TOTALS
from twinledger.core.twins.visibility import Visibility
from twinledger.server.calls.readers import check_read
from twinledger.server.ordering.watchers import Watcher
from twinledger.server.services import before_custody
from twinledger.server.services.older_clients import refusal
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import block_pb2, operation_pb2, transaction_pb2
from twinledger.v1.consortium_service_pb2 import PreviewApprovalResponse
from twinledger.v1.ledger_service_pb2 import SimulateResponse
from twinledger.v1.mirror_service_pb2 import BlockPart
from twinledger.v1.twin_service_pb2 import Origin, Twin, TwinUpdate

VERSION: Final = 3
_SERIES: Final = "telemetry/"
_OF_SERIES: Final = ("record", "correct_samples", "bind_series", "unshare_series", "erase_series")
_FIRST_RECORDS: Final = (b"private", CUSTODY_TALLY, ALLOWANCES_KEY)
"""A state without a key that begins so has nothing of protocol 3."""
_NEW_STATE: Final = (
    *_FIRST_RECORDS,
    ALLOWANCE_USED,
    RELEASED,
    b"twin-number/",
    b"collection",
    b"former-",
    b"unseen/",
    progress.SKIPPED,
)
_NEW_EVENTS: Final = frozenset(
    [*EventKind][[*EventKind].index(EventKind.SERIES_BOUND) :]  # they stand last
)
_CUSTODY_EVENTS: Final = (EventKind.TWIN_HANDED_OVER, EventKind.CUSTODY_REPORTED)
_OF_CUSTODY: Final = frozenset(
    {"hand_over", "report_custody", "approve", "transfer_twin", "accept_rule"}
    | {"put_access_rule", "delete_access_rule", "put_fleet_rule", "delete_fleet_rule"}
)
"""The operations of which a caller that knows custody understands every field."""
_ADVICE: Final = "upgrade this client if it is in Python, and else use REST"
_KNOWN_CODES: Final = {
    Code.WRITES_NOT_GRANTED: (
        Code.RULES_NOT_AGREED,
        "this must grant the rule's writes, which a client of release 1.1.0 cannot say",
    ),
    Code.ALLOWANCE_USED: (Code.RATE_LIMITED, "its daily allowance is used"),
    Code.SERIES_IS_PRIVATE: (
        Code.PROPERTY_IS_PRIVATE,
        f"a private series takes no public samples, whatever the options; {_ADVICE}",
    ),
}


def known_error(error: LedgerError, protocol: int) -> LedgerError:
    """Returns a transaction's refusal under a code that a client of this version knows.

    After an unknown code it could not rule out an effect, and would try the other members' nodes.
    """
    if protocol >= VERSION or error.code not in _KNOWN_CODES:
        return error
    code, words = _KNOWN_CODES[error.code]
    return LedgerError(code, f"{words}: {error.detail}", error.retry_after_us)


def use_known_code(receipt: block_pb2.Receipt, protocol: int) -> None:
    """Does the same to a rejection, whose code no hash covers."""
    if protocol < VERSION and receipt.code in _KNOWN_CODES:
        error = known_error(LedgerError(Code(receipt.code), receipt.detail), protocol)
        receipt.code, receipt.detail = error.code, error.detail


def refuse_first_edition(transaction: Transaction) -> LedgerError | None:
    """Returns the refusal of a rule that release 1.1.0 may have given the wrong edition.

    It does so between the last block before protocol 3 and the first one under it.
    """
    for each in transaction.operations:
        if each.kind is KINDS["add_rule"] and each.protocol == 1:
            return LedgerError(
                Code.PROTOCOL_UNKNOWN,
                "until protocol 3 has had a block, this client takes a rule for one of edition 1."
                ' The node is fine: add the line "edition 2", or try again after any other write',
            )
    return None


def erased_paths(transaction: Transaction) -> dict[TwinId, set[str]]:
    """Returns the private properties and files that a transaction erases, or asks to erase."""
    paths = dict[TwinId, set[str]]()
    for _, each in with_asked(transaction.operations):
        if each.kind is KINDS["erase_content"]:
            paths.setdefault(each.value.twin_id, set()).add(each.value.path)
    return paths


def check_erasure(visibility: Visibility[ChainReader], erased: dict[TwinId, set[str]]) -> None:
    """Refuses to erase the last content that the caller sees of a twin, while a series remains.

    That is how an older client erases everything, and it would report success.
    """
    state, member = visibility.state, visibility.reader.member
    for twin_id, paths in erased.items():
        remaining = (
            each.name
            for each in bindings.private_series_of(state, twin_id)
            if any(not it.erased and (not it.sold or it.owner == member) for it in each.bindings)
            and visibility.reads_series(twin_id, each.name)
        )
        if (series := next(remaining, "")) and _readable_content(visibility, twin_id) <= paths:
            raise _series_refusal(f"erasing all of {twin_id} includes the private series {series}")


def _readable_content(visibility: Visibility[ChainReader], twin_id: TwinId) -> set[str]:
    records = visibility.state.scan(content_key(twin_id, ""))
    contents = (Content.decode(*split_content_key(key), raw) for key, raw in records)
    return {it.path for it in contents if not it.erased and visibility.reads(twin_id, it.path)}


def hide_series(twin: Twin) -> None:
    """Removes a twin's private series, with their last public samples."""
    if private := {each.name for each in twin.private_series}:
        public = [each for each in twin.series if each.name not in private]
        twin.ClearField("private_series")
        twin.ClearField("series")
        twin.MergeFrom(Twin(series=public, partial=True))


def use_known_simulation(simulation: SimulateResponse, protocol: int) -> None:
    """Does the same to the twins of a simulation, and gives its receipt a known code."""
    use_known_code(simulation.receipt, protocol)
    for twin in (*simulation.before, *simulation.after):
        hide_series(twin)


def use_known_preview(
    preview: PreviewApprovalResponse, protocol: int, knows_custody: bool = False
) -> None:
    """Has the preview of new operations fail, so that they are listed but not approved unread."""
    use_known_simulation(preview.simulation, protocol)
    raw = preview.approval.record
    if raw and (approval := ApprovalRecord.decode(0, raw)).status is ApprovalStatus.OPEN:
        try:
            for operation in approval.messages():
                _check_operation(operation, knows_custody)
        except LedgerError as error:
            receipt = block_pb2.Receipt(
                height=preview.height + 1, outcome="REJECTED", code=error.code, detail=error.detail
            )
            preview.simulation.CopyFrom(SimulateResponse(receipt=receipt))


class _PublicSeries(Visibility[ChainReader]):
    """Shows only the samples of public series, among those that the caller may read."""

    whole = False

    def reads(self, twin_id: TwinId, path: str) -> bool:
        return not tallies.private_mark(self.state, twin_id, path.removeprefix(_SERIES))


def known_update(visibility: Visibility[ChainReader], update: TwinUpdate) -> TwinUpdate:
    """Withholds all that concerns private series from an update that the caller may read."""
    if update.operation.WhichOneof("kind") not in _OF_SERIES:
        return update
    return _PublicSeries(visibility.state, visibility.reader, visibility.time_us).update(update)


def known_notice(
    visibility: Visibility[ChainReader], watcher: Watcher, notice: TwinUpdate
) -> TwinUpdate | None:
    """Returns a withheld update of the first watched twin that a segment may have samples of."""
    state, root = visibility.state, notice.operation.commit_segment.root
    first, last = (split_key(key).twin for key in key_range(root))
    numbers: Iterable[int] = range(first, last + 1)
    if watcher.twin_ids and not watcher.prefix:
        twins = (bindings.find_private_twin(state, each) for each in watcher.twin_ids)
        numbers = sorted(it.number for it in twins if it and first <= it.number <= last)
    for twin_id in (bindings.find_numbered_twin(state, each) for each in numbers):
        if twin_id and watcher.wants(twin_id) and _readable_series(visibility, twin_id):
            origin = Origin(cursor=notice.origin.cursor, block_time_us=notice.origin.block_time_us)
            return TwinUpdate(twin_id=twin_id, origin=origin, withheld=True)
    return None


def _readable_series(visibility: Visibility[ChainReader], twin_id: TwinId) -> str:
    """Returns a private series of a twin that the caller may read; empty if there is none."""
    twin = bindings.find_private_twin(visibility.state, twin_id)
    names = twin.series if twin else ()
    return next((each for each in names if visibility.reads_series(twin_id, each)), "")


def check_series(visibility: Visibility[ChainReader], twin_id: str, series: str) -> None:
    """Refuses a private series, unless it is hidden from the caller."""
    is_private = tallies.is_private_series(visibility.state, twin_id, series)
    if is_private and visibility.reads_series(TwinId(twin_id), series):
        raise _series_refusal(f"{series} of {twin_id} is a private series")


def _series_refusal(reason: str) -> LedgerError:
    """Returns the error for a read of a private series, under a code that the client knows."""
    detail = f"{reason}, which needs protocol {VERSION}. The node is fine: {_ADVICE}"
    return LedgerError(Code.PROTOCOL_UNKNOWN, detail)


def _check_operation(operation: operation_pb2.Operation, knows_custody: bool) -> None:
    """Refuses a new operation."""
    field = operation.WhichOneof("kind")
    protocol = KINDS[field].protocol if field else None
    if knows_custody and field in (*_OF_CUSTODY, "ask_approval"):
        for each in operation.ask_approval.operations:
            _check_operation(each, knows_custody)
    elif field and protocol and protocol(getattr(operation, field)) >= VERSION:
        raise refusal(f"the answer holds the operation {field}", VERSION)


def check_transactions(transactions: Iterable[bytes], knows_custody: bool = False) -> None:
    """Refuses serialized transactions with a new operation."""
    for raw in transactions:
        body = b""
        with suppress(LedgerError):  # a block may hold a malformed one, which every client skips
            body = read_message(transaction_pb2.SignedTransaction, raw).body
        _check_body(body, knows_custody)


def _check_body(body: bytes, knows_custody: bool) -> None:
    check_read(0)
    operations = list[operation_pb2.Operation]()
    with suppress(LedgerError):
        operations += operation_messages(body)
    for operation in operations:
        _check_operation(operation, knows_custody)


def check_events(events: Iterable[Any], knows_custody: bool = False) -> None:
    """Refuses a new kind of event. An approval's last answer has those of its operations."""
    for event in events:
        if event.kind in _NEW_EVENTS and not (knows_custody and event.kind in _CUSTODY_EVENTS):
            raise refusal(f"the answer holds the event {event.kind}", VERSION)


def check_mirror(state: SortedState, parts: Iterable[BlockPart] = ()) -> None:
    """Refuses a mirror once the ledger uses something new: it must understand all of it."""
    if any(next(state.scan(prefix), None) for prefix in _FIRST_RECORDS):
        raise refusal("this ledger has private series, custody or allowances", VERSION)
    for part in parts:
        check_transactions(part.body.transactions)
        _check_keys(each.key for each in part.changes.records)
        for each in part.changes.records:
            check_rule_record(each.key, each.value)


def check_snapshot(state: SortedState) -> None:
    """Does the same for a mirror that starts from the state, and so sees no rule being added."""
    check_mirror(state)
    before_custody.check_snapshot(state)
    _check_keys(key for key, _ in state.scan(progress.SKIPPED))
    for key, raw in chain(*map(state.scan, (VERSIONS, progress.WATCHES, PROPOSALS))):
        check_rule_record(key, raw)


def check_rule_record(key: bytes, raw: bytes | None) -> None:
    """Refuses a rule's memory with a debt, and a rule or a proposal that would be misread."""
    if raw and key.startswith(progress.WATCHES) and progress.has_debt(raw):
        raise refusal("a rule has left out an action for old samples", VERSION)
    if raw and key.startswith(VERSIONS) and b"in_total" in raw:  # decoding them all is slow
        second = VersionRecord.decode(raw).definition.second
        if second is not None and second.in_total:
            name = key.removeprefix(VERSIONS).decode()
            raise refusal(f'the rule {name} says "in total"', VERSION)
    if raw and key.startswith(VERSIONS) and contract_in("", raw):
        name = key.removeprefix(VERSIONS).decode()
        raise refusal(f'the rule {name} says "protects" or "writes without a grant"', VERSION)
    proposal = Proposal.decode(0, raw) if raw and key.startswith(PROPOSALS) else None
    if proposal and isinstance(proposal.change, ReleaseSignOffs):
        raise refusal("a proposal releases sign-offs", VERSION)


class _KnownTransactions(ProofVisibility):
    """Leaves the transactions with something new out of a proof, like hidden ones."""

    def __init__(self, of: ProofVisibility, knows_custody: bool) -> None:
        super().__init__(of.visibility, of.block_at)
        self._recent_block = lru_cache(1)(of.block_at)
        self._knows_custody = knows_custody

    def shows_transaction(self, height: int, index: int) -> bool:
        with suppress_codes(Code.PROTOCOL_UNKNOWN):
            block, one = self._recent_block(height), slice(index, index + 1)
            check_outcomes(block.transactions[one], block.receipts[one], self._knows_custody)
            return super().shows_transaction(height, index)
        return False


def known_claim(
    permitted: PermittedClaims, kind: str, request: Any, knows_custody: bool = False
) -> claims.Claim:
    """Returns a claim without anything new, or refuses it. A history or a watch goes on."""
    if kind in ("updates", "block_transactions"):
        with suppress_codes(Code.PROTOCOL_UNKNOWN):
            return _checked_claim(permitted, kind, request, knows_custody)
        known = _KnownTransactions(permitted.visibility, knows_custody)
        permitted = replace(permitted, visibility=known)
    return _checked_claim(permitted, kind, request, knows_custody)


def _checked_claim(
    permitted: PermittedClaims, kind: str, request: Any, knows_custody: bool
) -> claims.Claim:
    visibility = cast("Visibility[ChainReader]", permitted.visibility.visibility)
    try:
        claim = permitted.claim(kind, request)
    except LedgerError as error:
        if error.code is Code.SERIES_IS_PRIVATE:
            raise _series_refusal(error.detail) from None
        raise
    if kind == "twin" and request.readable:
        return _without_series(permitted, request, claim)
    _check_request(visibility, kind, request)
    _check_claim(visibility, claim, knows_custody)
    return claim


def _without_series(permitted: PermittedClaims, request: Any, claim: Any) -> claims.Claim:
    is_whole = isinstance(claim, claims.TwinClaim)
    leaves = claim.leaves if is_whole else [each.leaf for each in claim.twins[0].leaves]
    keys, prefix = {each.key for each in leaves}, bindings.PRIVATE_SERIES
    public = [key for key in keys if not key.startswith(prefix) and prefix + key not in keys]
    if len(public) == len(keys):
        return cast("claims.Claim", claim)
    return parts_claim(permitted.builder, {request.twin_id: public}, optional(request, "height"))


def _check_request(visibility: Visibility[ChainReader], kind: str, request: Any) -> None:
    """Refuses a question whose proof would be true, and would leave out a private series."""
    if kind in ("twin", "history", "silence"):
        check_series(visibility, request.twin_id, _readable_series(visibility, request.twin_id))
    elif kind == "property":
        _check_leaves(visibility, request.twin_id, [request.key])
    elif kind == "parts":
        for part in request.twins:
            _check_leaves(visibility, part.twin_id, part.keys)


def _check_claim(
    visibility: Visibility[ChainReader], claim: claims.Claim, knows_custody: bool
) -> None:
    """Refuses a claim that holds something new, or the public totals of a private series."""
    match claim:
        case claims.StateClaim():
            values = {each.key: each.value for each in claim.values}
            _check_keys(it for it in values if not (knows_custody and it.startswith(CUSTODY_TALLY)))
            if not knows_custody:
                before_custody.check_proven_access(visibility, values)
            for each in claim.values:
                check_rule_record(each.key, each.value)
                if each.key.startswith((TOTALS, CORRECTIONS)):
                    name = each.key.decode(errors="replace").partition("/")[2].partition("/#")[0]
                    twin_id, _, rest = name.partition("/")
                    check_series(visibility, twin_id, rest.rpartition("/")[0])
        case claims.HistoryClaim():
            for transaction in claim.transactions:
                _check_body(transaction.body, knows_custody)
        case claims.TransactionClaim():
            check_outcomes([claim.transaction], [claim.receipt], knows_custody)
        case claims.BlockClaim():
            check_outcomes(claim.transactions, claim.receipts, knows_custody)
        case claims.TransactionsClaim():
            proven = [it for block in claim.blocks for it in block.transactions]
            receipts = (it.receipt for it in proven)
            check_outcomes((it.transaction for it in proven), receipts, knows_custody)


def check_outcomes(
    transactions: Iterable[bytes], receipts: Iterable[bytes], knows_custody: bool = False
) -> None:
    """Refuses serialized transactions and receipts with something new."""
    check_transactions(transactions, knows_custody)
    for raw in receipts:
        check_events(Receipt.decode(raw).events, knows_custody)


def _check_leaves(visibility: Visibility[ChainReader], twin_id: str, keys: Iterable[str]) -> None:
    for key in keys:
        if (path := key.removeprefix("private/")).startswith(_SERIES):
            check_series(visibility, twin_id, path.removeprefix(_SERIES))


def _check_keys(keys: Iterable[bytes]) -> None:
    if any(key.startswith(_NEW_STATE) for key in keys):
        raise refusal("the answer holds a new kind of record", VERSION)
