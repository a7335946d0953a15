"""The properties of relationships: in SQL, on twins, in graphs and in AAS, now and in the past."""

import io
import json
from contextlib import closing

import networkx as nx
import pytest

from tests.support.execution.chain import START_US
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import pruned
from tests.support.servers.postgres import DATABASES, empty_database
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.json_form import to_json
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.graphs import formats, queries
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.sql import link_properties
from twinledger.mirror.reading.view import View

FIRST = {"slot": 3, "note": "\0<é" + "x" * 1_500, "since": Timestamp(5)}
SECOND = {"slot": 4.0}


@pytest.fixture(scope="module", params=DATABASES)
def mirrored(request):
    with Mirrored(empty_database(request, request.param)) as result:
        result.upgrade()
        result.run(*(op.create_twin(each, observed_at=1) for each in ("pack", "cell", "lid")))
        result.run(
            op.relate("pack", "has", "cell", properties=FIRST, observed_at=START_US - 9),
            op.relate("pack", "has", "lid", observed_at=START_US - 9),
        )
        result.run(
            op.unrelate("pack", "has", "cell"), op.relate("pack", "has", "cell", properties=SECOND)
        )
        yield result


@pytest.fixture
def view(mirrored):
    with mirrored.database.reading(None) as connection:
        yield View.open(connection, "utility/admin", 0)


def test_a_twin_has_the_properties_of_its_moment_at_both_ends(view):
    assert [each.properties for each in twins.get(view, "pack").outgoing] == [SECOND, {}]
    assert twins.get(view.at(view.height - 1), "pack").outgoing[0].properties == FIRST
    assert twins.get(view, "cell", time_us=START_US - 1).incoming[0].properties == FIRST
    cell, lid = to_json(twins.get(view, "pack"))["outgoing"]
    assert (repr(cell["properties"]), "properties" in lid) == ("{'slot': 4.0}", False)


def test_graph_files_have_them_or_say_that_they_were_left_out(view, monkeypatch):
    graph = queries.with_properties(view, queries.network(view), START_US - 1)
    edges = nx.read_graphml(io.BytesIO(formats.graphml(graph))).edges
    expected = {**FIRST, "since": {"$time_us": 5}}
    assert json.loads(edges["pack", "cell"]["properties"]) == expected
    assert [each.get("properties") for each in to_json(graph)["relationships"]] == [expected, None]
    monkeypatch.setattr(link_properties, "ITEMS_MAX", 0)
    graph = queries.with_properties(view, queries.network(view), None)
    assert to_json(graph)["relationships"][0]["properties"] is None
    assert "of 1 relationship are left out" in graph.warnings[0]


@pytest.mark.slow
def test_sql_has_them_also_after_a_copy_of_the_state(mirrored, tmp_path):
    assert mirrored.rows("SELECT target_id, properties FROM v_relationships ORDER BY 1") == [
        ("cell", '{"slot":4.0}'),
        ("lid", None),
    ]
    assert check(mirrored.database).findings == ()
    with (
        closing(Database.open(tmp_path / "copy.sqlite")) as copy,
        closing(Writer(copy, mirrored.chain.genesis.chain_id)) as writer,
    ):
        writer.append([*mirrored.blocks[:-1], *pruned(mirrored.blocks[-1])])
        writer.replace_state(len(mirrored.blocks) - 1, mirrored.chain.state.scan(b""))
        assert check(copy).findings == ()
        with copy.reading(None) as connection:
            pack = twins.get(View.open(connection, "utility/admin", 0), "pack")
        assert pack.outgoing[0].properties == SECOND


def test_a_search_in_the_past_leaves_them_out_as_one_in_the_present_does(view):
    assert twins.page(view.at(view.height - 1), filters.parse_search("xxxx")).items == ()
