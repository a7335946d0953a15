"""Sources that gain a sensor between two imports, and parts that several tables count."""

import io
import json
import re
import shlex
import warnings
from pathlib import Path
from uuid import uuid4

import pytest
import xlsxwriter

from tests.support.ledger.refusals import refused
from twinledger.client import LedgerWarning
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.escapes import path_name


def log(*rows, header="time,Temp", first=0):
    return [header, *(f"2026-03-01T08:{i:02}Z,{it}" for i, it in enumerate(rows, first))]


def named(sensor, *values):
    return log(*(f"{sensor},{it}" for it in values), header="time,sensor,Temp")


OLD, GROWN, OTHER = log(1, 2), log(1, 2, 3), log(7, 8, 9)
APART, SHEETS = {"combine": "apart"}, {"combine": "apart", "sheet": "*"}


def write(folder, **files):
    """Writes a CSV file for each list of lines, and a workbook for each dict of such lists."""
    for name, content in files.items():
        if isinstance(content, list):
            Path(folder, f"{name}.csv").write_text("\n".join(content) + "\n")
            continue
        with xlsxwriter.Workbook(Path(folder, f"{name}.xlsx")) as book:
            for title, lines in content.items():
                sheet = book.add_worksheet(title)
                for row, line in enumerate(lines):
                    sheet.write_row(
                        row, 0, [int(it) if it.isdecimal() else it for it in line.split(",")]
                    )


class Site:
    def __init__(self, ledger, folder):
        self.ledger, self.folder, self.twin = ledger, folder, uuid4().hex

    def plan(self, options, **files):
        write(self.folder, **files)
        # Other tests on this ledger have the same names in private.
        options = {"create_missing": True, "public": True, **options}
        return self.ledger.imports.plan(self.folder, twin=self.twin, **options)

    def run(self, options, **files):
        self.ledger.imports.run(self.plan(options, **files))
        twins = self.ledger.twins
        paths = [it.name for it in twins.get(self.twin).series]
        return {path_name(it): [*twins.samples(self.twin, it).values] for it in paths}


@pytest.fixture
def site(ledger, tmp_path):
    return Site(ledger, tmp_path)


@pytest.mark.parametrize(
    ("first", "before", "then", "after", "names"),
    [
        ({}, {"a": OLD}, APART, {"a": GROWN, "a b": OTHER}, ("Temp", "a b Temp")),
        ({}, {"s=a": OLD}, APART, {"s=a": GROWN, "s=b": OTHER}, ("Temp", "s=b Temp")),
        (
            APART,
            {"a": {"Raw": OLD}},
            SHEETS,
            {"a": {"Raw": GROWN, "B": OTHER}},
            ("a Temp", "a B Temp"),
        ),
        (
            {},
            {"a": named("x", 1, 2)},
            {"group_by": "sensor"},
            {"a": named("x", 1, 2, 3) + named("y", 7, 8, 9)[1:]},
            ("Temp", "y/Temp"),
        ),
        (
            {},
            {"a": ["Hall", *OLD]},
            {"parts": "apart"},
            {"a": ["Hall", *GROWN, "Roof", *OTHER]},
            ("Temp", "Roof/Temp"),
        ),
        (
            SHEETS,
            {"a": {"Raw": OLD, "B": OTHER}},
            APART | {"sheet": "Raw"},
            {"a": {"Raw": GROWN, "B": OTHER}},
            ("a Raw Temp", "a B Temp"),
        ),
    ],
)
def test_a_sensor_keeps_its_series_when_a_second_one_appears(
    site, first, before, then, after, names
):
    site.run(first, **before)
    plan = site.plan(then, **after)
    assert [it.count for it in plan.refusals] == [3]
    kept = plan.answers[0].added_to(then)
    assert site.run(kept) == dict(zip(names, ([1, 2, 3], [7, 8, 9]), strict=True))
    assert site.plan(kept).new.samples == 0
    assert site.plan(then).refusals


