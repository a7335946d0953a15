"""The plain sentences about the totals of a series and about their corrections."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from twinledger.ledger.header import BlockHeader
from twinledger.ledger.json_form import value_from_json
from twinledger.proofs.wording.phrases import (
    ONLY_PUBLIC,
    for_reason,
    moment,
    name,
    names,
    plural,
    rounded,
    value,
)


def totals_sentences(header: BlockHeader, facts: dict[str, Any]) -> Iterator[str]:
    """Yields the sentences of a proof of totals: the figures, a checked file, the corrections."""
    totals = facts["totals"]
    when = f"{moment(header.time_us)} (block {header.height})"
    figures = f"{figures_phrase(totals)}. {corrected(totals)}"
    yield f"On {when}, {ONLY_PUBLIC}, the ledger had recorded {figures}"
    yield from file_sentences(facts)
    yield from correction_sentences(totals)


def file_sentences(facts: dict[str, Any]) -> Iterator[str]:
    """Yields the sentences on a file of samples, if one was checked."""
    which = "recorded samples" if facts.get("complete", True) else "samples that this proof counts"
    dates = "these dates" if "complete" in facts else f"these dates, {ONLY_PUBLIC},"
    if file := facts.get("samples"):
        outside = plural(file["outside"], "sample")
        yield (
            f"For {dates} the file {name(file['name'])} holds exactly the {which}."
            + (f" NOT CHECKED: its {outside} with other dates." if file["outside"] else "")
        )
        yield from file.get("remarks", ())


def correction_sentences(totals: dict[str, Any]) -> Iterator[str]:
    """Yields who corrected which samples, when and why."""
    for record in totals["correction_records"]:
        origin = record["origin"]
        who = f"On {moment(origin['block_time_us'])} {names(origin['authors'])}"
        yield f"{who} {correction_phrase(record)}."


def figures_phrase(totals: dict[str, Any]) -> str:
    """Returns `exactly 3 samples of pump-7's heat dated from ...: minimum 1.0, maximum ...`."""
    return (
        f"exactly {plural(totals['count'], 'sample')}"
        f" of {name(totals['twin'])}'s {name(totals['series'])} dated from"
        f" {moment(totals['from_us'])} until before {moment(totals['to_us'])}{_figures(totals)}"
    )


def corrected(totals: dict[str, Any]) -> str:
    """Returns the sentences on how many samples were corrected."""
    if not totals["corrections"]:
        return "No sample was corrected."
    samples = plural(totals["corrections"], "sample was", "samples were")
    text = f"{samples} CORRECTED or withdrawn, and these are the figures afterwards."
    if hidden := totals["corrections_not_detailed"]:
        text += f" This file has no details of {hidden:,} of them."
    return text


def correction_phrase(record: dict[str, Any]) -> str:
    """Returns the words that follow the authors of a correction."""
    changes = "; and ".join(map(_sample_change, record["changes"]))
    return f"{changes}, {for_reason(record['reason'])}"


def _sample_change(change: dict[str, Any]) -> str:
    sample = f"the sample dated {moment(change['time_us'])}"
    old, new = (value(value_from_json(change[each])) for each in ("old", "new"))
    if change["withdrawn"]:
        return f"withdrew {sample}, which was {old}"
    return f"corrected {sample} from {old} to {new}"


def _figures(totals: dict[str, Any]) -> str:
    if not totals["numbers"]:
        return ""
    part = (
        "" if totals["numbers"] == totals["count"] else f"of the {totals['numbers']} with numbers, "
    )
    return (
        f": {part}minimum {value(totals['min'])}, maximum {value(totals['max'])},"
        f" sum {rounded(totals['sum'])}, mean {rounded(totals['mean'])}"
    )
