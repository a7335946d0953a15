"""Stops a revision whose file may be older than its design, or may have lost a part."""

from typing import Final

from twinledger.client.importing.comparison import Comparison
from twinledger.client.importing.design_revisions import DesignRevision
from twinledger.client.importing.designs.choosing import DesignFile
from twinledger.client.importing.designs.index import DesignIndex, design_path, removed_path
from twinledger.client.importing.lookups import whole
from twinledger.client.importing.plan import OnConflict
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import printable
from twinledger.proofs.wording.phrases import plural

_WRITE: Final = "add --on-conflict write. Nothing was recorded."


def stop_if_doubtful(
    comparison: Comparison,
    file: DesignFile,
    design: DesignIndex,
    summary: DesignRevision,
    removed_links: int,
) -> None:
    """Makes the plan stop, unless the user has chosen to write in spite of conflicts."""
    if comparison.on_conflict is OnConflict.WRITE:
        return
    if reason := _why_older(file, design):
        step = f"To go back to it, {_WRITE}"
    else:
        if not (reason := _why_incomplete(comparison, file)):
            return
        counts = {"element": len(summary.removed + summary.kept), "relationship": removed_links}
        counts["value"] = sum(_lost_values(comparison, file, it.id) for it in summary.changed)
        if not (lost := [plural(count, noun) for noun, count in counts.items() if count]):
            return
        reason = f"lacks {', '.join(lost)} of the design {design.name}, and {reason}"
        step = f"Check the file. If the removals are meant, {_WRITE}"
    comparison.stop = LedgerError(
        Code.IMPORT_CONFLICT,
        printable(f"{file.design.file} {reason}"),
        fields={"options": "on_conflict"},
        next_step=step,
    )


def _why_older(file: DesignFile, design: DesignIndex) -> str:
    latest = f"the design {design.name} has {design.file}"
    if "" < file.version.exported < design.exported:
        return f"was exported at {file.version.exported}, but {latest} of {design.exported}"
    if file.version.digest in design.digests[:-1]:
        return f"was imported before, and {latest} since"
    return ""


def _why_incomplete(comparison: Comparison, file: DesignFile) -> str:
    refusals = comparison.staging.spool.refusals()
    if any(each.position.file == file.design.file for each in refusals):
        return "they may be in what is refused"
    return "Turtle does not show whether it was cut short" if file.design.top == "brick" else ""


def _lost_values(comparison: Comparison, file: DesignFile, twin_id: str) -> int:
    twin, top = whole(comparison.existing.get(twin_id)), file.design.top
    paths = {it for it in (twin.reported if twin else ()) if it.partition("/")[0] in (top, "name")}
    stated = (each.reported for each in comparison.staging.twins[twin_id])
    return len(paths.difference([design_path(top), removed_path(top)], *stated))
