"""Tells new messages from those that the connector's own subscribing has caused.

Subscribing can cause two kinds: a replay of the retained messages, and, while an old and a new
filter overlap, a second copy of each message that matches both.
"""

import hashlib
import zlib
from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final

from twinledger.plugins.mqtt.topics import Pattern, overlap

_UNPAIRED_MAX: Final = 10_000
_SUBSCRIPTION_ID_MAX: Final = 2**28 - 1


def digest_of(topic: str, payload: bytes) -> bytes:
    """Returns the digest by which a message is known again."""
    return hashlib.sha256(topic.encode() + b"\0" + payload).digest()[:8]


class Origins:
    """The judge of one connection's messages. It must see them in the order of the wire.

    Attributes:
        subscription_ids: The identifier of each wanted filter that overlaps a stale one. With
            MQTT 5 the broker names it in the copies that it sends for that filter.
        lookalikes: How many messages for both filters have equalled an earlier one since the
            SUBACK. Without identifiers, nothing shows whether they are copies.
    """

    def __init__(
        self, stale: Collection[str] = (), wanted: Iterable[str] = (), *, replay_ended: bool = False
    ) -> None:
        """`replay_ended` says that no earlier connection has left a part of a replay queued."""
        self.subscription_ids = {
            topic_filter: 1 + zlib.crc32(topic_filter.encode()) % _SUBSCRIPTION_ID_MAX
            for topic_filter in wanted
            if any(overlap(topic_filter, other) for other in stale)
        }
        self.lookalikes = 0
        self._stale = [Pattern(topic_filter) for topic_filter in stale]
        self._new = {
            number: Pattern(topic_filter) for topic_filter, number in self.subscription_ids.items()
        }
        self._unpaired = Counter[tuple[int, bool, bytes]]()
        """Messages whose copy may still come: by new filter, whether it sent them, and digest."""
        self._replay_ended, self._is_replaying = replay_ended, False

    def expect_replay(self) -> None:
        """Notes a SUBSCRIBE that cannot decline the retained messages."""
        self._is_replaying = True

    def is_replayed(self, *, retain: bool, dup: bool) -> bool:
        """Returns whether a message is an old one. RETAIN alone does not say so.

        aedes also sets it on a new message that has waited for the connector. The rest of a replay
        that was cut off differs from those: it follows redeliveries with DUP, which aedes never
        sets, and aedes keeps no such rest.
        """
        self._is_replaying |= dup and not self._replay_ended
        return retain and self._is_replaying

    def note_subscribed(self, subscription_id: int) -> None:
        """Notes a SUBACK. What came before it for a stale filter alone has no copy."""
        self.lookalikes = 0
        for key in [key for key in self._unpaired if key[:2] == (subscription_id, False)]:
            del self._unpaired[key]

    def is_copy(self, topic: str, payload: bytes, subscription_ids: Collection[int]) -> bool:
        """Returns whether the same message has come for the other of two overlapping filters."""
        new = next(
            (n for n, pattern in self._new.items() if pattern.match(topic) is not None), None
        )
        if new is None or all(pattern.match(topic) is None for pattern in self._stale):
            return False
        is_for_new = new in subscription_ids
        digest = digest_of(topic, payload)
        if (other := (new, not is_for_new, digest)) in self._unpaired:
            self._unpaired[other] -= 1
            if not self._unpaired[other]:
                del self._unpaired[other]
            return True
        self.lookalikes += (new, is_for_new, digest) in self._unpaired
        if len(self._unpaired) >= _UNPAIRED_MAX:
            del self._unpaired[next(iter(self._unpaired))]
        self._unpaired[new, is_for_new, digest] += 1
        return False

    def end_overlap(self) -> None:
        """Notes that the stale filters are gone, and their last messages have been read."""
        self._new.clear()
        self._unpaired.clear()
