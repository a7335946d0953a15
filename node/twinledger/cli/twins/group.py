"""`twinledger twin`: change, read and watch twins."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

COMMANDS: Final = {
    "answer": LazyCommand(
        "twins.devices",
        "Answers a request as a device: it is done, with a VALUE if it has a result, or it failed.",
    ),
    "attach": LazyCommand(
        "content.files",
        "Attaches a file to a twin, or a new version of it. Only its readers' nodes get it.",
    ),
    "command": LazyCommand(
        "twins.devices:send_command",
        "Asks a twin's devices to do something, such as reboot, with a VALUE if it needs one.",
    ),
    "commands": LazyCommand(
        "twins.devices:list_commands",
        "Shows a device the requests that wait for its answer, oldest first.",
    ),
    "correct": LazyCommand(
        "twins.corrections", "Gives the sample of a TIME another VALUE, or withdraws it."
    ),
    "corrections": LazyCommand(
        "twins.corrections:list_corrections",
        "Lists the corrected samples of a series: old and new value, who, when and why.",
    ),
    "create": LazyCommand("twins.writing", "Creates a twin, owned by the member that signs."),
    "custody": LazyCommand("twins.custody", "Shows who has a twin's thing, and who had it when."),
    "diff": LazyCommand(
        "twins.reading", "Shows how a twin changed from A to B, by default to now."
    ),
    "erase": LazyCommand(
        "content.sharing",
        "Erases the private properties, files and series at or below NAME, for good.",
    ),
    "evidence": LazyCommand(
        "twins.evidence",
        "Writes one file with a twin's values, alarms, work orders and owners, for a dispute.",
    ),
    "fetch": LazyCommand(
        "content.files", "Fetches a twin's file, and checks it against the ledger."
    ),
    "files": LazyCommand(
        "content.files", "Lists a twin's files. Only readers see their sizes and types."
    ),
    "get": LazyCommand(
        "twins.reading",
        "Shows a twin: its properties, where each value came from, its relationships and series.",
    ),
    "hand-over": LazyCommand(
        "twins.custody",
        "Hands a twin's thing over to another member, whose operator must accept it.",
    ),
    "history": LazyCommand(
        "twins.reading", "Shows every update of a twin, oldest first, with its authors and times."
    ),
    "list": LazyCommand("twins.reading:list_twins", "Lists twins in the order of their ids."),
    "migrate": LazyCommand(
        "twins.writing", "Moves a twin to another version of its MODEL, or gives it its first one."
    ),
    "prove": LazyCommand(
        "twins.proving", "Writes a file that proves to anyone what the ledger says about a twin."
    ),
    "qr": LazyCommand(
        "publishing.qr", "Prints the address and QR code of a twin's public page, or writes labels."
    ),
    "record": LazyCommand(
        "twins.samples",
        "Adds samples to a series of a twin: one VALUE dated now, or all those of a file.",
    ),
    "relate": LazyCommand(
        "twins.writing", "Links one twin to another by a relationship NAME, such as feeds."
    ),
    "report-custody": LazyCommand(
        "twins.custody",
        "Records, as the owner, that the custodian has lost a twin's thing or does not answer.",
    ),
    "retire": LazyCommand(
        "twins.writing",
        "Retires a twin: it stays readable for ever, but its properties can no longer change.",
    ),
    "samples": LazyCommand(
        "twins.samples:list_samples",
        "Prints the samples of a series as CSV, in the order in which they were recorded.",
    ),
    "set": LazyCommand(
        "twins.writing:set_properties", "Changes properties of a twin, all or none."
    ),
    "share": LazyCommand(
        "content.sharing",
        "Adds readers to the private properties, files and series at or below NAME.",
    ),
    "shorten": LazyCommand(
        "content.shortening",
        "Shortens the retention of a private series, also for the samples that it has.",
    ),
    "totals": LazyCommand(
        "twins.totals",
        "Shows the count, minimum, maximum, sum and mean of a series over whole hours.",
    ),
    "trace": LazyCommand(
        "twins.reading",
        "Follows a twin's relationships and shows the twins reached, nearest first.",
    ),
    "unrelate": LazyCommand("twins.writing", "Removes a relationship."),
    "unshare": LazyCommand(
        "content.sharing",
        "Removes readers from the private properties, files and series at or below NAME.",
    ),
    "watch": LazyCommand(
        "twins.reading",
        "Shows updates as they happen, until Ctrl-C; none is missed if a node fails.",
    ),
}


@click.group(
    cls=LazyGroup,
    everyday="create get set list record samples totals history relate hand-over prove evidence",
    lazy_commands=COMMANDS,
    shortens_hints=True,
    example="""
twinledger twin create pump-7 flow=12.5 state=on
twinledger twin set pump-7 flow=13.0 --expected-version 1
twinledger twin get pump-7
""",
)
def twin() -> None:
    """Creates, changes, reads and proves twins: the records of physical things.

    A twin has an id (TWIN), such as pump-7, and properties, each written PATH=VALUE: flow=12.5 or
    motor/speed=1450. Reported properties say how the thing is, desired ones how it should be.
    Ids and paths may be the plant's own names, in quotes: 'AHU 1/2' 'Motor current=4.2'.

    A VALUE is read as JSON, or else as text: 13 is an int, 13.0 a double, true a bool, on is text.
    Bytes are {"$bytes": "base64"}, times {"$time_us": microseconds since 1970}.

    Every member sees every value, except files and the properties that are set with --for.
    """
