"""`twinledger publish withdraw`: ends pages, and the values on the labels of former owners."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.publishing import disclosure
from twinledger.cli.publishing.shared import site_answer, yes_option
from twinledger.cli.publishing.site import Site
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    sentence,
)
from twinledger.client import Ledger
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.models.family import abbreviated_by
from twinledger.mirror.reading.view import View
from twinledger.portal.public import bought
from twinledger.portal.public.settings import PublicSettings, Selection

_LEDGER_SECONDS_MAX: Final = 5.0
"""A mirror's own pages can be withdrawn while no node answers."""
_FOR_LABELS: Final = "For the labels that former owners printed, add --labels"


@exampled_command(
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
    callback=escape_callback(escape_twin_id),
    help="Only this twin, instead of a model. Repeatable.",
)
@click.option("--undo", is_flag=True, help="Give these twins their pages back.")
@click.option(
    "--labels",
    "only_labels",
    is_flag=True,
    help="Only on the labels that former owners printed. This needs no mirror.",
)
@yes_option
@mirror_options
def withdraw(
    model: str | None,
    twin_ids: tuple[str, ...],
    undo: bool,
    only_labels: bool,
    yes: bool,
    connection: Connection,
    files: Files,
) -> Answer:
    """Ends the pages of MODEL, or of single twins, within two seconds.

    If you publish them again they get the same addresses, so their labels work again. It also ends
    the values that you chose for the labels of former owners.
    """
    if bool(model) == bool(twin_ids) or (undo and model):
        raise click.UsageError("name either a MODEL or twins with --twin; --undo is for twins")
    if only_labels:
        return _withdraw_labels(connection, model, sorted(set(twin_ids)), undo=undo, yes=yes)
    site = _own_site(connection, files)
    old = site.stored_or_new()
    named = [_published_model(old, model)] if model else sorted(set(twin_ids))
    if undo:
        _confirm_restoring(old, named, yes=yes)
    elif not model:
        with site.reader() as mirror:  # a mistyped id would leave the real one public
            for twin_id in named:
                mirror.ask(View.twin, twin_id)
    new = _changed(old, named, is_model=bool(model), undo=undo)
    warnings = site.save(new)
    listed = ", ".join(named)
    sold = f" {disclosure.LABELS_OF_SOLD}" if model else ""
    text = f"Withdrew {listed}; labels lead to a notice.{sold} {disclosure.FOR_GOOD}"
    text = f"No longer withdrawn: {listed}." if undo else text
    hurried = replace(
        connection, timeout_seconds=min(connection.timeout_seconds, _LEDGER_SECONDS_MAX)
    )
    change = partial(_changed, named=named, is_model=bool(model), undo=undo)
    try:
        if hurried.run_up_to_date(lambda ledger: bought.change_choice(ledger, change)):
            text += " The labels that former owners printed follow this too."
    except LedgerError as error:
        warnings.append(
            f"The labels that former owners printed may be unchanged: {error.summary} If you have"
            " chosen values for those, have an admin repeat this with --labels."
        )
    content = {"restored" if undo else "withdrawn": named}
    return site_answer(site, new, content, [sentence(text)], warnings)


def _own_site(connection: Connection, files: Files) -> Site:
    try:
        return Site.open(connection, files)
    except LedgerError as error:
        if error.code is not Code.CONFIG_INVALID:
            raise
        raise LedgerError(error.code, f"{error.detail}. {_FOR_LABELS}") from None


def _changed[Chosen: Selection](
    old: Chosen, named: Sequence[str], *, is_model: bool, undo: bool
) -> Chosen:
    if is_model:
        return old.withdrawing(named[0])
    return old.changed(withdrawn=old.withdrawn - {*named} if undo else old.withdrawn | {*named})


def _withdraw_labels(
    connection: Connection, model: str | None, twin_ids: Sequence[str], *, undo: bool, yes: bool
) -> Answer:
    async def read(ledger: Ledger) -> bought.StoredChoice:
        await bought.require_admin(ledger)
        if not undo:
            for twin_id in twin_ids:
                await ledger.twins.get(twin_id)
        return await bought.read_choice(ledger)

    stored = connection.run_up_to_date(read)
    named = [_published_model(stored.choice, model)] if model else twin_ids
    if undo:
        _confirm_restoring(stored.choice, named, yes=yes)
    new = _changed(stored.choice, named, is_model=bool(model), undo=undo)
    connection.run(lambda ledger: bought.write_choice(ledger, stored, new))
    listed = ", ".join(named)
    if undo:
        text = f"No longer withdrawn on the labels of former owners: {listed}."
        return Answer({"restored": named}, sentence(text), is_bare=True)
    text = f"The labels that former owners printed show no values of {listed}."
    return Answer({"withdrawn": named}, sentence(f"{text} {disclosure.FOR_GOOD}"), is_bare=True)


def _published_model(current: Selection, name: str) -> str:
    published = [chosen.model for chosen in current.publications]
    meant = [name] if name in published else abbreviated_by(name, published)
    if len(meant) != 1:
        fault = "stands for several models" if meant else "is not published"
        choice = ", ".join(meant or published) or "nothing"
        detail = f"{excerpt(name)} {fault}; you can withdraw {choice}, or a twin with --twin"
        if isinstance(current, PublicSettings):
            detail += f". {_FOR_LABELS}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return meant[0]


def _confirm_restoring(old: Selection, twin_ids: Sequence[str], *, yes: bool) -> None:
    if others := set(twin_ids) - old.withdrawn:
        raise LedgerError(Code.BAD_REQUEST, f"{min(others)} is not withdrawn")
    line = f"This makes {plural(len(twin_ids), 'twin')} as public as the others of the same model."
    disclosure.confirm([line, disclosure.FOR_GOOD], "Publish?", yes=yes)
