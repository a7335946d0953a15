"""What pages, graphs and maps say about battery packs, their models, and their cells.

`pack` had the cell `old`, which was taken out, and has `dead`, which is retired, and `new`.
The guest may see neither `dead` nor the relationship of `old`.
"""

import io
from collections.abc import Iterator
from typing import Any

import networkx as nx
import pytest

from tests.support.ledger import wire
from tests.support.lengths import only_full
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.plant import (
    ADMIN,
    BUILT_US,
    GUEST,
    admit_guest,
    ask,
    hide,
    no_time_limit,  # noqa: F401 - a fixture
)
from tests.support.servers.postgres import empty_database
from tests.support.twins.build import command, enum, model, obj, prop, telemetry
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.models.describing import own_parts
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.graphs import formats, maps, queries
from twinledger.mirror.graphs.answers import Scope
from twinledger.mirror.reading import chain, details, history, incoming, overview
from twinledger.mirror.reading.answers import ModelInUse, Quantity
from twinledger.mirror.reading.filtering.filters import Filter
from twinledger.mirror.reading.series import plots
from twinledger.portal.aas import repository
from twinledger.portal.explorer import drawings, map_canvas, updates, vocabulary
from twinledger.portal.explorer.pages import compare, models, sentences, twin, twins
from twinledger.portal.explorer.pages.chain import signatures_text
from twinledger.portal.explorer.vocabulary import PLAIN
from twinledger.v1.model_pb2 import Model

PACK, PACK_2, TRUCK, ODD = (f"dtmi:utility:{n}" for n in ("Pack;1", "Pack;2", "Truck;1", "Odd;1"))
HEAT = "telemetry/heat"


def pack_model(model_id: str, unit: str, semantic_type: str = "Temperature") -> Model:
    result = model(model_id, telemetry("heat", "double"), prop("status", enum(1, 2)))
    heat = result.contents[0]
    heat.telemetry.unit, heat.telemetry.semantic_type = unit, semantic_type
    heat.labels.display_name.add(language="en", text="Cell temperature")
    result.labels.display_name.add(language="en", text="Battery pack")
    result.schemas[0].enum.values[0].labels.display_name.add(language="en", text="Original")
    return result


@pytest.fixture(scope="module", params=["sqlite", *only_full(["postgresql"])])
def fleet(request: pytest.FixtureRequest) -> Iterator[Mirrored]:
    then: dict[str, Any] = {"observed_at": BUILT_US}
    cells = ("old", "dead", "new")
    heats = {
        "truck": (TRUCK, 30.0),
        "moved": (PACK_2, 104.0),
        "odd": (ODD, 9e3),
        "bare": ("", 25.0),
    }
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.run(
            op.register_model(pack_model(PACK, "degreeCelsius")),
            op.register_model(pack_model(PACK_2, "degreeFahrenheit")),
            op.register_model(pack_model(ODD, "joule", "Energy")),
            op.register_model(model(TRUCK, extends=[PACK])),
        )
        mirrored.run(
            op.create_twin("pack", model=PACK, set={"status": 1}, **then),
            op.create_twin("lot", **then),
            *(op.create_twin(t, model=m, **then) for t, (m, _) in heats.items()),
            *(op.record(t, {"heat": [(BUILT_US, x)]}) for t, (_, x) in heats.items()),
            wire.migrate("moved", PACK),
            *(op.create_twin(each, set={"year": 2003}, **then) for each in cells),
            *(op.relate(each, "builtInto", "pack", **then) for each in cells),
            op.relate("lot", "includes", "dead", **then),
            op.relate("lot", "includes", "truck", **then),
        )
        mirrored.run(op.unrelate("old", "builtInto", "pack", observed_at=BUILT_US + 1))
        for samples in ({0: 25.0, 1: 29.0, 2: 20.0}, {-1: 21.0}, {1: 22.0}):
            timed = [(BUILT_US + hour * HOUR_US, x) for hour, x in samples.items()]
            mirrored.run(op.record("pack", {"heat": timed}))
        admit_guest(mirrored)
        hide(mirrored, "dead")
        hide(mirrored, "truck")
        hide(mirrored, "old", "relationship/builtInto/pack")
        mirrored.run(op.retire_twin("dead"))
        yield mirrored