def test_samples_are_recorded_again_on_request_and_then_without_a_question(site):
    site.run({}, a=OLD)
    again = site.plan(APART, b=OTHER).answers[1].added_to(APART)
    assert site.run(again) == {"Temp": [1, 2], "a Temp": [1, 2], "b Temp": [7, 8, 9]}
    assert site.run(APART, a=GROWN)["a Temp"] == [1, 2, 3]


def test_an_alarm_that_two_sensors_lack_does_not_make_them_one(site):
    header = "time,Temp,Alarm"
    site.run({}, a=log("1,0", "2,0", header=header))
    plan = site.plan(APART, b=log("7,0", "8,0", header=header), c=log(0, 0, header="time,Alarm"))
    assert plan.answers[0].options == {"rename": ("a *=*",)}
    assert not any(site.plan(it.added_to(APART)).refusals for it in plan.answers[:2])


def test_no_answer_guesses_which_of_two_equal_sensors_was_recorded(site):
    site.run({}, a=OLD)
    assert [it.options for it in site.plan(APART, b=OLD).answers] == [
        {"rename": ("a *=a *", "b *=b *")}
    ]


def test_renames_never_join_sensors_and_an_unused_one_is_named(site):
    with refused(Code.BAD_REQUEST, "would mix 'a *' and 'b *' in the series 'Temp'"):
        site.plan(APART | {"rename": ["a *=*", "b *=*"]}, a=OLD, b=OTHER)
    assert "no series to rename that are called 'c *'" in str(
        site.plan(APART | {"rename": "c *=*"})
    )


def test_a_column_with_a_star_is_renamed_like_any_other(site):
    assert site.run({"rename": "u*=v*"}, a=log("1,2", header="time,u*,ux")) == {
        "v*": [1],
        "ux": [2],
    }


@pytest.mark.parametrize("way", ["files", "folder", "sheets", "streams"])
@pytest.mark.parametrize(
    ("lines", "options"),
    [
        (["Part,Qty", "Nut,8"], {"id": "Part"}),
        (["source,name,target,Qty", "Pump,has,Nut,8"], {"create_missing": True, "column": "Qty"}),
    ],
)
def test_a_part_in_two_tables_counts_once_only_on_request(ledger, tmp_path, way, lines, options):
    write(
        tmp_path,
        **({"a": {"A": lines, "B": lines}} if way == "sheets" else {"a": lines, "b": lines}),
    )

    def plan(**more):
        paths = sorted(tmp_path.iterdir())
        streams = [io.BytesIO(it.read_bytes()) for it in paths]
        sources = {"folder": [tmp_path], "streams": streams}.get(way, paths)
        return ledger.imports.plan(*sources, sheet="*", **options, **more)

    with refused(Code.FILE_AMBIGUOUS, "--sum none"):
        plan()
    with refused(Code.BAD_REQUEST, "put the rows into one table"):
        plan(sum="Qty")
    assert "1 merged" in str(plan(sum="none"))


def test_a_file_that_is_named_twice_counts_once(ledger, file):
    name = file("Part,Qty", "Nut,8")
    assert ledger.imports.plan(name, Path(name).resolve(), id="Part", sum="Qty").new.twins == 1


def test_different_quantities_in_two_files_are_a_conflict_that_no_sum_settles(ledger, file):
    plan = ledger.imports.plan(
        file("Part,Qty", "Nut,8"), file("Part,Qty", "Nut,4", name="b.csv"), id="Part"
    )
    assert [[*it.options] for it in plan.answers] == [["on_conflict"]] * 2


def test_yearly_files_continue_one_series_and_none_is_forgotten(site):
    site.run({}, **{"a-2025": [it.replace("2026", "2025") for it in OLD], "a-2026": GROWN})
    assert site.plan(APART | {"rename": "a-2025 *=*"}, b=OTHER).refusals
    kept = site.plan(APART).answers[0].added_to(APART)
    assert site.run(kept) == {"Temp": [1, 2, 1, 2, 3], "b Temp": [7, 8, 9]}


