"""Targeted faults, injected at the moments when they hurt most.

Millions of random faults miss a vote that was not saved, because the crash must fall between that
vote and the next one of the same term. So this nemesis watches every message that is sent and
injects its faults in response.
"""

from collections.abc import Callable
from typing import Any

from twinledger.consensus import Append, AppendAccepted, Message, VoteRequest, VoteResponse
from twinledger.simulation.context import Context
from twinledger.simulation.faults.nemesis import Nemesis
from twinledger.simulation.lifecycle import Lifecycle
from twinledger.simulation.process import Process


class TargetedFaults:
    """Injects faults in response to the messages that nodes send."""

    __slots__ = (
        "_campaigned",
        "_commits",
        "_enabled",
        "_led",
        "_lifecycle",
        "_nemesis",
        "_probability",
        "_processes",
        "_random",
        "_scheduler",
        "send_hooks",
    )

    def __init__(self, context: Context, lifecycle: Lifecycle, nemesis: Nemesis) -> None:
        """Enables the targeted faults that the knobs name."""
        self._scheduler = context.scheduler
        self._random = context.random("ambush")  # a new name would change every seed
        self._probability = context.knobs.targeted_fault_probability
        self._lifecycle = lifecycle
        self._nemesis = nemesis
        self._enabled = frozenset(context.knobs.targeted_faults)
        self.send_hooks: dict[type[Message], Callable[[Process, Any], None]] = {
            Append: self._on_append,
            AppendAccepted: self._on_accepted,
            VoteRequest: self._on_vote_request,
            VoteResponse: self._on_vote_response,
        }
        """The hook to call after a node has sent a message of each class."""
        self._processes = context.processes
        self._campaigned = 0
        self._led = 0
        self._commits = 0

    def stop(self) -> None:
        """Stops injecting faults."""
        self.send_hooks.clear()

    def _on_vote_response(self, process: Process, message: VoteResponse) -> None:
        if message.granted:
            self._crash("crash-after-vote", process, briefly=True)

    def _on_accepted(self, process: Process, message: AppendAccepted) -> None:
        del message
        self._crash("crash-after-accept", process, rarer=20)

    def _on_append(self, process: Process, message: Append) -> None:
        if message.term > self._led:
            self._led = message.term
            if "cut-new-leader" in self._enabled and self._random.random() < self._probability:
                self._nemesis.cut_with_minority(process)
            self._crash("crash-new-leader", process)
        elif message.commit > self._commits:
            self._commits = message.commit
            self._crash("crash-after-commit", process, rarer=4)
        elif message.entries:
            self._crash("crash-between-sends", process, rarer=20)

    def _on_vote_request(self, process: Process, message: VoteRequest) -> None:
        """Makes another node's clock jump, so that two nodes campaign in one term."""
        if "rival-candidate" not in self._enabled or message.term <= self._campaigned:
            return
        self._campaigned = message.term
        if self._random.random() < 2 * self._probability:
            others = [other for other in self._processes.values() if other is not process]
            if others:
                self._scheduler.after(
                    1, self._nemesis.call_to_campaign, self._random.choice(others)
                )

    def _crash(
        self, fault: str, process: Process, *, rarer: int = 1, briefly: bool = False
    ) -> None:
        """Crashes a running node at random, between two of its sends."""
        if (
            fault in self._enabled
            and process.up
            and self._random.random() * rarer < self._probability
        ):
            self._lifecycle.crash(process, fault, briefly=briefly)
