"""Compares one day's files with the state: what is lacking, and what is no longer needed.

It blocks. Nothing is destroyed unless the day's entries are known, so a file that was committed is
never taken for a staging that has expired.
"""

from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.segments.files import SegmentFile
from twinledger.core.segments.leaves import Omission
from twinledger.core.twins.private.days import Day, Seal, SegmentEntry, find_day
from twinledger.core.twins.private.keys import MISSING_KEY, OMITTED_PART, PART_MASK
from twinledger.server.segments.held import HeldSegments, Replaced, Source, file_id, holders
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import Copy, DayId

UNDISPUTED_US: Final = 7 * DAY_US
"""How long a seal waits for the holders that have not vouched for it."""
OVERDUE_US: Final = 2 * DAY_US
"""How long after its last segment a day may keep its segments without a warning."""
BACKDATING_US: Final = 660_000_000
"""More than a new block's time can be behind the clocks."""


class Obstacle(Enum):
    """The reason why a day keeps its segments, and what the operator can do."""

    UNSEALED = "nobody has sealed them. Their owner must run a mirror"
    UNCONFIRMED = "this member has not confirmed their seals. Run a mirror"
    UNNAMED = (
        "this node does not know the mirror that vouches for their seals. Add its identity to"
        " content.mirrors in node.toml"
    )
    DISPUTED = "their seals are disputed. See the log of the mirror that disputes them"


