"""Reads the sources of an import, or finds all that their user must decide first."""

import os
import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from twinledger.bulk.archive.reading import is_archive
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.questions import ambiguity
from twinledger.bulk.records import Record
from twinledger.bulk.sources import OpenSource, opened_source
from twinledger.bulk.tables.asking.inquiries import inquire
from twinledger.bulk.tables.asking.sensor_names import SensorNames
from twinledger.bulk.tables.asking.shared_parts import SharedParts
from twinledger.bulk.tables.mapping import Options, SourceWithOptions, TableMapping
from twinledger.bulk.tables.sensor_renames import SensorRenames
from twinledger.bulk.tables.source_checks import CheckedSource
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.consent import consenting


def read_sources(
    sources: Iterable[object],
    options: Options,
    staging: Staging,
    is_cancelled: threading.Event,
    profile_zone: str = "",
) -> None:
    """Adds the records of all sources to `staging`. It blocks, and ends soon after a cancellation.

    Raises:
        LedgerError: as `read_source`. FILE_AMBIGUOUS has the questions about all sources.
    """
    sources = list(sources)
    staging.has_only_archives = all(map(_is_archive, sources))
    with ExitStack() as copies, consenting(allow_implausible=staging.has_only_archives):
        sensors = SensorNames()
        parts = SharedParts()
        renames = SensorRenames()
        checked: dict[CheckedSource, Options] = {}
        for given in sources:
            source, own = given if isinstance(given, SourceWithOptions) else (given, options)
            opened = copies.enter_context(opened_source(source))
            read = partial(_until, is_cancelled, opened, profile_zone)
            checked[CheckedSource(source, read, sensors, parts)] = own
        for current, own in checked.items():
            try:
                for record in current.records(TableMapping.among(own).of_files(), renames):
                    staging.add(record)
            except LedgerError as error:
                if error.code is not Code.FILE_AMBIGUOUS:
                    raise
                inquiries = [
                    inquire(
                        checked_source.trial,
                        checked[checked_source],
                        error if checked_source is current else None,
                    )
                    for checked_source in checked
                ]
                if (sensors.differ or parts.are_shared) and len(checked) > 1:
                    # Now the first file knows of the later ones.
                    inquiries = [
                        inquire(checked_source.trial, checked[checked_source])
                        for checked_source in checked
                    ]
                whole = ambiguity(
                    [question for inquiry in inquiries for question in inquiry.questions]
                )
                whole.inquiries = inquiries
                raise whole from None
        for note in renames.end():
            staging.add(note)


def _is_archive(source: object) -> bool:
    """A stream or a pipe is not looked into, because it can be read only once."""
    if isinstance(source, SourceWithOptions):
        source, _ = source
    if not isinstance(source, str | os.PathLike):
        return False
    # `Path.is_dir` raises for a name that is too long.
    is_on_disk = os.path.isdir(source) or os.path.isfile(source)  # noqa: PTH112, PTH113
    return is_on_disk and is_archive(Path(source))


def _until(
    is_cancelled: threading.Event, read: OpenSource, profile_zone: str, mapping: TableMapping
) -> Iterator[Record]:
    if not is_cancelled.is_set():
        with closing(read(replace(mapping, profile_zone=profile_zone))) as records:
            for record in records:
                if is_cancelled.is_set():
                    return
                yield record
