"""The `twinledger twin` commands that send requests to devices, list them and answer them."""

from contextlib import aclosing
from functools import partial

import click

from twinledger.cli.shell.answers import Answer, narrate, show
from twinledger.cli.shell.arguments import escape_callback, seconds_of, unless_assignment
from twinledger.cli.shell.asking.options import ask, asking_terms
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.dry_runs import (
    dry_run_option,
    submit_or_simulate,
    write_answer,
)
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import full_option
from twinledger.cli.shell.output import (
    sentence,
    table_text,
    time_text,
)
from twinledger.cli.shell.rendering import value_text
from twinledger.cli.twins.writing import NEGATIVE_VALUES, value_argument
from twinledger.client import (
    Command,
    CommandOutcome,
    CommandStatus,
    Ledger,
    Simulation,
    Slot,
    TransactionReceipt,
    Twin,
    operations,
)
from twinledger.core.inputs.values import read_value
from twinledger.core.ledger.escapes import escape_path, path_name
from twinledger.core.ledger.untrusted import printable

_NAME = click.argument("name", callback=escape_callback(partial(unless_assignment, escape_path)))


@exampled_command(
    "command",
    example="""
twinledger twin command pump-7 reboot --wait --devnet D
twinledger twin command pump-7 motor/start 1450 --within 5m --device utility/gateway-1 --devnet D
""",
    context_settings=NEGATIVE_VALUES,
)
@twin_argument
@_NAME
@value_argument("request", "null")
@click.option(
    "--within",
    default="30s",
    show_default=True,
    callback=seconds_of,
    metavar="DURATION",
    help="How long a device has to answer, such as 30s, 5m or 2h; a day at most.",
)
@click.option("--device", default="", metavar="IDENTITY", help="The one device that may answer.")
@click.option(
    "--wait",
    is_flag=True,
    help="Wait for the answer; exit with 1 if it is an error, or none comes.",
)
@dry_run_option
@full_option
@writing_options
def send_command(
    twin_id: str,
    name: str,
    request: str,
    within: int,
    device: str,
    wait: bool,
    dry_run: bool,
    full: bool,
    connection: Connection,
) -> Answer:
    """Asks a twin's devices to do something, such as reboot, with a VALUE if it needs one."""

    async def send(ledger: Ledger) -> CommandOutcome | Simulation:
        value = (await ledger.twins.parse(twin_id, {name: request}, slot=Slot.REQUEST))[name]
        if dry_run or asking_terms():
            due = ledger.now_us + within * 1_000_000
            operation = operations.send_command(twin_id, name, value, deadline=due, device=device)
            return await (ledger.simulate(operation) if dry_run else ask(ledger, [operation]))
        sent = await ledger.twins.command(
            twin_id, name, value, within_seconds=within, device=device, wait=False
        )
        narrate(sentence(f"Sent {name} to {twin_id} as request {sent.number}."))
        return await ledger.twins.outcome(twin_id, sent.number) if wait else sent

    outcome = connection.run(send)
    if isinstance(outcome, Simulation):
        return write_answer(outcome)
    has_failed = outcome.status in (CommandStatus.FAILED, CommandStatus.EXPIRED)
    lines = [_outcome_text(outcome, full)] if wait else []
    return Answer(outcome, lines, exit_code=int(has_failed), is_bare=True)


def _outcome_text(outcome: CommandOutcome, full: bool) -> str:
    if outcome.status is CommandStatus.EXPIRED:
        return "Expired: no device answered in time. One may have acted without answering."
    return f"{','.join(outcome.answered_by)} answered: {_answer_text(outcome, full)}"


def _answer_text(answer: Command | CommandOutcome, full: bool) -> str:
    """Returns `done`, `done, 12.5` or `failed, "jammed"`."""
    if answer.error is not None:
        return f"failed, {value_text(answer.error, full=full)}"
    return "done" if answer.result is None else f"done, {value_text(answer.result, full=full)}"


@exampled_command(
    "commands",
    example="""
twinledger twin commands pump-7 --devnet D
twinledger twin commands pump-7 --follow --json --profile device.toml
""",
)
@twin_argument
@click.option("--follow", is_flag=True, help="Also show new requests as they come, until Ctrl-C.")
@full_option
@connection_options
def list_commands(twin_id: str, follow: bool, full: bool, connection: Connection) -> None:
    """Shows a device the requests that wait for its answer, oldest first.

    Requests that name another device are left out. With --json it prints one object a line.
    """

    async def work(ledger: Ledger) -> int:
        count = 0
        async with aclosing(ledger.twins.commands(twin_id, follow=follow)) as requests:
            async for request in requests:
                count += 1
                show(Answer(request, _request_text(request, full), is_bare=True), one_line=True)
        return count

    if not connection.run(work):
        narrate(sentence(f"No request to {twin_id} waits for an answer of this identity."))


def _request_text(request: Command, full: bool) -> str:
    value = "" if request.value is None else f" {value_text(request.value, full=full)}"
    due = f"answer before {time_text(request.deadline_us)}"
    name = printable(path_name(request.name))
    return f"request {request.number}  {name}{value}  from {request.sender}  {due}"


@exampled_command(
    example="""
twinledger twin answer pump-7 reboot 12 --profile device.toml
twinledger twin answer pump-7 motor/start 13 --error jammed --profile device.toml
""",
    context_settings=NEGATIVE_VALUES,
)
@twin_argument
@_NAME
@click.argument("number", type=click.IntRange(1))
@value_argument("result", "null")
@click.option("--error", metavar="TEXT", help="Answer that it failed, and why.")
@dry_run_option
@writing_options
def answer(
    twin_id: str,
    name: str,
    number: int,
    result: str,
    error: str | None,
    dry_run: bool,
    connection: Connection,
) -> Answer:
    """Answers a request as a device: it is done, with a VALUE if it has a result, or it failed."""
    build = partial(operations.answer_command, twin_id, name, number, error=error)
    build(read_value(result))  # finds mistakes before any node is asked

    async def send(ledger: Ledger) -> TransactionReceipt | Simulation:
        value = (await ledger.twins.parse(twin_id, {name: result}, slot=Slot.RESPONSE))[name]
        return await submit_or_simulate(ledger, [build(value)], dry_run=dry_run)

    return write_answer(connection.run(send))


def requests_table(twin: Twin, full: bool) -> str:
    """Returns the table of a twin's newest requests."""
    rows = [
        (
            request.number,
            request.name,
            None if request.value is None else value_text(request.value, full=full),
            request.sender,
            request.device,
            time_text(request.deadline_us),
            _answer_text(request, full) if request.answered else "none",
        )
        for request in twin.commands
    ]
    return table_text(("REQUEST", "COMMAND", "VALUE", "FROM", "FOR", "DEADLINE", "ANSWER"), rows)
