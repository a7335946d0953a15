"""`twinledger publish labels`: chooses what the labels of former owners show."""

from typing import Any, Final

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.publishing import disclosure
from twinledger.cli.publishing.shared import (
    content_options,
    require_room,
    with_conditions,
    yes_option,
)
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import sentence
from twinledger.client import Ledger
from twinledger.core.ledger.escapes import path_name
from twinledger.portal.public import bought, settings
from twinledger.portal.public.label_choice import LabelChoice
from twinledger.portal.public.settings import Publication, PublicSettings

_OWN_MIRROR: Final = (
    "If you have withdrawn twins on a mirror of your own, name its folder with --dir to leave them"
    " out here too."
)


@exampled_command(
    example="""
twinledger publish labels Pack --values soh,recall
twinledger publish labels
"""
)
@click.argument("model", required=False)
@content_options
@yes_option
@mirror_options
def labels(
    model: str | None,
    values: list[str],
    conditions: tuple[str, ...],
    parts: list[str],
    incoming_parts: list[str],
    yes: bool,
    connection: Connection,
    files: Files,
) -> Answer:
    """Chooses what the labels show that former owners printed for your twins of MODEL.

    Such a label leads to the former owner's site, which shows only the twin's id until you choose.
    This needs an admin's key, and no mirror. Without MODEL, it lists what you have chosen. To end
    it, use `publish withdraw --labels`.
    """
    if bool(model) != bool(values or conditions or parts or incoming_parts):
        raise click.UsageError("give a MODEL with --values; or neither, to list your choice")
    if not model:
        choice = connection.run_up_to_date(bought.read_choice).choice
        lines = choice_lines(choice) or ["The labels of former owners show no values."]
        return Answer(choice_json(choice), map(sentence, lines), is_bare=True)
    require_room(values, parts + incoming_parts)

    async def read(ledger: Ledger) -> tuple[str, bought.StoredChoice, Publication]:
        await bought.require_admin(ledger)
        chosen = await bought.choose(ledger, model, values, parts, incoming_parts)
        return bought.company_of(ledger), await bought.read_choice(ledger), chosen

    company, stored, chosen = connection.run_up_to_date(read)
    chosen = with_conditions(chosen, conditions)
    own = _own_settings(connection, files, company)
    withdrawn = stored.choice.withdrawn.union(own.withdrawn if own else ())
    new = stored.choice.publishing(chosen).changed(withdrawn=withdrawn)
    lines = disclosure.labels_announcement(company, chosen, stored.choice.publication(chosen.model))
    lines += [] if own else [_OWN_MIRROR]
    disclosure.confirm(lines, "Publish?", yes=yes)
    connection.run(lambda ledger: bought.write_choice(ledger, stored, new))
    record = choice_json(new) | {"discloses": [line.strip() for line in lines]}
    return Answer(record, map(sentence, choice_lines(new)), is_bare=True)


def _own_settings(connection: Connection, files: Files, company: str) -> PublicSettings | None:
    """Returns the settings in the mirror's folder, if there are any and they are the company's."""
    own = settings.read(files.folder / settings.FILE_NAME) if files.folder.is_dir() else None
    owner = connection.target.trusted.chain_id.hex(), company
    return own if own and (own.chain_id, own.company) == owner else None


def choice_lines(choice: LabelChoice) -> list[str]:
    """Returns a sentence for each model in a choice, and one for its withdrawn twins."""
    lines = []
    for chosen in choice.publications:
        content = [path_name(key.removeprefix("reported/")) for key in chosen.values]
        content += [f"parts under {disclosure.parts_text(parts)}" for parts in chosen.parts]
        lines.append(
            f"Labels that former owners printed for {chosen.model} show {', '.join(content)}."
        )
    if lines and choice.withdrawn:
        lines.append(f"They show nothing of {', '.join(sorted(choice.withdrawn))}.")
    return lines


def choice_json(choice: LabelChoice) -> dict[str, Any]:
    """Returns a choice's `publications` and `withdrawn`."""
    return choice.model_dump(mode="json", exclude={"version"})