def rows(
    fleet: Mirrored, twin_id: str = "pack", by: str = ADMIN, until_us: int | None = None
) -> list[updates.Update]:
    """Returns a whole history, read in pages of two, the oldest first."""
    entries, after = list[Any](), None
    while after or not entries:
        page = ask(
            fleet, history.timeline, twin_id, until_us=until_us, limit=2, after=after, by=by
        ).page
        entries, after = [*entries, *page.items], page.next
    return ask(fleet, updates.describe_all, entries[::-1], by=by)


def parts(listed: list[updates.Update]) -> list[str]:
    return [f"{x.kind} {x.twin_id}" for e in listed if (x := e.entry.update).twin_id != "pack"]


def test_a_history_has_the_parts_that_were_fitted_and_removed(fleet: Mirrored):
    fitted = ["relate old", "relate dead", "relate new"]
    assert parts(rows(fleet)) == [*fitted, "unrelate old"]
    assert parts(rows(fleet, until_us=BUILT_US)) == fitted
    assert parts(rows(fleet, by=GUEST)) == ["relate new"]
    assert [each.retired for each in rows(fleet) if each.retired] == [{"dead"}]


def test_a_history_says_if_it_lacks_parts_and_counts_no_hidden_one(fleet: Mirrored, monkeypatch):
    monkeypatch.setattr(incoming, "LINKS_MAX", 1)
    assert [ask(fleet, incoming.updates, "pack", by=x)[1] for x in (ADMIN, GUEST)] == [False, True]


def test_a_batch_over_several_hours_is_dated_by_its_last_value(fleet: Mirrored):
    batch, end_us = rows(fleet)[-3], BUILT_US + 2 * HOUR_US
    assert batch.readings == (updates.Readings(HEAT, 3, BUILT_US, end_us, 20.0, (20.0, 29.0)),)
    assert batch.time_us == end_us


def test_backdated_and_repeated_samples_are_marked(fleet: Mirrored):
    marks = [each.follows for each in rows(fleet)[-3:]]
    assert marks == ["", "a reading with a later date", "a reading for the same time"]


def test_an_update_is_marked_if_it_is_dated_before_an_earlier_one(database_url: str):
    with Mirrored(database_url) as mirrored:
        times = (2, 16, 9, 10, None, 16, 20)
        changes = (op.update_twin("a", set={"x": 1}, observed_at=n and BUILT_US + n) for n in times)
        mirrored.run(op.create_twin("a"), *changes)
        assert [each.time_us - BUILT_US for each in rows(mirrored, "a") if each.follows] == [9, 10]


def test_an_old_sample_does_not_hide_in_a_batch_with_a_current_one(database_url: str):
    with Mirrored(database_url) as mirrored:
        mirrored.run(op.create_twin("a"))
        now_us = rows(mirrored, "a")[0].time_us
        mirrored.run(op.record("a", {"x": [(now_us - 40 * DAY_US, 65.0), (now_us, 90.0)]}))
        created, batch = map(sentences.recording_time_text, rows(mirrored, "a"))
        assert (created, batch.partition(" (")[2]) == ("", "up to 40 days later)")


def test_booleans_have_a_chart_after_the_series_of_numbers(database_url: str):
    with Mirrored(database_url) as mirrored:
        door = [(BUILT_US, True), (BUILT_US + 1, False)]
        record = op.record("a", {"door": door, "heat": [(BUILT_US, 4.0)]})
        mirrored.run(op.create_twin("a", set={"on": True}), record)
        charted = twin.values_to_chart(ask(mirrored, details.get, "a"), PLAIN, "reported/on")
        assert [each.key for each in charted] == ["reported/on", HEAT, "telemetry/door"]
        for key, names in (("on", ["true"]), ("door", ["false", "true"])):
            drawing = drawings.of_plot(ask(mirrored, plots.plot, "a", key), PLAIN)
            assert [*drawing.names.values()] == names


