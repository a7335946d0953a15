"""No twin makes an invalid document, or an answer without bounds."""

import io
import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from aas_test_engines.file import check_json_data
from basyx.aas.adapter.json import read_aas_json_file

from tests.support.execution.chain import START_US
from tests.support.ledger import wire
from tests.support.ledger.refusals import refused
from tests.support.mirror.mirrored import Mirrored
from tests.support.twins.build import model, prop, telemetry
from twinledger.bulk.recognition import read_recognized
from twinledger.bulk.records import Loss, TwinEntry
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import INT_MIN, Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.mirror.reading.view import Budget, View
from twinledger.portal.aas import repository, shells
from twinledger.portal.aas.forms import Content, Form
from twinledger.portal.aas.identifiers import unique_id_short
from twinledger.portal.aas.repository import Window

CLOCK = "dtmi:utility:Clock;1"
FITTING = {"date": "2026-11-22", "time": "08:30:00Z", "duration": "P1DT2.5S"}
ONLY_DTDL = {"date": "0000-01-01", "time": "23:59:60", "duration": "P2W"}
ODD: dict[str, Any] = {
    "a-b": 1,
    "a.b": None,
    unique_id_short("a-b"): "\x00\uffff",
    "9": {" ": b"", "ü" * 20: [], "\x01": {}},
    "lists": [[1, 2.5], [1, "a"], [[], {}], [None]],
    "far": Timestamp(INT_MIN),
    "tiny": 5e-324,
    "long": [0] * 1_000,
}


@pytest.fixture(scope="module")
def mirrored(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mirrored]:
    path: Path = tmp_path_factory.mktemp("aas") / "mirror.sqlite"
    with Mirrored(path) as mirrored:
        mirrored.run(op.register_model(model(CLOCK, *(prop(each, each) for each in FITTING))))
        mirrored.run(
            op.create_twin("a", model=CLOCK, set=FITTING),
            op.create_twin("b:1", set=ODD, observed_at=INT_MIN),
            op.record("b:1", {"s": [(0, 1.0)], "s/below": [(0, 2.0)]}),
            op.create_twin("c", model=CLOCK, set=ONLY_DTDL),
        )
        yield mirrored


@pytest.fixture
def view(mirrored: Mirrored) -> Iterator[View]:
    with mirrored.database.reading(None) as connection:
        yield View.open(connection, "utility/admin", START_US)


def properties(view: View, content: Content = Content.VALUE) -> list[list[Any]]:
    """Returns the pages of all twins' submodels `Properties`."""
    pages: list[list[Any]] = []
    cursor = None
    while cursor or not pages:
        fresh = replace(view, budget=Budget(view.budget.characters))
        page = repository.submodel_page(fresh, Form(content), Window(9, cursor), "Properties", None)
        pages.append(page["result"])
        cursor = page["paging_metadata"].get("cursor")
    return pages


def test_odd_names_and_values_make_a_valid_document_and_none_is_lost(view: View):
    document = repository.environment(view, [], [], with_concepts=True)
    result = check_json_data(document)
    assert result.ok(), "\n".join(result.to_lines())
    ((_, odd, _),) = properties(view)
    assert len(odd) == len(ODD)
    assert odd["long"] == {"contentType": "application/json"}
    (series,) = document["submodels"][7]["submodelElements"]
    assert [each["value"] for each in series["value"]] == ["1.0", "2.0"]


def test_the_basyx_sdk_reads_odd_names_and_values_in_its_strict_mode(view: View):
    document = repository.environment(view, [], [], with_concepts=True)
    store = read_aas_json_file(io.StringIO(json.dumps(document)), failsafe=False)
    assert len(store) == sum(map(len, document.values()))


def test_an_import_reads_the_mirrors_document_as_the_same_twins(view: View, tmp_path: Path):
    path = tmp_path / "all.json"
    path.write_text(json.dumps(repository.environment(view, [], [], with_concepts=True)))
    records = list(read_recognized(path, "all.json"))
    twins = {it.id: (it.model, it.reported) for it in records if isinstance(it, TwinEntry)}
    _, odd = twins.pop("b:1")
    assert twins == {"a": (CLOCK, FITTING), "c": (CLOCK, ONLY_DTDL)}
    assert (odd["a-b"], odd["tiny"], odd["lists"][1:3]) == (1, 5e-324, [[1, "a"], [[], {}]])
    assert odd["9"]["ü" * 20] == []
    assert Loss("last samples of series", 2) in records


