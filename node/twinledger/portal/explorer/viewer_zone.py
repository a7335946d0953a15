"""The viewer's time zone. The browser keeps its name in a cookie; without one it is UTC.

It belongs to the page that is being drawn. Outside a page, as in a query's thread, it is UTC.
"""

import json
from datetime import datetime
from typing import Final
from zoneinfo import ZoneInfo

from fastapi import Request
from nicegui import ui
from nicegui.storage import request_contextvar

from twinledger.core.inputs.zones import zone_names
from twinledger.core.ledger.canonical import Timestamp

_COOKIE: Final = "twinledger-zone"
_UTC: Final = ZoneInfo("UTC")
_SCRIPT: Final = """<script>{
    const zone = Intl.DateTimeFormat().resolvedOptions().timeZone, cookie = `%s=${zone}`;
    const isKept = () => document.cookie.split("; ").includes(cookie);
    if (!isKept()) {
        document.cookie = `${cookie}; path=/; max-age=31536000; samesite=lax`;
        if (isKept() && zone !== %s) location.reload();
    }
}</script>"""


def adopt(request: Request) -> None:
    """Gives the page the cookie's zone. If the browser is in another, it loads the page again."""
    request_contextvar.set(request)  # the page's tasks inherit it, and its events restore it
    ui.add_head_html(_SCRIPT % (_COOKIE, json.dumps(current().key)))


def current() -> ZoneInfo:
    """Returns the zone of the page that is being drawn."""
    request = request_contextvar.get()
    key = request.cookies.get(_COOKIE) if request else None
    return ZoneInfo(key) if key and key in zone_names() else _UTC


def name() -> str:
    """Returns `America/New York`, or `UTC`."""
    return current().key.replace("_", " ")


def local(time_us: int) -> datetime | None:
    """Returns a time in the zone, or None outside the years 1 to 9999."""
    try:
        return Timestamp(time_us).to_datetime().astimezone(current())
    except OverflowError:
        return None


def abbreviation(time: datetime) -> str:
    """Returns `CEST`, or `UTC+04` for a zone that has no letters."""
    letters = time.tzname() or ""
    return letters if letters.isalpha() else f"UTC{letters}"
