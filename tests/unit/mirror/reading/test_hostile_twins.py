"""One twin cannot spoil the questions about all of them."""

import math
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest

from tests.support.execution.chain import START_US
from tests.support.ledger.refusals import refused
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.graphs import answers, maps
from twinledger.mirror.reading import details, facets, history, twins
from twinledger.mirror.reading.answers import Span
from twinledger.mirror.reading.series import past_values, samples
from twinledger.mirror.reading.view import Budget, View
from twinledger.portal.explorer.pages import twin_table

LARGE = "x" * 2_000
BEFORE_DELETION = 3
FEW_MAPS: Any = [{}] * 10


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
)
def mirrored(request: pytest.FixtureRequest) -> Iterator[Mirrored]:
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.run(*(op.create_twin(each, set={"x": 1, "y": 2, "note": "ok"}) for each in "ab"))
        ends = (INT_MIN, INT_MAX - 1)
        mirrored.run(*(op.update_twin("a", set={"far": 1}, observed_at=each) for each in ends))
        large = {"note": LARGE, "old": LARGE}
        junk = {f"a{number}/{axis}": 0 for number in range(6) for axis in "xy"}
        mirrored.run(op.create_twin("bad", set=large | {"Y": 0}, desired=junk))
        mirrored.run(op.update_twin("bad", set={"note": LARGE + "!"}, delete=["old"]))
        yield mirrored


@pytest.fixture
def view(mirrored: Mirrored) -> Iterator[View]:
    with mirrored.database.reading(None) as connection:
        yield View.open(connection, "utility/admin", START_US)


def allowing(view: View, large_values: int) -> View:
    return replace(view, budget=Budget(large_values * (len(LARGE) + 10)))


def test_large_values_come_whole_while_the_allowance_lasts(view: View):
    assert twins.get(allowing(view, 1), "bad").properties[-1].value == LARGE + "!"
    assert twins.get(allowing(view, 2).at(BEFORE_DELETION), "bad").properties[-1].value == LARGE
    notes = samples.page(allowing(view, 2), "bad", "note").items
    assert [each.value for each in notes] == [LARGE, LARGE + "!"]
    with refused(Code.ANSWER_TOO_LARGE):
        twins.page(allowing(view, 0), columns=["note"])
    with refused(Code.ANSWER_TOO_LARGE):
        twins.get(allowing(view, 1).at(BEFORE_DELETION), "bad")
    with refused(Code.ANSWER_TOO_LARGE):
        samples.page(allowing(view, 1), "bad", "note")


def test_one_value_is_read_without_the_large_values_of_its_twin(view: View):
    for each in (view, view.at(BEFORE_DELETION)):
        value = details.one_value(allowing(each, 0), "bad", ["telemetry/Y", "reported/Y"])
        assert value == twins.get(each, "bad").values["reported/Y"]
    assert details.one_value(allowing(view, 0), "bad", ["reported/old"]) is None


@pytest.mark.parametrize("allowed", [0, 1, 2])
def test_a_history_goes_on_without_the_large_values_that_were_replaced(view: View, allowed: int):
    newest, _ = history.of_twin(allowing(view, allowed), "bad").items
    assert [each.old for each in newest.changes] == [LARGE] * allowed


def test_the_overview_the_list_and_the_map_fetch_no_large_value(view: View):
    assert not history.recent(view)[0].changes
    assert list(twins.values_at(view, "note")) == ["a", "b"]
    for brief in (view.briefly(), view.at(BEFORE_DELETION).briefly()):
        listed = twins.page(brief, columns=["note"]).items
        assert [len(each.values) for each in listed] == [1, 1, 0]


