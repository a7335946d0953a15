"""The questions of an import: printed commands in a real shell, and answers on a real terminal."""

import json
import os
import pty
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.cli.commands import invoke
from twinledger.client import FileAmbiguous

LOGGER = ("Time;Flow", "1/2/2026 08:00;1", "1/2/2026 08:10;ERR", "1/2/2026 08:20;3")
A, B = "2026-03-01T08:00Z", "2026-03-01T08:10Z"
CAVE = {
    "@context": "dtmi:dtdl:context;2",
    "@id": "dtmi:utility:Cave;1",
    "@type": "Interface",
    "contents": [
        {
            "@type": ["Telemetry", "Temperature"],
            "name": "air",
            "schema": "double",
            "unit": "degreeCelsius",
        }
    ],
}


def commands(text):
    return [line.strip() for line in text.splitlines() if line.startswith("    twinledger ")]


def pasted(line):
    """Runs a command with the arguments that a shell makes of it."""
    script = f"twinledger() {{ printf '%s\\0' \"$@\"; }}; {line}"
    return invoke(*subprocess.check_output(["/bin/sh", "-c", script], text=True).split("\0")[:-1])


def on_terminal(layout, words, typed):
    program = [Path(sys.executable).with_name("twinledger"), *shlex.split(words)]
    ours, theirs = pty.openpty()
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
    with subprocess.Popen([*program, "--devnet", layout.path], **streams) as process:
        os.close(theirs)
        os.write(ours, typed)
        output = b""
        with suppress(OSError), os.fdopen(ours, "rb", buffering=0) as terminal:
            while part := terminal.read(4096):
                output += part
    text = output.decode()
    assert process.returncode == 0, text
    return text


def test_one_printed_command_loads_the_file(command, file, ledger):
    word = "it's $(touch x) `touch x`"
    name = file(*(each.replace("ERR", word) for each in LOGGER), name="a b\x1b'%s.csv")
    stopped = command("import", name, "--twin", "pasted", "--yes")
    assert (stopped.exit_code, "\x1b" in stopped.output) == (1, False)
    (line,) = (each for each in commands(stopped.stderr) if "mdy" in each)
    assert "replace '<fill in ZONE>'" in pasted(line).stderr
    assert pasted(line.replace("<fill in ZONE>", "UTC")).exit_code == 0
    ledger.linearize()
    assert [*ledger.twins.samples("pasted", "Flow").values] == [1, 3]
    assert not Path("x").exists()


def test_an_answer_does_not_reach_a_file_that_has_no_such_question(command, file):
    clear = file("Time (UTC+1),Head", "2026-03-01 08:00,1", name="clear.csv")
    stopped = command("import", file(*LOGGER), clear, "--twin", "two", "--dry-run", "--json")
    error = json.loads(stopped.stderr)
    assert {each["file"] for each in error["questions"]} == {"data.csv"}
    first, *others = error["commands"]
    assert (first["files"], "--zone" in first["command"]) == ([clear], False)
    assert [each["files"] for each in others] == [["data.csv"]] * 2


def test_the_hints_of_a_stop_are_also_in_its_json(command, file):
    log = file("time,a", *(f"2026-03-01 08:0{i},-999" for i in range(9)))
    stopped = command("import", log, "--twin", "hinted", "--dry-run", "--json")
    assert "--gap -999" in json.loads(stopped.stderr)["hints"][0]


def test_a_saved_option_is_taken_back_by_spelling_out_the_others(command, file):
    saved = file('twin = "one"', 'zone = "UTC"', name="saved.toml")
    name = file("time,twin,a", "2026-03-01 08:00,fan,1")
    lines = commands(command("import", name, "--mapping", saved, "--dry-run").stderr)
    assert any("created empty: fan" in pasted(each).stdout for each in lines)


def test_a_stopped_plan_prints_commands_that_pass_refusals_and_conflicts(command, file):
    options = ("--twin", "again", "--zone", "UTC", "--time-format", "dmy")
    command("import", file(LOGGER[0], "1/2/2026 08:00;9"), *options, "--yes")
    lines = commands(command("import", file(*LOGGER), *options, "--dry-run").stderr)
    assert "--gap ERR" in lines[0]
    assert "--correct" in lines[1]
    assert [pasted(it.replace("<fill in WHY>", "typo")).exit_code for it in lines] == [0] * 4


def test_a_program_answers_the_questions(file, ledger):
    options = {"twin": "program"}
    with pytest.raises(FileAmbiguous) as error:
        ledger.imports.plan(file(*LOGGER), **options)
    for question in error.value.questions:
        options = question.answers[0].filled("UTC").added_to(options)
    plan = ledger.imports.plan("data.csv", **options)
    assert (plan.new.samples, plan.refusals) == (2, ())


