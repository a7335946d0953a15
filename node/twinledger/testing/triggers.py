"""Lets time pass, and stops at each moment at which a mirror would trigger a rule.

A mirror's `Outlooks` decide when that is, here on a node's own state.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from twinledger.client import Rejected
from twinledger.client.operations import trigger_rule
from twinledger.consortium.members import load_consortium
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import HOUR_US
from twinledger.ledger.receipt import Receipt
from twinledger.mirror.triggers.outlook import Outlook, Outlooks
from twinledger.mirror.triggers.schedule import BATCH_MAX
from twinledger.storage.chain.store import ChainSnapshot
from twinledger.testing.nodes import Nodes
from twinledger.twins.state_keys import TWINS
from twinledger.v1.operation_pb2 import Operation

STOPS_MAX = 10_000
"""The most moments at which one advance stops."""

_TOGETHER_US: Final = 1_000_000
"""Rules that are due within this time share a block. A mirror is no more punctual."""
_REST_US: Final = 10_000_000
"""The pause before a trigger is repeated that the ledger found not due."""


class Advance:
    """One passage of time, up to `end_us`."""

    def __init__(
        self,
        nodes: Nodes,
        end_us: int,
        skip_to: Callable[[int], object],
        submit: Callable[[Sequence[Operation]], object],
    ) -> None:
        self._nodes, self._end_us = nodes, end_us
        self._skip_to, self._submit = skip_to, submit
        self._outlooks: dict[str, list[Outlook]] = {}
        """Those of each twin that has any."""
        self._resting: dict[tuple[str, str], int] = {}
        """By twin and rule, the earliest time for another trigger."""
        self._height = 0
        self._batch_max = BATCH_MAX

    def run(self) -> None:
        """Returns at `end_us` or a little later, with nothing due.

        Raises:
            Rejected: the ledger refuses a trigger that is due.
            LedgerError: BAD_REQUEST after `STOPS_MAX` moments.
        """
        self._pass_time()
        self._skip_to(self._end_us)
        # Again for all twins: a grant that has begun or expired meanwhile changed none of them.
        self._pass_time()

    def _pass_time(self) -> None:
        self._look(everywhere=True)
        for _ in range(STOPS_MAX):
            if not (planned := self._planned()):
                return
            first_us = planned[0][0]
            self._skip_to(max(at_us for at_us, *_ in planned if at_us <= first_us + _TOGETHER_US))
            now_us = self._look()
            if due := [(twin, rule) for at_us, twin, rule in self._planned() if at_us <= now_us]:
                self._trigger(due[: self._batch_max])
                self._look()
        _, twin_id, rule = planned[0]
        detail = (
            f"rules need a look at more than {STOPS_MAX:,} moments, lately {rule} for {twin_id};"
            " advance the test ledger by less"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)

    def _planned(self) -> list[tuple[int, str, str]]:
        """Returns the times, twins and rules that may be due before the end, earliest first."""
        planned = (
            (max(each.at_us, self._resting.get((twin_id, each.rule), 0)), twin_id, each.rule)
            for twin_id, outlooks in self._outlooks.items()
            for each in outlooks
            if each.at_us is not None
        )
        return sorted(each for each in planned if each[0] <= self._end_us)

    def _look(self, *, everywhere: bool = False) -> int:
        """Renews the outlooks that new blocks or the time may have changed; returns that time."""
        with self._nodes.snapshot() as state:
            height, agreed = state.applied_height or 0, load_consortium(state)
            now_us = max(self._nodes.now_us, state.header(height).time_us)
            self._end_us = max(self._end_us, now_us)  # the clock also runs by itself
            horizon_us = self._end_us - now_us + HOUR_US
            outlooks = Outlooks(state, agreed, height, now_us, horizon_us)
            for twin_id in _all_twins(state) if everywhere else self._stale(state, now_us):
                self._outlooks.pop(twin_id, None)
                if of_twin := outlooks.of_twin(twin_id):
                    self._outlooks[twin_id] = of_twin
        self._height, self._batch_max = height, min(BATCH_MAX, agreed.limits.max_operations)
        return now_us

    def _stale(self, state: ChainSnapshot, now_us: int) -> set[str]:
        """Returns the twins that have changed, read one that has, or may be due."""
        heights = range(self._height + 1, (state.applied_height or 0) + 1)
        receipts = (Receipt.decode(raw) for height in heights for raw in state.receipts(height))
        changed = {event.subject for each in receipts for event in each.events if event.version}
        return changed | {
            twin_id
            for twin_id, outlooks in self._outlooks.items()
            for each in outlooks
            if changed.intersection(each.targets) or (each.at_us or now_us + 1) <= now_us
        }

    def _trigger(self, due: Sequence[tuple[str, str]]) -> None:
        try:
            self._submit([trigger_rule(rule, twin_id) for twin_id, rule in due])
        except Rejected as rejection:
            if rejection.code is Code.RULE_NOT_DUE:
                self._resting |= dict.fromkeys(due, self._nodes.now_us + _REST_US)
            elif len(due) > 1:  # together they may cost more than a transaction may
                self._trigger(due[: len(due) // 2])
                self._trigger(due[len(due) // 2 :])
            else:
                rejection.add_note(f"The test ledger triggered {due[0][1]} for {due[0][0]}.")
                raise


def _all_twins(state: ChainSnapshot) -> Iterable[str]:
    return [key.removeprefix(TWINS).decode() for key, _ in state.scan(TWINS)]
