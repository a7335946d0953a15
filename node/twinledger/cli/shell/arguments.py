"""Parses command-line arguments into values."""

import re
from collections.abc import Callable, Collection, Iterable
from datetime import tzinfo
from time import time_ns
from typing import TYPE_CHECKING, Any, Final

import click

from twinledger.client import PropertyValue
from twinledger.core.inputs.durations import WAIT, read_duration
from twinledger.core.inputs.times import block_time, missing_zone, read_time, wall_time
from twinledger.core.inputs.values import read_value
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.ledger.limits import SECOND_US

if TYPE_CHECKING:
    from twinledger.cli.shell import profiles
    from twinledger.core.inputs import zones
else:
    profiles = deferred("twinledger.cli.shell.profiles")
    zones = deferred("twinledger.core.inputs.zones")

_ASSIGNMENT: Final = re.compile(r"[^=+:-][^=:]*=")
"""Looks like PATH=VALUE. A reference designation such as =A1+B2=C3 does not, nor does a URL."""


def escape_callback(
    escape: Callable[[str], str],
) -> Callable[[click.Context, click.Parameter, Any], Any]:
    """Returns a click callback that turns own names into the ledger's form.

    A command then compares them rightly with what it reads, such as the paths that are private.
    """

    def convert(ctx: click.Context, parameter: click.Parameter, typed: Any) -> Any:
        if isinstance(typed, tuple):
            return tuple(convert(ctx, parameter, text) for text in typed)
        return typed and escape(typed)

    return convert


def unless_assignment(escape: Callable[[str], str], name: str) -> str:
    """Escapes a new name, unless it is more likely that it was left out before a PATH=VALUE."""
    if _ASSIGNMENT.match(name):
        raise click.BadParameter(
            f"{name!r} looks like PATH=VALUE. If it is the name, write it as {escape(name)}"
        )
    return escape(name)


def escape_assignment(text: str) -> str:
    """Escapes the path in `PATH=VALUE`."""
    path, equals, value = text.partition("=")
    if not equals or not path:
        return text
    escaped = escape_path(path)
    if path.endswith(tuple("+*:<>!")) or path.startswith("desired:"):
        raise LedgerError(
            Code.BAD_PATH,
            f"{text!r} is not PATH=VALUE; see --increment and --desired. If {path!r} is the name,"
            f" write it as `{escaped}`",
        )
    return f"{escaped}={value}"


def assignments(texts: Iterable[str]) -> dict[str, PropertyValue]:
    """Parses arguments of the form `PATH=VALUE`.

    Raises:
        click.UsageError: one has no '=', or a path appears twice.
    """
    values: dict[str, PropertyValue] = {}
    for text in texts:
        path, equals, value = text.partition("=")
        if not equals:
            raise click.UsageError(f"{text!r} is not PATH=VALUE, such as flow=12.5")
        if path in values:
            raise click.UsageError(f"{path} is given twice")
        values[path] = read_value(value)
    return values


def amounts(texts: Iterable[str]) -> dict[str, float]:
    """Parses arguments of the form `PATH=AMOUNT`.

    Raises:
        LedgerError: WRONG_TYPE when an amount is no number.
    """
    numbers: dict[str, float] = {}
    for path, value in assignments(texts).items():
        if isinstance(value, bool) or not isinstance(value, int | float):
            raise LedgerError(Code.WRONG_TYPE, f"{path} cannot grow by {value!r}")
        numbers[path] = value
    return numbers


def named_numbers(texts: Iterable[str], names: Collection[str]) -> dict[str, int]:
    """Parses arguments of the form `NAME=N`, or raises BAD_REQUEST with the known names."""
    numbers = {}
    for text in texts:
        name, _, number = text.partition("=")
        if name not in names or not number.isdecimal():
            detail = f"{text!r} is not NAME=NUMBER; the names are {', '.join(names)}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        numbers[name] = int(number)
    return numbers


def zone_of(ctx: click.Context) -> tzinfo | None:
    """Returns the zone that a command's own option names, or else its profile.

    Those options are eager, so that they are known to the callbacks of the others.
    """
    if own := ctx.params.get("zone"):
        zone = own if isinstance(own, tzinfo) else zones.read_table_zone(own)
        return zone or zones.zone_named(own)
    with suppress_codes(Code.NO_LEDGER_NAMED):
        trusted = profiles.find_trusted(ctx.params.get("devnet"), ctx.params.get("profile"))
        return trusted.time_zone
    return None


def time_of(ctx: click.Context, _parameter: click.Parameter, text: str | None) -> int | None:
    """Parses a time to microseconds since 1970; a click callback.

    A time is in ISO 8601, in microseconds since 1970, or relative to this machine's clock: `now`,
    `now-2h`, `now+30d`. One that states no zone needs that of `zone_of`.
    """
    if text is None:
        return None
    if wall := wall_time(text):
        if (zone := zone_of(ctx)) is None:
            raise click.BadParameter(
                f'{missing_zone(wall)}. Or set it once in the profile: zone = "Europe/Berlin"'
            )
        try:
            return zones.local_microseconds(wall, zone)
        except LedgerError as error:
            raise click.BadParameter(error.detail) from error
    if (time_us := read_time(text, time_ns() // 1000)) is None:
        raise click.BadParameter(
            f"{text!r} is not a time with a zone, like 2027-03-01T08:00Z (Z stands for UTC), or one"
            " like now-2h (s, m, h or d)"
        )
    return time_us


def moment_of(
    ctx: click.Context, parameter: click.Parameter, text: str | None
) -> int | Timestamp | None:
    """Parses a bare number as a height, and anything else as `time_of` does; a click callback."""
    number = time_of(ctx, parameter, text)
    if text is None or number is None or text.isdecimal():
        return number
    if text.removeprefix("-").isdecimal():
        raise click.BadParameter(f"{text} is not a block number (height): they begin at 0")
    return Timestamp(block_time(text, number))


def seconds_of(_ctx: click.Context, _parameter: click.Parameter, text: str) -> int:
    """Parses a duration such as `30s` or `2h` to seconds; a click callback."""
    if (duration := read_duration(text, WAIT)) is None:
        raise click.BadParameter(f"{text!r} is not a duration like 30s, 5m, 2h or 1d")
    return duration.us // SECOND_US


def hex_bytes(text: str, size: int, name: str) -> bytes:
    """Parses exactly `size` bytes from hex digits; `name` names the argument in the error.

    Raises:
        LedgerError: BAD_REQUEST.
    """
    try:
        decoded = bytes.fromhex(text)
    except ValueError:
        decoded = b""
    if len(decoded) != size:
        raise LedgerError(
            Code.BAD_REQUEST, f"{name} must be {2 * size} hex digits (0-9, a-f), not {text!r}"
        )
    return decoded
