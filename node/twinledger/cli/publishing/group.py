"""`twinledger publish`: chooses what the public pages show, and where they are."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.publishing import disclosure
from twinledger.cli.publishing.preview import preview
from twinledger.cli.publishing.site import Site, address_warnings
from twinledger.cli.shell.arguments import escaping
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    print_json,
    print_sentence,
    print_table,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import escape_twin_id, path_name
from twinledger.ledger.json_form import to_json
from twinledger.ledger.untrusted import excerpt
from twinledger.mirror.reading.view import View
from twinledger.mirror.typed_names import split_names
from twinledger.portal.public import addresses, choosing
from twinledger.portal.public.settings import PARTS_MAX, VALUES_MAX, PublicSettings
from twinledger.portal.web.tls import server_context
from twinledger.proofs.wording.phrases import plural
from twinledger.twins.models.family import abbreviated_by

_yes_option = click.option("--yes", is_flag=True, help="Do not ask before it takes effect.")


def _names(_ctx: click.Context, _option: click.Parameter, texts: Sequence[str]) -> list[str]:
    return [*split_names(texts)]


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
    """


publish.add_command(preview)


@publish.command(example="twinledger publish add Pack --values soh,recall --parts contains")
@click.argument("model")
@click.option(
    "--values",
    multiple=True,
    callback=_names,
    metavar="A,B",
    help="The reported properties to show, and series for their newest sample. The most"
    " important first: the headline has only three.",
)
@click.option(
    "--parts",
    multiple=True,
    callback=_names,
    metavar="A,B",
    help="List the parts to which these relationships point.",
)
@click.option(
    "--incoming-parts",
    multiple=True,
    callback=_names,
    metavar="A,B",
    help="List the parts that point to the twin with these relationships.",
)
@_yes_option
@mirror_options
def add(
    model: str,
    values: list[str],
    parts: list[str],
    incoming_parts: list[str],
    yes: bool,
    connection: Connection,
    files: Files,
) -> None:
    """Publishes values of all your twins of MODEL, or replaces the earlier choice for it.

    MODEL is one version of a model, or a free label. Other versions, and models that extend it, are
    not included. A part is listed only if it has a page itself.
    """
    if len(values) > VALUES_MAX or len(parts) + len(incoming_parts) > PARTS_MAX:
        raise click.UsageError(
            f"a page has at most {VALUES_MAX} values and {PARTS_MAX} relationships"
        )
    site = Site.open(connection, files)
    old = site.stored_or_new()
    with site.reader() as mirror:
        chosen = mirror.ask(choosing.choose, model, values, parts, incoming_parts)
        others = [each for each in old.publications if each.model != chosen.model]
        new = old.changed(publications=sorted([*others, chosen], key=lambda each: each.model))
        reach = mirror.ask(choosing.reach, new, chosen)
    lines = disclosure.announcement(reach, old, new)
    disclosure.confirm([] if yes and wants_json() else lines, "Publish?", yes=yes)
    warnings = site.save(new) + disclosure.gap_warnings(reach)
    text = (
        f"Published {chosen.model}. For a twin's address and label: {site.step(Step.PRINT_LABEL)}"
    )
    content = to_json(reach) | {"discloses": [line.strip() for line in lines]}
    _report(site, new, content, text, warnings, is_new=True)


@publish.command("list", example="twinledger publish list")
@mirror_options
def list_publications(connection: Connection, files: Files) -> None:
    """Lists what is public, and says whether the pages are being served."""
    site = Site.open(connection, files)
    current, reaches = site.stored, []
    if current and current.publications:
        with site.reader() as mirror:
            reaches = [mirror.ask(choosing.reach, current, each) for each in current.publications]
    if current and reaches and not wants_json():
        rows = [
            (
                each.model,
                f"{reach.twins:,}",
                ", ".join(path_name(key.removeprefix("reported/")) for key in each.values) or None,
                ", ".join(map(disclosure.parts_text, each.parts)) or None,
            )
            for each, reach in zip(current.publications, reaches, strict=True)
        ]
        print_table(["MODEL", "TWINS", "VALUES", "PARTS"], rows)
    withdrawn = sorted(current.withdrawn) if current else []
    lines = [] if reaches else ["Nothing is public."]
    lines += [f"Withdrawn: {', '.join(withdrawn)}"] if withdrawn else []
    warnings = [warning for reach in reaches for warning in disclosure.gap_warnings(reach)]
    content = {"publications": reaches, "withdrawn": withdrawn}
    _report(site, current, content, "\n".join(lines), warnings)


