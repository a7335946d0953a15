"""The manifest: where an export comes from, what it holds, and what it leaves out."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import asdict
from enum import Enum
from typing import Any, Final

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.frozen import frozen

FORMAT_NAME: Final = "twinledger archive"
VERSION: Final = 4
"""Version 2 adds properties of relationships, 3 private samples, and 4 rights, private values and
files. Writers use the least."""
MANIFEST: Final = "manifest.json"
TWINS: Final = "twins.jsonl"
RELATIONSHIPS: Final = "relationships.jsonl"
SAMPLES: Final = "samples.csv"
PRIVATE_SAMPLES: Final = "private_samples.csv"
RIGHTS: Final = "rights.jsonl"
PRIVATE_CONTENT: Final = "private_content.jsonl"
PRIVATE_FILE: Final = "private_files/{:06}"
HISTORY: Final = "history.jsonl"
EARLIER_MODELS: Final = "earlier_models.jsonl"
MODELS: Final = "models/{:04}.json"

PROVENANCE: Final = (
    "Authors and proofs stay with the old chain. This copy is not signed, and in another ledger"
    " whoever imports it becomes the author of everything."
)
_NOT_CARRIED: Final = "an export does not carry them"
_ONLY_ON_REQUEST: Final = "an archive with --private has those that you may read"
_NO_PLACE: Final = "this format has no place for them"
_PRUNED: Final = "no node that answered has their blocks"
_HIDDEN: Final = "export as an admin or auditor to get all"
_TWINS: Final = "this counts the twins"
_WHICH: Final = f"{_TWINS}; reading a series names its gaps"
_LATER: Final = "nodes dropped that height meanwhile, so these twins' were read at a later one"
_STAY_PRIVATE: Final = (
    "an import keeps them private, but whoever has this export can read them, and no erasure"
    " reaches it"
)
_CORRECTED: Final = (
    "it has the samples as they are corrected; those withdrawn before a series' first hour or"
    " after its last are not counted"
)
_OPENED: Final = (
    "after an import, all identities of the importing member can read all of each,"
    " until the rights are added again"
)


class Reason(Enum):
    """Things that an export leaves out: a plural noun phrase, and why. A format may add its own."""

    def __init__(self, what: str, why: str) -> None:
        self.what = what
        self.why = why


class Omission(Reason):
    """The things that an export of a whole ledger may leave out."""

    READ_RESTRICTIONS = "twins whose rights restrict reading", _OPENED
    UNSEEN_POLICIES = "twins with hidden rights, which may restrict reading", _OPENED
    ACCESS_RULES = "rights", _NO_PLACE
    FLEET_RULES = "fleet rights of the twins' owners", _NO_PLACE
    SIGN_OFFS = "sign-offs", _NO_PLACE
    RULES = "rules", _NOT_CARRIED
    PRIVATE_VALUES = "private values", _ONLY_ON_REQUEST
    FILES = "attached files", _ONLY_ON_REQUEST
    OTHERS_CONTENT = "private values and files for other readers", "export as a reader"
    GONE_CONTENT = "private values and files that are gone", "they are lost, or were just erased"
    COMMANDS = "commands to devices", _NOT_CARRIED
    OWNERS = "owners of twins", "an import gives every twin to the importing member"
    PARTIAL_TWINS = "twins of which this identity may read only a part", _HIDDEN
    OUTSIDE_RELATIONSHIPS = "relationships to twins outside the export", "they would lead nowhere"
    OUTSIDE_SUCCESSORS = "successors outside the export", "they would lead nowhere"
    UNASKED_SAMPLES = "samples", "add --samples to export them"
    PRUNED_SAMPLES = "samples in pruned blocks", _PRUNED
    CORRECTED_VALUES = "old values of corrected samples", _CORRECTED
    UNASKED_PRIVATE_SERIES = "private series", "--samples --private exports those that you may read"
    OTHERS_SAMPLES = "twins' private samples for other readers", f"{_TWINS}; export as a reader"
    ERASED_SAMPLES = "twins' private samples that were erased or have expired", _TWINS
    FAULTY_SAMPLES = "twins' private samples that are missing, refused or disputed", _WHICH
    LATER_SAMPLES = "states of twins' private series at the export's height", _LATER
    SERIES_READERS = "readers of private series", _STAY_PRIVATE
    UNASKED_HISTORIES = "histories of twins", "add --history to export them"
    PARTIAL_HISTORIES = "histories of which this identity may read only a part", _HIDDEN
    PRUNED_HISTORIES = "histories with updates in pruned blocks", _PRUNED
    NAMED_MODELS = "models of twins with a dtmi: label", "import their DTDL with the archive"
    UNFIT_MODELS = "models", _NO_PLACE
    UNFIT_RELATIONSHIPS = "relationships", _NO_PLACE
    UNFIT_SAMPLES = "samples", _NO_PLACE
    UNFIT_PRIVATE_SERIES = "private series", _NO_PLACE
    UNFIT_HISTORIES = "histories of twins", _NO_PLACE
    DESIRED_VALUES = "desired values", _NO_PLACE
    LONG_CELLS = "values of more than 32,767 characters", "no cell holds them; theirs says so"
    LONG_INTEGERS = "number formats of integers with over 15 digits", "they are exact, as text"


@frozen
class LeftOut:
    """Things of one kind that an export does not hold.

    Attributes:
        kind: A name for programs, such as `private_values`.
        what: A plural noun phrase for people.
        number: How many there are, as far as the exporting identity can see.
        why: The reason, or the consequence.
    """

    kind: str
    what: str
    number: int
    why: str

    def __str__(self) -> str:
        return f"{self.what}: {self.number:,} ({self.why})"


def left_out_of(counts: Counter[Reason]) -> tuple[LeftOut, ...]:
    """Returns the omissions that occurred, first in the order of `Omission`."""
    return tuple(
        LeftOut(omission.name.lower(), omission.what, counts[omission], omission.why)
        for omission in dict.fromkeys([*Omission, *counts])
        if counts[omission]
    )


@frozen
class Source:
    """The state that an export shows.

    Attributes:
        chain_id: The chain's id, 32 bytes.
        height: The block after which everything was read.
        block_time_us: That block's time.
        exported_by: The identity whose rights decided what was read.
        proven: Whether the reads were checked against a certified head.
        prefix: What the ids of its twins begin with; empty if it was not limited.
    """

    chain_id: bytes
    height: int
    block_time_us: int
    exported_by: str
    proven: bool
    prefix: str = ""


def description_of(
    source: Source, counts: Mapping[str, int], left_out: Counter[Reason]
) -> dict[str, Any]:
    """Returns the JSON in which every format says what it is."""
    return {
        "chain_id": source.chain_id.hex(),
        "height": source.height,
        "block_time": Timestamp(source.block_time_us).isoformat(),
        "exported_by": source.exported_by,
        "proven": source.proven,
        "prefix": source.prefix,
        "provenance": PROVENANCE,
        "counts": dict(counts),
        "left_out": [asdict(omission) for omission in left_out_of(left_out)],
    }