@pytest.mark.parametrize(("column", "second"), [("Temp", "ash/Temp"), ("value", "ash")])
def test_a_sensor_that_comes_alone_stays_out_of_the_series_of_another(site, column, second):
    header = f"time,Sensor ID,RH,{column}"
    first = log("oak,50.5,1", "oak,50.5,2", header=header)
    site.run({}, a=first)
    kept = site.plan({}, a=first + log("ash,60.5,7", "ash,60.5,8")[1:]).answers[0].options
    site.run(kept)
    assert site.plan({}, a=log("ash,60.5,9", "ash,60.5,9", header=header, first=5)).refusals
    assert [*map(site.run(kept).get, (column, second))] == [[1, 2], [7, 8, 9, 9]]
    assert site.run(kept, a=log("oak,50.5,3", "oak,50.5,4", header=header, first=5))[column] == [
        1,
        2,
        3,
        4,
    ]


def test_a_file_of_a_folder_keeps_its_series_when_it_is_imported_alone(site):
    site.run(APART, a=OLD, b=OTHER)
    write(site.folder, a=GROWN)
    site.folder /= "a.csv"
    assert site.run(site.plan({}).answers[0].options) == {"a Temp": [1, 2, 3], "b Temp": [7, 8, 9]}


def test_a_switch_is_recognized_although_the_file_changed_some_of_its_values(site):
    site.run({}, a=log(*[0, 1] * 20))
    plan = site.plan(APART, a=log(1, 0, *[0, 1] * 19), b=log(*[0] * 40))
    assert plan.answers[0].options == {"rename": ("a *=*",)}


def test_a_constant_alone_does_not_show_which_sensor_was_recorded(site):
    site.run({}, a=log(0, 0))
    plan = site.plan(APART, a=log(0, first=9), door=log(0, 0))
    assert plan.answers[0].options == {"rename": ("door *=door *",)}


@pytest.mark.parametrize("rows", [["Nut,4", "Nut,4"], ["Pin,4", "Pin,4", "Nut,8"]])
def test_a_shared_part_is_named_beside_the_repeats_within_a_table(ledger, file, rows):
    names = file("Part,Qty", *rows), file("Part,Qty", "Nut,8", name="b.csv")
    with refused(Code.FILE_AMBIGUOUS, "counts 'Nut' too") as raised:
        ledger.imports.plan(*names, id="Part")
    assert "repeats line 2" in raised.value.detail


def test_a_day_in_each_row_keeps_its_series_when_a_second_building_appears(site):
    rows = [
        "Date,Wing," + ",".join(f"{it:02}:00" for it in range(24)),
        "2026-03-01,east," + ",".join(map(str, range(24))),
        "2026-03-01,west" + ",7" * 24,
    ]
    first = site.run(options := {"zone": "UTC"}, a=rows[:2])
    kept = site.plan(options, a=rows).answers[0].added_to(options)
    assert site.run(kept) == first | {"west": [7] * 24}


@pytest.mark.parametrize("is_loose", [False, True])
@pytest.mark.parametrize(
    ("options", "first", "then"),
    [
        (APART, OLD, GROWN),
        (APART, ["Serial number: 10024", *OLD], ["Serial number: 10024", *GROWN]),
        (SHEETS, {"Raw": OLD}, {"Raw": GROWN}),
    ],
)
def test_a_table_is_known_by_its_serial_number_file_and_sheet(site, options, first, then, is_loose):
    (name,) = site.run(options, a=first)
    write(site.folder, a=then)
    site.folder = next(site.folder.iterdir()) if is_loose else site.folder
    assert site.run(site.plan({}).answers[0].options) == {name: [1, 2, 3]}


@pytest.mark.parametrize(
    ("options", "content", "end"), [({}, OLD, "Temp"), ({"sheet": "raw"}, {"Raw": OLD}, "Raw Temp")]
)
def test_loose_files_are_kept_apart_on_request(site, tmp_path, options, content, end):
    write(tmp_path, a=content, b=content)
    for path in tmp_path.iterdir():
        site.folder = path
        series = site.run(APART | options)
    assert series.keys() == {f"a {end}", f"b {end}"}


