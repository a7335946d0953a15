"""Stores private values and files, unless their twin has changed since it was compared.

So of two imports at once, one stops before it overwrites the other's key or resources.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from twinledger.client import operations
from twinledger.client.connection.warning import redirected, warn
from twinledger.client.content.opening import Opener
from twinledger.client.content.staging import Stager, Terms, value_sources
from twinledger.client.fhir.dossiers import KEY_LABEL
from twinledger.client.fhir.logs import Log
from twinledger.client.importing.delivery import Delivery
from twinledger.client.importing.fhir.register import KEY, Register
from twinledger.client.importing.standard import Client
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.records.twins import Twin
from twinledger.client.sending.packing import Cost, Room
from twinledger.inputs.findings import Finding
from twinledger.ledger.content.reference import is_file
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import member_of

_LEFT_OUT: Final = "READER_LEFT_OUT"
_GRANT: Final = (
    "a reader who is no admin or auditor also needs the right to read these twins. For all"
    " patients, grant it with `twinledger access grant --model FHIR-Patient READER read`."
)


class Update(NamedTuple):
    """The private values and files that one twin gets. `twin` is None if it is yet to be made."""

    twin_id: str
    twin: Twin | None
    values: Mapping[str, Any]
    logs: Sequence[Log]
    readers: tuple[str, ...]
    copies: int = 0

    @property
    def file_count(self) -> int:
        """The number of its files."""
        return sum(each.change_count for each in self.logs)


async def send_register(
    client: Client, delivery: Delivery, register: Register, seconds: float | None
) -> None:
    """Stores a new key, and what the index has gained."""
    if member_of(client.writer.sender.signer().identity) != register.member:
        raise LedgerError(Code.BAD_REQUEST, "the plan has the pseudonyms of another member")
    if register.twin is None:
        creation = operations.create_twin(register.twin_id, model=KEY_LABEL)
        delivery.note_recorded("twins", 1, [await client.writer.commit(creation, seconds)])
    values = {KEY: register.key} if register.is_new else {}
    update = Update(register.twin_id, register.twin, values, [register.log], register.readers)
    if values or update.file_count:
        await _send_update(client, delivery, update, seconds)


async def send_updates(
    client: Client, delivery: Delivery, updates: Mapping[str, Update], seconds: float | None
) -> None:
    """Updates several twins at a time. A warning that each value would repeat comes only once."""
    firsts: dict[str, Finding] = {}

    def keep_first(finding: Finding) -> None:
        lacks_right = finding.code == _LEFT_OUT and "path" in finding.fields
        firsts.setdefault(finding.code, Finding(_LEFT_OUT, _GRANT) if lacks_right else finding)

    with redirected(keep_first):
        await for_each(updates, lambda it: _send_update(client, delivery, updates[it], seconds))
    warn(firsts.values(), may_raise=False)


async def _send_update(
    client: Client, delivery: Delivery, update: Update, seconds: float | None
) -> None:
    """Stores the values and then the files, so that a stored resource always has its values."""
    limits, sources = client.session.limits, [it for log in update.logs for it in log.sources()]
    if update.values:
        changes = operations.update_twin(update.twin_id, set=update.values).update_twin.changes
        sources[:0] = value_sources(changes, limits)
    stager = Stager(client.writer, Opener(client.session, client.reads))
    terms = Terms(update.readers, update.copies, None, None, seconds)
    puts = await stager.stage(update.twin_id, sources, terms)
    version = update.twin.version if update.twin else 1
    items = ((str(number), Cost.of(it, limits), it) for number, it in enumerate(puts))
    for transaction in Room.of(limits, per_block=2).pack(items):
        transaction[0].put_content.expected_version = version
        try:
            receipt = await client.writer.commit_all(transaction, seconds)
        except LedgerError as error:
            if error.code is not Code.VERSION_MISMATCH:
                raise
            detail = f"somebody changed {update.twin_id} meanwhile, perhaps another import"
            raise LedgerError(error.code, detail) from error
        version += len(transaction)
        files = sum(is_file(each.put_content.path) for each in transaction)
        delivery.note_recorded("files", files, [receipt])
        delivery.note_recorded("private_values", len(transaction) - files, ())
