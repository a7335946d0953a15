"""Gives checked claims and their facts the shapes that the templates read.

The shapes are those of the TypeScript client's `verify/result.ts`, with names in snake case. A
value stays in its JSON form, which a template reads with `stored`. Importing this module fails if a
kind of leaf has no words.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from twinledger.core.proofs.wording.catalogue import complete, say
from twinledger.core.proofs.wording.functions import Shape
from twinledger.core.proofs.wording.phrases import name, plural
from twinledger.core.twins import state_kinds

Facts = dict[str, Any]


def twin_leaves(twin: Facts) -> Shape:
    """Returns a twin's record and its leaves."""
    kinds = state_kinds.TABLE.leaf_kinds
    leaves = [{**leaf, "kind": kind.name} for kind in kinds for leaf in twin.get(kind.plural, ())]
    return {"twin": {**twin, "successor_id": twin["successor"]}, "leaves": leaves}


def of_property(facts: Facts) -> Shape:
    """Returns the shape of a claim of one leaf."""
    return {"opening": None, "checked_file": None, **facts}


def totals_of(facts: Facts) -> Facts:
    """Returns the totals among any proof's facts, complete or not; empty if there are none."""
    return dict(facts.get("totals") or facts.get("partial_totals", {}))


def of_totals(totals: Facts) -> Shape:
    """Returns the shape of a series' totals."""
    return {
        **totals,
        "twin_id": totals["twin"],
        "whole": totals,
        "corrections": totals["correction_records"],
        "not_detailed": totals["corrections_not_detailed"],
    }


def of_series(facts: Facts) -> Shape:
    """Returns the shape of a private series."""
    return {
        **facts,
        "totals" if facts["complete"] else "partial_totals": of_totals(totals_of(facts)),
        "header": facts,
        "unproven_rights": facts["makers_word"]["rights"],
        "public_count": facts["public"],
        "remarks": [*file_remarks(facts)],
    }


def file_remarks(facts: Facts) -> Iterator[str]:
    """Yields the sentences on a file of samples, which only the command checks."""
    which = "recorded samples" if facts.get("complete", True) else "samples that this proof counts"
    dates = "these dates" if "complete" in facts else f"these dates, {say('only_public')},"
    if file := facts.get("samples"):
        outside = plural(file["outside"], "sample")
        yield (
            f"For {dates} the file {name(file['name'])} holds exactly the {which}."
            + (f" NOT CHECKED: its {outside} with other dates." if file["outside"] else "")
        )
        yield from file.get("remarks", ())


def of_entry(entry: Facts) -> Shape:
    """Returns the shape of an entry of a timeline."""
    alarms = [*map(_with_twin_id, entry["after_alarms"])]
    other = entry["later_than"]
    return _with_twin_id(entry) | {
        "after_alarms": alarms,
        "later_than": other and _with_twin_id(other),
    }


def of_case(facts: Facts) -> Shape:
    """Returns the shape of a case."""
    return {
        "custody": [],
        "clauses": {},
        **facts,
        "id": facts["case"],
        "states": [
            {"header": state, "twins": [*map(twin_leaves, state["twins"])]}
            for state in facts["states"]
        ],
        "values": [*map(_with_twin_id, facts["values"])],
        "series": [*map(of_totals, facts["series"])],
        "private_series": [*map(of_series, facts.get("private_series", ()))],
        "timeline": [*map(_with_twin_id, facts["timeline"])],
        "links": [
            {**link, "source_id": link["source"], "target_id": link["target"]}
            for link in facts["links"]
        ],
    }


def _with_twin_id(facts: Facts) -> Shape:
    return {**facts, "twin_id": facts["twin"]}


complete("present", state_kinds.TABLE.leaf_kinds)
