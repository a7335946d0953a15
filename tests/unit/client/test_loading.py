"""Imports cost start-up time, so the SDK's names are loaded on first use."""

import ast
from importlib import import_module
from pathlib import Path

import pytest

import twinledger.client
from tests.support.imports import loaded_by
from twinledger.core.twins.operations.registry import KINDS


def imports_that_type_checkers_see() -> list[tuple[str, str]]:
    """Module and name of everything that the package's stub imports from its own modules."""
    tree = ast.parse(
        Path(twinledger.client.__file__).with_suffix(".pyi").read_text(encoding="utf-8")
    )
    imports = [
        (node.module or "", alias.name)
        for node in ast.walk(tree)
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
    ]
    return [(module, name) for module, name in imports if module.startswith("twinledger.")]


def test_every_public_name_resolves_to_what_type_checkers_see():
    seen = imports_that_type_checkers_see()
    assert sorted(name for _, name in seen) == sorted(vars(twinledger.client)["__all__"])
    for module, name in seen:
        home = import_module(module)
        there = getattr(home, name, None) or import_module(f"{module}.{name}")
        assert getattr(twinledger.client, name) is there


def test_a_name_that_is_not_there_is_an_attribute_error():
    misspelt = "Recipt"
    with pytest.raises(AttributeError, match="no attribute 'Recipt'"):
        getattr(twinledger.client, misspelt)


def test_an_identity_loads_without_grpc():
    loaded = loaded_by("from twinledger.client import Identity")
    assert "twinledger.system.credentials.identity" in loaded
    assert "grpc" not in loaded


def test_an_update_ends_no_key_as_a_client_assumes_without_loading_the_kinds():
    assert not KINDS["update_twin"].may_end_keys
