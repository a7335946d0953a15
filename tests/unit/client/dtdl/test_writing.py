"""A model is written as DTDL that gives the same model again."""

from collections.abc import Sequence

import pytest

from tests.support.twins.dtdl import UNITS, V2, array, content, interface, prop
from tests.unit.client.dtdl.corpus import (
    cases,
    needs_ontologies,
    needs_vectors,
    ontology,
    parse_json,
)
from twinledger.client.dtdl.parser import parse
from twinledger.client.dtdl.writing import document_of
from twinledger.v1.model_pb2 import Model


def written_and_read(models: Sequence[Model]) -> dict[str, Model]:
    return {each.id: each for each in parse_json(*map(document_of, models)).models}


@pytest.mark.parametrize("context", [V2, UNITS])
def test_plain_dtdl_comes_back_as_it_was_written(context: object) -> None:
    document = interface(
        content(["Telemetry", "Temperature"], "heat", schema="double", unit="kelvin"),
        prop(writable=True, description={"de": "Fluss", "en": "Flow"}),
        content("Command", "start", request={"name": "delay", "schema": "duration"}),
        content("Relationship", "feeds", target="dtmi:maker:Tank;1", maxMultiplicity=2),
        context=context,
        displayName="Pump",
    )
    assert [document_of(each) for each in parse_json(document).models] == [document]


def test_shared_schemas_stay_shared_and_equal_ones_apart_in_each_version_of_a_model() -> None:
    def version(number: int) -> dict[str, object]:
        row = {"@id": f"dtmi:maker:Row;{number}", **array("double")}
        uses = prop("a", row["@id"]), prop("b", array(row["@id"])), prop("c", array("double"))
        return interface(*uses, schemas=[row], model_id=f"dtmi:maker:Pump;{number}")

    models = parse_json(version(1), version(2)).models
    assert [len(each.schemas) for each in models] == [3, 3]
    assert written_and_read(models) == {each.id: each for each in models}


@pytest.mark.slow
@needs_vectors
def test_every_accepted_case_of_the_official_parser_comes_back() -> None:
    accepted = {it.name: models for it in cases() if (models := parse_json(*it.documents).models)}
    assert len(accepted) > 300
    for name, models in accepted.items():
        assert written_and_read(models) == {each.id: each for each in models}, name


@pytest.mark.slow
@needs_ontologies
@pytest.mark.parametrize(
    ("name", "size"),
    [
        ("energygrid", 113),
        ("smartcities", 63),
        pytest.param("rec4", 1364, marks=pytest.mark.full),
        pytest.param("willow", 3700, marks=pytest.mark.full),
    ],
)
def test_a_whole_ontology_comes_back(name: str, size: int) -> None:
    models = parse(ontology(name)).models
    assert len(models) == size
    assert written_and_read(models) == {each.id: each for each in models}
