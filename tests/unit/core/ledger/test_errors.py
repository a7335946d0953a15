"""The error every layer raises, the catalogue, and the page about it."""

import ast
import inspect
import pickle
import re
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.catalogue import CATALOGUE, REJECTIONS
from twinledger.core.ledger.catalogue.page import render
from twinledger.core.ledger.errors import Code, LedgerError, invariant, summary_of, suppress_codes

PAGE = Path(__file__).resolve().parents[4] / "docs" / "errors.md"
GRPC_STATUSES = {
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "OUT_OF_RANGE",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
}


@pytest.mark.parametrize("code", Code)
def test_every_code_has_a_sentence_a_next_step_and_a_status(code: Code):
    entry = CATALOGUE[code]
    assert code.value == code.name
    assert entry.sentence[0].isupper()
    assert not entry.sentence.endswith(".")
    assert entry.next_step.endswith(".")
    assert entry.status in GRPC_STATUSES


def test_no_code_appears_in_two_sections_and_none_is_missing():
    assert sorted(CATALOGUE) == sorted(Code)
    assert render().count("\n### ") == len(Code)


def test_the_page_of_errors_is_up_to_date():
    assert PAGE.read_text(encoding="utf-8") == render()


def test_an_error_speaks_in_sentences():
    error = LedgerError(Code.TWIN_NOT_FOUND, "pump-7")
    assert error.message == "There is no such twin: pump-7."
    assert error.next_step == "Check the id, or create the twin first."
    assert error.summary == "TWIN_NOT_FOUND: There is no such twin: pump-7."
    assert LedgerError(Code.STOPPING).message == "This node is stopping."


def test_an_error_survives_the_transfer_to_another_process():
    error = pickle.loads(pickle.dumps(LedgerError(Code.POOL_FULL, "4096", 250_000)))
    assert (error.code, error.detail, error.retry_after_us) == (Code.POOL_FULL, "4096", 250_000)


def test_a_broken_invariant_is_an_internal_error():
    invariant("anything true", "it holds")
    with refused(Code.INTERNAL, "it must hold"):
        invariant("", "it must hold")


def test_faults_of_a_node_are_never_rejections():
    assert not REJECTIONS & {Code.INTERNAL, Code.DATA_DAMAGED, Code.DISK_FULL, Code.STOPPING}
    assert {Code.MALFORMED, Code.DUPLICATE, Code.TWIN_EXISTS, Code.LAST_ADMIN} <= REJECTIONS


def test_the_text_of_an_error_ends_with_the_next_step():
    error = LedgerError(Code.TWIN_NOT_FOUND, "pump-7")
    assert str(error) == f"TWIN_NOT_FOUND: There is no such twin: pump-7. Next: {error.next_step}"


def test_any_exception_has_a_summary_without_advice():
    error = LedgerError(Code.TWIN_NOT_FOUND, "pump-7")
    assert (summary_of(error), summary_of(OSError("full"))) == (error.summary, "full")


def embeds(node: ast.AST, name: str | None) -> bool:
    """Whether the node is `str(name)`, or `{name}` in an f-string."""
    match node:
        case ast.Call(ast.Name("str"), [ast.Name(used)]) | ast.FormattedValue(ast.Name(used), -1):
            return used == name
    return False


@pytest.mark.slow
def test_no_handler_copies_the_advice_of_an_error_into_another_text():
    package = Path(inspect.getfile(LedgerError)).parents[2]
    texts = {path: path.read_text(encoding="utf-8") for path in package.rglob("*.py")}
    copies = [
        f"{path}:{handler.lineno}: use .summary or summary_of()"
        for path, text in texts.items()
        if re.search(r"except .*LedgerError.* as ", text)
        for handler in ast.walk(ast.parse(text))
        if isinstance(handler, ast.ExceptHandler) and handler.type
        if "LedgerError" in ast.unparse(handler.type)
        if any(embeds(node, handler.name) for node in ast.walk(handler))
    ]
    assert copies == []


def test_suppress_codes_lets_errors_with_other_codes_pass() -> None:
    with suppress_codes(Code.PRUNED, Code.TWIN_NOT_FOUND):
        raise LedgerError(Code.TWIN_NOT_FOUND)
    for other in (LedgerError(Code.ACCESS_DENIED), KeyError("no code")):
        with pytest.raises(type(other)), suppress_codes(Code.PRUNED):
            raise other
