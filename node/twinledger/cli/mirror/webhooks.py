"""`twinledger mirror webhook`: tests webhooks, and handles stopped ones and set-aside events."""

import asyncio
import functools
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.mirror.options import (
    DEFAULT_FOLDER,
    devnet_option,
    folder_option,
    with_variables,
)
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    table_text,
)
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.following.status_file import read_running
from twinledger.portal.webhooks.cursors import SetAside
from twinledger.portal.webhooks.operating import (
    order_entries,
    order_resumption,
    send_test_event,
    stored_cursor,
    webhook_names,
)
from twinledger.portal.webhooks.orders import Action

_COLUMNS: Final = ("webhook", "number", "blocks", "events", "type", "twin", "reason")


@click.group(cls=ExampledGroup, example="twinledger mirror webhook list")
def webhook() -> None:
    """Tests webhooks, lists the events that they could not deliver, and sends those again.

    A running mirror follows these commands within seconds, and a stopped one when it starts.
    """


def _folder_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds `--dir` and `--devnet`; the command gets the mirror's `folder`."""

    @with_variables
    @folder_option
    @devnet_option
    @functools.wraps(command)
    def with_folder(folder: Path | None, devnet: Path | None, **kwargs: Any) -> Any:
        return command(folder=folder or (devnet or Path()) / DEFAULT_FOLDER, **kwargs)

    return with_folder


_numbers_argument = click.argument("numbers", metavar="[NUMBER]...", nargs=-1, type=int)


@webhook.command("list", example="twinledger mirror webhook list erp")
@click.argument("name", required=False)
@_folder_options
def list_entries(name: str | None, folder: Path) -> Answer:
    """Lists what the webhook NAME, or every webhook, has set aside."""
    rows = [
        _fields(listed, entry)
        for listed in ([name] if name else webhook_names(folder))
        for entry in stored_cursor(folder, listed).set_aside
    ]
    text = table_text(_COLUMNS, map(_cells, rows)) if rows else "Nothing is set aside."
    return Answer(rows, text)


@webhook.command(example="twinledger mirror webhook resend erp 3 4")
@click.argument("name")
@_numbers_argument
@_folder_options
def resend(name: str, numbers: Sequence[int], folder: Path) -> Answer:
    """Sends these entries of the webhook NAME again, or all of them.

    What fails again stays on the list.
    """
    return _give(folder, name, Action.RESEND, numbers, "sends {} again")


@webhook.command(example="twinledger mirror webhook discard erp 3 4")
@click.argument("name")
@_numbers_argument
@click.option("--all", "every", is_flag=True, help="Discard every entry.")
@_folder_options
def discard(name: str, numbers: Sequence[int], every: bool, folder: Path) -> Answer:
    """Takes entries off the list of the webhook NAME, without sending them."""
    if bool(numbers) == every:
        raise click.UsageError("Give either the numbers of entries or --all.")
    return _give(folder, name, Action.DISCARD, numbers, "discards {}")


@webhook.command(example="twinledger mirror webhook resume erp")
@click.argument("name")
@_folder_options
def resume(name: str, folder: Path) -> Answer:
    """Lets the webhook NAME go on where 410 Gone or a lost right has stopped it.

    It then passes the events so far that its identity may no longer read.
    """
    is_stopped = order_resumption(folder, name)
    text = f"The webhook {name} is not stopped."
    if is_stopped:
        text = f"The mirror resumes {name} {_when(folder, name)}."
    return Answer({"webhook": name, "resumed": is_stopped}, text)


@webhook.command("test", example="twinledger mirror webhook test on-call")
@click.argument("name")
@with_variables
@click.option(
    "--webhooks",
    "file",
    type=FILE,
    help="The file of webhooks. [default: webhooks.toml in the mirror's folder]",
)
@_folder_options
def send_test(name: str, file: Path | None, folder: Path) -> Answer:
    """Sends a test to the webhook NAME now, from this process. No mirror needs to run."""
    host = asyncio.run(send_test_event(folder, file, name))
    return Answer({"webhook": name, "host": host}, f"{host} has accepted the test.")


def _give(folder: Path, name: str, action: Action, numbers: Sequence[int], deed: str) -> Answer:
    is_held = action is Action.RESEND and stored_cursor(folder, name).gone is not None
    chosen = order_entries(folder, name, action, numbers)
    text = "Nothing is set aside."
    if chosen:
        when = f"once {name} is resumed" if is_held else _when(folder, name)
        text = f"The mirror {deed.format(plural(len(chosen), 'entry', 'entries'))} {when}."
    return Answer({"webhook": name, "entries": chosen}, text)


def _when(folder: Path, name: str) -> str:
    running = read_running(folder)
    if running is None or running.outputs is None:
        return "when it starts"
    is_running = any(report.name == name for report in running.outputs.webhooks)
    return "within seconds" if is_running else f"once its file of webhooks names {name}"


def _fields(name: str, entry: SetAside) -> dict[str, Any]:
    return {
        "webhook": name,
        "number": entry.number,
        "from_height": entry.span.position.height,
        "through_height": entry.through.height,
        "events": entry.count,
        "type": entry.type,
        "twin": entry.twin,
        "reason": entry.reason,
        "resending": entry.is_due,
    }


def _cells(row: dict[str, Any]) -> list[Any]:
    heights = dict.fromkeys(map(str, (row["from_height"], row["through_height"])))
    reason = f"{row['reason']} (being sent again)" if row["resending"] else row["reason"]
    cells = row | {"blocks": " to ".join(heights), "reason": reason}
    return [cells[column] for column in _COLUMNS]
