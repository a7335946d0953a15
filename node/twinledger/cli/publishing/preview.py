"""`twinledger publish preview`: a page's content, from the function that the server uses."""

from typing import Any

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.publishing.disclosure import parts_text
from twinledger.cli.publishing.site import Site
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_json, print_sentence, print_table, wants_json
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.mirror.reading.view import View
from twinledger.portal.public.content import Blank, PublicContent, PublicTwin, public_content
from twinledger.portal.public.words import MISSING, NOTHING_PUBLISHED, Words


@exampled_command(example="twinledger publish preview pack-7")
@twin_argument
@mirror_options
def preview(twin_id: str, connection: Connection, files: Files) -> None:
    """Shows the values and parts on a twin's public page, also while no page is served."""
    site = Site.open(connection, files)
    with site.reader() as mirror:
        address, content, reason = mirror.ask(_read, site, twin_id)
    if isinstance(content, Blank):
        _print_blank(address, content, reason)
        return
    if wants_json():
        parts = [_json(it.twin) | {"relationship": dict(it.relationship)} for it in content.parts]
        page = {"address": address, "parts": parts, "more_parts": content.more_parts}
        print_json(_json(content.twin) | page | {"published": True})
        return
    click.echo(f"{address}\n{printable(Words(content.twin).headline())}\n")
    rows = _rows(content.twin, None)
    rows += [row for it in content.parts for row in _rows(it.twin, parts_text(it.relationship))]
    print_table(["TWIN", "LISTED UNDER", "LABEL", "VALUE"], rows)
    if content.more_parts:
        click.echo("The page has no room for the other parts.")


def _read(view: View, site: Site, twin_id: str) -> tuple[str, PublicContent | Blank, str]:
    """Returns the address, the content, and the reason why that would be blank."""
    twin = view.twin(twin_id)
    content = public_content(view, site.stored, twin.twin_id) if site.stored else None
    if site.stored is None or content is None:
        raise site.no_page(twin)
    reason = site.unpublished_because(twin) if isinstance(content, Blank) else ""
    return site.stored.address_of(twin.twin_id), content, reason


def _print_blank(address: str, blank: Blank, reason: str) -> None:
    if wants_json():
        page = {"twin": blank.twin_id, "headline": NOTHING_PUBLISHED, "values": [], "parts": []}
        rest = {"address": address, "more_parts": False, "published": False, "reason": reason}
        print_json(page | rest)
    else:
        click.echo(f"{address}\n{NOTHING_PUBLISHED}.\n")
        print_sentence(f"The page shows only the twin's id: {reason}.")


def _rows(twin: PublicTwin, relationship: str | None) -> list[tuple[str | None, ...]]:
    words = Words(twin)
    cells = [
        (
            words.label(it.key) + " (needs attention)" * it.is_trouble,
            MISSING.get(it.status) or str(words.text(it.key, it.value)),
        )
        for it in twin.values
    ]
    return [(twin.record.twin_id, relationship, *each) for each in cells or [("-", "-")]]


def _json(twin: PublicTwin) -> dict[str, Any]:
    values = [
        {"key": each.key, "status": each.status.value, "value": value_to_json(each.value)}
        for each in twin.values
    ]
    return {"twin": twin.record.twin_id, "headline": Words(twin).headline(), "values": values}
