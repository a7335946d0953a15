"""The operator's actions on webhooks. They run in their own process, and need no running mirror."""

from collections.abc import Sequence
from contextlib import aclosing
from pathlib import Path

from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.following.status_file import read_running
from twinledger.portal.web.settings import DEFAULT_ADDRESS
from twinledger.portal.webhooks import cursors, notes, orders
from twinledger.portal.webhooks.cursors import CURSORS_FOLDER, StoredCursor
from twinledger.portal.webhooks.events import message_of
from twinledger.portal.webhooks.failures import Failure
from twinledger.portal.webhooks.notes import Note
from twinledger.portal.webhooks.orders import Action, Order
from twinledger.portal.webhooks.receiver import Receiver
from twinledger.portal.webhooks.settings import WEBHOOKS_FILE, Form, Hook, read_hooks
from twinledger.system.files import platform
from twinledger.system.files.user_files import errors_naming


def webhook_names(folder: Path) -> list[str]:
    """Returns the webhooks that have run in a mirror's folder, or raises CONFIG_INVALID."""
    with errors_naming(folder):
        if not (folder / CURSORS_FOLDER).exists():
            detail = f"no webhook has run in {folder}; name the mirror's folder with --dir"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        return sorted(
            path.stem for path in (folder / CURSORS_FOLDER).iterdir() if path.suffix == ".json"
        )


def stored_cursor(folder: Path, name: str) -> StoredCursor:
    """Returns a webhook's position and what it has set aside, or raises BAD_REQUEST."""
    names = webhook_names(folder)
    cursor = cursors.load(folder / CURSORS_FOLDER / f"{name}.json") if name in names else None
    if cursor is None:
        detail = f"there is no webhook {excerpt(name)}, only {', '.join(names) or 'none'}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return cursor


def order_entries(folder: Path, name: str, action: Action, numbers: Sequence[int]) -> list[int]:
    """Has a webhook resend or discard these entries, or else all; returns their numbers."""
    listed = [entry.number for entry in stored_cursor(folder, name).set_aside]
    if unknown := {*numbers} - {*listed}:
        listing = Step.LIST_SET_ASIDE.inline(folder=folder)
        raise LedgerError(Code.BAD_REQUEST, f"{name} has no entry {min(unknown)}; see {listing}")
    spans = [range(number, number + 1) for number in numbers]
    if listed and not numbers:
        spans = [range(listed[0], listed[-1] + 1)]
    for span in spans:
        orders.give(folder / CURSORS_FOLDER, name, Order(action, span))
    return sorted({*numbers}) or listed


def order_resumption(folder: Path, name: str) -> bool:
    """Has a webhook go on if it is stopped, and returns whether it is."""
    cursor = stored_cursor(folder, name)
    is_stopped = cursor.gone is not None or cursor.held_height is not None
    if is_stopped:
        orders.give(folder / CURSORS_FOLDER, name, Order(Action.RESUME))
    return is_stopped


async def send_test_event(folder: Path, file: Path | None, name: str) -> str:
    """Sends a test to a webhook of `file`, or of the folder's own file; returns the host.

    Raises:
        LedgerError: BAD_REQUEST if there is no such webhook; CONFIG_INVALID if the test fails.
    """
    hooks = read_hooks(file or folder / WEBHOOKS_FILE)
    if name not in hooks:
        detail = f"there is no webhook {excerpt(name)}, only {', '.join(hooks) or 'none'}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    hook = hooks[name]
    running = read_running(folder)
    if failure := await _post_test(hook, running.url if running else f"http://{DEFAULT_ADDRESS}"):
        message = f"The test of {name} has failed: {hook.host} {failure.reason}."
        remedy = "Correct the webhook's settings or its receiver, and test again."
        raise LedgerError(Code.CONFIG_INVALID, message=message, next_step=remedy)
    return hook.host


async def _post_test(hook: Hook, url: str) -> Failure | None:
    name = hook.entry.name
    if hook.entry.form is Form.MESSAGE:
        sentence = f"This is a test of the webhook {name}, and no alarm."
        note = Note.of("Test from twinledger", sentence, f"{url}/alarms")
        return (await notes.send(hook, note, hook.recipients)).failure
    now_us = platform.now_us()
    message = message_of(f"{name} test {now_us}", "webhook.test", now_us, 0, {"webhook": name})
    async with aclosing(Receiver(hook)) as receiver:
        return await receiver.post(message)
