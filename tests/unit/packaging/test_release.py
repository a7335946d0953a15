"""scripts/release, run for real in copies of this checkout, and the documented installations."""

import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
import zipfile
from pathlib import Path

import pytest

from tests.support.installations import Installation, made_once, without_settings

ROOT = Path(__file__).resolve().parents[3]
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
NAME = f"twinledger-{VERSION}"
WHEEL = f"{NAME}-py3-none-any.whl"
PYTHON = f"cp{sys.version_info.major}{sys.version_info.minor}"
COMPILED_WHEEL = f"{NAME}-{PYTHON}-{PYTHON}-{sysconfig.get_platform().replace('-', '_')}.whl"
RELEASE = f"PYTHON={sys.executable} scripts/release"
WAY_OUT = "To release without it, set TWINLEDGER_COMPILE=0."
GIT = "git -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false"


def shell(command: str, folder: Path, programs: Path | None = None) -> tuple[int, str]:
    path = f"{programs or Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-ec", command],
        cwd=folder,
        env={**without_settings(), "PATH": path},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout


def run(command: str, folder: Path, programs: Path | None = None) -> str:
    code, output = shell(command, folder, programs)
    assert code == 0, output
    return output


@pytest.mark.parametrize(
    ("change", "refusal"),
    [
        ("echo >>scripts/release", " M scripts/release"),
        ("touch forgotten.py", "?? forgotten.py"),
        ("mkdir dist; touch dist/old.whl", "dist is not an empty folder"),
        ("rm -rf .git", "not a git checkout"),
    ],
)
def test_a_release_is_refused_unless_it_would_hold_one_commit_and_nothing_else(
    tmp_path: Path, change: str, refusal: str
) -> None:
    (tmp_path / "scripts").mkdir()
    shutil.copy(ROOT / "scripts" / "release", tmp_path / "scripts")
    shutil.copy(ROOT / ".gitignore", tmp_path)
    run(f"git init -q; git add .; {GIT} commit -qm first; {change}", tmp_path)
    code, output = shell("scripts/release", tmp_path)
    assert code == 1
    assert refusal in output


@pytest.mark.full
@pytest.mark.parametrize(
    ("compiler", "reason"),
    [
        ("no-such-compiler", "there is no C compiler (no-such-compiler)"),
        ("cc -mavx2", "CC must name a compiler without options"),
    ],
)
def test_a_release_is_refused_at_once_without_a_suitable_compiler(
    tmp_path: Path, compiler: str, reason: str
) -> None:
    commit_copy(tmp_path, "scripts/release scripts/pythons node/twinledger/compiled")
    code, output = shell(f"CC='{compiler}' {RELEASE}", tmp_path)
    assert code == 1
    assert output.endswith(f"the compiled wheel cannot be built: {reason}. {WAY_OUT}\n")


