"""Builds the evidence for an alarm. A verifier needs all of it, so nothing is cut for size."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, Select, func, or_, select

from twinledger.client import Proof
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.proofs.checking.custody import ENTRIES_MAX
from twinledger.core.proofs.claims import ExcursionClaim, SeriesClaim, StatedEpisode
from twinledger.core.proofs.clauses import Clause
from twinledger.core.proofs.excursions.insertions import late_hours
from twinledger.core.proofs.excursions.readings import READINGS_MAX, Reading, encode_readings
from twinledger.core.proofs.excursions.withheld import is_younger, overhang_keys
from twinledger.core.proofs.series.scope import Scope as Hours
from twinledger.core.twins.custody import custody_key, entry_key
from twinledger.core.twins.private.bindings import SeriesBinding, narrowed
from twinledger.core.twins.rules.binding import followed_key
from twinledger.core.twins.rules.deciding import leaf_keys
from twinledger.core.twins.rules.records import (
    acceptance_key,
    rule_key,
    split_version_name,
    version_key,
)
from twinledger.core.twins.series.corrections import correction_key
from twinledger.core.twins.series.range_totals import PERIODS_MAX
from twinledger.core.twins.series.totals import PeriodRecord, TotalsKey, periods_at
from twinledger.mirror.cases import readable
from twinledger.mirror.cases.dispute import SHORTER, Dispute
from twinledger.mirror.cases.draft import Draft, Piece
from twinledger.mirror.cases.private_series import AskNode
from twinledger.mirror.cases.request import Case, CaseNotes
from twinledger.mirror.cases.scope import Scope, event_time
from twinledger.mirror.episodes.lookups import height_at
from twinledger.mirror.past.progress import OnProgress
from twinledger.mirror.past.prover import Prover
from twinledger.mirror.proofs.proving import proof_rights, series_attempt
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql.old_samples import Need

_RECORDINGS_MAX: Final = 6
"""Each costs a state, so of more only those at the excursion's ends get their authors."""
_DOUBTED_MAX: Final = 30
"""This many more updates are proven, to name or to rule out an inserted reading."""
_SALES_MAX: Final = 40
_UPDATES_MAX: Final = 30
"""The most updates whose receipts a file holds to prove that none is a further sale."""
_RECEIPT_BYTES_MAX: Final = 20_000


def excursion_case(
    scope: Scope, dispute: Dispute, prover: Prover, progress: OnProgress, ask: AskNode | None
) -> Case:
    """Returns the verified evidence for the alarm of a request."""
    building = _ClaimBuilder(scope, dispute, prover)
    progress("Choosing the evidence", 0, 0)
    building.add_readings(ask)
    building.add_clause()
    building.add_custody()
    building.prove_states(progress)
    progress("Verifying the file", 0, 0)
    proof = building.computed() or building.stated()
    discloses = tuple(proof.proven.claim.facts["discloses"])
    notes = CaseNotes(discloses, (*dispute.choices, *scope.choices), tuple(dispute.left_out))
    return Case(scope.twin_id, proof, notes)


class _KeysToProve(NamedTuple):
    """The keys to prove of one state: in the twin's tree, even if absent, and only if present."""

    leaves: list[str]
    values: list[bytes]
    present: list[bytes]


