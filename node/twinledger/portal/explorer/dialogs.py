"""A modal dialog: it keeps the focus, and Escape closes it."""

from typing import Final

from nicegui import ui

from twinledger.portal.explorer import elements
from twinledger.portal.explorer.elements import Tag

_KEEP_FOCUS: Final = """(event) => {
    // Or Tab would go on through the page behind the dialog.
    const stops = [...event.currentTarget.querySelectorAll(
        "a, button, input, select, summary, textarea, pre[tabindex]")];
    if (event.shiftKey) stops.reverse();
    const visible = stops.filter((each) => each.checkVisibility() && !each.disabled);
    if (event.key !== "Tab") return;
    const after = Node[`DOCUMENT_POSITION_${event.shiftKey ? "PRECEDING" : "FOLLOWING"}`];
    if (visible.some((each) => event.target.compareDocumentPosition(each) & after)) return;
    event.preventDefault();
    visible[0]?.focus();
}"""


class Dialog:
    """An open dialog, which replaces the one that `holder` had.

    Attributes:
        body: Its content, at first empty.
    """

    def __init__(self, holder: Tag, label: str) -> None:
        with holder.clear(), ui.dialog() as self._window, elements.line(classes="card"):
            self.body = Tag("div", "proof", aria_live="polite")
            self._cross = elements.button("", self.close, "close-dialog", aria_label="Close")
        self._window.props["aria-label"] = label
        self._window.on("keydown", js_handler=_KEEP_FOCUS)
        self._window.open()

    @property
    def is_open(self) -> bool:
        """Whether it was neither closed nor replaced."""
        return bool(self._window.value) and not self._window.is_deleted

    def close(self) -> None:
        """Closes it."""
        self._window.close()

    def ignore_outside_clicks(self) -> None:
        """Keeps it open at a stray tap beside it, which would lose what was typed."""
        self._window.props["no-backdrop-dismiss"] = True

    def hold(self, is_held: bool) -> None:
        """Keeps the user from closing it, or lets them again."""
        self._window.props.set_bool("persistent", is_held)
        self._cross.set_visibility(not is_held)

    def heading(self, title: str, tone: str = "") -> None:
        """Adds a title that takes the focus: the button that had it may be gone."""
        heading = Tag("h2", tone or "title", title, tabindex=-1, data_autofocus=True)
        heading.client.run_javascript(f"setTimeout(() => getHtmlElement({heading.id})?.focus())")
