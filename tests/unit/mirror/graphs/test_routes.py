"""A twin's route, and the land behind it."""

from collections.abc import Iterator

import pytest

from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.plant import BUILT_US, GUEST, admit_guest, ask, hide
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.mirror.graphs import maps, routes
from twinledger.portal.explorer import map_canvas

TRIP = [(8.68, 50.11), (9.48, 51.3), (9.99, 53.55)]
CROSSING = [(179.0, -17.0), (-179.0, -17.0)]


def timed(values):
    return [(BUILT_US + n * 10**6, each) for n, each in enumerate(values)]


@pytest.fixture(scope="module")
def fleet(request: pytest.FixtureRequest) -> Iterator[Mirrored]:
    series = {
        "truck": {"position": timed({"lon": x, "lat": y} for x, y in TRIP)},
        "ship": dict(zip(("lon", "lat"), map(timed, zip(*CROSSING, strict=True)), strict=True)),
        "crane": {"at": timed([{"type": "Point", "coordinates": [3, 4], "crs": "hall"}])},
        "pump": {"flow": timed([1.0])},
    }
    with Mirrored(empty_database(request, "sqlite")) as mirrored:
        for twin, samples in series.items():
            mirrored.run(op.create_twin(twin), op.record(twin, samples))
        admit_guest(mirrored)
        hide(mirrored, "truck", "telemetry/position")
        yield mirrored


def points(route):
    return [[fix.point for fix in stretch] for stretch in route.stretches]


def test_a_route_has_the_positions_in_order_and_breaks_at_the_date_line(fleet):
    assert points(ask(fleet, routes.of_twin, "truck")) == [TRIP]
    assert points(ask(fleet, routes.of_twin, "ship")) == [CROSSING[:1], CROSSING[1:]]


def test_a_twin_without_a_readable_position_has_no_route(fleet):
    assert ask(fleet, routes.of_twin, "pump") is None
    assert ask(fleet, routes.of_twin, "truck", by=GUEST) is None


def test_a_long_route_keeps_its_last_positions_and_says_so(fleet, monkeypatch):
    monkeypatch.setattr(routes, "POSITIONS_MAX", 2)
    route = ask(fleet, routes.of_twin, "truck")
    assert (points(route), route.is_cut) == ([TRIP[1:]], True)


def test_only_a_map_of_the_globe_has_land_and_towns(fleet):
    truck, crane = (
        ask(fleet, map_canvas.background, maps.of_route(ask(fleet, routes.of_twin, twin)))
        for twin in ("truck", "crane")
    )
    assert {"Hamburg", "Kassel"} < {town.name for town in truck.towns}
    assert 1_000 < len(truck.outlines) < 100_000
    assert crane is None


def test_a_map_with_too_many_twins_keeps_those_that_come_first(fleet, monkeypatch):
    monkeypatch.setattr(maps, "DOTS_MAX", 1)
    assert [*ask(fleet, maps.draw).dots] == ["ship"]
    assert [*ask(fleet, maps.draw, first=["truck"]).dots] == ["truck"]


@pytest.mark.parametrize(
    ("meant", "others"),
    [
        ("reported/position", ["reported/target", "telemetry/origin", "desired/position"]),
        ("reported/location", [f"reported/{it}" for it in ("a", "b", "c", "d", "homePosition")]),
        ("telemetry/gps", ["reported/position"]),
    ],
)
def test_the_map_and_the_route_take_the_same_one_of_several_positions(tmp_path, meant, others):
    def write(key, longitude):
        (section, name), value = key.split("/"), {"lon": longitude, "lat": 50.0}
        if section == "telemetry":
            return op.record("van", {name: timed([value])})
        return op.update_twin("van", **{"set" if section == "reported" else section: {name: value}})

    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(op.create_twin("van"), write(meant, 8.0), *(write(it, 9.0) for it in others))
        assert ask(mirrored, maps.draw).dots == {"van": (8.0, 50.0)}
        assert points(ask(mirrored, routes.of_twin, "van")) == [[(8.0, 50.0)]]


def test_before_its_first_position_a_twin_is_not_at_its_target(tmp_path):
    ((time_us, fix),) = timed([{"lon": 8.0, "lat": 50.0}])
    target = {"target": [(time_us - 10, {"lon": 9.0, "lat": 50.0})]}
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(op.create_twin("van"), op.record("van", {"gps": [(time_us, fix)]} | target))
        sources = ask(mirrored, maps.draw).sources
        places = [ask(mirrored, maps.positions, sources, ["van"], time_us + it) for it in (-5, 0)]
    assert (len(sources), places) == (2, [{}, {"van": (8.0, 50.0)}])
