"""The clients' history, and the first of two linearizability checks: by log index.

Every answer names the index at which it was true. Then two rules suffice, each checked in constant
time when an answer arrives. First, its index is not below that of any answer known at its
invocation (a write's is above, because it is new). Second, the committed log gives that value at
that index.
"""

from dataclasses import dataclass

from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.machine import Action, Machine, Operation, OperationId, Outcome


@dataclass(slots=True)
class Call:
    """One operation as its client saw it. Times count all invocations and returns."""

    operation: Operation
    invoked: int
    floor: int
    """The highest index that any client knew when this operation was invoked."""
    returned: int | None = None
    value: int = 0


class History:
    """All calls of all clients."""

    __slots__ = ("_by_id", "_floor", "_moment", "_reference", "calls")

    def __init__(self, reference: Machine) -> None:
        """Takes the `reference` machine, which applies the committed log."""
        self.calls: list[Call] = []
        self._reference = reference
        self._by_id: dict[OperationId, Call] = {}
        self._moment = 0
        self._floor = 0

    def invoke(self, operation: Operation) -> None:
        """Records the first invocation of an operation."""
        self._moment += 1
        call = Call(operation, self._moment, self._floor)
        self._by_id[operation.id] = call
        self.calls.append(call)

    def complete(self, name: OperationId, outcome: Outcome) -> None:
        """Records and checks an answer."""
        call = self._by_id[name]
        self._moment += 1
        call.returned = self._moment
        witness, call.value = outcome
        if call.operation.action is Action.READ:
            self._check_read(call, witness)
        else:
            self._check_write(call, outcome)
        self._floor = max(self._floor, witness)

    @property
    def acknowledged(self) -> list[OperationId]:
        """Every write that its client knows to be done."""
        return [
            call.operation.id
            for call in self.calls
            if call.returned is not None and call.operation.action is not Action.READ
        ]

    def _check_write(self, call: Call, outcome: Outcome) -> None:
        name = call.operation.id
        if self._reference.effects.get(name) != outcome:
            raise InvariantBroken(
                "acknowledged is committed", f"operation {name:x} was answered {outcome}"
            )
        if outcome[0] <= call.floor:
            raise InvariantBroken(
                "linearizability", f"operation {name:x} took effect before it was asked for"
            )

    def _check_read(self, call: Call, witness: int) -> None:
        name, key = call.operation.id, call.operation.key
        if witness < call.floor:
            raise InvariantBroken(
                "linearizability", f"read {name:x} of index {witness} is older than {call.floor}"
            )
        if witness > self._reference.applied:
            raise InvariantBroken("linearizability", f"read {name:x} saw the future")
        if self._reference.value_at(key, witness) != call.value:
            raise InvariantBroken(
                "linearizability", f"read {name:x} saw {call.value}, never true at {witness}"
            )
