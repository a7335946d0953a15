"""The filter of alarms, and the answers. An alarm has the state of the newest height."""

from dataclasses import dataclass, field, replace
from typing import Any, Final

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.names import IdentityName
from twinledger.core.twins.records import Origin
from twinledger.core.twins.rules.deciding import NOTICE_FAILED, NOTICE_MIGRATED, NOTICE_UNRELATED
from twinledger.mirror.episodes.alarm_rows import AlarmState, Kind, Verdict
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter

NOTICES: Final = {
    NOTICE_FAILED: "The rule {} could not act on this twin; its firings say why.",
    NOTICE_MIGRATED: "The twin got another model. The rule {} still binds it, but may no longer"
    " find its values.",
    NOTICE_UNRELATED: "A relationship was removed through which the rule {} reads or acts.",
}
"""The meaning of each event that a rule with terms raises by itself, with a gap for the rule."""


@dataclass(frozen=True, slots=True)
class AlarmFilter:
    """A filter that selects the alarms that meet all its requirements. Make it with `of`."""

    closed: bool = False
    twin_id: str | None = None
    name: str | None = None
    rule: str | None = None
    twins: Filter = EVERY_TWIN
    dismissed: bool = False
    writable: bool = False
    """It may then leave out the twins of which the reader can write nothing."""

    @classmethod
    def of(
        cls,
        *,
        closed: bool = False,
        dismissed: bool = False,
        twin_id: str | None = None,
        name: str | None = None,
        rule: str | None = None,
        model: str | None = None,
        owner: str | None = None,
    ) -> "AlarmFilter":
        """Builds a filter, ignoring empty texts. Raises BAD_REQUEST, BAD_PATH or BAD_FILTER.

        A model may be a short name, and includes its subtypes and later versions.
        """
        if closed and dismissed:
            raise LedgerError(Code.BAD_REQUEST, "ask for either the closed or the dismissed alarms")
        pairs = [("model", model), ("subtypes", "true")] if model else []
        twins = filters.parse([*pairs, *([("owner", owner)] if owner else [])])
        name = names.path(name, PATH_DEPTH_MAX) if name else None
        return cls(closed, twin_id or None, name, rule or None, twins, dismissed)

    @property
    def states(self) -> tuple[AlarmState, ...]:
        """The states that it asks for."""
        if self.dismissed:
            return AlarmState.UNFOUNDED, AlarmState.RESOLVED
        return (AlarmState.CLOSED if self.closed else AlarmState.OPEN,)


@dataclass(frozen=True, slots=True)
class AlarmClosing:
    """The update that closed an alarm.

    Attributes:
        version: The version that it gave the twin.
        reason: Why, in the words of its authors; may be empty.
        origin: Who closed it, and when.
    """

    version: int
    reason: str
    origin: Origin


@dataclass(frozen=True, slots=True)
class EpisodeOrGap:
    """An episode, or a stretch that was not checked.

    Attributes:
        end_us: None while its last value holds.
        held_us: Its length; without an end, up to its last reading.
        confirmed: Whether readings, and not only a value that holds, span the rule's duration.
        not_checked: The reason, if it is no episode; else empty.
        in_part: Whether it borders on a time that is not checked for you. It has no peak then.
        is_sum: Whether it is the sum of several spells between its start and its end.
        is_too_short: Whether it falls short of the rule's duration, even with a value that holds.
    """

    start_us: int
    end_us: int | None
    held_us: int = 0
    peak: float | None = None
    peak_us: int | None = None
    unit: str = ""
    gaps: int = 0
    gap_us: int = 0
    confirmed: bool = False
    not_checked: str = ""
    in_part: bool = False
    is_sum: bool = False
    is_too_short: bool = False


@dataclass(frozen=True, slots=True)
class AlarmCorrection:
    """The correction that has given an alarm its present figures.

    Attributes:
        reason: Why, in the words of its authors.
        origin: Who made it, and when.
        before: The episode without the corrections; None if there was none. If one correction made
            the alarm and another removed it, this is the episode between them.
        other_authors: Who else has corrected readings of its period.
        rest_us: If that episode was split, the length of its other alarms; else 0.
    """

    reason: str
    origin: Origin
    before: EpisodeOrGap | None
    other_authors: tuple[IdentityName, ...] = ()
    rest_us: int = 0


