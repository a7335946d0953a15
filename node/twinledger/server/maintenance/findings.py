"""The results of `twinledger node check`."""

from dataclasses import dataclass
from enum import StrEnum

from twinledger.core.ledger.errors import LedgerError


class Verdict(StrEnum):
    """How much a finding matters."""

    OK = "ok"
    WARNING = "warning"
    """The node would work for now, or the check could not tell."""
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check, with what to do if that is not well."""

    subject: str
    verdict: Verdict
    text: str


def failure_of(subject: str, error: LedgerError) -> Finding:
    """Returns the finding for an error that would stop the node."""
    return Finding(subject, Verdict.FAILED, f"{error.code}: {error.message} {error.next_step}")
