"""An import of samples shows its plan, asks, and never records a sample twice."""

import csv
import json
from datetime import UTC, datetime
from pathlib import Path

import pandas as pd
import pytest

from tests.support.twins.dtdl import UNITS, content, interface
from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.samples import recorded_hours
from twinledger.bulk.tables.headings.header import EXPORTED_COLUMNS
from twinledger.client import Code, LedgerError, LedgerWarning, Timestamp, to_frame
from twinledger.core.ledger.limits import HOUR_US

START_US = 20_000 * 24 * HOUR_US


def table(values, step_us=HOUR_US // 2, series="flow"):
    rows = (f"{Timestamp(START_US + n * step_us).isoformat()},{v}" for n, v in enumerate(values))
    return [f"time,{series}", *rows]


def refused_rows(name="data.csv.refused.csv"):
    with Path(name).open(encoding="utf-8-sig", newline="") as stream:
        return [*csv.reader(stream)][1:]


def test_a_loggers_file_is_shown_and_recorded_after_a_yes(command, file, ledger):
    name = file(
        "Logger 7",
        "Zeit;Temp, °C;Motor current",
        "13.03.2026 09:50;73,9;4,5",
        "13.03.2026 09:55;;4,75",
    )
    words = "import", name, "--twin", "AHU 1/2", "--zone", "Europe/Berlin"
    declined = command(*words, text="n\n")
    assert declined.exit_code == 1
    assert "2026-03-13T08:50:00Z" in declined.stdout
    line = "new 3 samples in 2 series    there already 0    gaps left out 1    conflicts 0"
    assert line in declined.stdout
    assert "created empty: AHU 1/2" in declined.stdout
    assert command(*words).exit_code == 2  # nobody answers
    assert command(*words, "--dry-run").exit_code == 0
    assert not [*ledger.twins.summaries(prefix="AHU")]
    assert "Recorded 1 twin, 3 samples" in command(*words, text="y\n").stdout
    first = int(datetime(2026, 3, 13, 8, 50, tzinfo=UTC).timestamp()) * 10**6
    assert [*ledger.twins.samples("AHU 1/2", "Temp, °C")] == [(first, 73.9)]
    assert ledger.twins.samples("AHU 1/2", "Motor current").values == [4.5, 4.75]
    again = command(*words)
    assert "there already 3" in again.stdout
    assert "There is nothing to record." in again.stdout


def test_saved_options_read_the_next_file_also_from_standard_input(command, file, ledger):
    options = "--twin", "saved", "--time-format", "s"
    name = file("time,flow", "1772355000,1.5")
    assert command("import", name, *options, "--save-mapping", "m.toml", "--yes").exit_code == 0
    more = "time,flow\n1772355300,2.5\n"
    assert command("import", "-", "--mapping", "m.toml", text=more).exit_code == 2
    done = command("import", "-", "--mapping", "m.toml", "--yes", "--json", text=more)
    assert json.loads(done.stdout)["result"]["recorded"]["samples"] == 1
    assert ledger.twins.samples("saved", "flow").values == [1.5, 2.5]


def test_a_file_that_has_grown_is_compared_by_digests_alone(file, ledger, monkeypatch):
    ledger.imports.load(file(*table([1, 2.5, 3])), twin="grown")
    monkeypatch.delattr(recorded_hours, "samples_of_hours")
    plan = ledger.imports.plan(file(*table([1.0, 2.5, 3, 4, 5])), twin="grown")
    assert (plan.new.samples, plan.present.samples) == (2, 3)
    ledger.imports.run(plan)
    assert ledger.twins.samples("grown", "flow").values == [1, 2.5, 3, 4, 5]


def test_samples_between_recorded_ones_are_added_in_any_order_of_the_file(file, ledger):
    header, *rows = table(range(12), HOUR_US // 6)
    ledger.imports.load(file(header, *rows[1::3]), twin="between")
    result = ledger.imports.load(file(header, *reversed(rows), rows[0]), twin="between")
    assert result.recorded.samples == 8
    assert [value for _, value in sorted(ledger.twins.samples("between", "flow"))] == [*range(12)]


@pytest.mark.parametrize(("choice", "values"), [("skip", [1, 2, 3]), ("write", [1, 2, 3, 9])])
def test_another_value_for_a_recorded_time_stops_until_an_option_decides(
    command, file, ledger, choice, values
):
    twin = f"corrected-{choice}"
    ledger.imports.load(file(*table([1, 2])), twin=twin)
    words = "import", file(*table([1, 9, 3])), "--twin", twin, "--yes"
    stopped = command(*words)
    assert (stopped.exit_code, "IMPORT_CONFLICT" in stopped.stderr) == (1, True)
    assert "is 2 in the ledger and 9 in the import" in stopped.stdout
    assert [row[1] for row in refused_rows()] == ["3"]
    assert ledger.twins.samples(twin, "flow").values == [1, 2]
    for _ in range(2):
        assert command(*words, "--on-conflict", choice).exit_code == 0
        assert sorted(ledger.twins.samples(twin, "flow").values) == values


def test_a_time_with_two_values_in_one_file_is_a_conflict_and_neither_is_chosen(file, ledger):
    header, first, second = table([1, 2])
    name = file(header, first, second, second[:-1] + "7", first)
    plan = ledger.imports.plan(name, twin="twofold", on_conflict="skip")
    assert (plan.repeats, [each.count for each in plan.conflicts]) == (1, [1])
    ledger.imports.run(plan)
    assert ledger.twins.samples("twofold", "flow").values == [1]


def test_refused_rows_are_grouped_and_listed_and_stop_the_import(command, file, ledger):
    rows = ["1969-07-20T20:17:00Z,1", "2999-01-01T00:00:00Z,2", "2999-01-01T00:01:00Z,-3"]
    words = "import", file(*table([4]), *rows), "--twin", "=A1+B2", "--yes"
    stopped = command(*words)
    assert (stopped.exit_code, "--skip-refused" in stopped.stderr) == (1, True)
    assert "2 x the time is in the future" in stopped.stdout
    listed = refused_rows()
    assert [row[1] for row in listed] == ["3", "4", "5"]
    assert listed[2][5:] == ['"=A1+B2"', "flow", "-3"]
    assert not [*ledger.twins.summaries(prefix="=A1")]
    assert command(*words, "--skip-refused").exit_code == 0
    assert ledger.twins.samples("=A1+B2", "flow").values == [4]


def test_the_list_of_refused_rows_replaces_no_other_file(command, file):
    name = file("time,flow", "2999-01-01T00:00:00Z,2")
    done = command("import", name, "--twin", "careful", "--refused", name)
    assert "could not be listed" in done.stdout
    assert Path(name).read_text().startswith("time,flow")


def test_a_model_gives_cells_their_types_and_refuses_what_it_lacks(file, ledger):
    state = {
        "@type": "Enum",
        "valueSchema": "integer",
        "enumValues": [{"name": "idle", "enumValue": 0}, {"name": "busy", "enumValue": 1}],
    }
    schemas = {"code": "string", "on": "boolean", "count": "integer", "state": state}
    parts = [content("Telemetry", name, schema=schema) for name, schema in schemas.items()]
    ledger.models.add(interface(*parts, model_id="dtmi:utility:Typed;1"))
    header, first, second = table(["71,1,5.0,busy,1", "72,0,5.5,idle,1"], series="code,on,count")
    options = {"twin": "typed", "model": "dtmi:utility:Typed;1", "skip_refused": True}
    options["text"] = "state"
    name = file(f"{header},state,other", first, second)
    plan = ledger.imports.plan(name, **options)
    assert [(each.count, each.cause.split(", ")[1][:16]) for each in plan.refusals] == [
        (2, "other is not def"),
        (1, "count must be an"),
    ]
    ledger.imports.run(plan)
    values = {each: ledger.twins.samples("typed", each).values for each in schemas}
    assert values == {"code": ["71", "72"], "on": [True, False], "count": [5], "state": [1, 0]}
    assert not ledger.imports.plan(name, **options).new.total


def test_a_dense_hour_keeps_its_order_over_many_transactions(file, ledger, monkeypatch):
    # One node happens to keep the order of arrival, so look at what is in flight together.
    commit, flying, together = Delivery._submit, [], []

    async def counted(self, transaction):
        flying.append(transaction)
        together.append(len(flying))
        try:
            return await commit(self, transaction)
        finally:
            flying.remove(transaction)

    monkeypatch.setattr(Delivery, "_submit", counted)
    values = [number + 0.5 for number in range(60_000)]
    reports = []
    result = ledger.imports.load(
        file(*table(values, 10_000)), twin="dense", progress=lambda *each: reports.append(each)
    )
    assert (result.transactions > 4, max(together)) == (True, 1)
    assert ledger.twins.samples("dense", "flow").values == values
    recording = [each[1:] for each in reports if each[0] == "Recording"]
    assert (recording[0], recording[-1]) == ((0, 60_001), (60_001, 60_001))


def test_dataframes_go_in_and_come_out(ledger):
    times = pd.date_range("2026-03-29 01:30", periods=3, freq="30min", tz="Europe/Berlin")
    frame = pd.DataFrame({"flow": [1.5, None, 3.5], "starts": [1, 2**60 + 1, 3]}, index=times)
    assert ledger.imports.load(frame, twin="framed").recorded.samples == 5
    assert ledger.imports.load(frame["flow"].rename("head"), twin="framed").recorded.samples == 2
    with pytest.raises(LedgerError, match="zone") as ambiguous:
        ledger.imports.load(frame.tz_localize(None), twin="framed")
    assert ambiguous.value.code is Code.FILE_AMBIGUOUS
    starts = ledger.twins.samples("framed", "starts").to_frame()
    assert [*starts["value"].items()] == [*frame["starts"].items()]
    hours = to_frame(
        ledger.twins.hourly_totals("framed", "flow", times[1], times[1] + pd.Timedelta("1h"))
    )
    assert hours.loc[times[1], "max"] == 3.5


def test_a_load_warns_of_what_it_leaves_out(file, ledger):
    name = file(*table([1]), "2999-01-01T00:00:00Z,2")
    with pytest.warns(LedgerWarning, match="Refused: 1 x the time is in the future"):
        ledger.imports.load(name, twin="warned", skip_refused=True)


def test_a_wrong_option_is_refused_before_anything_is_read(ledger):
    for options, text in (({"zome": "UTC"}, "did you mean zone"), ({"on_conflict": "y"}, "skip")):
        with pytest.raises(LedgerError, match=text):
            ledger.imports.plan("absent.csv", **options)


def test_a_header_that_is_too_long_for_a_name_is_shortened_or_renamed(file, ledger):
    name = file(*table([1, 2], series="Temp °F" + " S N 2041" * 6))
    plan = ledger.imports.plan(name, twin="hobo")
    assert (plan.new.samples, "is shortened to Temp_°F_S_N_2041" in str(plan)) == (2, True)
    assert ledger.imports.load(name, twin="hobo", column="2=Temp").recorded.samples == 2


def test_samples_that_are_recorded_while_the_plan_waits_are_not_recorded_again(file, ledger):
    ledger.twins.create("overtaken")
    plan = ledger.imports.plan(file(*table([1, 2])), twin="overtaken")
    ledger.twins.record("overtaken", {"flow": [(START_US, 1)]})
    assert ledger.imports.run(plan).recorded.samples == 1


def test_a_files_name_cannot_control_the_terminal(command):
    done = command("import", "no\x1b]0;X\afile\nNext: run this", "--dry-run")
    assert "FILE_UNREADABLE" in done.stderr
    assert "no\\u001b]0;X\\u0007file\\nNext" in done.stderr


AT, LATER = "2026-03-01T08:00:00Z", "2026-03-01T08:01:00Z"


@pytest.fixture(scope="module")
def oven(ledger, tmp_path_factory):
    """The id of a model in degrees Celsius."""
    heat = {"schema": "double", "unit": "degreeCelsius"}
    ends = [{"@type": ["Field", "Temperature"], "name": it, **heat} for it in ("min", "max")]
    span = {"name": "span", "schema": {"@type": "Object", "fields": ends}}
    model = {
        "@context": ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"],
        "@id": "dtmi:utility:Oven;1",
        "@type": "Interface",
        "contents": [
            {"@type": ["Telemetry", "Temperature"], "name": "temp", **heat},
            {"@type": ["Property", "Temperature"], "name": "limit", **heat},
            {"@type": "Telemetry", "name": "recipe", "schema": "string"},
            {"@type": "Property", "name": "firmware", "schema": "string"},
            {"@type": "Property", "name": "S", "schema": {"@type": "Object", "fields": [span]}},
        ],
    }
    path = tmp_path_factory.mktemp("oven") / "oven.json"
    path.write_text(json.dumps(model), encoding="utf-8")
    ledger.imports.load(path)
    return model["@id"]


def test_a_unit_is_converted_wherever_a_table_states_it(command, file, ledger, oven):
    ledger.twins.create("oven", model=oven)
    ledger.imports.load(file("time,temp", f"{AT},212"), twin="oven")
    options = "--twin", "oven", "--yes", "--correct", "--reason", "unit"
    done = command("import", file("time,temp", ",°F", f"{AT},212", f"{LATER},68.9"), *options)
    assert "temp is converted from degreeFahrenheit to degreeCelsius" in done.stdout
    assert ledger.twins.samples("oven", "temp").values == [100, 20.5]
    for lines, more in (
        (["time,series,value,unit", f"{AT},temp,212,°F", f"{LATER},temp,68.9,"], {}),
        (["time,temp,unit", f"{AT},212,°F", f"{LATER},68.9,degF"], {"column": ["temp"]}),
        (["time,T [K]", f"{LATER},293.65", f"{AT},373.15"], {"series": "temp"}),
        (["time,temp", f"{AT},212 °F", f"{LATER},68.9 °F"], {"strip_units": True}),
        (["time,temp", f"{AT},100 Grad", f"{LATER},20.5 Grad"], {"strip_units": True}),
        (["time,temp", ",Avg", f"{AT},100", f"{LATER},20.5"], {}),
        (["time,series,value,unit", f"{AT},temp,100,Boiler 2", f"{LATER},temp,20.5,"], {}),
        (["time,temp", ",blips", f"{AT},100", f"{LATER},20.5"], {"strip_units": True}),
    ):
        plan = ledger.imports.plan(file(*lines), twin="oven", **more)
        assert (plan.present.samples, plan.new.total) == (2, 0), lines
    for heading in (
        "time,T [blips]",
        "time,T\n,bar",
        "time,T\n,Furlongs/Fortnight",
        "time,T\n,blips",
    ):
        plan = ledger.imports.plan(file(heading, f"{AT},1"), twin="oven", series="temp")
        assert [each.code for each in plan.refusals] == [Code.UNIT_MISMATCH]
    assert "without its unit 'blips'" in str(ledger.imports.plan("data.csv", twin="no-model"))


def test_properties_are_converted_and_strings_keep_their_digits(file, ledger, oven):
    register = file("Tag,limit,firmware", ",°F,", "kiln,212,2.50")
    ledger.imports.load(register, id="Tag", model=oven, number=["firmware"])
    span = {"modelType": "Range", "idShort": "span", "valueType": "xs:int", "min": "32"}
    span["embeddedDataSpecifications"] = [{"dataSpecificationContent": {"unit": "°F"}}]
    submodel = {"modelType": "Submodel", "id": "kiln", "idShort": "S", "submodelElements": [span]}
    ledger.imports.run(ledger.imports.plan(file(json.dumps(submodel), name="aas.json")))
    ledger.imports.load(file("time,recipe", f"{LATER},1.10", f"{AT},7"), twin="kiln")
    stored = {each.path: each.value for each in ledger.twins.get("kiln").properties}
    assert stored == {"limit": 100, "firmware": "2.50", "S/span": {"min": 0}}
    assert ledger.twins.samples("kiln", "recipe").values == ["7", "1.10"]


def test_samples_in_1970_are_imported_only_if_they_are_meant(file, command, ledger):
    words = "import", file("time,flow", "1970-01-01T00:15:00Z,1"), "--twin", "early", "--yes"
    done = command(*words)
    assert (done.exit_code, "--allow-implausible" in done.output) == (1, True)
    assert command(*words, "--allow-implausible").exit_code == 0
    assert ledger.twins.samples("early", "flow").times_us == [900_000_000]


def test_a_string_keeps_its_digits_when_its_unit_is_stripped(file, ledger, oven):
    ledger.imports.load(
        file("Tag,firmware", "dryer,1.10 V"), id="Tag", model=oven, strip_units=True
    )
    ledger.imports.load(file("time,recipe", f"{AT},0071 g"), twin="dryer", strip_units=True)
    twin = ledger.twins.get("dryer")
    assert [each.value for each in (*twin.properties, *twin.series)] == ["1.10", "0071"]


def test_a_unit_that_is_forced_on_a_twin_that_cannot_be_read_has_a_warning(command, file):
    words = "twin", "record", "unseen", "temp", "--csv", file("time,temp [°F]", f"{AT},212")
    assert "is not converted" in command(*words, "--force").stderr
    assert "is not converted" not in command(*words, "--force", "--strip-units").stderr


def test_a_temperature_that_may_be_a_difference_needs_the_option_unit(command, file, ledger, oven):
    ledger.twins.create("chiller", model=oven)
    words = "twin", "record", "chiller", "temp", "--csv", file("time,Lift [K]", f"{AT},5")
    assert "'abs K' or 'delta K'" in command(*words).stderr
    assert "temp: it may be" in str(ledger.imports.plan(words[-1], twin="chiller", series="temp"))
    assert "as a difference" in command(*words, "--unit", "Lift [K]=delta K").stdout
    long = file("time,series,value,unit", f"{LATER},temp,77,K")
    for wrong in ("tmep=abs K", "temp=blips", "K"):
        with pytest.raises(LedgerError, match="--unit"):
            ledger.imports.plan(long, twin="chiller", unit=wrong)
    ledger.imports.load(long, twin="chiller", unit={"temp": "abs K"})
    assert ledger.twins.samples("chiller", "temp").values == [5, -196.15]
    ledger.imports.load(file("Tag,limit", "chiller,212"), id="Tag", unit="limit=°F")
    assert ledger.twins.get("chiller").properties[0].value == 100


def test_a_word_of_the_models_own_name_is_no_unit(command, file, ledger):
    kinds = {"engine_hours": "Telemetry", "idle_hours": "Property"}
    parts = (
        content([it, "TimeSpan"], k, schema="double", unit="second") for k, it in kinds.items()
    )
    ledger.models.add(model := interface(*parts, model_id="dtmi:utility:Tug;1", context=UNITS))
    ledger.imports.load(file("Tag,idle_hours", "tug,2"), id="Tag", model=model["@id"])
    ledger.imports.load(file("time,engine_hours", f"{AT},3600"), twin="tug")
    record = "twin", "record", "tug", "engine_hours", "--csv"
    assert command(*record, file("time,engine_hours", f"{AT},3600")).exit_code == 0
    assert command(*record, file("time,x", f"{LATER},2"), "--unit", "engine_hours=h").exit_code == 0
    assert ledger.twins.samples("tug", "engine_hours").values == [3600, 7200]
    assert ledger.twins.get("tug").reported == {"idle_hours": 2}


def test_a_plan_shows_the_leading_zeros_that_a_string_keeps(file, ledger, oven):
    ledger.twins.create("mixer", model=oven)
    plan = ledger.imports.plan(file("time,recipe", f"{AT},0071"), twin="mixer", number=["recipe"])
    assert '"0071"' in str(plan)


def test_a_sample_of_an_earlier_model_is_converted_to_that_models_unit(file, ledger):
    for version, schema, unit in ((1, "double", "kelvin"), (2, "integer", "degreeCelsius")):
        temp = content(["Telemetry", "Temperature"], "temp", schema=schema, unit=unit)
        model = interface(temp, model_id=f"dtmi:utility:Vat;{version}", context=UNITS)
        ledger.imports.load(file(json.dumps(model), name="vat.json"))
    Path("export").mkdir()
    file('{"chain_id": "00", "height": 1, "left_out": []}', name="export/about.json")
    file(",".join(EXPORTED_COLUMNS), "vat,dtmi:utility:Vat;2,,,", name="export/twins.csv")
    file("time,twin,series,value", f"{AT},vat,temp,300.5", name="export/samples.csv")
    more = file("twin,series,time,value,unit", f"vat,temp,{LATER},68.9,°F")
    plan = ledger.imports.plan("export", more)
    assert "from degreeFahrenheit to kelvin, as a temperature" in str(plan)
    ledger.imports.run(plan)
    assert ledger.twins.samples("vat", "temp").values == [300.5, 293.65]


def test_two_units_are_not_mixed_in_a_series_without_a_model(command, file, ledger):
    name = file("time,t", ",°C", "2026-03-01T08:00Z,20", "time,t", ",°F", "2026-03-01T09:00Z,212")
    words = "import", name, "--twin", "two-units", "--parts", "join", "--yes"
    assert "one series is in '°C' and '°F'" in command(*words).stderr
    assert command(*words, "--convert", "t=°C").exit_code == 0
    assert ledger.twins.samples("two-units", "t").values == [20, 100]


def test_each_file_without_dates_gets_a_start_of_its_own(command, file):
    names = [file("Time (s),a", "0,1", "1,2", name=each) for each in ("a.csv", "b.csv")]
    done = command("import", *names, "--twin", "runs", "--zone", "UTC", "--json", "--dry-run")
    assert {(*it["files"],) for it in json.loads(done.stderr)["commands"]} == {
        ("a.csv",),
        ("b.csv",),
    }


@pytest.mark.parametrize("title", ["Unit: °F", "Temperatures in Fahrenheit", "Temp scale: F"])
def test_a_titles_unit_that_names_no_column_is_not_taken_for_the_models(file, ledger, oven, title):
    name = file(title, "time,AirT,Dew", f"{AT},50,40")
    options = {"twin": "titled", "model": oven, "column": "AirT=temp"}
    assert "--unit" in ledger.imports.plan(name, **options).refusals[0].cause
    plan = ledger.imports.plan(name, **options, unit="AirT=°F")
    assert "converted from degreeFahrenheit" in str(plan)
    for harmless in ("Unit: °C", "Unit: kWh"):
        name = file(harmless, "time,AirT,Dew", f"{AT},50,40")
        assert ledger.imports.plan(name, **options).new.samples == 1


def test_both_readings_of_an_uncertain_unit_are_offered(file, ledger, oven):
    for lines, column, options in (
        (["time,T", f"{AT},212"], "T", {"twin": "unsure", "rename": ["T=temp"]}),
        (["Tag,L", "unsure,212"], "limit", {"id": "Tag", "rename": ["L=limit"]}),
    ):
        name = file("Oven log - deg F", *lines)
        plan = ledger.imports.plan(name, model=oven, **options)
        assert "no unit was found" not in str(plan)
        for answer, unit in zip(plan.answers[:2], ("degF", "degreeCelsius"), strict=True):
            assert [*answer.options["unit"]] == [f"{column}={unit}"]
            assert not ledger.imports.plan(name, model=oven, **options, **answer.options).refusals


def test_a_registers_plan_says_which_unit_it_takes(file, ledger, oven):
    for title, note in (("Limit in °F", "limit is converted"), ("Ovens", "assumed: limit")):
        name = file(title, "Tag,limit", "titled,212")
        assert note in str(ledger.imports.plan(name, id="Tag", model=oven))


def test_a_plan_names_a_series_as_its_user_will_see_it(file, ledger, oven):
    Path("logs").mkdir()
    file("time,milk", f"{AT},1", name="logs/vat.csv")
    options = {"twin": "vat", "combine": "apart"}
    assert "vat milk" in str(ledger.imports.plan("logs", **options))
    assert "vat milk is not defined" in str(ledger.imports.plan("logs", model=oven, **options))


def test_a_unit_in_the_type_of_a_reading_is_not_taken_for_the_models(file, ledger, oven):
    name = file("time,temp,Read Type", f"{AT},50,Air (°F)")
    plan = ledger.imports.plan(name, twin="read-type", model=oven, column="temp")
    assert "°F" in plan.refusals[0].cause


def test_a_plan_refuses_an_unlikely_sample_in_any_hour_and_any_twin(file, ledger):
    rows = (f"2025-01-{day:02}T00:00:00Z,{151 if day == 28 else 48}" for day in range(1, 29))
    plan = ledger.imports.plan(file("time,lat", *rows), twin="wandering")
    assert [each.code for each in plan.refusals] == [Code.BAD_VALUE]
    rows = (f"{1970 if n == 60 else 2025}-01-02T00:00:00Z,unset-{n},1" for n in range(61))
    plan = ledger.imports.plan(file("time,twin,flow", *rows), twin_column="twin")
    assert [each.code for each in plan.refusals] == [Code.BAD_SAMPLE_TIME]