@dataclass(frozen=True, slots=True)
class AlarmCustodian:
    """A member that had the twin during an alarm.

    Attributes:
        held_us: Its part of the episode; None without one.
    """

    member: str
    held_us: int | None


@dataclass(frozen=True, slots=True)
class RaisedAlarm:
    """An episode with the events that its rule raised, or an event that has no episode.

    `value` and `origin` are those of its newest event. Without any, `origin` has the block in which
    it arose, and no transaction. `holds`, `episode`, `correction` and `is_outdated` are only for
    those who may read the rule's inputs.

    Attributes:
        version: The twin's version at its newest event, or else when it arose. For a private
            one it is the present version, which dates no reading. A `close_alarm` through it closes
            this alarm, and the earlier ones of its twin and name.
        value: Its value; None if it has none, or if that is left out.
        value_left_out: Whether the value is too large for a list. The twin's history has it.
        time_us: The time of its cause if one was stated, else the block's.
        rule: The version of the rule that raised it; None if people or devices did.
        explanation: A sentence, if it is about trouble with a rule; else empty.
        closing: None unless it is closed.
        alarm_id: It stays the same while the alarm changes. None for an event that no rule raised,
            or that is not yet compared with the readings.
        verdict: How the ledger's firings and the readings compare.
        firings: The number of its events.
        holds: Whether its condition still holds; None if that is not known.
        episode: Its figures, by the corrected readings.
        returned: Whether it was closed, and is open again because its condition went on.
        is_private: Whether it rests on private samples.
        summary: One sentence with its twin, name and figures.
        is_outdated: Whether its readings have changed since its version of the rule was replaced.
            `episode` and `correction` do not follow such a correction.
        seen_at_us: In a list, up to when the readings were checked. Give it with a closing, so that
            this covers nothing that came later. None if no rule of its twin raises its name.
            It is 0 while the alarm cannot be closed, because its twin is being checked.
        custodians: Who had the twin when it began, and then during its episode. Empty if the twin
            was never handed over, or if that is not known.
    """

    twin_id: str
    name: str
    version: int
    value: CanonicalValue
    value_left_out: bool
    time_us: int
    rule: str | None
    explanation: str
    origin: Origin
    closing: AlarmClosing | None
    alarm_id: str | None = None
    kind: Kind = Kind.EVENT
    state: AlarmState = AlarmState.OPEN
    verdict: Verdict = Verdict.NOT_CHECKED
    firings: int = 1
    holds: bool | None = None
    episode: EpisodeOrGap | None = None
    correction: AlarmCorrection | None = None
    returned: bool = False
    is_private: bool = False
    summary: str = ""
    is_outdated: bool = False
    seen_at_us: int | None = field(default=None, compare=False)
    custodians: tuple[AlarmCustodian, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form, in which the value keeps its type."""
        return record_to_json(self, value=value_to_json(self.value))


@dataclass(frozen=True, slots=True)
class AlarmGroup:
    """The alarms of one twin and name that meet a filter.

    Attributes:
        count: Their number.
        newest: The one of the newest block. A closing through it covers all.
        latest: The one that reaches the latest time, if that is another, as after an upload of old
            readings. It tells how the twin is doing, so one that was corrected away comes last.
    """

    count: int
    newest: RaisedAlarm
    latest: RaisedAlarm | None = None

    @property
    def current(self) -> RaisedAlarm:
        """The one that tells how the twin is doing."""
        return self.latest or self.newest


def without_private_values(alarm: RaisedAlarm) -> RaisedAlarm:
    """Returns an alarm without the figures and times that it has from private samples."""
    if not alarm.is_private:
        return alarm
    origin = replace(alarm.origin, observed_at_us=None)
    alarm = replace(alarm, episode=None, correction=None, holds=None, is_outdated=False)
    alarm = replace(alarm, custodians=())
    summary = f"{alarm.twin_id}: {alarm.name}, by private readings."
    time_us = origin.block_time_us
    return replace(alarm, origin=origin, time_us=time_us, summary=summary, explanation="")
