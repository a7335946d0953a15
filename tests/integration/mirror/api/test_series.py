"""Time zones and added columns in the routes for series."""

import pytest

from tests.support.mirror.rig import DAY_US, HOUR_US, Rig
from twinledger.client import operations as op

SAMPLES, TOTALS = "/twins/z-meter/samples/kwh", "/twins/z-meter/totals/kwh"
SPRING = "from=2025-03-29&to=2025-03-31"


@pytest.fixture(scope="module", autouse=True)
def meter(rig: Rig) -> None:
    """1 kWh in each hour of 28 to 31 March."""
    hours = [(DAY_US + (86 * 24 + hour) * HOUR_US, 1.0) for hour in range(96)]
    if rig.request("/twins/z-meter").status_code == 404:
        rig.write(
            op.create_twin("z-meter", model="ZMeter"),
            op.create_twin("z-office", model="ZOffice", set={"tz": "CET", "desks": 3}),
            op.record("z-meter", {"kwh": hours}),
            op.create_twin("z-scrap", model="ZScrap", set={"mass": 3}),
            op.retire_twin("z-scrap"),
        )


@pytest.mark.parametrize(("tz", "sums"), [("Europe/Berlin", [24, 23]), ("Asia/Kolkata", [24, 24])])
def test_dates_and_days_are_those_of_the_zone(rig: Rig, tz: str, sums: list[int]):
    for route in (SAMPLES, TOTALS):
        answer = rig.get(f"{route}?{SPRING}", every="1d", tz=tz)
        assert [each["sum"] for each in answer["buckets"]] == sums
    assert rig.get(f"/ranking/kwh?{SPRING}", model="ZMeter", tz=tz)["twins"][0]["sum"] == sum(sums)


def test_a_date_or_a_time_without_a_zone_is_refused_with_what_settles_it(rig: Rig):
    for path, advice in {
        f"{SAMPLES}?{SPRING}": "tz=UTC",
        f"{TOTALS}?from=2025-03-29T08:00": "tz=UTC",
        f"/ranking/kwh?{SPRING}": "tz=UTC",
        "/twins/z-meter?at=2025-03-29": "2025-03-29T00:00Z",
        "/twins?due.lt=2025-03-29T08:00": "2025-03-29T08:00:00Z",
    }.items():
        answer = rig.request(path)
        assert (answer.status_code, advice in answer.text) == (400, True), path


@pytest.mark.parametrize(
    ("every", "offset"),
    [("1d", "Z"), ("1d", "+02:00"), ("1mo", "Z"), ("1w", "Z"), ("6h", "Z"), ("1h", "+05:30")],
)
def test_buckets_that_depend_on_the_zone_are_refused_without_it(rig: Rig, every: str, offset: str):
    query = {"from": f"2025-03-29T00:00{offset}", "to": f"2025-03-31T00:00{offset}", "every": every}
    for route in (SAMPLES,) if offset == "+05:30" else (SAMPLES, TOTALS):
        answer = rig.request(route, params=query)
        assert (answer.status_code, "tz=Europe/Berlin" in answer.text) == (400, True)
        buckets = rig.get(route, tz="UTC", **query)["buckets"]
        assert sum(bucket["sum"] for bucket in buckets) == 48


@pytest.mark.parametrize(("every", "offset"), [("1h", "Z"), ("1h", "+02:00"), ("30m", "+05:30")])
def test_hours_and_their_fractions_need_no_zone(rig: Rig, every: str, offset: str):
    query = {"from": f"2025-03-29T00:00{offset}", "to": f"2025-03-30T00:00{offset}", "every": every}
    answer = rig.get(SAMPLES, **query)
    assert ([bucket["sum"] for bucket in answer["buckets"]], answer["warnings"]) == ([1] * 24, [])


def test_a_question_that_has_no_right_answer_is_refused(rig: Rig):
    for path in (
        f"{SAMPLES}?tz=Berlin",
        f"{SAMPLES}?tz=Europe/Berlin&from=2025-03-30T02:30",
        f"{SAMPLES}?every=1d",
        f"{SAMPLES}?increase=true",
        f"{SAMPLES}?every=1h&counter_kind=resets",
        f"{SAMPLES}?every=1h&increase=true&counter_kind=daily",
        "/ranking/kwh?by=sum&counter_kind=resets",
        f"{SAMPLES}?from=20250329",
        f"{SAMPLES}?to=2026",
        f"{SAMPLES}?every=1h&to_unit=bushel",
        f"{TOTALS}?{SPRING}&tz=Asia/Kolkata&proof=true",
        f"{TOTALS}?{SPRING}&tz=UTC&every=1d&proof=true",
        f"{TOTALS}?from=2025-03-29&to=2025-03-29&tz=Asia/Kolkata",
    ):
        assert rig.refusal(path) == (400, "BAD_REQUEST"), path


