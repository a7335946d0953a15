"""Corrected samples over REST, with their proofs, on a node that executes protocol 2."""

import asyncio
import csv
import io
from collections.abc import Iterator

import jsonschema_rs
import pytest

from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.rig import DAY_US, HOUR_US, Rig, proof_of, restricted, rig_in
from twinledger.client import Identity, Profile, Samples, Timestamp, connect
from twinledger.client import operations as op
from twinledger.devnet.upgrading import vote_for_newest

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.system.warning.LedgerWarning")

HOUR = {"from": "2025-01-01T00:00Z", "to": "2025-01-01T01:00Z"}
REASON = "=1+1 <b>slip</b>"
TIMES_US = [DAY_US + each * HOUR_US // 4 for each in range(3)]
SOH = "/twins/pack/samples/soh"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    """Version 2 recorded 87 and 58, 3 an earlier 9, 4 corrected 58 to 85, and 5 withdrew the 9."""
    folder = tmp_path_factory.mktemp("corrections")
    with rig_in(folder, f"sqlite:///{folder}/mirror.sqlite") as rig:

        async def vote() -> None:
            admin = Identity(rig.node.admin.identity, rig.node.key)
            async with connect(profile=Profile.of_genesis(rig.node.genesis), identity=admin) as it:
                await vote_for_newest([it])

        asyncio.run(vote())
        rule = definition('when telemetry.soh < 70 then create "Claim" related by about', "claim")
        rig.write(*adopted(rule), op.create_twin("pack", model=MODEL))
        rig.write(op.record("pack", {"soh": [(TIMES_US[1], 87.0), (TIMES_US[2], 58.0)]}))
        rig.write(op.record("pack", {"soh": [(TIMES_US[0], 9.0)]}))
        rig.ledger.twins.correct("pack", "soh", Timestamp(TIMES_US[2]), 85.0, reason=REASON)
        last = rig.ledger.twins.withdraw("pack", "soh", Timestamp(TIMES_US[0]), reason="unplugged")
        rig.wait_for(last.receipts[-1].height)
        yield rig


def table(rig: Rig, path: str, **parameters: str) -> list[dict[str, str]]:
    answer = rig.request(path, params={"format": "csv", **parameters})
    assert answer.status_code == 200, answer.text
    return list(csv.DictReader(io.StringIO(answer.text)))


def test_corrected_totals_values_and_updates_have_proofs(site: Rig):
    totals = proof_of(site, "/twins/pack/totals/soh", **HOUR)["facts"]["totals"]
    assert (totals["count"], totals["sum"], totals["corrections"]) == (2, 172.0, 2)
    assert site.get("/twins/pack/values/soh", proof="true")["corrected_version"] == 4
    site.write(op.record("pack", {"soh": [(DAY_US + HOUR_US, 84.0)]}))
    earlier = site.get("/twins/pack/values/soh", proof="true", time="2025-01-01T00:45Z")
    assert earlier["value"] == 85.0
    for version in (4, 5):
        proof_of(site, f"/twins/pack/history/{version}")
    with site.tampered("corrections", "reason", "another", "version = 5"):
        assert site.refusal("/twins/pack/history/5", proof="true")[1] == "PROOF_DIFFERS"
    with site.tampered("totals", "corrections", 0, f"period = 'hour' AND from_us = {DAY_US}"):
        assert site.refusal("/twins/pack/totals/soh", proof="true", **HOUR)[1] == "PROOF_DIFFERS"


def test_a_live_stream_has_the_corrections(site: Rig):
    with site.stream(params={"twin": "pack", "after": 0}) as stream:
        updates = (each for event in stream for each in event.data.get("updates", ()))
        correction = next(each for each in updates if each["version"] == 4)
    assert correction["operation"]["reason"] == REASON


def test_files_count_the_corrections_and_keep_a_reason_as_text(site: Rig):
    (ranked,), (bucket,) = table(site, "/ranking/soh", **HOUR), table(site, SOH, every="1h", **HOUR)
    assert [(each["min"], each["corrections"]) for each in (ranked, bucket)] == [("85.0", "2")] * 2
    assert [
        (x["old"], x["new"], x["reason"]) for x in table(site, "/corrections", twin="pack")
    ] == [
        ("9.0", "", "unplugged"),
        ("58.0", "85.0", f"'{REASON}"),
    ]
    assert site.request("/corrections?format=parquet").content.endswith(b"PAR1")
    assert "2 corrections" in site.get(SOH, **HOUR)["warnings"][0]
    assert site.refusal("/corrections", series="\0")[0] == 400


def test_lists_of_corrections_and_flagged_firings_are_as_described_and_follow_rights(site: Rig):
    site.write(*restricted("pack", site.admit("guest"), "reported"))
    document = site.get("/openapi.json")
    for path, query, count in (("/corrections", {}, 2), ("/firings", {"corrected": "true"}, 1)):
        route = document["paths"][f"/api/v1{path}"]
        schema = route["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        answer = site.get(path, **query)
        jsonschema_rs.validate(schema | {"components": document["components"]}, answer)
        assert (len(answer["items"]), site.get(path, "guest", **query)["items"]) == (count, [])


def test_an_hour_in_the_order_of_recording_lets_a_pruned_hour_be_corrected(site: Rig):
    site.write(op.create_twin("meter"))
    for time_us in reversed(TIMES_US):
        site.write(op.record("meter", {"kwh": [(time_us, time_us % 7 + 0.5)]}))
    path = "/twins/meter/samples/kwh"
    hour = site.get(path, order="recorded", **HOUR)["items"]
    assert [each["time_us"] for each in hour] == TIMES_US[::-1]
    copy = Samples([Timestamp(each["time_us"]) for each in hour], [each["value"] for each in hour])
    time = Timestamp(TIMES_US[1])
    done = site.ledger.twins.correct("meter", "kwh", time, 9.5, reason="slip", samples=copy)
    site.wait_for(done.receipts[-1].height)
    second = table(site, path, order="recorded", **HOUR)[1]
    assert second == {"time": "2025-01-01T00:15:00.000000Z", "value": "9.5"}
    assert site.refusal(path, order="recorded") == (400, "BAD_REQUEST")
    with site.tampered("sample_rows", "type", "withdrawn", "number = 9.5"):
        assert site.refusal(path, order="recorded", **HOUR)[1] == "PRUNED"
