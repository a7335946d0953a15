"""The input elements with which a form edits a value."""

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording import units
from twinledger.portal.explorer import elements, viewer_zone
from twinledger.portal.explorer.acting import advice, forms
from twinledger.portal.explorer.editing import shapes
from twinledger.portal.explorer.editing.entries import ABSENT, Entry, Leaf, Locale, Maybe
from twinledger.portal.explorer.editing.shapes import PLAIN_KINDS, Shape, Shapes
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import PLAIN

_WITH_DECIMAL_POINT: Final = ("en", "he", "hi", "ja", "ko", "th", "zh")
_INPUT_TYPES: Final = {"date": "date", "dateTime": "datetime-local"}
_EXAMPLES: Final = {"time": "Like 08:30", "duration": "Like PT2H30M, or P3D for three days"}
_LINE_MAX: Final = 80


def locale_of(visit: Visit) -> Locale:
    """Returns how a page's viewer writes times and numbers."""
    language = visit.request.headers.get("accept-language", "")[:2].lower()
    return Locale(viewer_zone.current(), language in _WITH_DECIMAL_POINT)


def chooser(
    label: str, options: Mapping[str, str], chosen: str, draw: Callable[[str], object]
) -> None:
    """Adds a list of options, and below it what `draw` adds for the chosen one."""

    def redraw(key: str) -> None:
        with box.clear():
            try:
                draw(key)
            except LedgerError as error:
                advice.problem(error)

    with elements.line(classes="entering"):
        elements.choice(label, "", options, chosen, redraw)
    box = elements.line(classes="stack")
    redraw(chosen)


@contextmanager
def form(on_submit: Callable[[forms.Fields], Awaitable[object]]) -> Iterator[None]:
    """Adds a form that ends with the button that leads to its confirmation."""
    with forms.form(on_submit):
        yield
        forms.decision("Review")


def add(entry: Entry) -> None:
    """Adds a value's fields."""
    _add(entry.shape, iter(entry.leaves()))


def _add(shape: Shape, leaves: Iterator[Leaf]) -> None:
    if shape.kind != "object":
        _add_leaf(next(leaves))
        return
    with Tag("fieldset", "stack"):
        Tag("legend", text=shape.label)
        if shape.description:
            elements.note(shape.description)
        for field in shape.fields.values():
            _add(field, leaves)


def _add_leaf(leaf: Leaf) -> None:
    shape, kind = leaf.shape, leaf.shape.kind
    extra = {"dateTime": viewer_zone.name(), "json": "JSON"}.get(kind) or units.symbol(shape.unit)
    label = f"{shape.label} ({extra})" if extra else shape.label
    with elements.line():
        if kind == "choice":
            options = {str(number): words for number, (words, _) in enumerate(shape.choices)}
            element = forms.select(label, leaf.name, {"": "(not set)", **options}, leaf.text)
        elif kind == "json" or "\n" in leaf.text or len(leaf.text) > _LINE_MAX:
            element = forms.text_area(label, leaf.name, leaf.text)
        else:
            element = elements.field(label, leaf.name, leaf.text, _INPUT_TYPES.get(kind, "text"))
            element.set(autocomplete="off", step=1 if kind == "dateTime" else None)
        example = _EXAMPLES.get(kind) or (shape.expected and f"It takes {shape.expected}")
        if hints := " ".join(filter(None, (shape.description, example and f"{example}."))):
            element.set(aria_describedby=elements.note(hints).html_id)


class ValueInput:
    """The fields of one value. Without a shape from a model, its type can be chosen."""

    def __init__(
        self, visit: Visit, label: str, shape: Shape | None, drawn: Maybe = ABSENT, kind: str = ""
    ) -> None:
        """`kind` is the type that is chosen at first, if not that of the `drawn` value."""
        self._locale = locale_of(visit)
        self._label = label
        self._drawn = drawn
        self._own_kind = "string" if drawn is ABSENT else shapes.kind_of(drawn)
        self._entry = Entry("value", shape or self._own_shape(), self._locale, drawn)
        self._entry.leaves()  # so that a value which is too long ends the whole form
        if shape:
            add(self._entry)
        else:
            own = {"json": "Fields"} if self._entry.shape.fields else {}
            chooser("Type", PLAIN_KINDS | own, kind or self._own_kind, self._draw)

    def read(self, fields: forms.Fields, newest: Maybe = ABSENT) -> Maybe:
        """As `Entry.read`."""
        return self._entry.read(fields, newest)

    def _own_shape(self) -> Shape:
        return Shapes(PLAIN).of_value("" if self._drawn is ABSENT else self._drawn, self._label)

    def _draw(self, kind: str) -> None:
        if kind == self._own_kind:
            self._entry = Entry("value", self._own_shape(), self._locale, self._drawn)
        else:  # under another name, so that no text is read as a type for which it was not typed
            self._entry = Entry(kind, shapes.plain(kind, self._label), self._locale)
        add(self._entry)


def incomplete_form(what: str) -> LedgerError:
    """Returns the error of a form that lacks something."""
    return LedgerError(Code.FORM_INCOMPLETE, what)
