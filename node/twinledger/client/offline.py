"""Checks models and rules in files, and writes models as DTDL or Python. It needs no ledger."""

import json
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from twinledger.client.dtdl import parser, python_source
from twinledger.client.models import InvalidDocuments, read_documents
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.twins.models.naming import ModelNames
from twinledger.system.arguments.checking import checked
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import (
    errors_naming,
    read_file,
    read_rule_file,
    replace_file,
)
from twinledger.system.warning import warn
from twinledger.v1.model_pb2 import Model

if TYPE_CHECKING:
    from twinledger.client import rule_text
else:
    rule_text = deferred("twinledger.client.rule_text")


@frozen
class CheckedModels:
    """The outcome of `check_models`.

    Attributes:
        models: The models of the files, each after those that it needs.
        omissions: What the files declare without effect, on a ledger of any protocol.
    """

    models: tuple[Model, ...]
    omissions: tuple[Finding, ...]


@checked
def check_models(*paths: Path, registered: Iterable[Model] = ()) -> CheckedModels:
    """Checks DTDL files and folders, which may build on the `registered` models.

    Raises:
        InvalidDocuments: the files have problems.
        LedgerError: BAD_REQUEST if a file cannot be read, or a folder has no DTDL.
    """
    texts, skipped = read_documents(paths)
    warn(findings("FILES_SKIPPED", skipped))
    parsed = parser.parse(texts, registered)
    if parsed.problems:
        raise InvalidDocuments(parsed.problems)
    omissions = findings("MODEL_INCOMPLETE", [*parsed.omissions, *parsed.protocol_1_omissions])
    return CheckedModels(parsed.models, tuple(omissions))


@checked
def check_rule(path: Path, *, models: Iterable[Model] = ()) -> "rule_text.Checked":
    """Checks a rule's file against `models`, as `RuleRegistry.check` does against a ledger's.

    A text that names no edition gets the oldest that fits it.

    Raises:
        InvalidRule: with each problem's line and column.
        LedgerError: BAD_REQUEST if the rule names another model.
    """
    text = read_rule_file(path)
    by_id = {model.id: model for model in models}
    for model_id in rule_text.models_named(rule_text.outline(text, ModelNames(by_id))):
        if model_id not in by_id:
            raise LedgerError(Code.BAD_REQUEST, f"no file of --models has the model {model_id}")
    result = rule_text.check_rule(text, models=by_id)
    result.require_valid()
    return result


@checked
def write_classes(models: Sequence[Model], out: Path, *, dry_run: bool = False) -> bool:
    """Writes the Python classes for `ledger.typed`, and returns whether the file was out of date.

    `models` must include all that they build on.

    Raises:
        LedgerError: BAD_REQUEST if `out` exists, and was not generated.
    """
    previous = _generated_text(out)
    text = python_source.python_source(models)
    if text != previous and not dry_run:
        replace_file(out.resolve(), text.encode())
    return text != previous


def _generated_text(out: Path) -> str | None:
    """Returns the text of a generated file, whatever its line ends; None if there is no file."""
    with errors_naming(out, Code.BAD_REQUEST):
        if not out.exists():
            return None
        content = plain_text(read_file(out, Code.BAD_REQUEST)) if out.is_file() else b""
    text = content.decode(errors="replace").replace("\r\n", "\n")
    if not text.startswith(python_source.FIRST_LINE):
        raise LedgerError(Code.BAD_REQUEST, f"{out} was not generated; give --out another name")
    return text


@checked
def dtdl_text(interfaces: Sequence[Mapping[str, Any]], *, ensure_ascii: bool = False) -> str:
    """Returns the result of `Models.export` as the text of one file that `Models.add` accepts.

    It has one line for each interface if it would be too large otherwise.

    Raises:
        LedgerError: BAD_REQUEST if it is too large even so.
    """
    text = json.dumps(interfaces, indent=2, ensure_ascii=ensure_ascii) + "\n"
    if len(text.encode()) > parser.DOCUMENT_BYTES_MAX:
        lines = [
            json.dumps(interface, separators=(",", ":"), ensure_ascii=ensure_ascii)
            for interface in interfaces
        ]
        text = "[\n" + ",\n".join(lines) + "\n]\n"
    if len(text.encode()) > parser.DOCUMENT_BYTES_MAX:
        limit = f"the {parser.DOCUMENT_BYTES_MAX:,} bytes that one DTDL file may have"
        raise LedgerError(Code.BAD_REQUEST, f"the models exceed {limit}; give --out a folder")
    return text
