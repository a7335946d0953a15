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
        return [each.WhichOneof("kind") for each in self.plan.operations] == ["correct_samples"]

    def confirmed(self, transaction: Sequence[Operation]) -> list[Operation]:
        """Returns a transaction of the action in the form that was confirmed.

        Raises:
            LedgerError: CONFIRMATION_OUTDATED if the action now comes to other operations.
        """
        given = deciding(transaction)
        if [it.commit_segment.corrects for it in given] == [True] and self._is_correction:
            return given  # of a private sample: the action's values are in the segment
        if has_segment(self.plan.operations):  # its bindings are sent first, on their own
            if any(_fixed(each) not in self.plan.operations for each in given):
                raise LedgerError(Code.CONFIRMATION_OUTDATED)
            return given
        if [*map(_fixed, given)] == [*map(_fixed, self.plan.operations)]:
            return [*transaction]
        if [*map(_fixed, given)] != [*map(_fixed, self.plan.meant)]:
            raise LedgerError(Code.CONFIRMATION_OUTDATED)
        forms = zip(given, self.plan.meant, self.plan.operations, strict=True)
        recounts = [each for each in transaction if each.HasField("recount_samples")]
        return recounts + [
            own if own != meant or meant == final else final for own, meant, final in forms
        ]


def deciding(transaction: Sequence[Operation]) -> list[Operation]:
    """Returns all operations but recounts, which only prepare a correction and may be repeated."""
    return [each for each in transaction if not each.HasField("recount_samples")]


def _fixed(operation: Operation) -> Operation:
    """Returns an operation without the fields that are new each time that it is built."""
    copy = Operation()
    copy.CopyFrom(operation)
    for each in (copy, *copy.ask_approval.operations):
        if each.HasField("put_content"):
            each.put_content.ClearField("commitment")
        if each.HasField("commit_segment"):
            segment = each.commit_segment
            segment.root, segment.file, segment.hours, segment.as_of = b"", b"", 0, 0
        if each.HasField("send_command"):
            each.send_command.ClearField("deadline_us")
    return copy
