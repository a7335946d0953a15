"""The questions about relationships, over real databases."""

import random
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path

import networkx as nx
import pytest
from sqlalchemy import event

from tests.support.ledger.refusals import refused
from tests.support.lengths import only_full
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.plant import BUILT_US, GUEST, admit_guest, ask, build, hide
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.graphs import answers, queries
from twinledger.mirror.graphs.answers import Cut, Graph, Part, Question, Scope
from twinledger.mirror.reading.view import View


@pytest.fixture(scope="module", params=["sqlite", *only_full(["postgresql"])])
def plant(request: pytest.FixtureRequest) -> Iterator[Mirrored]:
    with Mirrored(empty_database(request, request.param)) as mirrored:
        build(mirrored)
        yield mirrored


def others(graph: Graph) -> str:
    return " ".join(twin.id for twin in graph.others)


def arrows(graph: Graph) -> set[str]:
    return {f"{each.source_id}>{each.target_id}" for each in graph.relationships}


def test_downstream_and_upstream_list_the_nearest_twins_first(plant: Mirrored) -> None:
    down = ask(plant, queries.downstream, "pump-a")
    assert (others(down), down.cut) == ("main spur loop street house", None)
    assert [twin.depth for twin in down.twins] == [0, 1, 1, 2, 2, 3]
    up = ask(plant, queries.upstream, "street")
    assert (others(up), up.models) == ("main pump-a pump-b well", {"": 2, "Pump": 2})
    assert others(ask(plant, queries.upstream, "spur", Scope(("measures",)))) == "meter"
    assert others(ask(plant, queries.around, "main", Scope(steps=1))) == "pump-a pump-b street"


def test_impact_spares_the_twins_that_have_another_supply(plant: Mirrored) -> None:
    impact = ask(plant, queries.impact, "pump-a")
    assert (others(impact), impact.names) == ("spur loop", ("feeds",))
    assert arrows(impact) == {"pump-a>spur", "spur>loop", "loop>spur"}
    assert others(ask(plant, queries.impact, "pump-b")) == ""
    assert others(ask(plant, queries.impact, "pump-a", Scope(("feeds", "measures")))) == ""
    assert others(ask(plant, queries.impact, "house")) == ""


def test_a_twin_that_only_retired_ones_supply_is_no_supplier(
    database_url: str, monkeypatch
) -> None:
    pairs = "old>pipe pipe>ring ring>pipe ring>hall new>hall old>spur well>spur spur>farm new>farm"
    links = [pair.split(">") for pair in pairs.split()]
    with Mirrored(database_url) as mirrored:
        mirrored.run(*map(op.create_twin, sorted({end for link in links for end in link})))
        mirrored.run(*(op.relate(source, "feeds", target) for source, target in links))
        mirrored.run(op.retire_twin("old"))
        admit_guest(mirrored)
        hide(mirrored, "old")
        for height in (None, 3):
            impact = ask(mirrored, queries.impact, "new", height=height)
            assert (others(impact), impact.cut) == ("hall", None)
            assert "only retired twins supply them: ring" in impact.warnings[0]
        for unaware in ({"height": 2}, {"by": GUEST}):
            impact = ask(mirrored, queries.impact, "new", **unaware)
            assert (others(impact), impact.warnings) == ("", ())
        monkeypatch.setattr(answers, "RELATIONSHIPS_MAX", 2)
        assert "may be missing" in ask(mirrored, queries.impact, "new").warnings[0]


@pytest.mark.parametrize(
    ("pairs", "cut_off", "warning"),
    [
        ("two>hall two>old old>two two>b b>two", "", "unless the retired twin of their loop"),
        ("pipe>hall old>pipe pipe>old", "hall", "supply nothing"),
        ("rad>hall old>pipe pipe>rad rad>back back>old", "hall", "supply nothing"),
        ("hall>one pipe>hall hall>old old>pipe", "hall", "supply nothing"),
    ],
)
def test_a_circuit_with_a_retired_twin_supplies_only_while_a_loop_is_left(
    database_url: str, pairs: str, cut_off: str, warning: str
) -> None:
    links = [pair.split(">") for pair in f"one>hall {pairs}".split()]
    with Mirrored(database_url) as mirrored:
        mirrored.run(*map(op.create_twin, sorted({end for link in links for end in link})))
        mirrored.run(*(op.relate(source, "feeds", target) for source, target in links))
        mirrored.run(op.retire_twin("old"))
        impact = ask(mirrored, queries.impact, "one")
        assert others(impact) == cut_off
        assert any(warning in each for each in impact.warnings)


