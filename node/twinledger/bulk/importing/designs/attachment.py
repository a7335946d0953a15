"""Attaches a building model's file to its design's twin, unless that has the same already."""

import asyncio
from functools import partial
from pathlib import Path
from typing import NamedTuple

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.designs.ownership import author_of, role_of
from twinledger.bulk.importing.designs.revision import Revision
from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.importing.plan import Choices
from twinledger.client import operations
from twinledger.client.content.contents import Contents
from twinledger.client.content.opening import Opener
from twinledger.client.content.staging import Stager
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.content.header import CHUNK_BYTES, Header
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.names import member_of
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission


class Attachment(NamedTuple):
    """A file to attach: its twin, its name there, and the import's copy of it."""

    twin_id: str
    name: str
    path: Path

    async def send(
        self, client: Client, choices: Choices, delivery: Delivery, timeout_seconds: float | None
    ) -> None:
        """Attaches it."""
        contents = Contents(*client, Opener(client.session))
        receipt = await contents.attach(
            self.twin_id,
            self.path,
            name=self.name,
            readers=choices.attach_for,
            copies=choices.copies,
            timeout_seconds=timeout_seconds,
        )
        delivery.note_recorded("files", 1, [receipt])


async def plan_attachment(
    client: Client,
    comparison: Comparison,
    revision: Revision,
    asked: tuple[str, ...],
    timeout_seconds: float | None,
) -> Attachment | None:
    """Plans the attachment for the readers in `asked`. With none, warns if one becomes outdated.

    Raises:
        LedgerError: BAD_SUBJECT, BAD_READERS.
    """
    design, name = revision.design, revision.file.design.attachment_name
    contents = design.twin.contents if design.twin else ()
    stored = [
        content for content in contents if content.path == f"{FILE}/{name}" and not content.erased
    ]
    if not asked:
        if stored and any(write.twins[0] == design.id for write in comparison.firsts):
            text = f"the file that is attached to {design.name} is of an earlier revision."
            text += " Add --attach-for READER to replace it."
            comparison.warnings.append(Finding("ATTACHMENT_OUTDATED", text, twin=design.id))
        return None
    opener = Opener(client.session)
    path = revision.file.design.path
    readers = await Stager(client.writer, opener).readers(asked)
    if stored and stored[0].readers == readers:
        (opened,) = await opener.records(stored, timeout_seconds, is_past=False)
        chunks = await asyncio.to_thread(_chunk_hashes, path)
        if not opened.error and Header.decode(opened.header).chunks == chunks:
            comparison.present["files"] += 1
            return None
    comparison.new["files"] += 1
    comparison.notes.append(f"{revision.position}: attached as {name}, for {', '.join(readers)}")
    await _plan_grants(client, comparison, revision, readers, timeout_seconds)
    return Attachment(design.id, name, path)


async def _plan_grants(
    client: Client,
    comparison: Comparison,
    revision: Revision,
    readers: tuple[str, ...],
    timeout_seconds: float | None,
) -> None:
    """Lets the readers see the design's twin, if the importer is an admin of its owner."""
    design = revision.design
    member = member_of(author_of(client))
    if (design.twin and design.twin.owner != member) or await role_of(client) is not Role.ADMIN:
        return
    rules = (await client.reads.policy(design.id, timeout_seconds)).rules if design.twin else ()
    file_path = f"{FILE}/{revision.file.design.attachment_name}"
    for reader in readers:
        its = [
            rule for rule in rules if rule.subject.text == reader and rule.path in ("", file_path)
        ]
        is_decided = any(Permission.READ in rule.permissions for rule in its)
        # A grant would replace the one at its path, and a denial is the owner's decision.
        free = [path for path in ("", file_path) if all(rule.path != path for rule in its)]
        if reader != f"member:{member}" and free and not is_decided:
            right = operations.rule(reader, [Permission.READ], path=free[0])
            revision.plan(comparison, operations.put_rule(design.id, right), design.id, "files", 0)
            comparison.notes.append(f"{reader} gets the right to read {free[0] or design.id}")


def _chunk_hashes(path: Path) -> bytes:
    with path.open("rb") as file:
        return Header.describe(iter(partial(file.read, CHUNK_BYTES), b"")).chunks
