"""A mistake in the settings is named before anything runs."""

from pathlib import Path

import pytest

from twinledger.client import LedgerError
from twinledger.plugins.mqtt.settings import Settings, load
from twinledger.server import configuration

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
        (mapping("a", 'keep = "5h"'), "keep is like"),
        (mapping("a", "readers = []").replace("series", "property"), "every member would see"),
        (mapping("a", twin="{x}"), "readings.0: the topic has no part {x}"),
        (mapping("a", twin="a "), "'a '"),
        (mapping("a", 'unit = "blips"'), "readings.0.unit: 'blips' is no unit"),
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


WHOLE = {
    "ledger": {"profile": '"p.toml"', "key": '"k.key"'},
    "broker": {
        "address": '"[::1]:1883"',
        "client_id": '"7"',
        "version": '"3.1.1"',
        "tls": "true",
        "ca_file": '"ca.pem"',
        "certificate": '"own.pem"',
        "key": '"own.key"',
        "username": '"line"',
        "password_file": '"/run/secrets/password"',
        "subscribe": '["a/#"]',
        "ignore": '["a/+/status"]',
        "retain_available": "false",
        "max_qos": "0",
    },
    "outbox": {
        "file": '"o.sqlite"',
        "max_mib": "5",
        "max_rejected_mib": "6",
        "max_age_seconds": "2.5",
        "one_by_one": "true",
        "public": '["battery"]',
        "readers": '["all"]',
        "keep": '"10y"',
        "copies": "1",
        "ignore_rules": "true",
        "allow_implausible": "true",
        "inherit_from": '"a/old"',
    },
    "metrics": {"listen": '"127.0.0.1:7301"'},
}
LISTS = {
    "readings": '[{ topic = "a/{x}", twin = "{x}", series = "s" }]',
    "publish": '[{ prefix = "p", state = "b/{twin}" }]',
}


def test_every_setting_can_be_given_by_the_environment_instead(tmp_path, monkeypatch) -> None:
    assert {*WHOLE, *LISTS} == set(Settings.model_fields)
    lines = [f"{name} = {value}" for name, value in LISTS.items()]
    for table, settings in WHOLE.items():
        assert set(settings) == set(Settings.model_fields[table].annotation.model_fields)
        lines += [f"{table}.{key} = {value}" for key, value in settings.items()]
    (path := tmp_path / "plant.toml").write_text("\n".join(lines))
    expected = load(path)
    path.write_text("")
    for table, settings in WHOLE.items():
        for key, value in settings.items():
            monkeypatch.setenv(f"TWINLEDGER_MQTT_{table}__{key}".upper(), value.strip('"'))
    for table, value in LISTS.items():
        monkeypatch.setenv(f"TWINLEDGER_MQTT_{table}__".upper(), value)
    assert load(path) == expected


def test_public_takes_names_or_false_but_not_true(tmp_path):
    def public(value):
        return loaded(tmp_path, f"{mapping('a')}\n[outbox]\npublic = {value}").outbox.public

    assert (public('["Motor current"]'), public("false")) == (("Motor current",), ())
    with pytest.raises(LedgerError, match=r'outbox.public: list the series .* \["battery"\]'):
        public("true")


def test_a_node_a_mirror_and_a_connector_each_take_only_their_variables(tmp_path, monkeypatch):
    monkeypatch.setenv("TWINLEDGER_LISTEN__", '{ client = "[::1]:1", peer = "[::1]:2" }')
    monkeypatch.setenv("TWINLEDGER_MIRROR__LISTEN", "127.0.0.1:3")
    monkeypatch.setenv("TWINLEDGER_MQTT_METRICS__LISTEN", "127.0.0.1:4")
    assert configuration.load(tmp_path / "node.toml", '[node]\nid = "a-1"').listen.peer == "[::1]:2"
    assert loaded(tmp_path, mapping("a")).metrics.listen == "127.0.0.1:4"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("BROKER__ADRESS", "b:1"),
        ("BROKER__MAX_QOS", "2"),
        ("BROKER__SUBSCRIBE", "[a/#]"),
        ("BROKER__SUBSCRIBE", "a/#"),
        ("READINGS__TOPIC", "b"),
        ("OUTBOX__READERS", ""),
        ("OUTBOX__PUBLIC", "true"),
        ("OUTBOX__PUBLIC", '["a//b"]'),
        ("OUTBOX__KEEP", ""),
        ("OUTBOX_READERS", '["all"]'),
    ],
)
def test_a_faulty_variable_is_refused_and_named(tmp_path, monkeypatch, name, value) -> None:
    monkeypatch.setenv(f"TWINLEDGER_MQTT_{name}", value)
    with pytest.raises(LedgerError, match=f"TWINLEDGER_MQTT_{name}"):
        loaded(tmp_path, mapping("a"))


def test_a_variable_for_the_whole_table_cannot_drop_its_readers(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("TWINLEDGER_MQTT_OUTBOX__", "{ max_age_seconds = 5 }")
    assert not loaded(tmp_path, mapping("a")).outbox.is_private()
    with pytest.raises(LedgerError, match="readers unset"):
        loaded(tmp_path, mapping("a") + "[outbox]\nreaders = []")
