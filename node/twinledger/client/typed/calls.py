"""`ledger.typed`: the calls of `ledger.twins`, for the classes that `model generate` writes."""

import dataclasses
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Annotated

from twinledger.client.connection.session import Session
from twinledger.client.models import Models
from twinledger.client.private_series.privacy import Keep
from twinledger.client.reading.past import Moment
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import Twin
from twinledger.client.twins import Twins
from twinledger.client.typed.model_checks import ModelChecks
from twinledger.client.typed.parts import (
    Properties,
    TelemetryType,
    TypedLink,
    TypedOutcome,
    TypedRequest,
    TypedSamples,
    TypedTwin,
    by_path,
    from_paths,
)
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import UNCHECKED, Count, FiniteSeconds, Seconds, Time
from twinledger.system.arguments.names import TwinName
from twinledger.system.credentials.identity import Identity


@checked_methods
class TypedTwins:
    """Twins as generated classes, available as `ledger.typed`.

    Each call does what the call of the same name in `ledger.twins` does, and has its options.
    It raises WRONG_CLASS unless the twin's model is that of the class, or extends it; another
    version is another model. Two writes take effect with a `LedgerWarning` instead: one by an
    identity that can read nothing of the twin, and one that a migration has just overtaken.
    """

    def __init__(self, session: Session, twins: Twins, models: Models, reads: Reads) -> None:
        self._twins = twins
        self._reads = reads
        self._checks = ModelChecks(session, models)

    async def create(
        self,
        twin_id: TwinName,
        reported: Properties,
        *,
        desired: Properties | None = None,
        observed_at: Time | None = None,
        readers: Iterable[str] | None = None,
        copies: Count = 0,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Creates a twin of the model of `reported`, such as `Pump(flow=12.5)`."""
        lineage = {getattr(base, "MODEL", "") for base in type(reported).__mro__}
        if desired is not None and desired.MODEL not in lineage:
            detail = f"{twin_id} would have the model {reported.MODEL}, not {desired.MODEL}"
            raise LedgerError(Code.WRONG_CLASS, detail)
        return await self._twins.create(
            twin_id,
            model=reported.MODEL,
            set=by_path(reported),
            desired=by_path(desired) if desired else None,
            observed_at=observed_at,
            readers=readers,
            copies=copies,
            timeout_seconds=timeout_seconds,
        )

    async def update(
        self,
        twin_id: TwinName,
        reported: Properties | None = None,
        *,
        desired: Properties | None = None,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        unless_late: bool = False,
        readers: Iterable[str] | None = None,
        copies: Count = 0,
        public: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Sets the properties and fields that are not None. A list, map or geometry is replaced.

        To delete or increment a property, use `twins.update`.
        """
        kinds = [type(properties) for properties in (reported, desired) if properties is not None]
        await self._checks.before_write(twin_id, kinds, timeout_seconds)
        receipt = await self._twins.update(
            twin_id,
            set=by_path(reported) if reported else None,
            desired=by_path(desired) if desired else None,
            expected_version=expected_version,
            observed_at=observed_at,
            unless_late=unless_late,
            public=public,
            readers=readers,
            copies=copies,
            timeout_seconds=timeout_seconds,
        )
        await self._checks.after_write(twin_id, kinds, [receipt], timeout_seconds)
        return receipt

    async def record(
        self,
        twin_id: TwinName,
        *series: TypedSamples,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        copies: Count = 0,
        ignore_rules: bool = False,
        one_by_one: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> Sequence[TransactionReceipt]:
        """Records the samples of several series, each like `Pump.temperature([(now, 20.5)])`."""
        samples = {typed_samples.name: typed_samples.samples for typed_samples in series}
        if len(samples) < len(series):
            raise LedgerError(Code.BAD_REQUEST, "give all samples of a series in one list")
        kinds = [typed_samples.owner for typed_samples in series]
        await self._checks.before_write(twin_id, kinds, timeout_seconds)
        receipts = await self._twins.record(
            twin_id,
            samples,
            readers=readers,
            keep=keep,
            copies=copies,
            ignore_rules=ignore_rules,
            one_by_one=one_by_one,
            public=public,
            allow_commands=allow_commands,
            timeout_seconds=timeout_seconds,
        )
        await self._checks.after_write(twin_id, kinds, receipts, timeout_seconds)
        return receipts

    async def relate(
        self,
        source_id: TwinName,
        link: TypedLink,
        *,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        replace: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Adds a relationship, such as `Pump.feeds("tank-1")`."""
        await self._checks.before_write(source_id, [link.owner], timeout_seconds)
        receipt = await self._twins.relate(
            source_id,
            link.name,
            link.target_id,
            expected_version=expected_version,
            observed_at=observed_at,
            properties=link.properties,
            replace=replace,
            timeout_seconds=timeout_seconds,
        )
        await self._checks.after_write(source_id, [link.owner], [receipt], timeout_seconds)
        return receipt

    async def command[Payload](
        self,
        twin_id: TwinName,
        request: Annotated[TypedRequest[Payload], UNCHECKED],
        *,
        within_seconds: FiniteSeconds = 30,
        device: str = "",
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TypedOutcome[Payload]:
        """Checks the twin's model, sends a request such as `Pump.stop()`, and waits for it."""
        _require(isinstance(request, TypedRequest), "request must be like Pump.stop()")
        twin = await self._reads.twin(twin_id, timeout_seconds)
        await self._checks.require(twin.id, twin.model, [request.command.owner], timeout_seconds)
        outcome = await self._twins.command(
            twin_id,
            request.command.name,
            request.value,
            within_seconds=within_seconds,
            device=device,
            authors=authors,
            timeout_seconds=timeout_seconds,
        )
        return TypedOutcome(request, outcome)

    async def get[Shape: Properties](
        self,
        twin_id: TwinName,
        kind: Annotated[type[Shape], UNCHECKED],
        *,
        private: bool = False,
        at: Moment | None = None,
        device_time: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TypedTwin[Shape]:
        """Returns a twin as a generated class, such as `Pump`; `convert` explains `private`."""
        twin = await self._twins.get(
            twin_id, at=at, device_time=device_time, timeout_seconds=timeout_seconds
        )
        return await self.convert(twin, kind, private=private, timeout_seconds=timeout_seconds)

    async def convert[Shape: Properties](
        self,
        twin: Twin,
        kind: Annotated[type[Shape], UNCHECKED],
        *,
        private: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TypedTwin[Shape]:
        """Returns a twin of `twins.list` or another read as a generated class.

        Private values are None unless `private` is True. They then look like the others, so
        printing the result or writing it to another twin discloses them.

        Raises:
            LedgerError: WRONG_CLASS, also for a value that Python's type cannot hold, such as a
                duration of months or a leap second. Times are cut to microseconds.
        """
        is_class = isinstance(kind, type) and issubclass(kind, Properties)
        _require(is_class, "kind must be a model's generated class, like Pump")
        await self._checks.require(twin.id, twin.model, [kind], timeout_seconds)
        source = twin if private else dataclasses.replace(twin, opened=())
        reported = from_paths(kind, source.reported, f"{twin.id}'s reported")
        return TypedTwin(twin, reported, from_paths(kind, source.desired, f"{twin.id}'s desired"))

    async def samples[Payload](
        self,
        twin_id: TwinName,
        series: Annotated[TelemetryType[Payload], UNCHECKED],
        start: Time | None = None,
        end: Time | None = None,
        *,
        partial: bool = False,
    ) -> list[tuple[datetime, Payload]]:
        """Returns the samples of a series such as `Pump.temperature`, with their times in UTC."""
        _require(isinstance(series, TelemetryType), "series must be like Pump.temperature")
        twin = await self._reads.twin(twin_id, None)
        await self._checks.require(twin.id, twin.model, [series.owner], None)
        samples = await self._twins.samples(twin_id, series.name, start, end, partial=partial)
        return [(Timestamp(us).to_datetime(), series.read(value)) for us, value in samples]


def _require(condition: bool, detail: str) -> None:
    if not condition:
        raise LedgerError(Code.BAD_REQUEST, detail)
