"""scripts/release, run for real in copies of this checkout, and the documented installations."""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest

from tests.support.lengths import endurance

ROOT = Path(__file__).resolve().parents[3]
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
NAME = f"twinledger-{VERSION}"
WHEEL = f"{NAME}-py3-none-any.whl"
GIT = "git -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false"
SOURCES = ["a release's wheel", "a commit", *endurance(full=[], soak=["a checkout"])]
"""The rows of the page on installing. All but a wheel are compiled, which takes minutes."""


def shell(command: str, folder: Path, programs: Path | None = None) -> tuple[int, str]:
    path = f"{programs or Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-ec", command],
        cwd=folder,
        env={**os.environ, "PATH": path, "PYTHONPATH": ""},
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


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A committed copy of this checkout as it is now, with its release in dist/."""
    folder = tmp_path_factory.mktemp("released")
    for name in run("git ls-files --cached --others --exclude-standard", ROOT).splitlines():
        if (ROOT / name).exists():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name)
    run(f"git init -q; git add .; {GIT} commit -qm first", folder)
    run("scripts/release", folder)
    return folder


@pytest.mark.full
@pytest.mark.timeout(1800)
class TestARealRelease:
    def test_the_checksums_cover_the_wheel_the_source_and_the_bill(self, released: Path) -> None:
        checked = run("sha256sum --check SHA256SUMS", released / "dist").splitlines()
        assert checked == [f"{WHEEL}: OK", f"{NAME}.cdx.json: OK", f"{NAME}.tar.gz: OK"]

    def test_no_development_environment_is_built(self, released: Path) -> None:
        assert list(released.glob(".venv*")) == []

    def test_the_wheel_states_its_licence_and_carries_the_texts(self, released: Path) -> None:
        info = zipfile.Path(released / "dist" / WHEEL, f"{NAME}.dist-info/")
        assert "License-Expression: Apache-2.0" in (info / "METADATA").read_text().splitlines()
        for name in ("LICENSE", "NOTICE"):
            assert (info / "licenses" / name).read_bytes() == (ROOT / name).read_bytes()

    def test_another_clone_gives_the_same_bytes(self, released: Path, tmp_path: Path) -> None:
        run(f"umask 077; git clone -q {released} .; SOURCE_DATE_EPOCH=1 scripts/release", tmp_path)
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
        assert {f"{name}=={version}" for name, version in listed.items()} <= set(pinned)
        assert re.findall(r'file:|"/|/simple', text) == []

    @pytest.mark.parametrize("source", SOURCES)
    def test_the_documented_command_installs_a_client(
        self, released: Path, tmp_path: Path, source: str
    ) -> None:
        page = (ROOT / "docs" / "operations" / "install.md").read_text()
        (command,) = re.findall(rf"^\| {source} \| `(.*)` \|$", page, re.MULTILINE)
        folder = {"a checkout": released, "a commit": tmp_path}.get(source, released / "dist")
        run("python -m venv venv", tmp_path)
        programs = tmp_path / "venv" / "bin"
        command = command.replace("COMMIT", run("git rev-parse HEAD", released).strip())
        run(command.replace("https://git.example/twinledger.git", str(released)), folder, programs)
        run(f"{programs}/twinledger twin --help", tmp_path, programs)
