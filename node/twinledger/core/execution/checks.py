"""The checks that a transaction must pass before its operations run.

They are about its chain, its protocol version, its time and its authors.

Admission runs them too, with the node's newest state and its clock, so that it admits only
transactions that execution will accept.
"""

from __future__ import annotations

from twinledger.core.consortium.governance.features import FIRST_VERSION
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.state import StateView
from twinledger.core.ledger.transaction import Author


def check_chain(transaction: Transaction, chain_id: bytes) -> None:
    """Raises WRONG_CHAIN if the transaction is meant for another chain."""
    if transaction.chain_id != chain_id:
        raise LedgerError(Code.WRONG_CHAIN, f"it names {transaction.chain_id.hex()}")


def check_protocol(transaction: Transaction, state: StateView, height: int) -> None:
    """Raises PROTOCOL_TOO_OLD if the block of a height lacks something that a transaction uses."""
    if transaction.protocol != FIRST_VERSION:
        load_protocol(state).require(transaction.protocol, height)


def check_time(transaction: Transaction, time_us: int, limits: Limits) -> None:
    """Checks that the transaction has not expired, and that its id need not be kept too long.

    Raises:
        LedgerError: EXPIRED or LIFETIME_TOO_LONG.
    """
    left_us = transaction.expires_at_us - time_us
    if left_us < 0:
        raise LedgerError(Code.EXPIRED, f"{-left_us} us ago")
    if left_us > limits.max_lifetime_us:
        raise LedgerError(
            Code.LIFETIME_TOO_LONG, f"{left_us} us ahead, at most {limits.max_lifetime_us}"
        )


def check_signers(
    transaction: Transaction,
    state: StateView,
    time_us: int,
    known: dict[IdentityName, IdentityRecord] | None = None,
) -> tuple[IdentityRecord, ...]:
    """Returns every author's record, after checking that the author may sign now.

    `known` holds records that were already read from this state, and gains those that are read.

    Raises:
        LedgerError: UNKNOWN_SIGNER, IDENTITY_REVOKED or IDENTITY_NOT_VALID.
    """
    records = {} if known is None else known
    return tuple([_check_signer(author, state, time_us, records) for author in transaction.authors])


def _check_signer(
    author: Author, state: StateView, time_us: int, known: dict[IdentityName, IdentityRecord]
) -> IdentityRecord:
    record = known.get(author.identity)
    if record is None:
        record = find_identity(state, author.identity)
        if record is None:
            raise LedgerError(Code.UNKNOWN_SIGNER, author.identity)
        known[author.identity] = record
    if record.public_key != author.public_key or record.suite != author.suite:
        raise LedgerError(Code.UNKNOWN_SIGNER, f"{author.identity} has another key")
    if record.revoked:
        raise LedgerError(Code.IDENTITY_REVOKED, author.identity)
    if not record.valid_at(time_us):
        raise LedgerError(Code.IDENTITY_NOT_VALID, author.identity)
    return record
