"""Random records, recounts and corrections, made by one who remembers every hour's samples."""

from collections.abc import Iterator
from itertools import groupby
from typing import Any, Final

from tests.support.execution.approval_traffic import ApprovalTraffic, record_at
from tests.support.execution.chain import START_US, Chain, judged
from tests.support.ledger.wire import batch, record
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS, HOUR_US
from twinledger.core.ledger.values import from_wire, to_wire
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.telemetry_pb2 import Batch, SampleChange
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

Fields = dict[str, Any]
Sample = tuple[int, Any]
Hour = tuple[str, str, int]
"""The twin, the series and the hour's beginning."""

HOURS_US: Final = (*[START_US - n for n in (0, HOUR_US, 2 * HOUR_US, 2 * DAY_US, 70 * DAY_US)], 0)
NUMBERS: Final = (0, 5, 5.0, 7, 0.1, -0.0, 0.0, -3, 1e16, 2**53 + 1, 2**63 - 1, 2.0**63, -1e280)
OTHERS: Final[tuple[Any, ...]] = (None, True, "on", "off", [1], [1.0], {"a": 5}, "x" * 1_019)
ODD_VALUES: Final[tuple[Any, ...]] = (1.1e280, "x" * 1_020, [[[]]], {"": 1})
SERIES: Final[dict[str, tuple[Any, ...]]] = {
    "t": (0, 2, 5, 5.0, 0.1, -0.0, 1e16),
    "n": (0, 5, 7, -3, 2**53 + 1, 2**63 - 1, -(2**63)),
    "t/2026-11": NUMBERS + OTHERS,
}
"""With their usual values. The last has a name like the totals of the first."""


