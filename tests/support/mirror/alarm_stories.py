"""Seeded stories of late, corrected and closed readings, each on a twin of its own."""

import random
from typing import NamedTuple

from tests.support.execution.ruling import MODEL
from tests.support.mirror.episodes import at
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.episodes.alarm_rows import Alarm

FIRST = 3 * 24 * 60 + 60
"""The minute of `at` from which a story counts its own."""
TICKS = (6, 12, 15, 18, 33, 39, 42, 45, 63, 69, 72, 90, 93, 96)
"""The minutes at which something can happen."""
LAST = 200
WITHDRAWN = "withdrawn"
_VALUES = (4.0, 4.0, 7.0, None, 9.0, 10.0, 12.0, 14.0)


class Story(NamedTuple):
    """A step is `(tick, "send", series, samples)`, `(tick, "change", series, minute, old, new)`,
    `(tick, "close")` or `(tick, action, version)` with "adopt", "disable" or "accept"."""

    condition: str
    steps: list


def story_of(seed, condition, *, closes=False):
    chance, steps, minute = random.Random(seed), [], 0
    names = [it for it in ("heat", "limit") if it in condition]
    waiting, sent, changed = [], {}, []
    while (minute := minute + chance.choice([2, 3, 5, 7, 13])) < 70:
        arrival = minute + chance.choice([0, 0, 0, 10, 40]) * bool(seed % 3)
        waiting.append((arrival, chance.choice(names), minute, chance.choice(_VALUES)))
    for tick in TICKS:
        name, dice = chance.choice(names), chance.random()
        own = [it for it in sent if it[0] == name]
        if dice < 0.35 and own:
            key = chance.choice(own + 3 * [it for it in changed if it in own])
            old = sent.pop(key)
            new = chance.choice([it for it in _VALUES if it != old] + [WITHDRAWN] * (len(own) > 1))
            steps.append((tick, "change", *key, old, new))
            sent |= {} if new == WITHDRAWN else {key: new}
            changed.append(key)
        elif dice < 0.5 and closes:
            steps.append((tick, "close"))
        elif due := [it for it in waiting if it[0] <= tick and it[1] == name]:
            waiting = [it for it in waiting if it not in due]
            steps.append((tick, "send", name, [it[2:] for it in due]))
            sent |= {it[1:3]: it[3] for it in due}
    return Story(condition, steps)


def with_terms(story, seed):
    """Returns a story whose rule is also replaced, disabled and accepted again."""
    chance, steps, version, is_on = random.Random(seed), [], 1, True
    for tick in sorted(chance.sample(TICKS, 3)):
        action = chance.choice(["adopt", "disable" if is_on else "accept"])
        version, is_on = version + (action == "adopt"), action != "disable"
        steps.append((tick + 1, action, version))
    return story._replace(steps=sorted(story.steps + steps, key=lambda it: it[0]))


def with_late_rule(story, seed):
    """Returns a story whose rule comes only after some of its readings and corrections."""
    step = random.Random(seed).choice(TICKS[:10]) + 1, "adopt", 1
    return story._replace(steps=sorted([*story.steps, step], key=lambda it: it[0]))


def play(box, stories, work):
    """Plays stories by their twins' ids. The mirror can `work` before and after each tick."""
    for twin_id, story in stories.items():
        box.run(op.create_twin(twin_id, model=MODEL))
        for name in ("heat", "limit") if box.is_private else ():
            box.slot(name, twin_id)
        if ("adopt", 1) not in [it[1:] for it in story.steps]:
            _change_rule(box, twin_id, story, "adopt", 1)
    box.settle()
    for tick in sorted({LAST, *(it[0] for story in stories.values() for it in story.steps)}):
        box.append(time_us=at(FIRST + tick))
        work()
        for twin_id, story in stories.items():
            for step in (it for it in story.steps if it[0] == tick):
                if step[1] in ("adopt", "disable", "accept"):
                    _change_rule(box, twin_id, story, *step[1:])
                else:
                    _do(box, twin_id, *step[1:])
        work()


def _change_rule(box, twin_id, story, action, version):
    if action == "adopt":
        rule = f"when {story.condition} then raise warm({version})"
        box.adopt(rule, version, twin_id, f'twin "{twin_id}"')
    elif action == "accept":
        box.run(op.accept_rule(f"utility/{twin_id}", version))
    else:
        box.run(op.disable_rule(f"utility/{twin_id}"))


def _do(box, twin_id, kind, series=None, *rest):
    if kind == "send":
        box.send([(FIRST + it, value) for it, value in rest[0]], series, twin_id)
    elif kind == "change":
        minute, old, new = rest
        change = {"withdrawn": True} if new == WITHDRAWN else {"new": new}
        box.change(FIRST + minute, old, **change, series=series, twin_id=twin_id)
    else:
        with box.view() as view:
            box.run(op.close_alarm(twin_id, "warm", view.twin(twin_id).version))


class Listed(NamedTuple):
    """An alarm in a story's minutes. Figures are start, end and peak."""

    state: str
    firings: int
    figures: tuple | None
    corrected_at: int | None = None
    before: tuple | None = None


def listed(box, stories):
    """Returns the open and closed alarms of each story."""
    query = """SELECT * FROM episode_alarms WHERE state IN ('open', 'closed')
        AND verdict != 'unfounded' AND name = 'warm' ORDER BY rule_version, from_us"""
    times_us = dict(box.rows("SELECT height, time_us FROM blocks WHERE height > 0"))
    result = {it: [] for it in stories}
    for it in map(Alarm._make, box.stored(query)):
        figures = _figures(it.start_us, it.end_us, it.peak)
        before = _figures(it.recorded_start_us, it.recorded_end_us, it.recorded_peak)
        tick = minute_of(times_us.get(it.corrected_height))
        result[it.twin_id].append(Listed(it.state, it.firings, figures, tick, before))
    return result


def _figures(start_us, end_us, peak):
    return start_us and (minute_of(start_us), minute_of(end_us), peak)


def minute_of(time_us):
    return time_us and (time_us - at(FIRST)) // MINUTE_US
