"""Reads the sources of an import, or finds all that their user must decide first."""

import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from functools import partial

from twinledger.client.importing.staging import Staging
from twinledger.exchange.questions import ambiguity
from twinledger.exchange.records import Record
from twinledger.exchange.sources import OpenSource, opened_source
from twinledger.exchange.tables.asking.inquiries import Reader, inquire
from twinledger.exchange.tables.asking.sensor_names import SensorNames
from twinledger.exchange.tables.mapping import Options, SourceWithOptions, TableMapping
from twinledger.ledger.errors import Code, LedgerError


def read_sources(
    sources: Iterable[object], options: Options, staging: Staging, is_cancelled: threading.Event
) -> None:
    """Adds the records of all sources to `staging`. It blocks, and ends soon after a cancellation.

    Raises:
        LedgerError: as `read_source`. FILE_AMBIGUOUS has the questions about all sources.
    """
    with ExitStack() as copies:
        readers, sensors = list[tuple[Reader, Options]](), SensorNames()
        for each in sources:
            source, own = each if isinstance(each, SourceWithOptions) else (each, options)
            opened = copies.enter_context(opened_source(source))
            readers.append((partial(sensors.checked, partial(_until, is_cancelled, opened)), own))
        for read, own in readers:
            try:
                for record in read(TableMapping.among(own).of_files()):
                    staging.add(record)
            except LedgerError as error:
                if error.code is not Code.FILE_AMBIGUOUS:
                    raise
                inquiries = [inquire(*it, error if it[0] is read else None) for it in readers]
                if sensors.differ and readers[1:]:  # now the first file knows of the later ones
                    inquiries = [inquire(*each) for each in readers]
                whole = ambiguity([it for each in inquiries for it in each.questions])
                whole.inquiries = inquiries
                raise whole from None


def _until(
    is_cancelled: threading.Event, read: OpenSource, mapping: TableMapping
) -> Iterator[Record]:
    if not is_cancelled.is_set():
        with closing(read(mapping)) as records:
            for record in records:
                if is_cancelled.is_set():
                    return
                yield record
