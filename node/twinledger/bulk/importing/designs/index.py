"""Reads and writes a design's twin, which lists its elements, and the marks on those elements.

Its index of elements only grows, in parts that are named by their content, and is written before
any element. So neither an interruption nor two imports at once can leave an element out of it.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from hashlib import sha256
from typing import Final, NamedTuple, Self

from twinledger.bulk.importing.design_versions import Version
from twinledger.client import operations
from twinledger.client.reading import twin_requests
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin, TwinSummary

LABEL: Final = "Design"
PREFIX: Final = "design-"
_ELEMENTS: Final = "index/elements/"
_NAMES: Final = "index/relationships/"
_SHARED: Final = "index/shared/"
_DIGESTS: Final = "index/digests"
_DIGESTS_MAX: Final = 200
_PART_CHARACTERS: Final = 16_000
"""Fits a transaction under any limit that a consortium may choose."""


def digest(texts: Iterable[str], length: int) -> str:
    """Returns the first `length` hexadecimal digits of a hash of the texts."""
    return sha256(" ".join(texts).encode()).hexdigest()[:length]


def design_path(path_root: str) -> str:
    """Returns the path at which an element names its design."""
    return f"{path_root}/design"


def removed_path(path_root: str) -> str:
    """Returns the path that marks an element as removed."""
    return f"{path_root}/removed"


class Marks(NamedTuple):
    """What an element's properties say about its design.

    Attributes:
        design_id: The design that it belongs to; empty if it has none.
        is_removed: Whether that design has removed it.
    """

    design_id: str
    is_removed: bool


def marks_of(twin: TwinSummary | None, path_root: str) -> Marks:
    """Returns the design of an element, if it has one, and whether that has removed it."""
    values = twin.reported if isinstance(twin, Twin) else {}
    design = values.get(design_path(path_root))
    return Marks(
        design if isinstance(design, str) else "", values.get(removed_path(path_root)) is True
    )


@dataclass(frozen=True, slots=True)
class DesignIndex:
    """A design as the ledger has it.

    Attributes:
        id: Its twin's id.
        name: The name that people know it by.
        twin: Its twin; None if the design is new.
        elements: The ids in all its files so far, also of elements that belong to other designs.
        relationships: The names of the relationships in them.
        size: The number of elements in its latest file.
        file: That file's name.
        digests: The digests of its last files; the latest comes last.
        exported: The time that the latest file states, if any.
        shared: The elements of other designs that the latest file has.
        member: The owner of its twin.
    """

    id: str
    name: str
    twin: Twin | None = None
    elements: frozenset[str] = frozenset()
    relationships: frozenset[str] = frozenset()
    size: int = 0
    file: str = ""
    digests: tuple[str, ...] = ()
    exported: str = ""
    shared: frozenset[str] = frozenset()
    member: str = ""

    @classmethod
    def new(cls, name: str, elements: Collection[str]) -> Self:
        """Returns a new design. Its id differs from that of another building with this name."""
        return cls(id_prefix(name) + digest([name, *sorted(elements)], 6), name)

    @classmethod
    def of(cls, twin: Twin) -> Self:
        """Reads a design's twin."""
        values = twin.reported
        elements = _words(twin, _ELEMENTS)
        size = values.get("elements")
        return cls(
            twin.id,
            str(values.get("name")),
            twin,
            elements,
            _words(twin, _NAMES),
            size if isinstance(size, int) else len(elements),
            str(values.get("file", "")),
            tuple(str(values.get(_DIGESTS, "")).split()),
            str(values.get("exported", "")),
            _words(twin, _SHARED),
            twin.owner,
        )

    def heading(self, file: str, size: int, version: Version) -> operations.Operation:
        """Returns the operation that creates the twin, or notes its latest file."""
        digests = [
            *(other_digest for other_digest in self.digests if other_digest != version.digest),
            version.digest,
        ]
        latest: dict[str, str | int] = {"file": file, "elements": size}
        latest[_DIGESTS] = " ".join(digests[-_DIGESTS_MAX:])
        if version.exported or self.exported:
            latest["exported"] = version.exported
        if self.twin is None:
            return operations.create_twin(self.id, model=LABEL, set={"name": self.name, **latest})
        return operations.update_twin(self.id, set=latest)

    def changes(
        self, elements: set[str], relationships: set[str], shared: set[str]
    ) -> Iterator[operations.Operation]:
        """Yields the operations that add what the index lacks of a file, and replace `shared`."""
        stored = self.twin.reported if self.twin else {}
        parts = dict(_parts(_ELEMENTS, elements - self.elements))
        parts |= _parts(_NAMES, relationships - self.relationships)
        parts |= _parts(_SHARED, shared)
        for path, part in parts.items():
            if stored.get(path) != part:
                yield operations.update_twin(self.id, set={path: part})
        if outdated := [path for path in stored if path.startswith(_SHARED) and path not in parts]:
            yield operations.update_twin(self.id, delete=outdated)


def id_prefix(name: str) -> str:
    """Returns how the ids of the designs with this name begin."""
    return f"{PREFIX}{re.sub(r'[^A-Za-z0-9_]+', '-', name)[:40].strip('-')}-"


async def design_ids(reads: Reads, prefix: str = PREFIX) -> list[str]:
    """Returns the designs that this identity may read and that are not retired."""
    request = twin_requests.listing(prefix, "", "", True, "")
    return [summary.id async for summary in reads.summaries(request) if summary.model == LABEL]


def _words(twin: Twin, prefix: str) -> frozenset[str]:
    parts = (str(value) for path, value in twin.reported.items() if path.startswith(prefix))
    return frozenset(word for part in parts for word in part.split())


def _parts(prefix: str, words: Collection[str]) -> Iterator[tuple[str, str]]:
    text = " ".join(sorted(words))
    start = 0
    while start < len(text):
        end = text.find(" ", start + _PART_CHARACTERS)
        part = text[start:] if end < 0 else text[start:end]
        yield prefix + digest([part], 12), part
        start += len(part) + 1
