"""The words for operations and their parts. Importing this module fails if a kind has none."""

from __future__ import annotations

from twinledger.consortium.files.join_file import JoinFile
from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.errors import Code, LedgerError
from twinledger.proofs.wording.catalogue import complete, say
from twinledger.proofs.wording.functions import choice
from twinledger.v1.governance_pb2 import Propose
from twinledger.v1.operation_pb2 import Operation


def describe(operation: Operation | None, *, done: bool) -> str:
    """Returns the words that follow an operation's authors, such as `set pump-7's flow to 13.0`.

    Args:
        operation: The operation as it was signed; it may be hostile.
        done: Whether it took effect. If not, the verbs are infinitives, to follow `asked to`.
    """
    operation = operation or Operation()
    try:
        _check_known(operation)
        kind = choice(operation, "kind")
        words = say("operation_words", kind["key"], kind["content"], done)
    except LedgerError:
        words = say("unreadable", done)
    is_vote = not done and operation.WhichOneof("kind") in ("propose", "vote")
    return f"{words}, {say('as_a_vote')}" if is_vote else words


def _check_known(operation: Operation) -> None:
    """A field of a newer version could change the meaning of those that are known."""
    known = Operation()
    known.CopyFrom(operation)
    known.DiscardUnknownFields()
    if known.SerializeToString() != operation.SerializeToString():
        raise LedgerError(Code.UNKNOWN_FIELD)


def content_phrase(twin_id: str, path: str) -> str:
    """Returns `pump-7's private price`, or `pump-7's file manual.pdf`."""
    return say("content", twin_id, path)


def answer_phrase(result: CanonicalValue, error: str) -> str:
    """Returns the words that follow `answered`: `as done`, or `as failed, saying "jammed"`."""
    return say("command_answer", result, error)


def subject_phrase(subject: str) -> str:
    """Returns whom a rule is about, such as `every device of utility`."""
    return say("subject", subject)


def newcomer(join_file: bytes) -> str:
    """Returns the name of the member in a join file; empty if the file is invalid."""
    try:
        return JoinFile.parse(join_file).member.name
    except LedgerError:
        return ""


complete("operation", Operation.DESCRIPTOR.oneofs_by_name["kind"].fields)
complete("proposal", Propose.DESCRIPTOR.oneofs_by_name["change"].fields)
