"""Lists, filters, pages, single answers, and input that nobody means well."""

import re
from typing import Any
from urllib.parse import quote

import pytest

from tests.support.mirror.rig import DAY_US, HOUR_US, Rig, restricted
from twinledger.client import Timestamp
from twinledger.client import operations as op

MINUTE_US = 60_000_000
SHUT = re.compile(r"\b4711\b")


def ids(page: Any) -> list[str]:
    return [twin["id"] for twin in page["items"]]


def test_filters_sorting_and_pages_keep_their_height_while_the_ledger_moves(rig: Rig):
    rig.write(*(op.create_twin(f"r-{n}", model="Junction", set={"pressure": n}) for n in range(8)))
    query = {"model": "Junction", "pressure.gt": 2, "sort": "-pressure", "limit": 2}
    answer = rig.request("/twins", params=query)
    page = first = answer.json()
    assert answer.links["next"]["url"] == page["next"]
    assert page["items"][0]["values"]["pressure"]["value"] == 7
    rig.write(
        op.update_twin("r-3", set={"pressure": 99}), op.update_twin("r-0", set={"pressure": 4})
    )
    listed = ids(page)
    while page["next"]:
        page = rig.get(page["next"])
        assert page["height"] == first["height"]
        listed += ids(page)
    assert listed == ["r-7", "r-6", "r-5", "r-4", "r-3"]
    assert ids(rig.get("/twins", **query)) == ["r-3", "r-7"]
    assert ids(rig.get("/twins", at=first["height"], **query)) == ["r-7", "r-6"]
    assert rig.refusal(first["next"].replace("Junction", "Tank")) == (400, "BAD_CURSOR")


def test_a_twin_is_read_at_a_height_at_a_block_time_and_by_its_devices_clock(rig: Rig):
    old = rig.write(op.create_twin("r-time", set={"flow": 1}, observed_at=DAY_US))
    rig.write(op.update_twin("r-time", set={"flow": 2}, observed_at=DAY_US + HOUR_US))

    def flow(**when: Any) -> Any:
        return rig.get("/twins/r-time", **when)["properties"][0]["value"]

    assert [flow(), flow(at="now+1s"), flow(time="2025-01-01T02:00+01:00")] == [2, 2, 2]
    assert [flow(at=old.height), flow(time="2025-01-01T00:59Z")] == [1, 1]
    assert flow(at=Timestamp(old.block_time_us).isoformat()) == 1
    history = rig.get("/twins/r-time/history")["items"]
    assert [each["update"]["version"] for each in history] == [2, 1]
    assert rig.get("/twins/r-time/history/1") == history[1]


def test_samples_come_raw_in_buckets_and_as_a_ranking(rig: Rig):
    for twin_id, factor in (("r-pump-1", 1.0), ("r-pump-2", 3.0)):
        flows = [(DAY_US + n * MINUTE_US, n * factor) for n in range(10)]
        rig.write(op.create_twin(twin_id, model="RPump"), op.record(twin_id, {"flow": flows}))
    raw = rig.get("/twins/r-pump-1/samples/flow", **{"from": DAY_US + 8 * MINUTE_US})
    assert [sample["value"] for sample in raw["items"]] == [8.0, 9.0]
    buckets = rig.get("/twins/r-pump-1/samples/flow", every="5m")["buckets"]
    assert [(each["count"], each["mean"]) for each in buckets] == [(5, 2.0), (5, 7.0)]
    best, _ = rig.get("/ranking/flow", model="RPump", by="sum", to="2025-01-02T00:00Z")["twins"]
    assert (best["id"], best["sum"]) == ("r-pump-2", 135.0)
    assert best["reporters"]["authors"] == ["utility/admin"]


def test_totals_since_a_time_like_now_cover_whole_hours_up_to_now(rig: Rig):
    created = rig.write(op.create_twin("r-recent"))
    rig.write(op.record("r-recent", {"flow": [(created.block_time_us, 2.5)]}))
    assert rig.get("/twins/r-recent/totals/flow", **{"from": "now-1h"})["totals"]["sum"] == 2.5
    assert rig.refusal("/twins/r-recent/totals/flow?from=2025-01-01T00:30Z") == (400, "BAD_REQUEST")


