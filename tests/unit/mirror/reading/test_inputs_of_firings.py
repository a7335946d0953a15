"""Under random traffic, a firing's inputs are those that its rule read, or are marked unknown."""

from collections import Counter

import pytest

from tests.support.execution import second_edition_traffic
from tests.support.execution.chain import START_US
from tests.support.execution.ruling import definition
from tests.support.execution.second_edition_traffic import BODIES, SecondEditionTraffic
from tests.support.mirror.mirrored import Mirrored
from twinledger.client.wire import from_message
from twinledger.core.twins.rules.expressions import RELATED
from twinledger.core.twins.rules.printing import print_read
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.reading.view import View

MORE = {
    "lasting": "when telemetry.t > 1 for 2s then raise e",
    "two": "when telemetry.t > 0 && x < 3 && telemetry.u < 3 for 1s then raise e",
    "climbing": "when telemetry.t > before.telemetry.t at most once in 3s then raise e",
    "fed-long": "when telemetry.t > related(feeds).x for 2s then raise e",
    "zero": "when telemetry.u > 1 then raise e(1 / (telemetry.u - 3))",
    "zero-long": "when telemetry.u > 1 for 1s then raise e(1 / (telemetry.u - 3))",
    "zero-asked": "when 6 / (telemetry.u - 3) < related(feeds).x - 2 then raise e",
    "zero-asked-long": "when 6 / (telemetry.u - 3) < -2 for 1s then raise e",
}
"""A rule whose name begins with `zero` divides by zero only if u is 3."""


def telling(body):
    """Returns a `when` whose first action raises each input, after its previous value if any."""
    rule, parts = read_definition(definition(f"edition 2 {body}")), []
    for path in Condition(rule).paths:
        text = print_read(path)
        earlier = text if path.startswith(RELATED) else print_read(f"before/{path}")
        parts.append(f"has({text}) ? [{earlier}, {text}] : []")
    return body.replace(" then ", f" then raise read([{', '.join(parts)}]) ")


def firings_of(mirrored):
    after = None
    while True:
        with mirrored.database.reading(None) as connection:
            view = View.open(connection, "utility/admin", START_US)
            page = causes.firings(view, only_own=True, limit=50, after=after)
        yield from (each for each in page.items if each.edition == 2)
        if not (after := page.next):
            return


def compare(firing):
    """Asserts that the known inputs are true, and returns whether all are known."""
    event = firing.effects[0].update.operation.raise_event if firing.effects else None
    if event and event.name == "read":
        for each, read in zip(firing.inputs, from_message(event.value), strict=True):
            is_own = each.had_value and not each.key.startswith(RELATED)
            ours = [each.before if is_own else each.after, each.after] if each.has_value else []
            assert not each.known or ours == read, firing
    elif "/zero" in firing.rule and "by zero" in firing.detail:
        assert not firing.inputs[-1].known or firing.inputs[-1].after == 3, firing
    return all(each.known for each in firing.inputs)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [[6], pytest.param(range(16), marks=pytest.mark.full)], ids=["one", "many"]
)
def test_the_inputs_shown_are_those_that_the_rule_raised(seeds, tmp_path, monkeypatch):
    whens = {name: telling(it) for name, it in (BODIES | MORE).items() if it.startswith("when")}
    monkeypatch.setattr(second_edition_traffic, "BODIES", whens)
    counts = Counter()
    for seed in seeds:
        with Mirrored(tmp_path / f"{seed}.sqlite") as mirrored:
            mirrored.upgrade()
            chain = mirrored.chain
            for payload in SecondEditionTraffic(seed).blocks(chain, 40):
                chain.newest = chain.execute(payload)
                chain.state.take(chain.newest)
                mirrored.store_newest()
            counts.update((each.failed, compare(each)) for each in firings_of(mirrored))
    assert counts[False, True] > 5 * counts[False, False]
    assert counts[True, True] > 0
