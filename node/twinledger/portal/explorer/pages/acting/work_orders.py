"""Open work orders, in the inbox and on a twin's page, and the form that closes one."""

from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from twinledger.client import operations
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import shortened
from twinledger.mirror.alarms import work_orders
from twinledger.mirror.alarms.work_orders import OPEN, STATUS
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, vocabulary
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.editing import inputs, notes
from twinledger.portal.explorer.editing.shapes import Shapes
from twinledger.portal.explorer.pages import sentences
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.portal.signing.actions import twins as actions
from twinledger.portal.web.principals import can_sign

ALL: Final = elements.address("/twins", {"q": f"status={OPEN} retired=false"})
_ON_A_TWIN: Final = 5
_VALUES_MAX: Final = 4
_VALUE_LENGTH_MAX: Final = 120
_ENDINGS: Final = ("closed", "done", "completed", "resolved", "finished")


class Order(NamedTuple):
    """An open work order. `values` are its first properties in words, and `targets` its twins."""

    id: str
    kind: str
    opened_us: int
    values: str
    targets: list[str]
    may_close: bool


def read_orders(view: View, twin_ids: Sequence[str]) -> list[Order]:
    """Returns the work orders with these ids."""
    return [_order(view.briefly(), twin_id) for twin_id in twin_ids]


def _order(view: View, twin_id: str) -> Order:
    twin = twins.get(view, twin_id)
    model = vocabulary.of_twin(view, twin_id)
    others = [value for value in twin.properties if value.key != STATUS][:_VALUES_MAX]
    values = (f"{model.name(other.key)}: {model.value(other.key, other.value)}" for other in others)
    return Order(
        twin_id,
        model.kind,
        twin.values[STATUS].time_us,
        "; ".join(shortened(value, _VALUE_LENGTH_MAX) for value in values),
        [link.target_id for link in twin.outgoing[:_VALUES_MAX]],
        work_orders.may_close(view, twin_id),
    )


def of_twin(view: View, twin_id: str) -> tuple[list[Order], bool]:
    """Returns the newest open work orders of a twin, and whether there may be more."""
    ids, has_more = work_orders.of_twin(view, twin_id, _ON_A_TWIN)
    return read_orders(view, ids), has_more


def twin_card(visit: Visit, listed: tuple[list[Order], bool]) -> None:
    """Adds the result of `of_twin`, unless it is empty."""
    orders, has_more = listed
    if orders:
        with elements.card("Open work orders", "now, whatever time the slider shows"):
            for order in orders:
                entry(visit, order)
            if has_more:
                elements.last_link("There are more", ALL)


def entry(visit: Visit, order: Order) -> None:
    """Adds a work order, with the button that closes it."""
    with elements.line(classes="entry update"):
        sentences.when(order.opened_us)
        with elements.line(classes="grows"):
            elements.text(order.kind, "value")
            elements.text(" for " if order.targets else "")
            elements.twin_links(order.targets)
            if order.values:
                elements.line(order.values)
            with elements.note():
                elements.twin_link(order.id)
            if not order.may_close:
                elements.note("You have no right to close it.")
            elif can_sign(visit.request):
                close = partial(_open_form, visit, order)
                elements.button("Close…", close, "button below", aria_label=f"Close {order.id}")


def endings(model: Vocabulary) -> dict[str, str]:
    """Returns the words of each status that may follow "open", the likeliest first."""
    shape = Shapes(model).of_key(STATUS)
    if shape is None or not shape.choices:
        return {_ENDINGS[0]: _ENDINGS[0]}
    others = [(str(value), words) for words, value in shape.choices if value != OPEN]
    return dict(sorted(others, key=lambda choice: choice[0].casefold() not in _ENDINGS))


async def _open_form(visit: Visit, order: Order) -> None:
    async def submit(fields: forms.Fields) -> None:
        if (status := fields.get("status", "")) not in options:
            raise inputs.incomplete_form("choose its new status")
        if order.id not in (await visit.ask(work_orders.of_twin, order.id, 1_000))[0]:
            raise LedgerError(Code.VALUE_CHANGED, f"{order.id} is no longer open")
        note = await note_fields.read(fields)
        closing = operations.update_twin(order.id, set={"status": status})
        action = actions.attach_all(order.id, note.files, readers=note.readers, then=[closing])
        mark = actions.mark_of(STATUS, {STATUS: OPEN}, ())
        await confirm(
            visit,
            f"{title}?",
            actions.if_unchanged(action, order.id, STATUS, mark),
            verb="Close the work order",
            then=note_fields.photo.finish,
            details=note.add_details,
        )

    title = f"Close the work order for {order.targets[0]}" if order.targets else f"Close {order.id}"
    with forms.dialog(visit, title):
        options = endings(await visit.ask(vocabulary.of_twin, order.id))
        audiences = await visit.ask(notes.audiences_of, order.id)
        with inputs.form(submit):
            forms.select("New status", "status", options, next(iter(options), ""))
            note_fields = notes.NoteFields(visit, audiences, "Note: what was done?")
