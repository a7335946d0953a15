"""The effect of a recovery on the state: the first block of the new epoch.

The recovery file travels as the record of a Raft configuration that starts anew
(``consensus.configuration``), so that one log entry changes both the voters and the consortium.
Every node validates it against its own state exactly after the fork: once before it accepts the
entry, and again when it executes it.
"""

from __future__ import annotations

from typing import Final

from twinledger.consensus import BadConfiguration, Configuration, Index, recovery_configuration
from twinledger.core.consortium.configuration import CONFIGURATION_KEY, load_configuration
from twinledger.core.consortium.members import CONSORTIUM_KEY, load_consortium
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.recovery.judging import judge
from twinledger.core.consortium.storing import bury_node, check_new_node
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import StateDraft, StateView, decode_leaf

RECOVERIES: Final = b"recovery/"
"""The prefix of the state keys of recovery files: ``recovery/EPOCH``, with ten digits."""


def recovery_key(epoch: int) -> bytes:
    """Returns the state key of the recovery that opened an epoch."""
    return RECOVERIES + f"{epoch:010d}".encode()


def load_recovery(state: StateView, epoch: int) -> RecoveryFile | None:
    """Returns the recovery that opened an epoch, or None for the first epoch."""
    record = state.get(recovery_key(epoch))
    return None if record is None else read_recovery(record)


def read_recovery(record: bytes) -> RecoveryFile:
    """Decodes the recovery file in a state record; raises DATA_DAMAGED if it contains none."""
    raw = decode_leaf(record)
    try:
        return RecoveryFile.parse(raw if isinstance(raw, bytes) else b"")
    except LedgerError as error:
        raise LedgerError(Code.DATA_DAMAGED, f"the state's recovery: {error.detail}") from error


def configuration_of(previous: Configuration, recovery: RecoveryFile) -> Configuration:
    """Returns the configuration that the new epoch's first log entry carries.

    Args:
        previous: The newest configuration at or below the fork.
        recovery: The file.

    Raises:
        LedgerError: RECOVERY_INVALID if it reuses the id of an earlier node.
    """
    voters = [node.node_id for member in recovery.members for node in member.member.nodes]
    try:
        return recovery_configuration(previous, voters, Index(recovery.fork.height), recovery.raw)
    except BadConfiguration as error:
        raise LedgerError(Code.RECOVERY_INVALID, str(error)) from error


def open_epoch(
    state: StateDraft, configuration: Configuration, parent: tuple[int, bytes], chain_id: bytes
) -> RecoveryFile:
    """Validates a recovery against the state exactly after the fork, and applies it.

    Args:
        state: The state after the parent block.
        configuration: The log entry's configuration; its record is the recovery file.
        parent: The height and header hash of the parent block.
        chain_id: This chain's id.

    Raises:
        LedgerError: if the recovery is refused. The state is then unchanged.
    """
    recovery = RecoveryFile.parse(configuration.record)
    previous = load_consortium(state)
    if (recovery.fork.height, recovery.fork.header_hash) != parent:
        raise LedgerError(Code.RECOVERY_OTHER_HISTORY, f"it forks at {recovery.fork.height}")
    after = judge(recovery, previous, chain_id)
    for _, node in after.nodes:
        check_new_node(state, node)
    if configuration != configuration_of(load_configuration(state), recovery):
        raise LedgerError(
            Code.RECOVERY_INVALID, "the entry's voters are not the nodes that it names"
        )
    for _, node in previous.nodes:
        bury_node(state, node, parent[0] + 1)
    state.put(CONSORTIUM_KEY, after.encode())
    ordering = Configuration(
        configuration.voters, removed=configuration.removed, warrant=configuration.warrant
    )
    state.put(CONFIGURATION_KEY, encode(ordering.encode()))
    state.put(recovery_key(recovery.epoch), encode(recovery.raw))
    return recovery
