"""The upper bound on throughput for any ledger in which every node checks every signature."""

import os
import time

from twinledger.ledger.keys import SigningKey, verify

_CHECKS = 2_000
_MESSAGE_BYTES = 512
"""About the size of a transaction with a value of 256 bytes."""


def seconds_per_check() -> float:
    """Returns the CPU time of one signature check as execution does it: the best of five runs."""
    key = SigningKey.generate()
    message = os.urandom(_MESSAGE_BYTES)
    signature = key.sign(message)
    return min(_timed(key.public_key, message, signature) for _ in range(5)) / _CHECKS


def _timed(public_key: bytes, message: bytes, signature: bytes) -> float:
    started = time.process_time()
    for _ in range(_CHECKS):
        verify(public_key, message, signature)
    return time.process_time() - started


def bound(check_seconds: float, nodes: int) -> float:
    """Returns the most transactions per second that this machine could check on all its nodes."""
    return len(os.sched_getaffinity(0)) / (nodes * check_seconds)
