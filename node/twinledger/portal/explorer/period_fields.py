"""The parameters `from` and `to` of a page, and their fields, in the viewer's time zone."""

from twinledger.core.inputs.zones import zone_named
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.reading.filtering.filters import time_of
from twinledger.portal.explorer import elements, viewer_zone
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit


def bound_us(visit: Visit, name: str) -> int | None:
    """Returns a parameter as a time, or None without it. Raises BAD_REQUEST.

    The form sends its zone as `tz`, so that its address means the same period to everybody.
    """
    tz = visit.parameter("tz")
    return time_of(name, visit.parameter(name) or None, zone_named(tz) if tz else None)


class PeriodFields:
    """Two fields in a form, and its button."""

    def __init__(self, action: str) -> None:
        zone = viewer_zone.name()
        self._fields = [
            elements.field(f"{name.title()}, {zone}", name, "", "datetime-local", required=True)
            for name in ("from", "to")
        ]
        Tag("input", type="hidden", name="tz", value=viewer_zone.current().key)
        Tag("button", "button", action, type="submit")

    def fill(self, from_us: int, to_us: int) -> None:
        """Shows a period in whole minutes, in each field that the user has not changed."""
        for field, time_us in zip(self._fields, (from_us, to_us + MINUTE_US - 1), strict=True):
            time = viewer_zone.local(time_us)
            text = time.replace(tzinfo=None).isoformat(timespec="minutes") if time else ""
            field.set(defaultValue=text)
