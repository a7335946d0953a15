"""Counts the open alarms that an identity may read."""

from twinledger.mirror.alarms.coverage import opened_stores
from twinledger.mirror.alarms.listings import listings_of
from twinledger.mirror.alarms.queries import OPEN
from twinledger.mirror.reading.view import View

GROUPS_COUNTED = 10_000


def open_count(view: View) -> tuple[int, bool]:
    """Returns the number of readable open alarms, and whether there are more than were counted."""
    with opened_stores(view) as stores:
        totals = [listing.total(OPEN, GROUPS_COUNTED) for listing in listings_of(view, stores)]
    return sum(count for count, _ in totals), any(has_more for _, has_more in totals)
