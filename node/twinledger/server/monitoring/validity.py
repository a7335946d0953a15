"""Warns before a node's transport certificate expires.

The expiry is the member's promise to renew the certificate by then. An expired certificate is
reported but never refused: node records decide who may connect, and a consortium whose certificates
all expired must still be able to renew them.
"""

import logging
from typing import Final

from twinledger.core.consortium.nodes import Node
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.limits import DAY_US

_WARN_DAYS: Final = (30, 7, 1, 0)

logger = logging.getLogger(__name__)


def days_left(record: Node, now_us: int) -> int:
    """Returns the days, rounded up, until the newest certificate expires; 0 or less after that."""
    return -(-(record.certificates[-1].valid_until_us - now_us) // DAY_US)


def level(record: Node, now_us: int) -> int | None:
    """Returns the least of 30, 7, 1 and 0 days within which it expires; None if it lasts longer."""
    left = days_left(record, now_us)
    return min((days for days in _WARN_DAYS if left <= days), default=None)


def warning(record: Node, now_us: int) -> str:
    """Returns a warning for the operator; empty while there is time."""
    if level(record, now_us) is None:
        return ""
    left = days_left(record, now_us)
    more = f"{left} more day{'s' if left > 1 else ''}"
    when = f"is valid for {more}" if left > 0 else "has expired"
    return f"The certificate of {record.node_id} {when}. Renew it: {Step.ROTATE_CERTIFICATE}."


class ValidityWatch:
    """Logs the warning once at each level."""

    def __init__(self) -> None:
        self._logged_level: int | None = None

    def look(self, record: Node | None, now_us: int) -> None:
        """Logs a warning when the certificate has reached the next level."""
        reached = level(record, now_us) if record else None
        if record is not None and reached is not None and reached != self._logged_level:
            logger.warning(warning(record, now_us), extra={"days": days_left(record, now_us)})
        self._logged_level = reached
