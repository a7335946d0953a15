"""Fills in the explorer's forms on a real mirror, over a page's socket instead of in a browser."""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import requests
from websockets.sync.client import ClientConnection, connect

from tests.integration.inputs.rows import Row
from tests.support.cli.user import WITHIN_S
from tests.support.mirror.sockets import SOCKET, read_until
from twinledger.client import Code

Element = dict[str, Any]
_TYPES = {int: "long", float: "double", str: "string"}


class InexpressibleError(Exception):
    """A way in has no notation for a row."""


class Page:
    """The elements of an open page, by their ids, which grow."""

    def __init__(self, socket: ClientConnection, html: str) -> None:
        self._socket = socket
        self._id = re.findall(r"""client_id['"]: ?['"]([0-9a-f-]+)""", html)[0]
        self.elements: dict[int, Element] = {}
        self.scripts: list[str] = []
        self._update(json.loads(re.findall(r"createApp\(JSON.parse\(String.raw`(.*?)`", html)[0]))
        self._send("handshake", tab_id=self._id, document_id=self._id)

    def wait_for(self, is_wanted: Callable[[Element], object], after: int = 0) -> Element:
        """Returns the newest such element that is newer than `after`."""
        deadline = time.monotonic() + WITHIN_S
        while not (ids := [n for n, it in self.elements.items() if n > after and is_wanted(it)]):
            packet = str(self._socket.recv(deadline - time.monotonic()))
            if packet == "2":  # a ping
                self._socket.send("3")
            elif packet.startswith('42["update"'):
                self._update(json.loads(packet[2:])[1])
            elif packet.startswith('42["run_javascript"'):
                self.scripts.append(json.loads(packet[2:])[1]["code"])
        return self.elements[max(ids)]

    def fire(self, element: Element, *arguments: str) -> int:
        """Sends an element's event, and returns the id after which its answer begins."""
        (listener,) = (each["listener_id"] for each in element["events"])
        encoded = [json.dumps(each) for each in arguments]
        self._send("event", id=element["id"], listener_id=listener, args=encoded)
        return max(self.elements)

    def children(self, element: Element) -> list[Element]:
        return [self.elements[each] for each in element["children"]]

    def choose(self, label: str, key: str) -> None:
        select = self.wait_for(lambda it: it.get("aria-label") == label)
        if key not in [each["value"] for each in self.children(select)]:
            raise InexpressibleError
        self.wait_for(_is_field, self.fire(select, key))

    def _update(self, changed: dict[str, Any]) -> None:
        for key, it in changed.items():
            if isinstance(it, dict):
                self.elements[int(key)] = {"text": "", **it.get("props", {}), **it, "id": int(key)}
            elif it is None:
                self.elements.pop(int(key), None)

    def _send(self, event: str, **message: object) -> None:
        self._socket.send("42" + json.dumps([event, {"client_id": self._id, **message}]))


@contextmanager
def opened(session: requests.Session, url: str, path: str, zone: str) -> Iterator[Page]:
    cookies = {**session.cookies.get_dict(), "twinledger-zone": zone or "UTC"}
    headers = {"Cookie": "; ".join(map("=".join, cookies.items())), "Accept-Language": "en"}
    headers |= {key: it for key, it in session.headers.items() if key == "Authorization"}
    html = session.get(url + path, headers=headers, timeout=WITHIN_S).text
    address = f"{url.replace('http', 'ws', 1)}{SOCKET}&transport=websocket"
    options = {"proxy": None, "open_timeout": WITHIN_S, "max_queue": None}
    with connect(address, additional_headers=headers, **options) as socket:
        read_until(socket, "0")
        socket.send("40")
        read_until(socket, "40")
        yield Page(socket, html)


def enter(page: Page, row: Row) -> Code | None:
    """Enters a value on a twin's page, and confirms it. Returns the code of a refusal."""
    page.fire(page.wait_for(lambda it: it["text"] == "Add a value"))
    section = "telemetry" if row.sample else "reported"
    page.choose("Value", f"{section}/{row.name}" if row.has_model else section)
    if not row.has_model:
        page.choose("Type", "double" if row.is_text else _TYPES.get(type(row.given), "json"))
    field, form = page.wait_for(_is_field), page.wait_for(lambda it: it["tag"] == "form")
    fields = json.dumps({"name": row.name, field["name"]: _typed(page, field, row)})
    answer = page.wait_for(_is_answer, page.fire(form, fields))
    while answer["tag"] == "button":
        answer = page.wait_for(_is_answer, page.fire(answer))
    return _code(page, answer)


def _typed(page: Page, field: Element, row: Row) -> str:
    """Returns what a browser would send for the field."""
    is_one_of_several = not field["name"].endswith(".0")
    if is_one_of_several or (field.get("type") == "datetime-local" and not row.zone):
        raise InexpressibleError
    if field["tag"] == "select":
        options = {each["text"]: each["value"] for each in page.children(field)}
        if (label := {"true": "Yes", "false": "No"}.get(row.text, row.text)) not in options:
            raise InexpressibleError
        return str(options[label])
    return f"{row.given if isinstance(row.given, str) else row.json} {row.unit}".strip()


def _is_field(element: Element) -> bool:
    return bool(re.fullmatch(r"\w+\.\d+", element.get("name", "")))


def _is_answer(element: Element) -> bool:
    is_button = element["tag"] == "button" and element["text"] in ("Save", "Record", "Check again")
    return is_button or element["text"] == "Done" or element.get("role") == "alert"


def _code(page: Page, answer: Element) -> Code | None:
    if answer.get("role") != "alert":
        return None
    return Code(re.findall(r"\((\w+)\)$", page.children(answer)[-1]["text"])[0])
