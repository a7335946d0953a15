"""`twinledger publish preview`: a page's content, from the function that the server uses."""

from typing import Any

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.publishing.disclosure import parts_text
from twinledger.cli.publishing.site import Site
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_json, print_table, wants_json
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.json_form import value_to_json
from twinledger.ledger.untrusted import printable
from twinledger.mirror.reading.view import View
from twinledger.portal.public.content import PublicContent, PublicTwin, public_content
from twinledger.portal.public.words import MISSING, Words


@exampled_command(example="twinledger publish preview pack-7")
@twin_argument
@mirror_options
def preview(twin_id: str, connection: Connection, files: Files) -> None:
    """Shows the values and parts on a twin's public page, also while no page is served."""
    site = Site.open(connection, files)
    with site.reader() as mirror:
        address, content = mirror.ask(_read, site, twin_id)
    if wants_json():
        parts = [_json(it.twin) | {"relationship": dict(it.relationship)} for it in content.parts]
        page = {"address": address, "parts": parts, "more_parts": content.more_parts}
        print_json(_json(content.twin) | page)
        return
    click.echo(f"{address}\n{printable(Words(content.twin).headline())}\n")
    rows = _rows(content.twin, None)
    rows += [row for it in content.parts for row in _rows(it.twin, parts_text(it.relationship))]
    print_table(["TWIN", "LISTED UNDER", "LABEL", "VALUE"], rows)
    if content.more_parts:
        click.echo("The page has no room for the other parts.")


def _read(view: View, site: Site, twin_id: str) -> tuple[str, PublicContent]:
    current, twin = site.require_page(view, twin_id)
    content = public_content(view, current, twin.twin_id)
    if content is None:
        raise LedgerError(Code.INTERNAL, f"the page of {twin_id} has no content")
    return current.address_of(twin.twin_id), content


def _rows(twin: PublicTwin, relationship: str | None) -> list[tuple[str | None, ...]]:
    words = Words(twin)
    cells = [
        (words.label(it.key), MISSING.get(it.status) or str(words.text(it.key, it.value)))
        for it in twin.values
    ]
    return [(twin.record.twin_id, relationship, *each) for each in cells or [("-", "-")]]


def _json(twin: PublicTwin) -> dict[str, Any]:
    values = [
        {"key": each.key, "status": each.status.value, "value": value_to_json(each.value)}
        for each in twin.values
    ]
    return {"twin": twin.record.twin_id, "headline": Words(twin).headline(), "values": values}
