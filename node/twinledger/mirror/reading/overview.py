"""The state of the ledger at a glance."""

from dataclasses import dataclass

from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading.chain import BlockSummary
from twinledger.mirror.reading.view import View


@dataclass(frozen=True, slots=True)
class Counts:
    """The numbers of things that an identity may see."""

    twins: int
    relationships: int
    series: int
    samples: int
    models: int
    members: int
    identities: int
    open_proposals: int


@dataclass(frozen=True, slots=True)
class Rate:
    """The blocks and transactions of a period of block time.

    Attributes:
        transactions: None unless the reader is an admin or auditor.
    """

    from_us: int
    to_us: int
    blocks: int
    transactions: int | None


@dataclass(frozen=True, slots=True)
class Alarm:
    """Something that needs a person: a stable `kind`, and a sentence."""

    kind: str
    text: str


@dataclass(frozen=True, slots=True)
class Overview:
    """The consortium's name, the newest block with those who certified it, counts and alarms."""

    name: str
    newest: BlockSummary
    counts: Counts
    alarms: tuple[Alarm, ...]


def overview(view: View, progress: Progress) -> Overview:
    """Returns the overview, given ``mirror.follower.progress``."""
    raise NotImplementedError


def rates(view: View, *, every_us: int = 60_000_000, periods: int = 60) -> tuple[Rate, ...]:
    """Returns the rates of the last periods up to now, the oldest first."""
    raise NotImplementedError
