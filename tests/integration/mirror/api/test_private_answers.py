"""A private series from a real node to REST: answers, proofs, a correction and the live stream."""

import asyncio
from itertools import islice

import jsonschema_rs
import pytest

from tests.support.mirror.rig import Rig, closed, proof_of, rig_in
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.following.private_samples import PrivateSamples
from twinledger.mirror.lake.node_calls import NodeCalls
from twinledger.portal.aas.routes import router
from twinledger.server.logs import JsonFormatter, hide_error_texts
from twinledger.system.rpc import cancel_and_wait

T0 = 20_089 * DAY_US
DAY = {"from": "2025-01-01T00:00Z", "to": "2025-01-02T00:00Z"}


def record(rig: Rig, twin_id: str, *samples) -> None:
    rig.ledger.twins.record(twin_id, {"pulse": [*samples]})
    follow(rig)


async def unavailable(*_):
    raise LedgerError(Code.CONTENT_UNAVAILABLE)


def follow(rig: Rig) -> None:
    rig.run(rig.mirror.follower.lake.wait_for_height(rig.ledger.linearize()))


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    folder = tmp_path_factory.mktemp("rig")
    with rig_in(folder, f"sqlite:///{folder}/mirror.sqlite", signs=True) as rig:

        async def start():
            samples = PrivateSamples(rig.mirror.database, rig.database_url, rig.mirror.follower)
            return asyncio.create_task(samples.run())

        task = rig.run(start())
        rig.upgrade(3)
        rig.nurse = rig.token("nurse")
        rig.admit("porter")
        rig.write(op.create_twin("ann"), op.create_twin("bob"))
        rig.write(op.record("ann", {"pulse": [(T0, 60.5)]}))
        rig.write(
            *(op.bind_series(it, ["pulse"], ["identity:utility/nurse"]) for it in ("ann", "bob"))
        )
        record(rig, "ann", (T0 + 1, 71.5), (T0 + 2, 72.5))
        yield rig
        rig.run(cancel_and_wait(task))


def test_answers_have_the_described_fields_and_only_a_reader_s_have_values(rig: Rig):
    document = rig.get("/openapi.json")
    components = {"components": {"schemas": closed(document)}}
    routes = {it["operationId"]: it for path in document["paths"].values() for it in path.values()}
    for name, path in (
        ("get_twin", "/twins/ann"),
        ("list_twins", "/twins?sort=pulse"),
        ("list_samples", "/twins/ann/samples/pulse"),
        ("list_samples", "/twins/ann/samples/pulse?every=1h&partial=true"),
        ("get_totals", "/twins/ann/totals/pulse?from=2025-01-01&to=2025-01-02&tz=UTC&partial=1"),
        ("rank_twins", "/ranking/pulse?partial=true"),
    ):
        schema = routes[name]["responses"]["200"]["content"]["application/json"]["schema"]
        for who in ("nurse", "porter"):
            answer = rig.get(path, who)
            jsonschema_rs.Draft202012Validator(schema | components).validate(answer)
            assert ("72.5" in str(answer)) == (who == "nurse")
        assert "private" in str(answer)
    assert rig.refusal("/twins/ann/values/pulse", "porter")[1] == "SERIES_IS_PRIVATE"
    export = rig.request("/twins?columns=pulse&format=csv", "porter")
    assert "not considered: ann" in export.headers["Twinledger-Warnings"]


def test_figures_that_lack_other_readers_samples_must_be_asked_for_as_partial(rig: Rig):
    for path, more in (
        ("/twins/ann/samples/pulse", {"every": "1h"}),
        ("/twins/ann/samples/pulse", {"every": "1h", "format": "csv"}),
        ("/twins/ann/totals/pulse", {}),
        ("/ranking/pulse", {}),
    ):
        refusal = rig.request(path, "porter", params=DAY | more).text
        assert "for other readers" in refusal
        assert "ANSWER_INCOMPLETE" in refusal
        assert "partial=true" in refusal
        assert "60.5" in rig.request(path, "porter", params=DAY | more | {"partial": "true"}).text
    samples = rig.get("/twins/ann/samples/pulse", "porter")
    assert (samples["items"][0]["value"], samples["gaps"][0]["kind"]) == (60.5, "private")


def test_aas_marks_it_and_gives_only_a_reader_its_value(rig: Rig):
    own, other = (
        str(rig.get(f"{rig.url}{router.prefix}/submodels", it)) for it in ("nurse", "porter")
    )
    assert "72.5" in own
    assert ("72.5" in other, "60.5" in other, "'private'" in other) == (False, False, True)


def test_proofs_agree_with_the_answers(rig: Rig):
    assert proof_of(rig, "/twins/ann/totals/pulse", "nurse", **DAY)["facts"]["totals"]["count"] == 3
    assert "72.5" in str(proof_of(rig, "/twins/ann/values/pulse", "nurse")["facts"])
    assert "72.5" not in str(proof_of(rig, "/twins/ann", "nurse")["facts"])
    refusal = rig.refusal("/twins/ann/totals/pulse", "porter", proof="true", **DAY)
    assert refusal[1] == "SERIES_IS_PRIVATE"


