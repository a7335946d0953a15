"""The interface of an export's writer: which calls it gets, and in which order."""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any, ClassVar, NamedTuple

from twinledger.bulk.archive.manifest import Reason, Source, description_of
from twinledger.bulk.records import EarlierModels
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.v1.model_pb2 import Model


@dataclass(frozen=True, slots=True)
class ExportedTwin:
    """A twin's public values. Ids and paths are in the ledger's form."""

    id: str
    model: str
    owner: str
    reported: Mapping[str, CanonicalValue] = field(default_factory=dict)
    desired: Mapping[str, CanonicalValue] = field(default_factory=dict)
    retired: bool = False
    successor: str = ""


class ExportedRelationship(NamedTuple):
    """A relationship between two exported twins."""

    source: str
    name: str
    target: str
    properties: Mapping[str, CanonicalValue] = {}


class HourOfSamples(NamedTuple):
    """The samples of one series in one hour, ordered by time and then as they were recorded."""

    twin_id: str
    series: str
    times_us: Sequence[int]
    values: Sequence[CanonicalValue]


class Output:
    """The file of one export, and what is known about its content.

    Attributes:
        path: The file or folder that it creates, in a folder that it may use for temporary files.
        source: The state that is exported.
        counts: How many models, twins, relationships, samples and updates it has written.
        left_out: What the export lacks. The caller adds to it too.
        has_private_samples: Whether it has written any.
        has_private_content: Whether it has written a private value or a file.
        open_files: What must be closed, whether or not the export is finished.
    """

    def __init__(self, path: Path, source: Source) -> None:
        self.path = path
        self.source = source
        self.counts: dict[str, int] = dict.fromkeys(
            ("models", "twins", "relationships", "samples", "updates"), 0
        )
        self.left_out: Counter[Reason] = Counter()
        self.has_private_samples: bool = False
        self.has_private_content: bool = False
        self.open_files: ExitStack = ExitStack()


class Writer(Output, ABC):
    """Writes a whole ledger. Its methods are called in the order in which they stand here.

    Attributes:
        has_relationship_properties: Whether a relationship has any. The caller sets it.
    """

    holds_samples: ClassVar[bool] = False
    holds_history: ClassVar[bool] = False
    holds_earlier_models: ClassVar[bool] = False
    holds_rights: ClassVar[bool] = False
    holds_private_content: ClassVar[bool] = False
    has_relationship_properties: bool = False

    def begin(self, models: Mapping[str, Model]) -> None:
        """Takes all registered models, by id."""

    def admit(self, twin: ExportedTwin) -> bool:  # noqa: ARG002 - most formats take every twin
        """Sees every twin once before any is written; returns whether the format can hold it."""
        return True

    @abstractmethod
    def write_models(self, models: Sequence[Model]) -> None:
        """Writes the models, each after those that it needs."""

    @abstractmethod
    def write_twins(self, twins: Iterable[ExportedTwin]) -> None:
        """Writes the admitted twins, which come in the order of their ids."""

    @abstractmethod
    def write_relationships(self, relationships: Iterable[ExportedRelationship]) -> None:
        """Writes the relationships, which come ordered by source, name and target."""

    def write_earlier_models(self, records: Iterable[EarlierModels]) -> None:
        """Writes the models of samples, if it `holds_earlier_models`."""
        raise NotImplementedError

    def write_rights(self, rights: Iterable[Mapping[str, Any]]) -> None:
        """Writes the JSON of rights and sign-offs, if it `holds_rights`."""
        raise NotImplementedError

    def write_private_value(
        self, twin_id: str, path: str, readers: Sequence[str], value: CanonicalValue
    ) -> None:
        """Adds a private value, if it `holds_private_content`."""
        raise NotImplementedError

    def private_file(
        self, twin_id: str, path: str, readers: Sequence[str], media_type: str, name: str
    ) -> AbstractContextManager[IO[bytes]]:
        """Adds a file, if it `holds_private_content`. The caller writes its bytes."""
        raise NotImplementedError

    def write_samples(
        self, hours: Iterable[HourOfSamples], *, is_private: bool = False, keep_days: int = 0
    ) -> None:
        """Adds samples, if it `holds_samples`. They come ordered by twin, hour and series.

        Private ones come after all others, and up to 32 series of a twin at a time.
        """
        raise NotImplementedError

    def write_update(self, update: Mapping[str, Any]) -> None:
        """Adds the JSON of an update, if it `holds_history`."""
        raise NotImplementedError

    @abstractmethod
    def finish(self) -> None:
        """Completes the file."""

    def description(self) -> dict[str, Any]:
        """Returns the JSON that says what the export is, once everything else is written."""
        return description_of(self.source, self.counts, self.left_out)
