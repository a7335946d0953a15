"""Runs seeded attempts on a reader, and bounds the time and the memory of each."""

import os
import resource
import time
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import count, takewhile
from random import Random

from twinledger.core.ledger.errors import Code, LedgerError

Attempt = Callable[[Random], object]
"""Makes an input and reads it. A LedgerError is a refusal, and any other error a fault."""

CPU_SECONDS_MAX, GROWTH_KIB_MAX = 5, 300 << 10
SECONDS_VARIABLE, FIRST_VARIABLE = "TWINLEDGER_FUZZ_SECONDS", "TWINLEDGER_FUZZ_FIRST"


def outcome_of(attempt: Attempt, chance: Random) -> str:
    """Returns the code of the refusal, or "accepted"."""
    outcome, before = "accepted", resource.getrusage(resource.RUSAGE_SELF)
    try:
        attempt(chance)
    except LedgerError as error:
        if error.code is Code.INTERNAL:
            raise
        outcome = error.code.name
    after = resource.getrusage(resource.RUSAGE_SELF)
    assert after.ru_utime - before.ru_utime < CPU_SECONDS_MAX
    assert after.ru_maxrss - before.ru_maxrss < GROWTH_KIB_MAX
    return outcome


def outcomes_of(name: str, attempt: Attempt, inputs: int) -> Counter[str]:
    """Makes so many attempts, or as many as fit into the time that the environment names."""
    outcomes = Counter[str]()
    for number in _numbers(inputs):
        try:
            outcomes[outcome_of(attempt, Random(f"{name} {number}"))] += 1
        except Exception as error:
            error.add_note(f"{FIRST_VARIABLE}={number} begins with this input of {name}")
            raise
    print(dict(outcomes))  # for pytest -rP
    return outcomes


def seconds() -> float:
    """Returns the processor time for each case; 0 for a fixed number of inputs."""
    return float(os.environ.get(SECONDS_VARIABLE, "0"))


def _numbers(inputs: int) -> Iterator[int]:
    first = int(os.environ.get(FIRST_VARIABLE, "0"))
    if not seconds():
        return iter(range(first, first + inputs))
    end = time.process_time() + seconds()
    return takewhile(lambda _: time.process_time() < end, count(first))