def test_an_empty_column_that_is_named_after_its_file_stops_nothing(site):
    header = "time,temp,boiler temp"
    site.run({}, boiler=log("1,5", header=header))
    assert site.run({}, boiler=log("2,", header=header, first=1))["temp"] == [1, 2]


def test_no_advice_hides_a_shared_part_or_forgets_a_file(command, file):
    names = file("Part,Qty", "Nut,8", "Pin,4", "Pin,4"), file("Part,Qty", "Nut,8", name="b.csv")
    assert (
        "data.csv b.csv --id Part --sum none"
        in command("import", *names, "--id", "Part", "-y").stderr
    )
    assert "counts 'Nut' too" in command("import", ".", "--id", "Part", "-y").stderr


def test_loose_files_of_one_name_and_period_cannot_be_kept_apart(ledger, file):
    Path("other").mkdir()
    with refused(Code.BAD_REQUEST, "would mix 'data.csv' and 'other/data.csv'"):
        ledger.imports.plan(file(*OLD), file(*OTHER, name="other/data.csv"), twin="both", **APART)


@pytest.mark.parametrize(("first", "second"), [("oak", "ash"), (1001, 1002)])
def test_a_named_sensor_continues_a_plain_series_only_with_evidence_or_on_request(
    site, first, second
):
    site.run({}, a=named(first, 1, 2))
    site.run({}, a=named(first, 1, 2, 3))
    later = log(f"{second},7", f"{second},8", header="time,sensor,Temp", first=9)
    apart, same = site.plan({}, a=later).answers[:2]
    assert not any(site.plan(it).refusals for it in (same.options, {"column": "Temp"}))
    series = site.run(apart.options)
    assert (series["Temp"], series[f"{second}/Temp"]) == ([1, 2, 3], [7, 8])


def titled(serial, day, value, header="time,Temp", cells=""):
    return [f"Serial Number: {serial}", header, f"2026-03-0{day}T08:00Z,{cells}{value}"]


def in_column(sensor, day, value):
    return titled("", day, value, "time,Sensor,Temp", f"No {sensor},")[1:]


def on_one_site(serial, day, value):
    return titled(serial, day, value, "time,Site,Temp", "Lab,")


def by_quantity(serial, day, value):
    return titled(serial, day, value, "time,Parameter,value", "Temp,")


def advised_renames(warning):
    return [shlex.split(it)[0] for it in re.findall(r"--rename ('.*?')", warning)]


@pytest.mark.parametrize(
    ("table", "options", "prefix"),
    [
        (titled, {}, "{}/"),
        (in_column, {"column": "Temp"}, "No {}/"),
        (on_one_site, {"column": "Temp"}, "{}/Lab/"),
        (by_quantity, {"series_column": "Parameter"}, "{}/"),
    ],
)
def test_a_sensor_that_continues_a_plain_series_unasked_is_warned_of_until_an_option_decides(
    site, table, options, prefix
):
    site.run(options, a=table(101, 1, 4))
    plan = site.plan(options, a=table(101, 2, 5))
    (warning,) = plan.warnings
    assert (warning.code, plan.new.samples, plan.refusals) == ("SENSOR_UNCERTAIN", 1, ())
    assert "101" in warning.fields["sensor"]
    same = options | {"rename": advised_renames(warning)[0]}
    assert not site.plan(same).warnings
    site.run(same)

    (warning,) = site.plan(options, a=table(202, 3, 40)).warnings
    apart = options | {"rename": advised_renames(warning)[1]}
    assert not site.plan(apart).warnings
    site.run(apart)

    assert not site.plan(same, a=table(303, 4, 70)).warnings
    assert site.run(same) == {
        "Temp": [4, 5],
        f"{prefix.format(202)}Temp": [40],
        f"{prefix.format(303)}Temp": [70],
    }


def test_a_meter_with_a_day_in_each_row_is_warned_of_too(site):
    def day(serial, number):
        hours = ",".join(f"{it:02}:00" for it in range(24))
        return [f"Meter ID: {serial}", f"Date,{hours}", f"2026-03-0{number}" + ",7" * 24]

    site.run(options := {"zone": "UTC", "series": "kWh"}, a=day(101, 1))
    (warning,) = site.plan(options, a=day(202, 2)).warnings
    assert site.run(options | {"rename": advised_renames(warning)[1]}).keys() == {"kWh", "202/kWh"}


