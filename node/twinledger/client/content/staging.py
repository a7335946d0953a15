"""Stages content at the node of the author's member, and builds the operation that commits to it.

Content is read twice: the commitment needs the hash of every chunk, and the node wants the header
before the first chunk, so that it can check each one and refuse early.
"""

import asyncio
import hmac
import io
import mimetypes
import os
import secrets
import stat
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import IO, Any, Final

import grpc.aio

from twinledger.client import operations
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.content.opening import Opener
from twinledger.client.content.private_paths import own_twin
from twinledger.client.operations import Change, Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.holders import Holders, Patience, next_message
from twinledger.client.reading.identities import identity_record
from twinledger.client.records.content import Phase, Progress
from twinledger.client.records.twins import Twin
from twinledger.client.sending.guards import check_clock, check_values
from twinledger.core.inputs.findings import Finding
from twinledger.core.inputs.fitting import Slot
from twinledger.core.inputs.times import stated_microseconds
from twinledger.core.ledger import canonical, names, values
from twinledger.core.ledger.content.header import (
    CHUNK_BYTES,
    FILE_BYTES_MAX,
    SALT_BYTES,
    VALUE_BYTES_MAX,
    Header,
    commitment,
)
from twinledger.core.ledger.content.reference import (
    FILE,
    STAGING_US_MAX,
    Reference,
    Staged,
    content_path,
    is_file,
)
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_segment
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import HOUR_US, Limits
from twinledger.core.ledger.names import IdentityName, overlap
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.access_rules import subjects_of
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.content.rights import holders_of, read_readers
from twinledger.core.twins.operations.exposure import path_of
from twinledger.system.arguments.forms import Time
from twinledger.system.files import durable, platform
from twinledger.system.rpc import FinalStatus
from twinledger.system.warning import warn
from twinledger.v1.content_service_pb2 import StageContentRequest, StagingStart

_VALID_US: Final = HOUR_US
"""How long staged content stays at least, once it is staged: time to collect signatures."""
_US_PER_BYTE: Final = 4
"""The time allowed for sending, 250 KB/s. A slower transfer renews its staging at the end."""


class Seed:
    """The seed of one unfinished upload. Its methods block.

    The salt must not follow from anything that lasts, such as the author's key: after an erasure it
    would tie the commitment to the bytes again. So it follows from a random seed in a file, which
    is destroyed before the commitment can reach the ledger.
    """

    def __init__(self, folder: Path, *circumstances: object) -> None:
        """`circumstances` are all that is public about the upload, its readers included."""
        self._file = folder / sha256(repr(circumstances).encode()).hexdigest()

    def salted(self, header: Header) -> Header:
        """Returns the header with a salt that repeats only for the same seed and bytes.

        If the seed cannot be kept, the header stays as it is, and a later upload starts over.
        """
        try:
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with suppress(FileExistsError):
                durable.create(self._file, secrets.token_bytes(SALT_BYTES), 0o600)
            seed = self._file.read_bytes()
        except OSError:
            return header
        if len(seed) != SALT_BYTES or not any(seed):  # left by a crash
            return header
        unsalted = replace(header, salt=bytes(SALT_BYTES)).encode()
        return replace(header, salt=hmac.digest(seed, unsalted, "sha256"))

    def destroy(self) -> None:
        """Overwrites and removes the seed, if there is one; BAD_REQUEST if it stays."""
        try:
            with self._file.open("r+b") as file:
                file.write(bytes(SALT_BYTES))
                file.flush()
                platform.sync(file.fileno())
            self._file.unlink()
        except OSError as error:
            if os.path.lexists(self._file):
                detail = f"cannot remove {self._file}: {error.strerror}"
                raise LedgerError(Code.BAD_REQUEST, detail) from error


