"""One round finds all questions about a table, and each answer settles its question."""

import io
import pickle
from dataclasses import fields
from functools import partial

import pytest

from twinledger.bulk.questions import Doubts, FileAnswer, together
from twinledger.bulk.readings.sources import SampleSource
from twinledger.bulk.records import RefusedTwin, SampleRun
from twinledger.bulk.sources import opened_source, read_source
from twinledger.bulk.tables.asking.inquiries import READINGS_MAX, inquire, try_reading
from twinledger.bulk.tables.asking.sensor_names import SensorNames
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.core.ledger.errors import LedgerError

A, B, C = (f"2026-03-01 08:{minute}0" for minute in range(3))
KNOWN = {"twin": "pump", "zone": "UTC"}
HIDDEN = "Time;Flow\n1/2/2026 08:00;1\n1/2/2026 08:10;ERR\n1/2/2026 08:20;3\n"
TABLES = {
    "no twin or zone": (f"time,a\n{A},1\n", {}),
    "day or month, then a word": (HIDDEN, KNOWN),
    "a short year": ("time,a\n01/02/03 08:00,1\n", KNOWN),
    "a decimal mark": (f"time;a\n{A};1,234\n{B};2,345\n", KNOWN),
    "codes": (f"time,a\n{A},0071\n{B},12E3\n", KNOWN),
    "many codes": (f"time,a,b,c,d,e\n{A}{',0071' * 5}\n{B}{',12E3' * 5}\n", KNOWN),
    "qualities": (f"time,a,Quality\n{A},1,Good\n{B},2,Bad\n", KNOWN),
    "sensors": (f"time,where,a\n{A},in,1\n{A},out,2\n{B},in,1\n{B},out,2\n", KNOWN),
    "sensors without a twin": (f"time,where,a\n{A},in,1\n{A},out,2\n", {}),
    "two times": (f"sent,seen,a\n{A},{B},1\n{B},{C},2\n", KNOWN),
    "no header": (f"{A},1\n{B},2\n", KNOWN),
    "a twin twice": (f"time,twin,a\n{A},fan,1\n", KNOWN),
    "two columns of values": (f"time,tag,a,b\n{A},x,1,2\n", KNOWN | {"series_column": "tag"}),
    "a broken row": (f"time,a\n{A},1\n{B},2,3\n{C},4\n", KNOWN),
    "one time twice": (f"time,a\n{A},1\n{A},2\n{B},3\n", KNOWN),
    "several targets": ("Tag,Feeds\nx,a; b\n", {"id": "Tag", "relate": "feeds=Feeds"}),
    "a register": ("Tag,Type,Zip\nx,Fan,01067\ny,Fan,01067\n", {}),
    "a register's codes": ("Tag,Zip\nx,01067\n", {"id": "Tag"}),
}
BLANKS = {"ZONE": "Europe/Berlin", "NAME": "other", "": ""}


def solved(read, options):
    return [together(*each).options for each in inquire(read, options).solutions]


@pytest.fixture
def reader(tmp_path):
    def of(text):
        (tmp_path / "t.csv").write_text(text)
        return partial(read_source, tmp_path / "t.csv")

    return of


@pytest.mark.parametrize(("text", "options"), TABLES.values(), ids=TABLES)
def test_each_answer_settles_its_question_and_each_solution_the_table(reader, text, options):
    read = reader(text)
    for question in try_reading(read, options).questions:
        assert question.answers
        for answer in (
            it.filled(BLANKS[it.blank]) for it in question.answers if it.blank in BLANKS
        ):
            assert question not in try_reading(read, answer.added_to(options)).questions
    inquiry = inquire(read, options)
    assert inquiry.questions
    for solution in inquiry.solutions or [[each.answers[0] for each in inquiry.questions]]:
        settled = options
        for answer in solution:
            settled = answer.filled(BLANKS[answer.blank]).added_to(settled)
        assert try_reading(read, settled).questions == []


