"""scripts/environment: when it builds, when it does not, and what it reports when it cannot.

The interpreter is a fake that records each build instead of doing it; everything else, including
the lock and the fingerprint, is the real script.
"""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.specifiers import SpecifierSet

pytestmark = pytest.mark.slow

SCRIPTS = Path(__file__).resolve().parents[3] / "scripts"

PYTHON = """#!/bin/sh
case "$*" in
    *_base_executable*) echo "{version} $0" ;;
    *base_prefix*) {of_the_distribution} ;;
    *sysconfig*) echo "{folder}/include" ;;
    "-c import ensurepip, venv") {ensurepip} ;;
    "-m venv "*)
        mkdir -p "$3/bin"
        echo "{version} $0" >"$3/base"
        cp "{folder}/installer" "$3/bin/python"
        cp "{folder}/installer" "$3/bin/python{version}" ;;
    *) exec "{python}" "$@" ;;
esac
"""

INSTALLER = """#!/bin/sh
case "$*" in
    *_base_executable*) cat "${{0%/bin/*}}/base" ;;
    "-m pip "*"--no-binary plyvel plyvel") echo $CPPFLAGS $LDFLAGS >>plyvel ;;
    "-c import plyvel") test -e plyvel ;;
    "-m pip "*".txt pip" | "-m pip "*".txt mypy setuptools") ;;
    "-m twinledger.compiled") echo compile >>compilations; {compile} ;;
    "-m pip "*)
        for last; do :; done
        echo "$last" >>builds
        {install} ;;
    *) exec "{python}" "$@" ;;
esac
"""


class Checkout:
    """A checkout with the real script, and a PATH on which only the stand-in is a Python."""

    def __init__(self, folder: Path) -> None:
        self.root = folder / "checkout"
        self.programs = folder / "bin"
        (self.root / "scripts").mkdir(parents=True)
        self.programs.mkdir()
        for script in ("environment", "pythons", "test"):
            shutil.copy(SCRIPTS / script, self.root / "scripts")
        (self.root / "pyproject.toml").write_text("one")
        (self.root / "scripts" / "constraints.txt").write_text("one")
        for tool in ("bash", "sh", "cat", "rm", "mkdir", "cp", "mv", "dirname"):
            (self.programs / tool).symlink_to(str(shutil.which(tool)))
        for name in ("python3.15", "python3", "python"):
            self.write(name, "#!/bin/sh\nexit 127\n")
        self.have_python()
        self.have_programs("g++")
        self.installs()

    def write(self, name: str, text: str) -> None:
        path = self.programs / name
        path.write_text(text)
        path.chmod(0o755)

    def have_python(self, version: str = "3.14", **commands: str) -> None:
        commands = {"ensurepip": "true", "of_the_distribution": "false", **commands}
        text = PYTHON.format(
            version=version, folder=self.programs, python=sys.executable, **commands
        )
        self.write(f"python{version}", text)

    def have_programs(self, *names: str) -> None:
        for name in names:
            self.write(name, "#!/bin/sh\n")

    def lack(self, name: str) -> None:
        (self.programs / name).unlink()

    def installs(self, install: str = "exit 0", **commands: str) -> None:
        commands = {"compile": "true", **commands}
        self.write(
            "installer", INSTALLER.format(install=install, python=sys.executable, **commands)
        )

    def version(self, folder: str = ".venv") -> str:
        return (self.root / folder / "base").read_text().split()[0]

    def start(self, *first: Path, then: str = "echo $PATH", **more: str) -> "subprocess.Popen[str]":
        path = os.pathsep.join(str(folder) for folder in (*first, self.programs))
        return subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", f"source scripts/environment; {then}"],
            cwd=self.root,
            env={"PATH": path, "HOME": str(self.root.parent), **more},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def run(self, *first: Path, **more: str) -> tuple[int, str, str]:
        process = self.start(*first, **more)
        out, err = process.communicate(timeout=60)
        return process.returncode, out, err

    @property
    def builds(self) -> int:
        noted = self.root / "builds"
        return len(noted.read_text().splitlines()) if noted.exists() else 0


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    return Checkout(tmp_path)


def test_the_first_run_builds_and_the_second_does_not(checkout: Checkout) -> None:
    code, out, err = checkout.run()
    assert (code, err) == (0, "")
    assert out.splitlines()[-1].startswith(f"{checkout.root}/.venv/bin:")
    assert checkout.run()[0] == 0
    assert checkout.builds == 1


@pytest.mark.parametrize("changed", ["pyproject.toml", "scripts/constraints.txt"])
def test_a_changed_input_builds_again(checkout: Checkout, changed: str) -> None:
    checkout.run()
    (checkout.root / changed).write_text("two")
    assert checkout.run()[0] == 0
    assert checkout.builds == 2


