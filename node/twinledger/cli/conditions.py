"""The condition of the twins that an approval hands over or sells, for `twinledger approval`."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from twinledger.cli.mirror.options import Files
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.output import explains, print_sentence, print_table, time_text
from twinledger.cli.shell.rendering import value_text
from twinledger.client import Twin, TwinCondition
from twinledger.client.internal.writing import Seen, alarm_sentences, digest_of, limit_sentences
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import printable
from twinledger.system.warning import warn

if TYPE_CHECKING:
    from twinledger.mirror.alarms.answers import RaisedAlarm


@frozen
class Inspection:
    """All that a receiver is shown before it signs.

    Attributes:
        mirror_alarms: The newest open alarm of each twin and name in the member's mirror.
        digest: The hash of those.
    """

    conditions: Sequence[TwinCondition] = ()
    mirror_alarms: Sequence["RaisedAlarm"] = ()
    digest: str = digest_of(())

    @property
    def alarm_lines(self) -> list[str]:
        """A sentence for each open alarm. A mirror's has the figures, so it replaces a node's."""
        known = {(each.twin_id, each.name) for each in self.mirror_alarms}
        lines = [f"Open alarm for {each.summary}" for each in self.mirror_alarms]
        for each in self.conditions:
            others = tuple(it for it in each.alarms if (each.twin_id, it.name) not in known)
            lines += alarm_sentences(replace(each, alarms=others))
        return lines

    @property
    def seen(self) -> Seen:
        """The value of `--seen` for exactly these alarms."""
        return Seen(max((each.alarm_height for each in self.conditions), default=0), self.digest)

    def is_covered_by(self, seen: Seen | None) -> bool:
        """Returns whether it has no alarm beyond those that were shown earlier."""
        is_known = not self.mirror_alarms or (seen is not None and seen.digest == self.digest)
        return is_known and self.seen.height <= (seen.height if seen else 0)


def inspection_of(
    number: int, conditions: Sequence[TwinCondition], connection: Connection, files: Files
) -> Inspection:
    """Adds the alarms that the member's mirror has, if that is on this machine."""
    inspection = Inspection(conditions)
    if not conditions or not ("://" in files.database or Path(files.database).exists()):
        return inspection
    try:
        return Inspection(conditions, *_mirror_alarms(number, connection, files))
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
    warn(Finding("NOT_CHECKED", each) for each in warnings)
    alarms = [alarm for each in offered for alarm, _ in each.alarms]
    return alarms, digest_of(offered_alarms.keys_of(offered))


def print_inspection(inspection: Inspection, *, full: bool, brief: bool = False) -> None:
    """Prints the open alarms, what was not checked, and the values; `brief` ones in one line."""
    conditions = inspection.conditions
    if not conditions:
        return
    thing = printable(twin_name(conditions[0].twin_id))
    thing = f"any of these {len(conditions)} twins" if conditions[1:] else thing
    for line in inspection.alarm_lines or [f"The ledger has no open alarm for {thing}."]:
        print_sentence(printable(line))
    for line in limit_sentences(conditions):
        print_sentence(line)
    for twin in (each.twin for each in conditions):
        if twin is not None and (twin.series or twin.properties):
            _print_values(twin, full=full, brief=brief and not explains())
    click.echo()


def _print_values(twin: Twin, *, full: bool, brief: bool) -> None:
    rows = [(it.name, it.value, it.latest_us) for it in twin.series]
    rows += [
        (f"{it.section}/{it.path}".removeprefix("reported/"), it.value, it.origin.effective_time_us)
        for it in twin.properties
    ]
    cells = [(name, value_text(value, full=full), time_text(at)) for name, value, at in rows]
    if brief:
        dated = [f"{name}={text} ({at})" for name, text, at in cells[: len(twin.series)]]
        values = ", ".join([*dated, *(f"{name}={text}" for name, text, _ in cells[len(dated) :])])
        print_sentence(printable(f"{twin.id}: {values}"))
    else:
        click.echo(f"\nThe values of {printable(twin_name(twin.id))}:")
        print_table(("NAME", "VALUE", "TIME"), cells)
    if twin.partial:
        click.echo("Other values are large, private or hidden from you.")
