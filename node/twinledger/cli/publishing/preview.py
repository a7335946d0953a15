"""`twinledger publish preview`: a page's content, from the function that the server uses."""

from collections.abc import Iterator
from typing import Any

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.publishing.disclosure import parts_text
from twinledger.cli.publishing.site import Site
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    sentence,
    table_text,
)
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.mirror.reading.view import View
from twinledger.portal.public.content import Blank, PublicContent, PublicTwin, public_content
from twinledger.portal.public.words import MISSING, NOTHING_PUBLISHED, Words


@exampled_command(example="twinledger publish preview pack-7")
@twin_argument
@mirror_options
def preview(twin_id: str, connection: Connection, files: Files) -> Answer:
    """Shows the values and parts on a twin's public page, also while no page is served."""
    site = Site.open(connection, files)
    with site.reader() as mirror:
        address, content, reason = mirror.ask(_read, site, twin_id)
    if isinstance(content, Blank):
        return _blank_answer(address, content, reason)
    parts = [_json(part.twin) | {"relationship": dict(part.relationship)} for part in content.parts]
    page = {"address": address, "parts": parts, "more_parts": content.more_parts, "published": True}
    return Answer(_json(content.twin) | page, _page_lines(address, content))


def _page_lines(address: str, content: PublicContent) -> Iterator[str]:
    yield f"{address}\n{printable(Words(content.twin).headline())}\n"
    rows = _rows(content.twin, None)
    for part in content.parts:
        rows += _rows(part.twin, parts_text(part.relationship))
    yield table_text(["TWIN", "LISTED UNDER", "LABEL", "VALUE"], rows)
    if content.more_parts:
        yield "The page has no room for the other parts."


def _read(view: View, site: Site, twin_id: str) -> tuple[str, PublicContent | Blank, str]:
    """Returns the address, the content, and the reason why that would be blank."""
    twin = view.twin(twin_id)
    content = public_content(view, site.stored, twin.twin_id) if site.stored else None
    if site.stored is None or content is None:
        raise site.no_page(twin)
    reason = site.unpublished_because(twin) if isinstance(content, Blank) else ""
    return site.stored.address_of(twin.twin_id), content, reason


def _blank_answer(address: str, blank: Blank, reason: str) -> Answer:
    page = {"twin": blank.twin_id, "headline": NOTHING_PUBLISHED, "values": [], "parts": []}
    rest = {"address": address, "more_parts": False, "published": False, "reason": reason}
    explanation = sentence(f"The page shows only the twin's id: {reason}.")
    return Answer(page | rest, [address, f"{NOTHING_PUBLISHED}.", "", explanation])


def _rows(twin: PublicTwin, relationship: str | None) -> list[tuple[str | None, ...]]:
    words = Words(twin)
    cells = []
    for value in twin.values:
        label = words.label(value.key)
        text = MISSING.get(value.status) or str(words.text(value.key, value.value))
        cells.append((f"{label} (needs attention)" if value.is_trouble else label, text))
    return [(twin.record.twin_id, relationship, *pair) for pair in cells or [("-", "-")]]


def _json(twin: PublicTwin) -> dict[str, Any]:
    values = [
        {"key": value.key, "status": value.status.value, "value": value_to_json(value.value)}
        for value in twin.values
    ]
    return {"twin": twin.record.twin_id, "headline": Words(twin).headline(), "values": values}
