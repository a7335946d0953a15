"""The twin of a design, and the marks on its elements.

Its index only grows, in parts that are named by their content, and is written before any element.
So neither an interruption nor two imports at once can leave an element out of it.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from hashlib import sha256
from typing import Final, Self

from twinledger.client import operations
from twinledger.client.records.twins import Twin, TwinSummary

LABEL: Final = "Design"
PREFIX: Final = "design-"
_ELEMENTS: Final = "index/elements/"
_NAMES: Final = "index/relationships/"
_PART_CHARACTERS: Final = 16_000
"""Fits a transaction under any limit that a consortium may choose."""


def digest(texts: Iterable[str], length: int) -> str:
    """Returns some hexadecimal digits that stand for the texts."""
    return sha256(" ".join(texts).encode()).hexdigest()[:length]


def design_path(top: str) -> str:
    """Returns the path at which an element names its design."""
    return f"{top}/design"


def removed_path(top: str) -> str:
    """Returns the path that marks an element as removed."""
    return f"{top}/removed"


def marks_of(twin: TwinSummary | None, top: str) -> tuple[str, bool]:
    """Returns the design of an element, if it has one, and whether that has removed it."""
    values = twin.reported if isinstance(twin, Twin) else {}
    design = values.get(design_path(top))
    return design if isinstance(design, str) else "", values.get(removed_path(top)) is True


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
    """

    id: str
    name: str
    twin: Twin | None = None
    elements: frozenset[str] = frozenset()
    relationships: frozenset[str] = frozenset()
    size: int = 0

    @classmethod
    def new(cls, name: str, elements: Collection[str]) -> Self:
        """Returns a new design. Its id differs from that of another building with this name."""
        letters = re.sub(r"[^A-Za-z0-9_]+", "-", name)[:40].strip("-")
        return cls(f"{PREFIX}{letters}-{digest([name, *sorted(elements)], 6)}", name)

    @classmethod
    def of(cls, twin: Twin) -> Self:
        """Reads a design's twin."""
        values = twin.reported

        def words(prefix: str) -> frozenset[str]:
            parts = (str(it) for path, it in values.items() if path.startswith(prefix))
            return frozenset(word for each in parts for word in each.split())

        elements, size = words(_ELEMENTS), values.get("elements")
        size = size if isinstance(size, int) else len(elements)
        return cls(twin.id, str(values.get("name")), twin, elements, words(_NAMES), size)

    def additions(
        self, file: str, elements: Collection[str], relationships: Collection[str]
    ) -> Iterator[operations.Operation]:
        """Yields the operations that note a revision, and add what the index lacks of it."""
        latest: dict[str, str | int] = {"file": file, "elements": len(elements)}
        if self.twin is None:
            yield operations.create_twin(self.id, model=LABEL, set={"name": self.name, **latest})
        else:
            yield operations.update_twin(self.id, set=latest)
        yield from self._parts(_ELEMENTS, {*elements} - self.elements)
        yield from self._parts(_NAMES, {*relationships} - self.relationships)

    def _parts(self, prefix: str, words: Collection[str]) -> Iterator[operations.Operation]:
        text = " ".join(sorted(words))
        start = 0
        while start < len(text):
            end = text.find(" ", start + _PART_CHARACTERS)
            part = text[start:] if end < 0 else text[start:end]
            yield operations.update_twin(self.id, set={prefix + digest([part], 12): part})
            start += len(part) + 1