@publish.command(
    example="""
twinledger publish withdraw Pack
twinledger publish withdraw --twin pack-7
"""
)
@click.argument("model", required=False)
@click.option(
    "--twin",
    "twin_ids",
    multiple=True,
    metavar="TWIN",
    callback=escaping(escape_twin_id),
    help="Only this twin, instead of a model. Repeatable.",
)
@click.option("--undo", is_flag=True, help="Give these twins their pages back.")
@_yes_option
@mirror_options
def withdraw(
    model: str | None,
    twin_ids: tuple[str, ...],
    undo: bool,
    yes: bool,
    connection: Connection,
    files: Files,
) -> None:
    """Ends the pages of MODEL, or of single twins, within two seconds.

    If you publish them again they get the same addresses, so their labels work again.
    """
    if bool(model) == bool(twin_ids) or (undo and model):
        raise click.UsageError("name either a MODEL or twins with --twin; --undo is for twins")
    site = Site.open(connection, files)
    old = site.stored_or_new()
    if model:
        named = [_published_model(old, model)]
        kept = [each for each in old.publications if each.model not in named]
        new = old.changed(publications=kept, has_old_labels=True)
    else:
        named = sorted(set(twin_ids))
        new = _restored(old, named, yes=yes) if undo else _without_twins(site, old, named)
    warnings, listed = site.save(new), ", ".join(named)
    text = f"Withdrew {listed}; labels lead to a notice. {disclosure.FOR_GOOD}"
    text = f"No longer withdrawn: {listed}." if undo else text
    _report(site, new, {"restored" if undo else "withdrawn": named}, text, warnings)


def _published_model(current: PublicSettings, name: str) -> str:
    published = [each.model for each in current.publications]
    meant = [name] if name in published else abbreviated_by(name, published)
    if len(meant) != 1:
        fault = "stands for several models" if meant else "is not published"
        choice = ", ".join(meant or published) or "nothing"
        detail = f"{excerpt(name)} {fault}; you can withdraw {choice}, or a twin with --twin"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return meant[0]


def _without_twins(site: Site, old: PublicSettings, twin_ids: Sequence[str]) -> PublicSettings:
    """Looks each twin up, since a mistyped id would leave the real one public."""
    with site.reader() as mirror:
        for twin_id in twin_ids:
            mirror.ask(View.twin, twin_id)
    return old.changed(withdrawn=old.withdrawn.union(twin_ids))


def _restored(old: PublicSettings, twin_ids: Sequence[str], *, yes: bool) -> PublicSettings:
    if others := set(twin_ids) - old.withdrawn:
        raise LedgerError(Code.BAD_REQUEST, f"{min(others)} is not withdrawn")
    line = f"This makes {plural(len(twin_ids), 'twin')} as public as the others of the same model."
    lines = [] if yes and wants_json() else [line, disclosure.FOR_GOOD]
    disclosure.confirm(lines, "Publish?", yes=yes)
    return old.changed(withdrawn=old.withdrawn.difference(twin_ids))


@publish.command(
    example="twinledger publish address --url https://products.example.com --listen 127.0.0.1:7482"
)
@click.option("--url", metavar="URL", help="How all addresses begin. Labels have it for years.")
@click.option("--listen", metavar="HOST:PORT", help="Serve the pages here.")
@click.option("--tls-certificate", type=FILE, help="The certificate for HTTPS, with its chain.")
@click.option("--tls-key", type=FILE, help="That certificate's private key.")
@click.option("--no-tls", is_flag=True, help="Serve plain HTTP again, as behind a proxy.")
@_yes_option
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
) -> None:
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
    _report(site, new, {}, text, warnings, is_new=True)


def _report(
    site: Site,
    current: PublicSettings | None,
    content: dict[str, Any],
    text: str,
    warnings: list[str],
    *,
    is_new: bool = False,
) -> None:
    """Prints a command's result, and whether the pages are served."""
    is_served = False
    if current and current.publications:
        problem = site.serving_problem(current, is_new=is_new)
        is_served, warnings = not problem, [*warnings, *filter(None, [problem])]
    if wants_json():
        where = {"url": current and current.base_url, "listen": current and current.listen}
        print_json(content | where | {"served": is_served} | warnings_json(warnings))
        return
    if text:
        print_sentence(text)
    if current and is_served:
        public = f" for {current.url}" if current.url else ""
        click.echo(f"The mirror serves the pages at {current.listen}{public}.")
    print_warnings(warnings)