def test_a_relationship_that_no_twin_has_gets_a_warning(plant: Mirrored) -> None:
    scope = Scope(("contains", "feed"))
    (warning,) = ask(plant, queries.answer, Question.DOWNSTREAM, "well", scope).warnings
    assert warning == "No relationship that you may see is called feed."


def test_a_path_follows_the_arrows_unless_it_may_go_backwards(plant: Mirrored) -> None:
    path = ask(plant, queries.shortest_path, "well", "street")
    assert path.paths == (("well", "pump-a", "main", "street"),)
    assert arrows(path) == {"well>pump-a", "pump-a>main", "main>street"}
    none = ask(plant, queries.shortest_path, "meter", "main")
    assert (none.paths, none.cut) == ((), None)
    either = ask(plant, queries.shortest_path, "meter", "main", directed=False)
    assert either.paths == (("meter", "spur", "pump-a", "main"),)
    short = ask(plant, queries.shortest_path, "well", "street", Scope(steps=2))
    assert (short.paths, short.cut) == ((), Cut.STEPS)


def test_cycles_are_those_through_one_twin_or_all(plant: Mirrored) -> None:
    assert ask(plant, queries.cycles).paths == (("loop", "spur", "loop"),)
    assert ask(plant, queries.cycles, "spur").paths == (("spur", "loop", "spur"),)
    assert ask(plant, queries.cycles, "pump-a").paths == ()


def test_a_shared_part_is_counted_and_unfolded_once(plant: Mirrored) -> None:
    assert ask(plant, queries.parts, "machine").parts == (
        Part("machine", 0, 0, repeated=False),
        Part("gearbox", 1, 1, repeated=False),
        Part("shaft", 2, 2, repeated=False),
        Part("key", 3, 1, repeated=False),
        Part("motor", 1, 1, repeated=False),
        Part("shaft", 2, 2, repeated=True),
    )
    backwards = ask(plant, queries.parts, "shaft", reverse=True).parts
    assert [part.twin_id for part in backwards] == [
        "shaft",
        "gearbox",
        "machine",
        "motor",
        "machine",
    ]
    assert ask(plant, queries.parts, "spur").parts[-1] == Part("spur", 2, 1, repeated=True)


def test_an_answer_names_the_limit_that_cut_it(
    plant: Mirrored, monkeypatch: pytest.MonkeyPatch
) -> None:
    def outcome(scope: Scope) -> tuple[str, Cut | None]:
        graph = ask(plant, queries.downstream, "main", scope)
        return others(graph), graph.cut

    assert outcome(Scope(steps=2, twins=3)) == ("street house", None)
    assert outcome(Scope(steps=1)) == ("street", Cut.STEPS)
    assert outcome(Scope(twins=2)) == ("street", Cut.TWINS)
    assert ask(plant, queries.network, Scope(twins=5)).cut is Cut.TWINS
    monkeypatch.setattr(answers, "RELATIONSHIPS_MAX", 1)
    assert outcome(Scope()) == ("street", Cut.RELATIONSHIPS)
    monkeypatch.setattr(answers, "SECONDS_MAX", 0)
    assert outcome(Scope()) == ("", Cut.TIME)
    assert ask(plant, queries.impact, "main").cut is Cut.TIME


def test_hidden_twins_and_relationships_are_absent_and_cut_nothing(plant: Mirrored) -> None:
    assert others(ask(plant, queries.upstream, "main", by=GUEST)) == "pump-a well"
    assert others(ask(plant, queries.upstream, "house", by=GUEST)) == ""
    assert others(ask(plant, queries.impact, "pump-a", by=GUEST)) == "main spur loop street"
    tight = ask(plant, queries.downstream, "main", Scope(steps=1, twins=2), by=GUEST)
    assert (others(tight), tight.cut) == ("street", None)
    hidden = arrows(ask(plant, queries.network)) - arrows(ask(plant, queries.network, by=GUEST))
    assert hidden == {"well>pump-b", "pump-b>main", "street>house"}


@pytest.mark.parametrize("twin_id", ["pump-b", "missing"])
def test_a_hidden_twin_is_refused_like_a_missing_one(plant: Mirrored, twin_id: str) -> None:
    for question in set(Question) - {Question.NETWORK}:
        with refused(Code.TWIN_NOT_FOUND):
            ask(plant, queries.answer, question, twin_id, target_id="main", by=GUEST)
    with refused(Code.TWIN_NOT_FOUND):
        ask(plant, queries.shortest_path, "well", twin_id, by=GUEST)


