"""Records which parts of a day came from which seal, so that only those parts need be dropped.

The rest of that day came from its segments or from another seal, and may have no other copy.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

import pyarrow as pa

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.segments.leaves import Omission
from twinledger.core.twins.private.days import Seal
from twinledger.core.twins.private.keys import HOURS, PART_MASK, key_range
from twinledger.mirror.lake.keeping import erasing
from twinledger.mirror.lake.keeping.intake import Intake, Ranges, is_hidden, retry_later
from twinledger.mirror.lake.keeping.rows import ints, pc
from twinledger.mirror.lake.keeping.seal_files import by_segment, fetched
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import MISSING, OF_DAY, UNDONE, DayId, Loan

_OF_LOAN: Final = f"{OF_DAY} AND seal = ? AND root = ?"
_SPANS: Final = (
    f"SELECT first_segment, last_segment, first_key, last_key FROM loans WHERE {_OF_LOAN}"
)
_FORGET_OMISSIONS: Final = f"""DELETE FROM omissions
    WHERE collection = ? AND day = ? AND segment BETWEEN ? AND ? AND code != '{UNDONE}'
    AND (first_key >= ? AND last_key <= ? OR code != '{MISSING}' AND last_key >= ?
        AND first_key <= ? AND first_key | {PART_MASK} = last_key | {PART_MASK})"""
_ALL_KEYS: Final = (0, INT_MAX)


def note(
    work: Work, at: DayId, seal: Seal, whole: Iterable[int], parts: Iterable[Omission]
) -> None:
    """Notes that the segments `whole`, and `parts` of other segments, come from a seal."""
    spans = _spans(whole)
    spans += (
        [omission.segment, omission.segment, omission.first_key, omission.last_key]
        for omission in parts
    )
    manifest = work.store.manifest
    source = (seal.number, seal.root, work.member not in seal.vouchers)
    for span in spans:
        manifest.insert("loans", (*at, *source, *span))
    _sum_up(work, at, seal.number)


def _spans(segments: Iterable[int]) -> list[list[int]]:
    spans = list[list[int]]()
    for number in sorted(segments):
        if spans and spans[-1][1] == number - 1:
            spans[-1][1] = number
        else:
            spans.append([number, number, *_ALL_KEYS])
    return spans


def replace_arrived(work: Work, at: DayId, loan: Loan, arrived: set[int]) -> set[int]:
    """Asks for all of a loan's segments, and replaces each that has arrived whole.

    Returns the arrivals that concern other loans.
    """
    manifest = work.store.manifest
    spans = manifest.run(_SPANS, *at, loan.seal, loan.root)
    segments = {segment for first, last, *_ in spans for segment in range(first, last + 1)}
    unasked = f"SELECT number FROM segments WHERE {OF_DAY} AND version AND retry_us IS NULL"
    with manifest.transaction():
        for number in segments.intersection(segment for (segment,) in manifest.run(unasked, *at)):
            retry_later(work, at, number, work.now_us)
    replaced = Intake(work).retake(at, segments & arrived, partial(_release, work, at))
    return (arrived - segments) | replaced


def _release(work: Work, at: DayId, segments: set[int]) -> None:
    """Drops whole segments, and cuts them out of every loan."""
    manifest = work.store.manifest
    _drop(work, at, _spans(segments))
    rows = manifest.run(f"SELECT * FROM loans WHERE {OF_DAY}", *at)
    manifest.run(f"DELETE FROM loans WHERE {OF_DAY}", *at)
    for *source, first, last, first_key, last_key in rows:
        for span in _spans({*range(first, last + 1)} - segments):
            manifest.insert("loans", (*source, *span[:2], first_key, last_key))
    _sum_up(work, at, manifest.day(at).source_seal)


def _sum_up(work: Work, at: DayId, source_seal: int) -> None:
    is_foreign = any(loan.is_foreign for loan in work.store.manifest.loans(at))
    work.store.manifest.set_day(at, source_seal=source_seal, is_foreign=is_foreign)


def move(work: Work, at: DayId, loan: Loan, seal: Seal | None) -> None:
    """Lets a loan rest on another seal with the same samples, or on none; in a transaction."""
    new = (seal.number, loan.root and seal.root) if seal else (0, loan.root)
    query = f"UPDATE loans SET seal = ?, root = ? WHERE {_OF_LOAN}"
    work.store.manifest.run(query, *new, *at, loan.seal, loan.root)
    work.store.manifest.next_version()
    work.changed.add(at)


def is_in(work: Work, at: DayId, loan: Loan, seal: Seal) -> bool:
    """Returns whether a seal is well-formed and has all of a loan. Raises as `fetched` does."""
    manifest = work.store.manifest
    omissions = list[Omission]()
    with suppress_codes(Code.BAD_SEGMENT), fetched(work, at, seal) as copy:
        for leaves in copy.pages():
            copy.add_omissions(leaves, omissions)
        lacking = by_segment(omission for omission in omissions if omission.code == MISSING)
        return all(
            list(lacking[number].outside(least, most)) == [(least, most)]
            for first, last, least, most in manifest.run(_SPANS, *at, loan.seal, loan.root)
            for number in range(first, last + 1)
            if number in lacking
        )
    return False


def give_back(work: Work, at: DayId, loan: Loan, *, may_return: bool) -> None:
    """Drops what came from a seal, and asks for its segments again.

    With `may_return`, that seal remains the day's source for the segments that do not come.
    """
    manifest = work.store.manifest
    its_id = (*at, loan.seal, loan.root)
    with manifest.transaction():
        _drop(work, at, manifest.run(_SPANS, *its_id))
        manifest.run(f"DELETE FROM loans WHERE {_OF_LOAN}", *its_id)
        _sum_up(work, at, loan.seal if may_return else 0)


def _drop(work: Work, at: DayId, spans: Iterable[Sequence[int]]) -> None:
    manifest = work.store.manifest
    whole = list[int]()
    parts = defaultdict[int, list[Omission]](list)
    with erasing.recounting(work, [at]):
        for first, last, *keys in spans:
            _forget_omissions(work, at, (first, last), keys)
            if tuple(keys) == _ALL_KEYS:
                whole += range(first, last + 1)
            else:
                entry = manifest.entry(at, first)
                author = entry.origin.authors[0]
                parts[first].append(Omission(first, author, MISSING, keys[0], keys[1], entry.hours))
        hidden = set(manifest.hidden(at.collection))
        for omission in (
            omission
            for group in parts.values()
            for omission in group
            if not is_hidden(omission, hidden)
        ):
            manifest.insert("omissions", (*at, *omission))
            query = f"UPDATE segments SET missed_us = NULL, retry_us = ? WHERE {OF_DAY}"
            manifest.run(f"{query} AND number = ?", work.now_us, *at, omission.segment)
        for number in parts:  # pieces would split the refusal of a whole segment
            missing = Ranges(manifest.omissions(at, "segment = ? AND code = ?", number, MISSING))
            if not any(missing.outside(*key_range(manifest.entry(at, number).root))):
                _forget_omissions(work, at, (number, number), _ALL_KEYS)
                whole.append(number)
        for number in whole:
            query = "UPDATE segments SET version = NULL, missed_us = NULL, retry_us = NULL"
            manifest.run(f"{query} WHERE {OF_DAY} AND number = ?", *at, number)
        ranges = {number: Ranges(group) for number, group in parts.items()}
        erasing.keep_rows(work, at, partial(_without, whole, ranges))
        manifest.set_day(at, checked_root=b"")
    work.changed.add(at)


def _forget_omissions(work: Work, at: DayId, segments: Sequence[int], keys: Sequence[int]) -> None:
    """A slot's refusal is taken whole, so it can reach beyond its loan."""
    work.store.manifest.run(_FORGET_OMISSIONS, *at, *segments, *keys, *keys)


def _without(whole: list[int], parts: dict[int, Ranges], table: pa.Table) -> pa.Table:
    table = table.filter(pc.invert(pc.is_in(table["segment"], ints(whole))))
    if not parts:
        return table
    columns = table.select(["segment", "slot", "time_us"]).to_pydict().values()
    rows = enumerate(
        (segment, slot | time_us // HOUR_US % HOURS)
        for segment, slot, time_us in zip(*columns, strict=True)
    )
    return table.take(
        ints(
            [
                row
                for row, (segment, key) in rows
                if not (segment in parts and parts[segment].covers(key, key))
            ]
        )
    )