def test_a_comparison_doubts_a_figure_with_backdated_or_too_few_readings(fleet: Mirrored):
    pack, truck = (ask(fleet, plots.plot, each, HEAT) for each in ("pack", "truck"))
    assert compare.doubts(pack, of_amount=True) == [
        "2 of its readings came out of order, or for a time that had a value."
    ]
    assert compare.doubts(truck, of_amount=True) == ["Its amount is a guess from only 1 reading."]
    assert not compare.doubts(truck, of_amount=False)


def test_versions_of_a_kind_keep_its_name_and_other_namesakes_have_their_ids():
    def names(*ids: str) -> list[str]:
        used = tuple(ModelInUse(each, "Battery pack", 1) for each in ids)
        return [*twins.model_names(twins.Facets(used, [], [])).values()]

    assert names(PACK, PACK_2) == [f"Battery pack, from version {n} (1)" for n in (1, 2)]
    assert names(PACK, ODD) == [f"{PACK} (1)", f"{ODD} (1)"]


def test_a_chosen_kind_has_its_name_although_no_twin_has_exactly_that_model(fleet: Mirrored):
    assert PACK_2 in twins.model_names(ask(fleet, twins.load_facets, PACK_2))


def test_the_fields_of_an_object_and_the_value_of_a_command_have_the_models_words():
    message = model(
        PACK, prop("box", obj(length="double", wall=enum(1, 2))), command("go", enum(1, 2))
    )
    length = message.schemas[1].object.fields[0]
    length.quantity.unit = "metre"
    length.labels.display_name.add(language="en", text="Inner length")
    words = vocabulary.Vocabulary(PACK, "", {each.path: each for each in own_parts(message)})
    box: Any = {"wall": 2, "length": 13.42}
    assert words.value("reported/box", box) == "(Inner length 13.4\xa0m, wall v1)"
    assert words.exact("reported/box", box) == "(Inner length 13.42\xa0m, wall v1 (2))"
    assert words.value("reported/box", {"other": 1}) == '{"other": 1}'
    assert [words.argument(name, 2) for name in ("go", "stop")] == ["v1", "2"]


def test_a_subtype_speaks_the_words_of_its_parent(fleet: Mirrored):
    words = ask(fleet, vocabulary.of_twin, "truck")
    assert (words.name(HEAT), words.value(HEAT, 20.0)) == ("Cell temperature", "20\xa0°C")
    assert [words.value("reported/status", x) for x in (1, 3, True)] == ["Original", "3", "true"]
    assert words.choices("status") == ["Original (1)", "v1 (2)"]


def test_a_value_keeps_its_unit_when_its_twin_migrates(fleet: Mirrored):
    assert ask(fleet, details.get, "moved").values[HEAT].unit == "degreeFahrenheit"
    assert rows(fleet, "moved")[1].words.unit(HEAT) == "degreeFahrenheit"


def test_the_page_of_a_model_has_its_relatives_and_counts_only_visible_twins(fleet: Mirrored):
    page = ask(fleet, models.describe_model, PACK)
    assert page.relatives == {"Extends": [], "Extended by": [TRUCK], "Other versions": [PACK_2]}
    assert (page.names[PACK_2], page.own_twins, page.family_twins) == ("Battery pack", 2, 3)
    assert ask(fleet, models.describe_model, PACK, by=GUEST).family_twins == 2


def test_a_retired_twin_supplies_nothing_from_its_retirement_on(fleet: Mirrored):
    assert [each.id for each in ask(fleet, queries.impact, "new").others] == ["pack"]
    assert not ask(fleet, queries.impact, "new", height=len(fleet.blocks) - 2).others
    assert not ask(fleet, queries.impact, "new", Scope(time_us=BUILT_US + 1)).others
    assert "dead is retired" in ask(fleet, queries.impact, "dead").warnings[0]


