"""Finds the values that a rule of the second edition read when it fired or failed.

A receipt names no sample, and one transaction may have many firings. They are matched with the
rule's `occasions` by their order, and by the times that their effects state. A value is known only
if every match that is possible gives the same.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import combinations
from typing import Final, NamedTuple

from twinledger.ledger.errors import Code, suppress_codes
from twinledger.mirror.reading.causes.occasions import NotKnown, Occasion, Replay, Values, values_of
from twinledger.mirror.reading.causes.scenes import Scene
from twinledger.mirror.reading.series.past_values import UNKNOWN
from twinledger.twins.rules.deciding import Budget
from twinledger.twins.rules.definitions import Definition, Second
from twinledger.twins.rules.expressions import BEFORE, RELATED
from twinledger.twins.rules.moments import Moments

_WORK_MAX: Final = 1_000_000
"""The work of all firings of one query. The ledger allows a transaction a fifth by default."""
_REPLAY_WORK: Final = 100
_ONLY_VALUES: Final = ("record", "correct_samples", "update_twin")

_Denied = tuple[Sequence[str], Sequence[str]]
"""The paths that a rule may not read before a transaction, and after it."""


class Act(NamedTuple):
    """A firing or a failure, with the time of its cause if an effect states that."""

    failed: bool
    time_us: int | None


class Reading(NamedTuple):
    """The values that a rule read.

    Attributes:
        time_us: The time of the cause; None if it is not known.
        by_effect: Whether the rule failed because another's effect made its condition true.
    """

    time_us: int | None = None
    values: Values = {}  # noqa: RUF012 - nobody changes it
    by_effect: bool = False


def input_paths(rule: Definition) -> list[str]:
    """Returns the own and the related paths that a condition or a derived value depends on."""
    paths = (*rule.expression.paths, *(rule.second.silent if rule.second else ()))
    return sorted({each.removeprefix(BEFORE) for each in paths})


def at_end(scene: Scene, paths: Sequence[str]) -> Values:
    """Returns some paths before and after a scene's updates."""
    present, earlier = (scene.reader(is_past=each) for each in (False, True))
    return values_of(paths, Moments(present, earlier, _budget(scene)).read)


def became_true(scene: Scene, definition: Definition, second: Second) -> bool | None:
    """Returns whether a scene's updates made a condition true; None if that is not known."""
    with suppress(NotKnown), suppress_codes(Code.RULE_TOO_COSTLY):
        return _replay(scene, definition, second, (), ((), ())).became_true()
    return None


def of_when(
    scene: Scene, definition: Definition, second: Second, paths: Sequence[str], acts: Sequence[Act]
) -> list[Reading]:
    """Returns what a `when` read at each of its acts for one twin in one transaction."""
    possible: list[list[Occasion]] = [[] for _ in acts]
    has_failed = any(each.failed for each in acts)
    with suppress(NotKnown), suppress_codes(Code.RULE_TOO_COSTLY):
        for denied in _denials(scene, definition, has_failed=has_failed) if acts else ():
            replay = _replay(scene, definition, second, paths, denied)
            occasions = replay.occasions(with_failures=has_failed)
            for index, occasion in _matches(acts, occasions, replay.budget):
                possible[index].append(occasion)
        return [*map(_agreed, acts, possible)]
    return [Reading(each.time_us) for each in acts]


def _budget(scene: Scene) -> Budget:
    return scene.view.once(_budget, lambda: Budget(_WORK_MAX))


def _denials(scene: Scene, definition: Definition, *, has_failed: bool) -> Iterator[_Denied]:
    """Yields the rights that the rule may have lacked. The mirror has no history of them."""
    yield (), ()
    related = [each for each in definition.expression.paths if each.startswith(RELATED)]
    may_differ = any(it.operation.WhichOneof("kind") not in _ONLY_VALUES for it in scene.updates)
    if not has_failed:  # then only an earlier denial can have changed a decision
        yield from [(related, ())] if related and may_differ else []
        return
    for count in range(1, len(related) + 1):
        for denied in combinations(related, count):
            yield denied, denied
            yield from [(denied, ()), ((), denied)] if may_differ else []


def _replay(
    scene: Scene, definition: Definition, second: Second, paths: Sequence[str], denied: _Denied
) -> Replay:
    budget = _budget(scene)
    budget.charge(_REPLAY_WORK)
    return Replay(
        *(definition.expression, second, paths, budget, scene.block_time_us),
        present=scene.reader(is_past=False, denied=denied[1]),
        earlier=scene.reader(is_past=True, denied=denied[0]),
        is_new=scene.version(scene.twin_id, is_past=True) == 0,
        arrivals=scene.arrivals(),
        changed_us=partial(scene.change_us, second.condition_paths),
    )


def _matches(
    acts: Sequence[Act], occasions: Sequence[Occasion], budget: Budget
) -> Iterator[tuple[int, Occasion]]:
    """Yields each act's index with the occasions that it has in some match of all, in order."""

    def fits(act: Act, position: int) -> bool:
        occasion = occasions[position]
        if act.time_us is not None and not occasion.first_us <= act.time_us <= occasion.last_us:
            return False
        return act.failed or not occasion.only_fails

    def nearest(ordered: Sequence[Act], positions: Iterator[int]) -> list[int]:
        return [next(filter(partial(fits, act), positions), -1) for act in ordered]

    firsts = nearest(acts, iter(range(len(occasions))))
    lasts = nearest(acts[::-1], reversed(range(len(occasions))))[::-1]
    for index, act in enumerate(acts) if -1 not in firsts else ():
        positions = range(firsts[index], lasts[index] + 1)
        budget.charge(len(positions))
        yield from ((index, occasions[each]) for each in positions if fits(act, each))


def _agreed(act: Act, possible: Sequence[Occasion]) -> Reading:
    if not possible:
        return Reading(act.time_us)
    times_us = {time_us for each in possible for time_us in (each.first_us, each.last_us)}
    values = {
        path: pair if all(_same(pair, it.values[path]) for it in possible) else (UNKNOWN, UNKNOWN)
        for path, pair in possible[0].values.items()
    }
    return Reading(times_us.pop() if len(times_us) == 1 else act.time_us, values)


def _same(one: tuple[object, object], other: tuple[object, object]) -> bool:
    return one == other and [*map(type, one)] == [*map(type, other)]