def commit_copy(folder: Path, paths: str = ".") -> None:
    """Makes a repository of these paths of the checkout, as they are now."""
    listing = f"git ls-files --cached --others --exclude-standard {paths}"
    for name in run(listing, ROOT).splitlines():
        if (ROOT / name).exists():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name)
    run(f"git init -q; git add .; {GIT} commit -qm first", folder)


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A committed copy of this checkout, with its release in dist/."""

    def release(folder: Path) -> None:
        commit_copy(folder)
        run(RELEASE, folder)

    return made_once(tmp_path_factory, "released", release)


def install_as_documented(
    source: str, released: Path, folder: Path, setup: str = ""
) -> Installation:
    """Types a row of the page on installing, in a new environment with its original pip."""
    page = (ROOT / "docs" / "operations" / "install.md").read_text()
    (command,) = re.findall(rf"^\| {source} \| `(.*)` \|$", page, re.MULTILINE)
    for example, actual in {
        "COMMIT": run("git rev-parse HEAD", released).strip(),
        "/PATH": str(released),
        "https://git.example/twinledger.git": str(released),
        f"{NAME}-cp311-cp311-linux_x86_64.whl": COMPILED_WHEEL,
    }.items():
        command = command.replace(example, actual)
    run("python -m venv venv", folder)
    shutil.copytree(released / "dist", folder, dirs_exist_ok=True)
    programs = folder / "venv" / "bin"
    run(f"{setup}\n{command}", released if source == "a checkout" else folder, programs)
    return Installation(programs)


@pytest.mark.full
@pytest.mark.timeout(1800)
class TestARealRelease:
    def test_the_checksums_cover_every_other_file(self, released: Path) -> None:
        checked = run("sha256sum --check SHA256SUMS", released / "dist").splitlines()
        others = (f"{NAME}{end}" for end in ("-verifier.html", ".cdx.json", ".tar.gz"))
        files = (COMPILED_WHEEL, WHEEL, *others)
        assert checked == [f"{name}: OK" for name in files]

    def test_the_compiled_wheel_adds_one_library_and_no_path_of_this_machine(
        self, released: Path
    ) -> None:
        with zipfile.ZipFile(released / "dist" / WHEEL) as archive:
            pure = {name: archive.read(name) for name in archive.namelist()}
        with zipfile.ZipFile(released / "dist" / COMPILED_WHEEL) as archive:
            compiled = {name: archive.read(name) for name in archive.namelist()}
        (library,) = compiled.keys() ^ pure.keys()
        changed = {name for name in pure if compiled[name] != pure[name]}
        assert changed == {f"{NAME}.dist-info/RECORD", f"{NAME}.dist-info/WHEEL"}
        folders = (tempfile.gettempdir(), released, sys.base_prefix, Path.home())
        assert [each for each in folders if os.fsencode(f"{each}/") in compiled[library]] == []

    def test_a_failing_compiler_stops_the_release_and_the_advice_gives_the_other_files(
        self, released: Path, tmp_path: Path
    ) -> None:
        run(f"git clone -q {released} .", tmp_path)
        code, output = shell(f"CC=false {RELEASE}", tmp_path)
        assert code == 1
        assert "the C compiler failed: `false` exited with 1" in output
        assert output.endswith(f"{WAY_OUT}\n")
        assert not (tmp_path / "dist").exists()

        assert "no compiled wheel" in run(f"CC=false TWINLEDGER_COMPILE=0 {RELEASE}", tmp_path)
        others = run(f"grep -vF {COMPILED_WHEEL} dist/SHA256SUMS", released)
        assert run("cat dist/SHA256SUMS", tmp_path) == others

    def test_no_development_environment_is_built(self, released: Path) -> None:
        assert list(released.glob(".venv*")) == []

    def test_the_wheel_states_its_licence_and_carries_the_texts(self, released: Path) -> None:
        info = zipfile.Path(released / "dist" / WHEEL, f"{NAME}.dist-info/")
        assert "License-Expression: Apache-2.0" in (info / "METADATA").read_text().splitlines()
        for name in ("LICENSE", "NOTICE"):
            assert (info / "licenses" / name).read_bytes() == (ROOT / name).read_bytes()

    def test_another_clone_gives_the_same_bytes(self, released: Path, tmp_path: Path) -> None:
        settings = f"SOURCE_DATE_EPOCH=1 LD_RUN_PATH={tmp_path} CFLAGS=-O3 TWINLEDGER_INTERPRETED=1"
        run(f"umask 077; git clone -q {released} .; {settings} {RELEASE}", tmp_path)
        assert run("cat dist/SHA256SUMS", tmp_path) == run("cat dist/SHA256SUMS", released)

    def test_the_source_archive_and_the_checkout_build_the_same_wheel(
        self, released: Path, tmp_path: Path
    ) -> None:
        run(f"tar -xf {released}/dist/{NAME}.tar.gz", tmp_path)
        for number, source in enumerate((tmp_path / NAME, released)):
            build = f"python -m build --wheel --no-isolation --outdir {number} {source}"
            run(f"TWINLEDGER_COMPILE=0 {build}", tmp_path)
            run(f"cmp {number}/{WHEEL} {released}/dist/{WHEEL}", tmp_path)

    def test_the_bill_lists_the_tested_libraries_of_a_node_and_nothing_of_this_machine(
        self, released: Path
    ) -> None:
        text = (released / "dist" / f"{NAME}.cdx.json").read_text()
        bill = json.loads(text)
        assert bill["metadata"]["component"]["version"] == VERSION
        listed = {each["name"].lower(): each["version"] for each in bill["components"]}
        assert {"pynacl", "grpcio", "plyvel", "cryptography"} <= listed.keys()
        assert listed.keys().isdisjoint({"pip", "pytest", "cyclonedx-bom"})
        pinned = (ROOT / "scripts" / "constraints.txt").read_text().lower().splitlines()
        assert {f"{name.replace('_', '-')}=={it}" for name, it in listed.items()} <= set(pinned)
        assert re.findall(r'file:|"/|/simple', text) == []

    @pytest.mark.parametrize("source", ["a checkout", "a commit", "a release's pure wheel"])
    def test_the_documented_command_installs_a_client(
        self, released: Path, tmp_path: Path, source: str
    ) -> None:
        # Compiling takes minutes, and the installation from a git URL shows that pip does it.
        installed = install_as_documented(source, released, tmp_path, "export TWINLEDGER_COMPILE=0")
        installed.twinledger("twin", "get", "--help")

    @pytest.mark.parametrize("source", ["a release's compiled wheel", "a local git URL"])
    def test_the_documented_command_installs_compiled_nodes_that_serve_a_write_and_a_read(
        self, released: Path, tmp_path: Path, source: str
    ) -> None:
        installed = install_as_documented(source, released, tmp_path)
        assert "mypy" not in installed.packages()
        assert installed.twinledger("--version").endswith(", compiled\n")
        with installed.devnet(tmp_path / "D") as devnet:
            installed.twinledger("twin", "create", "pump-7", "flow=12.5", "--devnet", devnet)
            assert "12.5" in installed.twinledger("twin", "get", "pump-7", "--devnet", devnet)

    def test_a_wheel_that_needs_a_newer_glibc_runs_interpreted_and_says_why(
        self, released: Path, tmp_path: Path
    ) -> None:
        installed = install_as_documented("a release's compiled wheel", released, tmp_path)
        (library,) = tmp_path.glob("venv/lib/*/site-packages/twinledger/compiled/*.so")
        library.write_bytes(library.read_bytes().replace(b"GLIBC_2.", b"GLIBC_9."))
        version = installed.twinledger("--version")
        assert re.search(r"interpreted \(.* cannot be loaded: .*GLIBC_9\..* not found", version)
        installed.twinledger("twin", "get", "--help")