def test_a_filter_chooses_among_the_twins_downstream_also_behind_those_that_fail_it(rig: Rig):
    bars = {"g-tank": 9, "g-low": 4, "g-high": 6, "g-last": 7, "g-apart": 8}
    before = rig.write(
        *(op.create_twin(twin, model="GPump", set={"bar": bar}) for twin, bar in bars.items()),
        op.relate("g-tank", "feeds", "g-low"),
        op.relate("g-low", "feeds", "g-high"),
        op.relate("g-high", "feeds", "g-last"),
    )
    rig.write(op.update_twin("g-last", set={"bar": 1}))
    query = "/graph/downstream?twin=g-tank&model=GPump&bar.gt=5"
    now, earlier = (rig.request(query + at).json() for at in ("", f"&at={before.height}"))
    assert [(twin["id"], twin["depth"]) for twin in now["twins"]] == [("g-high", 2)]
    assert [twin["id"] for twin in earlier["twins"]] == ["g-high", "g-last"]
    assert (len(now["relationships"]), len(earlier["relationships"])) == (0, 1)
    for form in ("graphml", "svg"):
        assert "g-high" in rig.request(f"{query}&format={form}").text
        assert rig.request(f"{query}0&format={form}").status_code == 200
    for refused in (f"{query}&time=now", query.replace("downstream", "parts")):
        assert rig.refusal(refused) == (400, "BAD_REQUEST")


def test_a_slip_that_would_match_nothing_is_refused_with_its_remedy(rig: Rig):
    rig.write(op.create_twin("r-book", set={"page": 2}))
    for query, remedy in {
        "/twins?time=2025-01-01": "no parameter 'time'",
        "/twins?page=2": "page.eq",
        "/twins?prefix=r-": "no parameter 'prefix'",
        "/twins?prefix=r": "the filters id, model",
        "/ranking/flow?from=now&to=now-1h": "from is later than to",
        "/twins/r-book/samples/page?from=1735689600000": "write 1735689600000000",
        "/twins/r-book?time=1735689600": "write 1735689600000000",
    }.items():
        assert remedy in rig.request(query).json()["message"]
    assert ids(rig.get("/twins?page.eq=2")) == ["r-book"]


def test_every_route_answers_with_the_rights_of_the_login(rig: Rig):
    guest = rig.admit("r-guest")
    written = rig.write(
        op.create_twin("r-secret", model="RSecret", set={"open": 1, "shut": 4711}),
        op.create_twin("r-unseen", model="RSecret"),
        op.record("r-secret", {"heat": [(DAY_US, 4711.0)]}),
        *restricted("r-secret", guest, "reported/open"),
        *restricted("r-unseen", guest),
    )
    assert rig.get("/status", guest)["identity"] == "utility/r-guest"
    assert ids(rig.get("/twins", guest, model="RSecret")) == ["r-secret"]
    assert ids(rig.get("/twins", guest, **{"reported/shut": 4711})) == []
    rig.write(op.create_twin("r-source"), op.relate("r-source", "feeds", "r-secret"))
    for tested, reached in (("open.exists", ["r-secret"]), ("reported/shut.exists", [])):
        graph = rig.get("/graph/downstream", guest, twin="r-source", **{tested: "true"})
        assert [twin["id"] for twin in graph["twins"]] == reached
    for path in (
        "/twins?columns=shut,heat",
        "/twins?columns=shut,heat&format=csv",
        "/twins/r-secret",
        "/twins/r-secret/history",
        "/twins/r-secret/history?format=csv",
        "/twins/r-secret/history/2",
        "/twins/r-secret/values/shut",
        "/twins/r-secret/samples/heat",
        "/twins/r-secret/samples/heat?every=1h",
        "/twins/r-secret/totals/heat?from=2025-01-01T00:00Z&to=2025-01-02T00:00Z",
        "/ranking/heat",
        f"/blocks/{written.height}/transactions",
    ):
        assert SHUT.search(rig.request(path).text), path
        assert not SHUT.search(rig.request(path, guest).text), path
    assert rig.refusal("/twins/r-unseen", guest) == rig.refusal("/twins/r-never", guest)