def test_every_run_brings_the_compiled_cores_up_to_date_unless_that_is_switched_off(
    checkout: Checkout,
) -> None:
    checkout.run()
    checkout.run()
    checkout.run(TWINLEDGER_COMPILE="0")
    assert (checkout.root / "compilations").read_text() == "compile\n" * 2


def test_a_failing_compiler_is_reported_and_stops_nothing(checkout: Checkout) -> None:
    checkout.installs(compile="echo broken >&2; exit 1")
    for _ in range(2):
        code, _, err = checkout.run()
        assert (code, err) == (0, "broken\n")


def test_a_checkout_that_was_moved_builds_again(checkout: Checkout) -> None:
    checkout.run()
    checkout.root = checkout.root.rename(checkout.root.parent / "elsewhere")
    assert checkout.run()[0] == 0
    assert checkout.builds == 2


def test_a_changed_input_builds_again_from_within_the_environment(checkout: Checkout) -> None:
    checkout.run()
    (checkout.root / "pyproject.toml").write_text("two")
    activated = checkout.root / ".venv" / "bin"
    code, _, err = checkout.run(activated)
    assert (code, err) == (0, "")
    assert checkout.builds == 2


def test_a_program_started_in_the_environment_keeps_its_compiled_files(checkout: Checkout) -> None:
    then = "echo ${PYTHONDONTWRITEBYTECODE-kept}"
    code, out, err = checkout.run(then=then, PYTHONDONTWRITEBYTECODE="1")
    assert (code, err) == (0, "")
    assert out.splitlines()[-1] == "kept"


def test_extras_are_added_when_they_are_wanted_and_dev_includes_all(checkout: Checkout) -> None:
    shutil.copy(SCRIPTS.parent / "pyproject.toml", checkout.root)
    checkout.run(TWINLEDGER_EXTRAS="quickstart")
    (checkout.root / ".venv" / "kept").touch()
    for extras in ("quickstart", "quickstart,node,mirror", "node", "", "docs"):
        assert checkout.run(TWINLEDGER_EXTRAS=extras)[0] == 0
    installed = (checkout.root / "builds").read_text().split()
    assert installed == [".[quickstart]", ".[quickstart,node,mirror]", ".[dev]"]
    assert (checkout.root / ".venv" / "kept").exists()


def test_a_rebuilt_environment_keeps_the_extras_that_it_had(checkout: Checkout) -> None:
    shutil.copy(SCRIPTS.parent / "pyproject.toml", checkout.root)
    checkout.run(TWINLEDGER_EXTRAS="node,mirror")
    (checkout.root / "scripts" / "constraints.txt").write_text("two")
    checkout.installs("exit 1")
    assert checkout.run(TWINLEDGER_EXTRAS="connectors")[0] == 1
    checkout.installs()
    assert checkout.run(TWINLEDGER_EXTRAS="docs,node")[0] == 0
    assert (checkout.root / "builds").read_text().split()[-1] == ".[node,mirror,docs]"


def test_an_environment_without_a_record_of_extras_is_rebuilt_whole(checkout: Checkout) -> None:
    checkout.run()
    (checkout.root / ".venv" / "extras").unlink()
    shutil.copy(SCRIPTS.parent / "pyproject.toml", checkout.root)
    assert checkout.run(TWINLEDGER_EXTRAS="quickstart")[0] == 0
    assert (checkout.root / "builds").read_text().split() == [".[dev]", ".[dev]"]


def test_an_extra_whose_installation_failed_is_installed_again(checkout: Checkout) -> None:
    shutil.copy(SCRIPTS.parent / "pyproject.toml", checkout.root)
    checkout.installs("[ -e repaired ] || [ $last != '.[dev]' ]")
    assert checkout.run(TWINLEDGER_EXTRAS="client")[0] == 0
    assert checkout.run()[0] == 1
    (checkout.root / "repaired").touch()
    assert (checkout.run()[0], checkout.builds) == (0, 3)


def test_a_misspelt_extra_is_refused_before_anything_is_built(checkout: Checkout) -> None:
    shutil.copy(SCRIPTS.parent / "pyproject.toml", checkout.root)
    code, _, err = checkout.run(TWINLEDGER_EXTRAS="node,miror")
    assert code == 1
    assert "there is no extra 'miror'" in err
    assert not (checkout.root / ".venv").exists()


def test_a_client_is_installed_on_a_machine_that_cannot_compile_plyvel(checkout: Checkout) -> None:
    shutil.copy(SCRIPTS.parent / "pyproject.toml", checkout.root)
    checkout.lack("g++")
    assert checkout.run(TWINLEDGER_EXTRAS="client")[0] == 0
    assert checkout.run(TWINLEDGER_EXTRAS="node")[0] == 69


