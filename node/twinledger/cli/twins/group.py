"""`twinledger twin`: change, read and watch twins."""

import click

from twinledger.cli.content.files import attach, fetch, files
from twinledger.cli.content.sharing import erase, share, unshare
from twinledger.cli.publishing.qr import qr
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.twins.corrections import correct, list_corrections
from twinledger.cli.twins.devices import answer, list_commands, send_command
from twinledger.cli.twins.evidence import evidence
from twinledger.cli.twins.proving import prove
from twinledger.cli.twins.reading import diff, get, history, list_twins, trace, watch
from twinledger.cli.twins.samples import print_samples, record
from twinledger.cli.twins.totals import totals
from twinledger.cli.twins.writing import create, migrate, relate, retire, set_properties, unrelate


@click.group(
    cls=ExampledGroup,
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


for _command in (
    create,
    get,
    list_twins,
    set_properties,
    relate,
    unrelate,
    retire,
    attach,
    files,
    fetch,
    share,
    unshare,
    erase,
    record,
    print_samples,
    correct,
    list_corrections,
    migrate,
    send_command,
    list_commands,
    answer,
    history,
    diff,
    trace,
    watch,
    totals,
    prove,
    qr,
    evidence,
):
    twin.add_command(_command)
