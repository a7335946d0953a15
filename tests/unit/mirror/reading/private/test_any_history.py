"""After any history of private series, each member's mirror answers as a plain list does."""

import random
from collections import Counter, defaultdict
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field

import pytest

from tests.support.execution.chain import START_US, Chain, member, signer
from tests.support.execution.legs import FOLLOWING, handing
from tests.support.execution.protocol_3 import slots
from tests.support.lengths import by_length, endurance, only_full, seeds
from tests.support.mirror.lake import Files, KeptLake
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import empty_database
from tests.unit.mirror.reading.private.tanks import where
from tests.unit.mirror.reading.world import walk
from twinledger.client import Cursor
from twinledger.client import operations as op
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS, HOUR_US, MINUTE_US
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.series import corrections, live, plots, ranking, samples, totals
from twinledger.mirror.reading.sql.private.gaps import REFUSALS
from twinledger.mirror.reading.view import LakeAccess, View

ADMINS = {name: signer(f"{name}/admin") for name in ("utility", "maker", "rival")}
FIRST_US, END_US = START_US - 12 * DAY_US, START_US + 60 * DAY_US


@dataclass
class Period:
    """A time in which a series had one list of readers. It has none once it is erased."""

    from_us: int
    owner: str
    readers: set[str]
    to_us: int = END_US
    samples: list[tuple[int, float]] = field(default_factory=list)
    corrections: int = 0
    handed_us: int = 0


class History:
    """Does seeded things to the `flow` of two twins, and to their `periods`."""

    def __init__(self, url, folder, stack, seed):
        members = [member(name, 7000 + 100 * index) for index, name in enumerate(ADMINS)]
        genesis = Genesis.parse(build("three members", START_US, members, DEFAULT_LIMITS))
        for admin in ADMINS.values():
            genesis = genesis.signed_by(admin)
        self.chain, self.chance = Chain(genesis=genesis), random.Random(seed)
        self.mirrored = stack.enter_context(Mirrored(url, self.chain))
        self.mirrored.upgrade(3)
        self.files, self.folder, self.stack = Files(self.mirrored), folder, stack
        self.lakes = {name: self.new_lake(name) for name in ADMINS}
        self.periods = {"a": [], "b": []}
        for twin in self.periods:
            self.run(op.create_twin(twin), "utility")
            self.begin(twin, "utility", {"utility", "maker"})

    def new_lake(self, name):
        kept = KeptLake(self.files, self.folder / f"{name}-{self.chance.random()}", ADMINS[name])
        return self.stack.enter_context(closing(kept))

    def run(self, operation, *names):
        time_us = self.chain.now_us + self.chance.choice([MINUTE_US, HOUR_US, 9 * HOUR_US])
        self.mirrored.run(operation, by=[ADMINS[it] for it in names], time_us=time_us)

    def end(self, twin):
        for period in self.periods[twin][-1:]:
            period.to_us = min(period.to_us, self.chain.newest.header.time_us)

    def begin(self, twin, owner, readers):
        names, periods = [f"member:{it}" for it in sorted(readers)], self.periods[twin]
        self.run(op.bind_series(twin, ["flow"], names, replaces=True), owner)
        self.end(twin)
        periods.append(Period(periods[-1].to_us if periods else 0, owner, readers))
        if len(periods) == 1 or self.chance.random() < 0.8:
            self.record(twin, periods[-1])

    def slot(self, twin, period):
        bindings = slots(self.chain, twin).items()
        return max(slot for slot, it in bindings if it.from_us == period.from_us)

    def shuffle(self):
        """Does every kind of step, in any order."""
        steps = [self.record, self.correct] * 2
        steps += [self.share, self.unshare, self.sell, self.seal]
        steps.append(self.chance.choice([self.erase, self.rebuild]))
        for step in self.chance.sample(steps, len(steps)):
            twin = self.chance.choice("aab")
            step(twin, self.chance.choice([it for it in self.periods[twin] if it.readers]))
            if self.chance.random() < 0.3:
                self.lakes[self.chance.choice([*ADMINS])].catch_up()

    def record(self, twin, period):
        """Records at the ends of a period. The present one's is that of a fast clock."""
        last_us = self.chain.now_us + 5 * MINUTE_US if period.to_us == END_US else period.to_us - 3
        start_us = self.chance.choice([period.from_us or FIRST_US, last_us])
        pick = self.chance.randrange
        new = [(start_us + pick(2), pick(8) + 0.5) for _ in range(3)]
        self.files.record({self.slot(twin, period): new}, ADMINS[period.owner])
        period.samples += new

    def correct(self, twin, period):
        if period.samples:
            time_us, old = sample = self.chance.choice([*period.samples, max(period.samples)])
            at, new = period.samples.index(sample), self.chance.choice([None, old + 1])
            change = SampleChange(time_us, old, new, withdrawn=new is None)
            self.files.correct(self.slot(twin, period), change, by=ADMINS[period.owner])
            period.samples[at : at + 1] = [] if new is None else [(time_us, new)]
            period.corrections += 1

    def share(self, twin, _period):
        last = self.periods[twin][-1]
        self.begin(twin, last.owner, last.readers ^ {self.other_than(last.owner)})

    def other_than(self, name):
        return self.chance.choice(sorted(ADMINS.keys() - {name}))

    def take_away(self, twin, owner, readers, operation, *arguments):
        former = {} if owner == self.periods[twin][-1].owner else {"former_owner": owner}
        self.run(operation(twin, ["flow"], *arguments, **former), owner)
        for each in self.periods[twin]:
            if each.owner == owner:
                each.readers -= readers

    def unshare(self, twin, period):
        if others := sorted(period.readers - {period.owner}):
            gone = self.chance.choice(others)
            self.take_away(twin, period.owner, {gone}, op.unshare_series, [f"member:{gone}"])

    def erase(self, twin, period):
        self.take_away(twin, period.owner, {*ADMINS}, op.erase_series)
        if not self.periods[twin][-1].readers:
            self.end(twin)
            self.begin(twin, period.owner, {period.owner, self.other_than(period.owner)})

    def sell(self, twin, _period):
        seller = self.periods[twin][-1].owner
        self.run(op.transfer_twin(twin, buyer := self.other_than(seller)), seller, buyer)
        self.end(twin)
        self.begin(twin, buyer, {buyer})

    def seal(self, _twin, period):
        self.lakes[period.owner].seal_now()

    def rebuild(self, twin, period):
        """Gives an owner a new mirror, whose node has only the seals."""
        self.seal(twin, period)
        self.lakes[period.owner] = kept = self.new_lake(period.owner)
        collection = slots(self.chain, twin)[self.slot(twin, period)].collection
        days = (it for at, it in self.files.entries.items() if at.collection == collection)
        kept.copies = {entry.root: None for entries in days for entry in entries}

    @contextmanager
    def view(self, name, mirror):
        (kept := self.lakes[mirror]).catch_up()
        with self.mirrored.database.reading(None) as connection, ExitStack() as stack:
            snapshot = kept.lake.snapshot(connection, kept.now_us())
            access = LakeAccess(mirror, lambda _: stack.enter_context(snapshot))
            yield View.open(connection, f"{name}/admin", kept.now_us(), access)


