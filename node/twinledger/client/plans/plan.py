"""A plan: one transaction as it would be signed, and what its writer should know about it."""

from collections.abc import Sequence
from dataclasses import field, replace
from typing import cast

from twinledger.client.operations import Operation
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.system.credentials.identity import Identity


@frozen
class WritePlan:
    """The result of `Ledger.plan`, for `submit`, `simulate` or `Approvals.ask`.

    Attributes:
        operations: The operations, in the form that their twins and models need.
        findings: Why they may not do what was meant, or are refused.
        authors: The signers; none for the client's own identity.
        public: Whether its plain values are meant for every member, even under a private name.
        refusal: The error of the first finding that stops it; None if it may be sent.
        meant: The operations as they were given, if the SDK may still give them another form.
        height: The height at which it read the twins whose versions it expects; else 0.
        models: Each twin whose values were converted, with its model at that time.
    """

    operations: tuple[Operation, ...]
    findings: tuple[Finding, ...] = ()
    authors: tuple[Identity, ...] = field(default=(), repr=False)
    public: bool = False
    refusal: LedgerError | None = None
    meant: tuple[Operation, ...] = field(default=(), repr=False)
    height: int = field(default=0, repr=False)
    models: tuple[tuple[str, str], ...] = field(default=(), repr=False)

    def check(self) -> None:
        """Raises its `refusal`, if it has one."""
        if self.refusal is not None:
            raise self.refusal


def stopped(plan: WritePlan, error: LedgerError) -> WritePlan:
    """Returns a plan with one more finding, which stops it."""
    finding = Finding(error.code, error.message, Weight.STOP, **error.fields)
    return replace(plan, findings=(*plan.findings, finding), refusal=plan.refusal or error)


def plan_or_operations(
    arguments: Sequence[Operation | WritePlan],
) -> WritePlan | Sequence[Operation]:
    """Returns what a call was given: one plan, or operations."""
    if WritePlan not in map(type, arguments):
        return cast("Sequence[Operation]", arguments)
    if len(arguments) > 1:
        raise LedgerError(Code.BAD_REQUEST, "a plan is a whole transaction, so pass it alone")
    return cast("WritePlan", arguments[0])
