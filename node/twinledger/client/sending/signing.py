"""Builds transactions and signs them, several with one signature where that is possible.

A `Draft` is a body that is not signed yet. Drafts of the same authors that wait at the same moment
are signed as a group (``ledger.trees.signed_group``), which spares every node all checks but one.
No draft waits for others to come.
"""

import asyncio
import os
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias

from twinledger.client.connection.ledger_time import LedgerTime
from twinledger.client.connection.slow_keys import in_thread, is_slow
from twinledger.client.operations import Operation
from twinledger.client.sending.guards import check_operations
from twinledger.client.sending.transactions import Deliveries, SignedTransaction
from twinledger.core.ledger import names
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import SUITE_ED25519
from twinledger.core.ledger.limits import RANGES
from twinledger.core.ledger.transaction import (
    SALT_SIZE,
    Author,
    TransactionId,
    assemble,
    build_body,
    signature,
    transaction_id,
)
from twinledger.core.ledger.trees.signed_group import (
    SIGNATURE_BYTES_MAX,
    TRANSACTIONS_MAX,
    sign_group,
)
from twinledger.core.twins.operations.exposure import PUBLIC_SALT
from twinledger.system.arguments.checking import checked
from twinledger.system.consent import consenting, current_consent
from twinledger.system.credentials.identity import Identity

if TYPE_CHECKING:
    from twinledger.core.twins.operations import registry
else:
    registry = deferred("twinledger.core.twins.operations.registry")

_GROUPED_BYTES_MAX: Final = RANGES["max_transaction_bytes"][0]
"""A larger transaction is signed alone, because a path might take it over a consortium's limit."""
_FRAMING_BYTES: Final = 4
"""The most that protobuf adds to the body and to each signature of such a transaction."""


class Draft:
    """A transaction that is complete but for its signatures."""

    __slots__ = ("authors", "body", "expires_at_us", "id", "may_end_keys")

    def __init__(
        self,
        chain_id: bytes,
        authors: Sequence[Identity],
        operations: Sequence[Operation],
        expires_at_us: int,
    ) -> None:
        """Builds the body.

        Args:
            chain_id: The id of its chain, 32 bytes.
            authors: The signers, in order; the first one's member owns any twin that is created.
            operations: The operations, which are executed in order, all or none.
            expires_at_us: The last block time at which it may be executed.

        Raises:
            LedgerError: NO_OPERATIONS, or BAD_REQUEST without an author.
        """
        if not operations:
            raise LedgerError(Code.NO_OPERATIONS)
        if not authors:
            detail = "nobody signs: connect with an identity, or name one"
            raise LedgerError(Code.BAD_REQUEST, detail)
        named = [Author(names.IdentityName(a.name), a.public_key, SUITE_ED25519) for a in authors]
        salt = os.urandom(SALT_SIZE)
        if current_consent().public:
            salt = PUBLIC_SALT + salt[len(PUBLIC_SALT) :]
        self.body: bytes = build_body(chain_id, named, operations, expires_at_us, salt)
        self.id: TransactionId = transaction_id(self.body)
        self.authors: Sequence[Identity] = authors
        self.expires_at_us: int = expires_at_us
        self.may_end_keys: bool = any(map(_may_end_keys, operations))

    @property
    def has_room_for_paths(self) -> bool:
        """Whether it fits every consortium's limit with the longest signatures."""
        signatures = len(self.authors) * (SIGNATURE_BYTES_MAX + _FRAMING_BYTES)
        return _FRAMING_BYTES + len(self.body) + signatures <= _GROUPED_BYTES_MAX

    def signed(self) -> SignedTransaction:
        """Signs it alone."""
        return self.with_signatures([signature(self.body, author.key) for author in self.authors])

    def with_signatures(self, signatures: Sequence[bytes]) -> SignedTransaction:
        """Returns the transaction with its authors' signatures, in order."""
        raw = assemble(self.body, signatures)
        deliveries = Deliveries(0, self.may_end_keys)
        return SignedTransaction(self.id, raw, self.expires_at_us, deliveries)


def _may_end_keys(operation: Operation) -> bool:
    """Answers for the most common operation without loading all kinds."""
    return not operation.HasField("update_twin") and registry.may_end_keys(operation)


def sign_transaction(
    chain_id: bytes,
    authors: Sequence[Identity],
    operations: Sequence[Operation],
    expires_at_us: int,
) -> SignedTransaction:
    """Builds a transaction and signs it alone. Arguments and errors are those of `Draft`."""
    return Draft(chain_id, authors, operations, expires_at_us).signed()


