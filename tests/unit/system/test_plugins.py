"""A plug-in that cannot be trusted to be there counts as failed, and the others load."""

from importlib import metadata

import pytest

from twinledger.bulk import Format, SourceFile
from twinledger.bulk.formats import formats
from twinledger.bulk.recognition import read_recognized
from twinledger.connectors.plugin import connectors
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system import plugins
from twinledger.system.files.settings import connector_prefix, setting_variables

OWN = tuple(metadata.entry_points(group=plugins.FORMATS))


def loaded_with(monkeypatch, *entries):
    monkeypatch.setattr(plugins, "entry_points", lambda _group: entries)
    return plugins.load_plugins(plugins.FORMATS, Format)


def foreign(name, value):
    return metadata.EntryPoint(name, value, plugins.FORMATS)


def test_all_own_plugins_load():
    assert (formats().failures, connectors().failures) == ({}, {})
    assert {"epcis", "fhir"} <= formats().loaded.keys()
    assert list(connectors().loaded) == ["kafka", "mqtt", "opcua"]


def test_an_object_of_another_class_fails_alone(monkeypatch):
    result = loaded_with(monkeypatch, *OWN, foreign("odd", "json:loads"))
    assert len(result.loaded) == len(OWN)
    with pytest.raises(LedgerError, match="json:loads is no instance of Format"):
        result.complete()


def test_no_package_replaces_a_plugin_by_taking_its_name(monkeypatch):
    result = loaded_with(monkeypatch, *OWN, foreign("fhir", "twinledger.plugins.aas.plugin:AAS"))
    assert "fhir" not in result.loaded
    with pytest.raises(LedgerError, match="both have a plug-in fhir"):
        result.named("fhir")


def test_an_installation_that_lists_no_own_plugins_is_not_complete(monkeypatch):
    with pytest.raises(LedgerError, match="does not list its own plug-ins") as refusal:
        loaded_with(monkeypatch).complete()
    assert refusal.value.code is Code.PLUGIN_FAILED


def test_a_file_that_two_formats_claim_is_refused(tmp_path):
    (tmp_path / "both.json").write_text('{"resourceType": "Patient", "epcisBody": {}}')
    with pytest.raises(LedgerError, match="could be EPCIS or FHIR") as refusal:
        read_recognized(tmp_path / "both.json", "both.json")
    assert refusal.value.code is Code.FILE_AMBIGUOUS


def test_looking_at_a_file_loses_none_of_its_values(tmp_path):
    (tmp_path / "pages.json").write_text('{"items": []}\n{"items": [{"a": 1}]}\n{"b": 2}\n')
    file = SourceFile(tmp_path / "pages.json", "pages.json")
    assert (file.entry_keys, file.first_value) == ({"a"}, {"items": []})
    assert [entry for _, entry in file.entries([])] == [{"a": 1}, {"b": 2}]


def test_a_connectors_variables_are_not_the_nodes(monkeypatch):
    monkeypatch.setenv("TWINLEDGER_MQTT_BROKER__ADDRESS", "broker:1883")
    monkeypatch.setenv("TWINLEDGER_MQTT__KEY", "of a table of the node")
    assert list(setting_variables()) == ["TWINLEDGER_MQTT__KEY"]
    assert list(setting_variables(connector_prefix("mqtt"))) == ["TWINLEDGER_MQTT_BROKER__ADDRESS"]


def test_no_error_quotes_a_file_whose_format_has_failed_to_load(tmp_path, monkeypatch):
    without_fhir = loaded_with(monkeypatch, *OWN, foreign("fhir", "json:loads"))
    monkeypatch.setattr("twinledger.bulk.recognition.formats", lambda: without_fhir)
    (tmp_path / "p.json").write_text('{"resourceType": "Patient" "name": "Mustermann"}')
    with pytest.raises(LedgerError) as refusal:
        read_recognized(tmp_path / "p.json", "p.json")
    assert refusal.value.code is Code.PLUGIN_FAILED
    assert "Mustermann" not in refusal.value.message