def test_an_environment_made_by_hand_is_not_trusted(checkout: Checkout) -> None:
    checkout.run()
    (checkout.root / ".venv" / "ready").unlink()
    checkout.run()
    assert checkout.builds == 2


def test_a_failed_build_leaves_no_marker_and_is_made_again(checkout: Checkout) -> None:
    checkout.installs("exit 1")
    code, _, err = checkout.run()
    assert code == 1
    assert "could not be installed" in err
    assert not (checkout.root / ".venv" / "ready").exists()
    checkout.installs()
    assert checkout.run()[0] == 0
    assert checkout.builds == 2


def test_two_runs_at_once_build_once(checkout: Checkout) -> None:
    # The build lasts until both runs have been started.
    checkout.installs("while [ ! -e both ]; do cat /dev/null; done")
    runs = [checkout.start(), checkout.start()]
    (checkout.root / "both").touch()
    for process in runs:
        _, err = process.communicate(timeout=60)
        assert process.returncode == 0, err
    assert checkout.builds == 1


def test_a_missing_ensurepip_is_named_with_its_remedy(checkout: Checkout) -> None:
    checkout.have_python(ensurepip="exit 1")
    checkout.have_programs("apt-get")
    code, _, err = checkout.run()
    assert code == 69
    assert "has no ensurepip" in err
    assert advised_command(err) == "apt-get install python3.14-venv"
    assert checkout.builds == 0


def test_without_a_suitable_python_it_lists_the_supported_versions(checkout: Checkout) -> None:
    checkout.write("python3.14", "#!/bin/sh\nexit 127\n")
    code, _, err = checkout.run()
    assert code == 1
    assert "neither Python 3.14 nor 3.15 was found" in err


def advised_command(err: str) -> str:
    command = err.splitlines()[-1].strip()
    assert command.startswith("sudo ") == (os.geteuid() != 0)
    return command.removeprefix("sudo ")


