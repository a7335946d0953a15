"""One round finds all questions about a table, and each answer settles its question."""

import io
import pickle
from functools import partial

import pytest

from twinledger.cli.shell.sample_files import SampleSource
from twinledger.exchange.questions import Doubts, FileAnswer, FileQuestion, ambiguity
from twinledger.exchange.sources import opened_source, read_source
from twinledger.exchange.tables.asking.inquiries import READINGS_MAX, inquire, try_reading
from twinledger.ledger.errors import LedgerError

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
    "one name twice": (f"time,a,a\n{A},1,2\n", KNOWN),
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
    assert [each.options for each in question.answers] == [{"skip_refused": True}]


def test_an_answer_that_would_change_another_table_of_a_folder_is_not_offered(tmp_path):
    read = partial(read_source, tmp_path)
    (tmp_path / "a.csv").write_text("Time,a\n1/2/2026 08:00,1\n")
    (tmp_path / "b.csv").write_text("Time (UTC),b\n1/13/2026 08:00,1\n")
    (order,) = inquire(read, KNOWN).questions
    assert [each.options for each in order.answers] == [
        {"time_format": "mdy"},
        {"table": ["a.csv"]},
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
    error = ambiguity([FileQuestion("t", "line 2: 'a: b' is odd: add --text a", ("text",))])
    (question,) = pickle.loads(pickle.dumps(error)).questions
    assert question.problem == "line 2: 'a: b' is odd"


def test_a_command_for_one_series_names_all_questions_and_only_its_own_options():
    with pytest.raises(LedgerError, match=r"--time-format.*'ERR'.*--gap"):
        SampleSource("t", HIDDEN.encode()).usual()
    with pytest.raises(LedgerError, match="qualit") as error:
        SampleSource("t", TABLES["qualities"][0].encode()).usual()
    assert "--good" in error.value.detail
    assert "--text" not in error.value.detail