class _ClaimBuilder:
    """The claim while it grows. Its states are proven last, from the oldest to the newest.

    An old state is derived from the blocks before it, and in that order each is read only once.
    """

    def __init__(self, scope: Scope, dispute: Dispute, prover: Prover) -> None:
        self._scope = scope
        self._prover = prover
        self._view = scope.view
        self._id = scope.twin_id
        self._draft = Draft(prover.builder, proof_rights(scope.view), MAX_BYTES)
        self._dispute, self._layers = dispute, dispute.layers
        self._period = dispute.from_us, dispute.to_us
        self._clause = Clause(dispute.inputs.condition.rule)
        self._series = self._main_series()
        self._readings: list[Reading] = []
        self._hours: dict[int, PeriodRecord] = {}
        self._public = b""
        self._first_heights = list[int]()
        self._wanted = defaultdict[int, _KeysToProve](lambda: _KeysToProve([], [], []))
        self._last = self._wanted[scope.newest]

    def _main_series(self) -> str:
        """Returns the series that has the peak, or else another one that the clause reads."""
        own = [SERIES_PREFIX + series for series in self._clause.series]
        own.sort(key=lambda path: path != self._dispute.inputs.condition.peak_path)
        known = readable.readable_keys(self._view, [self._id])
        keys = [key for path in own for key in leaf_keys(path) if key in known]
        return [*keys, *own, SERIES_PREFIX][0].removeprefix(SERIES_PREFIX)

    @property
    def _start_us(self) -> int:
        """The time at which the clause must have bound the twin, as a verifier chooses it."""
        duration_us = 0 if self._clause.in_total else self._clause.duration_us
        episodes = (episode for layer in reversed(self._layers) for episode in layer.episodes)
        starts_us = [episode.start_us for episode in episodes if episode.held_us >= duration_us]
        return max([*starts_us, *self._times_us(), self._period[0]][0], self._period[0])

    @property
    def _lost_us(self) -> set[int]:
        """The times at which no reading ends an episode: the next are others', or it is retired."""
        inputs = self._dispute.inputs
        lost_us = {us for source in inputs.sources for a, b, _ in source.lost for us in (a, b - 1)}
        return lost_us | {inputs.end_us} if inputs.condition.has_samples else lost_us

    def _times_us(self) -> list[int]:
        return [us for us in self._layers[0].times_us if us >= self._period[0]]

    def _add_state(self, height: int, *keys: str) -> None:
        self._wanted[height].leaves.extend(keys)

    def prove_states(self, progress: OnProgress) -> None:
        """Adds all that is wanted of each state."""
        draft = self._draft
        count = len(self._wanted)
        for done, (height, wanted) in enumerate(sorted(self._wanted.items())):
            progress("Proving the states", done, count)
            draft.insist(draft.twin(height, self._id, wanted.leaves))
            draft.insist(
                draft.values(height, wanted.values) | draft.present(height, wanted.present)
            )
        if self._series and not draft.records("private"):
            self._public, piece = draft.is_public(self._scope.newest, self._id, self._series)
            draft.insist(piece)

    def _update(self, version: int) -> Row[Any] | None:
        row = readable.transaction(self._view, self._id, version)
        return row if row is not None and row.height <= self._scope.newest else None

    def _receipt(self, update: Row[Any]) -> Piece:
        """Returns an update's receipt without its transaction; nothing if that is hidden."""
        piece = self._draft.operation(update.height, update.transaction_index, update.signed, b"")
        return {
            slot: record for slot, record in (piece or {}).items() if slot.kind != "transaction"
        }

    # The readings.

    def add_readings(self, ask: AskNode | None) -> None:
        """Adds all samples of the period, with their corrections and some of their recordings."""
        if not self._series:
            return
        key = SERIES_PREFIX + self._series
        for period in self._periods():
            self._last.values.append(period.encode())
            if hour := readable.totals_at(self._view, period):
                self._hours[period.period.from_us] = hour
                revisions = range(1, hour.revisions + 1)
                self._last.present.extend(
                    correction_key(period, revision) for revision in revisions
                )
        if (
            max(sum(record.samples for record in self._hours.values()), len(self._times_us()))
            > READINGS_MAX
        ):
            raise _too_large(f"over {READINGS_MAX:,} readings")
        self._readings = self._samples()
        if key in readable.private_series_keys(self._view, self._id):
            self._add_private(ask)
        # The series' record says whether there are readings before the period.
        if any(layer.cuts(*self._period)[0] for layer in self._layers):
            self._last.leaves.append(key)
        self._add_recordings()

    def _periods(self) -> Iterator[TotalsKey]:
        """Yields each hour that has samples, and between them the longest empty periods."""
        time_us, to_us = self._period
        for _ in range(PERIODS_MAX):
            *longer, key = (
                TotalsKey(self._id, self._series, period) for period in periods_at(time_us)
            )
            whole = (
                totals_key
                for totals_key in longer
                if totals_key.period.from_us == time_us and totals_key.period.to_us <= to_us
            )
            yield (
                key := next(
                    (
                        totals_key
                        for totals_key in whole
                        if not readable.has_totals(self._view, totals_key)
                    ),
                    key,
                )
            )
            if (time_us := key.period.to_us) == to_us:
                return
        raise _too_large(f"over {PERIODS_MAX:,} hours")

    def _samples(self) -> list[Reading]:
        """Returns the public samples, hour by hour in the order of recording."""
        (from_us, to_us), newest = self._period, self._scope.newest
        of_series = readable.corrections(self._view, self._id, self._series).c
        if self._view.scalar(select(func.max(of_series.height)).where(of_series.height > newest)):
            raise LedgerError(Code.HEIGHT_NOT_REACHED, "its newest correction is not yet certified")
        need = Need(self._id, self._period, height=newest)
        row = readable.samples(self._view, self._id, self._series, need).c
        query = select(row.time_us, row.version, row.position, row.number, row.json).where(
            row.time_us >= from_us, row.time_us < to_us, row.height <= newest, readable.counts(row)
        )
        rows = sorted(
            self._view.rows(query),
            key=lambda sample: (sample.time_us // HOUR_US, sample.version, sample.position),
        )
        is_short = len(rows) < sum(hour.samples for hour in self._hours.values())
        if is_short and self._view.history_from > 1:
            detail = "this mirror lacks older blocks, and with them readings of the period"
            raise LedgerError(Code.PRUNED, detail, next_step="Ask another member's mirror.")
        return [(row.time_us, readable.value_in(row)) for row in rows]

    def _add_private(self, ask: AskNode | None) -> None:
        newest = self._scope.newest
        hours = Hours(*self._period, "samples")
        attempt = series_attempt(
            self._view, self._id, self._series, hours, newest, has_public=bool(self._hours)
        )
        if ask is None:
            raise LedgerError(Code.BAD_REQUEST, "only a node can prove a private series")
        proof = ask(attempt.question)
        attempt.check(claim := proof.proven.disclosed)
        self._draft.insist(self._draft.series(newest, self._series, claim))
        bindings = proof.series.record.bindings if proof.series else ()
        start_us = self._start_us
        own = [
            binding.begun for binding in bindings if binding.from_us <= start_us <= binding.to_us
        ]
        self._first_heights += sorted(own)[:1]
        cut = narrowed(bindings)
        for number in claim.withheld if isinstance(claim, SeriesClaim) else ():
            self._add_empty_overhang(cut[number])

    def _add_empty_overhang(self, binding: SeriesBinding) -> None:
        """Proves that other readers got no sample from after their period, if that is so."""
        if keys := overhang_keys(binding, self._period):
            state = self._prover.builder.chain.state
            if all(is_younger(state(key, self._scope.newest).value, binding) for key in keys):
                with suppress_codes(Code.ACCESS_DENIED):
                    self._draft.insist(self._draft.values(self._scope.newest, keys))

    def _add_recordings(self) -> None:
        """Proves who recorded selected readings, and when, without the readings that came along."""
        hours, start_us = self._hours, self._start_us
        versions = {
            version
            for hour in hours.values()
            for version in (hour.first_version, hour.last_version)
        }
        first = hours.get(start_us - start_us % HOUR_US)
        if len(versions) > _RECORDINGS_MAX:
            episodes = self._layers[1].episodes or self._layers[0].episodes
            times_us = [
                us
                for episode in episodes[:1]
                for us in (episode.peak_us or start_us, episode.counted_us)
            ]
            own = filter(None, (hours.get(us - us % HOUR_US) for us in (start_us, *times_us)))
            versions = {min(versions), *(record.first_version for record in own)}
        for version in sorted(versions | self._doubted()):
            if (update := self._update(version)) is None:
                continue
            if first and version == first.first_version:
                self._first_heights.append(update.height)
            if (piece := self._receipt(update)) and self._draft.add(piece, _RECEIPT_BYTES_MAX):
                self._add_state(update.height, SERIES_PREFIX + self._series)

    def _doubted(self) -> set[int]:
        """Returns the versions by which a verifier compares the authors of an episode."""
        update = readable.updates(self._view, self._id).c
        hours = {us: (hour.first_version, hour.last_version) for us, hour in self._hours.items()}
        hours = {us: versions for us, versions in hours.items() if self._hours[us].samples}
        ends = {version for versions in hours.values() for version in versions}
        query = select(update.version, update.authors).where(update.version.in_(ends))
        authors = dict(self._view.rows(query))
        hours_us = sorted(hours)
        late_us = late_hours(hours, (us for us, _ in self._readings))
        urgent = list[set[int]]()
        others = list[set[int]]()
        for episode in (episode for layer in reversed(self._layers) for episode in layer.episodes):
            first = bisect_left(hours_us, episode.start_us - episode.start_us % HOUR_US)
            if not (own_us := hours_us[first : bisect_right(hours_us, episode.counted_us)]):
                continue
            pair = {hours[own_us[0]][0], hours[own_us[-1]][1]}
            if own_us[-1] == hours_us[-1] or len({authors.get(version) for version in pair}) > 1:
                urgent.append(pair)
            if late := [hours[us] for us in own_us if us in late_us]:
                others.append(pair.union(*(range(a, b + 1)[: _DOUBTED_MAX + 1] for a, b in late)))
        result = set[int]()
        for versions in (*urgent[-1:], *urgent, *others):
            if len(result | versions) <= _DOUBTED_MAX:
                result |= versions
        return result

    # Who had the twin.

    def add_custody(self) -> None:
        """Adds the entries of the period, and the owners if it begins before the first."""
        view, newest = self._view, self._scope.newest
        numbers = readable.custody_between(view, self._id, *self._period)
        if len(numbers) > ENTRIES_MAX:
            raise _too_large(f"over {ENTRIES_MAX:,} hand-overs")
        entries = [readable.custody_entry(view, self._id, number) for number in numbers]
        self._last.values.append(custody_key(self._id))
        self._last.present.extend(entry_key(self._id, number) for number in numbers)
        first = entries[0] if entries and entries[0].origin.height <= newest else None
        if first is None:
            self._add_owners(self._period[1], newest + 1, 0)
        elif first.since_us > self._period[0]:
            until_us = min(first.since_us, self._period[1])
            self._add_owners(
                until_us, first.origin.height, readable.entry_version(view, self._id, first)
            )

    def _add_owners(self, until_us: int, end_height: int, end_version: int) -> None:
        opening = min([height_at(self._view, self._period[0]), *self._wanted])
        if (creation := self._update(1)) and creation.height > opening:
            opening = creation.height
            self._draft.insist(self._receipt(creation))
            self._add_creation(opening, end_version if end_height == opening else INT_MAX)
        self._add_state(opening)
        update = readable.updates(self._view, self._id)
        times = event_time(update), update.c.block_time_us
        query = select(update.c.version, update.c.height, *times).where(
            update.c.kind == EventKind.TWIN_TRANSFERRED.value,
            update.c.height > opening,
            or_(update.c.height < end_height, update.c.version < end_version),
        )
        sales = self._view.rows(query.order_by(update.c.version).limit(_SALES_MAX + 1))
        before = update.c.height <= end_height  # the first entry's own receipt ends the run
        for count, (version, height, *times_us) in enumerate(sales):
            if count == _SALES_MAX:
                raise _too_large(f"over {_SALES_MAX} sales")
            self._add_sale(version)
            self._add_block(height, version)
            if height == end_height and (entered := self._update(end_version)):
                self._draft.insist(self._receipt(entered))  # it shows which came first
            if min(times_us) >= until_us:
                before = update.c.version < version
                break
        episodes = (episode for layer in self._layers for episode in layer.episodes)
        if any(episode.start_us < until_us for episode in episodes):
            query = select(update.c.version).where(update.c.height > opening, before)
            self._add_receipts(query.order_by(update.c.version))

    def _add_creation(self, height: int, end_version: int) -> None:
        """No state shows the owner before a sale in the block that created the twin."""
        update = readable.updates(self._view, self._id)
        query = select(event_time(update), update.c.block_time_us).where(
            update.c.kind == EventKind.TWIN_TRANSFERRED.value,
            update.c.height == height,
            update.c.version < end_version,
        )
        sold_us = max(map(min, self._view.rows(query)), default=0)
        if any(episode.start_us < sold_us for layer in self._layers for episode in layer.episodes):
            detail = (
                f"{self._id} was sold in the block that made it, so no file shows who had it before"
            )
            advice = "Name a period that begins after that sale, or ask for evidence of a period."
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=advice)
        self._add_block(height, INT_MAX)

    def _add_block(self, height: int, end_version: int) -> None:
        """Adds the receipts that show a block to hide no sale before a version."""
        update = readable.updates(self._view, self._id).c
        own = update.height == height, update.version < end_version
        self._add_receipts(select(update.version).where(*own).order_by(update.version))

    def _add_receipts(self, versions: Select[*tuple[Any, ...]]) -> None:
        """Adds the receipts of the updates that `versions` selects, unless they are too many."""
        rows = self._view.rows(versions.limit(_UPDATES_MAX + 1))
        for row in rows if len(rows) <= _UPDATES_MAX else ():
            if (update := self._update(row.version)) and (piece := self._receipt(update)):
                self._draft.add(piece, _RECEIPT_BYTES_MAX)

    def _add_sale(self, version: int) -> None:
        if (row := self._update(version)) is None:
            detail = "this mirror lacks the block of a sale"
            raise LedgerError(Code.PRUNED, detail, next_step="Ask another member's mirror.")
        effect = Receipt.decode(row.receipt).events[row.operation_index].effect
        piece = self._draft.operation(row.height, row.transaction_index, row.signed, effect)
        if piece is None:
            raise LedgerError(Code.ACCESS_DENIED, "the transaction of a sale is hidden from you")
        self._draft.insist(piece)
        self._add_state(row.height - 1)

    # The clause.

    def add_clause(self) -> None:
        """Adds the version, and what bound the twin when the readings were taken and recorded."""
        newest = self._scope.newest
        rule = split_version_name(self._dispute.rule)[0]
        self._last.values.extend([version_key(self._dispute.rule), rule_key(rule)])
        by_date = min(height_at(self._view, self._start_us) + 1, newest)
        owners = readable.changes_of(self._view, self._id, readable.OWNER).c
        heights = {*self._first_heights, by_date}
        if self._view.scalar(select(func.count(owners.version))) > 1:
            # A rule that follows a sale has no date of its own, so only a state dates it.
            times_us = (self._start_us, *self._times_us()[:1])
            heights |= {min(height_at(self._view, time_us), newest) for time_us in times_us}
        for height in heights:
            query = select(owners.text).where(owners.written <= height)
            if owner := self._view.scalar(query.order_by(owners.version.desc()).limit(1)):
                keys = [rule_key(rule), acceptance_key(rule, owner), followed_key(self._id)]
                self._wanted[height].present.extend(keys)
        for era in (era for source in self._dispute.inputs.sources for era in source.eras[1:][-1:]):
            self._add_state(era.height - 1)  # it shows that the model has changed

    def computed(self) -> Proof | None:
        """Returns the file from which a verifier computes what the mirror finds, if any."""
        sources = self._dispute.inputs.sources
        if not self._clause.is_simple or any(source.eras for source in sources):
            return None
        properties = [source.key for source in sources if not is_series(source.key)]
        if not properties:
            return self._prover.bundle(self._claim(self._draft))
        draft = self._draft.copy()
        for key in properties:
            draft.insist(draft.twin(self._last_height_of(key), self._id, [key]))
        try:
            proof = self._prover.bundle(self._claim(draft))
        except LedgerError as error:
            if error.code is Code.PROOF_STATE:  # a property has changed, or is of no simple type
                return None
            raise
        figures = proof.proven.claim.facts["figures"]
        times_us = self._times_us()
        ends_us = {
            excursion["end_us"] for excursion in (*figures["excursions"], *figures["shorter"])
        } - {None}
        found_us = {
            episode.end_us
            for episode in self._layers[0].episodes
            if episode.to_us < self._period[1]
        }
        found_us -= {*times_us[:1], *self._lost_us}
        is_same = not proof.proven.is_complete or ends_us == found_us
        return proof if is_same else None

    def _last_height_of(self, key: str) -> int:
        """Returns the last height with the value that a property had at the first reading."""
        change = readable.changes_of(self._view, self._id, key).c
        first_us = [*self._times_us(), self._period[1]][0]
        version = self._view.scalar(
            select(func.max(change.version)).where(change.time_us <= first_us)
        )
        version = version or self._view.scalar(select(func.min(change.version))) or 0
        later = self._view.scalar(select(func.min(change.written)).where(change.version > version))
        return self._scope.newest if later is None else min(later - 1, self._scope.newest)

    def stated(self) -> Proof:
        """Returns the file with the mirror's figures as the sender's word."""
        (from_us, to_us), stated = self._period, []
        has_samples = self._dispute.inputs.condition.has_samples
        for as_recorded, layer in zip((False, True), self._layers, strict=True):
            first_us = next((us for us in layer.times_us if us >= from_us), to_us)
            for episode in layer.episodes:
                if has_samples and episode.to_us <= first_us and episode.to_us in self._lost_us:
                    continue  # an earlier reading would only hold through withheld time
                start_us = max(episode.start_us, from_us)
                is_open = episode.to_us >= to_us
                is_open = is_open or episode.to_us in self._lost_us
                until_us = (
                    max(min(episode.moment_us, to_us), start_us) if is_open else episode.counted_us
                )
                stated.append(StatedEpisode(start_us, until_us, is_open, episode.peak, as_recorded))
        if not stated:
            detail = f"a verifier cannot evaluate {self._dispute.rule}, so it cannot prove no alarm"
            raise LedgerError(Code.BAD_REQUEST, detail, next_step="Ask for evidence of the period.")
        self._scope.choices.append(
            f"A verifier cannot evaluate {self._dispute.rule} for this period, so it will mark the"
            " figures as your word."
        )
        return self._prover.bundle(replace(self._claim(self._draft), stated=tuple(stated)))

    def _claim(self, draft: Draft) -> ExcursionClaim:
        case = draft.claim(self._id)
        about = (
            self._id,
            self._scope.request.alarm,
            self._dispute.rule,
            self._series,
            *self._period,
        )
        readings = encode_readings(self._readings)
        return ExcursionClaim(
            *about, readings, self._public, case.states, case.blocks, case.private
        )


def _too_large(what: str) -> LedgerError:
    return LedgerError(Code.PROOF_TOO_LARGE, f"the period has {what}", next_step=SHORTER)
