"""`twinledger publish`: chooses what the public pages show, and where they are."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.publishing import disclosure
from twinledger.cli.publishing.former_labels import choice_json, choice_lines, labels
from twinledger.cli.publishing.preview import preview
from twinledger.cli.publishing.shared import (
    content_options,
    require_room,
    site_answer,
    with_conditions,
    yes_option,
)
from twinledger.cli.publishing.site import Site, address_warnings
from twinledger.cli.publishing.withdrawing import withdraw
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    sentence,
    table_text,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.json_form import to_json
from twinledger.core.proofs.wording.phrases import plural
from twinledger.portal.public import addresses, choosing
from twinledger.portal.public.label_choice import LabelChoice, choice_of
from twinledger.portal.public.settings import Publication
from twinledger.portal.web.tls import server_context


@click.group(
    cls=ExampledGroup,
    example="""
twinledger publish add Pack --values soh,recall --parts contains --devnet D
twinledger publish preview pack-7 --devnet D
twinledger twin qr pack-7 --out pack-7.svg --devnet D
""",
)
def publish() -> None:
    """Gives your company's twins a page that anybody with its address can open, without a login.

    Nothing is public until you add a model. Run these commands as the user who owns your mirror's
    folder, with an admin's or auditor's key. A running mirror follows a change within two seconds.
    For twins that you bought with a label on them, see `labels`, which needs no mirror.
    """


publish.add_command(preview)
publish.add_command(labels)
publish.add_command(withdraw)


@publish.command(example="twinledger publish add Pack --values soh,recall --parts contains")
@click.argument("model")
@content_options
@yes_option
@mirror_options
def add(
    model: str,
    values: list[str],
    conditions: tuple[str, ...],
    parts: list[str],
    incoming_parts: list[str],
    yes: bool,
    connection: Connection,
    files: Files,
) -> Answer:
    """Publishes values of all your twins of MODEL, or replaces the earlier choice for it.

    MODEL is one version of a model, or a free label. Other versions, and models that extend it, are
    not included. A part is listed only if it has a page itself.
    """
    require_room(values, parts + incoming_parts)
    site = Site.open(connection, files)
    old = site.stored_or_new()
    with site.reader() as mirror:
        chosen = mirror.ask(choosing.choose, model, values, parts, incoming_parts)
        new = old.publishing(with_conditions(chosen, conditions))
        reach = mirror.ask(choosing.reach, new, chosen)
    lines = disclosure.announcement(reach, old, new)
    disclosure.confirm(lines, "Publish?", yes=yes)
    warnings = site.save(new) + disclosure.gap_warnings(site, reach)
    text = (
        f"Published {chosen.model}. For a twin's address and label: {site.step(Step.PRINT_LABEL)}"
    )
    content = to_json(reach) | {"discloses": [line.strip() for line in lines]}
    return site_answer(site, new, content, [sentence(text)], warnings, is_new=True)


@publish.command("list", example="twinledger publish list")
@mirror_options
def list_publications(connection: Connection, files: Files) -> Answer:
    """Lists what is public, and says whether the pages are being served."""
    site = Site.open(connection, files)
    current = site.stored
    reaches = []
    on_labels = LabelChoice()
    if current and current.publications:
        with site.reader() as mirror:
            reaches = [
                mirror.ask(choosing.reach, current, chosen) for chosen in current.publications
            ]
            on_labels = mirror.ask(choice_of, site.company)
    else:
        with suppress(LedgerError), site.reader() as mirror:  # it may not have run yet
            on_labels = mirror.ask(choice_of, site.company)
    withdrawn = sorted(current.withdrawn) if current else []
    lines = [_table(current.publications, reaches)] if current and reaches else []
    lines += map(sentence, _list_notes(reaches, on_labels, withdrawn))
    warnings = [warning for reach in reaches for warning in disclosure.gap_warnings(site, reach)]
    content = {
        "publications": reaches,
        "withdrawn": withdrawn,
        "labels_of_former_owners": choice_json(on_labels),
    }
    return site_answer(site, current, content, lines, warnings)


def _table(publications: Sequence[Publication], reaches: Sequence[choosing.Reach]) -> str:
    rows = [
        (
            chosen.model,
            f"{reach.twins:,}",
            ", ".join(path_name(key.removeprefix("reported/")) for key in chosen.values) or None,
            ", ".join(map(disclosure.parts_text, chosen.parts)) or None,
        )
        for chosen, reach in zip(publications, reaches, strict=True)
    ]
    return table_text(["MODEL", "TWINS", "VALUES", "PARTS"], rows)


def _list_notes(
    reaches: Sequence[choosing.Reach], on_labels: LabelChoice, withdrawn: Sequence[str]
) -> Iterator[str]:
    if not (reaches or on_labels.publications):
        yield "Nothing is public."
    for reach in reaches:
        if reach.sold:
            sold = plural(reach.sold, "sold twin")
            yield f"The labels of {sold} of {reach.model} show what the owner chooses."
    yield from choice_lines(on_labels)
    if withdrawn:
        yield f"Withdrawn: {', '.join(withdrawn)}"


@publish.command(
    example="twinledger publish address --url https://products.example.com --listen 127.0.0.1:7482"
)
@click.option("--url", metavar="URL", help="How all addresses begin. Labels have it for years.")
@click.option("--listen", metavar="HOST:PORT", help="Serve the pages here.")
@click.option("--tls-certificate", type=FILE, help="The certificate for HTTPS, with its chain.")
@click.option("--tls-key", type=FILE, help="That certificate's private key.")
@click.option("--no-tls", is_flag=True, help="Serve plain HTTP again, as behind a proxy.")
@yes_option
@mirror_options
def address(
    url: str | None,
    listen: str | None,
    tls_certificate: Path | None,
    tls_key: Path | None,
    no_tls: bool,
    yes: bool,
    connection: Connection,
    files: Files,
) -> Answer:
    """Sets the address of the public pages, and where the mirror serves them.

    Whatever you leave out stays as it is. The pages have a port of their own, so the explorer and
    its login need not be on the internet.
    """
    if bool(tls_certificate) != bool(tls_key) or (no_tls and tls_key):
        raise click.UsageError("give both --tls-certificate and --tls-key, or --no-tls")
    given = {"url": url, "listen": listen}
    fields: dict[str, Any] = {name: text for name, text in given.items() if text is not None}
    if tls_certificate and tls_key:
        server_context(tls_certificate, tls_key)
        fields |= {"tls_certificate": tls_certificate.absolute(), "tls_key": tls_key.absolute()}
    elif no_tls:
        fields |= {"tls_certificate": None, "tls_key": None}
    if not fields:
        raise click.UsageError("say what to set, such as --url or --listen")
    site = Site.open(connection, files)
    old = site.stored_or_new()
    new = old.changed(**fields)
    new.for_server()  # its refusal now, before it would take the pages down
    with site.reader():  # it is a mirror, and the user may manage it
        pass
    warnings = address_warnings(site, new)
    if new.base_url != old.base_url and not addresses.is_local(old.base_url):
        line = f"Labels that were printed for {old.base_url} stop working, unless you forward it."
        disclosure.confirm([] if yes else [line], "Change the address?", yes=yes)
        warnings += [line] if yes else []
    warnings += site.save(new)
    text = f"Addresses begin with {new.base_url}{addresses.PREFIX}"
    return site_answer(site, new, {}, [sentence(text)], warnings, is_new=True)
