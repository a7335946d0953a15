"""Replays a rule for one twin, at each step and in the time between steps. It is pure.

The values are as they would have been: with the rule's own changes to the twin, and without the
transactions that it would have rejected. A `Judge` has the ledger's code decide. An `EpisodeJudge`
fires where the episodes have lasted.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.rules.definitions import RuleKind
from twinledger.core.twins.rules.evaluating import MAX_STEPS, MISSING
from twinledger.core.twins.rules.moments import at_rest
from twinledger.core.twins.rules.watching import due_us
from twinledger.mirror.episodes.pieces import END_US, Episode, State
from twinledger.mirror.episodes.scanner import DOUBT, Unreadable
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.trials.answers import OutcomeKind
from twinledger.mirror.trials.steps import (
    MODEL,
    RETIRED,
    Course,
    Role,
    Step,
    Values,
    is_own,
    is_own_sample,
)
from twinledger.mirror.trials.turns import Act, Case, Turn
from twinledger.mirror.triggers.deadlines import next_change_us

_TURN_WORK: Final = 8
_TOO_COSTLY: Final = f"may take {MAX_STEPS:,} steps"


class Judge:
    """Gives a rule a turn after each step, and triggers it whenever a mirror would."""

    def __init__(
        self, case: Case, models: frozenset[str] | None, add: Callable[[Act], None]
    ) -> None:
        """The rule binds the twin while it has one of the `models`; with None, always."""
        self._case = case
        self._models = models
        self._add = add
        self._rule = case.condition.rule
        self._values = Values()
        self._now_us = 0
        self._was_bound = False
        self._rejected: set[tuple[int, str]] = set()

    def follow(self, course: Course) -> int | None:
        """Judges a course. If the work ran out, returns the last time that was judged, or 0."""
        reached_us, work = 0, self._case.work
        for step in course.earlier:
            self._values = self._values.after(step.writes, step.now_us)[0]
        self._is_bound(self._values)
        if course.begin_us is not None:
            self._trigger(course.begin_us)
        for step in course.steps:
            self._wait(step.now_us - 1, step)
            if work.is_spent:
                return reached_us
            self._now_us = step.now_us
            self._judge(step)
            reached_us = step.time_us
        self._wait(course.end_us, None)
        return reached_us if course.is_cut or work.is_spent else None

    def _wait(self, until_us: int, _following: Step | None) -> None:
        """Lets time pass without any change."""
        case, second = self._case, self._rule.second
        while second and second.is_timed and self._now_us < until_us and not case.work.is_spent:
            if not ((run := case.watch.run) or case.condition.reads_now):
                return
            turn = Turn(case, self._values, Step(self._now_us, self._now_us))
            next_us = (run and due_us(second, run, turn.written_us(False))) or END_US
            next_us = max(next_us, self._now_us + 1)
            if case.condition.reads_now:
                read = at_rest(turn.read, turn.budget)
                horizon_us = until_us + 1 - self._now_us
                change_us = next_change_us(
                    self._rule.expression, read, self._now_us, turn.budget, horizon_us, 1
                )
                next_us = min(next_us, change_us)
                case.work.left -= turn.budget.used
            if next_us > until_us or turn.unknown or not self._is_bound(self._values):
                return
            self._trigger(next_us)

    def _trigger(self, now_us: int) -> None:
        self._now_us = now_us
        if self._rule.second and self._rule.second.is_timed:
            self._take(Step(now_us, now_us), self._decide)

    def _judge(self, step: Step) -> None:
        second = self._rule.second
        own = [write.column for write in step.writes if is_own(write.column)]
        links = [key for key in own if key.startswith(RELATIONSHIP_PREFIX)]
        if second is None:  # it judges a transaction as a whole
            is_judged = step.is_written and self._case.includes(step.time_us)
            new = (write.column for write in step.writes if write.role is Role.WRITTEN)
            samples = [*filter(is_own_sample, new)] if is_judged else []
            self._case.counts.unseen += len(samples) - len({*samples})
            self._take(step, self._decide if is_judged else None)
        elif step.is_written or len(links) == len(own) > 0:
            self._take(self._still_to_judge(step), self._decide)
        else:
            self._take(step, self._after_effects if len(own) > len(links) else None)
            self._trigger(step.now_us)

    def _still_to_judge(self, step: Step) -> Step:
        """Returns a step without the samples that a `require` need not see.

        A violation before the period would hide later ones, and a rejected sample is not corrected.
        """
        if self._rule.kind is not RuleKind.REQUIRE:
            return step
        earlier = []
        rest = []
        for write in step.writes:
            if write.role is not Role.WRITTEN:
                if write[:2] not in self._rejected:
                    rest.append(write)
            elif not is_own_sample(write.column) or self._case.includes(write.time_us):
                rest.append(write)
            elif write.time_us < self._case.period.from_us:
                earlier.append(write)
        self._values = self._values.after(earlier, step.now_us)[0]
        return step._replace(writes=rest)

    def _decide(self, turn: Turn) -> None:
        if self._rule.kind is RuleKind.REQUIRE:
            turn.require()
        elif self._rule.kind is RuleKind.DERIVE:
            turn.derive()
        elif self._rule.second is None:
            turn.first_when()
        else:
            turn.when(self._rule.second)

    def _after_effects(self, turn: Turn) -> None:
        if self._rule.second and self._rule.kind is RuleKind.WHEN:
            turn.after_effects(self._rule.second)

    def _take(self, step: Step, decide: Callable[[Turn], None] | None) -> None:
        """Changes the values, has the rule decide, and applies what follows from that."""
        case, before = self._case, self._values
        turn = Turn(case, before, step)
        self._values = turn.after
        case.work.left -= _TURN_WORK + len(before.columns) // 4
        if decide is None or not self._is_bound(turn.after):
            return
        self._count(turn)
        try:
            decide(turn)
        except LedgerError as error:  # only RULE_TOO_COSTLY comes so far
            turn.reject(error)
            case.counts.unchecked.add(error.detail)
        case.work.left -= turn.budget.used
        if turn.unknown:
            case.counts.unchecked.add(turn.unknown)
            return
        for act in turn.acts:
            self._report(act)
        is_rejected = any(act.kind is OutcomeKind.REJECTED for act in turn.acts)
        if is_rejected and before.get(MODEL) is not MISSING:  # else no later step could be judged
            related = [write for write in step.writes if not is_own(write.column)]
            self._values = before.after(related, step.now_us)[0]
            self._rejected.update(write[:2] for write in step.writes if write.role is Role.WRITTEN)
            return
        for effects in turn.effects:
            self._take(step._replace(writes=effects, is_written=False), self._after_effects)

    def _report(self, act: Act) -> None:
        if self._case.includes(act.time_us) or self._rule.second is None:
            self._add(act)
            if _TOO_COSTLY in act.reason:
                self._case.counts.unchecked.add(act.reason)

    def _count(self, turn: Turn) -> None:
        case, step = self._case, turn.step
        if step.is_written:
            times_us = (
                step.time_us,
                *(write.time_us for write in step.writes if is_own(write.column)),
            )
            case.counts.replayed += any(map(case.includes, times_us))
        if doubt := turn.after.columns.get(DOUBT):
            case.counts.unchecked.add(str(doubt))
        for path in case.condition.paths:
            if path not in case.counts.valued and turn.peek(turn.read, path) is not MISSING:
                case.counts.valued.add(path)

    def _is_bound(self, values: Values) -> bool:
        """Returns whether the rule binds the twin. One with terms outlasts a migration."""
        model = values.get(MODEL)
        second = self._rule.second
        is_in_scope = model is not MISSING and (self._models is None or model in self._models)
        if type(model) is Unreadable:
            self._case.counts.unchecked.add(model.reason)
        self._was_bound = is_in_scope or bool(self._was_bound and second and second.terms.binds)
        return self._was_bound and values.get(RETIRED) is not True


class EpisodeJudge(Judge):
    """Fires a `when` with a duration in each episode that lasts so long. The steps give values."""

    def __init__(self, case: Case, episodes: Iterable[Episode], add: Callable[[Act], None]) -> None:
        super().__init__(case, None, add)
        # It is as if the rule had been accepted when the period began.
        from_us, duration_us = case.period.from_us, case.condition.duration_us
        held = (episode for episode in episodes if episode.state == State.HELD)
        spans = ((max(episode.start_us, from_us) + duration_us, episode.to_us) for episode in held)
        self._due_us = deque(time_us for time_us, end_us in spans if time_us <= end_us)
        self._last = Step(0, 0)

    def _wait(self, until_us: int, following: Step | None) -> None:
        while self._due_us and self._due_us[0] <= (following.now_us if following else until_us):
            step = self._cause(self._due_us.popleft(), following)
            if not self._case.work.is_spent:
                self._take(step, lambda turn: turn.fire_unless_dead(turn.step.time_us))
        self._last = following if following and following.update else self._last

    def _cause(self, time_us: int, following: Step | None) -> Step:
        """Names the next reading's transaction if that came before a trigger could."""
        last = self._last
        update = following and following.update
        if not (update and last.update) or self._case.condition.silent:
            return Step(time_us, time_us)
        is_first = update.block_time_us - last.update.block_time_us <= time_us - last.time_us
        return Step(time_us, time_us, (), update if is_first else None)

    def _trigger(self, now_us: int) -> None:
        """Does nothing: the episodes know what time alone does."""

    def _decide(self, turn: Turn) -> None:
        turn.is_true(turn.step.time_us)  # for its failures
