"""The steps of a walk. Each does one thing to the ledger and the same to the model.

A step returns the sentence for the walk's log, or None if the model has no case for it now.
"""

import csv
from collections import Counter
from datetime import UTC, datetime, timedelta
from itertools import count
from random import Random

from tests.integration.features import model
from tests.integration.features.companies import LEAVER, MIRRORED, Companies
from tests.integration.features.files import marked
from tests.integration.features.model import CUSTODIAN, DAY_US, HOUR_US, MINUTE_US, RULED
from tests.support.cli import commands
from twinledger.client import Samples

SERIES = {1: (RULED, "load"), 2: (RULED, "speed")}
"""The series of each version of the model."""
GRID_US = 5 * MINUTE_US
"""Samples are dated at multiples of this, and steps take place between those."""


def model_id(version):
    return f"dtmi:maker:Box;{version}"


def _interface(version):
    contents = [{"@type": "Telemetry", "name": it, "schema": "double"} for it in SERIES[version]]
    head = {"@context": "dtmi:dtdl:context;3", "@id": model_id(version), "@type": "Interface"}
    return head | {"contents": contents}


def _subjects(readers):
    return [it if it == CUSTODIAN else f"member:{it}" for it in sorted(readers)]


def _fits(name, period):
    """A seller's period keeps the model of the sale."""
    return not (period and period.is_sold) or name in SERIES[period.sold_model]


