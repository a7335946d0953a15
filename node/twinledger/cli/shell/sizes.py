"""Renders storage sizes and their growth as text."""

import re
from collections.abc import Iterator
from typing import Final

import click

from twinledger.client import Growth
from twinledger.core.proofs.wording.phrases import plural

_HOUR_S: Final = 3600
_DAYS_MAX: Final = 3650


def size_text(size: int) -> str:
    """Returns a number of bytes such as `39 bytes` or `1.5 GiB`."""
    for unit, power in (("GiB", 30), ("MiB", 20), ("KiB", 10)):
        if size >> power:
            return f"{size / 2**power:.1f} {unit}"
    return plural(size, "byte")


def read_size(text: str) -> int:
    """Returns the bytes of a typed size, which has a unit and is not 0."""
    if match := re.fullmatch(r"([0-9]{1,6}(?:\.[0-9]{1,3})?) ?([kmgt])(i?)b", text.lower()):
        base = 1024 if match[3] else 1000
        if size := round(float(match[1]) * base ** ("kmgt".index(match[2]) + 1)):
            return int(size)
    raise click.UsageError(f"{text!r} is not a size such as 500MiB or 2GB")


def growth_fields(growth: Growth | None, *, sees_disk: bool = True) -> Iterator[tuple[str, str]]:
    """Yields the lines of a status about growth."""
    if growth is None:
        return
    if growth.bytes_per_day is None:
        yield "growth", "not known yet"
    else:
        hours = growth.measured_s // _HOUR_S
        minutes = growth.measured_s // 60
        span = plural(hours, "hour") if hours > 1 else plural(minutes, "minute")
        yield "stored", size_text(growth.stored_bytes or 0)
        yield "growth", f"{size_text(growth.bytes_per_day)} a day, measured over {span}"
        unseen = "not known: the mirror cannot see PostgreSQL's disk"
        yield "disk full", _days_text(growth.days_until_full) if sees_disk else unseen
    if growth.writers:
        shares = (f"{name} {share:.0%}" for name, share in growth.writers.items())
        yield "top writers", ", ".join(shares)


def _days_text(days: float | None) -> str:
    if days is None or days > _DAYS_MAX:
        return "not within ten years at this rate"
    return f"in {days:,.1f} days, counting all that fills the disk"
