"""The sentences about what other twins keep of a patient, with the commands that erase it."""

from collections.abc import Collection
from typing import Final, NamedTuple

from twinledger.core.ledger.catalogue.steps import Step

_LISTED_MAX: Final = 8


class Kind(NamedTuple):
    """A kind of remainder: a sentence about the twins that keep it, and one about a command."""

    fact: str
    remedy: str


LINKED: Final = Kind(
    "a link, as after a merge, says that {} is of the same person", "Erase it too: {}."
)
OBSERVED: Final = Kind(
    "Observations of {} name this patient",
    "If they have an id or identifier, import a newer version of each without this patient"
    " (docs/fhir.md#share-and-erase). Or erase all results of that twin: {}.",
)
NAMED: Final = Kind(
    "an extension, a note or an earlier version of {} names this patient",
    "It goes only with all details of that twin, which then takes no more imports: {}.",
)
USING: Final = Kind(
    "the Device {} names this patient, and would stay",
    "First erase it with {}; it then takes no more imports. If it has had other patients who are"
    " not erased, you can instead import a newer version of it without this patient.",
)
USED: Final = Kind(
    "a version of {} may name this patient, and stays",
    "Whoever may erase it can destroy all its versions: {}.",
)
MOVING: Final = Kind(
    "an import has not finished moving results here from {}, which still has them",
    "To destroy them there, repeat that import first. Or erase all results of that twin: {}.",
)
MOVED: Final = Kind(
    "the corrections of {} keep the number of a result that has changed its patient",
    "It goes only with that series: {}. That twin's own results can then be brought back"
    " (docs/fhir.md#a-moved-number).",
)
CORRECTED: Final = MOVED._replace(
    fact="the corrections of {} keep a number that may be this patient's"
)


def sentences(kind: Kind, names: Collection[tuple[str, str]]) -> tuple[str, str]:
    """Returns what the twins in `names` keep, and how to erase the name that comes with each."""
    steps = _listed([erasure_step(*name) for name in names])
    return kind.fact.format(_listed({twin_id for twin_id, _ in names})), kind.remedy.format(steps)


def erasure_step(twin_id: str, name: str) -> str:
    """Returns the command that erases a name."""
    return Step.ERASE_CONTENT.inline(twin=twin_id, content_name=name)


def unread_sentence(names: Collection[str]) -> str:
    """Returns the warning that a search could not read the named twins or keys."""
    return (
        "other twins may have data of this one, since this could not be read: "
        f"{_listed(names)}. Have a reader search an export for its FHIR id."
    )


def _listed(texts: Collection[str]) -> str:
    more = len(texts) - _LISTED_MAX
    return ", ".join(sorted(texts)[:_LISTED_MAX]) + (f" and {more:,} more" if more > 0 else "")
