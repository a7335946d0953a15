"""Decides for a day whether to take it from its seal, to answer a seal, or to make one."""

from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import member_of
from twinledger.core.segments.files import SEAL, write_file
from twinledger.core.twins.private.days import Day, Seal, find_day
from twinledger.mirror.lake.holding import sealed_segments
from twinledger.mirror.lake.keeping import loans
from twinledger.mirror.lake.keeping.borrowing import borrow, disputes, is_discredited, may_borrow
from twinledger.mirror.lake.keeping.seal_files import Verdict, compare, own_leaves
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import MISSING, OF_DAY, DayId, Kind, Loan
from twinledger.mirror.lake.messages import SealRequest
from twinledger.mirror.lake.node_calls import NodeCalls
from twinledger.v1.private_series_pb2 import AnswerSeal, SealDay

QUIET_US: Final = HOUR_US // 6
MISSING_WAIT_US: Final = DAY_US
RUNNING_SEGMENTS_MIN: Final = 128
_SAMPLES_FOR_SEGMENT: Final = 500
"""Sealing this many samples costs less than taking in one small segment."""
_RESEAL_US_MAX: Final = 7 * DAY_US
_STAGED_US: Final = 6 * HOUR_US


class Sealing:
    """Looks after the seals of one day at a time."""

    def __init__(self, work: Work) -> None:
        self.request = SealRequest()
        self._work, self._manifest = work, work.store.manifest
        self._borrowed: dict[DayId, bytes] = {}
        self._verdicts: dict[DayId, tuple[object, Verdict]] = {}
        """The last verdict that is not final, and what it rested on."""
        self._spared: dict[tuple[DayId, Loan], Seal] = {}
        """The last seal that differs from the lake, but cannot replace a loan."""
        self._sent: dict[DayId, int] = {}
        self._replaced: dict[DayId, int] = {}
        """A false seal is replaced only once, so that two mirrors which differ come to rest."""

    def attend(self, at: DayId, surveyed: int) -> bool:
        """Does what is due for a day; returns whether time alone could make more of it due."""
        work = self._work
        record = self._record(at)
        if record is None or not self._manifest.day(at).segments:
            return False
        last = record.seals[-1] if record.seals else None
        if last and last.height > surveyed:  # the lake may not know all that its sealer erased
            return True
        is_outdated = False
        owner = work.collections[at.collection].owner
        if last:
            self._note(at, record, owner)
            self._review_loans(at, record)
            self._borrow(at, record)
            if at in work.store.to_retake:
                return True
            if self._first_waiting(at) > last.segments and work.may_try("check the seal of", at):
                with work.attempt("check the seal of", at):
                    if self._renew_loans(at, record):
                        return True
                    is_outdated = self._answer(at, last) is Verdict.OUTDATED
        is_unsealed = owner == work.member and sealed_segments(record, owner) < record.segments
        is_unfit = is_outdated or (last is not None and disputes(last, owner))
        if is_unsealed or (is_unfit and owner == work.member):
            self._seal_if_due(at, record, is_outdated)
        is_unchecked = last is not None and self._manifest.day(at).checked_root != last.root
        return is_unsealed or is_unchecked or self._misses(at, record.segments)

    def _record(self, at: DayId) -> Day | None:
        with self._work.state() as state:
            return find_day(state, *at)

    def _note(self, at: DayId, record: Day, owner: str) -> None:
        row = self._manifest.day(at)
        last = record.seals[-1]
        sealed = sealed_segments(record, owner)
        dispute = ""
        if last.disputed:
            dispute = f"The seal by {last.sealer} is disputed by {', '.join(last.disputed)}"
        if (sealed, dispute) != (row.sealed, row.dispute):
            self._manifest.set_day(at, sealed=sealed, dispute=dispute)

    def _review_loans(self, at: DayId, record: Day) -> None:
        """Gives back what came from a seal that is discredited, or whose segments arrive."""
        work = self._work
        arrived = self._work.arrived.pop(at, set())
        for loan in sorted(self._manifest.loans(at), key=lambda loan: loan.root):
            seal = loan.source(record.seals)
            if not loan.root:  # version 1 mixed it with the lake's own segments
                is_disputed = any(seal.disputed for seal in record.seals)
                if is_disputed or arrived or (loan.is_foreign and not seal):
                    arrived = loans.replace_arrived(work, at, loan, arrived)
            if not (loan.root and seal):
                continue
            is_needless = any(
                loan.first_segment <= segment <= loan.last_segment for segment in arrived
            )
            if is_discredited(seal, work.member):
                self._give_back(at, loan)
            elif loan.is_foreign and is_needless:
                # The other segments may never come, so the node must still have the seal.
                with suppress_codes(Code.CONTENT_UNAVAILABLE, Code.SERIES_ERASED):
                    if loans.is_in(work, at, loan, seal):
                        self._give_back(at, loan, may_return=True)

    def _renew_loans(self, at: DayId, record: Day) -> bool:
        """Compares with the newest seal each loan whose own has left the record.

        Only the own member's word outweighs its earlier word, or a lost seal, whose loan may be the
        last copy. No word outweighs a loan of version 1. Returns whether a loan was given back.
        """
        work = self._work
        last = record.seals[-1]
        is_vouched = work.member in last.vouchers
        for loan in self._manifest.loans(at):
            is_comparable = loan.last_segment <= last.segments and (loan.is_foreign or is_vouched)
            if loan.source(record.seals) or not is_comparable:
                continue
            verdict = self._compare(at, last)
            prevails = loan.root and (is_vouched or (loan.seal and not last.disputed))
            if verdict is Verdict.SAME:
                with self._manifest.transaction():
                    loans.move(work, at, loan, last)
            elif verdict is Verdict.FALSE and prevails and self._spared.get((at, loan)) != last:
                if loans.is_in(work, at, loan, last):
                    self._give_back(at, loan)
                    return True
                self._spared[at, loan] = last
        return False

    def _give_back(self, at: DayId, loan: Loan, *, may_return: bool = False) -> None:
        loans.give_back(self._work, at, loan, may_return=may_return)
        self._borrowed.pop(at, None)
        self._verdicts.pop(at, None)

    def _compare(self, at: DayId, seal: Seal) -> Verdict:
        basis = seal.root, self._version(at, seal.segments)
        if at not in self._verdicts or self._verdicts[at][0] != basis:
            self._verdicts[at] = basis, compare(self._work, at, seal)
        return self._verdicts[at][1]

    def _misses(self, at: DayId, segments: int) -> bool:
        return bool(
            self._manifest.omissions(at, "segment <= ? AND code = ? LIMIT 1", segments, MISSING)
        )

    def _first_waiting(self, at: DayId) -> int:
        query = f"SELECT min(number) FROM segments INDEXED BY segments_by_version WHERE {OF_DAY}"
        first = self._manifest.value(f"{query} AND version IS NULL", *at)
        return int(first or self._manifest.day(at).segments + 1)

    def _borrow(self, at: DayId, record: Day) -> None:
        work = self._work
        row = self._manifest.day(at)
        job = "use the seal of"
        if not work.may_try(job, at):
            return
        with work.attempt(job, at):
            if not self._misses(at, record.seals[-1].segments):
                return
            seal = work.finish(work.start(NodeCalls.used_seal, at, record))
            if seal is None or seal.number <= row.source_seal or is_discredited(seal, work.member):
                # A node stops using another member's seal as soon as it has one of its segments.
                returned = {row.source_seal} - {loan.seal for loan in self._manifest.loans(at)}
                seal = next((seal for seal in record.seals if seal.number in returned), None)
            if seal and self._borrowed.get(at) != seal.root and may_borrow(work, at, seal):
                borrow(work, at, seal)
                self._borrowed[at] = seal.root

    def _answer(self, at: DayId, seal: Seal) -> Verdict | None:
        work = self._work
        row = self._manifest.day(at)
        if row.checked_root == seal.root or row.is_foreign or disputes(seal, work.member):
            return None
        version = self._version(at, seal.segments)
        verdict = self._compare(at, seal)
        if verdict in (Verdict.OUTDATED, Verdict.UNKNOWN):
            return verdict
        has_vouched = seal.sealer == work.identity or work.member in map(member_of, seal.confirmed)
        confirms = verdict is Verdict.SAME
        newest = self._record(at)
        is_open = newest is not None and any(
            other.root == seal.root and not disputes(other, work.member) for other in newest.seals
        )
        is_source = any(seal.number <= loan.seal for loan in self._manifest.loans(at))
        if is_open and not (confirms and (has_vouched or is_source)):
            answer = AnswerSeal(
                **at._asdict(), number=seal.number, root=seal.root, confirms=confirms
            )
            work.finish(work.start(NodeCalls.answer, answer))
        self._note_checked(at, seal.root, seal.segments, version)
        del self._verdicts[at]
        return verdict

    def _version(self, at: DayId, segments: int) -> object:
        """Returns something that changes with what the lake has of a day's first segments."""
        newest = f"SELECT max(version) FROM segments WHERE {OF_DAY} AND number <= ?"
        omitted = f"SELECT count(*) FROM omissions WHERE {OF_DAY} AND segment <= ?"
        return [self._manifest.value(query, *at, segments) for query in (newest, omitted)]

    def _note_checked(self, at: DayId, root: bytes, segments: int, version: object) -> None:
        if self._version(at, segments) == version:  # otherwise late bytes came meanwhile
            self._manifest.set_day(at, checked_root=root)

    def _seal_if_due(self, at: DayId, record: Day, is_outdated: bool) -> None:
        work = self._work
        row = self._manifest.day(at)
        last = record.seals[-1] if record.seals else None
        sealed = sealed_segments(record, work.member)
        is_false = last is not None and disputes(last, work.member)
        number = last.number + 1 if last else 1
        count = self._sealable(at, sealed)
        if count < (last.segments if last else 1) or self._sent.get(at, 0) >= number:
            return
        is_compared = is_outdated or (last and row.checked_root == last.root and not is_false)
        if self._misses(at, sealed) and not is_compared:
            raise LedgerError(Code.CONTENT_UNAVAILABLE, "a new seal could lack what an older has")
        if is_false and self._replaced.get(at) == count:
            return
        if is_false or self._is_due(at, last, range(sealed + 1, count + 1), is_outdated):
            self._seal(at, number, count)
            if is_false:
                self._replaced[at] = count

    def _sealable(self, at: DayId, sealed: int) -> int:
        """Returns how many segments come before the first for which it is worth waiting."""
        given_up = self.request.height if self.request.omits_missing else 0
        query = f"""SELECT min(number) FROM segments INDEXED BY segments_to_retry WHERE {OF_DAY}
            AND retry_us IS NOT NULL AND missed_us > ? AND height > ? AND number > ?"""
        since_us = self._work.now_us - MISSING_WAIT_US
        awaited = self._manifest.value(query, *at, since_us, given_up, sealed)
        return int(min(filter(None, (awaited, self._first_waiting(at))))) - 1

    def _is_due(self, at: DayId, last: Seal | None, new: range, is_outdated: bool) -> bool:
        manifest = self._manifest
        now_us = self._work.now_us
        asked = self.request.height
        if is_outdated and last and (last.height <= asked or now_us - last.time_us >= QUIET_US):
            return True
        if not new:
            return False
        first, oldest, newest = (
            manifest.entry(at, segment).origin for segment in (1, new[0], new[-1])
        )
        if oldest.height <= asked <= manifest.head.height:
            return True
        end_us = max((at.day + 1) * DAY_US, first.block_time_us)
        # Each late segment costs the whole day again, so the intervals double.
        again_us = last.time_us + min(last.time_us - end_us, _RESEAL_US_MAX) if last else 0
        quiet_us = min(newest.block_time_us, oldest.block_time_us + 2 * DAY_US)
        if now_us >= max(max(end_us, quiet_us) + QUIET_US, again_us):
            return True
        if len(new) < RUNNING_SEGMENTS_MIN or now_us - oldest.block_time_us < QUIET_US:
            return False
        samples = sum(file.rows for file in manifest.files_of(Kind.SAMPLES, at))
        return len(new) >= min(new.start - 1, samples // _SAMPLES_FOR_SEGMENT)

    def _seal(self, at: DayId, number: int, count: int) -> None:
        work, manifest = self._work, self._manifest
        hidden = set(manifest.hidden(at.collection))
        version = self._version(at, count)
        with work.store.temporary() as path:
            with own_leaves(work, at, count, hidden) as leaves, path.open("r+b") as file:
                root, digest, _ = write_file(leaves, file.write, SEAL)
            record = self._record(at)
            if record is None or any(seal.number >= number for seal in record.seals):
                return  # another mirror of this member was faster
            seal = SealDay(**at._asdict(), number=number, segments=count, root=root, file=digest)
            seal.digest, readers = (
                manifest.digest(at, count),
                work.collections[at.collection].readers,
            )
            work.finish(work.start(NodeCalls.seal, seal, path, readers, work.now_us + _STAGED_US))
        self._sent[at] = number
        self._note_checked(at, root, count, version)
