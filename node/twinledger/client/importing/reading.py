"""Reads the sources of an import, or finds all that their user must decide first."""

import os
import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from functools import partial

from twinledger.client.importing.staging import Staging
from twinledger.exchange.questions import Inquiry, ambiguity
from twinledger.exchange.records import Record
from twinledger.exchange.sources import OpenSource, opened_source
from twinledger.exchange.tables.affixes import SensorRenames
from twinledger.exchange.tables.asking.inquiries import Reader, inquire
from twinledger.exchange.tables.asking.sensor_names import SensorNames
from twinledger.exchange.tables.asking.shared_parts import SharedParts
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
        readers, sensors, parts = list[tuple[Reader, Options]](), SensorNames(), SharedParts()
        for each in sources:
            source, own = each if isinstance(each, SourceWithOptions) else (each, options)
            opened = copies.enter_context(opened_source(source))
            key = os.path.realpath(source) if isinstance(source, str | os.PathLike) else opened
            counted = partial(parts.checked, key, partial(_until, is_cancelled, opened))
            readers.append((partial(sensors.checked, counted), own))
        renames = SensorRenames()
        for read, own in readers:
            try:
                for record in renames.applied(read, TableMapping.among(own).of_files()):
                    staging.add(record)
            except LedgerError as error:
                if error.code is not Code.FILE_AMBIGUOUS:
                    raise
                inquiries = [_inquire(*it, error if it[0] is read else None) for it in readers]
                if (sensors.differ or parts.are_shared) and readers[1:]:
                    # Now the first file knows of the later ones.
                    inquiries = [_inquire(*each) for each in readers]
                whole = ambiguity([it for each in inquiries for it in each.questions])
                whole.inquiries = inquiries
                raise whole from None
        for note in renames.notes():
            staging.add(note)


def _inquire(read: Reader, options: Options, error: LedgerError | None = None) -> Inquiry:
    """Trial readings name their series differently, so they share no renames."""
    return inquire(lambda mapping: SensorRenames().applied(read, mapping), options, error)


def _until(
    is_cancelled: threading.Event, read: OpenSource, mapping: TableMapping
) -> Iterator[Record]:
    if not is_cancelled.is_set():
        with closing(read(mapping)) as records:
            for record in records:
                if is_cancelled.is_set():
                    return
                yield record
