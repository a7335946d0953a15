"""Every command explains itself, with an example, and listing them loads nothing heavy."""

import re
import subprocess
import sys

import click
import pytest

from tests.support.cli.running import Run
from tests.unit.cli.written_commands import ALL, LEAVES, commands_of, understand
from twinledger.cli.root import COMMANDS, HEADINGS
from twinledger.cli.shell.examples import ExampledCommand, ExampledGroup
from twinledger.cli.twins import group as twin_group
from twinledger.system.files import extras

WITHOUT_JSON = {("node", "run"), ("mirror", "run")}
"""Runs until it is stopped and logs JSON lines anyway."""


@pytest.mark.parametrize("path", ALL, ids=" ".join)
def test_every_command_has_a_help_text_with_an_example(path: tuple[str, ...], run: Run) -> None:
    command = ALL[path]
    assert isinstance(command, ExampledCommand | ExampledGroup)
    assert "twinledger" in command.example
    result = run(*path, "--help")
    assert result.exit_code == 0
    assert "Example:" in result.output
    assert command.example.strip().splitlines()[0] in result.output


@pytest.mark.parametrize("path", sorted(LEAVES.keys() - WITHOUT_JSON), ids=" ".join)
def test_every_command_can_print_json(path: tuple[str, ...]) -> None:
    assert any("--json" in parameter.opts for parameter in LEAVES[path].params)


