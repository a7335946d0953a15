"""The verdicts on a bundle of the product's verifier and of docs/formats/verify.py."""

import importlib.util
from pathlib import Path
from types import ModuleType

from tests.support.proofs.cases import Case
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.verify import verify

PAGE = Path(__file__).resolve().parents[3] / "docs" / "formats" / "verify.py"


def reference() -> ModuleType:
    spec = importlib.util.spec_from_file_location("reference_verifier", PAGE)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


REFERENCE = reference()


def verdict(raw: bytes, chain_id: bytes | None, trusted: TrustState | None) -> str:
    try:
        verify(raw, chain_id, trusted)
    except LedgerError as error:
        return str(error.code)
    return "PROVEN"


def reference_verdict(raw: bytes, chain_id: bytes | None, head: bytes | None) -> str:
    try:
        trusted = None if head is None else REFERENCE.trusted_head(head)
        REFERENCE.verify(raw, chain_id, trusted)
    except REFERENCE.Refused as refused:
        return str(refused)
    return "PROVEN"


def both(case: Case, raw: bytes) -> tuple[str, str]:
    ours = verdict(raw, case.chain_id, case.trusted)
    return ours, reference_verdict(raw, case.chain_id, case.head)