class Travels(History):
    """The twins' readers follow their custody, and hand-overs state earlier times."""

    def begin(self, twin, owner, _readers):
        self.run(op.bind_series(twin, ["flow"], FOLLOWING), owner)
        self.periods[twin].append(Period(0, owner, {owner}))
        self.record(twin, self.periods[twin][-1])

    def shuffle(self):
        steps = [self.record, self.correct, self.hand] * 3 + [self.seal]
        for step in self.chance.sample(steps, len(steps)):
            twin = self.chance.choice("aab")
            step(twin, self.chance.choice(self.periods[twin]))

    def hand(self, twin, _period):
        last = self.periods[twin][-1]
        self.record(twin, last)
        receiver = self.other_than(min(last.readers - {last.owner}, default=last.owner))
        last.to_us = self.chance.randint(max(last.from_us, FIRST_US) + 9, self.chain.now_us + 9)
        operation, by = handing(self.chain, receiver, last.to_us, twin)
        self.run(operation, *(each.identity.partition("/")[0] for each in by))
        last.handed_us = self.chain.now_us
        self.periods[twin].append(Period(last.to_us, last.owner, {last.owner, receiver}))


class Expected:
    """A series as those have it who must all be readers: the asker's and the mirror's member."""

    def __init__(self, periods, names):
        self.read = [each for each in periods if names <= each.readers]
        self.hidden = [each for each in periods if not names <= each.readers]

    def samples(self, from_us=0, to_us=END_US):
        every = (it for each in self.read for it in each.samples if from_us <= it[0] < to_us)
        return sorted(every, key=lambda it: it[0])

    def last(self, to_us=END_US):
        """Returns the last value, unless other readers could have a later one."""
        time_us, value = [(0, None), *self.samples(0, to_us)][-1]
        others = (each for each in self.hidden if each.readers)
        spans = ((it.from_us, max(it.to_us, it.handed_us)) for it in others)
        is_open = any(max(start, time_us + 1) < min(end, to_us) for start, end in spans)
        return None if is_open else value

    def figures(self, from_us, to_us, step_us=END_US):
        groups = defaultdict(list)
        for time_us, value in self.samples(from_us, to_us):
            groups[time_us // step_us].append(value)
        return [(len(it), min(it), max(it), sum(it)) for it in groups.values()]


def figures(parts):
    return [(it.count, it.min, it.max, it.sum) for it in parts if it.count]


def check_period(view, twin, expected, from_us, to_us):
    period, wanted = {"from_us": from_us, "to_us": to_us}, expected.samples(from_us, to_us)
    code = None
    try:
        listed = walk(samples.page, view, twin, "flow", limit=7, **period)  # as an export does
    except LedgerError as error:
        code = error.code
    if code or not expected.read:
        assert (code in REFUSALS, wanted) == (True, [])
        return
    assert [(it.time_us, it.value) for it in listed] == wanted
    chart = samples.chart(view, twin, "flow", steps=Steps(DAY_US), **period)
    total = totals.of_series(view, twin, "flow", **period, steps=Steps(DAY_US))
    assert figures(chart.buckets) == expected.figures(from_us, to_us, DAY_US)
    assert figures(total.buckets) == expected.figures(from_us, to_us, DAY_US)
    assert figures([total.totals]) == expected.figures(from_us, to_us)
    lacking = [at for it in expected.hidden for at, _ in it.samples if from_us <= at < to_us]
    for gaps in (chart.gaps, total.gaps):
        assert expected.hidden or not gaps
        assert all(any(it.from_us <= at < it.to_us for it in gaps) for at in lacking)


def check_twin(view, twin, expected, time_us):
    for at_us, value in ((None, expected.last()), (time_us, expected.last(time_us + 1))):
        series = twins.get(view, twin, time_us=at_us).series
        assert [it.last.value for it in series] == ([] if value is None else [value])
    if expected.samples():
        points = plots.plot(view, twin, "flow").points
        assert [it.time_us for it in points] == [at for at, _ in expected.samples()]


def check_lists(view, fleet):
    last = {twin: it.last() for twin, it in fleet.items() if it.last() is not None}
    page = twins.page(view, where("flow.gt=4"))
    assert [it.id for it in page.items] == [twin for twin in last if last[twin] > 4]
    rows = walk(twins.page, view, sort="-flow", columns=["flow"], limit=1)
    values = [it.values["flow"].value if it.values else None for it in rows]
    assert values == [last.get(it.id) for it in rows]
    assert values == sorted(last.values(), reverse=True) + [None] * (len(fleet) - len(last))
    corrected = sum(it.corrections for each in fleet.values() for it in each.read)
    assert len(corrections.page(view).items) == corrected


def check_ranking(view, fleet, from_us, to_us):
    ranked = ranking.rank(view, "flow", by=ranking.Statistic.MAX, from_us=from_us, to_us=to_us)
    assert [it.max for it in ranked.twins] == sorted((it.max for it in ranked.twins), reverse=True)
    for twin, expected in fleet.items():
        own = [it for it in ranked.twins if it.id == twin]
        assert figures(own) == expected.figures(from_us, to_us)


def check_stream(view, fleet, height):
    replayed, cursor = {twin: Counter() for twin in fleet}, Cursor(0, WHOLE_BLOCK)
    for end in (height, view.height):
        updates, cursor, _ = live.after(view, [*fleet], cursor, Cursor(end, WHOLE_BLOCK))
        for update in updates:
            own = replayed[update.twin_id]
            own.update(zip(update.times_us, update.values, strict=True))
            own.subtract((it.time_us, it.old) for it in update.corrections)
            own.update((it.time_us, it.new) for it in update.corrections if not it.withdrawn)
    assert replayed == {twin: Counter(it.samples()) for twin, it in fleet.items()}


def check(history, name, mirror):
    chance, periods = history.chance, history.periods
    fleet = {twin: Expected(it, {name, mirror}) for twin, it in periods.items()}
    time_us = chance.choice([at for it in periods["a"] for at, _ in it.samples] or [START_US])
    hour_us = time_us - time_us % HOUR_US
    part = chance.choice([FIRST_US, hour_us]), chance.choice([hour_us + HOUR_US, END_US])
    with history.view(name, mirror) as view:
        check_period(view, "a", fleet["a"], *part)
        check_period(view, "b", fleet["b"], FIRST_US, END_US)
        check_twin(view, "a", fleet["a"], time_us)
        check_lists(view, fleet)
        check_ranking(view, fleet, chance.choice([FIRST_US, time_us]), part[1])
        check_stream(view, fleet, chance.randrange(view.height))


@pytest.mark.slow
@pytest.mark.parametrize("kind", [History, *only_full([Travels])])
@pytest.mark.parametrize("seed", seeds(2, endurance(full=8, soak=200)))
def test_any_history_gives_each_member_the_answers_of_a_plain_list(request, tmp_path, kind, seed):
    url = empty_database(request, "postgresql" if seed % 2 else "sqlite")
    with ExitStack() as stack:
        history = kind(url, tmp_path, stack, seed)
        for _ in range(by_length(1, 3)):
            history.shuffle()
            for name in ADMINS:
                check(history, name, name)
            check(history, *history.chance.sample([*ADMINS], 2))
        assert not any(
            it.manifest.value("SELECT max(dispute) FROM days") for it in history.lakes.values()
        )
