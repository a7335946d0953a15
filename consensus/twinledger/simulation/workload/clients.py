"""Closed-loop clients: each has one operation at a time and retries it under the same id.

They reach the nodes over a separate network that delays and loses messages. A refused client
retries at the node it was pointed to; one that times out tries a random node. In the liveness phase
its timeout grows with each retry: every retry adds an entry, and a log with a window of one entry
could otherwise grow faster than it is replicated, for ever.
"""

from collections.abc import Callable
from dataclasses import dataclass

from twinledger.consensus import NodeId
from twinledger.simulation.context import Context
from twinledger.simulation.machine import Action, Operation, OperationId, operation_id
from twinledger.simulation.workload.history import History
from twinledger.simulation.workload.requests import Answer

Request = Callable[[NodeId, Operation, int], None]
_LOSS = 0.02


@dataclass(slots=True)
class Client:
    """The state of one client."""

    number: int
    target: NodeId
    operation: Operation | None = None
    sequence: int = 0
    attempt: int = 0
    timeouts: int = 0
    """How often it timed out in the liveness phase."""


class Clients:
    """All clients."""

    def __init__(self, context: Context, history: History, request: Request) -> None:
        """Starts the clients. `request` hands an operation to a node, if that node is running."""
        self._scheduler = context.scheduler
        self._random = context.random("clients")
        self._knobs = context.knobs
        self._nodes = list(context.processes)
        self._history = history
        self._request = request
        self._stopped = False
        self._clients = [
            Client(number, self._random.choice(self._nodes))
            for number in range(context.knobs.clients)
        ]
        for client in self._clients:
            self._think(client)

    @property
    def idle(self) -> bool:
        """Whether no client is waiting for an answer."""
        return all(client.operation is None for client in self._clients)

    def stop(self) -> None:
        """Begins no further operations."""
        self._stopped = True

    def reply(self, name: OperationId, answer: Answer, hint: NodeId | None) -> None:
        """Sends a node's answer to its client."""
        if not self._stopped and self._random.random() < _LOSS:
            return
        self._scheduler.after(self._delay(), self._answered, (name, answer, hint))

    def _think(self, client: Client) -> None:
        pause = 1 + int(self._random.expovariate(1.0) * self._knobs.think_mean_us)
        self._scheduler.after(pause, self._begin, client)

    def _begin(self, client: Client) -> None:
        if self._stopped:
            return
        client.sequence += 1
        client.operation = Operation(
            operation_id(client.number, client.sequence),
            self._draw_action(),
            self._random.randrange(self._knobs.keys),
            self._random.randrange(1, 1_000),
        )
        self._history.invoke(client.operation)
        self._ask(client)

    def _draw_action(self) -> Action:
        if self._random.random() < self._knobs.reads:
            return Action.READ
        return self._random.choice((Action.WRITE, Action.ADD))

    def _ask(self, client: Client) -> None:
        operation = client.operation
        if operation is None:
            return
        client.attempt += 1
        if self._stopped or self._random.random() >= _LOSS:
            self._scheduler.after(
                self._delay(), self._arrive, (client.target, operation, client.attempt)
            )
        timeout_us = self._knobs.timeout_us * (1 + client.timeouts)
        self._scheduler.after(timeout_us, self._give_up, (client, client.attempt))

    def _arrive(self, request: tuple[NodeId, Operation, int]) -> None:
        self._request(*request)

    def _give_up(self, waited: tuple[Client, int]) -> None:
        """Retries at a random node, unless an answer came or another attempt began."""
        client, attempt = waited
        if client.operation is not None and client.attempt == attempt:
            client.target = self._random.choice(self._nodes)
            client.timeouts += self._stopped
            self._ask(client)

    def _answered(self, message: tuple[OperationId, Answer, NodeId | None]) -> None:
        name, answer, hint = message
        client = self._clients[(name >> 32) - 1]
        if client.operation is None or client.operation.id != name:
            return
        if answer is not None:
            self._history.complete(name, answer)
            client.operation = None
            self._think(client)
        else:
            client.target = hint or self._random.choice(self._nodes)
            client.attempt += 1
            pause = self._knobs.timeout_us // 4
            self._scheduler.after(pause, self._ask_again, (client, client.attempt))

    def _ask_again(self, refused: tuple[Client, int]) -> None:
        client, attempt = refused
        if client.attempt == attempt:
            self._ask(client)

    def _delay(self) -> int:
        knobs = self._knobs
        return knobs.latency_floor_us + int(self._random.expovariate(1.0) * knobs.latency_mean_us)
