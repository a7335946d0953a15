"""Says what a publication discloses, and asks before it takes effect."""

from collections.abc import Sequence
from typing import Final

import click

from twinledger.cli.publishing.site import Site
from twinledger.cli.shell import output
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import narrate
from twinledger.cli.shell.output import sentence
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.untrusted import legible_quote
from twinledger.core.proofs.wording.phrases import plural
from twinledger.portal.public.choosing import PublishedValue, Reach
from twinledger.portal.public.content import VALUES_OF_PART_MAX
from twinledger.portal.public.settings import PartRelationship, Publication, PublicSettings

_IN_EVERY_PROOF: Final = (
    "A page's proof also shows the twin's id, owner and model, its numbers of updates and"
    " properties, whether it is retired and for which successor, which key wrote each value, when"
    " and in which transaction, and the ledger's members with their nodes' addresses."
)
_OF_SERIES: Final = "Of a series it shows the number of samples, and the first and last time."
_OF_PARTS: Final = "Of a part it shows the same, and who related it and when."
FOR_GOOD: Final = "Copies of a page or proof cannot be taken back."
LABELS_STAY: Final = (
    "It outlives hand-overs, sales and migrations. If its twin is sold to another member, that"
    " member chooses what it shows."
)
LABELS_OF_SOLD: Final = "That includes the labels of such twins that you have sold."


def announcement(reach: Reach, old: PublicSettings, new: PublicSettings) -> list[str]:
    """Returns the lines that say what becomes public, and what no longer is."""
    model = reach.model
    previous = old.publication(reach.model)
    publication = new.publication(model) or Publication(model=model)
    values = [
        f"  {_value_text(value)} (now on {plural(value.twins, 'twin')})" for value in reach.values
    ]
    twins = f"{plural(reach.twins, 'twin')} of {model} that {new.company} owns"
    lines = [
        f"This publishes {twins}, and every one that it creates or gets later.",
        "Anybody with a twin's address sees, without a login and always up to date:",
        *(values or ["  no value"]),
        *(
            f"  parts under {parts_text(parts)}, linked to their pages"
            for parts in publication.parts
        ),
    ]
    lines += _order_notes(publication, reach.set_with_alarms)
    if wholes := [
        other.model for other in new.publications if other.parts and other.model != model
    ]:
        lines.append(f"Pages of {', '.join(wholes)} link to those that are their parts.")
    lines += _no_longer_public_lines(previous, publication)
    has_parts = bool(publication.parts or wholes)
    return [*lines, _proof_note(publication, has_parts=has_parts), FOR_GOOD]


def labels_announcement(company: str, new: Publication, previous: Publication | None) -> list[str]:
    """Returns the lines that say what the labels of former owners will show."""
    values = [
        f"  {'newest sample of' if key.startswith('telemetry/') else 'property'} {path_name(path)}"
        for key in new.values
        for path in [key.partition("/")[2]]
    ]
    lines = [
        f"This covers every twin of {new.model} that {company} has bought or buys later.",
        "Anybody with its label or address sees on the site of that former owner, without a login:",
        f"  that {company} owns it",
        *values,
        *(f"  parts under {parts_text(parts)}, linked to their pages" for parts in new.parts),
        *_order_notes(new),
        *_no_longer_public_lines(previous, new),
    ]
    return [*lines, _proof_note(new, has_parts=bool(new.parts)), FOR_GOOD]


def _proof_note(publication: Publication, *, has_parts: bool) -> str:
    """Returns the line that says what the proofs of a page disclose."""
    sentences = [_IN_EVERY_PROOF]
    if _has_series(publication):
        sentences.append(_OF_SERIES)
    if has_parts:
        sentences.append(_OF_PARTS)
    return " ".join(sentences)


