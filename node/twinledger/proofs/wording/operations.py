"""The words for operations and their parts. Importing this module fails if a kind has none."""

from __future__ import annotations

from twinledger.ledger.canonical import CanonicalValue
from twinledger.proofs.wording.catalogue import complete, operation_words, say
from twinledger.v1.governance_pb2 import Propose
from twinledger.v1.operation_pb2 import Operation


def describe(operation: Operation, *, done: bool) -> str:
    """Returns the words that follow an operation's authors, such as `set pump-7's flow to 13.0`.

    Args:
        operation: The operation as it was signed; it may be hostile.
        done: Whether it took effect. If not, the verbs are infinitives, to follow `asked to`.
    """
    return operation_words(operation, done)


def content_phrase(twin_id: str, path: str) -> str:
    """Returns `pump-7's private price`, or `pump-7's file manual.pdf`."""
    return say("content", twin_id, path)


def answer_phrase(result: CanonicalValue, error: str) -> str:
    """Returns the words that follow `answered`: `as done`, or `as failed, saying "jammed"`."""
    return say("command_answer", result, error)


def subject_phrase(subject: str) -> str:
    """Returns whom a rule is about, such as `every device of utility`."""
    return say("subject", subject)


def party_phrase(party: str) -> str:
    """Returns who answers for a party of an approval, such as `an admin of utility`."""
    return say("party", party)


complete("operation", Operation.DESCRIPTOR.oneofs_by_name["kind"].fields)
complete("proposal", Propose.DESCRIPTOR.oneofs_by_name["change"].fields)