@pytest.mark.parametrize("path", ALL, ids=" ".join)
def test_every_example_is_one_that_the_command_line_understands(
    path: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    command = ALL[path]
    assert isinstance(command, ExampledCommand | ExampledGroup)
    monkeypatch.setattr(click.File, "convert", lambda _type, value, *_: value)
    monkeypatch.setenv("TWINLEDGER_DEVNET", "D")
    examples = list(commands_of(command.example))
    for words in examples:
        understand(words)
    assert any(tuple(words[: len(path)]) == path for words in examples), (
        "it does not use the command"
    )


def test_the_list_of_commands_says_what_each_is_for(run: Run) -> None:
    output = run("--help").output
    for name, verb in COMMANDS.items():
        assert name in output
        assert verb.help in output


@pytest.mark.slow
def test_listing_the_commands_imports_no_part_of_the_node_or_the_network() -> None:
    script = (
        "import sys; from twinledger.cli.root import root;"
        "root(['--help'], standalone_mode=False);"
        "heavy = {'grpc', 'rich', 'plyvel', 'psutil', 'networkx', 'pydantic', 'wntr', 'nacl'};"
        "sys.exit(str(heavy & sys.modules.keys()) if heavy & sys.modules.keys() else 0)"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr


def test_the_twin_commands_are_listed_in_order_with_the_first_line_of_their_help() -> None:
    commands = [ALL["twin", name] for name in sorted(twin_group.COMMANDS)]
    listed = [(name, entry.help) for name, entry in twin_group.COMMANDS.items()]
    assert listed == [(each.name, (each.help or "").partition("\n")[0]) for each in commands]


@pytest.mark.slow
def test_only_the_devnet_needs_psutil() -> None:
    groups = [path[0] for path in ALL if len(path) == 1 and path != ("devnet",)]
    script = (
        "import sys; sys.modules['psutil'] = None; from twinledger.cli.root import root;"
        "import twinledger.portal.running, twinledger.plugins.mqtt;"
        f"[root([group, '--help'], standalone_mode=False) for group in {groups}]"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr


def test_an_unknown_command_is_a_usage_error(run: Run) -> None:
    assert run("explode").exit_code == 2


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("twins list", "Did you mean twin?"),
        ("node stauts", "Did you mean status?"),
        ("twin craete pump-7", "Did you mean create"),
        ("twin delete pump-7", "retire"),
        ("block explode", "The commands are get."),
    ],
)
def test_a_misspelt_command_is_answered_with_the_right_ones(
    run: Run, typed: str, advice: str
) -> None:
    assert advice in run(*typed.split()).stderr


@pytest.mark.parametrize("path", sorted(ALL.keys() - LEAVES.keys()), ids=" ".join)
def test_no_line_in_a_list_of_commands_is_cut_off(path: tuple[str, ...], run: Run) -> None:
    lines = run(*path, "--help").output.splitlines()[1:]
    assert [line for line in lines if line.endswith("...")] == []


def test_the_commands_are_listed_by_who_needs_them(run: Run) -> None:
    output = run("--help").output
    assert "For auditors and lawyers:\n  verify " in output
    assert all(output.count(f"{each}:") == 1 for each in HEADINGS)
    assert " ".join(HEADINGS.values()).split() == [*COMMANDS]


def test_a_help_begins_with_the_everyday_commands_and_options(run: Run) -> None:
    def is_in_order(output: str, *texts: str) -> bool:
        return sorted(texts, key=output.index) == [*texts]

    commands = "Everyday commands:\n  create", "Other commands:", "  unshare", "Options:"
    assert is_in_order(run("twin", "--help").output, *commands)
    options = "  --csv", "Example:", "  --ask", "  --sheet", "Rare options:", "  --force"
    output = run("twin", "record", "--help").output
    assert is_in_order(output, *options, "Connection:", "  --timeout")


@pytest.mark.parametrize("path", LEAVES, ids=" ".join)
def test_a_help_lists_each_option_of_its_command(path: tuple[str, ...], run: Run) -> None:
    listed = set(re.findall(r"(?m)^  (?:-\w, )?(--[\w-]+)", run(*path, "--help").output))
    options = (it for it in LEAVES[path].params if isinstance(it, click.Option) and not it.hidden)
    assert listed >= {each.opts[0] for each in options} >= {"--explain"}


def test_every_option_is_explained() -> None:
    assert [
        (path, parameter.name)
        for path, command in ALL.items()
        for parameter in command.params
        if isinstance(parameter, click.Option) and not parameter.help
    ] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("missing", "verb", "extra"),
    [
        ("grpc", "twin get --help", "client"),
        pytest.param("rich", "tx --help", "client", marks=pytest.mark.full),
        pytest.param("plyvel", "devnet --help", "node", marks=pytest.mark.full),
        pytest.param("psutil", "devnet --help", "node", marks=pytest.mark.full),
        ("plyvel", "node run --config nowhere.toml", "node"),
        pytest.param("grpc", "node run --config nowhere.toml", "node", marks=pytest.mark.full),
        ("grpc", "node status --node utility-1", "client"),
        ("pydantic", "node status --config nowhere.toml", "node"),
        ("plyvel", "consortium recover statement --config nowhere.toml --out nothing", "node"),
        pytest.param("rich", "demo water --dir nowhere", "demo", marks=pytest.mark.full),
        ("wntr", "demo water --dir nowhere", "demo"),
    ],
)
def test_a_missing_part_names_the_extra_that_brings_it(missing: str, verb: str, extra: str) -> None:
    script = (
        f"import sys; sys.modules[{missing!r}] = None;"
        f"from twinledger.cli.root import root; root({verb.split()!r})"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=False
    )
    assert done.returncode == 1
    assert "MISSING_EXTRA" in done.stderr
    assert f"to add the {extra} extra" in done.stderr
    assert "Traceback" not in done.stderr


def test_a_checkout_is_advised_to_add_an_extra_with_its_own_script(tmp_path, monkeypatch) -> None:
    environment = tmp_path / "my checkout" / ".venv"
    environment.mkdir(parents=True)
    (environment / "ready").touch()
    (environment.parent / "scripts").mkdir()
    (environment.parent / "scripts" / "environment").write_text("echo $TWINLEDGER_EXTRAS")
    monkeypatch.setattr(sys, "prefix", str(environment))
    advice = ["bash", "-c", extras._install_command("demo")]
    assert subprocess.check_output(advice, text=True) == "demo\n"
