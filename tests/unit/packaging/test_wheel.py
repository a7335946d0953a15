"""The wheel and its dependencies: it must be enough for an auditor who installs no server."""

import re
import shlex
import shutil
import subprocess
import sys
import tomllib
import zipfile
from email import message_from_bytes
from functools import partial
from pathlib import Path

import pytest

import twinledger
from tests.support.cli.pages import PROGRAM, blocks_of
from tests.support.installations import Installation, made_once, without_settings
from tests.support.proofs.cases import Case, cases

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
PARTS = {
    *("bulk", "cli", "client", "compiled", "connectors", "consensus", "core", "demos", "devnet"),
    *("ledger", "mirror", "plugins", "portal", "server", "simulation", "system", "testing", "v1"),
}


def run(*command: str | Path) -> None:
    done = subprocess.run(
        command, cwd=ROOT, env=without_settings(), capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def build_wheel(folder: Path) -> None:
    """Builds the source archive and from it the wheel, as a machine without a C compiler does."""
    build = (sys.executable, "-m", "build", "--no-isolation", "--outdir", folder, ROOT)
    run("env", "CC=no-such-compiler", *build)


def install(wheel: Path | str, folder: Path, *, with_pip: bool = False) -> None:
    run(sys.executable, "-m", "venv", *([] if with_pip else ["--without-pip"]), folder)
    pip = (sys.executable, "-m", "pip", "--python", folder / "bin" / "python", "install", "--quiet")
    run(*pip, "--constraint", ROOT / "scripts" / "constraints.txt", "--no-compile", wheel)


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    (built,) = made_once(tmp_path_factory, "wheel", build_wheel).glob("*.whl")
    return built


@pytest.fixture(scope="module")
def bare(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Installation:
    """A fresh environment that holds the wheel and what its base needs, nothing more."""
    return Installation(made_once(tmp_path_factory, "bare", partial(install, wheel)) / "bin")


def test_twinledger_is_a_namespace_package() -> None:
    spec = twinledger.__spec__
    assert spec is not None
    assert spec.origin is None


def test_the_wheel_installs_only_twinledger(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
    tops = {name.split("/")[0] for name in names}
    assert {top for top in tops if not top.endswith(".dist-info")} == {"twinledger"}
    assert "twinledger/__init__.py" not in names


def test_the_wheel_holds_every_part_and_its_type_marker(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = set(archive.namelist())
    assert {part for part in PARTS if f"twinledger/{part}/__init__.py" not in names} == set()
    assert {part for part in PARTS if f"twinledger/{part}/py.typed" not in names} == set()
    assert "twinledger/client/rule_text/grammar.lark" in names


def test_without_a_compiler_the_wheel_is_pure_and_says_that_it_is_interpreted(
    wheel: Path, bare: Installation
) -> None:
    assert wheel.name.endswith("-py3-none-any.whl")
    assert "interpreted (nothing was compiled" in bare.run("twinledger", "--version").stdout


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_the_source_archive_installs_compiled_nodes_whose_proof_the_bare_wheel_verifies(
    wheel: Path, bare: Installation, tmp_path: Path
) -> None:
    (archive,) = wheel.parent.glob("*.tar.gz")
    install(f"{archive}[node]", tmp_path / "venv")
    installed = Installation(tmp_path / "venv" / "bin")
    proof = str(tmp_path / "pump.proof")
    assert installed.twinledger("--version").endswith("compiled\n")
    with installed.devnet(tmp_path / "D") as devnet:
        installed.twinledger("twin", "create", "pump-7", "flow=12.5", "--devnet", devnet)
        installed.twinledger("twin", "prove", "pump-7", "--out", proof, "--devnet", devnet)
    chain_id = tomllib.loads(Path(devnet, "profile.toml").read_text())["chain_id"]
    verified = bare.run("twinledger", "verify", proof, "--chain-id", chain_id)
    assert (verified.returncode, "12.5" in verified.stdout) == (0, True), verified.stderr


def test_the_base_alone_writes_the_html_verifier(bare: Installation, tmp_path: Path) -> None:
    done = bare.run("twinledger", "verifier", "--out", tmp_path / "verifier.html")
    assert done.returncode == 0, done.stderr
    assert b"<title>twinledger verifier</title>" in (tmp_path / "verifier.html").read_bytes()


def test_help_needs_no_extra(bare: Installation) -> None:
    done = bare.run("twinledger", "--help")
    assert done.returncode == 0, done.stderr
    assert "Usage: twinledger" in done.stdout


@pytest.mark.parametrize(
    ("verb", "extra"),
    [
        (("node", "status", "--node", "127.0.0.1:1"), "client"),
        (("demo", "water"), "demo"),
    ],
)
def test_a_verb_that_needs_an_extra_says_which(
    bare: Installation, verb: tuple[str, ...], extra: str
) -> None:
    done = bare.run("twinledger", *verb)
    assert done.returncode != 0
    assert f"to add the {extra} extra" in done.stderr
    assert "Traceback" not in done.stderr


def test_the_command_for_a_missing_extra_names_its_libraries_and_this_python(
    bare: Installation,
) -> None:
    python, *words = shlex.split(advised_command(bare, "twin", "get", "--help"))
    assert Path(python).parent == bare.programs
    assert words[:3] == ["-m", "pip", "install"]
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert sorted(words[3:]) == sorted(project["optional-dependencies"]["client"])


@pytest.mark.full
def test_the_command_for_a_missing_extra_works_as_typed_when_the_wheel_is_gone(
    wheel: Path, tmp_path: Path
) -> None:
    copy = Path(shutil.copy(wheel, tmp_path))
    install(copy, tmp_path / "an environment", with_pip=True)
    copy.unlink()
    installed = Installation(tmp_path / "an environment" / "bin")
    run("bash", "-c", advised_command(installed, "twin", "get", "--help"))
    done = installed.run("twinledger", "twin", "get", "--help")
    assert done.returncode == 0, done.stderr


@pytest.mark.full
@pytest.mark.timeout(900)
def test_pytest_finds_the_fixture_which_names_its_extra_and_needs_no_other(
    wheel: Path, tmp_path: Path
) -> None:
    install(wheel, tmp_path / "venv", with_pip=True)
    install("pytest", tmp_path / "venv")
    installed = Installation(tmp_path / "venv" / "bin")
    (example,) = (it.text for it in blocks_of(ROOT / "docs/testing.md") if it.language == PROGRAM)
    (tmp_path / "test_orders.py").write_text(f"{example}\n\ndef test_other():\n    pass\n")
    command = ("pytest", "-Werror", "--strict-markers", str(tmp_path / "test_orders.py"))
    output = installed.run(*command).stdout
    assert " 1 passed, 1 error in " in output
    (advice,) = set(re.findall(r"^E .* run `(.*)` to add the node extra", output, re.MULTILINE))
    run("bash", "-c", advice)
    assert " 2 passed in " in installed.run(*command).stdout


def advised_command(installed: Installation, *verb: str) -> str:
    return installed.run("twinledger", *verb).stderr.split("`")[1]


def test_no_extra_makes_an_installer_look_for_our_name_on_an_index(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        (name,) = [name for name in archive.namelist() if name.endswith("/METADATA")]
        required = message_from_bytes(archive.read(name)).get_all("Requires-Dist", [])
    assert any(each.startswith("grpcio>") and each.endswith("'demo'") for each in required)
    assert [each for each in required if "twinledger" in each] == []


BUNDLES = [
    case for case in cases() if case.chain_id and case.name.split()[0] in ("head", "history")
]


@pytest.mark.parametrize("case", BUNDLES, ids=lambda case: case.name)
def test_a_proof_is_verified_by_the_base_alone(
    bare: Installation, case: Case, tmp_path: Path
) -> None:
    assert case.chain_id is not None
    (tmp_path / "a.proof").write_bytes(case.raw)
    options = ("--chain-id", case.chain_id.hex(), "--html", str(tmp_path / "a.html"))
    done = bare.run("twinledger", "verify", str(tmp_path / "a.proof"), *options)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("PROVEN\n")
    assert "Proven statement" in (tmp_path / "a.html").read_text(encoding="utf-8")


def test_the_base_install_includes_no_server_library(bare: Installation) -> None:
    installed = bare.packages()
    assert {"twinledger", "pynacl", "protobuf", "click"} <= installed
    assert installed.isdisjoint({"grpcio", "plyvel", "networkx", "pydantic", "wntr"})