@checked
def sign_offline(
    chain_id: bytes, authors: Sequence[Identity], *operations: Operation, public: bool = False
) -> SignedTransaction:
    """Signs a transaction without a connection, for `Ledger.send` or a mirror's REST API.

    It expires after 300 s by this machine's clock. No node is asked, so the operations are signed
    as they are. `public` is as in `Ledger.submit`.
    """
    clock = LedgerTime()
    with consenting(public):
        check_operations(operations, clock.now_us)
        return sign_transaction(chain_id, authors, operations, clock.expiry_us())


def sign_together(items: Sequence[Draft | SignedTransaction]) -> list[SignedTransaction]:
    """Returns the items in their order, with the drafts signed in as few groups as possible."""
    signed: dict[Draft, SignedTransaction] = {}
    for group in _groups([item for item in items if isinstance(item, Draft)]):
        signed.update(zip(group, _sign(group), strict=True))
    return [signed[item] if isinstance(item, Draft) else item for item in items]


async def signed_together(items: Sequence[Draft | SignedTransaction]) -> list[SignedTransaction]:
    """Like `sign_together`, but a slow key does not hold up the event loop."""
    if any(is_slow(author) for item in items if isinstance(item, Draft) for author in item.authors):
        return await in_thread(partial(sign_together, items))
    return sign_together(items)


def _groups(drafts: Sequence[Draft]) -> list[list[Draft]]:
    """Splits drafts into groups that each have the same authors and fit one tree."""
    alike: dict[object, list[Draft]] = {}
    for draft in drafts:
        # By `id`, because a key that is kept elsewhere need not be hashable.
        authors = tuple(map(id, draft.authors)) if draft.has_room_for_paths else draft
        alike.setdefault(authors, []).append(draft)
    return [
        group[start : start + TRANSACTIONS_MAX]
        for group in alike.values()
        for start in range(0, len(group), TRANSACTIONS_MAX)
    ]


def _sign(group: Sequence[Draft]) -> list[SignedTransaction]:
    if len(group) == 1:
        return [group[0].signed()]
    ids = [draft.id for draft in group]
    by_author = [sign_group(ids, author.key) for author in group[0].authors]
    return list(map(Draft.with_signatures, group, zip(*by_author, strict=True), strict=False))


_Waiting: TypeAlias = "dict[Draft, asyncio.Future[SignedTransaction]]"


class SigningQueue:
    """Signs together the drafts that tasks hand in during one turn of the event loop.

    A slow key signs in a thread. The drafts that come meanwhile wait, so that all keep their order.
    """

    def __init__(self) -> None:
        self._waiting: _Waiting = {}
        self._slow: asyncio.Task[None] | None = None

    def signed(self, draft: Draft) -> "asyncio.Future[SignedTransaction]":
        """Returns the future of the signed transaction. If it is cancelled, nothing is signed."""
        loop = asyncio.get_running_loop()
        if not self._waiting and self._slow is None:
            loop.call_soon(self._sign_waiting)
        future = self._waiting[draft] = loop.create_future()
        return future

    def _sign_waiting(self) -> None:
        if any(is_slow(author) for draft in self._waiting for author in draft.authors):
            self._slow = asyncio.create_task(self._sign_slowly())
            return
        for group in self._take():
            _settle(group, partial(_sign, [*group]))

    async def _sign_slowly(self) -> None:
        try:
            while self._waiting:
                for group in self._take():
                    if drafts := {
                        draft: future for draft, future in group.items() if not future.done()
                    }:
                        signing = in_thread(partial(_sign, [*drafts]))
                        try:
                            await asyncio.wait([signing])
                        finally:
                            signing.cancel()  # the loop is being closed, unless it is done
                        _settle(drafts, signing.result)
        finally:
            self._slow = None

    def _take(self) -> list[_Waiting]:
        waiting = self._waiting
        self._waiting = {}
        groups = _groups([draft for draft, future in waiting.items() if not future.done()])
        return [{draft: waiting[draft] for draft in group} for group in groups]


def _settle(group: _Waiting, signed: Callable[[], list[SignedTransaction]]) -> None:
    try:
        transactions = signed()
    except Exception as error:  # noqa: BLE001 - a key that is kept elsewhere may fail
        for future in group.values():
            if not future.done():
                future.set_exception(error)
    else:
        for future, transaction in zip(group.values(), transactions, strict=True):
            if not future.done():
                future.set_result(transaction)
