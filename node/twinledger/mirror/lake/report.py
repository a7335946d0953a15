"""A lake's status for its operator. It all comes from the manifest."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, timedelta
from typing import Final

from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.lake.manifest import MISSING, UNDONE, DayId, Kind, Manifest

_LISTED_MAX: Final = 10
_OMITTED: Final = f"""
    SELECT o.collection, o.day AS day, o.author, code, code = '{MISSING}' AND retry_us IS NULL,
        count(DISTINCT segment)
    FROM omissions o JOIN segments s
        ON (s.collection, s.day, s.number) = (o.collection, o.day, o.segment)
    WHERE code != '{UNDONE}' GROUP BY 1, 2, 3, 4, 5"""
"""The lake goes on asking for every missing segment but a repeat."""


@dataclass(frozen=True, slots=True)
class LakeReport:
    """A mirror's private samples at one moment.

    Attributes:
        height: Each segment up to this block is taken in, or known to be missing.
        samples: The samples in the lake's files, before corrections.
        size_bytes: The size of these files.
        waiting_segments: The segments that the lake knows of, and has yet to fetch.
        missing_segments: The segments of which the node could not give all.
        refused_segments: The segments of which a part does not count.
        unsealed_days: The past days of collections with a segment that no seal covers.
        disputed_days: The days whose newest seal is disputed.
        series_to_erase: The bindings that it hides, and that files may still have.
        problem: The reason why some of its work waits, or None.
    """

    height: int = 0
    samples: int = 0
    size_bytes: int = 0
    waiting_segments: int = 0
    missing_segments: int = 0
    refused_segments: int = 0
    unsealed_days: int = 0
    disputed_days: int = 0
    series_to_erase: int = 0
    problem: str | None = None


def read_report(manifest: Manifest, now_us: int) -> LakeReport:
    """Counts what a manifest lists."""

    def count(rows: str, *parameters: object) -> int:
        return int(manifest.value(f"SELECT count(*) FROM {rows}", *parameters))

    omitted = "SELECT DISTINCT collection, day, segment FROM omissions"
    return LakeReport(
        manifest.head.height,
        manifest.value("SELECT sum(rows) FROM files WHERE kind = ?", Kind.SAMPLES) or 0,
        manifest.value("SELECT sum(size) FROM files") or 0,
        count("segments WHERE version IS NULL"),
        count(f"({omitted} WHERE code IN (?, ?))", MISSING, UNDONE),
        count(f"({omitted} WHERE code NOT IN (?, ?))", MISSING, UNDONE),
        count("days WHERE sealed < segments AND day < ?", now_us // DAY_US),
        count("days WHERE dispute != ''"),
        count("hidden WHERE NOT is_gone"),
    )


def day_text(at: DayId) -> str:
    """Returns a day of a collection for a person."""
    return f"{date(1970, 1, 1) + timedelta(at.day)} in the collection {at.collection}"


def warnings_of(manifest: Manifest) -> Iterator[str]:
    """Yields sentences on the newest omissions, by author, and on disputes and borrowed days."""
    newest = f"ORDER BY day DESC LIMIT {_LISTED_MAX}"
    for collection, day, author, code, is_repeat, count in manifest.run(f"{_OMITTED} {newest}"):
        if code != MISSING:
            fate = f"were refused with {excerpt(code)}"
        elif is_repeat:
            fate = "are left out, as they repeat a segment that was committed twice already"
        else:
            fate = "have not arrived"
        where = day_text(DayId(collection, day))
        yield f"Samples in {plural(count, 'segment')} by {author} {fate}: {where}."
    if manifest.value("SELECT 1 FROM omissions WHERE code = ? LIMIT 1", UNDONE):
        yield "A recovery has undone an erasure, so its samples are missing. Have it repeated."
    for *at, dispute in manifest.run(
        f"SELECT collection, day, dispute FROM days WHERE dispute != '' {newest}"
    ):
        yield f"{dispute}: {day_text(DayId(*at))}."
    if days := manifest.value("SELECT count(*) FROM days WHERE is_foreign"):
        yield f"Samples of {plural(days, 'day')} rest on seals that only other members vouch for."