@pytest.mark.slow
def test_the_past_has_the_relationships_of_its_height_or_time(database_url: str) -> None:
    with Mirrored(database_url) as mirrored:
        mirrored.run(*(op.create_twin(twin, observed_at=BUILT_US) for twin in "abc"))
        story = [
            (op.relate, "a", {"a>c"}),
            (op.relate, "b", {"a>c", "b>c"}),
            (op.unrelate, "a", {"b>c"}),
            (op.relate, "a", {"a>c", "b>c"}),
            (op.unrelate, "b", {"a>c"}),
        ]
        for step, (change, source, _) in enumerate(story, 1):
            mirrored.run(change(source, "feeds", "c", observed_at=BUILT_US + step))
        for step, expected in enumerate([set(), *(each[2] for each in story)]):
            for scope, height in ((Scope(), 1 + step), (Scope(time_us=BUILT_US + step), None)):
                assert (
                    arrows(ask(mirrored, queries.upstream, "c", scope, height=height)) == expected
                )
                assert arrows(ask(mirrored, queries.network, scope, height=height)) == expected
                down = ask(mirrored, queries.downstream, "a", scope, height=height)
                assert arrows(down) == expected - {"b>c"}


@pytest.mark.slow
def test_answers_agree_with_networkx_over_the_whole_graph(tmp_path: Path) -> None:
    chance, ids = random.Random(17), [f"t{number}" for number in range(24)]
    whole = nx.DiGraph(chance.sample(list(permutations(ids, 2)), 34))
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(*map(op.create_twin, whole))
        mirrored.run(*(op.relate(source, "feeds", target) for source, target in whole.edges))
        for twin in whole:
            depths = {each.id: each.depth for each in ask(mirrored, queries.upstream, twin).twins}
            assert depths == nx.single_source_shortest_path_length(whole.reverse(), twin)
            below = nx.descendants(whole, twin)
            rest = nx.restricted_view(whole, [twin], [])
            supplied = {t for other in rest.nodes - below for t in nx.descendants(rest, other)}
            assert set(others(ask(mirrored, queries.impact, twin)).split()) == below - supplied
        cycles = ask(mirrored, queries.cycles)
    assert {twin.id for twin in cycles.twins} == set().union(*nx.simple_cycles(whole)) != set()
    assert all(nx.is_path(whole, cycle) and cycle[0] == cycle[-1] for cycle in cycles.paths)


@pytest.mark.parametrize(
    "limits", [{"steps": 0}, {"twins": 100_001}, {"names": ("a\0",)}, {"names": ("a",) * 33}]
)
def test_limits_out_of_range_are_refused(limits: dict[str, object]) -> None:
    with pytest.raises(LedgerError):
        Scope(**limits)  # type: ignore[arg-type]


def test_no_question_about_a_twin_scans_a_table(tmp_path: Path) -> None:
    plans: list[str] = []

    def explain(_connection, cursor, statement, parameters, *_rest) -> None:
        if statement.startswith("SELECT"):
            rows = cursor.connection.execute(f"EXPLAIN QUERY PLAN {statement}", parameters)
            plans.extend(row[-1] for row in rows)

    def questioned(view: View) -> None:
        event.listen(view.connection, "before_cursor_execute", explain)
        for scope in (Scope(), Scope(("feeds",), time_us=BUILT_US)):
            queries.around(view, "main", scope)

    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        build(mirrored)
        ask(mirrored, questioned, by=GUEST)
    assert [plan for plan in plans if "changes_removed" in plan]
    assert not [plan for plan in plans if plan.startswith("SCAN") and "CONSTANT ROW" not in plan]


def test_a_predictor_is_connected_to_its_target_but_not_upstream_of_it(tmp_path: Path) -> None:
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        twins = map(op.create_twin, ("tank", "oracle"))
        mirrored.run(*twins, op.relate("oracle", "predicts", "tank"))
        assert others(ask(mirrored, queries.upstream, "tank")) == ""
        assert others(ask(mirrored, queries.impact, "oracle")) == ""
        assert others(ask(mirrored, queries.around, "tank")) == "oracle"
        assert others(ask(mirrored, queries.upstream, "tank", Scope(("predicts",)))) == "oracle"
