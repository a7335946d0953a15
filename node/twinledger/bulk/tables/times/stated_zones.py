"""Finds the zone that a table states in a header, in a title or after each time."""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from twinledger.core.inputs.zones import parse_offset, read_table_zone
from twinledger.core.ledger.patterns import lazy_pattern

ABBREVIATIONS: Final = {
    name: offsets.split("/")
    for name, _, offsets in (
        word.partition("=")
        for word in (  # noqa: SIM905
            "WET=+00 WEST=+01 BST=+01 CET=+01 MEZ=+01 CEST=+02 MESZ=+02 EET=+02 EEST=+03 MSK=+03"
            " TRT=+03 WAT=+01 SAST=+02 EAT=+03 PKT=+05 IST=+05:30/+01/+02 IDT=+03 ICT=+07 WIB=+07"
            " SGT=+08 HKT=+08 JST=+09 KST=+09 AWST=+08 ACST=+09:30 ACDT=+10:30 AEST=+10 AEDT=+11"
            " NZST=+12 NZDT=+13 BRT=-03 NST=-03:30 NDT=-02:30 AST=-04/+03 ADT=-03 EST=-05 EDT=-04"
            " CST=-06/+08 CDT=-05 MST=-07 MDT=-06 PST=-08 PDT=-07 AKST=-09 AKDT=-08 HST=-10"
        ).split()
    )
}
"""The offsets that each may mean, the likeliest first."""
_SIGNS: Final = str.maketrans(
    "\u2212\u2010\u2011\u2012\u2013\u2014\uff0d\uff0b\u00b1\u00a0\u202f", "-------++  "
)
_ABBREVIATION: Final = "|".join(ABBREVIATIONS)
_REGION: Final = r"(?:Africa|America|Asia|Atlantic|Australia|Europe|Indian|Pacific|Etc|US)/[\w/+-]+"
_OFFSET: Final = r"[+-]\d\d?(?::?\d\d)?(?![\d.,]\d|\d)"
NAME_AFTER_TIME: Final = lazy_pattern(
    rf"(?<![+-]\d{{4}})(?<![+-]\d\d:\d\d) \(?({_ABBREVIATION}|{_REGION})\)?"
    r"( \d{4})?$"
)
ZONE_CELL: Final = lazy_pattern(
    rf"{_ABBREVIATION}|{_REGION}|Z|(UTC|GMT)( ?{_OFFSET})?|[+-][01]\d:?[034][05]"
)
STANDARD_TIME: Final = lazy_pattern(
    r"(?i)(?<![a-z])(lst|local standard time|normalzeit|winterzeit)(?![a-z])"
)
_STATEMENT: Final = lazy_pattern(
    rf"(?P<region>{_REGION})|(?P<pair>[CEW]ET(?= ?/ ?[CEW]EST)|MEZ(?= ?/ ?MESZ))"
    rf"|(?i:(?:(?<![a-z/])|(?<=date)|(?<=time)|(?<=stamp)|(?<=hour))"
    rf"(?P<utc>(?:utc|gmt)(?: ?{_OFFSET}|(?! ?[+-]|[a-z/]))))"
    rf"|[(\[](?P<offset>[+-]\d\d:?\d\d)|(?<![A-Za-z])(?P<short>{_ABBREVIATION})(?![A-Za-z])"
)
_IN_TITLE: Final = lazy_pattern(
    r"(?i)(?:time ?_?zone|zeitzone|fuseau horaire|(?:utc|gmt|time)[ _]offset"
    r"|\b(?:times?|timestamps|dates|zeiten|zeitangaben)(?: (?:are|is|shown|given|sind))* in"
    r"|\b(?:times|timestamps) are)\b[\s:=,;\"]*(.{1,60})"
)


class Statement(NamedTuple):
    """What a table says about the zone of all its times.

    Attributes:
        zone: A value of --zone.
        source: "the header" or "a title".
        is_sure: False for names such as EST, which people also write in summer.
    """

    zone: str
    source: str
    is_sure: bool


def stated_zone(headers: Sequence[str], titles: Sequence[str] = ()) -> Statement | None:
    """Returns the zone in the headers of the times, or else the only one in the titles."""
    for header in headers:
        if statement := _statement(_STATEMENT.search(header[:200].translate(_SIGNS)), "the header"):
            return statement
    statements = set()
    for match in filter(
        None, (_IN_TITLE.search(title[:1000].translate(_SIGNS)) for title in titles)
    ):
        text = re.sub(r"^(?=[+-]\d)", "UTC", match[1]).lstrip("(")
        if statement := _statement(zone := _STATEMENT.match(text), "a title"):
            # "(UTC-05:00) Eastern Time" and a site's offset may leave out summer time.
            is_alone = zone and not text[zone.end() :].strip(' .,;)"') and match[1][0] not in "+-"
            is_sure = bool(is_alone) or "Coordinated" in text or "/" in statement.zone
            statements.add(statement._replace(is_sure=statement.is_sure and is_sure))
    return statements.pop() if len(statements) == 1 else None


def is_utc(header: str) -> bool:
    """Returns whether a header says that its times are in UTC."""
    statement = stated_zone([header])
    return statement is not None and statement.is_sure and parse_offset(statement.zone) == 0


def _statement(match: re.Match[str] | None, source: str) -> Statement | None:
    if not match:
        return None
    if match["short"]:
        return Statement(f"UTC{ABBREVIATIONS[match['short']][0]}", source, is_sure=False)
    name = match["region"] or match[match.lastgroup or 0].upper().replace("MEZ", "CET")
    return Statement(name, source, is_sure=True) if read_table_zone(name) else None