def test_values_keep_their_types_and_any_text_comes_back_unchanged(rig: Rig):
    values: Any = {
        "sql": "'; DROP TABLE twins; --",
        "html": "<script>alert(1)</script>",
        "zero": "a\0b",
        "int": 2**63 - 1,
        "double": 13.0,
        "far": Timestamp(2**63 - 1),
        "raw": b"hi",
    }
    rig.write(op.create_twin("r-odd", model="<b>'%", set=values))
    answer = rig.request("/twins/r-odd")
    stored = {each["key"][9:]: each["value"] for each in answer.json()["properties"]}
    assert stored == values | {"far": {"$time_us": 2**63 - 1}, "raw": {"$bytes": "aGk="}}
    assert '"value":13.0' in answer.text
    for query in ({"sql": values["sql"]}, {"html.contains": "<script>"}, {"model": "<b>'%"}):
        assert ids(rig.get("/twins", **query)) == ["r-odd"]


HUGE = "9" * 30
NASTY = ["\0", "'; DROP TABLE twins; --<script>", HUGE]
NASTIER = [f"-{HUGE}", "9" * 5000, "1e999", "²"]
POSITIONS = [
    "/twins/{}",
    "/twins?after={}",
    "/twins?sort={}",
    "/twins?columns={}",
    "/twins?{}=1",
    "/twins?flow.gt={}",
    "/twins?model={}",
    "/twins?limit={}",
    "/twins?limit={}&format=csv",
    "/twins?at={}",
    "/twins/r-any?time={}",
    "/twins/r-any/values/{}",
    "/twins/r-any/history/{}",
    "/twins/r-any/samples/{}",
    "/twins/r-any/samples/flow?every={}",
    "/twins/r-any/samples/flow?from={}",
    "/twins/r-any/totals/{}?from=0&to=3600000000&proof=true",
    "/twins/r-any/totals/flow?from={}&to=now",
    "/ranking/{}",
    "/blocks/{}",
    "/blocks/{}/transactions",
    "/transactions/{}",
    "/identities?member={}",
    "/proposals/{}",
    "/models/{}",
    "/events?after={}",
]


@pytest.fixture(scope="module")
def any_twin(rig: Rig) -> None:
    rig.write(op.create_twin("r-any"), op.record("r-any", {"flow": [(DAY_US, 1.0)]}))


@pytest.mark.usefixtures("any_twin")
@pytest.mark.parametrize("texts", [NASTY, pytest.param(NASTIER, marks=pytest.mark.full)])
def test_hostile_text_in_any_position_is_no_server_error(rig: Rig, texts: list[str]):
    for path in (each.format(quote(text, safe="")) for each in POSITIONS for text in texts):
        answer = rig.request(path)
        assert answer.status_code in (200, 400, 404), (path[:100], answer.text)
        assert answer.status_code == 200 or len(answer.text) < 1000


@pytest.mark.usefixtures("any_twin")
@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/twins?at=999999", (400, "HEIGHT_NOT_REACHED")),
        ("/twins?at=1999-01-01T00:00Z", (400, "OUTSIDE_LEDGER")),
        ("/twins?limit=1001", (400, "BAD_REQUEST")),
        ("/twins?flow.gt=NaN", (400, "BAD_FILTER")),
        ("/twins/r-any?time=10000-01-01", (400, "BAD_REQUEST")),
        ("/twins/r-any?time=now&proof=true", (400, "BAD_REQUEST")),
        ("/twins/r-any/history/3", (404, "UPDATE_NOT_FOUND")),
        ("/twins/r-any/values/none", (404, "PROPERTY_NOT_FOUND")),
        ("/twins/r-any/samples/flow?form=2025-01-01", (400, "BAD_REQUEST")),
        ("/blocks/999999", (404, "BLOCK_NOT_FOUND")),
        ("/nothing", (404, "URL_NOT_FOUND")),
    ],
)
def test_each_mistake_has_its_answer(rig: Rig, path: str, expected: tuple[int, str]):
    assert rig.refusal(path) == expected


@pytest.mark.usefixtures("any_twin")
def test_times_beyond_the_calendar_are_ordinary_bounds(rig: Rig):
    widest = {"from": -(2**63), "to": 2**63 - 1}
    assert len(rig.get("/twins/r-any/samples/flow", **widest)["items"]) == 1
    assert len(rig.get("/twins/r-any/samples/flow", every="1d", tz="UTC", **widest)["buckets"]) == 1
    assert rig.get("/twins/r-any/values/flow", time=2**63 - 1)["value"] == 1.0
    assert rig.get("/twins/r-any/samples/flow", **{"from": 2**63 - 1})["items"] == []
