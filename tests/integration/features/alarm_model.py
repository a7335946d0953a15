"""Which alarms docs/alarms.md promises a member for one twin. It uses nothing of the product.

An alarm is `due` with exact figures where the manual decides them. Where it leaves a choice, as
beside a time that the member cannot read, an alarm is only `possible`. Any other is wrong.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

from tests.integration.features.model import FOREVER, Episode, Rule, Sample, Series, episodes


class Spell(NamedTuple):
    """An episode of the public or the private part of a series, with the readings that make it."""

    episode: Episode
    is_private: bool
    samples: list[Sample]
    is_certain: bool
    """Whether the member can read all of its time, and it lies in one part."""


def spells(series: Series, member: str, limit: int) -> list[Spell]:
    """The public part stands alone. The private one is judged together with it."""
    result, hidden = [], series.hidden(member)
    every = [it for it in series.of(member) if it.value is not None]
    corrected_us = [it.time_us for it in series.of(member) if it.is_corrected_while_private]
    for is_private in (False, True) if series.periods else (False,):
        own = [it for it in every if is_private or not it.terms]
        for it in episodes([(each.time_us, each.value) for each in own], limit):
            before_us = max((each.time_us for each in own if each.time_us < it.start_us), default=0)
            samples = [each for each in own if it.meets(each.time_us, each.time_us)]
            if is_private:
                reach = it._replace(start_us=before_us or it.start_us)
                is_certain = not any(reach.meets(*span) for span in hidden)
                is_certain &= all(each.terms for each in samples if each.time_us != it.end_us)
            else:
                is_certain = it.end_us is not None or not series.periods
            is_corrected = any(it.meets(us, us) for us in corrected_us)
            is_shared = it.end_us is None or is_corrected or any(each.terms for each in samples)
            if is_shared or not is_private:
                result.append(Spell(it, is_private, samples, is_certain))
    return result


class Listed(NamedTuple):
    """An open alarm in a mirror's list."""

    version: str
    is_private: bool
    start_us: int
    end_us: int | None
    peak: float | None
    is_corrected: bool

    def has(self, spell):
        return self[1:5] == (spell.is_private, *spell.episode[:3])

    def meets(self, spell):
        to_us = self.end_us or FOREVER
        return self.is_private == spell.is_private and spell.episode.meets(self.start_us, to_us)


