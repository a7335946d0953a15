"""`twinledger mirror webhook`: tests, events that are set aside, and stopped webhooks."""

import asyncio
import functools
from collections.abc import Callable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.mirror.options import (
    DEFAULT_FOLDER,
    devnet_option,
    folder_option,
    with_variables,
)
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_answer, print_json, print_table, wants_json
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.following.status_file import read_running
from twinledger.portal.web.settings import DEFAULT_ADDRESS
from twinledger.portal.webhooks import cursors, notes, orders
from twinledger.portal.webhooks.cursors import CURSORS_FOLDER, SetAside, StoredCursor
from twinledger.portal.webhooks.events import message_of
from twinledger.portal.webhooks.failures import Failure
from twinledger.portal.webhooks.notes import Note
from twinledger.portal.webhooks.orders import Action, Order
from twinledger.portal.webhooks.receiver import Receiver
from twinledger.portal.webhooks.settings import WEBHOOKS_FILE, Form, Hook, read_hooks
from twinledger.system.files import platform
from twinledger.system.files.user_files import errors_naming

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
def list_entries(name: str | None, folder: Path) -> None:
    """Lists what the webhook NAME, or every webhook, has set aside."""
    stored = {each: _cursor(folder, each) for each in ([name] if name else _names(folder))}
    rows = [_fields(each, entry) for each, cursor in stored.items() for entry in cursor.set_aside]
    if wants_json():
        print_json(rows)
    elif rows:
        print_table(_COLUMNS, map(_cells, rows))
    else:
        click.echo("Nothing is set aside.")


@webhook.command(example="twinledger mirror webhook resend erp 3 4")
@click.argument("name")
@_numbers_argument
@_folder_options
def resend(name: str, numbers: Sequence[int], folder: Path) -> None:
    """Sends these entries of the webhook NAME again, or all of them.

    What fails again stays on the list.
    """
    _give(folder, name, Action.RESEND, numbers, "sends {} again")


@webhook.command(example="twinledger mirror webhook discard erp 3 4")
@click.argument("name")
@_numbers_argument
@click.option("--all", "every", is_flag=True, help="Discard every entry.")
@_folder_options
def discard(name: str, numbers: Sequence[int], every: bool, folder: Path) -> None:
    """Takes entries off the list of the webhook NAME, without sending them."""
    if bool(numbers) == every:
        raise click.UsageError("Give either the numbers of entries or --all.")
    _give(folder, name, Action.DISCARD, numbers, "discards {}")


@webhook.command(example="twinledger mirror webhook resume erp")
@click.argument("name")
@_folder_options
def resume(name: str, folder: Path) -> None:
    """Lets the webhook NAME go on where 410 Gone or a lost right has stopped it.

    It then passes the events so far that its identity may no longer read.
    """
    cursor = _cursor(folder, name)
    is_stopped = cursor.gone is not None or cursor.held_height is not None
    text = f"The webhook {name} is not stopped."
    if is_stopped:
        orders.give(folder / CURSORS_FOLDER, name, Order(Action.RESUME))
        text = f"The mirror resumes {name} {_when(folder, name)}."
    print_answer({"webhook": name, "resumed": is_stopped}, text)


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
def send_test(name: str, file: Path | None, folder: Path) -> None:
    """Sends a test to the webhook NAME now, from this process. No mirror needs to run."""
    hooks = read_hooks(file or folder / WEBHOOKS_FILE)
    if name not in hooks:
        detail = f"there is no webhook {excerpt(name)}, only {', '.join(hooks) or 'none'}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    hook, running = hooks[name], read_running(folder)
    if failure := asyncio.run(_try(hook, running.url if running else f"http://{DEFAULT_ADDRESS}")):
        message = f"The test of {name} has failed: {hook.host} {failure.reason}."
        remedy = "Correct the webhook's settings or its receiver, and test again."
        raise LedgerError(Code.CONFIG_INVALID, message=message, next_step=remedy)
    print_answer({"webhook": name, "host": hook.host}, f"{hook.host} has accepted the test.")


async def _try(hook: Hook, url: str) -> Failure | None:
    name = hook.entry.name
    if hook.entry.form is Form.MESSAGE:
        sentence = f"This is a test of the webhook {name}, and no alarm."
        note = Note.of("Test from twinledger", sentence, f"{url}/alarms")
        return (await notes.send(hook, note, hook.recipients)).failure
    now_us = platform.now_us()
    message = message_of(f"{name} test {now_us}", "webhook.test", now_us, 0, {"webhook": name})
    async with aclosing(Receiver(hook)) as receiver:
        return await receiver.post(message)


def _give(folder: Path, name: str, action: Action, numbers: Sequence[int], deed: str) -> None:
    cursor = _cursor(folder, name)
    listed = [each.number for each in cursor.set_aside]
    if unknown := {*numbers} - {*listed}:
        listing = Step.LIST_SET_ASIDE.inline(folder=folder)
        detail = f"{name} has no entry {min(unknown)}; see {listing}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    chosen, text = sorted({*numbers}) or listed, "Nothing is set aside."
    if chosen:
        for each in [range(it, it + 1) for it in numbers] or [range(chosen[0], chosen[-1] + 1)]:
            orders.give(folder / CURSORS_FOLDER, name, Order(action, each))
        entries = "1 entry" if len(chosen) == 1 else f"{len(chosen):,} entries"
        is_held = action is Action.RESEND and cursor.gone is not None
        when = f"once {name} is resumed" if is_held else _when(folder, name)
        text = f"The mirror {deed.format(entries)} {when}."
    print_answer({"webhook": name, "entries": chosen}, text)


def _when(folder: Path, name: str) -> str:
    running = read_running(folder)
    if running is None or running.outputs is None:
        return "when it starts"
    is_running = any(each.name == name for each in running.outputs.webhooks)
    return "within seconds" if is_running else f"once its file of webhooks names {name}"


def _names(folder: Path) -> list[str]:
    with errors_naming(folder):
        if not (folder / CURSORS_FOLDER).exists():
            detail = f"no webhook has run in {folder}; name the mirror's folder with --dir"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        return sorted(it.stem for it in (folder / CURSORS_FOLDER).iterdir() if it.suffix == ".json")


def _cursor(folder: Path, name: str) -> StoredCursor:
    names = _names(folder)
    cursor = cursors.load(folder / CURSORS_FOLDER / f"{name}.json") if name in names else None
    if cursor is None:
        detail = f"there is no webhook {excerpt(name)}, only {', '.join(names) or 'none'}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return cursor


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
    return [(row | {"blocks": " to ".join(heights), "reason": reason})[each] for each in _COLUMNS]
