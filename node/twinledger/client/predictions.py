"""`ledger.predictions`: reads a model's input, and records its forecasts and anomaly scores."""

from collections.abc import Iterable
from operator import itemgetter

from twinledger.client import operations
from twinledger.client.connection.session import Session
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.samples import Pairs, samples_by_series
from twinledger.client.series_reads import SeriesReader
from twinledger.client.wire import Value
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.frozen import frozen
from twinledger.core.predictions import form
from twinledger.core.predictions.form import (
    ModelHash,
    Prediction,
    PredictionInput,
    PredictionKind,
    PredictionTarget,
)
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import FiniteSeconds, Seconds, Time
from twinledger.system.arguments.names import PathName, TwinName
from twinledger.system.consent import consenting


@frozen
class InputSamples:
    """The numbers of a series, for a model.

    Attributes:
        times_us: Their times, ascending.
        values: The number at each time.
        input: Their period, height and digest, for the `inputs` of a prediction.
    """

    times_us: list[int]
    values: list[float]
    input: PredictionInput


@checked_methods
class Predictions:
    """A ledger's predictions, available as `ledger.predictions`. A mirror scores them.

    Each is an update of a twin, the `predictor`, which is created with the first one and belongs to
    this identity's member. Use one predictor for each series. The target is not changed.
    """

    def __init__(self, session: Session, writer: Writer, reads: Reads) -> None:
        self._session = session
        self._writer = writer
        self._reads = reads

    async def read(
        self,
        twin_id: TwinName,
        series: PathName,
        start: Time | None = None,
        end: Time | None = None,
    ) -> InputSamples:
        """Returns the numbers among `twins.samples`, ordered by time, and all of one height.

        Raises:
            LedgerError: as `twins.samples`.
        """
        twin = await self._reads.twin(twin_id, None)
        reader = SeriesReader(
            self._session, self._reads, twin_id, series, must_exist=True, must_be_whole=True
        )
        samples = await reader.samples(start, end, twin)
        numbers = [
            (time_us, float(value))
            for time_us, value in sorted(samples, key=itemgetter(0))
            if isinstance(value, int | float) and not isinstance(value, bool)
        ]
        times_us = [time_us for time_us, _ in numbers]
        from_us = min(times_us, default=0) if start is None else max(0, microseconds(start))
        to_us = max(times_us, default=from_us - 1) + 1 if end is None else microseconds(end)
        digest = form.digest_of(numbers)
        return InputSamples(
            times_us,
            [number for _, number in numbers],
            PredictionInput(twin_id, series, from_us, to_us, twin.height, len(numbers), digest),
        )

    async def forecast(
        self,
        predictor: TwinName,
        twin_id: TwinName,
        series: PathName,
        points: Pairs,
        *,
        model: ModelHash,
        inputs: Iterable[PredictionInput],
        assumptions: str = "",
        tolerance_seconds: FiniteSeconds = 0,
        public: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Records the values that a twin's series is expected to have.

        Args:
            predictor: The id of the twin that holds the predictions.
            twin_id: The target.
            series: Its series.
            points: At most 5,000 pairs of a time and a number in order of time, or `Samples`.
            model: The model, such as `ModelHash.of("name", weights)`.
            inputs: The `input` of each result of `read` that the model was given.
            assumptions: The conditions on which it holds, such as "pipe 20 is closed".
            tolerance_seconds: How far the time of a reading may be from that of its point.
            public: Record it even if the target or an input is a private series. Every member
                gets its values, and a hash by which guesses of the input can be tested.
            timeout_seconds: How long to try each call.

        Raises:
            LedgerError: BAD_PREDICTION or SERIES_IS_PRIVATE before anything is sent, or as
                `Ledger.submit`.
        """
        window_us = round(tolerance_seconds * 1e6)
        target = PredictionTarget(PredictionKind.FORECAST, twin_id, series, window_us)
        prediction = Prediction(target, model, tuple(inputs), assumptions, *_columns(points))
        return await self._record(predictor, prediction, timeout_seconds, public=public)

    async def anomaly(
        self,
        predictor: TwinName,
        twin_id: TwinName,
        series: PathName,
        scores: Pairs,
        *,
        model: ModelHash,
        inputs: Iterable[PredictionInput],
        threshold: float,
        events: PathName,
        horizon_seconds: FiniteSeconds,
        assumptions: str = "",
        public: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Records how unusual a series' samples were; the arguments are those of `forecast`.

        A score of at least `threshold` is an alarm. It claims that the target's series `events`
        gets a sample within `horizon_seconds`. The greatest score becomes the predictor's `peak`.
        """
        window_us = round(horizon_seconds * 1e6)
        target = PredictionTarget(PredictionKind.ANOMALY, twin_id, series, window_us, events)
        prediction = Prediction(
            target, model, tuple(inputs), assumptions, *_columns(scores), float(threshold)
        )
        return await self._record(predictor, prediction, timeout_seconds, public=public)

    async def _record(
        self, predictor: str, prediction: Prediction, timeout_seconds: float | None, *, public: bool
    ) -> TransactionReceipt:
        value = Prediction.from_value(prediction.to_value()).to_value()  # as a mirror will read it
        if not public:
            await self._require_public(prediction, timeout_seconds)
        values: dict[str, Value] = {form.PROPERTY: value}
        if prediction.target.kind is PredictionKind.ANOMALY:
            values[form.PEAK_PROPERTY] = max(value["values"])
        link = form.RELATIONSHIP, prediction.target.twin_id
        try:
            links = (await self._reads.twin(predictor, timeout_seconds)).relationships
            changes = [operations.update_twin(predictor, set=values)]
        except LedgerError as error:
            if error.code is not Code.TWIN_NOT_FOUND:
                raise
            links, changes = (), [operations.create_twin(predictor, set=values)]
        if link not in [(relationship.name, relationship.target_id) for relationship in links]:
            changes.append(operations.relate(predictor, *link))
        with consenting(public):
            return await self._writer.commit_all(changes, timeout_seconds)

    async def _require_public(self, prediction: Prediction, timeout_seconds: float | None) -> None:
        used = {(source.twin_id, source.series) for source in prediction.inputs}
        used.add((prediction.target.twin_id, prediction.target.series))
        for twin_id in sorted(dict(used)):
            with suppress_codes(Code.TWIN_NOT_FOUND):
                for series in (
                    await self._reads.complete_twin(twin_id, timeout_seconds)
                ).private_series:
                    if (twin_id, series.name) in used:
                        detail = (
                            f"{series.name} of {twin_id}, but a prediction reaches every member and"
                            " cannot be erased; pass public=True if that is meant"
                        )
                        raise LedgerError(Code.SERIES_IS_PRIVATE, detail)


def _columns(points: Pairs) -> tuple[tuple[int, ...], tuple[float, ...]]:
    samples = samples_by_series({"points": points})["points"]
    return tuple(samples.times_us), tuple(samples.values)  # type: ignore[arg-type]  # checked later
