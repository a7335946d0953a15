"""The explorer's few kinds of element: plain HTML with the classes of ``explorer.css``.

Text from the ledger is hostile. Here it only ever becomes a text node or the value of an attribute.
Never pass it to `ui.html`, `ui.markdown`, a slot's template, `.props("...")` or `.classes()`.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, Final, Literal
from urllib.parse import quote, urlencode

from nicegui.element import Element

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import with_own_names
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import without_escapes
from twinledger.core.twins.models.naming import explicit_name
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.portal.explorer.words import authors as authors_in_words
from twinledger.portal.web.public_url import prefixed

_UNBROKEN: Final = "\N{NO-BREAK SPACE}"
_ADDRESSES: Final = ("href", "src", "action", "formaction")
Tone = Literal["", "proven", "attention", "failed"]
"""The accent means certified or proven, amber means look at this, red means a failed proof."""
ColumnHeading = str | Callable[[], object]
"""A text, or a function that adds one."""


class Tag(Element):
    """An HTML element. In the names of attributes an underscore stands for a hyphen."""

    def __init__(self, name: str, /, classes: str = "", text: str = "", **attributes: Any) -> None:
        super().__init__(name)
        self.classes(classes)
        self.write(text)
        self.set(**attributes)

    @property
    def words(self) -> str:
        """Its text."""
        return self._text or ""

    def set(self, **attributes: Any) -> None:
        """Sets attributes; None removes one. A path such as /twins gets the mirror's sub-path."""
        for name, content in attributes.items():
            is_path = name in _ADDRESSES and isinstance(content, str) and content.startswith("/")
            value = prefixed(self.client.request, content) if is_path else content
            self.props.set_optional(name.replace("_", "-"), value)

    def write(self, text: str) -> None:
        """Replaces its text, and escapes characters that hide or reorder their neighbours.

        Escaped ids and paths become their own names, except in `pre` and with the class `exact`.
        """
        if "_" in text and self.tag != "pre" and "exact" not in self.classes:
            text = with_own_names(without_escapes(text), str)
        text = _UNBROKEN.join(map(printable, text.split(_UNBROKEN)))
        if text != self.words:
            self._text = text
            self.update()


def address(path: str, parameters: Mapping[str, object] | Sequence[tuple[str, str]] = ()) -> str:
    """Returns an address on this server, without the parameters that are None or empty."""
    pairs = parameters.items() if isinstance(parameters, Mapping) else parameters
    given = [(name, value) for name, value in pairs if value not in (None, "")]
    return quote(path, safe="/:") + (f"?{urlencode(given, safe=':/')}" if given else "")


def text(words: str, classes: str = "") -> Tag:
    """Adds words within a line."""
    return Tag("span", classes, words)


def line(words: str = "", classes: str = "") -> Tag:
    """Adds a line of its own."""
    return Tag("div", classes, words)


def note(words: str = "") -> Tag:
    """Adds a small grey line."""
    return line(words, "note")


def link(words: str, href: str, classes: str = "", **attributes: Any) -> Tag:
    """Adds a link; with the class `button` it looks like one."""
    return Tag("a", classes, words, href=href, **attributes)


def last_link(words: str, href: str) -> None:
    """Adds the link with which a card's list ends."""
    with line(classes="entry note"):
        link(words, href)


def twin_link(twin_id: str, at: str = "", *, retired: bool = False) -> Tag:
    """Adds a twin's id as a link to its page, at the time of a slider if one is given."""
    name = link(twin_id, address(f"/twins/{twin_id}", {"at": at}), "name")
    if retired:
        text(" ")
        retired_mark()
    return name


def twin_links(twin_ids: Iterable[str]) -> None:
    """Adds the links of several twins, between commas."""
    for position, twin_id in enumerate(twin_ids):
        text(", " if position else "")
        twin_link(twin_id)


def retired_mark() -> Tag:
    """Adds the mark that a retired twin has wherever it is named."""
    return badge("retired", "attention")


def term(words: str, technical: str, classes: str = "") -> Tag:
    """Adds a model's word for something, whose technical name shows under the pointer."""
    return Tag("span", classes, words, title=None if technical == words else technical)


def model_link(words: str, model_id: str, classes: str = "") -> Tag:
    """Adds a link to a model's page; for a free label, to the twins that have it."""
    if model_id.startswith(CHECKED_PREFIX):
        return link(words, address(f"/models/{model_id}"), classes, title=model_id)
    return link(words, address("/twins", {"model": explicit_name(model_id)}), classes)


def rule_address(version_id: str, **parameters: str) -> str:
    """Returns the address of a rule's version, such as `acme/service@2`, or of a whole rule."""
    name, _, version = version_id.partition("@")
    return address(f"/rules/{name}", {"version": version, **parameters})


def rule_link(version_id: str, classes: str = "") -> Tag:
    """Adds `acme/service` as a link to one version."""
    name, _, version = version_id.partition("@")
    title = f"Version {version}" if version else None
    return link(name, rule_address(version_id), classes, title=title)


def authors(before: str, identities: Sequence[str], after: str = "", classes: str = "") -> Tag:
    """Adds authors between other words. A rule, which is always the only author, is a link."""
    if not (identities and is_rule_version(identities[0])):
        return text(f"{before}{authors_in_words(identities)}{after}", classes)
    with text(f"{before}rule ", classes) as whole:
        rule_link(identities[0])
        text(after)
    return whole


def approval_link(number: int, words: str = "", classes: str = "") -> Tag:
    """Adds a link to an approval, by default as `approval 12`."""
    return link(words or f"approval{_UNBROKEN}{number}", f"/approvals/{number}", classes)


def block_link(height: int) -> Tag:
    """Adds `block 97` as a link."""
    return link(f"block{_UNBROKEN}{height:,}", f"/blocks/{height}")