class Steps:
    """`twins` and `rules` are the model's.

    `touched` are the series that the last step concerns, and `restarted` is the member whose node
    or mirror it has started again, if any.
    """

    def __init__(self, companies: Companies, chance: Random, focus: int) -> None:
        """Steps go `focus` times as often to the first twin, and to the series with rules."""
        self._focus = focus
        self.companies, self.chance, self.client = companies, chance, companies.client
        self.number, self.is_pruned, self.counts = 0, False, Counter()
        self.rules, self.versions, self._defaults, self._serials = {}, {}, {}, count()
        self.start_us = (self.client("maker").now_us // DAY_US + 2) * DAY_US
        self.now_us = self.start_us + 12 * HOUR_US
        self.twins = []
        self.pass_time()
        self.client("maker").models.add(*map(_interface, SERIES))
        self.twins = [self._create(f"box-{it}") for it in (1, 2)]
        self._accept("maker", 1)

    def _create(self, twin_id):
        self.client("maker").twins.create(twin_id, model=model_id(1))
        series = {it: model.Series() for names in SERIES.values() for it in names}
        return model.Twin(twin_id, "maker", [(0, "maker")], series=series)

    def pass_time(self):
        """No step takes an hour, so each has the same samples before and after it in every run."""
        self.number, self.restarted = self.number + 1, None
        self.touched = [series for twin in self.twins for series in twin.series.values()]
        self.now_us += self.chance.choice([12, 13, 17, 30, 90]) * GRID_US
        epoch = datetime.fromtimestamp(0, UTC)
        self.companies.ledger.advance_to(epoch + timedelta(microseconds=self.now_us + 1_000_000))

    def clock(self, time_us):
        day, rest_us = divmod(time_us - self.start_us, DAY_US)
        return f"{day}/{rest_us // HOUR_US:02}:{rest_us % HOUR_US // MINUTE_US:02}"

    def rule_of(self, twin):
        return self.rules.get((twin.owner, twin.model)) if self._is_member(twin.owner) else None

    def _pick(self, cases):
        """Chooses a case, if any. Each begins with its twin, and any series' name."""
        if not (cases := [*cases]):
            return None
        weights = [self._focus ** ((it[0] is self.twins[0]) + (RULED in it)) for it in cases]
        (case,) = self.chance.choices(cases, weights)
        self.touched = [it for name, it in case[0].series.items() if case[1:2] in ((), (name,))]
        return case

    def _series(self, *, writable=False):
        """Yields each twin with the name of a series and that series."""
        for twin in self.twins:
            for name in SERIES[twin.model] if writable else twin.series:
                yield twin, name, twin.series[name]

    def _is_member(self, member):
        return member in self.companies.members

    def _other(self, *members):
        return self.chance.choice([it for it in self.companies.members if it not in members])

    def _value(self):
        return marked(self.chance.choice([4, 5, 6, 9, 11, 13]), next(self._serials))

    # Samples.

    def record_public(self):
        cases = (it for it in self._series(writable=True) if not it[2].periods)
        cases = (it for it in cases if it[0].owner not in self._defaults)
        if case := self._pick(it for it in cases if self._is_member(it[0].owner)):
            from_us = self.chance.choice([0, self.now_us - 2 * HOUR_US])
            return self._record(*case[:2], case[0].owner, from_us, self.now_us, public=True)
        return None

    def record_private(self):
        """Records recent samples. The first ones make a series private, also after a sale."""
        cases = (it for it in self._series(writable=True) if self._is_member(it[0].owner))
        cases = (it for it in cases if it[2].current or not self._was_erased(it[0], it[2]))
        if not (case := self._pick(cases)):
            return None
        (twin, name, series), options = case, {}
        if not series.current and twin.owner in self._defaults:
            named = self._defaults[twin.owner]
            options = {"readers": _subjects({twin.owner, *named})} if twin.is_restricted else {}
            twin.name_readers(series, named, self.now_us)
        elif not series.current:
            named = set() if series.periods and self.chance.random() < 0.5 else self._readers(twin)
            if named or twin.is_restricted:
                options = {"readers": _subjects(named or {twin.owner})}
            twin.name_readers(series, named, self.now_us)
        own = [it for it in series.periods if not (it.is_sold or it.is_erased)]
        from_us = max(min(it.from_us for it in own), self.now_us - 3 * HOUR_US)
        return self._record(twin, name, twin.owner, from_us, self.now_us, **options)

    def record_late(self):
        """Records in an earlier period, as its owner. That may have sold the twin."""
        cases = [
            (twin, name, it)
            for twin, name, series in self._series(writable=True)
            for it in series.periods
            if self._is_member(it.owner) and not it.is_erased and _fits(name, it)
        ]
        if not (case := self._pick(cases)):
            return None
        twin, name, period = case
        to_us = min(period.to_us, self.now_us - HOUR_US)
        return self._record(twin, name, period.owner, period.from_us, to_us)

    @staticmethod
    def _was_erased(twin, series):
        last = max(series.periods, key=lambda it: it.to_us, default=None)
        return bool(last and last.is_erased)

    def _readers(self, twin):
        other = self._other(twin.owner)
        choices = [{other}, {other, self._other(twin.owner, other)}]
        if all(self._is_member(member) for _, member in twin.legs):
            choices += [{CUSTODIAN}, {CUSTODIAN}, {CUSTODIAN, other}]
        return self.chance.choice(choices)

    def _record(self, twin, name, author, from_us, to_us, **options):
        series = twin.series[name]
        first_us = max(from_us + -from_us % GRID_US, self.start_us + 9 * HOUR_US)
        free = sorted({*range(first_us, to_us, GRID_US)} - {it.time_us for it in series.samples})
        free = [it for it in free if not twin.refuses(series, it, is_pruned=self.is_pruned)]
        if not free:
            return None
        size = min(self.chance.randint(3, 10), len(free))
        start = self.chance.choice([0, len(free) - size, self.chance.randint(0, len(free) - size)])
        near = free[start : start + 2 * size]
        pairs = [(it, self._value()) for it in self.chance.sample(near, size)]
        if self.chance.random() < 0.7:
            pairs.sort()
        self.doing = f"{author} records {twin.id} {name} {options}: " + ", ".join(
            f"{self.clock(us)}={value:.4f}" for us, value in pairs
        )
        self.client(author).twins.record(twin.id, {name: pairs}, **options)
        for pair in pairs:
            series.record(*pair, self.number)
        return self.doing

    def correct(self):
        """Replaces or withdraws a sample, as the owner of its private period or of its twin."""
        cases = [
            (twin, name, it, author)
            for twin, name, series in self._series(writable=True)
            for it in series.samples
            if self._is_member(author := it.terms.owner if it.terms else twin.owner)
            and it.value is not None
            and it.is_for(author)
            and _fits(name, it.terms)
            and (it.terms or not self.is_pruned or author in MIRRORED)
            for _ in range(3 if it.value > 8 else 1)
        ]
        if not (case := self._pick(cases)):
            return None
        twin, name, sample, author = case
        new = None if self.chance.random() < 0.25 else self._value()
        self.doing = f"{author} corrects {twin.id} {name} {self.clock(sample.time_us)} to {new}"
        twins, options = self.client(author).twins, {"reason": "drift", "public": not sample.terms}
        if self.is_pruned and not sample.terms:
            options["samples"] = self._hours(author, twin, name, sample.time_us)
        if new is None:
            twins.withdraw(twin.id, name, sample.time_us, **options)
        else:
            twins.correct(twin.id, name, sample.time_us, new, **options)
        sample.values.append(new)
        sample.corrected_step = self.number
        sample.is_corrected_while_private = bool(twin.series[name].periods)
        return self.doing

    def _hours(self, member, twin, name, time_us):
        """Returns a mirror's copy of a pruned hour, and of those that may end the series."""
        public = [us // HOUR_US for us, _ in twin.series[name].pairs(None)]
        own, rows = time_us // HOUR_US, []
        earlier, later = [it for it in public if it < own], [it for it in public if it > own]
        for from_us in (it * HOUR_US for it in (*earlier[-1:], own, *later[:1])):
            query = f"from={from_us}&to={from_us + HOUR_US}&order=recorded&format=csv"
            status, text = self.companies.rest(member, f"/twins/{twin.id}/samples/{name}?{query}")
            assert status == 200, text
            rows += csv.DictReader(text.decode().splitlines())
        times = [datetime.fromisoformat(it["time"]) for it in rows]
        return Samples(times, [float(it["value"]) for it in rows])

    # Models and rules.

    def migrate(self):
        if not (case := self._pick((it,) for it in self.twins if self._is_member(it.owner))):
            return None
        (twin,) = case
        twin.model = 3 - twin.model
        self.doing = f"{twin.owner} migrates {twin.id} to version {twin.model}"
        self.client(twin.owner).twins.migrate(twin.id, model_id(twin.model))
        return self.doing

    def change_rule(self):
        cases = [(it,) for it in self.twins if self._is_member(it.owner)]
        if not (case := self._pick([it for it in cases if not self.rule_of(*it)] or cases)):
            return None
        self.touched = [it.series[RULED] for it in self.twins if it.owner == case[0].owner]
        return self._accept(case[0].owner, case[0].model)

    def _accept(self, member, version):
        old, name = self.rules.get((member, version)), f"cold-{version}"
        limit = self.chance.choice([it for it in (7, 8, 10) if not old or it != old.limit])
        minutes = self.chance.choice([0, 10, 15])
        condition = f"telemetry.{RULED} > {limit}" + (f" for {minutes}m" if minutes else "")
        text = f'rule {name} for model "{model_id(version)}" when {condition} then raise warm'
        self.doing = f"{member} accepts: {text}"
        self.client(member).rules.add(text, accept=True)
        number = int(old.version.partition("@")[2]) + 1 if old else 1
        rule = model.Rule(f"{member}/{name}@{number}", limit, minutes * MINUTE_US)
        self.rules[member, version] = self.versions[rule.version] = rule
        return self.doing

    # Readers.

    def share(self):
        """Adds a reader. It also makes a series private, or begins it again after an erasure."""
        cases = [it for it in self._series(writable=True) if self._is_member(it[0].owner)]
        if not (case := self._pick([it for it in cases if it[2].periods] or cases)):
            return None
        twin, name, series = case
        present = series.current.named if series.current else set()
        if not (new := self._readers(twin) - present):
            return None
        self.doing = f"{twin.owner} shares {twin.id} {name} with {sorted(new)}"
        receipt = self.client(twin.owner).content.share(
            twin.id, name, _subjects(new), make_private=not series.periods
        )
        named = {it for it in present | new if it == CUSTODIAN or self._is_member(it)}
        twin.name_readers(series, named, receipt.block_time_us)
        return self.doing

    def make_model_private(self):
        cases = ((it,) for it in self.twins if self._is_member(it.owner))
        if not (case := self._pick(cases)):
            return None
        owner, named = case[0].owner, self._readers(case[0]) - {LEAVER}
        self.doing = f"{owner} makes the model private for {sorted(named)}"
        self.client(owner).models.make_private(model_id(1), _subjects({owner, *named}))
        self._defaults[owner] = named
        return self.doing

    def unshare(self):
        cases = [
            (twin, name, it.owner, reader)
            for twin, name, series in self._series()
            for it in series.periods
            if self._is_member(it.owner) and not it.is_erased
            for reader in sorted((it.readers | it.named) - {it.owner})
        ]
        if not (case := self._pick(cases)):
            return None
        twin, name, owner, reader = case
        self.doing = f"{owner} unshares {twin.id} {name} from {reader}"
        self.client(owner).content.unshare(twin.id, name, _subjects([reader]))
        twin.series[name].unshare(owner, reader)
        twin.is_restricted = True
        return self.doing

    def erase(self):
        cases = [
            (twin, name, it.terms.owner)
            for twin, name, series in self._series()
            for it in series.samples
            if it.terms and self._is_member(it.terms.owner) and not it.terms.is_erased
        ]
        if not (case := self._pick(cases)):
            return None
        twin, name, owner = case
        self.doing = f"{owner} erases {twin.id} {name}"
        receipt = self.client(owner).content.erase(twin.id, name)
        twin.series[name].erase(owner, receipt.block_time_us)
        twin.is_restricted = True
        return self.doing

    # Companies.

    def hand_over(self):
        cases = (it for it in self.twins if self._is_member(it.custodian))
        if not (case := self._pick((it,) for it in cases)):
            return None
        (twin,) = case
        giver, receiver = twin.custodian, self._other(twin.custodian)
        first_us = max(twin.legs[-1][0] // GRID_US * GRID_US + GRID_US, self.now_us - 3 * HOUR_US)
        at_us = self.chance.choice([None, self.chance.randrange(first_us, self.now_us, GRID_US)])
        self.doing = f"{giver} hands {twin.id} to {receiver}, at {at_us and self.clock(at_us)}"
        number = self.client(giver).custody.hand_over(twin.id, receiver, at=at_us).approval.number
        approvals = self.client(receiver).approvals
        seen = approvals.preview(number).alarm_height
        answer = approvals.approve(number, approvals.get(number).hash, seen=seen)
        block_us = answer.receipt.block_time_us
        twin.hand_over(receiver, at_us or block_us, block_us)
        return self.doing

    def sell(self):
        if not (case := self._pick((it,) for it in self.twins if self._is_member(it.owner))):
            return None
        (twin,) = case
        buyer = self._other(twin.owner)
        self.doing = f"{twin.owner} sells {twin.id} to {buyer}"
        authors = [*map(self.companies.ledger.identity, (twin.owner, buyer))]
        receipt = self.client(twin.owner).access.transfer(twin.id, buyer, authors=authors)
        twin.sell(buyer, receipt.block_time_us)
        return self.doing

    def remove_member(self):
        if not self._is_member(LEAVER) or all(it.owner == LEAVER for it in self.twins):
            return None
        self.doing = f"{LEAVER} is removed"
        first, *others = (("--profile", self.companies.ledger.profile_file(it)) for it in MIRRORED)
        commands.answer("consortium", "propose", "remove", LEAVER, *first)
        number = max(it.number for it in self.client("maker").proposals())
        self.companies.stop_node(LEAVER)
        for each in others:
            commands.answer("consortium", "vote", number, "--approve", *each)
        self.companies.members.remove(LEAVER)
        return self.doing

    # Operating.

    def seal(self):
        samples = (it for _, _, series in self._series() for it in series.samples if it.terms)
        owners = sorted({it.terms.owner for it in samples if it.terms.readers} & {*MIRRORED})
        if not owners:
            return None
        self.doing = f"{owners} seal"
        self.touched = [it for _, _, it in self._series() if it.periods]
        for owner in owners:
            done = self.companies.command(owner, "mirror", "seal", "--wait", 60)
            assert done.exit_code == 0, done.output
        return self.doing

    def prune(self):
        self.doing, self.is_pruned = "all nodes prune", True
        maker = self.client("maker")
        self.companies.prune(lambda: maker.twins.create(f"filler-{next(self._serials)}"))
        return self.doing

    def restart_node(self):
        member = self.restarted = self._other()
        self.doing = f"{member} restarts its node"
        self.companies.stop_node(member)
        self._meanwhile(self.unshare, self.erase, self.sell, self.migrate)
        self.companies.start_node(member)
        return self.doing

    def restart_mirror(self):
        """A new mirror could not get pruned blocks."""
        member = self.restarted = self.chance.choice(MIRRORED)
        lost = self.chance.choice(["nothing", "its lake", *["everything"] * (not self.is_pruned)])
        self.doing = f"{member} restarts its mirror, which has lost {lost}"
        self.companies.stop_mirror(member, lost)
        corrections = [self.correct] * (not self.is_pruned)
        self._meanwhile(self.record_late, self.unshare, self.erase, self.change_rule, *corrections)
        self.companies.start_mirror(member)
        return self.doing

    def _meanwhile(self, *steps):
        doing, touched = self.doing, []
        if self.chance.random() < 0.6 and (done := self.chance.choice(steps)()):
            doing, touched = f"{doing}. Meanwhile {done}", self.touched
        self.doing, self.touched = doing, touched
