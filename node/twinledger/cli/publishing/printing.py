"""Finds the twins of `twinledger twin qr`, and draws or writes their labels."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import click

from twinledger.cli.publishing.disclosure import LABELS_STAY
from twinledger.cli.publishing.labels import FORMATS, Label, lacks_names_in_table, terminal_code
from twinledger.cli.publishing.site import Site, address_warnings
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.output import (
    table_text,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.reading.view import View
from twinledger.portal.public import choosing
from twinledger.portal.public.settings import PublicSettings
from twinledger.system.files import durable
from twinledger.system.files.user_files import errors_naming

_LABELS_MAX: Final = FORMATS[".csv"].labels_max


def labels_answer(
    site: Site, twin_ids: Sequence[str], model: str | None, prefix: str, out: Path | None
) -> Answer:
    """Returns the addresses of these twins, or of a model's, or writes their labels to `out`."""
    if out and out.suffix.lower() not in FORMATS:
        raise click.UsageError(f"the name of --out must end in one of {', '.join(FORMATS)}")
    with site.reader() as mirror:
        current, labels = mirror.ask(_find, site, twin_ids, model, prefix)
    warnings = [*address_warnings(site, current), *filter(None, [site.serving_problem(current)])]
    if out:
        warnings += _write(labels, out)
    lifetime = f"A label works while you keep its address and the file {site.path}. {LABELS_STAY}"
    record = {"labels": labels, "lifetime": lifetime} | ({"file": str(out)} if out else {})
    return Answer(record, _label_lines(labels, out), warnings, remarks=[lifetime])


def _label_lines(labels: Sequence[Label], out: Path | None) -> Iterator[str]:
    if len(labels) == 1:
        yield labels[0].address
    if out:
        yield f"Wrote {plural(len(labels), 'label')} to {out}."
    elif len(labels) == 1:
        yield terminal_code(labels[0])
    else:
        yield table_text(["TWIN", "ADDRESS"], [(label.twin, label.address) for label in labels])


def _find(
    view: View, site: Site, twin_ids: Sequence[str], name: str | None, prefix: str
) -> tuple[PublicSettings, list[Label]]:
    if name:
        model = choosing.model_named(view, name)
        twin_ids = choosing.own_twins(view, site.stored, model, prefix, _LABELS_MAX + 1)
        if not twin_ids:
            begins = f" whose id begins with {excerpt(prefix)}" if prefix else ""
            detail = f"{site.company} has no twin of {model} with a page{begins}"
            raise LedgerError(Code.BAD_REQUEST, detail)
    if len(twin_ids) > _LABELS_MAX:
        detail = f"these are more than {_LABELS_MAX:,} twins; divide them with --prefix"
        raise LedgerError(Code.BAD_REQUEST, detail)
    labels = []
    for twin_id in dict.fromkeys(twin_ids):
        current, twin = site.require_page(view, twin_id)
        title = choosing.title_of(view, twin)
        address = current.address_of(twin.twin_id)
        labels.append(Label(twin_id, twin_name(twin_id), title, address, current.chain_id))
    return current, labels


def _write(labels: Sequence[Label], out: Path) -> list[str]:
    """Writes the file, and returns warnings. A list of addresses opens all their pages."""
    ending = out.suffix.lower()
    if len(labels) > (most := FORMATS[ending].labels_max):
        others = " or ".join(
            name for name, kind in FORMATS.items() if kind.labels_max >= len(labels)
        )
        detail = f"a {ending} file takes {plural(most, 'label')}, not {len(labels):,}; use {others}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    with errors_naming(out):
        durable.replace(out, FORMATS[ending].write(labels), private=len(labels) > 1)
    warnings = [f"Whoever has {out} can open all these pages."] if len(labels) > 1 else []
    if ending == ".csv" and (count := sum(map(lacks_names_in_table, labels))):
        rows = plural(count, "row")
        warnings.append(f"Names that a spreadsheet would run as formulas are left out of {rows}.")
    return warnings