def test_a_file_gains_only_the_columns_that_are_asked_for(rig: Rig):
    for path, ending in {
        f"{SAMPLES}?": "version,authors",
        f"{SAMPLES}?all_columns=true": "late,out_of_order,repeated,unit,corrected_version",
        f"{SAMPLES}?every=1h": "sum,mean",
        f"{SAMPLES}?every=1d&all_columns=true&increase=true&tz=UTC": "unit,increase,local_time",
        "/twins?model=ZMeter&columns=kwh&all_columns=true": "retired,kwh,kwh:unit",
        "/ranking/kwh?model=ZMeter": "mean,authors",
        "/ranking/kwh?model=ZMeter&all_columns=true&by=increase": "authors,retired,increase",
    }.items():
        header = rig.request(f"{path}&format=csv").text.splitlines()[0]
        assert header.replace('"', "").endswith(ending)


def test_a_property_called_tz_still_filters_a_ranking(rig: Rig):
    answers = [rig.get("/ranking/desks", model="ZOffice", tz=tz) for tz in ("CET", "UTC")]
    assert [each["total"] for each in answers] == [1, 0]
    assert "as a filter" in answers[0]["warnings"][0]


def test_the_next_page_of_a_period_that_ends_now_is_of_the_same_period(rig: Rig):
    first = rig.get(SAMPLES, to="now", limit=90)
    assert len(rig.request(first["next"]).json()["items"]) == 6


def test_a_ranking_without_the_column_retired_names_the_retired(rig: Rig):
    answer = rig.request("/ranking/mass?model=ZScrap&format=csv")
    assert "z-scrap" in answer.headers["Twinledger-Warnings"]


def test_a_file_says_which_twins_its_ranking_lacks(rig: Rig):
    rig.write(op.create_twin("z-bolt", model="ZBolt", set={"mass": 1}))
    warnings = rig.request("/ranking/mass?limit=1&format=csv").headers["Twinledger-Warnings"]
    assert "These are the first 1 of" in warnings
    assert "since their kind has no mass" in warnings


@pytest.mark.parametrize(("kind", "increase"), [("resets", 500), ("never_resets", 0)])
def test_both_routes_take_the_kind_of_counter(rig: Rig, kind: str, increase: int):
    twin, readings = f"z-{kind}", [(DAY_US + n, each) for n, each in enumerate((500, 0, 500))]
    rig.write(op.create_twin(twin, model="ZScale"), op.record(twin, {"batch": readings}))
    path = f"/twins/{twin}/samples/batch?every=1y&tz=UTC&increase=true"
    chart = rig.get(path, counter_kind=kind)
    assert sum(each["increase"] for each in chart["buckets"]) == increase
    ranking = rig.get(f"/ranking/batch?by=increase&id={twin}&counter_kind={kind}")
    assert ranking["twins"][0]["increase"] == increase


def test_a_period_can_be_cut_and_grouped_by_who_had_the_twins(rig: Rig):
    ranking = f"/ranking/kwh?{SPRING}&tz=UTC&model=ZMeter"
    (member,) = rig.get(ranking, group_by="custodian")["members"]
    assert (member["member"], member["sum"], member["max_twin"]) == ("utility", 48, "z-meter")
    assert rig.request(f"{ranking}&twin:group_by=owner&format=csv").text.startswith('"member"')
    assert rig.refusal(ranking, held_by="nobody") == (400, "BAD_FILTER")
    assert rig.get(f"{TOTALS}?{SPRING}&tz=UTC", owned_by="utility")["totals"]["sum"] == 48
    assert rig.refusal(ranking, group_by="model") == (400, "BAD_REQUEST")
    assert rig.refusal(f"{TOTALS}?{SPRING}&tz=UTC", held_by="utility", proof="true")[0] == 400
    (leg,) = rig.get("/twins/z-meter/custody")["items"]
    assert (leg["member"], leg["from_us"], leg["to_us"]) == ("utility", None, None)
    assert rig.get("/twins", model="ZMeter", custodian="utility")["items"][0]["custodian"]