@pytest.fixture(scope="module")
def filled(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mirrored]:
    """Twins with lists of empty maps; at the next height those of `full` are gone."""
    with Mirrored(tmp_path_factory.mktemp("filled") / "mirror.sqlite") as mirrored:
        lists: Any = {"a": FEW_MAPS, "b": FEW_MAPS, "large": [{}] * 400, "x": 1}
        mirrored.run(
            op.create_twin("full", set=lists),
            op.record("full", {"s": [(START_US - each, FEW_MAPS) for each in (1, 0)]}),
            op.create_twin("other", set={"a": FEW_MAPS}),
            op.create_twin("plain", set={"a": "," * 50}),
            op.create_twin("wordy", set={"b": "x" * 1_000, "c": "x" * 1_000}),
        )
        mirrored.run(op.update_twin("full", delete=["a", "b", "large"]))
        yield mirrored


@pytest.fixture
def tight(filled: Mirrored) -> Iterator[Callable[[], View]]:
    """Returns views of the filled twins that may decode fewer items than any of their lists has."""
    with filled.database.reading(None) as connection:
        view = View.open(connection, "utility/admin", START_US)
        yield lambda: replace(view.at(view.height - 1), budget=Budget(items=len(FEW_MAPS)))


def test_an_answer_with_too_many_items_is_refused_however_small_its_values(tight):
    with refused(Code.ANSWER_TOO_LARGE):
        twins.get(tight(), "full")
    with refused(Code.ANSWER_TOO_LARGE):
        twins.page(tight(), columns=["a"])
    with refused(Code.ANSWER_TOO_LARGE):
        samples.page(tight(), "full", "s")
    with refused(Code.ANSWER_TOO_LARGE):
        twins.get(tight(), "wordy")


def test_no_number_of_items_spoils_the_list_of_the_explorer(tight):
    page = twin_table.load(tight(), twin_table.Query([], "id", ["a"], True, None)).page
    assert [each.id for each in page.items if "a" in each.values] == ["full", "other", "plain"]


def test_a_twin_with_too_many_items_can_be_read_value_by_value_and_repaired(tight):
    large: Any = details.one_value(tight(), "full", ["reported/large"])
    assert large.value == [{}] * 400
    assert samples.page(tight(), "full", "s", limit=1).items[0].value == FEW_MAPS
    created = history.of_twin(tight(), "full").items[-1]
    assert [each.key for each in created.changes if "/" in each.key] == ["reported/a", "reported/x"]
    repaired = twins.get(tight().at(tight().newest_height), "full")
    assert repaired.values.keys() == {"reported/x", "telemetry/s"}


def test_maps_and_the_inputs_of_rules_go_on_without_the_items_beyond_the_allowance(tight):
    assert list(twins.values_at(tight(), "a")) == ["full", "plain"]
    view, keys = tight(), ("reported/a", "reported/b", "telemetry/s", "reported/x")
    inputs = [past_values.value_at(view, "full", key, 2).value for key in keys]
    assert inputs == [FEW_MAPS, past_values.UNKNOWN, past_values.UNKNOWN, 1]


def test_buckets_at_the_ends_of_time_fit_into_64_bits(view: View):
    first, last = samples.chart(view, "a", "far", steps=Steps(DAY_US)).buckets
    assert (first.from_us, last.to_us) == (INT_MIN, INT_MAX)


def test_a_twin_with_many_early_names_crowds_no_other_off_the_menus_or_the_map(
    view: View, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(answers, "SECONDS_MAX", math.inf)
    assert {"a", "b"} <= maps.draw(view).dots.keys()
    monkeypatch.setattr(facets, "QUANTITIES_MAX", 3)
    assert [each.path for each in facets.quantities(view)] == ["note", "x", "y"]


def test_one_twin_with_many_early_times_does_not_stretch_the_slider_of_all(tmp_path):
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(*(op.create_twin(each, set={"x": 1}) for each in "abc"))
        early = [START_US - days * DAY_US for days in (16_000, 15_000, 14_000)]
        mirrored.run(*(op.update_twin("c", set={"x": 2}, observed_at=each) for each in early))
        with mirrored.database.reading(None) as connection:
            view = View.open(connection, "utility/admin", START_US)
            assert facets.span(view) == Span(START_US, START_US)
            assert facets.span(view, "c") == Span(early[0], START_US)
