"""`ledger.content`: writes, reads, shares and erases private properties and files."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final

from twinledger.client import operations
from twinledger.client.connection.session import Session
from twinledger.client.content.opening import Opener, put_by
from twinledger.client.content.private_paths import certified_twin, own_twin, private_paths_of
from twinledger.client.operations import Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.proofs import Proof
from twinledger.client.reading.holders import Patience, held_paths
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.content import (
    ContentStatus,
    HeldPath,
    OpenedContent,
    Progress,
    SeriesStatus,
)
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.client.records.twins import Twin
from twinledger.client.wire import PropertyValue, Value
from twinledger.core.inputs.durations import keep_days
from twinledger.core.ledger.content.reference import FILE, Reference, is_file
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import Section
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.content.rights import holders_of
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Count, Seconds, Time
from twinledger.system.arguments.names import PathName, TwinName
from twinledger.system.consent import consenting
from twinledger.system.credentials.identity import Identity
from twinledger.v1.twin_service_pb2 import GetHistoryRequest

if TYPE_CHECKING:
    from twinledger.client.content import (
        changing,
        fetching,
        guards,
        selecting,
        series_status,
        staging,
    )
    from twinledger.client.content import status as content_status
    from twinledger.core.twins.operations import share_exposure
else:
    share_exposure = deferred("twinledger.core.twins.operations.share_exposure")
    changing = deferred("twinledger.client.content.changing")
    guards = deferred("twinledger.client.content.guards")
    fetching = deferred("twinledger.client.content.fetching")
    selecting = deferred("twinledger.client.content.selecting")
    staging = deferred("twinledger.client.content.staging")
    content_status = deferred("twinledger.client.content.status")
    series_status = deferred("twinledger.client.content.series_status")


_POLL_SECONDS_MIN: Final = 0.1
_POLL_SECONDS_MAX: Final = 2.0


@checked_methods
class Contents:
    """Private properties and files, available as `ledger.content`; see ``docs/privacy.md``.

    A transfer may take any time: its `timeout_seconds` limits how long it may stand still. A `name`
    in `find`, `share`, `unshare`, `erase`, `status` and `wait` stands for everything at or below
    it, and may begin with ``reported/``, ``desired/`` or ``file/``. `share`, `unshare` and `erase`
    also reach private series, whose names may begin with ``telemetry/``.
    """

    def __init__(self, session: Session, writer: Writer, reads: Reads, opener: Opener) -> None:
        self._session = session
        self._writer = writer
        self._reads = reads
        self._opener = opener

    async def set(
        self,
        twin_id: TwinName,
        set: Mapping[PathName, Value] | None = None,  # noqa: A002 - as in `twins.update`
        *,
        desired: Mapping[PathName, Value] | None = None,
        readers: Iterable[str] = (),
        copies: Count = 0,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Sets private properties, all or none. Each raises the twin's version by 1.

        Args:
            twin_id: The twin.
            set: New values of reported properties, by path.
            desired: New values of desired properties, by path.
            readers: Subjects like ``member:maker``. The own member is added unless one matches this
                identity. By default only the own member for a new path, or else the present readers
                if this identity, or an admin or operator of its member, wrote the last version.
            copies: How many holders must have it on disk before the transaction is sent. By
                default two, or one if there is no other.
            expected_version: Fail with VERSION_MISMATCH unless the twin has this version.
            observed_at: When the values were observed.
            timeout_seconds: How long to try each step.

        Raises:
            LedgerError: as `Ledger.submit`; READERS_DIFFER, PROPERTY_IS_PUBLIC, HOLDER_REFUSED.
        """
        puts = await self.stage(
            twin_id,
            set,
            desired=desired,
            readers=readers,
            copies=copies,
            expected_version=expected_version,
            observed_at=observed_at,
            timeout_seconds=timeout_seconds,
        )
        return await self._writer.commit_all(puts, timeout_seconds)

    async def stage(
        self,
        twin_id: TwinName,
        set: Mapping[PathName, Value] | None = None,  # noqa: A002 - as in `twins.update`
        *,
        desired: Mapping[PathName, Value] | None = None,
        readers: Iterable[str] = (),
        copies: Count = 0,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        dry_run: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> list[Operation]:
        """Does what `set` does before its transaction, and returns the operations.

        Submit them within an hour, with this identity as the first author. With `dry_run` nothing
        is sent, and the operations are only good for `Ledger.simulate`.
        """
        update = operations.update_twin(twin_id, set=set, desired=desired).update_twin
        options = staging.StagingOptions(
            readers, copies, expected_version, observed_at, timeout_seconds, dry_run
        )
        sources = staging.value_sources(update.changes, self._session.limits)
        return await staging.Stager(self._writer, self._opener).stage(twin_id, sources, options)

    async def get(
        self,
        twin_id: TwinName,
        path: PathName,
        *,
        section: Section = Section.REPORTED,
        timeout_seconds: Seconds | None = None,
    ) -> PropertyValue:
        """Returns a private property's value, or raises the reason why `twins.get` lacks it.

        Raises:
            LedgerError: CONTENT_NOT_FOUND, CONTENT_ERASED, NOT_A_READER, CONTENT_UNAVAILABLE,
                CONTENT_LOST, CONTENT_MISMATCH; BAD_CONTENT if it does not fit the twin's model.
        """
        version = await self._version(twin_id, f"{section}/{path}", 0, timeout_seconds)
        opened = await self._opener.open_one(*version, timeout_seconds)
        if opened.mismatch:
            raise LedgerError(Code.BAD_CONTENT, f"{opened.reference}: {opened.mismatch}")
        return opened.value

    async def attach(
        self,
        twin_id: TwinName,
        source: Path | str | bytes,
        *,
        name: PathName = "",
        media_type: str = "",
        readers: Iterable[str] = (),
        copies: Count = 0,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        progress: Callable[[Progress], None] | None = None,
        resume_folder: Path | str | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Attaches a file, given by its path or as bytes; the rest is as in `set`.

        Its `name` is in the ledger, for every member to see, and defaults to the file's own. Its
        `media_type` is guessed by default. `progress` is called in the event loop after each chunk.
        With a `resume_folder`, which only you may use, a later call continues an unfinished upload.
        """
        options = staging.StagingOptions(
            readers,
            copies,
            expected_version,
            observed_at,
            timeout_seconds,
            progress=progress,
            resume_folder=resume_folder,
        )
        with staging.file_source(source, name, media_type) as file:
            puts = await staging.Stager(self._writer, self._opener).stage(twin_id, [file], options)
        return await self._writer.commit_all(puts, timeout_seconds)

    async def stage_file(
        self,
        twin_id: TwinName,
        source: Path | str | bytes,
        *,
        name: PathName = "",
        media_type: str = "",
        readers: Iterable[str] = (),
        copies: Count = 0,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        progress: Callable[[Progress], None] | None = None,
        resume_folder: Path | str | None = None,
        dry_run: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> Operation:
        """Does what `attach` does before its transaction, and returns the operation, as `stage`."""
        options = staging.StagingOptions(
            readers,
            copies,
            expected_version,
            observed_at,
            timeout_seconds,
            dry_run,
            progress,
            resume_folder,
        )
        with staging.file_source(source, name, media_type) as file:
            (put,) = await staging.Stager(self._writer, self._opener).stage(
                twin_id, [file], options
            )
        return put

    async def files(
        self, twin_id: TwinName, *, timeout_seconds: Seconds | None = None
    ) -> list[OpenedContent]:
        """Returns a twin's files that are not erased. One that cannot be read has an `error`."""
        twin = await self._twin(twin_id, timeout_seconds)
        files = [
            content for content in twin.contents if is_file(content.path) and not content.erased
        ]
        return await self._opener.records(files, timeout_seconds, is_past=False)

    async def fetch(
        self,
        twin_id: TwinName,
        name: PathName,
        destination: Path | str,
        *,
        number: int = 0,
        progress: Callable[[Progress], None] | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> OpenedContent:
        """Saves a file, replacing `destination` only once every byte is verified.

        Until then the bytes are in DESTINATION.part, and another call continues from there. With
        `number` it saves the version that gave the twin that version. Raises as `get` does.
        """
        version = await self._version(twin_id, f"{FILE}/{name}", number, timeout_seconds)
        opened = await self._opener.open_one(*version, timeout_seconds)
        await self._download(*version, timeout_seconds).save(opened, Path(destination), progress)
        return opened

    async def stream(
        self,
        twin_id: TwinName,
        name: PathName,
        *,
        number: int = 0,
        timeout_seconds: Seconds | None = None,
    ) -> AsyncGenerator[bytes]:
        """Yields a file in verified chunks of 1 MiB. Otherwise it is as `fetch`."""
        version = await self._version(twin_id, f"{FILE}/{name}", number, timeout_seconds)
        async with aclosing(self._download(*version, timeout_seconds).chunks()) as chunks:
            async for chunk in chunks:
                yield chunk

    async def open(
        self, references: Iterable[Reference], *, timeout_seconds: Seconds | None = None
    ) -> list[OpenedContent]:
        """Returns the headers and values of versions, from the own member's node, in their order.

        It reads no twin, so it proves only that they match the references. Each has its `error`.
        """
        references = list(references)
        opened = await self._opener.open(dict.fromkeys(references, frozenset()), timeout_seconds)
        return [opened[reference] for reference in references]

    def read(
        self,
        reference: Reference,
        *,
        first_chunk: Count = 0,
        timeout_seconds: Seconds | None = None,
    ) -> AsyncGenerator[bytes]:
        """Yields the verified chunks of one version, from the own member's node."""
        return self._download(reference, frozenset(), timeout_seconds).chunks(first_chunk)

    async def find(
        self,
        twin_id: TwinName,
        name: PathName = "",
        *,
        allow_uncertified: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> list[Content]:
        """Returns the ledger's records at or below a name, by default all, including erased ones.

        With `allow_uncertified` it sees what others have put just now. While that cannot be
        certified, the answer is the word of the own member's node.
        """
        read = self._newest if allow_uncertified else self._twin
        return selecting.records_named(await read(twin_id, timeout_seconds), name)

    async def private_paths(
        self, twin_id: TwinName, *, timeout_seconds: Seconds | None = None
    ) -> list[str]:
        """Returns the paths of the private properties that this identity can see just now.

        `twins.update` then refuses to send a public value to them. The own member's node is asked.
        If it is down the answer is proven, or unverified while nothing can be certified.
        """
        try:
            twin = (
                await own_twin(self._opener.holders, twin_id)
                or await certified_twin(self._session, self._reads, twin_id, timeout_seconds)
                or await PlainReads(self._session).twin(twin_id, timeout_seconds)
            )
        except LedgerError as error:
            if error.code is not Code.TWIN_NOT_FOUND:
                raise
            return []
        self._opener.note(twin)
        return private_paths_of(twin, self._opener.holders.own)

    async def share(
        self,
        twin_id: TwinName,
        name: PathName,
        readers: Iterable[str] = (),
        *,
        keep: str | timedelta | None = None,
        make_private: bool = False,
        ignore_rules: bool = False,
        share_labels: Iterable[str] = (),
        share_narratives: bool = False,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt | Simulation:
        """Adds readers. A new holder gets the newest version and later ones, but no older one.

        Of a private series they get the samples from now on, and `keep`, such as ``30d``, is the
        retention of those. With `make_private` the name is that of a series which need not be
        private yet; `ignore_rules` allows that although a rule reads it.

        A further member gets stored FHIR resources only if `share_labels` has the codes of all
        their security labels, and their narratives only with `share_narratives`.

        `authors` are all signers, if a sign-off demands several. With `dry_run` it changes nothing,
        and returns what `Ledger.simulate` would.

        Raises:
            LedgerError: as `Ledger.submit`; CONTENT_NOT_FOUND, CONTENT_ERASED.
        """
        changes = await prepare_share(
            self,
            twin_id,
            name,
            readers,
            timeout_seconds,
            authors=len(authors),
            keep=keep,
            make_private=make_private,
            share_labels=share_labels,
            share_narratives=share_narratives,
        )
        # For imported documents, `public` tells nodes that the checks of `sharing` have passed.
        is_checked = share_exposure.needs_share_check(twin_id)
        with consenting(public=is_checked, ignore_rules=ignore_rules):
            return await self._apply(changes, timeout_seconds, authors, dry_run)

    async def unshare(
        self,
        twin_id: TwinName,
        name: PathName,
        readers: Iterable[str],
        *,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt | Simulation:
        """Removes readers, and asks a member that has none left to destroy its copies.

        What they have read cannot be taken back. The own member cannot be removed before a
        remaining holder has the content (CONTENT_UNAVAILABLE). Of a private series it reaches the
        periods of one owner, and warns of the others. Otherwise it is as `share`.
        """
        changes = await prepare_unshare(self, twin_id, name, readers, timeout_seconds, len(authors))
        return await self._apply(changes, timeout_seconds, authors, dry_run)

    async def erase(
        self,
        twin_id: TwinName,
        name: PathName = "",
        *,
        everything: bool = False,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt | Simulation:
        """Asks every holder to destroy every version; `wait` waits for their confirmations.

        Give a name, or `everything` for all content and private series that this identity can see.
        Very many paths take several transactions, and the last one's receipt is returned; after a
        failure, call it again. Otherwise it is as `share`.
        """
        if everything == bool(name):
            raise LedgerError(Code.BAD_REQUEST, "erase needs either a name or everything=True")
        selection = await selected(
            self, twin_id, name, timeout_seconds, len(authors), to_erase=True
        )
        return await self._apply(selection.erase_transactions(), timeout_seconds, authors, dry_run)

    async def _apply(
        self,
        transactions: Sequence[Sequence[Operation]],
        timeout_seconds: float | None,
        authors: Sequence[Identity],
        dry_run: bool,
    ) -> TransactionReceipt | Simulation:
        return [
            await self._writer.apply(transaction, timeout_seconds, authors, dry_run)
            for transaction in transactions
        ][-1]

    async def status(
        self, twin_id: TwinName, name: PathName = "", *, timeout_seconds: Seconds | None = None
    ) -> list[ContentStatus]:
        """Returns, for each path, what its holders state that they hold and have destroyed.

        Signatures are verified. But a statement is only its member's claim: it proves no deletion.

        Raises:
            LedgerError: CONTENT_NOT_FOUND if a name is given and there is nothing.
        """
        twin = await self._twin(twin_id, timeout_seconds)
        contents = selecting.records_named(twin, name)
        if name and not contents:
            raise LedgerError(Code.CONTENT_NOT_FOUND, f"{name} of {twin_id}")
        state = await self._reads.consortium(timeout_seconds, allow_uncertified=False)
        members = {holder.member for content in contents for holder in content.holders}
        keys = {
            member: await content_status.witness_keys(self._reads, state.consortium, member)
            for member in members
        }
        inquiries = [
            content_status.Inquiry(self._session, state.consortium, keys, twin, content)
            for content in contents
        ]
        return [await inquiry.run(self._opener.holders, timeout_seconds) for inquiry in inquiries]

    async def wait(
        self, twin_id: TwinName, name: PathName = "", *, timeout_seconds: Seconds | None = None
    ) -> list[ContentStatus]:
        """Returns the `status` once all of it is `settled`, or as it is when the time is up."""
        return await self._settled(lambda: self.status(twin_id, name), timeout_seconds)

    async def holders(
        self,
        twin_id: TwinName,
        name: PathName = "",
        *,
        wait: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> list[ContentStatus | SeriesStatus]:
        """Returns what `status` or `wait` does, followed by the same for private series.

        Raises:
            LedgerError: CONTENT_NOT_FOUND if a name is given and there is nothing.
        """
        if wait:
            return await self._settled(lambda: self.holders(twin_id, name), timeout_seconds)
        twin = await self._twin(twin_id, timeout_seconds)
        series = selecting.series_named(twin, name)
        statuses = list[ContentStatus | SeriesStatus]()
        if not series or selecting.records_named(twin, name):
            statuses += await self.status(twin_id, name, timeout_seconds=timeout_seconds)
        if series:
            state = await self._reads.consortium(timeout_seconds, allow_uncertified=False)
            statuses += await series_status.SeriesInquiry(
                self._session, self._reads, self._opener.holders, state.consortium, twin
            ).run(series)
        return statuses

    async def prove_erasure(self, twin_id: TwinName, name: PathName = "") -> Proof:
        """Returns the holders' confirmations as a file that `twinledger verify` checks.

        It covers what was erased, unshared or has expired of private values, files and series.

        Raises:
            LedgerError: ERASURE_UNCONFIRMED while a holder owes one, or if none is due.
        """
        statuses = await self.holders(twin_id, name)
        return await series_status.prove_erasure(self._session, twin_id, statuses)

    async def _settled[Status: ContentStatus | SeriesStatus](
        self, ask: Callable[[], Awaitable[list[Status]]], timeout_seconds: float | None
    ) -> list[Status]:
        patience = Patience(self._session, timeout_seconds)
        pause = _POLL_SECONDS_MIN
        while True:
            statuses = await ask()
            if not patience.remaining or all(status.settled for status in statuses):
                return statuses
            await asyncio.sleep(min(pause, patience.remaining))
            pause = min(2 * pause, _POLL_SECONDS_MAX)

    def held_by(self, member: str) -> AsyncGenerator[HeldPath]:
        """Yields what a member holds, in all twins. For admins and auditors; it is not proven."""
        return held_paths(self._session, member)

    async def _twin(self, twin_id: str, timeout_seconds: float | None) -> Twin:
        twin = await self._reads.complete_twin(twin_id, timeout_seconds)
        self._opener.note(twin)
        return twin

    async def _newest(self, twin_id: str, timeout_seconds: float | None) -> Twin:
        """Returns the newest twin. An erasure must not have to wait for other members to sign."""
        return (
            await certified_twin(self._session, self._reads, twin_id, timeout_seconds)
            or await own_twin(self._opener.holders, twin_id)
            or await self._twin(twin_id, timeout_seconds)
        )

    async def _version(
        self, twin_id: str, path: str, number: int, timeout_seconds: float | None
    ) -> tuple[Reference, frozenset[str]]:
        """Returns a version of a path (0: the newest) and its holders, from the ledger."""
        twin = await self._twin(twin_id, timeout_seconds)
        label = f"{path} of {twin_id}"
        content = next((content for content in twin.contents if content.path == path), None)
        if content is None:
            raise LedgerError(Code.CONTENT_NOT_FOUND, label)
        if (number or content.number) < content.erased_through:
            raise LedgerError(Code.CONTENT_ERASED, label)
        holders = frozenset(content.present_holders)
        if self._opener.holders.own not in holders:
            state = await self._reads.consortium(timeout_seconds, allow_uncertified=False)
            if holders.isdisjoint(member.name for member in state.consortium.members):
                raise LedgerError(Code.CONTENT_LOST, f"every holder of {label} has left")
            raise LedgerError(Code.NOT_A_READER, label)
        if number in (0, content.number):
            return content.reference, holders
        if number < content.number:
            request = GetHistoryRequest(twin_id=twin_id, after_version=number - 1, page_size=1)
            async with aclosing(self._reads.history(request)) as updates:
                update = await anext(updates, None)
            for reference in put_by(update) if update else ():
                if reference.path == path:
                    return reference, holders
        raise LedgerError(Code.CONTENT_NOT_FOUND, f"number {number} of {label}")

    def _download(
        self, reference: Reference, holders: frozenset[str], timeout_seconds: float | None
    ) -> "fetching.Download":
        return fetching.Download(
            self._session, self._opener.holders, reference, holders, timeout_seconds
        )


async def selected(
    contents: Contents,
    twin_id: str,
    name: str,
    timeout_seconds: float | None,
    authors: int = 1,
    *,
    to_erase: bool = False,
) -> "changing.Selection":
    """Returns all that is private at or below a name in the newest twin.

    With `to_erase` it raises if an imported document would keep a copy of that.
    """
    twin = await contents._newest(twin_id, timeout_seconds)  # noqa: SLF001 - its own module
    own, limits = contents._opener.holders.own, contents._session.limits  # noqa: SLF001
    selection = changing.Selection(twin, name, own, limits, max(1, authors))
    if to_erase:
        for guard in guards.all_guards():
            await guard.check_erasure(_change(contents, selection, name, timeout_seconds))
    return selection


def _change(
    contents: Contents, selection: "changing.Selection", name: str, timeout_seconds: float | None
) -> "guards.ContentChange":
    parts = contents._writer, contents._reads, contents._opener  # noqa: SLF001 - its own module
    return guards.ContentChange(selection.twin, name, selection, *parts, timeout_seconds)


async def prepare_share(
    contents: Contents,
    twin_id: str,
    name: str,
    readers: Iterable[str],
    timeout_seconds: float | None,
    *,
    authors: int = 1,
    keep: str | timedelta | None = None,
    make_private: bool = False,
    share_labels: Iterable[str] = (),
    share_narratives: bool = False,
) -> list[list[Operation]]:
    """Returns the transactions of `Contents.share`."""
    days = None if keep is None else keep_days(keep)
    selection = await selected(contents, twin_id, _not_empty(name), timeout_seconds, authors)
    if selection.series.periods:
        state = await contents._reads.consortium(timeout_seconds, allow_uncertified=True)  # noqa: SLF001
        selection.series.note_members({member.name for member in state.consortium.members})
    readers = frozenset(readers)
    transactions = selection.share_transactions(readers, days, makes_private=make_private)
    if share_exposure.needs_share_check(twin_id):
        sharing = guards.Sharing(readers, days, frozenset(share_labels), share_narratives)
        for guard in guards.all_guards():
            await guard.check_sharing(_change(contents, selection, name, timeout_seconds), sharing)
        first = transactions[0][0]
        if first.HasField("share_content"):
            # More documents may arrive after the check, as while the share waits for approval.
            first.share_content.expected_version = selection.twin.version
    return transactions


async def prepare_unshare(
    contents: Contents,
    twin_id: str,
    name: str,
    readers: Iterable[str],
    timeout_seconds: float | None,
    authors: int = 1,
) -> list[list[Operation]]:
    """Returns the transactions of `Contents.unshare`."""
    selection = await selected(contents, twin_id, _not_empty(name), timeout_seconds, authors)
    own = contents._opener.holders.own  # noqa: SLF001 - its own module
    readers = frozenset(readers)
    transactions = selection.unshare_transactions(readers)
    removed = frozenset(
        reader for operation in transactions[0] for reader in operation.share_content.remove
    )
    if own in holders_of(removed):
        for status in await contents.status(twin_id, name, timeout_seconds=timeout_seconds):
            content_status.require_handed_over(status, own, removed)
    for guard in guards.all_guards():
        await guard.check_unsharing(_change(contents, selection, name, timeout_seconds), readers)
    return transactions


def _not_empty(name: str) -> str:
    if not name:
        raise LedgerError(Code.BAD_REQUEST, "the name of the content is empty")
    return name