@dataclass(slots=True)
class Review:
    """One comparison.

    Attributes:
        lacking: The files to fetch, seals first.
        inherited: The seals of an earlier epoch that stay only because files are lacking.
        covered: The number of segments in the newest seal that is here and may be used.
        obstacle: Why the day keeps its segments longer than it should.
        again_at_us: The times at which more may be due.
        is_uncertified: Whether a seal replaces its segments once its block is certified.
        is_futile: Whether no other holder is likely to have what is lacking.
    """

    held: HeldSegments
    state: ChainReader
    day: DayId
    lacking: list[Source] = field(default_factory=list)
    inherited: list[Copy] = field(default_factory=list)
    covered: int = 0
    obstacle: Obstacle | None = None
    again_at_us: list[int] = field(default_factory=list)
    is_uncertified: bool = False
    is_futile: bool = False

    @property
    def is_done(self) -> bool:
        """Whether the day can wait for its next block, its next reader or the next pass."""
        return (self.is_futile or not self.lacking) and not self.is_uncertified

    def run(self, fresh_at_us: int) -> None:
        """Compares, and destroys. The state has all that was committed by `fresh_at_us`."""
        held = self.held
        state = self.state
        day = self.day
        record = find_day(state, *day) or Day(0, bytes(32), 0, 0)
        held.store.count(day)
        copies = {name: held.store.named(day, name) for name in held.store.names(day)}
        usable = held.usable_seals(state, day, record)
        here = [seal for seal in usable if held.is_whole(copies.get(file_id(day, seal).name))]
        base, omitted = self._replacing(here)
        count = base.segments if base else 0
        entries = held.entries(state, *day, min(omitted, default=count + 1) - 1)
        needed: list[Source] = [
            seal for seal in record.seals if not base or seal.number >= base.number
        ]
        needed.reverse()
        needed += [entry for entry in entries if entry.number > count or entry.number in omitted]
        named = [(file_id(day, source).name, source) for source in needed]
        self.covered = here[0].segments if here else 0
        self.lacking = [
            source
            for name, source in named
            if not held.is_whole(copies.get(name)) and self._is_wanted(source, usable)
        ]
        self.is_futile = bool(self.lacking) and self._is_futile(here)
        has_segments = any(
            name in copies for name, source in named if isinstance(source, SegmentEntry)
        )
        for name, _ in named:
            copies.pop(name, None)
        if copies:
            self._destroy(copies, record, base, fresh_at_us)
        if count < record.segments and has_segments:
            self._explain(record, entries[-1].origin.block_time_us)

    def _is_futile(self, here: list[Seal]) -> bool:
        """Returns True for the only holder, or if the others have long had a seal instead."""
        held = self.held
        if len(holders(self.state, held.require(self.state, self.day))) == 1:
            return True
        is_old = bool(here) and here[0].time_us + UNDISPUTED_US < held.time_us()
        return is_old and all(
            isinstance(source, SegmentEntry) and source.number <= self.covered
            for source in self.lacking
        )

    def _is_wanted(self, source: Source, usable: list[Seal]) -> bool:
        """Returns False for an older seal that only other members rely on."""
        if isinstance(source, SegmentEntry) or source in usable[:1]:
            return True
        return source in usable and self.held.trusts(self.state, source)

    def _replacing(self, here: list[Seal]) -> tuple[Seal | None, set[int]]:
        """Returns the newest seal that replaces its segments, and those that it lacks."""
        held, day = self.held, self.day
        root, _, omitted = held.replaced(day)
        members = set(holders(self.state, held.require(self.state, day)))
        for seal in here:
            if seal.root == root:
                return seal, set(omitted)
            if not held.relies_on(self.state, seal) or seal.disputed:
                continue
            due_us = seal.time_us + UNDISPUTED_US
            if not members <= set(seal.vouchers) and held.time_us() < due_us:
                self.again_at_us.append(due_us)
                continue
            if seal.height > held.holdings.notifier.certified_height:  # a recovery would undo it
                self.is_uncertified = True
                continue
            with suppress_codes(Code.BAD_SEGMENT):
                numbers = missing_segments(held.open(*day, seal).file)
                omitted = sorted(number for number in numbers if 0 < number <= seal.segments)
                held.note_replaced(day, Replaced(seal.root, seal.segments, omitted))
                return seal, set(omitted)
        return None, set()

    def _destroy(
        self, copies: dict[str, Copy | None], record: Day, base: Seal | None, fresh_at_us: int
    ) -> None:
        """Destroys the files that the day does not need, unless a transaction may come for one."""
        held = self.held
        day = self.day
        height = self.state.applied_height or 0
        past_us = max(self.state.header(height).time_us, fresh_at_us - BACKDATING_US)
        entries = held.entries(self.state, *day, 0, base.segments) if base else ()
        committed = {file_id(day, entry).name: entry.origin.height for entry in entries}
        for name, copy in copies.items():
            if copy is None:
                if name in committed:
                    held.store.destroy(day, name, None)
                continue
            label = copy.label
            # A seal that has left the record may be all that remains of its segments.
            was_committed = label.is_inherited or (record.seals and not base)
            if label.id.is_seal and was_committed and self.lacking:
                if label.is_inherited:
                    self.inherited.append(copy)
                continue
            if label.height > height and not (label.is_inherited and fresh_at_us):
                if label.is_inherited:
                    self.again_at_us.append(label.expires_at_us + BACKDATING_US)
                continue
            # A seal's number is used up by any seal that is committed after it was staged.
            used_at = base.height if base and label.id.is_seal else committed.get(name, 0)
            if label.height < used_at or label.expires_at_us < past_us:
                held.store.destroy(day, name, copy)
                held.damaged.discard(copy.tag)
            else:
                self.again_at_us.append(label.expires_at_us + BACKDATING_US)

    def _explain(self, record: Day, last_us: int) -> None:
        held = self.held
        seal = record.seals[-1] if record.seals else None
        if seal is None:
            obstacle = Obstacle.UNSEALED
        elif seal.disputed:
            obstacle = Obstacle.DISPUTED
        elif held.holdings.member not in seal.vouchers:
            obstacle = Obstacle.UNCONFIRMED
        elif not held.relies_on(self.state, seal):
            obstacle = Obstacle.UNNAMED
        elif seal.segments < record.segments:
            obstacle = Obstacle.UNSEALED
        else:
            return
        is_lasting = obstacle in (Obstacle.DISPUTED, Obstacle.UNNAMED)
        if is_lasting or held.time_us() >= last_us + OVERDUE_US:
            self.obstacle = obstacle
        else:
            self.again_at_us.append(last_us + OVERDUE_US)


def missing_segments(seal: SegmentFile) -> set[int]:
    """Returns the segments of which a seal lacks bytes. It reads all of it, but hashes little."""
    numbers = set[int]()
    for number in range(len(seal.rows)):
        if not any(map(_has_omissions, seal.keys(number))):
            continue
        if (page := seal.page(number)) is None:
            raise LedgerError(Code.BAD_SEGMENT, "a page is malformed")
        notes = [note for leaf in page.leaves if _has_omissions(leaf.key) for note in leaf.notes]
        omissions = map(Omission.read, notes)
        numbers.update(
            omission.segment for omission in omissions if omission.code == Code.CONTENT_UNAVAILABLE
        )
    return numbers


def _has_omissions(key: int) -> bool:
    return key == MISSING_KEY or key & PART_MASK == OMITTED_PART
