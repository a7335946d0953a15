"""The part of an import that a format plans itself, such as one of events or medical records.

What such an entry means depends on the ledger: on earlier events, or on a patient's pseudonym. So
the entries become records only when they are compared, and again each time.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import NamedTuple

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.plan import Choices
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.records import FormatEntry
from twinledger.client.connection.session import Session
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.inputs.findings import Finding


class Client(NamedTuple):
    """The parts of a client that an import uses."""

    session: Session
    writer: Writer
    reads: Reads


class FormatPlanner(ABC):
    """The entries of one import. `stage` and `compare` run for each comparison, and write nothing.

    A plan may be run by another client than the one that made it, so each method gets its client.
    """

    model: str = ""
    """The model that the user names for new twins."""

    def __init__(
        self, entries: Sequence[FormatEntry], choices: Choices, timeout_seconds: float | None
    ) -> None:
        self.entries = entries
        self.choices = choices
        self.timeout_seconds = timeout_seconds

    @property
    def has_second_pass(self) -> bool:
        """Whether the latest comparison leaves work that can be planned only once it is sent."""
        return False

    @abstractmethod
    async def stage(self, client: Client, staging: Staging) -> None:
        """Adds the twins, relationships and samples of the entries to a new staging."""

    @abstractmethod
    async def compare(self, client: Client, comparison: Comparison) -> None:
        """Plans what records cannot say, once those are compared."""

    async def send_first(self, client: Client, delivery: Delivery) -> None:  # noqa: B027
        """Sends what must be in the ledger before any of the comparison's writes."""

    async def send_before_samples(self, client: Client, delivery: Delivery) -> None:  # noqa: B027
        """Sends what needs the twins and relationships, and must be there before any sample."""

    @abstractmethod
    async def send_last(self, client: Client, delivery: Delivery) -> None:
        """Sends the rest, after samples and corrections and before retirements."""

    def reworded(self, warning: Finding) -> Finding:
        """Returns a warning of the sending as the user gets it. Equal ones are given once."""
        return warning
