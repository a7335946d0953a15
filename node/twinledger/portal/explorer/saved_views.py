"""Views of the list of twins that a user keeps under a name, in the browser and for one identity.

A view is only the parameters of an address, so the address is also how it is passed on.
"""

import json
from contextlib import suppress
from typing import Final

from nicegui import ui

from twinledger.portal.explorer import elements
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.web.public_url import prefixed

PARAMETERS: Final = ("model", "q", "owner", "custodian", "sort", "columns")
_VIEWS_MAX: Final = 20
_NAME_MAX: Final = 60
_STORED_MAX: Final = 200_000
_ANSWER_S: Final = 30.0
Views = dict[str, dict[str, str]]


def parse(stored: object) -> Views:
    """Returns the views in what a browser has stored, without anything that is no view."""
    views = None
    if isinstance(stored, str) and len(stored) <= _STORED_MAX:
        with suppress(ValueError, RecursionError):
            views = json.loads(stored)
    return {
        name[:_NAME_MAX]: {key: view[key] for key in PARAMETERS if isinstance(view.get(key), str)}
        for name, view in [*(views.items() if isinstance(views, dict) else ())][:_VIEWS_MAX]
        if isinstance(view, dict)
    }


class SavedViews:
    """The links to the saved views. It fills itself once the browser has the page."""

    def __init__(self, visit: Visit) -> None:
        self._visit, self._client = visit, ui.context.client
        self._key = json.dumps(f"twinledger views {prefixed(visit.request, '/')} {visit.identity}")
        self._links = Tag("div", "chips kinds region", role="group", aria_label="Saved views")
        ui.timer(0, self._show, once=True)

    def fields(self) -> None:
        """Adds a form's field `view` with its buttons. The form's handler calls `save`."""
        with elements.line(classes="filters"):
            name = self._visit.parameter("view")
            elements.field("Name of this view", "view", name, maxlength=_NAME_MAX)
            Tag("button", "button", "Save", type="submit")
            if name:
                elements.button("Delete", lambda: self._store(name[:_NAME_MAX], None))
        self._status = Tag("div", "note", role="status")
        self._status.write("This browser keeps it. To pass it on, copy the page's address.")

    async def _read(self) -> Views:
        script = f"try {{ return localStorage.getItem({self._key}) }} catch {{ return null }}"
        return parse(await self._client.run_javascript(script, timeout=_ANSWER_S))

    async def _show(self) -> None:
        with suppress(TimeoutError):  # the browser has left
            self._draw(await self._read())

    def _draw(self, views: Views) -> None:
        with self._links.clear():
            for name, parameters in views.items():
                address = elements.address("/twins", parameters | {"view": name})
                is_current = name == self._visit.parameter("view")
                elements.link(name, address, "chip saved", aria_current=is_current or None)

    async def save(self, name: str, columns: str) -> None:
        """Saves the present view with other columns, and opens it."""
        parameters = {key: self._visit.parameter(key) for key in PARAMETERS} | {"columns": columns}
        if not (name := forms.one_line(name)[:_NAME_MAX]):
            self._status.write("Give the view a name.")
        elif await self._store(name, parameters):
            self._visit.go_to(elements.address("/twins", parameters | {"view": name}))

    async def _store(self, name: str, parameters: dict[str, str] | None) -> bool:
        views = {key: view for key, view in (await self._read()).items() if key != name}
        views |= {name: parameters} if parameters else {}
        text = json.dumps(views)
        if len(views) > _VIEWS_MAX or len(text) > _STORED_MAX:
            self._status.write(f"Not saved: you have {len(views) - 1} views. Delete one first.")
            return False
        storing = f"localStorage.setItem({self._key}, {json.dumps(text)})"
        script = f"try {{ {storing}; return true }} catch {{ return false }}"
        if not await self._client.run_javascript(script, timeout=_ANSWER_S):
            self._status.write("This browser keeps nothing. Bookmark the page instead.")
            return False
        self._visit.remember(view=name if parameters else None)
        self._status.write(f"“{name}” is {'saved' if parameters else 'deleted'}.")
        self._draw(views)
        return True