def test_the_questions_behind_the_first_are_found_even_in_a_stream():
    with opened_source(io.BytesIO(HIDDEN.encode())) as read:
        inquiry = inquire(read, {})
    asked = [key for each in inquiry.questions for key in each.answers[0].options]
    assert sorted(asked) == ["gap", "time_format", "twin", "zone"]
    assert len(inquiry.solutions) == 2
    assert inquiry.first_rows.rows[1] == (3, ["1/2/2026 08:10", "ERR"])


def test_a_reading_below_a_limit_is_not_offered_as_a_gap(reader):
    (question,) = inquire(reader(f"time,a\n{A},1\n{B},<0.5\n{C},2\n"), KNOWN).questions
    assert [each.options for each in question.answers] == [{"text": ("a",)}, {"skip_refused": True}]


def test_an_answer_that_would_change_another_table_of_a_folder_is_not_offered(tmp_path):
    read = partial(read_source, tmp_path)
    (tmp_path / "a.csv").write_text("Time,a\n1/2/2026 08:00,1\n")
    (tmp_path / "b.csv").write_text("Time (UTC),b\n1/13/2026 08:00,1\n")
    assert solved(read, KNOWN) == [
        {"table": ["a.csv"], "time_format": "dmy"},
        {"table": ["a.csv"], "time_format": "mdy"},
        {"table": ["b.csv"]},
    ]
    assert inquire(read, {"twin": "pump"}).questions[0].options == ("table",)


def test_endless_questions_end():
    def read(mapping):
        doubts, number = Doubts("t"), len(mapping.ignore)
        doubts.add(f"column {number}", answers=[FileAnswer("drop it", {"ignore": str(number)})])
        raise doubts.error()

    inquiry = inquire(read, {})
    assert (len(inquiry.questions), inquiry.solutions) == (READINGS_MAX, [])


def test_an_answer_keeps_earlier_values_and_fills_only_its_blank():
    answer = FileAnswer("", {"rename": "3=NAME", "ignore": "SURNAME", "twin": None}, "NAME")
    options = answer.filled("b").added_to({"rename": {"2": "a"}, "twin": "pump"})
    assert options == {"rename": ("2=a", "3=b"), "ignore": ("SURNAME",)}


def test_the_error_keeps_its_questions_between_processes():
    doubts = Doubts("t")
    doubts.add("'a: b' is odd: add --text a", "text", line=2)
    error = doubts.error()
    (question,) = pickle.loads(pickle.dumps(error)).questions
    assert question.problem == "line 2: 'a: b' is odd"


def test_a_command_for_one_series_names_all_questions_and_only_its_own_options():
    with pytest.raises(LedgerError, match=r"--time-format.*'ERR'.*--gap"):
        SampleSource("t", HIDDEN.encode()).usual()
    with pytest.raises(LedgerError, match="qualit") as error:
        SampleSource("t", TABLES["qualities"][0].encode()).usual()
    assert "--good" in error.value.detail
    assert "--text" not in error.value.detail


@pytest.mark.parametrize(
    "option",
    sorted(
        {it.name for it in fields(TableMapping) if it.default == ()} - {"time", "column", "table"}
    ),
)
def test_an_answer_adds_to_the_users_own_option(option):
    assert FileAnswer("", {option: "b"}).added_to({option: ["a"]}) == {option: ("a", "b")}


def test_one_table_among_many_keeps_its_own_zone(tmp_path):
    for number in range(20):
        (tmp_path / f"{number:02}.csv").write_text(f"Time,v{number}\n{A},1\n")
    read = partial(read_source, tmp_path)
    assert try_reading(read, {"twin": "pump"}).questions[0].options == ("zone",)
    (tmp_path / "02.csv").write_text(f"Time (UTC),b\n{A},1\n")
    (question,) = try_reading(read, {"twin": "pump"}).questions
    assert [len(each.options["table"]) for each in question.answers] == [19, 1]


