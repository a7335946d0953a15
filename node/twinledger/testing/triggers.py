"""Lets time pass, and stops at each moment at which a mirror would trigger a rule.

A mirror's `Outlooks` and `Schedule` decide when that is, here on a node's own state.
"""

from collections.abc import Callable, Sequence
from typing import Final

from twinledger.client import Rejected
from twinledger.client.operations import trigger_rule
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, MINUTE_US, SECOND_US
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.twins.state_keys import TWINS
from twinledger.mirror.triggers.outlook import Outlooks
from twinledger.mirror.triggers.schedule import BATCH_MAX, Entry, Schedule
from twinledger.server.storage.chain.store import ChainSnapshot
from twinledger.testing.lookahead import COMPARISONS_MAX, Lookahead
from twinledger.testing.nodes import Nodes
from twinledger.v1.operation_pb2 import Operation

STOPS_MAX = 20_000
"""The most jumps and transactions of one advance."""

_TOGETHER_US: Final = SECOND_US // 4
"""A stop is so much late, so that twins which are due about then share a block."""


class Advance:
    """One passage of time, up to `end_us`. The schedule outlives it, with its limits on repeats."""

    def __init__(
        self,
        nodes: Nodes,
        schedule: Schedule,
        end_us: int,
        skip_to: Callable[[int], object],
        submit: Callable[[Sequence[Operation]], object],
    ) -> None:
        self._nodes, self._schedule = nodes, schedule
        self._skip_to, self._submit = skip_to, submit
        self._ahead = Lookahead(end_us)
        self._height = 0
        self._batch_max = BATCH_MAX
        self._lately = ""
        """The rule and the twin of the last stop."""

    def run(self) -> None:
        """Returns at `end_us` or a little later, when a mirror would have nothing to send.

        Raises:
            Rejected: the ledger refuses a trigger that is due.
            LedgerError: BAD_REQUEST after `STOPS_MAX` moments, or beyond `COMPARISONS_MAX`.
        """
        self._pass_time()
        self._skip_to(self._ahead.end_us)
        # Again for all twins: a grant that has begun or expired meanwhile changed none of them.
        self._pass_time()

    def _pass_time(self) -> None:
        schedule = self._schedule
        stops = 0
        now_us = self._look(everywhere=True)
        while stops <= STOPS_MAX:
            end_us = self._ahead.end_us
            if batch := schedule.next_batch(self._batch_max, now_us):
                self._trigger(batch)
            else:
                # Entries that are ready and not in a batch wait for the end of a pause.
                wake_us = now_us + SECOND_US if schedule.has_ready else schedule.wake_us
                if wake_us is None or wake_us > end_us:
                    return
                self._skip_to(min(wake_us + _TOGETHER_US, end_us))
            stops = stops + 1
            now_us = self._look()
        detail = (
            f"rules need a look at more than {STOPS_MAX:,} moments, lately {self._lately};"
            " advance the test ledger by less"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)

    def _look(self, *, everywhere: bool = False) -> int:
        """Renews the outlooks that new blocks or the time may have changed; returns that time."""
        schedule, ahead = self._schedule, self._ahead
        with self._nodes.snapshot() as state:
            height = state.applied_height or 0
            agreed = load_consortium(state)
            now_us = max(self._nodes.now_us, state.header(height).time_us)
            ahead.end_us = max(ahead.end_us, now_us)  # the clock also runs by itself
            schedule.members = [member.name for member in agreed.members]
            outlooks = Outlooks(state, agreed, height, now_us, ahead.next_change_us)
            stale = _all_twins(state) if everywhere else self._changed(state)
            for entry in schedule.woken(height, now_us):
                stale.add(entry.twin_id)
                self._lately = f"{entry.outlook.rule} for {entry.twin_id}"
            for twin_id in sorted(stale):
                schedule.put(twin_id, outlooks.of_twin(twin_id), height, now_us)
                if ahead.is_too_far:
                    raise _too_far(twin_id)
        self._height, self._batch_max = height, min(BATCH_MAX, agreed.limits.max_operations)
        return now_us

    def _changed(self, state: ChainSnapshot) -> set[str]:
        """Returns the twins that have changed since the last look, or read one that has."""
        heights = range(self._height + 1, (state.applied_height or 0) + 1)
        receipts = (Receipt.decode(raw) for height in heights for raw in state.receipts(height))
        changed = {
            event.subject for receipt in receipts for event in receipt.events if event.version
        }
        readers = (entry for key in changed for entry in self._schedule.pop_readers(key))
        return changed | {reader.twin_id for reader in readers}

    def _trigger(self, batch: Sequence[Entry]) -> None:
        nodes = self._nodes
        first = batch[0]
        try:
            self._submit([trigger_rule(entry.outlook.rule, entry.twin_id) for entry in batch])
        except Rejected as error:
            if error.code is not Code.RULE_NOT_DUE and len(batch) == 1:
                error.add_note(
                    f"The test ledger triggered {first.outlook.rule} for {first.twin_id}."
                )
                raise
            self._schedule.note_rejected(batch, error, nodes.height, nodes.now_us)
        else:
            self._schedule.note_committed(batch, nodes.height, nodes.now_us)


def _all_twins(state: ChainSnapshot) -> set[str]:
    return {key.removeprefix(TWINS).decode() for key, _ in state.scan(TWINS)}


def _too_far(twin_id: str) -> LedgerError:
    detail = (
        f"a rule of {twin_id} must be compared each minute, as when `now` is in `exists`, `all` or"
        f" `string`. One advance does that for {COMPARISONS_MAX * MINUTE_US // DAY_US} days, summed"
        " over all twins; advance the test ledger by less"
    )
    return LedgerError(Code.BAD_REQUEST, detail)
