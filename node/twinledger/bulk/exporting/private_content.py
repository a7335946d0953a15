"""Writes the private values and files that this identity may read, and counts the others."""

from contextlib import aclosing
from typing import Final

from twinledger.bulk.archive.manifest import Omission
from twinledger.bulk.exporting.spool import PrivatePath, SpooledTwin
from twinledger.bulk.writers.writer import Writer
from twinledger.client.connection.session import Session
from twinledger.client.content.fetching import Download
from twinledger.client.content.opening import Opener
from twinledger.client.records.content import OpenedContent
from twinledger.core.ledger import names
from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import twin_name

_OMISSIONS: Final = {
    Code.NOT_A_READER: Omission.OTHERS_CONTENT,
    Code.ACCESS_DENIED: Omission.OTHERS_CONTENT,
    Code.CONTENT_ERASED: Omission.GONE_CONTENT,
    Code.CONTENT_LOST: Omission.GONE_CONTENT,
}
"""The errors that another try would not end. Any other one fails the export."""


def undecided(what: str, twin_id: str) -> LedgerError:
    """Returns the refusal of an export that was not told what to do with private data."""
    return LedgerError(
        Code.EXPORT_FAILED,
        f"you may read private data, such as {what} of {twin_name(twin_id)}, and an export is not"
        " encrypted",
        fields={"options": "private no_private"},
        next_step="No file was written. Add --private (private=True) to write it in clear, or"
        " --no-private (private=False) to leave it out.",
    )


async def write_private_content(
    session: Session, opener: Opener, entry: SpooledTwin, writer: Writer, *, may_write: bool
) -> None:
    """Writes those of one twin. Without `may_write`, the first one raises `undecided`."""
    held = [
        private_path
        for private_path in entry.private_paths
        if opener.holders.own in private_path.holders
    ]
    writer.left_out[Omission.OTHERS_CONTENT] += len(entry.private_paths) - len(held)
    by_reference = {_reference(entry.twin.id, path): path for path in held}
    wanted = {reference: path.holders for reference, path in by_reference.items()}
    opened = await opener.open(wanted, None)
    for reference, stored in by_reference.items():
        content = opened[reference]
        if content.error is not None and content.error.code in _OMISSIONS:
            writer.left_out[_OMISSIONS[content.error.code]] += 1
        elif not may_write:
            raise undecided(stored.path, entry.twin.id)
        elif content.error is not None:
            raise content.error
        elif reference.is_file:
            await _write_file(session, opener, stored, content, writer)
        else:
            writer.write_private_value(entry.twin.id, stored.path, stored.readers, content.value)


async def _write_file(
    session: Session, opener: Opener, stored: PrivatePath, content: OpenedContent, writer: Writer
) -> None:
    twin_id = content.reference.twin_id
    download = Download(session, opener.holders, content.reference, stored.holders, None)
    with writer.private_file(
        twin_id, stored.path, stored.readers, content.media_type, content.name
    ) as file:
        async with aclosing(download.chunks()) as chunks:
            async for chunk in chunks:
                file.write(chunk)


def _reference(twin_id: str, stored: PrivatePath) -> Reference:
    author = names.IdentityName(stored.author)
    return Reference(names.TwinId(twin_id), stored.path, author, stored.commitment)
