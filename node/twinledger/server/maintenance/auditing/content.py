"""Compares a node's private properties and files with what the ledger says that it holds.

Findings name twin, path and version, which are public, and nothing of the content itself.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.content.header import open_header
from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.records import (
    ContentVersion,
    find_content,
    find_version,
    versions_prefix,
)
from twinledger.core.twins.content.rights import may_hold
from twinledger.core.twins.state_kinds import HELD
from twinledger.server.configuration import Configuration, load
from twinledger.server.maintenance.auditing.findings import Finding, Findings
from twinledger.server.maintenance.auditing.segments import SegmentAudit, held_collections
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import ContentStore, Listing
from twinledger.system.files import paths, platform

_SURPLUS: Final = "should have been destroyed"


def settings_of(folder: Path, config: Path | None) -> Configuration | None:
    """Returns the settings in `config`, or else those beside a data folder if they name it.

    Raises:
        LedgerError: CONFIG_INVALID, only for `config`.
    """
    if config is not None:
        return load(config)
    beside = folder.parent / "node.toml"
    try:
        settings = load(beside) if paths.is_file(beside) else None
    except LedgerError:
        return None
    return settings if settings and settings.node.data_dir.resolve() == folder.resolve() else None


def should_hold_content(chain: ChainReader, node_id: str) -> bool:
    """Returns whether the ledger makes a node the holder of any private value, file or series."""
    member = _member_of(chain, node_id)
    return member is not None and is_holder(chain, member)


def is_holder(chain: ChainReader, member: str) -> bool:
    """Returns whether the ledger makes a member the holder of any private value, file or series."""
    return any(_due(chain, member)) or any(held_collections(chain, member))


def _member_of(chain: ChainReader, node_id: str) -> str | None:
    nodes = load_consortium(chain).nodes
    return next((name for name, node in nodes if node.node_id == node_id), None)


@dataclass(frozen=True, slots=True)
class ContentAudit:
    """Adds the faults of one node's content to an audit. It changes no file."""

    chain: ChainReader
    chain_id: bytes
    findings: Findings
    notes: list[str]

    def run(self, node_id: str, settings: Configuration | None) -> None:
        """Checks the content that the settings locate; without them, notes what is unchecked."""
        member = _member_of(self.chain, node_id)
        if settings is None:
            if member is not None and any(_due(self.chain, member)):
                self.notes.append(
                    "Private values and files were not checked, since they are not in the data "
                    "folder. Name the node's settings with --config."
                )
            if member is not None and any(held_collections(self.chain, member)):
                self.notes.append("Private series were not checked: that needs --config.")
            return
        store = settings.content_store(self.chain_id)
        try:
            if member is not None:
                self._check_due(store, member)
                self._check_surplus(store, member)
                self._check_series(settings, member)
            elif any(store.all_items(tidy=False)) or any(store.folders.keys.rglob("*.key")):
                self.notes.append(
                    "The node is not on the ledger, but has private values or files, which no "
                    "erasure reaches: docs/operations/content.md says how to destroy them."
                )
        except LedgerError as error:
            self.findings.add(Finding(None, "content", "the folder", f"failed: {error.detail}"))

    def _check_series(self, settings: Configuration, member: str) -> None:
        store = settings.segment_store(self.chain_id, member)
        audit = SegmentAudit(self.chain, store, self.findings)
        audit.run(platform.now_us())
        if audit.checked:
            self.notes.append(f"Segments and seals that were checked: {audit.checked:,}.")

    def _check_due(self, store: ContentStore, member: str) -> None:
        count = 0
        for reference, number in _due(self.chain, member):
            count += 1
            if problem := self._problem(store, reference):
                self._report(f"version {number} of {reference}", problem)
        if count:
            self.notes.append(f"Versions of private values and files that were checked: {count:,}.")

    def _problem(self, store: ContentStore, reference: Reference) -> str | None:
        """Reads a version and checks it against its commitment, as its reader would."""
        try:
            item = store.open(reference)
            if not item.complete:
                return "is incomplete"
            header = open_header(self.chain_id, reference, item.raw_header)
            header.check_whole(item.read(index) for index in range(header.chunk_count))
        except LedgerError as error:
            if error.code is Code.CONTENT_UNAVAILABLE:
                raise
            return "is missing" if error.code is Code.CONTENT_NOT_FOUND else "is damaged or altered"
        return None

    def _check_surplus(self, store: ContentStore, member: str) -> None:
        unknown = 0
        for listing in store.all_items(tidy=False):
            reference = listing.reference
            content = find_content(self.chain, reference.twin_id, reference.path)
            version = find_version(self.chain, reference)
            if content is None:
                unknown += 1
            elif version is not None:
                if not may_hold(content, member, version.number):
                    self._report(f"version {version.number} of {reference}", _SURPLUS)
            elif _staged_before(listing, content.erased_through):
                self._report(f"a staged version of {reference}", _SURPLUS)
            else:
                unknown += 1
        if unknown:
            self.notes.append(
                f"Private values and files that wait for their transaction: {unknown:,}. The node "
                "destroys them if none comes."
            )

    def _report(self, record: str, problem: str) -> None:
        self.findings.add(Finding(None, "content", record, problem))


def _staged_before(listing: Listing, erased_through: int) -> bool:
    return listing.staged is not None and listing.staged.erased_through < erased_through


def _due(chain: ChainReader, member: str) -> Iterator[tuple[Reference, int]]:
    """Yields every version that the member should have, with its number."""
    for key in chain.scan_index(HELD, f"{member}/".encode()):
        twin_id, _, path = key.decode().partition("/")
        content = find_content(chain, twin_id, path)
        prefix = versions_prefix(twin_id, path)
        for version_key, raw in chain.scan(prefix):
            version = ContentVersion.decode(raw)
            if content is not None and may_hold(content, member, version.number):
                commitment = bytes.fromhex(version_key[len(prefix) :].decode())
                reference = Reference(content.twin_id, path, version.author, commitment)
                yield reference, version.number
