"""Stops the import of a building model whose file looks outdated or incomplete."""

from collections import Counter
from collections.abc import Hashable, Iterator
from typing import Final

from twinledger.bulk.importing.comparison import Comparison, comparison_key
from twinledger.bulk.importing.designs.choosing import DesignFile
from twinledger.bulk.importing.designs.index import DesignIndex, design_path, removed_path
from twinledger.bulk.importing.designs.revision import Revision
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.plan import OnConflict
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural

_NO_END: Final = "Turtle has no last line to show that a file was not cut short"
_WRITE: Final = "add --on-conflict write. Nothing was recorded."


def stop_if_doubtful(comparison: Comparison, revision: Revision) -> None:
    """Makes the plan stop, unless the user has chosen to write in spite of conflicts."""
    file, design = revision.file, revision.design
    if comparison.on_conflict is OnConflict.WRITE:
        return
    if reason := _why_older(file, design):
        step = f"To go back to it, {_WRITE}"
    else:
        if not (reason := _why_incomplete(comparison, file)):
            return
        # Without a shared element in the index, the design that owns it would remove it.
        dropped = design.shared - revision.shared - revision.own
        elements = dropped.union(revision.removed, revision.heirs)
        counts = {"element": len(elements), "relationship": len(revision.links.removed)}
        changed = revision.own & comparison.differences.keys()
        counts["value"] = sum(_lost_values(comparison, file, twin_id) for twin_id in changed)
        if not (lost := [plural(count, noun) for noun, count in counts.items() if count]):
            return
        reason = f"lacks {', '.join(lost)} of the design {design.name}, and {reason}"
        step = f"If the file is complete and the removals are meant, {_WRITE}"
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
    if any(refusal.position.file == file.design.file for refusal in refusals):
        return "they may be in what is refused"
    return _NO_END if file.design.may_be_cut_short else ""


def _lost_values(comparison: Comparison, file: DesignFile, twin_id: str) -> int:
    """Counts the stored values that an element no longer has, also those that leave a list."""
    twin = as_complete_twin(comparison.existing.get(twin_id))
    path_root = file.design.path_root
    entries = comparison.staging.twins[twin_id]
    marks = (design_path(path_root), removed_path(path_root))
    stated = {path: value for entry in entries for path, value in entry.reported.items()}
    lost = Counter[Hashable]()
    for path, value in (twin.reported if twin else {}).items():
        is_replaced = {type(value), type(stated.get(path, []))}.isdisjoint((list, dict))
        if path.partition("/")[0] in (path_root, "name") and path not in marks and not is_replaced:
            lost.update(_plain_values(path_name(path), value))
    for path, value in stated.items():
        lost.subtract(_plain_values(path_name(path), value))
    return (+lost).total()


def _plain_values(path: str, value: object) -> Iterator[Hashable]:
    """Yields each value with its path, which is the same for one blank node as for several."""
    if isinstance(value, dict):
        for key, member in value.items():
            yield from _plain_values(f"{path}/{key}", member)
    elif isinstance(value, list):
        for member in value:
            yield from _plain_values(path, member)
    else:
        yield path, comparison_key(value)
