"""The IDTA's aas-test-engines judges the server, and docs/aas.md lists its results."""

from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest
from aas_test_engines import reflect
from aas_test_engines.result import AasTestResult, Level
from aas_test_engines.test_cases.v3_0 import model

from tests.integration.mirror.aas.plant import Plant
from tests.support.cli.pages import DOCS
from twinledger.portal.aas.routes import PROFILES

_unwrap = reflect._unwrap_forward_ref


def _unwrap_in_the_model(kind, globals_, locals_):
    """The engines expect Python to remember what a quoted name meant in their module `model`."""
    return _unwrap(kind, vars(model) | globals_, locals_)


with patch.object(reflect, "_unwrap_forward_ref", _unwrap_in_the_model):
    from aas_test_engines import api, config, http

CASES = Path(__file__).with_name("engine_cases.txt")
WITHOUT_THE_SLOWEST = "*~GetSubmodelElementByPath:GetSubmodelElementByPath-ValueOnly"


def rows(result: AasTestResult) -> Iterator[str]:
    """Yields a row of `CASES` for each operation of a suite."""
    for operation in result.sub_results[1:-1]:
        _setup, negative, positive = operation.sub_results
        cases = positive.sub_results
        warned = sum(each.level is Level.WARNING for each in cases)
        name = operation.message.removeprefix("Checking ")
        yield f"| {name} | {len(cases)} | {len(negative.sub_results)} | {warned or ''} |"


@pytest.mark.parametrize(
    ("suite", "cases", "passed"),
    [
        pytest.param(PROFILES[0], WITHOUT_THE_SLOWEST, (60, 30), id="most-of-shells"),
        pytest.param(PROFILES[0], "*", (78, 34), id="shells", marks=pytest.mark.full),
        pytest.param(PROFILES[1], "*", (74, 32), id="submodels", marks=pytest.mark.full),
    ],
)
def test_every_case_of_a_read_profile_passes_as_the_page_lists_it(
    plant: Plant, suite: str, cases: str, passed: tuple[int, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http, "requests", plant.rig.session)  # one connection, and no proxy
    settings = config.CheckApiConfig(suite, filter=config.TestCaseFilter(cases))
    result, counts = api.execute_tests(http.HttpClient(plant.url), settings)
    assert result.ok(), "\n".join(result.to_lines())
    assert (counts.valid_accepted, counts.invalid_rejected) == passed
    assert set(rows(result)) - set(CASES.read_text().splitlines()) == set()
    if cases == "*":
        row = "| {0} of {0} | {1} of {1} |".format(*passed)
        assert row in (DOCS / "aas.md").read_text()