def test_a_terminal_is_asked_and_each_file_keeps_its_answers(file, layout):
    file(*LOGGER)
    file("Time (UTC+1),Head [m]", "2026-03-01 08:00,1", name="clear.csv")
    words = "import data.csv clear.csv --twin asked --time-format dmy --save-mapping m.toml"
    text = on_terminal(layout, words, b"1\nMars\n1\nAsia/Tokyo\n1\ny\n\x04")
    assert "3 | 1/2/2026 08:10 | ERR" in text
    assert "That does not work" in text
    assert "-     1, 3          2026-01-31T23:00:00Z" in text
    assert "m     1             2026-03-01T07:00:00Z" in text
    assert ["nothing to record" in pasted(each).stdout for each in commands(text)] == [True] * 2


def test_the_first_answer_to_a_stopped_plan_keeps_the_data(file, ledger):
    def answered(*files, **options):
        answer = ledger.imports.plan(*files, **options).answers[0]
        (plan := ledger.imports.plan(*files, **answer.added_to(options))).check()
        return answer.options, str(plan)

    model, cave = file(json.dumps(CAVE), name="cave.json"), {"twin": "cave", "model": CAVE["@id"]}
    options, text = answered(model, file("time,Air (°F)", f"{A},50"), **cave)
    assert options == {"rename": ("Air (°F)=air",)}
    assert "stored as  degreeCelsius  10" in text
    assert "assumed: air in degreeCelsius" in answered(model, file("time,Air", f"{A},5"), **cave)[1]
    register = file("Tag,Type,Maker", "c1,Cave,KSB")
    assert answered(model, register, id="Tag", model_column="Type")[0] == {"label": ("Cave",)}
    assert answered(file("Tag,Qty", "bolt,4", "bolt,6"), id="Tag")[0] == {"sum": ("Qty",)}
    powers = file("time,p", ",kW", f"{A},1"), file("time,p", ",MW", f"{B},1", name="b.csv")
    assert answered(*powers, twin="powers")[0] == {"convert": ("p=kilowatt",)}


def test_no_command_is_printed_that_would_leave_nothing(command, file):
    name = file("time,a", f"{A},1")
    stopped = command("import", name, "--twin", "none", "--model", "dtmi:no:X;1", "--dry-run")
    assert "not registered" in stopped.stderr
    assert "--skip-refused" not in stopped.stderr


def test_the_first_rows_show_the_column_that_is_asked_about(command, file):
    header = ",".join(f"temperature {it}" for it in range(30))
    name = file(f"time,{header},lot", f"{A}{',1' * 30},0071", f"{B}{',1' * 30},12E3")
    assert "|..| 12E3" in command("import", name, "--twin", "wide", "--dry-run").stderr


def test_files_of_different_sensors_get_one_command_that_keeps_them_apart(command, file, ledger):
    kitchen = file(
        "time,sensor,t,h", "2026-03-01 08:00,kitchen,20,1", "2026-03-01 08:10,kitchen,21,1"
    )
    rows = "2026-03-01 08:05,freezer,-18,2", "2026-03-01 08:15,freezer,-19,2"
    freezer = file("time,sensor,t,h", *rows, name="z.csv")
    apart, joined = commands(command("import", kitchen, freezer, "--twin", "house", "-y").stderr)
    assert "--combine join" in joined
    assert pasted(apart.replace("<fill in ZONE>", "UTC")).exit_code == 0
    ledger.linearize()
    assert [*ledger.twins.samples("house", "freezer/t").values] == [-18, -19]


def test_a_folder_that_gains_a_sensor_goes_on_with_its_saved_names(command, file, ledger, layout):
    Path("logs").mkdir()
    rows = "time,Temp", f"{A},1", f"{B},2"
    file(*rows, name="logs/oak.csv")
    command(
        "import", "logs", "--twin", "kilns", "--rename", "Temp=air", "--save-mapping", "m", "-y"
    )
    file("time,Temp", f"{A},7", name="logs/ash.csv")
    words = "import logs --mapping m --combine apart"
    kept, _, _ = commands(command(*words.split(), "-y").stderr)
    assert pasted(kept).exit_code == 0
    for name in ("oak", "ash"):
        file("time,Temp", "2026-03-01 09:00,3", name=f"logs/{name}.csv")
    on_terminal(layout, f"{words} --rename 'oak *=*'", b"2\ny\n\x04")
    ledger.linearize()
    assert len(ledger.twins.get("kilns").series) == 2
    assert [*ledger.twins.samples("kilns", "air").values] == [1, 2, 3]


@pytest.mark.parametrize(("sources", "typed"), [(".", b"1\n\x04"), ("a.csv b.csv", b"1\ny\n\x04")])
def test_a_terminal_is_asked_about_a_part_in_two_tables(file, layout, sources, typed):
    for name in ("a.csv", "b.csv"):
        file("Part,Qty", "Washer,8", name=name)
    assert "1 merged" in on_terminal(layout, f"import {sources} --id Part --dry-run", typed)
