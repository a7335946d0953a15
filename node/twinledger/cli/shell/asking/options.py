"""`--ask`: puts the transaction of any writing command up for approval instead of executing it.

A command hands its operations to `submit` or `ask`, which prints the approval and exits. It calls
`refuse_to_ask` before any other lasting effect. One that does neither cannot sign (``sending``).
"""

import functools
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, NoReturn

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, finish, show
from twinledger.cli.shell.arguments import seconds_of
from twinledger.cli.shell.examples import SharedOption
from twinledger.cli.shell.options import asking_option
from twinledger.cli.shell.output import (
    leave_to_explain,
    note_lines,
    time_text,
)
from twinledger.cli.shell.rendering import is_aside_of_sale, read_warnings
from twinledger.client import AskedApproval, Ledger, Operation, Rejected, TransactionReceipt
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen

if TYPE_CHECKING:
    from twinledger.cli.shell.asking import rendering
else:
    rendering = deferred("twinledger.cli.shell.asking.rendering")

_TERMS: Final = "twinledger.asking"
_HINT_SECONDS: Final = 2.0
_FOR_THE_BUYER: Final = ("APPROVAL_NEEDS_ADMIN", "RULE_LACKS_RIGHT")


@frozen
class AskingTerms:
    """The options that go with `--ask`."""

    reason: str
    approvers: tuple[str, ...]
    expires_seconds: float
    dry_run: bool


def ask_options[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds `--ask` with its options. A `--reason` of the command's own serves for both."""

    @asking_option(
        "--ask",
        is_flag=True,
        help="Change nothing yet: put this up for approval by those who must sign it too.",
    )
    @asking_option(
        "--reason",
        "ask_reason",
        cls=SharedOption,
        metavar="TEXT",
        help="With --ask: why, for the approvers.",
    )
    @asking_option(
        "--approver",
        "approvers",
        multiple=True,
        metavar="SUBJECT",
        help="With --ask: who must approve instead, such as member:recycler. Repeatable.",
    )
    @asking_option(
        "--expires",
        default="7d",
        show_default=True,
        callback=seconds_of,
        metavar="DURATION",
        help="With --ask: how long it can be approved; 30d at most.",
    )
    @functools.wraps(command)
    def with_asking(
        *args: Any,
        ask: bool,
        approvers: tuple[str, ...],
        expires: int,
        ask_reason: str | None = None,
        **kwargs: Any,
    ) -> Any:
        ctx = click.get_current_context()
        if not ask:
            has_expiry = (
                ctx.get_parameter_source("expires") is not click.core.ParameterSource.DEFAULT
            )
            if approvers or has_expiry or ask_reason is not None:
                raise click.UsageError("--approver, --expires and this --reason need --ask")
            return command(*args, **kwargs)
        option = next(parameter for parameter in ctx.command.params if "--reason" in parameter.opts)
        reason = ctx.params.get(option.name or "") or ""
        if not reason.strip():
            raise click.UsageError("--ask needs --reason TEXT, which the approvers read")
        dry_run = kwargs.get("dry_run", False)
        if dry_run:
            kwargs["dry_run"] = False  # the command must come as far as its write
        if ctx.params.get("also"):
            raise click.UsageError("with --ask the others sign later, so leave out --also-sign")
        ctx.meta[_TERMS] = AskingTerms(reason, approvers, expires, dry_run)
        if isinstance(answer := command(*args, **kwargs), Answer):
            finish(answer)  # it may list the problems of a file, and then ends the command
        raise _nothing_to_ask()

    return with_asking


def asking_terms() -> AskingTerms | None:
    """Returns the terms on which the command asks for approval; None without `--ask`."""
    ctx = click.get_current_context(silent=True)
    return ctx.meta.get(_TERMS) if ctx else None


def not_approvable(fault: str) -> LedgerError:
    """Returns the error for a command that cannot be put up for approval."""
    return LedgerError(Code.NOT_APPROVABLE, f"{fault}. Nothing was sent")


def refuse_to_ask(fault: str) -> None:
    """Raises NOT_APPROVABLE with `--ask`."""
    if asking_terms():
        raise not_approvable(fault)


async def submit(ledger: Ledger, *changes: Operation) -> TransactionReceipt:
    """Submits a transaction or, with `--ask`, does what `ask` does."""
    if asking_terms():
        await ask(ledger, changes)
    return await ledger.submit(*changes)


async def ask(ledger: Ledger, changes: Sequence[Operation]) -> NoReturn:
    """Puts a transaction up for approval, prints that, and exits."""
    if not changes:
        raise _nothing_to_ask()
    terms: AskingTerms = click.get_current_context().meta[_TERMS]
    if all(change.HasField("transfer_twin") for change in changes):
        leave_to_explain(is_aside_of_sale)
        if not any(is_buyer(ledger, change.transfer_twin.new_owner) for change in changes):
            leave_to_explain(lambda finding: finding.code in _FOR_THE_BUYER)
    asked = await ledger.approvals.ask(
        *changes,
        reason=terms.reason,
        approvers=terms.approvers,
        expires_seconds=terms.expires_seconds,
        dry_run=terms.dry_run,
    )
    show(Answer(asked, _asked_lines(asked), read_warnings(asked.operations)))
    raise click.exceptions.Exit


def is_buyer(ledger: Ledger, new_owner: str) -> bool:
    """Returns whether the new owner itself signs. If it asks, it may see the sale only then."""
    return ledger.identity is not None and ledger.identity.member == new_owner


def _nothing_to_ask() -> LedgerError:
    return LedgerError(Code.APPROVAL_NOT_NEEDED, "it would change nothing")


def _asked_lines(asked: AskedApproval) -> Iterator[str]:
    parties = rendering.party_text(asked.parties, asked.required)
    if asked.number is None:
        yield f"Would ask {parties} for approval to:"
    else:
        yield f"Approval {asked.number} asks {parties} for approval to:"
    yield from rendering.operation_lines(asked.operations, full=False)
    if asked.receipt is None:
        yield from rendering.preview_lines(asked.preview, full=False)
        yield "\nNothing was asked or changed. This is one node's unproven answer."
    else:
        command = next_command(Step.SHOW_APPROVAL, number=asked.number)
        yield f"Nothing is changed yet. Answers: {command}"
        yield from note_lines(f"It can be approved until {time_text(asked.expires_at_us)}.")


async def pointing_to_ask(ledger: Ledger, error: LedgerError) -> LedgerError:
    """Returns an error with advice to ask, if that would help and is possible; else itself."""
    ctx = click.get_current_context(silent=True)
    lacks_buyer = error.fields.get("case") == "others_must_sign"
    if not (isinstance(error, Rejected) and (lacks_buyer or error.code is Code.SIGN_OFF_MISSING)):
        return error
    if ctx is None or "ask" not in ctx.params or asking_terms():
        return error
    try:
        state = await ledger.consortium(allow_uncertified=True, timeout_seconds=_HINT_SECONDS)
        Feature.APPROVALS.require(state.protocol_in_force)
    except LedgerError:
        return error
    advice = (
        "Repeat it with --ask --reason TEXT, and the others approve with their own keys. If you"
        " have their keys, add --also-sign KEY instead."
    )
    return Rejected(error.code, error.detail, error.receipt, next_step=advice)
