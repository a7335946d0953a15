"""The first program of each client's page works outside the checkout, and the drivers are clean."""

import shlex
from pathlib import Path

import pytest

from tests.support.cli.pages import COMMANDS, OUTPUT, Block, blocks_of, terminal_in
from tests.support.clients.drivers import HERE, go_sources, typescript_project
from tests.support.clients.toolchains import ROOT, go_module, npm_package, run
from tests.support.nodes.devnets import running_devnet

LINES_MAX = 15


def type_page(client: Path, file: str, folder: Path) -> None:
    """Saves the page's first block under the name that the page gives, and types its commands."""
    program, *rest = blocks_of(client / "README.md")
    assert len(program.text.splitlines()) <= LINES_MAX
    assert f"`{file}`" in (client / "README.md").read_text()
    assert OUTPUT in {each.language for each in rest}, "the page does not say what is printed"
    (folder / file).write_text(program.text)
    with running_devnet(folder / "D"), terminal_in(folder) as terminal:
        terminal.type([Block(COMMANDS, f"export TWINLEDGER={shlex.quote(str(ROOT))}")])
        terminal.type(each for each in rest if each.language in (COMMANDS, OUTPUT))


@pytest.mark.full
def test_the_go_page_works_with_the_module_by_its_path(tmp_path: Path):
    type_page(go_module(), "main.go", tmp_path)


@pytest.mark.full
def test_the_typescript_page_works_with_a_packed_archive_and_its_types(tmp_path: Path):
    package = npm_package()
    type_page(package, "main.mjs", tmp_path)
    (tmp_path / "main.mjs").rename(tmp_path / "main.mts")
    tools = package / "node_modules"
    options = ("--noEmit", "--strict", "--module", "nodenext", "--types", "node", "--typeRoots")
    run(tools / ".bin" / "tsc", *options, tools / "@types", "main.mts", cwd=tmp_path)


def test_the_go_driver_passes_the_clients_linters():
    module = go_module()
    gofmt = Path(run("go", "env", "GOROOT", cwd=module).strip(), "bin", "gofmt")
    assert run(gofmt, "-d", HERE / "go") == ""
    run("go", "vet", *go_sources(), cwd=module)


def test_the_typescript_driver_passes_the_clients_linter(tmp_path: Path):
    """Its types are checked whenever it is built."""
    run(typescript_project(tmp_path) / "biome", "check", "--error-on-warnings", "src", cwd=tmp_path)