def button(words: str, action: Callable[[], Any], classes: str = "button", **more: Any) -> Tag:
    """Adds a button."""
    return Tag("button", classes, words, type="button", **more).on("click", action, [])


def badge(words: str, tone: Tone = "") -> Tag:
    """Adds a word or two in a rounded border."""
    return text(words, f"badge {tone}")


@contextmanager
def card(title: str = "", aside: str = "", classes: str = "") -> Iterator[Tag]:
    """Adds a card, with a title and a remark at its right if they are given."""
    with Tag("section", f"card {classes}") as section:
        if title:
            with line(classes="card-head"):
                Tag("h2", text=title)
                if aside:
                    note(aside)
        yield section


def bullets(texts: Iterable[str], classes: str = "") -> None:
    """Adds a list."""
    with Tag("ul", classes):
        for item_text in texts:
            Tag("li", text=item_text)


def details(summary: str, classes: str = "", **attributes: Any) -> Tag:
    """Adds a box that shows only its summary until it is opened."""
    with Tag("details", classes, **attributes) as box:
        Tag("summary", text=summary)
    return box


def figure(big: str, caption: str = "") -> Tag:
    """Adds a big number, and returns the caption below it, to which more may be added."""
    with line():
        line(big, "figure")
        return note(caption)


@contextmanager
def fact(label: str) -> Iterator[None]:
    """Adds a row with a label at its left; the caller adds what stands at its right."""
    with line(classes="fact"):
        text(label, "quiet")
        with line(classes="fact-value"):
            yield


def facts(rows: Mapping[str, str], classes: str = "") -> None:
    """Adds a row for each label and text."""
    for label, words in rows.items():
        with fact(label):
            text(words, classes)


@contextmanager
def table(
    headings: Sequence[ColumnHeading], numeric: Iterable[int] = (), classes: str = ""
) -> Iterator[Callable[[], Tag]]:
    """Adds a table, and yields the function that adds its next cell; rows follow by themselves.

    `numeric` are the columns that align right.
    On a phone each row becomes a block in which the cells repeat their headings.
    """
    right = set(numeric)
    labels = []
    with Tag("table", f"table {classes}"):
        with Tag("thead"), Tag("tr"):
            for column, heading in enumerate(headings):
                with Tag("th", "numeric" if column in right else "", scope="col"):
                    title = text(heading) if isinstance(heading, str) else heading()
                labels.append(title.words if isinstance(title, Tag) else "")
        body = Tag("tbody")
    cells: list[Tag] = []
    rows: list[Tag] = []

    def cell() -> Tag:
        column = len(cells) % len(headings)
        if column == 0:
            with body:
                rows.append(Tag("tr"))
        with rows[-1]:
            cells.append(Tag("td", "numeric" if column in right else "", data_label=labels[column]))
        return cells[-1]

    yield cell


def rest(count: int, classes: str = "note") -> None:
    """Adds `and 3 more` below a list, if `count` items are left out."""
    if count > 0:
        line(f"and {count:,} more", classes)


def empty(headline: str, advice: str = "") -> None:
    """Says that there is nothing to show, and why or what to do."""
    with line(classes="empty"):
        line(headline, "name")
        if advice:
            note(advice)


def alarm(headline: str, advice: str = "", tone: Tone = "attention") -> None:
    """Adds a box that asks for attention, and says what to do."""
    with Tag("div", f"alarm {tone}", role="alert"):
        line(headline, "name")
        if advice:
            line(advice)


def warnings(texts: Iterable[str]) -> None:
    """Adds the reasons why an answer may not be what was meant, if it has any."""
    for warning in texts:
        Tag("div", "alarm warning", warning, role="status")


def problem(error: LedgerError) -> None:
    """Adds an error with its next step."""
    alarm(error.message, f"{error.next_step} ({error.code})")


def loading(subject: str) -> Tag:
    """Says what is being loaded."""
    return Tag("div", "loading", f"Loading {subject}…", role="status")


def form(action: str, classes: str = "filters", **attributes: Any) -> Tag:
    """Adds a form whose fields become the parameters of an address."""
    return Tag("form", classes, action=action, method="get", **attributes)


def field(label: str, name: str, content: str = "", kind: str = "text", **more: Any) -> Tag:
    """Adds a labelled input to a form."""
    with Tag("label", "field"):
        text(label, "note")
        # Not `value`, to which Vue would reset the input whenever any part of the page changes.
        return Tag("input", type=kind, name=name, defaultValue=content, **more)


def choice(
    label: str,
    name: str,
    options: Mapping[str, str],
    chosen: str,
    on_change: Callable[[str], Any] | None = None,
) -> Tag:
    """Adds a labelled list of options, by value. Without `on_change` a choice submits its form."""
    with Tag("label", "field"):
        text(label, "note")
        with Tag("select", name=name, aria_label=label) as select:
            for key, words in options.items():
                Tag("option", text=words, value=key, selected=key == chosen)
    if on_change is None:
        return select.on("change", js_handler="(event) => event.target.form.requestSubmit()")
    return select.on(
        "change",
        lambda event: on_change(event.args) if event.args in list(options) else None,
        js_handler="(event) => emit(event.target.value)",
    )


def chips(
    label: str, options: Mapping[str, str], chosen: str, choose: Callable[[str], Any]
) -> None:
    """Adds a row of small buttons of which one is pressed."""
    buttons: dict[str, Tag] = {}

    def press(key: str) -> Any:
        for other, tag in buttons.items():
            tag.set(aria_pressed=other == key)
        return choose(key)

    with Tag("div", "chips", role="group", aria_label=label):
        for key, words in options.items():
            buttons[key] = button(words, partial(press, key), "chip", aria_pressed=key == chosen)
