"""The parameters of a world, drawn once per seed.

Each knob is usually moderate and sometimes extreme: batches of one entry, a window of one message,
a third of all messages lost. Bugs live in the combinations (swarm testing), so every kind of fault
is also switched off in some of the worlds.
"""

from dataclasses import dataclass, fields, replace
from enum import StrEnum
from random import Random
from typing import Final

from twinledger.consensus.types import ENTRY_OVERHEAD_BYTES
from twinledger.simulation.machine import OPERATION_BYTES
from twinledger.simulation.randomness import happens, log_uniform, sometimes, source

TICK_US: Final = 10_000
"""One core tick on a clock that runs at rate 1."""

FAULTS: Final = (
    "crash-one",
    "crash-leader",
    "crash-many",
    "power-cut",
    "pause",
    "partition",
    "one-way",
    "hang-up",
    "clog",
    "clock",
    "clock-jump",
    "slow-disk",
    "sync-error",
    "disk-full",
    "bit-flip",
    "lost-file",
    "transfer",
    "govern",
)
"""The faults that the nemesis injects at random times."""

_NOT_WITH_A_LIAR: Final = ("bit-flip", "lost-file", "govern")
"""Faults that remove a voter for long or change the voters; not combined with a liar."""

TARGETED_FAULTS: Final = (
    "crash-after-vote",
    "rival-candidate",
    "crash-new-leader",
    "cut-new-leader",
    "crash-after-accept",
    "crash-after-commit",
    "crash-between-sends",
)
"""The faults that are injected in response to a message."""


class Lies(StrEnum):
    """The extent of one member's lies. Each level includes those before it."""

    NOTHING = "nothing"
    CLAIMS = "claims"
    """It lies about terms, leadership and its requests, but its log and votes are honest."""
    VOTES = "votes"
    """It votes for everybody, and acknowledges what it does not hold."""


