"""Refuses a client of protocol 1 or 2 what it would misread under protocol 3.

Such a client knows only the samples in blocks. It would show a private series as empty, or its last
public sample as the latest. So it is refused a twin of which it may read a private series; the
twin's other series and single properties pass.

Call these checks only for a caller that `lacks_protocol_3`, and before those of `older_clients`.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from twinledger.consortium.governance.allowances import ALLOWANCE_USED, ALLOWANCES_KEY
from twinledger.execution.transaction import Transaction
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import TwinId
from twinledger.ledger.receipt import EventKind, Receipt
from twinledger.ledger.state import SortedState
from twinledger.ledger.transaction import operation_messages
from twinledger.ledger.wire import read_message
from twinledger.node.calls.readers import check_read
from twinledger.node.ordering.watchers import Watcher
from twinledger.node.services.older_clients import refusal
from twinledger.proofs import claims
from twinledger.storage.chain.reader import ChainReader
from twinledger.twins.operations.registry import KINDS
from twinledger.twins.private.bindings import PRIVATE_TWINS, private_series_key
from twinledger.twins.series.corrections import CORRECTIONS
from twinledger.twins.series.totals import TOTALS
from twinledger.twins.visibility import Visibility
from twinledger.v1 import block_pb2, operation_pb2, transaction_pb2
from twinledger.v1.mirror_service_pb2 import BlockPart

VERSION: Final = 3
_SERIES: Final = "telemetry/"
_FIRST_RECORDS: Final = (b"private", ALLOWANCES_KEY)
"""A state without a key that begins so has nothing of protocol 3."""
_NEW_STATE: Final = (
    *_FIRST_RECORDS,
    ALLOWANCE_USED,
    b"twin-number/",
    b"collection",
    b"former-",
    b"unseen/",
)
_NEW_EVENTS: Final = frozenset(
    [*EventKind][[*EventKind].index(EventKind.SERIES_BOUND) :]  # they stand last
)
_ADVICE: Final = "upgrade this client if it is in Python, and else use REST"
_KNOWN_CODES: Final = {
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
    if protocol < VERSION and receipt.code == Code.SERIES_IS_PRIVATE:
        error = known_error(LedgerError(Code.SERIES_IS_PRIVATE, receipt.detail), protocol)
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


def check_twin(visibility: Visibility[ChainReader], twin_id: str) -> None:
    """Refuses a twin of which the caller may read a private series."""
    prefix = private_series_key(twin_id, "")
    for key, _ in visibility.state.scan(prefix):
        check_series(visibility, twin_id, key.removeprefix(prefix).decode())


def check_watch(visibility: Visibility[ChainReader], watcher: Watcher) -> None:
    """Ends a watch that would miss the samples of a segment which its caller may read."""
    for twin_id in watcher.twin_ids:
        check_twin(visibility, twin_id)
    if watcher.prefix or not watcher.twin_ids:
        for key, _ in visibility.state.scan(PRIVATE_TWINS + watcher.prefix.encode()):
            check_twin(visibility, key.removeprefix(PRIVATE_TWINS).decode())


def check_series(visibility: Visibility[ChainReader], twin_id: str, series: str) -> None:
    """Refuses a private series, unless it is hidden from the caller."""
    is_private = visibility.state.get(private_series_key(twin_id, series)) is not None
    if is_private and visibility.reads_series(TwinId(twin_id), series):
        raise series_refusal(f"{series} of {twin_id} is a private series")


def series_refusal(reason: str) -> LedgerError:
    """Returns the error for a read of a private series, under a code that the client knows."""
    detail = f"{reason}, which needs protocol {VERSION}. The node is fine: {_ADVICE}"
    return LedgerError(Code.PROTOCOL_UNKNOWN, detail)


def check_operation(operation: operation_pb2.Operation) -> None:
    """Refuses a new operation."""
    field = operation.WhichOneof("kind")
    protocol = KINDS[field].protocol if field else None
    if field and protocol and protocol(getattr(operation, field)) >= VERSION:
        raise refusal(f"the answer holds the operation {field}", VERSION)


def check_transactions(transactions: Iterable[bytes]) -> None:
    """Refuses serialized transactions with a new operation."""
    for raw in transactions:
        body = b""
        with suppress(LedgerError):  # a block may hold a malformed one, which every client skips
            body = read_message(transaction_pb2.SignedTransaction, raw).body
        _check_body(body)


def _check_body(body: bytes) -> None:
    check_read(0)
    operations = list[operation_pb2.Operation]()
    with suppress(LedgerError):
        operations += operation_messages(body)
    for operation in operations:
        check_operation(operation)


def check_events(events: Iterable[Any]) -> None:
    """Refuses a new kind of event. An approval's last answer has those of its operations."""
    for event in events:
        if event.kind in _NEW_EVENTS:
            raise refusal(f"the answer holds the event {event.kind}", VERSION)


def check_mirror(state: SortedState, parts: Iterable[BlockPart] = ()) -> None:
    """Refuses a mirror once the ledger uses something new: it must understand all of it."""
    if any(next(state.scan(prefix), None) for prefix in _FIRST_RECORDS):
        raise refusal("this ledger has private series or allowances", VERSION)
    for part in parts:
        check_transactions(part.body.transactions)
        _check_keys(each.key for each in part.changes.records)


def check_request(visibility: Visibility[ChainReader], kind: str, request: Any) -> None:
    """Refuses a question whose proof would be true, and would leave out a private series."""
    if kind in ("twin", "history", "updates", "silence"):
        check_twin(visibility, request.twin_id)
    elif kind == "property":
        _check_leaves(visibility, request.twin_id, [request.key])
    elif kind == "parts":
        for part in request.twins:
            _check_leaves(visibility, part.twin_id, part.keys)


def check_claim(visibility: Visibility[ChainReader], claim: claims.Claim) -> None:
    """Refuses a claim that holds something new, or the public totals of a private series."""
    match claim:
        case claims.StateClaim():
            _check_keys(each.key for each in claim.values)
            for each in claim.values:
                if each.key.startswith((TOTALS, CORRECTIONS)):
                    name = each.key.decode(errors="replace").partition("/")[2].partition("/#")[0]
                    twin_id, _, rest = name.partition("/")
                    check_series(visibility, twin_id, rest.rpartition("/")[0])
        case claims.HistoryClaim():
            for transaction in claim.transactions:
                _check_body(transaction.body)
        case claims.TransactionClaim():
            check_outcomes([claim.transaction], [claim.receipt])
        case claims.BlockClaim():
            check_outcomes(claim.transactions, claim.receipts)
        case claims.TransactionsClaim():
            proven = [it for block in claim.blocks for it in block.transactions]
            check_outcomes((it.transaction for it in proven), (it.receipt for it in proven))


def check_outcomes(transactions: Iterable[bytes], receipts: Iterable[bytes]) -> None:
    """Refuses serialized transactions and receipts with something new."""
    check_transactions(transactions)
    for raw in receipts:
        check_events(Receipt.decode(raw).events)


def _check_leaves(visibility: Visibility[ChainReader], twin_id: str, keys: Iterable[str]) -> None:
    for key in keys:
        if (path := key.removeprefix("private/")).startswith(_SERIES):
            check_series(visibility, twin_id, path.removeprefix(_SERIES))


def _check_keys(keys: Iterable[bytes]) -> None:
    if any(key.startswith(_NEW_STATE) for key in keys):
        raise refusal("the answer holds a new kind of record", VERSION)
