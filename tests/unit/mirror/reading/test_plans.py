"""The work of a list must not grow with the number of twins. SQLite counts its steps exactly."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from scripts.benchmark.mirror import questions
from scripts.benchmark.mirror.parts import Setting
from twinledger.mirror.database.connecting import Database, driver_of
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.filtering.filters import parse_search
from twinledger.mirror.reading.sql import selecting, sorting
from twinledger.mirror.reading.view import View

TWINS = 4_000


@pytest.fixture(scope="module")
def database(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Database]:
    with closing(Database.open(tmp_path_factory.mktemp("plans") / "mirror.sqlite")) as result:
        questions.fill(result, TWINS)
        yield result


@pytest.mark.slow
def test_no_list_of_the_benchmark_looks_at_every_twin(
    database: Database, monkeypatch: pytest.MonkeyPatch
):
    for module, name in ((selecting, "FEW"), (sorting, "FEW_TO_SORT"), (sorting, "WALK")):
        monkeypatch.setattr(module, name, 50)
    hundreds: list[str] = []
    with database.reading(None) as connection:
        view = View.open(connection, questions.AUDITOR, 0)
        for text, sort in questions.LISTS:
            hundreds.clear()
            driver_of(connection).set_progress_handler(lambda: hundreds.append(""), 100)
            twins.page(view, parse_search(text), sort=sort, columns=["pressure"], limit=3)
            driver_of(connection).set_progress_handler(None, 0)
            assert 100 * len(hundreds) < 2 * TWINS, (text, sort)  # the barest scan takes 3 a row


@pytest.mark.full
def test_the_benchmark_of_questions_runs(database_url: str, tmp_path):
    figures = [*questions.measure(Setting(database_url, tmp_path, 0.001))]
    assert len(figures) > len(questions.LISTS)
