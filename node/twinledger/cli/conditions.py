"""The condition of the twins that an approval hands over or sells, for `twinledger approval`."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from twinledger.cli.mirror.options import Files
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.output import explains, sentence, table_text, time_text
from twinledger.cli.shell.rendering import value_text
from twinledger.client import ApprovalPreview, Twin, TwinCondition
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import printable
from twinledger.core.queries.seen_alarms import Seen, digest_of
from twinledger.system.warning import warn

if TYPE_CHECKING:
    from twinledger.mirror.alarms.answers import RaisedAlarm


@frozen
class Inspection:
    """All that a receiver is shown before it signs.

    Attributes:
        caveats: What the node could not check, and what stays behind.
        mirror_alarms: The newest open alarm of each twin and name in the member's mirror.
        digest: The hash of those.
    """

    conditions: Sequence[TwinCondition] = ()
    caveats: Sequence[str] = ()
    mirror_alarms: Sequence["RaisedAlarm"] = ()
    digest: str = digest_of(())

    @property
    def alarm_lines(self) -> list[str]:
        """A sentence for each open alarm. A mirror's has the figures, so it replaces a node's."""
        known = {(alarm.twin_id, alarm.name) for alarm in self.mirror_alarms}
        lines = [f"Open alarm for {alarm.summary}" for alarm in self.mirror_alarms]
        for condition in self.conditions:
            twin_id = condition.twin_id
            others = [alarm for alarm in condition.alarms if (twin_id, alarm.name) not in known]
            lines += replace(condition, alarms=tuple(others)).alarm_sentences
        return lines

    @property
    def seen(self) -> Seen:
        """The value of `--seen` for exactly these alarms."""
        heights = [condition.alarm_height for condition in self.conditions]
        return Seen(max(heights, default=0), self.digest)

    def is_covered_by(self, seen: Seen | None) -> bool:
        """Returns whether it has no alarm beyond those that were shown earlier."""
        is_known = not self.mirror_alarms or (seen is not None and seen.digest == self.digest)
        return is_known and self.seen.height <= (seen.height if seen else 0)


def inspection_of(
    number: int, preview: ApprovalPreview | None, connection: Connection, files: Files
) -> Inspection:
    """Adds the alarms that the member's mirror has, if that is on this machine."""
    if preview is None or not preview.conditions:
        return Inspection()
    inspection = Inspection(preview.conditions, preview.caveats)
    if not ("://" in files.database or Path(files.database).exists()):
        return inspection
    try:
        return Inspection(
            preview.conditions, preview.caveats, *_mirror_alarms(number, connection, files)
        )
    except (LedgerError, ImportError) as error:
        reason = error.summary if isinstance(error, LedgerError) else "Its extra is not installed."
        warn([Finding("NOT_CHECKED", f"Your mirror's alarms could not be read. {reason}")])
        return inspection


def _mirror_alarms(
    number: int, connection: Connection, files: Files
) -> tuple[list["RaisedAlarm"], str]:
    from twinledger.cli.mirror.asking import mirror_reader
    from twinledger.mirror.alarms import offered_alarms

    with mirror_reader(connection, files) as mirror:
        mirror.await_alarms()
        offered, warnings = mirror.ask(offered_alarms.of_approval, number)
    if not offered:
        warnings = [f"Your mirror does not show approval {number}, so its alarms were not read."]
    warn(Finding("NOT_CHECKED", text) for text in warnings)
    alarms = [alarm for offer in offered for alarm, _ in offer.alarms]
    return alarms, digest_of(offered_alarms.keys_of(offered))


def inspection_lines(inspection: Inspection, *, full: bool, brief: bool = False) -> Iterator[str]:
    """Yields the open alarms, what was not checked, and the values; `brief` ones in one line."""
    conditions = inspection.conditions
    if not conditions:
        return
    thing = printable(twin_name(conditions[0].twin_id))
    if len(conditions) > 1:
        thing = f"any of these {len(conditions)} twins"
    for line in inspection.alarm_lines or [f"The ledger has no open alarm for {thing}."]:
        yield sentence(printable(line))
    yield from map(sentence, inspection.caveats)
    for twin in (condition.twin for condition in conditions):
        if twin is not None and (twin.series or twin.properties):
            yield from _value_lines(twin, full=full, brief=brief and not explains())
    yield ""


def _value_lines(twin: Twin, *, full: bool, brief: bool) -> Iterator[str]:
    of_series = [
        (series.name, value_text(series.value, full=full), time_text(series.latest_us))
        for series in twin.series
    ]
    of_properties = [
        (
            f"{entry.section}/{entry.path}".removeprefix("reported/"),
            value_text(entry.value, full=full),
            time_text(entry.origin.effective_time_us),
        )
        for entry in twin.properties
    ]
    if brief:
        values = [f"{name}={text} ({time})" for name, text, time in of_series]
        values += [f"{name}={text}" for name, text, _ in of_properties]
        yield sentence(printable(f"{twin.id}: {', '.join(values)}"))
    else:
        yield f"\nThe values of {printable(twin_name(twin.id))}:"
        yield table_text(("NAME", "VALUE", "TIME"), [*of_series, *of_properties])
    if twin.partial:
        yield "Other values are large, private or hidden from you."
