"""The answer about time out of range, and its sums for each twin and member."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.alarms import sentences


@dataclass(frozen=True, slots=True)
class TwinExposure:
    """One twin's part of a period.

    Attributes:
        held_us: For how long the condition held, however short each episode was.
        unconfirmed_us: The further time since the last reading, if that met the condition.
        gap_us: At most so much of `held_us` lies in gaps, and rests on a value that holds.
        recorded_held_us: `held_us` without corrections; None if they change nothing.
        first_us: With `last_us`, its first and last sample in the period, if it has any.
        not_checked: Why parts of the period were not checked. The condition may have held there.
        member: In an answer by custodian or owner, the one whose time this is.
    """

    twin_id: str
    rule_version: int
    episodes: int
    held_us: int
    unconfirmed_us: int
    gap_us: int
    recorded_held_us: int | None
    first_us: int | None
    last_us: int | None
    not_checked: tuple[str, ...]
    member: str = ""

    @property
    def remarks(self) -> str:
        """The limits of its figures, in words."""
        remarks = [f"not fully checked, since {reason}" for reason in self.not_checked]
        return "; ".join([*remarks, *_remarks(self)])


@dataclass(frozen=True, slots=True)
class MemberExposure:
    """The sums of the times in which one member had its `twins`. See `TwinExposure`.

    Attributes:
        affected: The member's twins with an episode in that time.
        complete: Whether all of that time was checked.
    """

    member: str
    twins: int
    affected: int
    held_us: int
    unconfirmed_us: int
    gap_us: int
    recorded_held_us: int | None
    complete: bool

    @property
    def remarks(self) -> str:
        """The limits of its figures, in words."""
        remarks = [] if self.complete else ["not fully checked"]
        return "; ".join([*remarks, *_remarks(self)])


def _remarks(exposure: TwinExposure | MemberExposure) -> Iterator[str]:
    if exposure.gap_us:
        yield f"up to {sentences.minutes(exposure.gap_us)} of them in gaps of the data"
    if exposure.unconfirmed_us:
        yield f"perhaps {sentences.length(exposure.unconfirmed_us)} more, without readings"
    if exposure.recorded_held_us is not None:
        yield f"{sentences.minutes(exposure.recorded_held_us)} minutes before corrections"


@dataclass(frozen=True, slots=True)
class Exposure:
    """The sums of all twins, and a page of those, the longest time first.

    Attributes:
        affected: The twins with an episode.
        complete: Whether all of the period was checked for every twin that you may see.
        next: The cursor of the next page, or None.
        members: If it is grouped, all members, the longest time first. `items` then has a twin
            once for each of them.
        holding: Which times count, in words; empty if all do.
    """

    rule: str
    twins: int
    affected: int
    held_us: int
    unconfirmed_us: int
    gap_us: int
    complete: bool
    items: tuple[TwinExposure, ...]
    next: str | None
    height: int
    warnings: tuple[str, ...]
    members: tuple[MemberExposure, ...] = ()
    holding: str = ""

    @property
    def summary(self) -> str:
        """The answer in words."""
        subject = f"condition of {self.rule}"
        twins = plural(self.twins, "twin")
        during = f" {self.holding}" if self.holding else ""
        if self.affected:
            length = sentences.length(self.held_us)
            gaps = ""
            if self.gap_us:
                gaps = f" Up to {sentences.length(self.gap_us)} of that had no readings."
            elif not self.complete:
                length = f"at least {length}"
            share = f", on {self.affected:,} of {twins}" if self.twins > 1 else ""
            return f"The {subject} held for {length}{during}{share}.{gaps}"
        if self.complete:
            return f"No reading of {twins} met the {subject}{during}."
        return f"Whether the {subject} held is not known: not all was checked."


def by_twin_and_member(parts: Iterable[TwinExposure]) -> list[TwinExposure]:
    """Adds up the times in which one member had one twin."""
    groups = defaultdict[tuple[str, str], list[TwinExposure]](list)
    for exposure in parts:
        groups[exposure.twin_id, exposure.member].append(exposure)
    return [_joined(own) if own[1:] else own[0] for own in groups.values()]


def _joined(parts: Sequence[TwinExposure]) -> TwinExposure:
    first = parts[0]
    times = [
        us for exposure in parts for us in (exposure.first_us, exposure.last_us) if us is not None
    ]
    reasons = sorted({reason for exposure in parts for reason in exposure.not_checked})
    return TwinExposure(
        first.twin_id,
        first.rule_version,
        sum(exposure.episodes for exposure in parts),
        *_sums(parts),
        min(times, default=None),
        max(times, default=None),
        tuple(reasons),
        first.member,
    )


def by_member(parts: Iterable[TwinExposure]) -> tuple[MemberExposure, ...]:
    """Adds up the twins of each member, and returns the longest time first."""
    groups = defaultdict[str, list[TwinExposure]](list)
    for exposure in parts:
        groups[exposure.member].append(exposure)
    members = (
        MemberExposure(
            member,
            len(own),
            sum(bool(twin_exposure.episodes) for twin_exposure in own),
            *_sums(own),
            complete=not any(twin_exposure.not_checked for twin_exposure in own),
        )
        for member, own in groups.items()
    )
    return tuple(
        sorted(
            members, key=lambda member_exposure: (-member_exposure.held_us, member_exposure.member)
        )
    )


def _sums(parts: Sequence[TwinExposure]) -> tuple[int, int, int, int | None]:
    held_us = sum(exposure.held_us for exposure in parts)
    recorded_us = sum(
        exposure.held_us if exposure.recorded_held_us is None else exposure.recorded_held_us
        for exposure in parts
    )
    others = (
        sum(exposure.unconfirmed_us for exposure in parts),
        sum(exposure.gap_us for exposure in parts),
    )
    return held_us, *others, None if recorded_us == held_us else recorded_us