def test_no_sensor_is_warned_of_where_the_ledger_the_rows_or_an_option_leave_no_doubt(site):
    first = titled(101, 1, 4)
    assert not site.plan({}, a=first).warnings
    site.run({})
    for options, lines in [
        ({}, first),
        ({}, [*first, "2026-03-02T08:00Z,5"]),
        ({}, titled(202, 2, 5)[1:]),
        ({}, titled(202, 2, 5, "time,tag,value", "Temp,")),
        ({"combine": "join"}, titled(202, 2, 5)),
        (APART, titled(202, 2, 5)),
    ]:
        assert not site.plan(options, a=lines).warnings, (options, lines)


def test_a_program_that_raises_warnings_still_loads_the_next_day_of_its_logger(ledger, site):
    site.run({}, a=titled(101, 1, 4))
    write(site.folder, a=titled(101, 2, 5))
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("error", LedgerWarning)
        assert ledger.imports.load(site.folder, twin=site.twin).recorded.samples == 1
    assert [it.message.finding.code for it in caught] == ["SENSOR_UNCERTAIN"]


def test_the_command_gives_the_warning_about_a_sensor_to_people_and_to_scripts(command, file):
    words = "import", file(*titled(101, 1, 4)), "--twin", "fridge", "-y"
    command(*words)
    file(*titled(202, 2, 40))
    assert "Warning: The file names the sensor '202'" in command(*words, "--dry-run").stdout
    (finding,) = json.loads(command(*words, "--json").stdout)["findings"]
    assert (finding["code"], finding["fields"]["sensor"]) == ("SENSOR_UNCERTAIN", "202")


@pytest.mark.parametrize("table", [titled, on_one_site])
def test_a_sensor_that_continues_a_private_series_is_warned_of_too(site, ledger, table):
    options = {"readers": ["member:utility"]}
    ledger.submit(
        op.create_twin(site.twin), op.bind_series(site.twin, ["Temp"], ["member:utility"])
    )

    def doubts(plan):
        return [it for it in plan.warnings if it.code == "SENSOR_UNCERTAIN"]

    first = site.plan(options, a=table(101, 1, 4))
    assert not doubts(first)
    ledger.imports.run(first)
    assert not doubts(site.plan(options))
    (warning,) = doubts(site.plan(options, a=table(202, 2, 40)))
    apart = site.plan(options | {"rename": advised_renames(warning)[1]})
    assert not doubts(apart)
    ledger.imports.run(apart)
    assert [*ledger.twins.samples(site.twin, "Temp").values] == [4]


def test_the_choice_for_a_logger_on_a_site_does_not_hold_for_another_logger_there(site):
    site.run({}, a=on_one_site(101, 1, 4))
    (refusal,) = site.plan({}, a=on_one_site(101, 2, 5)).refusals
    site.run(same := {"rename": advised_renames(str(refusal))[0]})
    assert site.run(same, a=on_one_site(202, 3, 40)) == {"Temp": [4, 5], "202/Lab/Temp": [40]}


def test_a_warning_for_a_private_series_lets_no_other_twins_public_one_continue(site, ledger):
    twins = private, _ = site.twin, f"{site.twin}-public"
    ledger.submit(
        *map(op.create_twin, twins), op.bind_series(private, ["Temp"], ["member:utility"])
    )

    def plan(sensor, day):
        rows = (f"2026-03-0{day}T08:00Z,{it},{sensor},4" for it in twins)
        write(site.folder, a=["time,twin,Sensor,Temp", *rows])
        return ledger.imports.plan(site.folder, twin_column="twin")

    ledger.imports.run(plan("oak", 1))
    second = plan("elm", 2)
    (warning,), (refusal,) = second.warnings, second.refusals
    assert (warning.fields["twin"], second.new.samples) == (private, 1)
    assert advised_renames(str(refusal)) == ["elm/*=*"]