@dataclass
class Term:
    """The time in which one version of a rule has bound the twin, as one member sees it."""

    rule: Rule
    since_step: int
    due: list[Spell] = field(default_factory=list)
    possible: list[Spell] = field(default_factory=list)
    kept: list[Spell] = field(default_factory=list)
    """The alarms that were due before a correction, which must not make them disappear."""
    corrected: list[Spell] = field(default_factory=list)
    """All that were due or possible around corrections."""
    is_over: bool = False
    last_step: int = -1
    last_us: int = 0
    replaced: set[bool] = field(default_factory=set)
    """The parts, by `is_private`, in which a later version of the rule has taken its place."""

    def follow(self, series: Series, member: str, step: int, now_us: int) -> None:
        """Takes in one step."""
        changed = [it for it in series.of(member) if it.corrected_step == step]
        if not self.is_over:
            before, self.last_step, self.last_us = (self.due, self.possible), step, now_us
            if changed:
                self.kept += before[0]
                self.corrected += [*before[0], *before[1]]
            self._judge(series, member, step, now_us)
            self.corrected += [*self.due, *self.possible] * bool(changed)
            late_us = [it.time_us for it in series.of(member) if it.step == step]
            self.kept = [
                it for it in self.kept if not any(it.episode.meets(us, us) for us in late_us)
            ]
        elif changed or any(it.step == step for it in series.of(member)):
            self._loosen(is_corrected=bool(changed))
            self.possible += [
                it._replace(is_certain=it.is_certain and it.episode.until_us < self.last_us)
                for it in spells(series, member, self.rule.limit)
                if it.is_private not in self.replaced
                and any(each.step <= self.last_step for each in it.samples)
                and (not it.is_certain or it.episode.lasts(self.rule, FOREVER))
            ]
        self._lose(series, member)

    def _loosen(self, *, is_corrected):
        """Until a later version replaces it, the alarms of an ended term follow their readings."""
        loose = [it for it in self.due if it.is_private not in self.replaced]
        self.due = [it for it in self.due if it.is_private in self.replaced]
        kept = [it for it in self.kept if is_corrected or it.is_private in self.replaced]
        self.kept = kept + loose * is_corrected
        self.possible = [
            it._replace(is_certain=it.is_certain and it.is_private in self.replaced)
            for it in self.possible
        ]

    def _judge(self, series, member, step, now_us):
        self.due, self.possible = [], []
        for it in spells(series, member, self.rule.limit):
            within = (each for each in series.of(member) if it.episode.meets(*[each.time_us] * 2))
            last_step = max(max(each.step, each.corrected_step) for each in within)
            is_new = all(each.step >= self.since_step for each in it.samples)
            span = it.episode.start_us, it.episode.until_us
            is_rest = any(each.episode.meets(*span) for each in self.corrected)
            is_claimed = is_rest or last_step >= self.since_step
            # Without further readings, the rest of a duration passes in block time.
            # What a correction has left of an alarm counts only up to its last reading.
            earlier = (each.episode for each in self.corrected if each.episode.start_us < span[0])
            is_held = last_step < step and not any(each.meets(*span) for each in earlier)
            known_us = now_us if is_held else it.episode.last_us
            if it.is_certain and is_new and it.episode.lasts(self.rule, known_us):
                self.due.append(it)
            elif (
                not it.is_certain
                or it.episode.end_us is None
                or (is_claimed and it.episode.lasts(self.rule, now_us))
            ):
                self.possible.append(it)

    def _lose(self, series, member):
        """An alarm exists only for those who may read all of its samples."""
        hidden = series.hidden(member)

        def is_whole(it):
            if it.is_private:
                return not any(it.episode.meets(*span) for span in hidden)
            return it.episode.end_us is not None or not series.periods

        def is_left(it):
            private = [each for each in it.samples if each.terms]
            return not private or any(each.is_for(member) for each in private)

        new = [it for it in self.due if it not in self.possible]
        self.possible = [it for it in (*self.possible, *new) if is_left(it)]
        self.due, self.kept = [*filter(is_whole, self.due)], [*filter(is_whole, self.kept)]

    def end(self):
        """An alarm without an end may get any."""
        self.is_over = True
        self.due = [it for it in self.due if it.episode.end_us is not None]

    def allows(self, alarm: Listed) -> bool:
        def fits(it):
            is_fixed = it.is_certain and not (self.is_over and it.episode.end_us is None)
            return alarm.has(it) or (alarm.meets(it) and not is_fixed)

        if alarm.is_corrected and any(map(alarm.meets, self.corrected)):
            return True
        return any(map(fits, self.possible))


class Alarms:
    """All terms of one twin, as one member sees them."""

    def __init__(self, member: str) -> None:
        self.member, self.terms = member, list[Term]()

    def follow(self, series: Series, rule: Rule | None, step: int, now_us: int) -> None:
        bound = next((it for it in self.terms if not it.is_over), None)
        if bound and bound.rule != rule:
            bound.end()
        if rule and not (bound and bound.rule == rule):
            for earlier in (it for it in self.terms if it.rule.name == rule.name):
                if earlier.rule == rule:
                    earlier.due, earlier.kept = [], earlier.kept + earlier.due  # figures may change
                else:
                    earlier.replaced.add(bool(series.periods))
            self.terms.append(Term(rule, step))
        for term in self.terms:
            term.follow(series, self.member, step, now_us)

    def differences(self, listed: list[Listed]) -> list[str]:
        result = []
        for term in self.terms:
            own = [it for it in listed if it.version == term.rule.version]
            result += [
                f"{term.rule} has not just one alarm for {it.episode}"
                for it in term.due
                if sum(each.has(it) for each in own) != 1
            ]
            result += [
                f"{term.rule}: a correction took the alarm of {it.episode}"
                for it in term.kept
                if not any(each.meets(it) for each in own)
            ]
        return result + [f"nothing calls for {it}" for it in listed if not self._allows(it)]

    def _allows(self, alarm):
        return any(it.rule.version == alarm.version and it.allows(alarm) for it in self.terms)
