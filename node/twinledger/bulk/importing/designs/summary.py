"""Puts a revision into words: the elements that it adds, changes and removes, and its warnings."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.design_revisions import DesignRevision, ElementChange
from twinledger.bulk.importing.designs.choosing import Link
from twinledger.bulk.importing.designs.index import marks_of
from twinledger.bulk.importing.designs.revision import Revision
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.escapes import relationship_name, twin_name
from twinledger.core.proofs.wording.phrases import plural

_UNSURE: Final = "a design that this identity may not read may have it"


def summary_of(comparison: Comparison, revision: Revision) -> DesignRevision:
    """Returns how a file changes its design, once its elements are compared."""

    def element(twin_id: str, *words: str) -> ElementChange:
        return ElementChange(twin_id, name_of(comparison, twin_id), words)

    path_root, links = revision.file.design.path_root, revision.links
    changes = defaultdict[str, list[str]](list)
    for link in (link for added in links.added.values() for link in added):
        source, _, _ = link
        if source in comparison.revised:
            changes[source].append(f"now {_words(comparison, link)}")
    for link in links.removed:
        source, _, _ = link
        changes[source].append(f"no longer {_words(comparison, link)}")
    added = []
    changed = []
    unchanged = 0
    for twin_id in sorted(revision.own - comparison.refused_twins):
        owner, is_removed = marks_of(comparison.existing.get(twin_id), path_root)
        if is_removed or not owner:
            added.append(element(twin_id))
        elif words := (*comparison.differences.get(twin_id, ()), *changes[twin_id]):
            changed.append(element(twin_id, *words))
        else:
            unchanged += 1
    kept = {
        twin_id: f"the design {holder.name} still has it"
        for twin_id, holder in revision.kept.items()
    }
    kept |= dict.fromkeys(revision.maybe_shared, _UNSURE)
    return DesignRevision(
        file=revision.file.design.base_name,
        design=revision.design.id,
        name=revision.design.name,
        is_new=revision.design.twin is None,
        added=tuple(added),
        changed=tuple(changed),
        removed=tuple(map(element, revision.removed)),
        unchanged=unchanged,
        shared=len(revision.file.elements - revision.own),
        kept=tuple(element(twin_id, kept[twin_id], *changes[twin_id]) for twin_id in sorted(kept)),
    )


def warnings_of(
    comparison: Comparison, revision: Revision, taken: Collection[str]
) -> Iterator[Finding]:
    """Yields the warnings about removals. `taken` are the own elements of all the files."""
    if revision.maybe_shared:
        elements = plural(len(revision.maybe_shared), "element")
        text = f"{elements} that {revision.position} lacks cannot be"
        text += " marked as removed, since only an admin may read every design that could have one."
        text += " Have an admin import this file too."
        yield Finding("DESIGNS_UNSEEN", text, twin=revision.design.id)
    for twin_id in sorted(revision.shared.difference(taken)):
        owner, is_removed = marks_of(
            comparison.existing.get(twin_id), revision.file.design.path_root
        )
        if is_removed:
            text = f"{ElementChange(twin_id, name_of(comparison, twin_id))} is marked as removed by"
            text += f" {owner}. An admin of its owner restores it by importing that again."
            yield Finding("ELEMENT_REMOVED", text, twin=twin_id)
            return


def name_of(comparison: Comparison, twin_id: str) -> str:
    """Returns an element's name in the files, or else in the ledger; it may be empty."""
    values: Mapping[str, object] = {}
    if entries := comparison.staging.twins.get(twin_id):
        values = entries[0].reported
    elif twin := as_complete_twin(comparison.existing.get(twin_id)):
        values = twin.reported
    return str(values.get("name", ""))


def _words(comparison: Comparison, link: Link) -> str:
    _, name, target = link
    return f"{relationship_name(name)} {name_of(comparison, target) or twin_name(target)}"