class CorrectionTraffic(ApprovalTraffic):
    """Makes operations on series. `observe` must see each block that the chain keeps."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.hours: dict[Hour, list[Sample]] = {}
        self._unsent: list[list[Operation]] = []
        """The remaining operations of corrections that take several transactions."""
        self._hours_us = self._random.sample(HOURS_US, self._one_of((2, 3, 6)))

    def observe(self, chain: Chain) -> None:
        """Remembers what the newest block did to the samples."""
        for operation in _executed(chain):
            for each in operation.record.batches:
                hour = operation.record.twin_id, each.series, _hour_of(each.times_us[0])
                values = [*each.doubles, *each.ints, *map(_value, each.values)]
                self.hours.setdefault(hour, []).extend(zip(each.times_us, values, strict=True))
            if (m := operation.correct_samples).changes:
                hour = m.twin_id, m.series, _hour_of(m.changes[0].time_us)
                self.hours[hour] = list(_corrected(self.hours[hour], list(m.changes)))

    def _recording(self, twin_id: str) -> Operation:
        batches = []
        for _ in range(self._one_of((1, 1, 2))):
            series, start = self._one_of(("t", "t", *SERIES)), self._one_of(self._hours_us)
            times = [start + self._random.randrange(4) for _ in range(self._one_of((1, 1, 2, 4)))]
            batches += _batches(series, [(time, self._sample(series)) for time in sorted(times)])
        return record(twin_id, *batches)

    def _sample(self, series: str) -> Any:
        return self._one_of(SERIES.get(series, NUMBERS) if self._chance(0.9) else NUMBERS + OTHERS)

    def _correcting(self, twin_id: str) -> list[Operation]:
        """The recounts and the correction of an hour."""
        own = [hour for hour, samples in self.hours.items() if hour[0] == twin_id and samples]
        if not own:
            return [self._recording(twin_id)]
        hour = self._mostly(self._one_of(own), (*self.hours, (twin_id, "t", HOUR_US)))
        samples = self.hours.get(hour) or [(hour[2], 1)]
        empties = self._chance(0.3)
        chosen = self._random.sample(samples, len(samples) if empties else min(2, len(samples)))
        chosen = chosen if empties else chosen[: self._one_of((1, 2))]
        changes = [self._sample_change(hour[1], each, withdraws=empties) for each in chosen]
        changes = self._mostly(changes, ([], changes * 2))
        operations = self._recounts(hour, samples, changes)
        others = sorted(each for each in own if each[:2] == hour[:2] and each != hour)
        before, after = [o for o in others if o < hour], [o for o in others if o > hour]
        for other in before[-1:] + after[:1] if empties else ():
            if self._chance(0.2 if before and after else 0.9):
                operations += self._recounts(other, self.hours[other], [])
        fields: Fields = {"twin_id": hour[0], "series": hour[1], "reason": self._reason()}
        fields["changes"] = self._mostly(changes, (changes[::-1], changes[1:]))
        if self._chance(0.2):
            fields[self._one_of(("observed_at_us", "observed_at_us", "expected_version"))] = 3
        return [*operations, Operation(correct_samples=fields)]

    def _sample_change(self, series: str, sample: Sample, *, withdraws: bool) -> Fields:
        time, old = sample[0], self._mostly(self._disguised(sample[1]), NUMBERS + ODD_VALUES)
        fields = {"time_us": self._mostly(time, (time + 1, time + HOUR_US, -1, 2**63 - 1))}
        new = next((v for v in map(self._sample, [series] * 2) if v != old), old)
        how: Fields = {"new_value": to_wire(self._mostly(new, (*ODD_VALUES, sample[1])))}
        how = {"withdraw": True} if withdraws or self._chance(0.3) else how
        odd: tuple[Fields, ...] = ({}, {"withdraw": False}, {"new_value": {}})
        return fields | {"old_value": to_wire(old)} | self._mostly(how, odd)

    def _disguised(self, value: Any) -> Any:
        """Sometimes the same number with the other type, which a digest does not notice."""
        if type(value) not in (int, float) or not -(2**63) <= value < 2**63 or self._chance(0.7):
            return value
        other = float(value) if type(value) is int else int(value)
        return other if _digested(other) == _digested(value) else value

    def _recounts(
        self, hour: Hour, samples: list[Sample], changes: list[Fields]
    ) -> list[Operation]:
        presented = [(time, self._disguised(value)) for time, value in samples]
        presented = self._mostly(
            presented,
            (presented[1:], presented * 2, presented[::-1], [(hour[2], 9), *presented[1:]]),
        )
        cut = self._random.randrange(len(samples)) if self._chance(0.4) else 0
        operations = []
        for start, end in ((0, cut), (cut, None))[not cut :]:
            fields: Fields = {"twin_id": hour[0], "series": hour[1], "changes": changes}
            fields["hour_us"] = hour[2] + self._mostly(0, (1, HOUR_US, -HOUR_US))
            fields["presented"] = self._mostly(start, (0, start + 1, 2**64 - 1))
            fields["batches"] = _batches(self._mostly("", ("t",)), presented[start:end])
            operations.append(Operation(recount_samples=fields))
        return operations


def _hour_of(time_us: int) -> int:
    return time_us - time_us % HOUR_US


def _value(message: Any) -> Any:
    return from_wire(message, DEFAULT_LIMITS)


def _digested(value: Any) -> bytes:
    return encode(float(value) if type(value) is int and float(value) == value else value)


def _batches(series: str, samples: list[Sample]) -> list[Batch]:
    """Cuts samples where their type changes or their time goes back."""
    runs: list[list[Sample]] = []
    for _, alike in groupby(samples, key=lambda sample: type(sample[1])):
        for position, sample in enumerate(alike):
            if not position or sample[0] < runs[-1][-1][0]:
                runs.append([])
            runs[-1].append(sample)
    return [batch(series, [time for time, _ in run], [value for _, value in run]) for run in runs]


def _corrected(samples: list[Sample], changes: list[SampleChange]) -> Iterator[Sample]:
    for time, value in samples:
        olds = [(each.time_us, _digested(_value(each.old_value))) for each in changes]
        if (time, _digested(value)) not in olds:
            yield time, value
        elif not (change := changes.pop(olds.index((time, _digested(value))))).withdraw:
            yield time, _value(change.new_value)


def _executed(chain: Chain) -> Iterator[Operation]:
    """The operations of the newest block that were signed or approved, and took effect."""
    for raw, result in zip(chain.newest.transactions, judged(chain.newest), strict=True):
        if result.committed:
            yield from TransactionBody.FromString(SignedTransaction.FromString(raw).body).operations
        for event in result.events:
            if event.kind == "APPROVAL_EXECUTED":
                approval = record_at(chain, f"approval/{int(event.subject):010}")
                yield from map(Operation.FromString, approval["operations"])
