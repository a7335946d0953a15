"""Does seeded things to a private series, and to a plain list that says what each member reads."""

import random
from dataclasses import dataclass, field

import pytest

from twinledger.client import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US

UNWARNED = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
"""Times repeat, and answers have gaps, on purpose."""


@dataclass
class Period:
    from_us: int
    owner: str
    readers: set[str]
    samples: list[tuple[int, float]] = field(default_factory=list)


class History:
    """The series `flow` of one twin. `clients` and `admins` are by member, the owner's first."""

    def __init__(self, clients, admins, seed):
        self.clients, self.admins, self.chance = clients, admins, random.Random(seed)
        self.twin, (owner, reader, *_) = f"pump-{seed}", clients
        start_us = clients[owner].twins.create(self.twin).block_time_us - DAY_US
        self.periods = [Period(start_us, owner, {owner, reader})]
        self.record(0, readers=[f"member:{reader}"])

    @property
    def owner(self):
        return self.periods[-1].owner

    def client(self, member):
        self.clients[member].linearize()
        return self.clients[member]

    def step(self):
        steps = [self.record, self.correct, self.share, self.unshare, self.sell]
        self.chance.choices(steps, [5, 3, 2, 1, 1])[0]()

    def record(self, at=None, **options):
        at = self.chance.randrange(len(self.periods)) if at is None else at
        period = self.periods[at]
        times = [period.from_us, *(it.from_us - 1 for it in self.periods[at + 1 : at + 2])]
        samples = [(self.chance.choice(times), self.chance.randrange(4) + 0.5) for _ in range(3)]
        self.client(period.owner).twins.record(self.twin, {"flow": samples}, **options)
        period.samples += samples

    def correct(self):
        period = self.chance.choice(self.periods)
        if period.samples:
            time_us, old = sample = self.chance.choice(period.samples)
            twins, options = self.client(period.owner).twins, {"reason": "drift", "old": old}
            period.samples.remove(sample)
            if self.chance.random() < 0.3:
                twins.withdraw(self.twin, "flow", time_us, **options)
            else:
                twins.correct(self.twin, "flow", time_us, old + 1, **options)
                period.samples.append((time_us, old + 1))

    def share(self):
        readers = self.periods[-1].readers
        if others := sorted(self.clients.keys() - readers):
            new = self.chance.choice(others)
            receipt = self.client(self.owner).content.share(self.twin, "flow", [f"member:{new}"])
            self.periods.append(Period(receipt.block_time_us, self.owner, {*readers, new}))

    def unshare(self):
        period = self.chance.choice(self.periods)
        if others := sorted(period.readers - {period.owner}):
            gone = self.chance.choice(others)
            self.client(period.owner).content.unshare(self.twin, "flow", [f"member:{gone}"])
            for each in self.periods:
                if each.owner == period.owner:
                    each.readers.discard(gone)

    def sell(self):
        buyer = self.chance.choice(sorted(self.clients.keys() - {self.owner}))
        authors = [self.admins[self.owner], self.admins[buyer]]
        receipt = self.client(self.owner).access.transfer(self.twin, buyer, authors=authors)
        self.periods.append(Period(receipt.block_time_us, buyer, {buyer}))
        self.record(len(self.periods) - 1)

    def expected(self, member):
        """Returns the samples that a member reads; None if it is no reader of any period."""
        read = [each.samples for each in self.periods if member in each.readers]
        return sorted(it for samples in read for it in samples) if read else None

    def check(self, member):
        twins, expected = self.client(member).twins, self.expected(member)
        if expected is None:
            with pytest.raises(LedgerError) as refusal:
                twins.samples(self.twin, "flow")
            assert refusal.value.code is Code.SERIES_IS_PRIVATE
            return
        start_us = self.periods[0].from_us // HOUR_US * HOUR_US
        samples = twins.samples(self.twin, "flow")
        query = self.twin, "flow", start_us, start_us + 2 * DAY_US
        lacks = any(member not in each.readers for each in self.periods)
        if lacks:
            with pytest.raises(LedgerError, match="ANSWER_INCOMPLETE"):
                twins.totals(*query)
        totals = twins.totals(*query, partial=lacks)
        latest = twins.get(self.twin).latest.get("flow")
        assert sorted(zip(samples.times_us, samples.values, strict=True)) == expected
        values = [value for _, value in expected]
        figures = len(values), sum(values), max(values, default=None)
        assert (totals.count, totals.sum or 0, totals.max) == figures
        assert bool(samples.gaps) == bool(totals.gaps) == lacks
        if expected and not lacks:
            assert (expected[-1][0], latest) in expected
