"""The replicated state: registers that clients write, and the node set that governance agrees on.

Pure and deterministic. An operation takes effect once, however often its id appears in the log. An
undo journal lets a crash roll back what was applied but not yet durable.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from struct import Struct
from typing import NewType, Self

from twinledger.consensus import Configuration, Entry, NodeId
from twinledger.consensus.types import CONFIGURATION

OperationId = NewType("OperationId", int)
Outcome = tuple[int, int]
"""The index an operation took effect at, and the register's value after it."""

_OPERATION = Struct(">QBBQ")
OPERATION_BYTES = _OPERATION.size
"""The size of an encoded operation without padding."""
_FIRST_CLIENT = 1 << 32
_SET_BITS = 32


GOVERN_KEY = 255
"""The key of every GOVERN operation. It has no register."""


class Action(IntEnum):
    """The effect of an operation on its register."""

    READ = 0
    WRITE = 1
    ADD = 2
    GOVERN = 3
    """Its value is a NodeSet: from this height on, these are to be the nodes."""


@dataclass(frozen=True, slots=True)
class NodeSet:
    """The agreed voters and learners, by node number."""

    voters: frozenset[int]
    learners: frozenset[int] = frozenset()

    def encode(self) -> int:
        """Returns both sets as one number of 64 bits."""
        return sum(1 << node for node in self.voters) | sum(
            1 << (node + _SET_BITS) for node in self.learners
        )

    @classmethod
    def decode(cls, value: int) -> Self:
        """Returns the sets that this number encodes."""
        bits = [bit for bit in range(2 * _SET_BITS) if value >> bit & 1]
        return cls(
            frozenset(bit for bit in bits if bit < _SET_BITS),
            frozenset(bit - _SET_BITS for bit in bits if bit >= _SET_BITS),
        )


@dataclass(frozen=True, slots=True)
class Operation:
    """One operation of one client."""

    id: OperationId
    action: Action
    key: int
    value: int

    def encode(self, padding: int = 0) -> bytes:
        """Returns the payload of an entry, padded with zeros."""
        return _OPERATION.pack(self.id, self.action, self.key, self.value) + bytes(padding)


def operation_id(client: int, sequence: int) -> OperationId:
    """Returns the id of a client's operation; no two share one."""
    return OperationId((client + 1) * _FIRST_CLIENT + sequence)


class Machine:
    """One node's applied state, and how much of it is durable."""

    __slots__ = (
        "_journal",
        "_registers",
        "applied",
        "configurations",
        "durable",
        "effects",
        "governed",
        "state_hash",
    )

    def __init__(self, configuration: Configuration) -> None:
        """Starts from genesis."""
        self.applied = 0
        self.durable = 0
        """Applied index that survives a power cut."""
        self.effects: dict[OperationId, Outcome] = {}
        self.state_hash = 0
        self.configurations: list[tuple[int, Configuration]] = [(0, configuration)]
        self.governed: list[tuple[int, NodeSet]] = []
        """The agreed node sets, each with the height from which it applies."""
        self._registers: dict[int, list[tuple[int, int]]] = {}
        self._journal: list[tuple[int, OperationId | None, int, int]] = []

    def apply(self, entry: Entry) -> Outcome | None:
        """Applies the next entry. Returns its operation's outcome, if that is new."""
        previous_hash = self.state_hash
        done, key = None, 0
        name: OperationId | None = None
        if entry.kind is CONFIGURATION:
            decoded = Configuration.decode(entry.payload)
            self.configurations.append((entry.index, decoded))
        elif entry.payload:
            name, action, key, value = _OPERATION.unpack_from(entry.payload)
            if name in self.effects:
                name = None
            else:
                done = self._take_effect(OperationId(name), action, key, value, entry.index)
        self.applied = entry.index
        self.state_hash = hash((previous_hash, entry.index, done))
        self._journal.append((entry.index, name, key, previous_hash))
        return done

    def _take_effect(
        self, name: OperationId, action: int, key: int, value: int, index: int
    ) -> Outcome:
        if action == Action.GOVERN:
            self.governed.append((index, NodeSet.decode(value)))
            outcome = self.effects[name] = (index, value)
            return outcome
        versions = self._registers.setdefault(key, [])
        old = versions[-1][1] if versions else 0
        new = value if action == Action.WRITE else old + value
        versions.append((index, new))
        outcome = self.effects[name] = (index, new)
        return outcome

    def read(self, key: int) -> int:
        """Returns a register's value; 0 before it was ever written."""
        versions = self._registers.get(key)
        return versions[-1][1] if versions else 0

    def value_at(self, key: int, index: int) -> int:
        """Returns the value a register had after the entry at `index`."""
        for written, value in reversed(self._registers.get(key, [])):
            if written <= index:
                return value
        return 0

    @property
    def configuration(self) -> Configuration:
        """The newest applied configuration."""
        return self.configurations[-1][1]

    @property
    def departed(self) -> set[NodeId]:
        """The nodes that were in an applied configuration and are not in the newest."""
        known = {node for _, configuration in self.configurations for node in configuration.members}
        return known.difference(self.configuration.members)

    def roll_back(self, index: int) -> None:
        """Undoes every effect above `index`, as a power cut does to state that was not durable."""
        while self._journal and self._journal[-1][0] > index:
            _, name, key, self.state_hash = self._journal.pop()
            if name is not None:
                del self.effects[name]
                if key != GOVERN_KEY:
                    self._registers[key].pop()
        while self.configurations[-1][0] > index:
            self.configurations.pop()
        while self.governed and self.governed[-1][0] > index:
            self.governed.pop()
        self.applied = self.durable = index

    def flush(self) -> None:
        """Makes all applied state durable."""
        self.durable = self.applied
        self._journal.clear()

    def image(self) -> "Machine":
        """Returns a copy of this state, which must be fully durable."""
        copy = Machine(self.configurations[0][1])
        copy.copy_from(self)
        return copy

    def copy_from(self, other: "Machine") -> None:
        """Copies another machine's state, which must be fully durable."""
        self.applied = self.durable = other.applied
        self.state_hash = other.state_hash
        self.effects = dict(other.effects)
        self.configurations = [other.configurations[-1]]
        self.governed = list(other.governed)
        self._registers = {key: list(versions) for key, versions in other.registers}
        self._journal.clear()

    @property
    def registers(self) -> Iterable[tuple[int, list[tuple[int, int]]]]:
        """Every register's versions. Must not be modified."""
        return self._registers.items()


def operation_id_of(payload: bytes) -> OperationId:
    """Returns the id of the operation that a payload carries."""
    return OperationId(_OPERATION.unpack_from(payload)[0])
