"""The extras name the libraries that are imported, in releases that were tested."""

import ast
import re
import sys
import tomllib
from importlib.metadata import version
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.version import Version

ROOT = Path(__file__).resolve().parents[3]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
EXTRAS = PROJECT["optional-dependencies"]
MIRROR = {Requirement(each).name for each in EXTRAS["mirror-core"]} | {"pyarrow"}
OF_BASE_AND_CLIENT = {"cachetools", "cryptography", "google", "grpc", "nacl"}


def imported_by(file: Path) -> set[str]:
    modules: list[str] = []
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import):
            modules += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            modules.append(node.module or "")
    return {module.partition(".")[0] for module in modules}


@pytest.mark.slow
def test_the_extra_names_exactly_the_libraries_that_the_mirror_imports() -> None:
    package = ROOT / "node" / "twinledger"
    files = [
        *(package / "mirror").rglob("*.py"),
        *(package / "portal").rglob("*.py"),
        package / "cli" / "publishing" / "labels.py",
    ]
    of_lake = {Requirement(each).name for each in EXTRAS["lake"]}
    libraries = set[str]().union(
        *(imported_by(it) - (of_lake if "iceberg" in it.parts else set()) for it in files)
    )
    libraries -= sys.stdlib_module_names
    libraries.remove("apprise")  # only for messages to people
    libraries.remove("duckdb")  # only for private series, and not in mirror-core
    assert libraries - OF_BASE_AND_CLIENT - {"click"} == {name.replace("-", "_") for name in MIRROR}


@pytest.mark.parametrize(("extra", "name"), [("mirror-core", "nicegui"), ("node", "grpcio")])
def test_a_library_whose_internals_are_used_has_only_the_tested_minor_version(
    extra: str, name: str
) -> None:
    libraries = map(Requirement, PROJECT["optional-dependencies"][extra])
    (allowed,) = (each.specifier for each in libraries if each.name == name)
    tested = Version(version(name))
    near = [f"{tested.major}.{tested.minor + step}" for step in (0, 1)]
    assert list(allowed.filter([f"{tested.major - 1}.99", *near])) == near[:1]


def test_the_sdk_allows_the_oldest_libraries_that_its_stubs_accept() -> None:
    declared = (*PROJECT["dependencies"], *PROJECT["optional-dependencies"]["client"])
    allowed = {each.name: each.specifier for each in map(Requirement, declared)}
    stubs = ROOT / "proto" / "twinledger" / "v1"
    (protobuf,) = re.findall(r"Python Version: (\S+)", (stubs / "operation_pb2.py").read_text())
    (grpcio,) = re.findall(
        r"GENERATED_VERSION = '(.+)'", (stubs / "ledger_service_pb2_grpc.py").read_text()
    )
    assert protobuf in allowed["protobuf"]
    assert grpcio in allowed["grpcio"]


def test_no_module_reads_an_attribute_that_the_oldest_protobuf_lacks() -> None:
    files = (ROOT / "node" / "twinledger").rglob("*.py")
    assert [file for file in files if re.search(r"\.is_repeated\b", file.read_text())] == []


def test_the_servers_accept_no_older_minor_version_of_a_library_than_the_tested_one() -> None:
    for extra in ("node", "mirror", "mirror-core", "connectors"):
        for library in map(Requirement, PROJECT["optional-dependencies"][extra]):
            if library.name != "twinledger":
                [oldest] = (each.version for each in library.specifier if each.operator == ">=")
                assert Version(oldest).release[:2] == Version(version(library.name)).release[:2]


def libraries(*extras: str) -> set[str]:
    names = set[str]()
    for each in (Requirement(line) for extra in extras for line in EXTRAS[extra]):
        names |= {each.name} | libraries(*(each.extras if each.name == "twinledger" else ()))
    return names


@pytest.mark.parametrize("file", ["scripts/deploy/Dockerfile", "docs/operations/install.md"])
def test_the_image_and_the_manuals_installation_have_the_libraries_of_every_format(file) -> None:
    (chosen,) = re.findall(r"EXTRAS=(\S+)", (ROOT / file).read_text())
    assert libraries(*chosen.split(",")) >= libraries("exchange") | MIRROR


def test_the_quickstart_installs_only_the_libraries_of_a_node_a_mirror_and_its_story() -> None:
    added = libraries("quickstart") - libraries("node", "mirror-core")
    assert added == {"six", "wntr"}
    assert libraries("quickstart") & libraries("exchange") == libraries("client") | {"twinledger"}
    assert "TWINLEDGER_EXTRAS=quickstart " in (ROOT / "scripts" / "quickstart").read_text()
