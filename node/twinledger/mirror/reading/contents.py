"""Private values and files: their records from the tables, and their bytes from the node.

The mirror keeps no bytes. It asks its node each time as itself, and the node would give it all
that its member holds. So `permit` first applies the node's own `may_read` to the principal. The SDK
checks whatever arrives against the commitment in the mirror's certified state.

A reader may have been removed while the mirror was stopped, so it catches up before it permits.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import Any, Final

from twinledger.client import HolderStatus, OpenedContent, TwinUpdate
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.content.records import Content, find_content, find_version
from twinledger.core.twins.content.rights import may_hold, may_read
from twinledger.mirror.reading import history
from twinledger.mirror.reading.mirror import Mirror, as_mirror, for_principal
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.view import View

ASKING_S: Final = 5.0
"""How long a page waits for the mirror to catch up, and again for the node's answer.
Then it shows the records alone."""


@dataclass(frozen=True, slots=True)
class ContentDetail:
    """One version of a private value or a file, as far as an identity may read it.

    Attributes:
        record: The ledger's record. Its readers and holders are those of now.
        refusal: The code of the reason why the following fields are empty; None if they are not.
        value: The value of a private property.
        mismatch: Why the value does not fit the twin's model; empty if it fits.
        unit: Its unit according to the twin's model; empty if there is none.
        label: Its display name in the twin's model; empty if there is none.
        size: The number of its bytes.
        media_type: A file's type, as its author stated it; may be empty.
        name: A file's original name, as its author stated it; may be empty.
    """

    record: Content
    refusal: str | None = None
    value: CanonicalValue = None
    mismatch: str = ""
    unit: str = ""
    label: str = ""
    size: int = 0
    media_type: str = ""
    name: str = ""

    def to_json(self) -> Any:
        """Returns its JSON form, in which the value keeps its type."""
        return record_to_json(self, value=value_to_json(self.value))


def get(view: View, twin_id: str, path: str, version: int | None = None) -> Content:
    """Returns a path's record, of the newest version or of the one that a twin's update put.

    Raises:
        LedgerError: TWIN_NOT_FOUND or CONTENT_NOT_FOUND, also for what is hidden; with a version,
            as `history.of_version`.
    """
    twin = view.twin(twin_id)
    content = find_content(view.state, twin.twin_id, path)
    if content is None or not view.visibility.reads(twin.twin_id, path):
        raise LedgerError(Code.CONTENT_NOT_FOUND, f"{excerpt(path)} of {twin_id}")
    if version is None or version == content.number:
        return content
    update = history.of_version(view, twin_id, version).update
    if update.operation.put_content.path != path:
        raise LedgerError(Code.CONTENT_NOT_FOUND, f"version {version} did not put {path}")
    return history.as_put_by(update, content)


def put_by(view: View, update: TwinUpdate) -> Content | None:
    """Returns the record of the version that a readable update put; None for other updates."""
    path = update.operation.put_content.path
    content = find_content(view.state, update.twin_id, path) if path else None
    return content and history.as_put_by(update, content)


def permit(view: View, reference: Reference, own_member: MemberName) -> None:
    """Raises unless the reader may have a version's bytes, and the mirror's member holds them."""
    content = get(view, reference.twin_id, reference.path)
    version = find_version(view.state, reference)
    if version is None:
        raise LedgerError(Code.CONTENT_NOT_FOUND, str(reference))
    if version.number < content.erased_through:
        raise LedgerError(Code.CONTENT_ERASED, str(reference))
    access = view.visibility.access(view.twin(reference.twin_id))
    if not may_read(access, content, view.reader, version.number):
        raise LedgerError(Code.NOT_A_READER, str(reference))
    if not may_hold(content, own_member, version.number):
        raise LedgerError(Code.MIRROR_NOT_A_HOLDER, str(reference))


def _permitted(
    view: View, records: Sequence[Content], own_member: MemberName
) -> list[ContentDetail]:
    """Returns records with their units or refusals."""
    models = models_of(view)
    details = []
    for record in records:
        try:
            permit(view, record.reference, own_member)
        except LedgerError as error:
            details.append(ContentDetail(record, error.code.value))
        else:
            unit, label = models.unit_and_label(view.twin(record.twin_id).model, record.path)
            details.append(ContentDetail(record, unit=unit, label=label))
    return details


async def open_all(
    mirror: Mirror, identity: str, records: Sequence[Content]
) -> list[ContentDetail]:
    """Returns versions with their values or headers. A silent node only gives them a `refusal`."""
    if not records:
        return []
    try:
        await mirror.follower.catch_up(ASKING_S)
    except LedgerError as error:
        return _refused(await mirror.ask(identity, _permitted, records, mirror.member), error)
    details = await mirror.ask(identity, _permitted, records, mirror.member)
    wanted = [detail.record.reference for detail in details if detail.refusal is None]
    if not wanted:
        return details
    try:
        async with mirror.at_node(identity) as ledger:
            opened = await ledger.content.open(wanted, timeout_seconds=ASKING_S)
    except LedgerError as error:
        return _refused(details, error)
    answers = iter(opened)
    return [detail if detail.refusal else _filled(detail, next(answers)) for detail in details]


async def open_one(mirror: Mirror, identity: str, record: Content) -> ContentDetail:
    """Returns a version with its value or header, or raises why not."""
    (detail,) = await open_all(mirror, identity, [record])
    if detail.refusal:
        raise LedgerError(Code(detail.refusal), str(record.reference))
    return detail


def _refused(details: Sequence[ContentDetail], error: LedgerError) -> list[ContentDetail]:
    return [replace(detail, refusal=detail.refusal or error.code.value) for detail in details]


def _filled(detail: ContentDetail, opened: OpenedContent) -> ContentDetail:
    if opened.error is not None:
        return ContentDetail(detail.record, for_principal(opened.error).code.value)
    return replace(
        detail,
        value=opened.value,
        mismatch=opened.mismatch,
        size=opened.size,
        media_type=opened.media_type,
        name=opened.name,
    )


async def chunks(
    mirror: Mirror, identity: str, reference: Reference, first_chunk: int = 0
) -> AsyncGenerator[bytes]:
    """Yields a version's verified chunks, each only if the identity may still read it."""
    await mirror.follower.catch_up(ASKING_S)
    ledger = await mirror.follower.ledger()
    stream = ledger.content.read(reference, first_chunk=first_chunk)
    async with aclosing(stream):
        while True:
            await mirror.ask(identity, permit, reference, mirror.member)
            with as_mirror():
                chunk = await anext(stream, None)
            if chunk is None:
                return
            yield chunk


async def holders(mirror: Mirror, identity: str, twin_id: str, path: str) -> list[HolderStatus]:
    """Returns the holders' verified statements, to whoever may read a path's record."""
    await mirror.follower.catch_up(ASKING_S)
    await mirror.ask(identity, get, twin_id, path)
    async with mirror.at_node(identity) as ledger:
        statuses = await ledger.content.status(twin_id, path)
    # The others lie below the path, and may be hidden.
    return [holder for status in statuses if status.path == path for holder in status.holders]
