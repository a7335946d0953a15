"""A draft is what a person is shown and confirms. Nothing else is signed for that confirmation."""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field

from twinledger.client import Operation, Simulation, WritePlan
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.portal.signing.actions import Action, has_segment


@dataclass(frozen=True, slots=True)
class Draft:
    """An action that was checked, and neither signed nor sent.

    Attributes:
        identity: Who would sign.
        plan: What would be signed. Only a command's deadline and the salted commitment of a private
            value or file are set later, and a correction gets its recounts.
        simulation: Their effect; None if it could not be tried as this identity.
        action: The action.
        key: Makes a second confirmation return the receipt of the first.
    """

    identity: IdentityName
    plan: WritePlan
    simulation: Simulation | None
    action: Action = field(repr=False)
    key: str = field(default_factory=secrets.token_hex, repr=False)

    @property
    def _is_correction(self) -> bool:
        return [operation.WhichOneof("kind") for operation in self.plan.operations] == [
            "correct_samples"
        ]

    def confirmed(self, transaction: Sequence[Operation]) -> list[Operation]:
        """Returns a transaction of the action in the form that was confirmed.

        Raises:
            LedgerError: CONFIRMATION_OUTDATED if the action now comes to other operations.
        """
        given = deciding(transaction)
        if [operation.commit_segment.corrects for operation in given] == [
            True
        ] and self._is_correction:
            return given  # of a private sample: the action's values are in the segment
        if has_segment(self.plan.operations):  # its bindings are sent first, on their own
            if any(_fixed(operation) not in self.plan.operations for operation in given):
                raise LedgerError(Code.CONFIRMATION_OUTDATED)
            return given
        if [*map(_fixed, given)] == [*map(_fixed, self.plan.operations)]:
            return [*transaction]
        if [*map(_fixed, given)] != [*map(_fixed, self.plan.meant)]:
            raise LedgerError(Code.CONFIRMATION_OUTDATED)
        forms = zip(given, self.plan.meant, self.plan.operations, strict=True)
        recounts = [operation for operation in transaction if operation.HasField("recount_samples")]
        return recounts + [
            own if own != meant or meant == final else final for own, meant, final in forms
        ]


def deciding(transaction: Sequence[Operation]) -> list[Operation]:
    """Returns all operations but recounts, which only prepare a correction and may be repeated."""
    return [operation for operation in transaction if not operation.HasField("recount_samples")]


def _fixed(operation: Operation) -> Operation:
    """Returns an operation without the fields that are new each time that it is built."""
    copy = Operation()
    copy.CopyFrom(operation)
    for step in (copy, *copy.ask_approval.operations):
        if step.HasField("put_content"):
            step.put_content.ClearField("commitment")
        if step.HasField("commit_segment"):
            segment = step.commit_segment
            segment.root = b""
            segment.file = b""
            segment.hours = 0
            segment.as_of = 0
        if step.HasField("send_command"):
            step.send_command.ClearField("deadline_us")
    return copy
