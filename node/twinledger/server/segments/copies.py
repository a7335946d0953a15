"""Stores, erases and sends files, so that no member keeps or gets a binding that it has lost.

A copy is kept only if, under its day's lock, the newest state knows no loss that it was not checked
for. So an erasure that reads the state and then lists the files misses nothing. A segment is opened
only for a loss in its range that is newer than itself; for older ones its keys are read once, when
it arrives. All of this blocks.
"""

import time
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from twinledger.core.consortium.recovery.opening import load_recovery
from twinledger.core.ledger.content.header import CHUNK_BYTES, in_chunks
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.keys import MISSING_KEY, key_range, slot_of
from twinledger.server.calls.readers import lift_limits
from twinledger.server.segments.held import HeldSegments, holders
from twinledger.server.segments.losses import Lost
from twinledger.server.storage.content.segment_files import Copy, CopyLabel, DayId

_GATHERING_S: Final = 5.0


@dataclass(slots=True)
class Copies:
    """The changes to this node's files. Thread-safe."""

    held: HeldSegments
    _without_cut_off: set[bytes] = field(default_factory=set)
    """The tags of the inherited seals that were searched since the start."""

    def lost(self, day: DayId, member: str = "") -> Lost:
        """Returns the newest losses of a member, or the own. Raises as `HeldSegments.require`."""
        held = self.held
        lift_limits()
        with held.holdings.chain.snapshot() as state:
            collection = held.require(state, day, member)
            return held.losses.of(state, collection, member or held.holdings.member)

    # Storing.

    def accept(self, copy: Copy, *, check_later: bool = False) -> bool:
        """Keeps a draft, unless the present copy has something that it lacks.

        Returns:
            Whether the node has all of the file now that it may hold.

        Raises:
            LedgerError: CONTENT_MISMATCH, if it has neither the author's hash nor the root.
        """
        held, lacks = self.held, 0
        lift_limits()
        if not copy.label.is_original:
            try:
                held.opened(copy)
            except LedgerError as error:
                raise LedgerError(Code.CONTENT_MISMATCH, "a file differs from its root") from error
            lacks = -1 if check_later else self._lacking_leaves(copy)
        if copy.label.as_of and self._has_lost_keys(copy):
            copy = replace(copy, label=copy.label._replace(as_of=0))
        while True:
            label = copy.label._replace(is_partial=bool(lacks))
            present = held.store.find(copy.label.id)
            if present is not None:
                if lacks and not self._has_less(present, lacks):
                    return held.is_whole(present)
                label = _merged(label, present.label)
            if self._keep(replace(copy, label=label._replace(clean=label.as_of)), present):
                return not lacks

    def _has_lost_keys(self, copy: Copy) -> bool:
        """Returns whether a segment names a binding that any holder has lost."""
        held, file = self.held, copy.label.id
        with held.holdings.chain.snapshot() as state:
            collection = held.collection(state, file.day.collection)
            losses = [
                held.losses.of(state, collection, holder) for holder in holders(state, collection)
            ]
        if not (lost := {slot for loss in losses for slot in loss.slots(file.root)}):
            return False
        with suppress_codes(Code.BAD_SEGMENT):
            opened = held.opened(copy)
            slots = sorted(lost)
            return any(
                bisect_left(slots, slot_of(least)) < bisect_left(slots, greatest + 1)
                and not lost.isdisjoint(map(slot_of, opened.keys(number)))
                for number, (least, greatest) in enumerate(
                    key_range(row.node) for row in opened.rows
                )
            )
        return True

    def recheck(self, copy: Copy) -> bool:
        """Marks a partial copy as whole if it lacks only what is lost by now; returns if it is."""
        if copy.tag in self.held.damaged or self._lacking_leaves(copy):
            return False
        with ExitStack() as drafts:
            label = copy.label._replace(is_partial=False)
            return self._keep(self._written(drafts, label, self._chunks(copy)), copy)

    def _has_less(self, present: Copy, lacks: int) -> bool:
        if self.held.is_whole(present):
            return False
        lacked = self._lacking_leaves(present)
        return lacks != lacked and not lacks & ~lacked

    def _lacking_leaves(self, copy: Copy) -> int:
        """Returns a bit for each position of a leaf that this member may hold and cannot read."""
        lost = set(self.lost(copy.label.id.day).slots(copy.label.id.root))
        with suppress_codes(Code.BAD_SEGMENT):
            file = self.held.opened(copy, salvage=True)
            bits = bytearray()
            position = 0
            for row, (_, page) in zip(file.rows, file.pages(), strict=True):
                mask = (1 << row.leaves) - 1
                if page is not None:
                    lacks = [leaf.blank and slot_of(leaf.key) not in lost for leaf in page.leaves]
                    mask = sum(1 << at for at, is_lacking in enumerate(lacks) if is_lacking)
                if used := position % 8:
                    mask = mask << used | bits.pop()
                bits += mask.to_bytes((used + row.leaves + 7) // 8, "little")
                position += row.leaves
            return int.from_bytes(bits, "little")
        return -1

    def _keep(self, copy: Copy, present: Copy | None) -> bool:
        """Cleans and keeps a draft. Returns False if `present` is no longer the file's copy."""
        store, file = self.held.store, copy.label.id

        def permit(clean: int) -> bool:
            return store.find(file) == present and not self.lost(file.day).slots(file.root, clean)

        with ExitStack() as drafts:
            while True:
                lost = self.lost(file.day)
                copy = self._cleaned(drafts, copy, lost) or copy
                label = copy.label._replace(clean=max(copy.label.clean, lost.height))
                if store.keep(replace(copy, label=label), partial(permit, label.clean)):
                    self.held.damaged.discard(present.tag if present else b"")
                    return True
                if store.find(file) != present:
                    return False

    def _written(self, drafts: ExitStack, label: CopyLabel, pieces: Iterable[bytes]) -> Copy:
        draft = drafts.enter_context(closing(self.held.store.draft(None)))
        for piece in pieces:
            draft.write(piece)
        return draft.finish(label)

    # Erasing.

    def erase(self, day: DayId) -> None:
        """Replaces each of a day's files that has a binding which this member has lost."""
        store = self.held.store
        lost = self.lost(day)
        note = f"{day.collection}/{day.day}/checked"
        height, tags = store.note(note) or (0, [])
        checked = set(tags)
        unchanged = []
        failure = None
        for name in sorted(store.names(day)):
            try:
                while copy := store.sole_copy(day, name):
                    if self._erase(copy, lost, height if copy.tag in checked else 0):
                        unchanged.append(copy.tag)
                        break
            except LedgerError as error:
                failure = error
        if failure is not None:
            raise failure
        if unchanged and [height, tags] != [lost.height, unchanged]:
            with suppress(LedgerError):  # it only spares the next start from opening them again
                store.write_note(note, [lost.height, unchanged])

    def erase_cut_off(self, state: StateView, seal: Copy) -> None:
        """Erases the bindings that a recovery has cut off. No later erasure could name them."""
        recovery = load_recovery(state, self.held.store.epoch)
        if recovery is None or seal.tag in self._without_cut_off:
            return

        def is_cut_off(slot: int) -> bool:
            named = find_binding(state, slot)  # its numbers may have been given out again
            return named is None or named[2].begun > recovery.fork.height

        with suppress_codes(Code.BAD_SEGMENT), ExitStack() as drafts:
            file = self.held.opened(seal, salvage=True)
            slots = set[int]()
            for number in range(len(file.rows)):
                with suppress_codes(Code.BAD_SEGMENT):
                    slots.update(map(slot_of, file.keys(number)))
            if file.holds_any(cut_off := sorted(filter(is_cut_off, slots - {MISSING_KEY}))):
                self._keep(self._written(drafts, seal.label, file.without(cut_off)), seal)
        self._without_cut_off.add(seal.tag)

    def _erase(self, copy: Copy, lost: Lost, checked: int) -> bool:
        """Returns True if a copy has nothing that is lost; otherwise it tries to replace it."""
        was_damaged = copy.tag in self.held.damaged
        with ExitStack() as drafts:
            try:
                cleaned = self._cleaned(drafts, copy, lost, checked)
            except LedgerError:
                if was_damaged or copy.tag not in self.held.damaged:
                    raise
                return False
            if cleaned is not None and was_damaged and not cleaned.label.size:
                self.held.store.destroy(copy.label.id.day, copy.label.id.name, copy)
                self.held.damaged.discard(copy.tag)
            elif cleaned is not None:
                self._keep(cleaned, copy)
            return cleaned is None

    def _cleaned(self, drafts: ExitStack, copy: Copy, lost: Lost, checked: int = 0) -> Copy | None:
        """Returns a draft without the lost bindings; None if the copy has none of them."""
        label = copy.label
        salvage = copy.tag in self.held.damaged
        slots = lost.slots(label.id.root, max(label.clean, checked))
        if not slots or not label.size:
            return None
        label = label._replace(clean=lost.height, is_partial=label.is_partial or salvage)
        with suppress_codes(Code.BAD_SEGMENT):
            file = self.held.opened(copy, salvage=salvage)
            is_due = file.holds_any(slots)
            return self._written(drafts, label, file.without(slots)) if is_due else None
        # Nobody can tell what it holds. An empty file is as malformed, and as much its author's.
        return replace(self._written(drafts, label, ()), label=label._replace(size=0))

    # Sending.

    def chunks_for(self, copy: Copy, member: str) -> Iterator[bytes]:
        """Yields a file without what a member has lost, and stops if it loses more meanwhile."""
        label, held = copy.label, self.held
        day, root = label.id.day, label.id.root
        lost = self.lost(day, member)
        slots = lost.slots(root, label.clean if member == held.holdings.member else label.as_of)
        cut = _in_timely_chunks if label.id.is_seal else in_chunks
        for chunk in cut(held.opened(copy).without(slots)) if slots else self._chunks(copy):
            if self.lost(day, member).slots(root, lost.height):
                raise held.lacking("that file as it was a moment ago")
            yield chunk
            lift_limits()

    def _chunks(self, copy: Copy) -> Iterator[bytes]:
        for start in range(0, copy.label.size, CHUNK_BYTES):
            yield self.held.read(copy, start, CHUNK_BYTES)


def _in_timely_chunks(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Ends a chunk early now and then. A MiB of erased pages takes longer than a holder waits."""

    def for_a_while(first: bytes) -> Iterator[bytes]:
        until_s = time.monotonic() + _GATHERING_S
        yield first
        while time.monotonic() < until_s and (piece := next(pieces, None)) is not None:
            yield piece

    for first in pieces:
        yield from in_chunks(for_a_while(first))


def _merged(new: CopyLabel, former: CopyLabel) -> CopyLabel:
    """Returns the label of a file that came again. It stays as long, and is as old, as either."""
    return new._replace(
        as_of=min(new.as_of, former.as_of),
        expires_at_us=max(new.expires_at_us, former.expires_at_us),
    )
