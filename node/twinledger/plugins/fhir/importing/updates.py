"""Stores private values and files, unless their twin has changed since it was compared.

So of two imports at once, one stops before it overwrites the other's key or resources.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.format_planner import Client
from twinledger.client import operations
from twinledger.client.content.opening import Opener
from twinledger.client.content.staging import Source, Stager, StagingOptions, value_sources
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import Twin
from twinledger.client.sending.packing import Cost, Room
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import member_of
from twinledger.plugins.fhir.stored.dossiers import KEY_LABEL, RESULTS, Dossier
from twinledger.plugins.fhir.stored.logs import Log
from twinledger.plugins.fhir.stored.register import KEY, Register


class Update(NamedTuple):
    """The private values and files that one twin gets.

    `twin` is None if it is yet to be made. `readers` are for its values, and for a new log.
    """

    twin_id: str
    twin: Twin | None
    values: Mapping[str, Any]
    logs: Sequence[Log]
    readers: tuple[str, ...]
    copies: int = 0

    @property
    def file_count(self) -> int:
        """The number of its files."""
        return sum(log.change_count for log in self.logs)


async def send_register(
    client: Client, delivery: Delivery, register: Register, timeout_seconds: float | None
) -> None:
    """Stores a new key, and what the index has gained."""
    if member_of(client.writer.sender.signer().identity) != register.member:
        raise LedgerError(Code.BAD_REQUEST, "the plan has the pseudonyms of another member")
    if register.twin is None:
        creation = operations.create_twin(register.twin_id, model=KEY_LABEL)
        delivery.note_recorded("twins", 1, [await client.writer.commit(creation, timeout_seconds)])
    values = {KEY: register.key} if register.is_new else {}
    update = Update(register.twin_id, register.twin, values, [register.log], register.readers)
    if values or update.file_count:
        await send_update(client, delivery, update, timeout_seconds)


async def send_update(
    client: Client, delivery: Delivery, update: Update, timeout_seconds: float | None
) -> None:
    """Stores the values and then the files, so that a stored resource always has its values."""
    limits, twin_id = client.session.limits, update.twin_id
    sources = defaultdict[tuple[str, ...], list[Source]](list)
    if update.values:
        changes = operations.update_twin(twin_id, set=update.values).update_twin.changes
        # In the order of the files, the ledger would show which series are of the same test.
        sources[update.readers] = sorted(
            value_sources(changes, limits), key=lambda source: source.path
        )
    for log in (log for log in update.logs if log.added):
        sources[log.readers or update.readers] += log.sources()
    stager = Stager(client.writer, Opener(client.session))
    puts = list[Operation]()
    for readers, own in sources.items():
        puts += await stager.stage(
            twin_id, own, StagingOptions(readers, update.copies, None, None, timeout_seconds)
        )
    version = update.twin.version if update.twin else 1
    for transaction in _packed(puts, limits):
        receipt = await _commit(client, twin_id, version, transaction, timeout_seconds)
        version += len(transaction)
        files = sum(is_file(operation.put_content.path) for operation in transaction)
        delivery.note_recorded("files", files, [receipt])
        delivery.note_recorded("private_values", len(transaction) - files, ())


async def destroy_leftovers(
    client: Client,
    twin_id: str,
    names: Collection[str],
    register: Register,
    copies: int,
    timeout_seconds: float | None,
) -> TransactionReceipt | None:
    """Destroys the `Dossier.leftovers` of the named Observations, and legends that only they had.

    It comes after the corrections, which need those versions to find their samples. The files go
    last, since they tell a repeated import what is left to do.
    """
    await client.session.linearize(timeout_seconds)
    twin = await client.reads.complete_twin(twin_id, timeout_seconds)
    dossier = Dossier(twin_id, twin, [RESULTS])
    opener = Opener(client.session)
    await dossier.read(client.session, opener.holders, timeout_seconds)
    if not (leftovers := dossier.leftovers(names, register.patients_of)):
        return None
    unused = {register.series_of(twin_id, measure) for measure in dossier.destroy(leftovers)}
    legends = (
        content for content in twin.contents if content.path.removeprefix("reported/") in unused
    )
    erasures = [
        operations.erase_content(twin_id, legend.path) for legend in legends if not legend.erased
    ]
    version = twin.version
    log = dossier.logs[RESULTS]
    for transaction in _packed(erasures, client.session.limits):
        await _commit(client, twin_id, version, transaction, timeout_seconds)
        version += len(transaction)
    options = StagingOptions(log.readers, copies, None, None, timeout_seconds)
    changes = await Stager(client.writer, opener).stage(twin_id, [*log.sources()], options)
    changes += (operations.erase_content(twin_id, path) for path in log.discarded)
    return await _commit(client, twin_id, version, changes, timeout_seconds)


def _packed(changes: list[Operation], limits: Limits) -> Iterator[list[Operation]]:
    items = (
        (str(number), Cost.of(change, limits), change) for number, change in enumerate(changes)
    )
    return Room.of(limits, per_block=2).pack(items)


async def _commit(
    client: Client,
    twin_id: str,
    version: int,
    changes: list[Operation],
    timeout_seconds: float | None,
) -> TransactionReceipt:
    """Commits changes, if their twin still has a version."""
    ((_, first),) = changes[0].ListFields()
    first.expected_version = version
    try:
        return await client.writer.commit_all(changes, timeout_seconds)
    except LedgerError as error:
        if error.code is not Code.VERSION_MISMATCH:
            raise
        detail = f"somebody changed {twin_id} meanwhile, perhaps another import"
        raise LedgerError(error.code, detail) from error