def test_a_search_marks_a_retired_twin_and_warns_or_leaves_it_out(fleet: Mirrored):
    graph = ask(fleet, queries.upstream, "pack")
    assert {x.id: x.retired for x in graph.others} == {"dead": True, "new": False, "lot": False}
    assert "through a retired one: dead" in graph.warnings[0]
    assert nx.read_graphml(io.BytesIO(formats.graphml(graph))).nodes["dead"]["retired"] is True
    assert "dead, retired" in formats.picture(graph)
    for by, scope in ((ADMIN, Scope(skip_retired=True)), (GUEST, Scope())):
        graph = ask(fleet, queries.upstream, "pack", scope, by=by)
        assert ([each.id for each in graph.others], graph.warnings) == (["new"], ())


@pytest.mark.slow
@pytest.mark.parametrize(("by", "knows"), [(ADMIN, True), (GUEST, False)])
def test_relationships_shells_and_counts_mark_a_retired_twin_unless_it_is_hidden(fleet, by, knows):
    assert ask(fleet, details.get, "lot", by=by).outgoing[0].target_retired is knows
    assert ask(fleet, details.get, "pack", by=by).incoming[0].source_retired is knows
    assert ask(fleet, overview.overview, Progress(), by=by).counts.retired_twins == knows
    document = ask(fleet, repository.environment, [], [], with_concepts=False, by=by)
    for mark in ("'targetRetired'", "'retired'"):
        assert (mark in str(document["submodels"])) is knows


def test_graphs_and_maps_take_a_short_name_with_subtypes(fleet: Mirrored):
    where, graph = Filter("pack", subtypes=True), ask(fleet, queries.downstream, "lot")
    chosen = ask(fleet, queries.filtered, graph, Scope(), where)
    assert {each.id for each in chosen.twins} == {"pack", "truck"}
    assert set(ask(fleet, maps.draw, where).dots) == {"pack", "truck", "moved"}


def test_graphs_and_maps_of_exactly_one_model_name_the_subtypes_left_out(fleet: Mirrored):
    graph = ask(fleet, queries.downstream, "lot")
    assert TRUCK in str(ask(fleet, queries.filtered, graph, Scope(), Filter(PACK)).warnings)
    assert TRUCK in str(ask(fleet, maps.draw, Filter(PACK)).warnings)


def test_a_colour_scale_converts_units_and_says_what_it_cannot_convert(fleet: Mirrored):
    ids = ["pack", "truck", "moved", "odd", "bare"]
    scale = ask(fleet, maps.scale, Quantity(HEAT, True), ids, None)
    assert (scale.quantity.unit, scale.low, scale.high) == ("degreeCelsius", 20, 40)
    reading = ask(fleet, map_canvas.read, ask(fleet, maps.draw), scale, None, None)
    assert reading.colour == {"pack": 20, "truck": 30, "moved": 40, "bare": 25}
    assert "joule are left out" in scale.warnings[0]
    assert "no unit" in scale.warnings[1]


def test_a_year_that_all_twins_share_is_not_the_usual_colour_and_reads_as_a_year(fleet: Mirrored):
    assert ask(fleet, maps.usual_quantity, ask(fleet, maps.draw), ["old", "new"]) is None
    scale = ask(fleet, maps.scale, Quantity("reported/year", True), ["old", "new"], None)
    assert (scale.low, scale.high, map_canvas.label(scale, 2003.0)) == (2003, 2004, "2003")


def test_a_block_says_which_later_one_was_signed(fleet: Mirrored):
    block = ask(fleet, chain.block, 1)
    assert signatures_text(block, (1, ("a",))) == "Signed by a."
    assert signatures_text(block, (9, ("b",))).startswith("The later block 9 is signed by b.")


def test_the_days_of_the_overview_begin_at_the_viewers_midnight(fleet: Mirrored):
    (day,) = ask(fleet, overview.rates, every_us=DAY_US, periods=1, offset_us=9 * HOUR_US)
    assert day.from_us % DAY_US == 15 * HOUR_US
    assert day.samples == 9