def test_a_failure_does_not_close_the_terminal_that_sourced_the_script(checkout: Checkout) -> None:
    checkout.installs("exit 1")
    done = subprocess.run(
        ["bash", "-c", "source scripts/environment; echo still open after $?"],
        cwd=checkout.root,
        env={"PATH": str(checkout.programs)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout.splitlines()[-1] == "still open after 1"


def test_exactly_the_pythons_that_the_package_allows_are_used(checkout: Checkout) -> None:
    project = tomllib.loads((SCRIPTS.parent / "pyproject.toml").read_text())["project"]
    versions = [f"3.{minor}" for minor in range(11, 18)]
    for version in versions:
        checkout.have_python(version)
    programs = " ".join(f"python{version}" for version in versions)
    _, out, _ = checkout.run(then=f"scripts/pythons {programs} >listed")
    listed = (checkout.root / "listed").read_text().split()[::2]
    assert listed == list(SpecifierSet(project["requires-python"]).filter(versions)), out
    assert listed == [(SCRIPTS.parent / ".python-version").read_text().strip(), "3.15"]


def test_a_python_that_only_pyenv_has_is_used(checkout: Checkout) -> None:
    checkout.have_python("3.15")
    in_pyenv = checkout.root.parent / ".pyenv" / "versions" / "3.15.2" / "bin"
    in_pyenv.mkdir(parents=True)
    (checkout.programs / "python3.15").rename(in_pyenv / "python")
    (checkout.programs / "python3.14").unlink()
    assert checkout.run()[0] == 0
    assert checkout.version() == "3.15"


@pytest.mark.parametrize(("answer", "chosen"), [("true", "bin"), ("false", "earlier")])
def test_the_distributions_python_is_preferred_to_one_earlier_on_the_path(
    checkout: Checkout, tmp_path: Path, answer: str, chosen: str
) -> None:
    earlier = tmp_path / "earlier"
    earlier.mkdir()
    (checkout.programs / "python3.14").rename(earlier / "python3.14")
    checkout.have_python(of_the_distribution=answer)
    assert checkout.run(earlier)[0] == 0
    base = (checkout.root / ".venv" / "base").read_text()
    assert base == f"3.14 {tmp_path / chosen / 'python3.14'}\n"


def test_an_environment_keeps_the_python_that_was_named_for_it(checkout: Checkout) -> None:
    checkout.have_python("3.15")
    assert checkout.run(PYTHON="python3.15")[0] == 0
    assert checkout.run()[0] == 0
    assert (checkout.version(), checkout.builds) == ("3.15", 1)


def test_a_named_python_that_is_unsupported_is_not_replaced_by_another(checkout: Checkout) -> None:
    checkout.have_python("3.13")
    code, _, err = checkout.run(PYTHON="python3.13")
    assert (code, checkout.builds) == (1, 0)
    assert "PYTHON=python3.13 is neither Python 3.14 nor 3.15" in err


WITHOUT_LEVELDB = """#!/bin/sh
case "$*" in *-lleveldb*) test -e "$CPLUS_INCLUDE_PATH/leveldb" ;; esac
"""
UNPACKS = "#!/bin/sh\nmkdir -p usr/include/leveldb usr/lib/x86_64-linux-gnu\n"


def test_a_machine_without_leveldb_gets_its_distributions_copy_in_the_environment(checkout) -> None:
    checkout.write("g++", WITHOUT_LEVELDB)
    checkout.write("dpkg-deb", UNPACKS)
    checkout.have_programs("apt-get")
    code, out, _ = checkout.run()
    assert (code, checkout.builds) == (0, 1)
    assert ".venv gets its own copy" in out
    assert sorted(it.name for it in (checkout.root / ".venv/leveldb").iterdir()) == [
        "include",
        "lib",
    ]
    assert "-rpath,$ORIGIN/../../../../leveldb/lib" in (checkout.root / "plyvel").read_text()


def test_if_leveldb_cannot_be_fetched_the_command_that_installs_it_is_named(checkout) -> None:
    checkout.write("g++", WITHOUT_LEVELDB)
    checkout.write("apt-get", "#!/bin/sh\nexit 100\n")
    code, _, err = checkout.run()
    assert (code, checkout.builds) == (69, 0)
    assert "libleveldb-dev" in advised_command(err)


@pytest.mark.parametrize("version", ["3.14", "3.15"])
def test_only_python_3_15_gets_the_macro_that_wntr_needs(checkout, version) -> None:
    checkout.have_python(version)
    checkout.installs('echo "$CPPFLAGS" >flags')
    assert checkout.run(PYTHON=f"python{version}")[0] == 0
    assert ("PyWeakref_GET_OBJECT" in (checkout.root / "flags").read_text()) == (version == "3.15")


@pytest.mark.parametrize(
    "command",
    [
        "apt-get install g++ libleveldb-dev python3.15-dev",
        "dnf install gcc-c++ leveldb-devel python3.15-devel",
        "zypper install gcc-c++ leveldb-devel python315-devel",
        "pacman -S --needed gcc leveldb",
    ],
)
def test_without_a_compiler_it_stops_early_with_this_distributions_command(
    checkout: Checkout, command: str
) -> None:
    checkout.have_python("3.15")
    checkout.lack("g++")
    for name in ("sudo", command.split(maxsplit=1)[0]):
        checkout.write(name, "#!/bin/sh\necho ran >>builds\n")
    code, _, err = checkout.run(PYTHON="python3.15")
    assert (code, checkout.builds) == (69, 0)
    assert advised_command(err) == command


def test_a_mac_is_told_to_brew_leveldb_and_then_compiles_plyvel_for_it(checkout: Checkout) -> None:
    checkout.installs('echo "$CPPFLAGS" >flags')
    checkout.lack("g++")
    checkout.write("brew", "#!/bin/sh\necho /brew\n")
    code, _, err = checkout.run(OSTYPE="darwin24")
    assert (code, err.splitlines()[-1].strip()) == (69, "brew install leveldb")
    checkout.have_programs("g++")
    assert checkout.run(OSTYPE="darwin24")[0] == 0
    assert (checkout.root / "plyvel").read_text() == "-I/brew/include -fno-rtti -L/brew/lib\n"
    assert (checkout.root / "flags").read_text() == "\n"


def test_headers_that_the_python_has_are_not_asked_for(checkout: Checkout) -> None:
    checkout.lack("g++")
    checkout.have_programs("apt-get")
    (checkout.programs / "include").mkdir()
    (checkout.programs / "include" / "Python.h").touch()
    assert advised_command(checkout.run()[2]) == "apt-get install g++ libleveldb-dev"


def test_one_command_is_enough_on_a_machine_that_lacks_everything(checkout: Checkout) -> None:
    checkout.have_python("3.14", ensurepip="exit 1")
    checkout.lack("g++")
    checkout.have_programs("apt-get")
    command = advised_command(checkout.run(PYTHON="python3.14")[2])
    assert command == "apt-get install python3.14-venv g++ libleveldb-dev python3.14-dev"


def test_each_python_is_tested_in_its_own_environment_even_after_one_failed(
    checkout: Checkout,
) -> None:
    checkout.have_python("3.15")
    checkout.write("pytest", '#!/bin/sh\n[ "$1 $TWINLEDGER_VENV_SUFFIX" = "some -3.15" ]\n')
    code, out, _ = checkout.run(then="scripts/test --pythons some")
    assert code == 1
    assert out.splitlines()[-2:] == ["test: Python 3.14 FAILED", "test: Python 3.15 passed"]
    assert [checkout.version(".venv-3.14"), checkout.version(".venv-3.15")] == ["3.14", "3.15"]
