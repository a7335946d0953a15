"""The SDK and the REST interface take a plant's own names, and answer with both forms."""

import pytest

from tests.support.mirror.rig import DAY_US, Rig
from twinledger.client import LedgerError
from twinledger.client import operations as op

AHU, AHU_ID = "AHU 1/2", "AHU_.201_.2F2"


@pytest.fixture(scope="module", autouse=True)
def plant(rig: Rig) -> None:
    rig.write(
        op.create_twin(AHU, set={"Motor current": 4.5, "room": {"Raum Nr": 7}}),
        op.create_twin("AHU 3/1"),
        op.from_json({"operation": "create", "twin": "=Kühler+M1", "set": {"Motor current": 9}}),
        op.relate(AHU, "kühlt mit", "=Kühler+M1"),
        op.record(AHU, {"Flow [l/s]": [(DAY_US, 1.5)]}),
    )


def test_the_sdk_reads_by_own_names(rig: Rig):
    twins = rig.ledger.twins
    twin = twins.get(AHU)
    assert (twin.id, twin.name, twin.reported["Motor current"]) == (AHU_ID, AHU, 4.5)
    assert ("Motor current" in twin.reported, twin.reported.get("no such ")) == (True, None)
    assert [x.name for x in twins.summaries(prefix="AHU ")] == [AHU, "AHU 3/1"]
    assert twins.trace(AHU, names=["kühlt mit"]).twins[1].name == "=Kühler+M1"
    *_, recorded = twins.history(AHU)
    assert list(recorded.samples["Flow [l/s]"]) == [(DAY_US, 1.5)]


def test_two_spellings_of_one_path_are_refused():
    with pytest.raises(LedgerError, match="two keys"):
        op.update_twin(AHU, set={"a b": 1, "a_.20b": 2})


def test_a_route_takes_a_slash_in_a_name_and_its_proof_has_both_forms(rig: Rig):
    twin = rig.get("/twins/AHU%201%2F2", proof="true")
    assert (twin["id"], twin["name"]) == (AHU_ID, AHU)
    assert twin["names"]["Motor_.20current"] == "Motor current"
    assert f'"{AHU}" [{AHU_ID}]' in twin["proof"]["summary"][0]
    assert rig.get("/twins/AHU%201%2F2/values/room/Raum Nr")["value"] == 7


def test_a_search_sees_names_and_only_id_sees_their_escapes(rig: Rig):
    def names(**filters: object) -> list[str]:
        return [each["name"] for each in rig.get("/twins", **filters)["items"]]

    assert names(**{"id:name": ["AHU", "2"]}) == [AHU]
    assert names(id=["AHU", "201"]) == names(id="U 1") == [AHU]
    assert names(id="KÜHL") == names(**{"Motor current.gt": 5}) == ["=Kühler+M1"]
    for foreign in ("flow[gt]", "filter[flow]"):
        assert rig.refusal("/twins", **{foreign: 5}) == (400, "BAD_FILTER")


def test_a_name_stays_text_in_a_spreadsheet(rig: Rig):
    answer = rig.request("/twins?id=kühler&columns=id:name&format=csv")
    assert answer.text.splitlines()[1].endswith(',"\'=Kühler+M1"')