def test_a_stream_has_new_samples_and_a_correction_through_rest(rig: Rig):
    change = {"series": "pulse", "time_us": T0, "value": 85.5, "reason": "misread"}
    with rig.stream("nurse", params={"twin": "bob", "private": "true"}) as stream:
        record(rig, "bob", (T0, 58.5))
        answer = rig.request(
            "/twins/bob/corrections", method="POST", json=change, headers=rig.nurse
        )
        assert answer.ok, answer.text
        first, second = islice((each for each in stream if "private" in each.data), 2)
    assert first.data["private"][0]["values"] == [58.5]
    assert second.data["private"][0]["corrections"] == rig.get("/corrections", "nurse")["items"]
    assert rig.get("/twins/bob/values/pulse", "nurse", proof="true")["value"] == 85.5


def test_a_stream_sends_a_segment_that_arrives_late(rig: Rig, monkeypatch):
    with rig.stream("nurse", params={"twin": "bob", "private": "true"}) as stream:
        events = (each.data for each in stream if "private" in each.data)
        with monkeypatch.context() as patch:
            patch.setattr(NodeCalls, "segment", unavailable)
            record(rig, "bob", (T0 - 1, 57.5))
            (gap,) = next(events)["private"]
        (late,) = next(events)["private"]
    assert (gap["gaps"][0]["kind"], late["gaps"]) == ("missing", [])
    assert (late["values"], late["origin"]) == ([57.5], gap["origin"])


def test_an_answer_that_lacks_a_segment_must_be_asked_for_as_partial(rig: Rig, monkeypatch):
    rig.write(op.create_twin("cy"), op.bind_series("cy", ["beat"], ["identity:utility/nurse"]))
    rig.ledger.twins.record("cy", {"beat": [(T0, 1.5)]})
    follow(rig)
    monkeypatch.setattr(NodeCalls, "segment", unavailable)
    rig.ledger.twins.record("cy", {"beat": [(T0 + 1, 2.5)]})
    follow(rig)
    for path, more in (
        ("/twins/cy/samples/beat", {}),
        ("/twins/cy/samples/beat", {"every": "1h"}),
        ("/twins/cy/samples/beat", {"format": "csv"}),
        ("/twins/cy/totals/beat", {}),
        ("/ranking/beat", {}),
    ):
        assert rig.refusal(path, "nurse", **DAY, **more)[1] == "ANSWER_INCOMPLETE"
        answer = rig.request(path, "nurse", params=DAY | more | {"partial": "true"})
        assert "1.5" in answer.text
        assert "format" in more or [it["kind"] for it in answer.json()["gaps"]] == ["missing"]


def test_a_series_that_no_twin_has_is_an_error_on_every_route(rig: Rig):
    for path in ("/twins/ann/samples/puls", "/twins/ann/totals/puls", "/ranking/puls"):
        assert rig.refusal(path, "nurse", **DAY) == (404, "SERIES_NOT_FOUND")
    assert rig.refusal("/twins/ann/totals/puls", proof="true", **DAY)[1] == "SERIES_NOT_FOUND"
    assert rig.refusal("/corrections", twin="ann", series="puls")[1] == "SERIES_NOT_FOUND"
    assert rig.refusal("/twins", **{"puls.gt": "5"})[1] == "BAD_FILTER"


def test_a_stream_says_when_it_gives_up_a_segment(rig: Rig, monkeypatch):
    monkeypatch.setattr("twinledger.mirror.reading.series.live._AWAITED_MAX", 0)
    monkeypatch.setattr(NodeCalls, "segment", unavailable)
    with rig.stream("nurse", params={"twin": "bob", "private": "true"}) as stream:
        record(rig, "bob", (T0 - 2, 56.5))
        (gap,) = next(each.data["private"] for each in stream if "private" in each.data)
        warning = next(stream).data
    assert warning["code"] == "SERIES_HAS_GAPS"
    assert warning["fields"] == {"cursor": str(gap["origin"]["height"] - 1)}


@pytest.mark.parametrize(
    ("name", "fault", "kind"),
    [
        ("RECENCY", "(number || 'x')::INT", "ConversionException"),
        ("PrivateSample.__new__", lambda *row: int(str(row)), "ValueError"),
    ],
)
def test_a_fault_is_logged_without_values(rig: Rig, monkeypatch, caplog, name, fault, kind):
    monkeypatch.setattr(f"twinledger.mirror.reading.sql.private.latest.{name}", fault)
    monkeypatch.setattr(caplog.handler, "filters", [hide_error_texts])
    assert rig.refusal("/twins/ann", "nurse") == (500, "INTERNAL")
    log = "".join(map(JsonFormatter("").format, caplog.records))
    assert [it in log for it in ("/twins/ann", kind, "_last_in", "72.5")] == [True] * 3 + [False]
    caplog.clear()


def test_a_lake_that_stands_still_holds_up_only_one_query(rig: Rig, monkeypatch):
    lake, waits = rig.mirror.follower.lake, []
    monkeypatch.setattr(lake, "note", lambda _: None)
    monkeypatch.setattr(lake, "head", lake.head._replace(height=1))
    monkeypatch.setattr("twinledger.mirror.reading.mirror.wait", lambda *it: waits.append(it))
    for _ in range(3):
        rig.get("/twins/ann", "nurse")
    assert len(waits) == 1
