"""Holds how a building model's file differs from its stored design, and plans the bookkeeping.

The bookkeeping is what no entry of the file states: the design's own twin, and what becomes of the
elements and relationships that the file lacks.
"""

from dataclasses import dataclass

from twinledger.bulk.importing.comparison import Comparison, Write
from twinledger.bulk.importing.designs.choosing import DesignFile
from twinledger.bulk.importing.designs.index import (
    DesignIndex,
    design_path,
    marks_of,
    removed_path,
)
from twinledger.bulk.importing.designs.links import Links
from twinledger.bulk.records import Position
from twinledger.client import operations
from twinledger.client.sending.packing import Cost


@dataclass(frozen=True, slots=True)
class Revision:
    """The differences between a building model's file and the design that it revises.

    Attributes:
        own: The file's elements that this design may change.
        shared: The elements that belong to other designs, as the index is to list them.
        removed: The design's elements that the file lacks, and that are to be marked so.
        kept: The design's elements that the file lacks, each with another design that has it.
        heirs: The kept elements that pass to that other design.
        maybe_shared: The elements that the file lacks, and that a hidden design may have.
    """

    file: DesignFile
    design: DesignIndex
    own: set[str]
    shared: set[str]
    removed: list[str]
    kept: dict[str, DesignIndex]
    heirs: dict[str, DesignIndex]
    maybe_shared: set[str]
    links: Links

    @property
    def position(self) -> Position:
        """The file as a whole."""
        return Position(self.file.design.file)

    def plan(
        self,
        comparison: Comparison,
        operation: operations.Operation,
        twin_id: str,
        kind: str,
        number: int = 1,
    ) -> None:
        """Plans an operation that comes before the elements. The rest is as in `Write`."""
        raw = operation.SerializeToString()
        cost = Cost.of(operation, comparison.limits)
        comparison.plan(
            comparison.firsts, Write(raw, cost, kind, number, (twin_id,), self.position)
        )

    def plan_design(self, comparison: Comparison, *, has_changes: bool) -> bool:
        """Plans the design's twin, and returns whether the file becomes its latest."""
        design = self.design
        file = self.file
        size = len(self.file.elements)
        names = {name for _, name, _ in file.links}
        index = [*design.changes(file.elements, names, self.shared)]
        # An element that stays in the ledger may leave the file, or return, without any change.
        may_differ = self.kept or self.maybe_shared or size != design.size
        is_another = design.digests[-1:] != (file.version.digest,)
        if not (index or has_changes or (may_differ and is_another)):
            return False
        heading = design.heading(file.design.base_name, size, file.version)
        self.plan(comparison, heading, design.id, "properties" if design.twin else "twins")
        for operation in index:
            self.plan(comparison, operation, design.id, "properties", 0)
        return True

    def plan_absent(self, comparison: Comparison) -> None:
        """Plans what becomes of the relationships and the elements that the file lacks."""
        path_root = self.file.design.path_root
        for source, name, target in self.links.removed:
            operation = operations.unrelate(source, name, target)
            self.plan(comparison, operation, source, "removed_relationships")
        for twin_id in self.removed:
            operation = operations.update_twin(twin_id, set={removed_path(path_root): True})
            self.plan(comparison, operation, twin_id, "removed_twins")
        for twin_id in sorted(self.kept):
            mark = {design_path(path_root): self.heirs[twin_id].id} if twin_id in self.heirs else {}
            is_removed = marks_of(comparison.existing[twin_id], path_root).is_removed
            removal = [removed_path(path_root)] if is_removed else []
            if mark or removal:
                operation = operations.update_twin(twin_id, set=mark, delete=removal)
                self.plan(comparison, operation, twin_id, "properties")
