"""Every command that the program advises is a `Step`, is complete, and is run by some test."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import click
import pytest

from tests.support.cli.running import Run
from tests.support.cli.user import commands_in, printed, step_of
from tests.unit.cli.written_commands import understand
from twinledger.cli.root import root
from twinledger.cli.shell.connection import Connection
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.catalogue.steps import PLACEHOLDER, Step, fill_in
from twinledger.core.ledger.errors import Code, LedgerError

ROOT = Path(__file__).resolve().parents[3]
SOURCES = ROOT / "node" / "twinledger"
NOT_ADVICE = {
    "core/ledger/catalogue/steps.py",
    "cli/verify_page.py",  # a page for paper; test_verify.py runs its command
    "server/maintenance/auditing/damage.py",  # says which command notices a damaged file
    *(f"portal/api/{name}.py" for name in ("routes", "responses", "submitting")),  # OpenAPI
}
WITH_COMMANDS = [code for code, entry in CATALOGUE.items() if "`twinledger " in entry.next_step]


def command_names(group: click.Group, prefix: str = "") -> Iterator[str]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from command_names(command, f"{prefix}{name} ")
        else:
            yield f"{prefix}{name}"


@cache
def spelled_command() -> re.Pattern[str]:
    names = "|".join(command_names(root))
    return re.compile(rf"(?:twinledger |[`'(])(?:{names})(?![\w)-])|\b(?:{names}) --\w+")


def spelled_commands(source: str) -> list[str]:
    """Returns the commands that a module's messages spell out; help and examples are no advice."""
    spelled = spelled_command()
    if not spelled.search(source):
        return []
    tree, no_advice = ast.parse(source), set[ast.AST]()
    for node in ast.walk(tree):
        if _is_help(node):
            no_advice.update(ast.walk(node))
    texts = [
        node.value
        for node in ast.walk(tree)
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in no_advice
    ]
    return [command for text in texts for command in spelled.findall(text)]


def _is_help(node: ast.AST) -> bool:
    match node:
        case ast.Expr(value=ast.Constant()) | ast.keyword(arg="help" | "example" | "epilog"):
            return True
        case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
            return name.upper().endswith(("EXAMPLE", "HELP"))
    return False


@pytest.mark.slow
def test_no_message_spells_out_a_command_instead_of_naming_a_step() -> None:
    spelled = {
        name: commands
        for path in SOURCES.rglob("*.py")
        if (name := str(path.relative_to(SOURCES))) not in NOT_ADVICE
        and (commands := spelled_commands(path.read_text()))
    }
    assert spelled == {}, "add a Step to ledger/catalogue/steps.py, and a test that follows it"


@pytest.mark.parametrize(
    "message",
    ["Next: twinledger devnet restart {name}", "see `node status`", "Try node drain --undo."],
)
def test_a_command_that_is_spelled_out_is_detected(message: str) -> None:
    assert spelled_commands(f"echo(f{message!r})")
    assert not spelled_commands(f"option(help=f{message!r})")


def followed_steps(source: str) -> Iterator[str]:
    """Yields the name of each step that a module passes to `follow` or `follow_until`."""
    for node in ast.walk(ast.parse(source)) if ".follow" in source else ():
        match node:
            case ast.Call(
                func=ast.Attribute(attr="follow" | "follow_until"),
                args=[ast.Attribute(value=ast.Name(id="Step"), attr=name), *_],
            ):
                yield name


@pytest.mark.slow
def test_every_step_is_followed_by_a_test() -> None:
    tests = (ROOT / "tests").rglob("test_*.py")
    followed = {name for path in tests for name in followed_steps(path.read_text())}
    assert {step.name for step in Step} - followed == set()


def test_a_comment_or_a_string_follows_no_step() -> None:
    call = "user.follow(Step.AUDIT, output)"
    assert [*followed_steps(call)] == ["AUDIT"]
    assert [*followed_steps(f"{call!r}  # {call}")] == []


@pytest.mark.parametrize("step", Step, ids=lambda step: step.name)
def test_the_parser_accepts_every_step(step: Step, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(click.File, "convert", lambda _type, value, *_: value)
    (words,) = commands_in(str(step))
    assert step_of(words) is step
    understand(["read" if word == "PERMISSION" else PLACEHOLDER.sub("1", word) for word in words])


@pytest.mark.parametrize("code", WITH_COMMANDS)
def test_the_advice_for_an_error_has_the_users_profile_and_the_parser_accepts_it(
    code: Code, run: Run, profile: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise LedgerError(code)

    monkeypatch.setattr(Connection, "run", fail)
    awkward = profile.rename(profile.with_name("it's $my profile.toml"))
    output = run("twin", "get", "pump-7", "--profile", awkward, "--node", "n1").stderr
    commands = commands_in(output)
    assert len(commands) == CATALOGUE[code].next_step.count("`twinledger ")
    for words in commands:
        understand(["1" if word == "NUMBER" else word for word in words])
        step = step_of(words)
        assert step is not None
        assert (str(awkward) in words) == ("PROFILE" in step.placeholders)


def test_values_are_quoted_and_never_taken_for_options_or_placeholders() -> None:
    text = Step.ADD_FOUNDER.inline(genesis_file=Path("-a JOIN_FILE; b"))
    filled = fill_in(f"JOIN_FILE: {text}", join_file="it's", other=None)
    assert filled.startswith("JOIN_FILE: ")
    assert printed(Step.ADD_FOUNDER, filled) == ["genesis", "add", "./-a JOIN_FILE; b", "it's"]


def test_a_value_for_a_placeholder_that_the_step_lacks_is_refused() -> None:
    with pytest.raises(KeyError, match="AUDIT has no placeholder FOLDER"):
        Step.AUDIT.command(folder="data")
