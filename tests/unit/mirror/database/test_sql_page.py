"""docs/sql.md has every table, view and column, and its examples run."""

import re
from pathlib import Path

import psycopg
import pytest

from tests.support.execution.chain import START_US
from tests.support.mirror.story import opened, rows, story
from tests.support.servers.postgres import PASSWORD
from twinledger.mirror.database import schema
from twinledger.mirror.database.migrations import FORMAT
from twinledger.mirror.database.views import VIEWS

PAGE = (Path(__file__).parents[4] / "docs" / "sql.md").read_text()
SECTIONS = dict(re.findall(r"^##+ (.*?)\n(.*?)(?=^##|\Z)", PAGE, re.MULTILINE | re.DOTALL))
EMPTY = {"v_approvals", "v_corrections", "v_corrected_firings", "v_affected_twins", "v_alarms"}
EMPTY |= {"v_episodes", "v_alarm_states"}
"""The views that are empty after the story, which runs under protocol 1 and raises no event."""


def examples(section, language):
    return re.findall(rf"```{language}\n(.*?)```", SECTIONS[section], re.DOTALL)


def columns(section):
    """Returns the names in the first column of a section's table, each with whether it is bold."""
    names: list[tuple[str, bool]] = []
    for cell in re.findall(r"^\| (.*?) \|", SECTIONS[section], re.MULTILINE):
        for name, shared in re.findall(r"`(\w+)`|\[(an? \w+)\]", cell):
            names += columns(shared.capitalize()) if shared else [(name, cell.startswith("**"))]
    return names


def test_the_page_has_every_table_with_its_columns_and_its_key():
    assert {name: columns(name) for name in SECTIONS if name.islower()} == {
        name: [(column.name, column.primary_key) for column in table.columns]
        for name, table in {**schema.metadata.tables, "samples": schema.samples}.items()
        if not name.startswith("episode")
    }
    assert f"| `schema_version` | {FORMAT.version}." in PAGE


@pytest.mark.slow
def test_every_view_has_the_columns_on_the_page_and_every_question_an_answer(filled):
    listed = [
        re.findall(r"`(\w+)`", line) for line in SECTIONS["Views"].splitlines() if "|" in line
    ]
    views = {names[0]: names[1:] for names in listed if names and names[0].startswith("v_")}
    assert views.keys() == VIEWS.keys() - {"samples"}
    with filled.reading(None) as connection:
        for view, names in views.items():
            result = connection.exec_driver_sql(f"SELECT * FROM {view}")
            has_rows = view not in EMPTY
            assert (list(result.keys()), bool(result.all())) == (names, has_rows), view
    answers = [rows(filled, query) for query in examples("Example queries", "sql")]
    assert all(answers)
    assert answers[6] == [("tank", "dtmi:utility:Tank;1", "utility")]
    assert ("reported/starts", "6") in answers[5]
    assert ("tank", "dtmi:utility:Tank;1") in answers[-1]


@pytest.mark.full
def test_the_role_for_dashboards_reads_grafanas_query_and_cannot_write(postgres):
    url = postgres.new_database()
    role, series = examples("Connect a tool", "sql")
    for macro, seconds in (("From", START_US // 10**6 - 1), ("To", START_US // 10**6)):
        series = series.replace(f"$__unixEpoch{macro}()", str(seconds))
    with psycopg.connect(url) as administrator:
        # Roles belong to the whole server, where another test creates that of the page.
        administrator.execute(role.replace("choose one", PASSWORD).replace("dashboard", "grafana"))
    with opened(url) as (_, writer):
        writer.append(story().blocks[:3])
    with psycopg.connect(url.replace("//mirror:", "//grafana:")) as dashboard:
        assert sorted(row[1] for row in dashboard.execute(series)) == [1.5, 2.5]
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            dashboard.execute("DELETE FROM sample_rows")


@pytest.mark.slow
def test_the_program_for_pandas_runs_beside_the_writer(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    with opened("mirror/mirror.sqlite") as (_, writer):
        writer.append(story().blocks[:3])
        (program,) = examples("Connect a tool", "python")
        exec(program, {})
    assert "pump    2.0" in capsys.readouterr().out
