"""The environment stands in for the options of `mirror run`."""

from pathlib import Path

from tests.support.cli.user import User
from twinledger.cli.mirror.options import require_known_variables
from twinledger.cli.mirror.run import run
from twinledger.devnet.process import child_environment
from twinledger.plugins.mqtt.settings import Settings
from twinledger.server.configuration import Configuration
from twinledger.system.files.settings import connector_prefix, spelling_warnings, variables_of


def test_every_option_has_a_variable() -> None:
    without = {option.opts[0] for option in run.params if not option.envvar}
    assert without == {"--explain", "--devnet", "--profile"}  # `find_target` reads the last two


def test_variables_are_read_as_options_and_the_command_line_wins(monkeypatch) -> None:
    monkeypatch.setenv("TWINLEDGER_MIRROR__LISTEN", "127.0.0.1:1")
    monkeypatch.setenv("TWINLEDGER_MIRROR__REQUIRE_LOGIN", "true")
    monkeypatch.setenv("TWINLEDGER_MIRROR__TLS_KEY", "tls.key")
    monkeypatch.setenv("TWINLEDGER_MIRROR__ALLOW_ORIGIN", "https://a.example https://b.example")
    values = run.make_context("run", ["--listen", "127.0.0.1:2"]).params
    assert (values["listen"], values["tls_key"]) == ("127.0.0.1:2", Path("tls.key"))
    assert values["require_login"] is True
    assert values["allow_origin"] == ("https://a.example", "https://b.example")


def test_logins_go_to_the_file_that_the_mirror_reads(tmp_path: Path) -> None:
    user = User(TWINLEDGER_MIRROR__LOGINS=str(tmp_path / "other.json"))
    user.type("mirror", "login", "add", "ana", "utility/ana", "--generate")
    assert "ana" in (tmp_path / "other.json").read_text()


def test_a_devnets_mirror_ignores_the_variables(monkeypatch) -> None:
    monkeypatch.setenv("TWINLEDGER_MIRROR__REQUIRE_LOGIN", "true")
    assert "TWINLEDGER_MIRROR__REQUIRE_LOGIN" not in child_environment()


def test_a_variable_with_one_underscore_too_few_is_named(monkeypatch, capsys) -> None:
    for name in ("MIRROR_REQUIRE_LOGIN", "MIRROR_DATABASE", "LISTEN_HTTP", "MQTT_METRICS_LISTEN"):
        monkeypatch.setenv(f"TWINLEDGER_{name}", "1")
    monkeypatch.setenv("TWINLEDGER_NODE_PORT", "tcp://10.0.0.1:7101")  # as Kubernetes sets it
    with run.make_context("run", []):
        require_known_variables()
    (warning,) = capsys.readouterr().err.splitlines()
    assert warning.endswith("is ignored. The setting is TWINLEDGER_MIRROR__REQUIRE_LOGIN.")
    for known, name in (
        (variables_of(Configuration), "TWINLEDGER_LISTEN_HTTP"),
        (variables_of(Settings, connector_prefix("mqtt")), "TWINLEDGER_MQTT_METRICS_LISTEN"),
    ):
        assert [each.split()[0] for each in spelling_warnings(known)] == [name]