def test_only_a_time_that_xml_schema_lacks_becomes_a_string(view: View):
    ((fitting, _, only_dtdl),) = properties(view, Content.NORMAL)
    assert {each["valueType"] for each in fitting["submodelElements"]} == {
        f"xs:{name}" for name in FITTING
    }
    assert {each["valueType"] for each in only_dtdl["submodelElements"]} == {"xs:string"}


@pytest.mark.parametrize("excess", ["elements", "characters"])
def test_a_twin_that_is_too_large_does_not_hide_the_next(view: View, monkeypatch, excess: str):
    if excess == "elements":
        monkeypatch.setattr(shells, "ELEMENTS_MAX", 10)
    else:
        view = replace(view, budget=Budget(10))
    first, (notice,), last = properties(view)
    assert (first, [*notice], last) == ([FITTING], ["ANSWER_TOO_LARGE"], [ONLY_DTDL])
    with refused(Code.ANSWER_TOO_LARGE):
        repository.environment(view, [], [], with_concepts=False)


@pytest.mark.parametrize("bound", ["SEARCHED_MAX", "READ_MAX", "_ELEMENTS_OF_A_PAGE"])
def test_a_page_ends_at_each_bound_and_the_next_goes_on(view: View, monkeypatch, bound: str):
    (whole,) = properties(view)
    monkeypatch.setattr(repository, bound, 1)
    assert [page for page in properties(view) if page] == [[each] for each in whole]


def test_a_serialization_of_too_many_twins_is_refused_and_not_cut_short(view: View, monkeypatch):
    monkeypatch.setattr(repository, "READ_MAX", 2)
    with refused(Code.ANSWER_TOO_LARGE):
        repository.environment(view, [], [], with_concepts=False)


def test_a_page_of_empty_submodels_ends_once_it_has_read_many_values(view: View, monkeypatch):
    monkeypatch.setattr(repository, "_ELEMENTS_OF_A_PAGE", len(ODD))
    page = repository.submodel_page(view, Form(), Window(9, None), "Files", None)
    assert (len(page["result"]), [*page["paging_metadata"]]) == (2, ["cursor"])


def test_a_sample_from_before_a_migration_keeps_its_own_type(tmp_path: Path):
    samples: dict[str, Any] = {"date": "soon", "float": 1e200, "integer": 2.5, "time": True}
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(op.register_model(model(CLOCK, *(telemetry(each, each) for each in samples))))
        series = {name: [(0, sample)] for name, sample in samples.items()}
        mirrored.run(op.create_twin("a"), op.record("a", series), wire.migrate("a", CLOCK))
        with mirrored.database.reading(None) as connection:
            view = View.open(connection, "utility/admin", START_US)
            document = repository.environment(view, [], [], with_concepts=False)
    types = [each["valueType"] for each in document["submodels"][2]["submodelElements"]]
    assert types == ["xs:string", "xs:double", "xs:double", "xs:boolean"]


def test_the_properties_of_a_relationship_are_its_annotations_in_a_valid_document(tmp_path: Path):
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.upgrade()
        mirrored.run(*map(op.create_twin, "abc"), op.relate("a", "has", "c"))
        mirrored.run(op.relate("a", "has", "b", properties={"slot": 3, "a-b": [1], "raw": b"1"}))
        with mirrored.database.reading(None) as connection:
            view = View.open(connection, "utility/admin", START_US)
            document = repository.environment(view, [], [], with_concepts=False)
            form, window = Form(Content.VALUE), Window(9, None)
            values = repository.submodel_page(view, form, window, "Relationships", None)["result"]
    result = check_json_data(document)
    assert result.ok(), "\n".join(result.to_lines())
    assert read_aas_json_file(io.StringIO(json.dumps(document)), failsafe=False)
    described, plain = values[0]["has"]
    assert (described["annotations"]["slot"], "annotations" in plain) == (3, False)
