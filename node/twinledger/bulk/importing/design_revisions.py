"""The part of a plan that says how a file changes a building model."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording.phrases import plural

_ELEMENTS_MAX: Final = 10
_CHANGES_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class ElementChange:
    """An element that is added, changed or removed.

    Attributes:
        id: Its twin.
        name: Its name in the model; may be empty.
        changes: For a changed one, each difference in words.
    """

    id: str
    name: str
    changes: tuple[str, ...] = ()

    def __str__(self) -> str:
        title = twin_name(self.id)
        title = f"{shortened(self.name, 60)} ({title})" if self.name else title
        more = len(self.changes) - _CHANGES_MAX
        changes = [*self.changes[:_CHANGES_MAX], *([f"and {more:,} more"] if more > 0 else [])]
        return f"{title}: {'; '.join(changes)}" if changes else title


@dataclass(frozen=True, slots=True)
class DesignRevision:
    """How an IFC or Brick file changes its design.

    Attributes:
        file: The file.
        design: The id of the design's twin.
        name: The design's name.
        is_new: Whether the file begins the design.
        added: The elements that it adds.
        changed: The elements whose values or relationships differ.
        removed: The elements that the file no longer has.
        unchanged: The number of the design's other elements.
        shared: The number of its elements that belong to other designs, and stay as they are.
        kept: The elements that the file no longer has, but that stay since another design has them.
    """

    file: str
    design: str
    name: str
    is_new: bool
    added: tuple[ElementChange, ...]
    changed: tuple[ElementChange, ...]
    removed: tuple[ElementChange, ...]
    unchanged: int
    shared: int
    kept: tuple[ElementChange, ...] = ()

    @property
    def has_changes(self) -> bool:
        """Whether the file differs from its design."""
        return bool(self.added or self.changed or self.removed)

    def lines(self) -> Iterator[str]:
        """Yields the lines of the plan."""
        kinds = {"added": self.added, "changed": self.changed, "removed": self.removed}
        kinds |= {"kept": self.kept} if self.kept else {}
        design = f"the design {self.name} (twin {self.design})"
        shared = f"; {self.shared:,} more belong to other designs" if self.shared else ""
        if self.is_new:
            yield f"{self.file} begins {design}, with {plural(len(self.added), 'element')}{shared}."
            return
        counts = ", ".join(f"{len(elements):,} {kind}" for kind, elements in kinds.items())
        yield f"{self.file} revises {design}: {counts}, {self.unchanged:,} unchanged{shared}."
        for kind, elements in kinds.items():
            yield from (f"  {kind:8}{element}" for element in elements[:_ELEMENTS_MAX])
            if (more := len(elements) - _ELEMENTS_MAX) > 0:
                yield f"  {kind:8}{more:,} more, which --json lists"