@pytest.mark.parametrize(
    ("rows", "solutions"),
    [
        (f"{A},1\n{A},2,3\n{B},ERR\n{C},4", [{"gap": ("ERR",), "skip_refused": True}]),
        (f"1923-11-01 12:00,1\n{A},2", [{"skip_refused": True}]),
        (f"{A},2\n2099-11-01 12:00,1", [{"skip_refused": True}]),
        ("1923-11-01 12:00,1", []),
    ],
)
def test_each_cause_of_refusals_is_foreseen_and_no_command_leaves_nothing(reader, rows, solutions):
    assert solved(reader(f"time,a\n{rows}\n"), KNOWN) == solutions


def test_a_list_of_part_numbers_is_only_asked_whether_it_is_a_register(reader):
    names = [f"AB{it}X" for it in range(30)] + [f"97740{it}" for it in range(12)]
    assert solved(reader(",\n".join(["manf#", *names, ""])), {}) == [{"id": "manf#"}]


def test_no_problem_is_stated_twice_or_with_a_made_up_time(reader):
    problems = [it.problem for it in inquire(reader("a,b\n1.5,2\n0.5,4\n"), {}).questions]
    assert len({*problems}) == len(problems) > 2
    assert "2000" not in str(problems)


def test_serial_numbers_in_titles_keep_series_apart():
    def parts(_):
        return [SampleRun("f", "pump", "t", [1], [1], [1], sensor=(("", it),)) for it in "12"]

    read = partial(SensorNames().checked, parts)
    (question,) = try_reading(read, {}).questions
    series = [[run.series for run in read(TableMapping.of(it.options))] for it in question.answers]
    assert series == [["1/t", "2/t"], ["t", "t"]]


def test_only_a_parts_list_is_asked_about_a_row_that_repeats_for_another_target(reader):
    options = {"id": "1", "relate": "in=r"}
    assert solved(reader("id,count,r\na,2,x\na,2,y\n"), options) == [{}]
    for text in ("part,count,r\na,2,x\na,2,y\n", "part,count,r\na,2,x\na,2,x\n"):
        assert solved(reader(text), options)[0] == {"sum": ("count",)}


@pytest.mark.parametrize("header", ["UoM", "in"])
def test_quantities_in_different_units_are_not_added(reader, header):
    read = reader(f"Part,Qty,{header}\ncable,4,m\nnut,2,pcs\ncable,500,mm\n")
    with pytest.raises(LedgerError, match="line 4: --sum cannot add 'm' and 'mm'"):
        try_reading(read, {"id": "Part", "sum": "Qty", "ignore": header})


def test_parts_that_each_need_a_start_get_a_command_that_works(reader):
    read = reader("".join(f"Run {n}\nTime (s),v\n0,1\n1,2\n2,3\n" for n in (1, 2)))
    options = {"twin": "p", "zone": "UTC"}
    (solution,) = inquire(read, options).solutions
    for each in solution:
        options = each.filled("2025-03-14").added_to(options)
    assert options["parts"] == "first"
    assert not try_reading(read, options).questions


def test_an_open_header_hides_no_later_question_and_no_hint(reader):
    rows = "".join(f"11/10/23 09:0{i},{i}A,-999,3,4\n" for i in range(9))
    inquiry = inquire(reader(f"time,a,b\n{rows}"), {"twin": "p"})
    assert any("with a unit (with --header-row 1)" in it.text for it in inquiry.questions)
    assert "--gap -999" in inquiry.hints[0]


def test_the_lines_beside_a_question_are_decoded_like_the_table(tmp_path):
    (path := tmp_path / "a").write_bytes("time,m³/s\n".encode("cp1252") + b"2025-03-14,1,2,3\n" * 5)
    inquiry = inquire(lambda it: read_source(path, it), {"twin": "p"})
    assert inquiry.first_rows.rows[0] == (1, ["time,m³/s"])


def test_a_row_of_the_wrong_width_still_names_its_twin_if_its_type_is_certain(reader):
    read = reader("id,type,x\na,Pump,1\nb,Pump,2\nc,Pump,3,5\nd,big,Pump,4\ne,Pump,5\n")
    records = read(TableMapping(id="id", model_column="type"))
    assert [(it.entry.id, it.entry.model) for it in records if type(it) is RefusedTwin] == [
        ("c", "Pump")
    ]
