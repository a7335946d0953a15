"""`ledger.twins`: changes and reads twins."""

from collections.abc import AsyncGenerator, Iterable, Mapping
from datetime import datetime

from twinledger.client import operations, wire
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import Trace, Twin, TwinUpdate
from twinledger.client.sending.sender import Sender
from twinledger.client.wire import Value
from twinledger.queries.trace import Direction
from twinledger.v1 import twin_service_pb2

_PAGE_SIZE = 500


_DIRECTIONS = {
    Direction.DOWNSTREAM: twin_service_pb2.DIRECTION_DOWNSTREAM,
    Direction.UPSTREAM: twin_service_pb2.DIRECTION_UPSTREAM,
}


class Twins:
    """A ledger's twins, available as `ledger.twins`.

    Every change is a transaction of one operation. It returns the receipt once the change is in a
    block, and raises LedgerError otherwise: `Rejected` if it is in a block but had no effect,
    `OutcomeUnknown` if the deadline passed first.
    """

    def __init__(self, sender: Sender, reads: Reads) -> None:
        self._sender = sender
        self._reads = reads

    async def create(
        self,
        twin_id: str,
        *,
        model: str = "",
        set: Mapping[str, Value] | None = None,  # noqa: A002 - named like the change
        desired: Mapping[str, Value] | None = None,
        observed_at: datetime | int | None = None,
        timeout_seconds: float | None = None,
    ) -> TransactionReceipt:
        """Creates a twin with reported (`set`) and `desired` properties, each keyed by path."""
        changes = operations.changes_of(reported=set, desired=desired)
        operation = operations.create_twin(twin_id, changes, model=model, observed_at=observed_at)
        return await self._sender.commit(operation, timeout_seconds)

    async def update(
        self,
        twin_id: str,
        *,
        set: Mapping[str, Value] | None = None,  # noqa: A002 - named like the change
        delete: Iterable[str] = (),
        increment: Mapping[str, float] | None = None,
        desired: Mapping[str, Value] | None = None,
        expected_version: int | None = None,
        observed_at: datetime | int | None = None,
        timeout_seconds: float | None = None,
    ) -> TransactionReceipt:
        """Changes properties, by path, in the order: `delete`, `set`, `increment`, `desired`.

        With `expected_version` it fails with VERSION_MISMATCH unless the twin has that version.
        Anything else, such as deleting a desired property, goes through `operations.update_twin`
        and `ledger.submit`.
        """
        changes = operations.changes_of(set, desired, delete, increment)
        operation = operations.update_twin(
            twin_id, changes, expected_version=expected_version, observed_at=observed_at
        )
        return await self._sender.commit(operation, timeout_seconds)

    async def relate(
        self,
        source_id: str,
        name: str,
        target_id: str,
        *,
        expected_version: int | None = None,
        timeout_seconds: float | None = None,
    ) -> TransactionReceipt:
        """Adds the relationship `name` from one twin to another."""
        operation = operations.relate(source_id, name, target_id, expected_version=expected_version)
        return await self._sender.commit(operation, timeout_seconds)

    async def unrelate(
        self,
        source_id: str,
        name: str,
        target_id: str,
        *,
        expected_version: int | None = None,
        timeout_seconds: float | None = None,
    ) -> TransactionReceipt:
        """Removes a relationship."""
        operation = operations.unrelate(
            source_id, name, target_id, expected_version=expected_version
        )
        return await self._sender.commit(operation, timeout_seconds)

    async def retire(
        self,
        twin_id: str,
        *,
        successor: str = "",
        expected_version: int | None = None,
        timeout_seconds: float | None = None,
    ) -> TransactionReceipt:
        """Retires a twin; `successor` names the twin that replaces it."""
        operation = operations.retire_twin(
            twin_id, successor=successor, expected_version=expected_version
        )
        return await self._sender.commit(operation, timeout_seconds)

    async def get(self, twin_id: str, *, timeout_seconds: float | None = None) -> Twin:
        """Returns a twin, in a state no older than this client's last receipt.

        Parts that this identity may not read are omitted, and the twin is then `partial`.

        Raises:
            LedgerError: TWIN_NOT_FOUND.
        """
        return await self._reads.twin(twin_id, timeout_seconds)

    def list(
        self,
        *,
        prefix: str = "",
        owner: str = "",
        model: str = "",
        only_active: bool = False,
        after: str = "",
    ) -> AsyncGenerator[Twin, None]:
        """Yields twins in the order of their ids, without properties and relationships.

        Pages are fetched as needed, each at its own height. Each twin is proven, but the
        completeness of the list is not.
        """
        request = wire.request(
            twin_service_pb2.ListTwinsRequest,
            prefix=prefix,
            owner=owner,
            model=model,
            only_active=only_active,
            page_size=_PAGE_SIZE,
            after_id=after,
        )
        return self._reads.twins(request)

    def history(self, twin_id: str, *, after_version: int = 0) -> AsyncGenerator[TwinUpdate, None]:
        """Yields a twin's updates, oldest first, at least up to its version when called.

        Each update is proven, and so is that none is missing. An update that this identity may not
        read completely is `withheld`.

        Raises:
            LedgerError: TWIN_NOT_FOUND.
        """
        request = wire.request(
            twin_service_pb2.GetHistoryRequest,
            twin_id=twin_id,
            after_version=after_version,
            page_size=_PAGE_SIZE,
        )
        return self._reads.history(request)

    async def trace(
        self,
        twin_id: str,
        direction: Direction = Direction.DOWNSTREAM,
        *,
        max_depth: int = 10,
        names: Iterable[str] = (),
        max_twins: int = 10_000,
        timeout_seconds: float | None = None,
    ) -> Trace:
        """Returns the twins reachable over relationships, or only over those in `names`, if any.

        Each twin and relationship is proven; completeness and `truncated` are not.
        """
        request = wire.request(
            twin_service_pb2.TraceRequest,
            twin_id=twin_id,
            direction=_DIRECTIONS[direction],
            max_depth=max_depth,
            names=names,
            max_twins=max_twins,
        )
        return await self._reads.trace(request, timeout_seconds)
