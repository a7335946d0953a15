"""What a node remembers to be public, so that screening a plain write reads no disk."""

from dataclasses import dataclass, field
from typing import Final

from twinledger.core.execution.results import Execution
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.operations.exposure import PlainValue

_REMEMBERED_MAX: Final = 1 << 17
_PRIVATE_TALLIES: Final = (b"present/", b"private/")
"""These counts change when a path of a twin turns private, or is erased."""
_PUBLIC_RECORDS: Final = (b"property/", b"telemetry/")


@dataclass(slots=True)
class KnownPublic:
    """Twins that exist, and what is public in them.

    Attributes:
        twins: The twins that never had private data.
        paths: For each of the other twins, some paths that have a public value and no private name.
        without_series: The twins without a private series or model, for the `SeriesScreen`.
    """

    twins: set[TwinId] = field(default_factory=set)
    paths: dict[TwinId, set[tuple[str, bool]]] = field(default_factory=dict)
    without_series: set[TwinId] = field(default_factory=set)
    _added: int = 0

    def exists(self, twin_id: TwinId) -> bool:
        """Returns whether a twin is known to exist."""
        return twin_id in self.twins or twin_id in self.paths

    def has(self, value: PlainValue) -> bool:
        """Returns whether a value is known to need no declaration."""
        if value.twin_id in self.twins:
            return True
        may_have_new_fields = isinstance(value.change.value, dict)
        return not may_have_new_fields and _path(value) in self.paths.get(value.twin_id, ())

    def add_twin(self, twin_id: TwinId, *, has_private_data: bool) -> None:
        """Notes a twin that exists."""
        self._added += 1
        if has_private_data:
            self.paths.setdefault(twin_id, set())
        else:
            self.twins.add(twin_id)

    def add_path(self, value: PlainValue) -> None:
        """Notes that the path of a value is public."""
        self._added += 1
        self.paths.setdefault(value.twin_id, set()).add(_path(value))

    def update(self, more: KnownPublic) -> None:
        """Adds what was learnt from the present state. If that is too much, it forgets the rest."""
        if self._added + more._added > _REMEMBERED_MAX:
            self.twins = set()
            self.paths = {}
            self._added = 0
        self._added += more._added
        self.twins |= more.twins
        for twin_id, paths in more.paths.items():
            self.paths.setdefault(twin_id, set()).update(paths)

    def invalidate(self, execution: Execution) -> bool:
        """Forgets the twins whose public paths a block may have reduced. Returns True if any."""
        keys = [key for key in execution.tallies if key.startswith(_PRIVATE_TALLIES)]
        if None in execution.writes.values():
            deleted = (key for key, value in execution.writes.items() if value is None)
            public = (key for key in deleted if key.startswith(_PUBLIC_RECORDS))
            keys += [key for key in public if _twin_of(key) not in self.twins]
        for twin_id in map(_twin_of, keys):
            self.twins.discard(twin_id)
            self.paths.pop(twin_id, None)
        return bool(keys)


def _path(value: PlainValue) -> tuple[str, bool]:
    return value.change.rule_path, value.is_sample


def _twin_of(key: bytes) -> TwinId:
    return TwinId(key.split(b"/")[1].decode())