@frozen
class Source:
    """The bytes for one path, and a file's labels."""

    path: str
    file: IO[bytes]
    size: int
    media_type: str = ""
    name: str = ""

    async def chunk(self, index: int) -> bytes:
        """Reads one chunk; BAD_CONTENT if that fails."""
        if isinstance(self.file, io.BytesIO):
            return self._read(index)
        return await asyncio.to_thread(self._read, index)

    def _read(self, index: int) -> bytes:
        try:
            self.file.seek(index * CHUNK_BYTES)
            return self.file.read(min(CHUNK_BYTES, self.size - index * CHUNK_BYTES))
        except OSError as error:
            raise _unreadable(self.path, error) from error

    async def describe(self, report: Callable[[Progress], None]) -> Header:
        """Hashes the bytes chunk by chunk, so that the event loop goes on and can cancel it."""
        header = Header.describe((), self.media_type, self.name)
        hashes = bytearray()
        size = 0
        for index in range(-(-self.size // CHUNK_BYTES)):
            part = Header.describe([await self.chunk(index)])
            hashes += part.chunks
            size += part.size
            report(Progress(Phase.HASHING, size, self.size))
        if size != self.size:
            raise _changed(self.path)
        return replace(header, size=size, chunks=bytes(hashes))


def _unreadable(subject: object, error: OSError) -> LedgerError:
    return LedgerError(Code.BAD_REQUEST, f"cannot read {subject}: {error.strerror}")


def _telling_failure(failures: Sequence[LedgerError]) -> LedgerError:
    """Returns a node's refusal or, if no node answered, an error that names the rule."""
    failure = min(failures, key=lambda error: error.code is Code.CONNECTION_LOST)
    if failure.code is not Code.CONNECTION_LOST:
        return failure
    step = "Private values and files go only to your own member's node. Repeat this when it is up."
    return LedgerError(failure.code, failure.detail, next_step=step)


def _changed(path: str) -> LedgerError:
    return LedgerError(Code.CONTENT_MISMATCH, f"the source of {path} changed while it was read")


def value_sources(changes: Sequence[Change], limits: Limits) -> list[Source]:
    """Returns the sources for changes that set properties.

    Raises:
        LedgerError: BAD_REQUEST for no change or another kind; BAD_CONTENT for a large value.
    """
    if not changes or not all(property_change.HasField("set") for property_change in changes):
        detail = "private properties can only be set, and at least one; `content.erase` ends one"
        raise LedgerError(Code.BAD_REQUEST, detail)
    sources = []
    by_path = {}
    for change in changes:
        path = content_path(path_of(change), limits.max_path_depth)
        by_path[path] = values.from_wire(change.set, limits)
        sources.append(_value_source(path, by_path[path]))
    check_values(by_path)
    return sources


def _value_source(path: str, value: canonical.CanonicalValue) -> Source:
    raw = canonical.encode(value)
    if len(raw) > VALUE_BYTES_MAX:
        detail = f"{path} is too large for a private value; attach it as a file"
        raise LedgerError(Code.BAD_CONTENT, detail)
    return Source(path, io.BytesIO(raw), len(raw))


@contextmanager
def file_source(source: Path | str | bytes, name: str, media_type: str) -> Iterator[Source]:
    """Opens a file for staging. Its name and its type default to those of the source."""
    original = "" if isinstance(source, bytes) else Path(source).name
    if not (name or original):
        raise LedgerError(Code.BAD_REQUEST, "a file that is given as bytes needs a name")
    path = content_path(f"{FILE}/{name or escape_segment(original)}")
    guessed, compression = mimetypes.guess_type(f"/{original or name}")
    media_type = media_type or ("" if compression else guessed or "")
    if isinstance(source, bytes):
        yield Source(path, io.BytesIO(source), len(source), media_type)
        return
    try:
        status = Path(source).stat()
        if not stat.S_ISREG(status.st_mode):
            raise LedgerError(Code.BAD_REQUEST, f"{source} is not a regular file")
        if status.st_size > FILE_BYTES_MAX:
            raise LedgerError(Code.BAD_CONTENT, f"{path} is larger than {FILE_BYTES_MAX >> 30} GiB")
        file = Path(source).open("rb")  # noqa: SIM115 - errors of the caller's block are not ours
    except OSError as error:
        raise _unreadable(source, error) from error
    with file:
        yield Source(path, file, status.st_size, media_type, original)


@frozen
class StagingOptions:
    """The arguments of a staging besides the bytes; `Contents.set` explains them."""

    readers: Iterable[str]
    copies: int
    expected_version: int | None
    observed_at: Time | None
    timeout_seconds: float | None
    dry_run: bool = False
    progress: Callable[[Progress], None] | None = None
    resume_folder: Path | str | None = None

    def report(self, progress: Progress) -> None:
        """Passes on the progress, if the caller wants it."""
        if self.progress is not None:
            self.progress(progress)


class Stager:
    """Stages the content of one client."""

    def __init__(self, writer: Writer, opener: Opener) -> None:
        self._session = writer.session
        self._writer = writer
        self._reads = writer.reads
        self._holders = opener.holders
        self._private = opener.private

    async def stage(
        self, twin_id: str, sources: Sequence[Source], options: StagingOptions
    ) -> list[Operation]:
        """Stages each source, and returns their operations. The first has the expected version."""
        self._session.check_private_write()
        if options.observed_at is not None:
            check_clock("observed_at", stated_microseconds(options.observed_at))
        author = self._author()
        chain_id = self._session.chain_id
        named = await self.readers(options.readers)
        twin = await self._twin(names.twin_id(twin_id), options.timeout_seconds)
        # All are checked before any is sent.
        plans = [_plan(twin, source.path, named, self._holders.own) for source in sources]
        if twin is not None and not named:
            paths = {source.path for source in sources}
            await self._require_chosen(
                [content for content in twin.contents if content.path in paths]
            )
        if twin is not None:
            sources = await self._fitted(twin, sources, options.timeout_seconds)
        puts: list[Operation] = []
        for source, (readers, erased_through) in zip(sources, plans, strict=True):
            header = (
                Header.describe(()) if options.dry_run else await source.describe(options.report)
            )
            seed = None
            if options.resume_folder is not None and header.chunk_count > 1:
                seed = Seed(
                    Path(options.resume_folder),
                    chain_id,
                    twin_id,
                    source.path,
                    author,
                    readers,
                    erased_through,
                )
                header = await asyncio.to_thread(seed.salted, header)
            digest = commitment(chain_id, twin_id, source.path, author, header.encode())
            put = operations.put_content(
                twin_id,
                source.path,
                digest,
                readers,
                erased_through=erased_through,
                expected_version=None if puts else options.expected_version,
                observed_at=options.observed_at,
            )
            if not options.dry_run:
                reference = Reference(names.twin_id(twin_id), source.path, author, digest)
                staged = Staged(reference, readers, erased_through, 0)
                await _Upload(self._session, self._holders, source, header, options).run(staged)
                self._private.note(twin_id, [source.path])
            if seed is not None:
                await asyncio.to_thread(seed.destroy)
            puts.append(put)
        return puts

    async def _fitted(
        self, twin: Twin, sources: Sequence[Source], timeout_seconds: float | None
    ) -> Sequence[Source]:
        """Returns the sources with their values as the twin's model takes them.

        The ledger cannot check a private value, so a misfit is found here or not at all.
        """
        model = None
        fitted = []
        if not any(is_file(source.path) for source in sources):
            async with best_effort(self._session, timeout_seconds):
                model = await self._writer.planner.models.get(twin.model)
        if model is None:
            return sources
        for source in sources:
            section, _, path = source.path.partition("/")
            value = canonical.decode(await source.chunk(0))
            try:
                value = model.fit(Slot(section), path, value)
            except LedgerError as misfit:
                if self._writer.refuses_misfits:
                    raise
                text = f"A private value of {twin.id} does not fit: {misfit.detail}."
                text += " Its readers will not get it as a property."
                warn([Finding(misfit.code, text, twin=twin.id, path=source.path)])
            fitted.append(_value_source(source.path, value))
        return fitted

    def _author(self) -> IdentityName:
        if self._session.identity is None:
            raise LedgerError(Code.BAD_REQUEST, "nobody signs: connect with an identity")
        return IdentityName(self._session.identity.name)

    async def readers(self, subjects: Iterable[str]) -> tuple[str, ...]:
        """Returns the subjects in order, with the author's member unless one matches the author.

        Raises:
            LedgerError: BAD_SUBJECT, BAD_READERS.
        """
        readers = set(subjects)
        author = self._author()
        own = f"member:{self._holders.own}"
        matching = {own, f"identity:{author}"}
        if any(reader.startswith(f"{own}:") for reader in readers):
            matching.update(subjects_of(author, await self._role(author)))
        if readers and readers.isdisjoint(matching):
            readers.add(own)
        return read_readers(sorted(readers))

    async def _role(self, identity: IdentityName) -> Role:
        return (await identity_record(self._reads, identity)).role

    async def _require_chosen(self, contents: Iterable[Content]) -> None:
        """Raises READERS_DIFFER unless this member has agreed to the present readers of each path.

        Any writer, a device too, may put first at a path and name its accomplices. It has agreed if
        this identity, or an admin or operator of the same member, wrote the newest version.
        """
        own = self._holders.own
        for content in contents:
            last = content.reference.author
            if last == self._author() or holders_of(content.readers) <= {own}:
                continue
            if names.member_of(last) != own or await self._role(last) not in KEEPERS:
                detail = (
                    f"{last} wrote {content.reference} for {', '.join(content.readers)}; nothing"
                    " was sent. Name these readers if they are to get yours too"
                )
                raise LedgerError(Code.READERS_DIFFER, detail)

    async def _twin(self, twin_id: str, timeout_seconds: float | None) -> Twin | None:
        """Returns the newest twin, or None. A device may write what it may not read."""
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
            if twin := await own_twin(self._holders, twin_id):
                return twin
            await self._session.linearize(timeout_seconds)
            return await self._reads.twin(twin_id, timeout_seconds)
        return None


def _plan(
    twin: Twin | None, path: str, named: tuple[str, ...], own: str
) -> tuple[tuple[str, ...], int]:
    """Returns the readers and the ``erased_through`` of a new version.

    Raises:
        LedgerError: READERS_DIFFER, PROPERTY_IS_PUBLIC.
    """
    readers = named or (f"member:{own}",)
    if twin is None:
        return readers, 0
    for public in (f"{prop.section}/{prop.path}" for prop in twin.properties):
        if overlap(path, public):
            raise LedgerError(Code.PROPERTY_IS_PUBLIC, f"{public} of {twin.id}")
    content = next((content for content in twin.contents if content.path == path), None)
    if content is None:
        return readers, 0
    present = content.readers
    if named and present and named != present:
        raise LedgerError(Code.READERS_DIFFER, f"{path} of {twin.id} is for {', '.join(present)}")
    return present or readers, content.erased_through


class _Upload:
    """Sends one source to the own member's node, continuing after lost connections."""

    def __init__(
        self,
        session: Session,
        holders: Holders,
        source: Source,
        header: Header,
        options: StagingOptions,
    ) -> None:
        self._session = session
        self._holders = holders
        self._source = source
        self._header = header
        self._options = options
        self._patience = Patience(session, options.timeout_seconds)
        self._furthest = dict.fromkeys(Phase, 0)

    async def run(self, staged: Staged) -> None:
        """Returns once enough holders have the content; raises the node's refusal."""
        clock = self._session.time
        lifetime_us = 2 * _VALID_US + self._source.size * _US_PER_BYTE
        lifetime_us = min(lifetime_us, STAGING_US_MAX - HOUR_US)
        while staged.expires_at_us < clock.now_us + _VALID_US:
            renewed = replace(staged, expires_at_us=clock.now_us + lifetime_us)
            failures = []
            for node in await self._own_nodes():
                if (failure := await self._try(node, renewed)) is None:
                    staged = renewed
                    break
                failures.append(failure)
            else:
                if not await self._patience.pause(failures):
                    raise _telling_failure(failures)

    async def _own_nodes(self) -> list[RemoteNode]:
        nodes = self._holders.nodes(())
        if not nodes:
            detail = f"content goes only to a node of {self._holders.own}; this client knows none"
            raise LedgerError(Code.NO_SUCH_NODE, detail)
        return nodes

    async def _try(self, node: RemoteNode, staged: Staged) -> LedgerError | None:
        final = FinalStatus()
        call = final.of(node.content.StageContent())  # type: ignore[call-arg]
        try:
            await self._exchange(call, staged)
        except (LedgerError, TimeoutError, grpc.aio.AioRpcError) as error:
            failure = self._holders.failure(node, final.instead_of(error))
            return _changed(self._source.path) if failure.code is Code.CONTENT_MISMATCH else failure
        finally:
            call.cancel()
        return None

    async def _exchange(self, call: Any, staged: Staged) -> None:
        count, seconds = self._header.chunk_count, self._patience.seconds
        start = StagingStart(
            content=staged.to_message(), header=self._header.encode(), copies=self._options.copies
        )
        # A write fails if the node has ended the call; the next read then says why.
        with suppress(asyncio.InvalidStateError):
            async with asyncio.timeout(seconds):
                await call.write(StageContentRequest(start=start))
        answer = await next_message(call, seconds)
        if answer is None:
            raise LedgerError(Code.ANSWER_UNPROVEN, "the node ended the staging without an answer")
        with suppress(asyncio.InvalidStateError):
            for index in range(answer.chunks, count):
                request = StageContentRequest(chunk=await self._source.chunk(index))
                async with asyncio.timeout(seconds):
                    await call.write(request)
                self._note(Phase.SENDING, index + 1)
            async with asyncio.timeout(seconds):
                await call.done_writing()
        # The node reports every few seconds, and gives up itself on holders that stand still.
        while (answer := await next_message(call, seconds)) is not None:
            if answer.chunks == count and answer.copied_chunks:
                self._note(Phase.COPYING, answer.copied_chunks)

    def _note(self, phase: Phase, chunks: int) -> None:
        size = self._header.size
        if self._furthest[phase] < chunks <= self._header.chunk_count:
            self._furthest[phase] = chunks
            self._patience.note_progress()
        self._options.report(Progress(phase, min(size, chunks * CHUNK_BYTES), size))