def _no_longer_public_lines(previous: Publication | None, new: Publication) -> list[str]:
    if previous is None:
        return []
    ended = [key for key in previous.values if key not in new.values]
    ended += [parts_text(parts) for parts in previous.parts if parts not in new.parts]
    lines = [f"No longer public: {', '.join(ended)}."] if ended else []
    if unmarked := sorted(
        {old.key for old in previous.conditions if not new.normal_values(old.key)}
    ):
        lines.append(f"No longer marked as the condition: {', '.join(unmarked)}.")
    return lines


def _has_series(publication: Publication) -> bool:
    return any(key.startswith("telemetry/") for key in publication.values)


def _order_notes(publication: Publication, set_with_alarms: Sequence[str] = ()) -> list[str]:
    """Returns which values are the condition, and which a list of parts leaves out."""
    ordered = sorted(publication.values, key=lambda key: not publication.normal_values(key))
    paths = [path_name(key.partition("/")[2]) for key in ordered]
    notes = [
        f"The page shows {path} first, and as trouble unless it is {' or '.join(normal)}."
        for key, path in zip(ordered, paths, strict=True)
        if (normal := [*map(legible_quote, publication.normal_values(key))])
    ]
    if paths and not (notes or set_with_alarms):
        notes.append("If a value says how a product is, such as a recall, add --condition.")
    if rest := ", ".join(paths[VALUES_OF_PART_MAX:]):
        notes.append(f"Unless they are trouble, a list of parts leaves these out: {rest}.")
    return notes


def gap_warnings(site: Site, reach: Reach) -> list[str]:
    """Returns warnings about twins that a user may expect to be public, and that are not."""
    warnings = []
    if models := ", ".join(reach.unlisted_parts):
        warnings.append(f"Parts of {reach.model} are not listed until you publish {models}.")
    if models := ", ".join(reach.unpublished_relatives):
        step = site.step(Step.PUBLISH, model=reach.unpublished_relatives[0])
        warnings.append(
            f"Twins of {models} are not published ({reach.twins_of_relatives:,} now), so the label"
            f" of one that was migrated there shows no values. Publish each model itself: {step}"
        )
    warnings += _label_warnings(reach)
    for value in reach.values:
        causes = {"probably too large": value.too_large, "stored in another form": value.other_form}
        warnings += [
            f"On {plural(count, 'twin')} of {reach.model}, {value.key} is {cause},"
            " so no page shows it."
            for cause, count in causes.items()
            if count
        ]
    return warnings


def _label_warnings(reach: Reach) -> list[str]:
    """Returns a warning if the labels of former owners differ from the company's own pages."""
    keys = [value.key for value in reach.values]
    typed = {"values": ",".join(keys)} if keys else {}
    step = f"`{next_command(Step.PUBLISH_LABELS, model=reach.model, **typed)}`"
    if more := [key for key in reach.label_values or () if key not in keys]:
        text = f"Labels that former owners printed for {reach.model} also show {', '.join(more)}."
        return [f"{text} To end that: {step}"]
    if reach.bought and reach.label_values is None:
        text = f"You got {plural(reach.bought, 'twin')} of {reach.model} from other members."
        return [f"{text} Labels that they printed show no values until an admin runs {step}"]
    return []


def parts_text(parts: PartRelationship) -> str:
    """Returns a relationship's name with its direction."""
    return f"{parts.name} (incoming)" if parts.incoming else parts.name


def confirm(lines: Sequence[str], question: str, *, yes: bool) -> None:
    """Shows the lines on standard error and asks; raises unless the answer is yes."""
    if yes:
        narrate(map(sentence, lines), err=True)
        return
    for line in lines:  # whoever is asked must see them, even with --json
        click.echo(sentence(line), err=True)
    output.confirm(question, "changed")


def _value_text(value: PublishedValue) -> str:
    section, _, path = value.key.partition("/")
    name = f"{path} {legible_quote(value.label)}" if value.label else path
    return f"newest sample of {name}" if section == "telemetry" else f"property {name}"
