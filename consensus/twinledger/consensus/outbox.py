"""Outgoing messages: some are sent at once, others after the sync that they depend on.

A ticket represents one Persist that the driver has received and not yet reported. When the log is
truncated below a ticket's end, that end is lowered: the entries it wrote were overwritten, and even
if the same entries come back, only the later write counts (etcd's append race, ABA).
"""

from collections import deque
from dataclasses import dataclass

from twinledger.consensus.messages import Message
from twinledger.consensus.types import Index, Term


@dataclass(slots=True)
class Ticket:
    """One outstanding Persist."""

    sequence: int
    end: Index
    """Everything up to here is durable once this Persist is synced; 0 if it carried no entry."""
    own_vote: Term | None
    """The term in which this Persist makes the node's vote for itself durable."""


class Outbox:
    """The queued messages and outstanding persists of one node."""

    __slots__ = ("after_sync", "messages", "sequence", "tickets")

    def __init__(self) -> None:
        self.messages: list[Message] = []
        self.after_sync: list[Message] = []
        self.tickets: deque[Ticket] = deque()
        self.sequence = 0

    def take_messages(self) -> tuple[Message, ...]:
        """Returns and clears the messages that may be sent at once."""
        if not self.messages:
            return ()
        messages = tuple(self.messages)
        self.messages.clear()
        return messages

    def take_after_sync(self) -> tuple[Message, ...]:
        """Returns and clears the messages that may be sent once all earlier writes are durable."""
        if not self.after_sync:
            return ()
        after_sync = tuple(self.after_sync)
        self.after_sync.clear()
        return after_sync

    def issue(self, end: Index, own_vote: Term | None) -> int:
        """Records a new Persist and returns its sequence number."""
        self.sequence += 1
        self.tickets.append(Ticket(self.sequence, end, own_vote))
        return self.sequence

    def settle(self, sequence: int) -> list[Ticket]:
        """Removes and returns the tickets up to this sequence number."""
        settled: list[Ticket] = []
        while self.tickets and self.tickets[0].sequence <= sequence:
            settled.append(self.tickets.popleft())
        return settled

    def supersede(self, from_index: Index) -> None:
        """Lowers the ends of the outstanding persists below this truncated index."""
        for ticket in self.tickets:
            ticket.end = min(ticket.end, Index(from_index - 1))
