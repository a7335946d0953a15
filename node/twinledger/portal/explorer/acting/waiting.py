"""Finds the items of an identity's inbox, by its rights on the ledger. It runs within a query.

Every page shows the count, so each list is short, and so is the search for it.
"""

from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.roles import VOTERS
from twinledger.mirror.alarms import queries as alarms
from twinledger.mirror.alarms import work_orders
from twinledger.mirror.approvals import queries as approvals
from twinledger.mirror.reading import consortium, rules
from twinledger.mirror.reading.view import View

LISTED_MAX: Final = 20
NEW_OFFER_US: Final = 14 * DAY_US
"""An offer cannot be declined, so it is counted only for so long."""
_APPROVALS_WORK: Final = 1_000


class Waiting(NamedTuple):
    """The first items of each kind, the newest first.

    Attributes:
        approvals: Their numbers.
        proposals: Their numbers.
        offers: The versions of rules, each with the time at which it was added.
        alarms: The twin and name of each group of alarms.
        orders: The ids of work orders.
        incomplete: The names of those fields that may lack items.
        total: The items that the navigation counts.
    """

    approvals: list[int]
    proposals: list[int]
    offers: list[tuple[str, int]]
    alarms: list[tuple[str, str]]
    orders: list[str]
    incomplete: frozenset[str]
    total: int

    @property
    def count_text(self) -> str:
        """`3`, or `20+` if there may be more; empty if nothing waits."""
        plus = "+" if self.incomplete - {"offers"} else ""
        return f"{self.total or ''}{plus}"


def find(view: View) -> Waiting:
    """Returns what waits for the reader."""
    asked = list[int]()
    more = {"approvals": True}
    with suppress_codes(Code.QUESTION_TOO_SLOW):  # a flood of approvals must not slow every page
        page = approvals.page(view, waiting=True, limit=LISTED_MAX, work_max=_APPROVALS_WORK)
        asked, more["approvals"] = [summary.number for summary in page.items], page.next is not None
    proposals = list[int]()
    offers = list[tuple[str, int]]()
    if view.reader.role in VOTERS:
        proposals, more["proposals"] = consortium.unvoted(view, LISTED_MAX)
        offers, more["offers"] = rules.offers(view, LISTED_MAX)
    closable, more["alarms"] = alarms.closable(view, LISTED_MAX)
    orders, more["orders"] = work_orders.closable(view, LISTED_MAX)
    new_offers = sum(view.visibility.time_us - added_us < NEW_OFFER_US for _, added_us in offers)
    total = len(asked) + len(proposals) + new_offers + len(closable) + len(orders)
    return Waiting(
        asked, proposals, offers, closable, orders, frozenset(filter(more.get, more)), total
    )
