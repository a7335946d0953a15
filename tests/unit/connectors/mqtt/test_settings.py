"""A mistake in the settings is named before anything runs."""

from pathlib import Path

import pytest

from twinledger.client import LedgerError
from twinledger.connectors.mqtt.settings import Settings, load

HEAD = '[ledger]\nprofile = "p.toml"\n[broker]\naddress = "b:1"\nclient_id = "c"\n'


def mapping(topic: str, more: str = "", twin: str = "t") -> str:
    return f'[[readings]]\ntopic = "{topic}"\ntwin = "{twin}"\nseries = "s"\n{more}\n'


def loaded(folder: Path, rest: str) -> Settings:
    (folder / "plant.toml").write_text(HEAD + rest)
    return load(folder / "plant.toml")


def test_files_lie_beside_the_settings_and_covered_filters_are_left_out(tmp_path: Path) -> None:
    settings = loaded(tmp_path, mapping("a/{x}") + mapping("a/b") + mapping("c"))
    assert settings.filters == ["a/+", "c"]
    assert settings.ledger.profile.parent == settings.outbox.file.parent == tmp_path
    assert settings.broker.tls


@pytest.mark.parametrize(
    ("rest", "complaint"),
    [
        ("", "neither"),
        (mapping("a", twin="{x}"), "readings.0: the topic has no part {x}"),
        (mapping("a", twin="a "), "'a '"),
        (mapping("a", 'unit = "celsius"'), "readings.0.unit: 'celsius' is no unit"),
        (mapping("a", 'property = "p"'), "either a series or a property"),
        (mapping("a", 'time_at = "t"'), "need value_at"),
        (mapping("a", "sereis = 1"), "readings.0.sereis: there is no such setting"),
        (mapping("a").replace("[[readings]]", "[readings]"), "write [[readings]]"),
        (mapping("a", 'value_at = "$.value"'), "not JSONPath"),
        (mapping("a", "text = true\nnumeric = true"), "either text or numeric"),
        (mapping("a", 'time_zone = "UTC"'), "time_zone needs time_at"),
        (mapping("a", 'time_zone = "Berlin"'), "knows no zone Berlin"),
        (mapping("a", 'time_zone = "Europe"'), "knows no zone Europe"),
        (mapping("a", 'time_zone = "../x"'), "knows no zone"),
        (mapping("a/*/b"), "* is no wildcard"),
        (mapping("a/+") + mapping("+/b"), "would arrive twice"),
        (mapping("a/#") + '[[publish]]\nprefix = ""\nstate = "a/{twin}"', "what is published"),
        ('[[publish]]\nprefix = ""\nstate = "a"', "needs the level {twin}"),
        ('[[publish]]\nprefix = ""\ncommands = "a/{twin}"', "commands and answers"),
        ('tls = false\nca_file = "x"\n' + mapping("a"), "need tls"),
    ],
)
def test_a_mistake_is_named(tmp_path: Path, rest: str, complaint: str) -> None:
    with pytest.raises(LedgerError, match="CONFIG_INVALID") as raised:
        loaded(tmp_path, rest)
    assert complaint in raised.value.detail
