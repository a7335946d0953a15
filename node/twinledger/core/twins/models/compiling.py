"""Compiling a model: its own lines, those of its parents, and those of its components."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.twins.models.checking import CompiledModel
from twinledger.core.twins.models.definition import Definition, too_large
from twinledger.core.twins.models.table import (
    TABLE_BYTES_MAX,
    Table,
    lines_of,
    look_up,
    table_of,
    tag_of,
)

EXTENDS_DEPTH_MAX: Final = 10
"""DTDL's limit on a chain of `extends`."""

_Known = Callable[[str], CompiledModel | None]


def compile_model(definition: Definition, known: _Known) -> CompiledModel:
    """Compiles a model. The work is bounded by one largest table for each model that it needs.

    Args:
        definition: The model.
        known: Returns a model that was compiled before, or None.

    Raises:
        LedgerError: MODEL_NOT_FOUND, MODEL_INVALID or MODEL_TOO_LARGE.
    """
    lines: set[str] = set()
    size = 1
    for group in _groups_of_lines(definition, known):
        new = set(group) - lines
        size += sum(map(len, new)) + len(new)
        if size > TABLE_BYTES_MAX:
            raise too_large(definition.id)
        lines |= new
    table = table_of(lines)
    _check_keys(definition, table)
    return CompiledModel(definition.id, table)


def _groups_of_lines(definition: Definition, known: _Known) -> Iterator[list[str]]:
    depth = 0
    for model_id in definition.extends:
        table, parent_depth = _needed(definition, "extends", model_id, known)
        depth = max(depth, parent_depth + 1)
        yield lines_of(table)
    if depth > EXTENDS_DEPTH_MAX:
        raise _invalid(definition, "extends", f"it is more than {EXTENDS_DEPTH_MAX} levels deep")
    for name, model_id in definition.components:
        table, _ = _needed(definition, name, model_id, known)
        if " component " in table:
            raise _invalid(
                definition, name, f"a component's model cannot have components: {model_id}"
            )
        # A component's schemas and tags are shared, but the whole does not become what the part is.
        yield [
            line if line[0] in "#@" else f"{name}/{line}"
            for line in lines_of(table)
            if line[0] != "<"
        ]
    own = f"@{tag_of(definition.id)} {definition.id} {definition.dtdl_version} {depth}"
    yield [own, *definition.lines]


def _needed(definition: Definition, part: str, model_id: str, known: _Known) -> tuple[Table, int]:
    """Returns the table of a parent or component, and the depth of its `extends`."""
    model = known(model_id)
    if model is None:
        raise LedgerError(Code.MODEL_NOT_FOUND, f"{model_id}, which {definition.id} needs")
    _, dtdl_version, depth = _tagged(model.table, tag_of(model_id))
    if int(dtdl_version) > definition.dtdl_version:
        raise _invalid(definition, part, f"DTDL 2 cannot use {model_id}, which is DTDL 3")
    return model.table, int(depth)


def _check_keys(definition: Definition, table: Table) -> None:
    """Refuses two different lines with one key. Tags sort before the names that rely on them."""
    lines = [line.split(" ", 2) for line in lines_of(table)]
    for first, second in pairwise(lines):
        key = first[0]
        if key != second[0] or key.startswith("#"):
            continue
        if key.startswith("@"):
            rule = f"the ids {first[1]} and {second[1]} have the same short hash; change one"
            raise _invalid(definition, "id", rule)
        owners = sorted([_tagged(table, line[1])[0] for line in (first, second)])
        raise _invalid(definition, key, f"both {owners[0]} and {owners[1]} define this name")


def _tagged(table: Table, tag: str) -> list[str]:
    return (look_up(table, f"@{tag}") or "").split(" ")


def _invalid(definition: Definition, part: str, rule: str) -> LedgerError:
    return LedgerError(Code.MODEL_INVALID, f"in {definition.id}, {shortened(part, 64)}: {rule}")