@dataclass(frozen=True, slots=True)
class Knobs:
    """One world's settings. Times are virtual microseconds, probabilities are from 0 to 1."""

    # The cores.
    election_ticks: int
    heartbeat_ticks: int
    max_append_entries: int
    max_append_bytes: int
    max_inflight_messages: int
    max_inflight_bytes: int
    max_uncommitted_bytes: int
    max_committed_bytes_per_ready: int
    max_cached_bytes: int
    # The network.
    latency_floor_us: int
    latency_mean_us: int
    """The mean of the exponential part, on top of the floor."""
    round_trip_ticks: int
    """The round-trip time that distant nodes measure; 0 if it is negligible."""
    loss: float
    duplicates: float
    ordered_links: bool
    reports_unreachable: bool
    reports_disconnects: bool
    """Whether nodes learn at once that a node crashed: its connections end with it."""
    # The disks.
    sync_mean_us: int
    torn_tails: float
    apply_mean_us: int
    """0: applied at once."""
    flushes: float
    """The probability that the applied state becomes durable after a page."""
    compaction_entries: int
    """How many applied entries a node's log may hold before it compacts; 0: never."""
    snapshot_chunks: int
    # Membership.
    spares: int
    """Nodes that do not vote at first and may be added later."""
    replaces: bool
    """Whether nodes with damaged disks come back, under new ids."""
    # The clients.
    clients: int
    keys: int
    reads: float
    think_mean_us: int
    timeout_us: int
    payload_bytes: int
    # The nemesis.
    faults: tuple[str, ...]
    targeted_faults: tuple[str, ...]
    targeted_fault_probability: float
    fault_mean_us: int
    fast_restarts: float
    """The share of fast restarts; the others take up to several election timeouts."""
    liar: Lies
    liar_has_log: bool
    """Whether an honest core runs beside the liar; otherwise there is one voter less."""

    @property
    def election_us(self) -> int:
        """The minimum election timeout, adapted to the round-trip time."""
        return max(self.election_ticks, 3 * self.round_trip_ticks // 2) * TICK_US

    def replication_us(self, entries: int) -> int:
        """Returns the time needed to replicate this many entries to one node and apply them there.

        With a window of one entry, each entry takes a whole round trip; twice as long on ordered
        links, where a message also waits for those before it.
        """
        size = ENTRY_OVERHEAD_BYTES + OPERATION_BYTES + self.payload_bytes
        an_append = min(self.max_append_entries, max(1, self.max_append_bytes // size))
        a_window = min(
            an_append * self.max_inflight_messages, an_append + self.max_inflight_bytes // size
        )
        a_page = max(1, self.max_committed_bytes_per_ready // size)
        one_way_us = (self.latency_floor_us + self.latency_mean_us) * (1 + self.ordered_links)
        round_trip_us = 2 * one_way_us + self.sync_mean_us
        return int(entries * (round_trip_us / a_window + self.apply_mean_us / a_page))

    def lines(self) -> list[str]:
        """Returns one `name=value` per knob."""
        return [f"{field.name}={getattr(self, field.name)}" for field in fields(self)]


def draw_knobs(seed: int) -> Knobs:
    """Returns the knobs of a seed."""
    random = source(seed, "knobs")
    election_ticks = random.choice((3, 4, 6, 10))
    election_us = election_ticks * TICK_US
    faults = _draw_names(random, FAULTS)
    round_trip_ticks = _draw_distance(seed, election_ticks)
    return Knobs(
        election_ticks=election_ticks,
        heartbeat_ticks=random.randint(1, max(1, election_ticks // 4)),
        max_append_entries=random.choice((1, 1, 2, 4, 64)),
        max_append_bytes=sometimes(random, (1, 100, 300, 2_000), 1 << 20, 0.5),
        max_inflight_messages=random.choice((1, 1, 2, 4, 64)),
        max_inflight_bytes=sometimes(random, (1, 300, 2_000), 1 << 20, 0.3),
        max_uncommitted_bytes=sometimes(random, (1, 300, 2_000), 1 << 20, 0.3),
        max_committed_bytes_per_ready=sometimes(random, (1, 300, 2_000), 1 << 20, 0.3),
        max_cached_bytes=sometimes(random, (1, 300, 2_000), 1 << 20, 0.4),
        latency_floor_us=int(log_uniform(random, 10, election_us / 20))
        + round_trip_ticks * TICK_US // 3,
        latency_mean_us=int(log_uniform(random, 10, election_us / 8)),
        round_trip_ticks=round_trip_ticks,
        loss=sometimes(random, (0.01, 0.05, 0.1, 0.3), 0.0, 0.6),
        duplicates=sometimes(random, (0.01, 0.05, 0.2, 0.5), 0.0, 0.6),
        ordered_links=happens(random, 0.3),
        reports_unreachable=happens(random, 0.5),
        reports_disconnects=happens(random, 0.5),
        sync_mean_us=int(log_uniform(random, 10, election_us / 8)),
        torn_tails=random.choice((0.0, 0.5, 1.0)),
        apply_mean_us=sometimes(random, (100, 1_000, 10_000), 0, 0.5),
        flushes=random.choice((0.05, 0.3, 1.0)),
        compaction_entries=sometimes(random, (5, 20, 100), 0, 0.7),
        snapshot_chunks=random.choice((1, 2, 5)),
        spares=random.choice((0, 1, 2, 4)) if "govern" in faults else 0,
        clients=random.choice((1, 2, 4, 8)),
        keys=random.choice((1, 2, 4)),
        reads=random.choice((0.0, 0.2, 0.5)),
        think_mean_us=int(log_uniform(random, 100, election_us / 2)),
        timeout_us=int(election_us * random.uniform(0.5, 4)),
        payload_bytes=sometimes(random, (64, 200), 0, 0.3),
        faults=faults,
        targeted_faults=_draw_names(random, TARGETED_FAULTS),
        targeted_fault_probability=random.choice((0.02, 0.1, 0.3)),
        fault_mean_us=int(election_us * random.choice((1, 2, 4, 8, 16))),
        fast_restarts=random.choice((0.1, 0.5, 0.9)),
        replaces=happens(random, 0.7),
        liar=Lies.NOTHING,
        liar_has_log=happens(random, 0.7),
    )


def _draw_distance(seed: int, election_ticks: int) -> int:
    """Draws the round-trip time in ticks, up to several election timeouts."""
    random = source(seed, "distance")
    return int(election_ticks * log_uniform(random, 0.5, 5)) if happens(random, 0.2) else 0


def with_liar(knobs: Knobs, lies: Lies) -> Knobs:
    """Returns the same knobs with a liar, and without disk corruption or membership changes."""
    faults = tuple(name for name in knobs.faults if name not in _NOT_WITH_A_LIAR)
    # A node that acknowledges entries it lacks is told that they are committed, which no honest
    # core survives.
    has_log = knobs.liar_has_log and lies is not Lies.VOTES
    return replace(knobs, liar=lies, liar_has_log=has_log, faults=faults, spares=0, replaces=False)


def _draw_names(random: Random, names: tuple[str, ...]) -> tuple[str, ...]:
    share = random.choice((0.3, 0.6, 0.9))
    return tuple(name for name in names if happens(random, share))
