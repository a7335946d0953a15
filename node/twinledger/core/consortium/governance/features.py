"""The one table of what each protocol version has.

Other code asks this table and compares no version numbers, so a new protocol adds rows here.
"""

from enum import Enum
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError

FIRST_VERSION: Final = 1
"""The version that has none of the features."""


class Feature(Enum):
    """Something that the ledger can do only from one protocol version on.

    Attributes:
        since: The first version that has it.
        description: What it is, as a plural noun for messages.
    """

    ALARM_CLOSING = 2, "closings of alarms"
    APPROVALS = 2, "approvals"
    CORRECTIONS = 2, "corrections"
    DELEGATES = 2, "delegates"
    FLEET_RIGHTS = 2, "fleet rights"
    LATE_VALUES = 2, "updates that leave a newer value in place"
    PROPOSAL_BASIS = 2, "proposals that outlast unrelated changes"
    PROPOSAL_REASONS = 2, "reasons for proposals"
    RELATIONSHIP_PROPERTIES = 2, "properties of relationships"
    SECOND_EDITION = 2, "rules of the second edition"
    TRIGGERS = 2, "triggers"

    ALLOWANCES = 3, "allowances"
    CORRECTION_OUTLINES = 3, "tests of a correction against its neighbouring samples"
    CUSTODY = 3, "hand-overs"
    FAN_OUT_RETRIES = 3, "retries of a rule's action on related twins"
    OLD_DATA = 3, "rules that tell old data from news"
    PRIVATE_SERIES = 3, "private series"
    RESERVATIONS = 3, "reservations"
    RULE_PROTECTION = 3, "rules that protect paths, or grant their own writes"
    SIGN_OFF_RELEASE = 3, "votes that release sign-offs"
    TOTAL_DURATIONS = 3, "durations in total"

    def __init__(self, since: int, description: str) -> None:
        self.since = since
        self.description = description

    def is_in(self, version: int) -> bool:
        """Returns whether a protocol version has this feature."""
        return version >= self.since

    def require(self, version: int) -> None:
        """Raises PROTOCOL_TOO_OLD unless a protocol version has this feature."""
        if not self.is_in(version):
            raise self.missing()

    def missing(self) -> LedgerError:
        """Returns the error for a ledger that lacks this feature."""
        return LedgerError(Code.PROTOCOL_TOO_OLD, f"{self.description} need protocol {self.since}")

    def needed_if(self, is_used: bool) -> int:
        """Returns the first version that has a message which may use this feature."""
        return self.since if is_used else FIRST_VERSION

    def always(self, _message: object) -> int:
        """Returns `since`. It is the `protocol` of a kind of operation that this feature adds."""
        return self.since
