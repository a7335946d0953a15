"""The loop that sends private samples, for a call, a batcher, an outbox, an import or the portal.

    runs --terms--> sort --> parcels --stage, commit--> recorded
      ^              |  `--> refused          |
      `---- bind <---'                        |
      `------------ the terms have changed <--'

The *terms* of a series are its bindings (readers and retention), the writer's rights and its model.
After any error, `take_remaining` returns all that is neither recorded nor refused.
"""

import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import lru_cache, partial
from typing import Final, TypeAlias

from twinledger.client.connection.failures import Rejected
from twinledger.client.delivery.dividing import Series
from twinledger.client.delivery.loads import Run, joined
from twinledger.client.delivery.private.binding import Binder, bind_operations, notes_of
from twinledger.client.delivery.private.choosing import Chooser
from twinledger.client.delivery.private.committing import ATTEMPTS_MAX, commit_parcels
from twinledger.client.delivery.private.open_legs import LegScreen
from twinledger.client.delivery.private.sorting import WEIGHT_MAX, Parcel, Refusal, Sorter
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.readers import left_out
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.sending.trusted import require_private_series
from twinledger.client.sending.write_terms import KnownTerms, Wanted, by_twin
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import member_of
from twinledger.system.warning import warn

SendRuns: TypeAlias = Callable[[Sequence[Run], WritePlan, Iterator[float]], Awaitable[object]]
"""A ``committing.Send`` that also gets the samples of its transaction."""

_NOTES_MAX: Final = 8
_FAILED_SECONDS: Final = 60.0
"""How long a binding that a block has rejected is not tried again."""
_TOGETHER_MAX: Final = 32


class PrivateCourier:
    """The private samples of one task.

    Attributes:
        terms: The bindings (readers and retention), rights and models of their series, as last
            read from the ledger.
        runs: Samples to send, checked as public ones are. No two share an hour of a series.
        parcels: The samples that are sorted into segments. The first parcel may be in flight.
        refused: The samples that will not be sent. The caller empties it.
        binds: The operations that `prepare` found necessary.
    """

    def __init__(
        self,
        writer: Writer,
        privacy: Privacy,
        timeout_seconds: float | None,
        *,
        seen_height: int | None = 0,
        is_strict: bool = False,
    ) -> None:
        """Starts with empty queues.

        Args:
            writer: Plans, signs and sends the transactions.
            privacy: The readers, retention and copies that the caller asks for.
            timeout_seconds: The timeout of the calls to nodes.
            seen_height: The height whose erasures the caller knew of when it named the readers.
                A positive height is that of an earlier read, such as an import's comparison.
                None stands for the height of the first `read_terms`. 0 means that the readers are
                a standing setting, as a batcher's are, which was chosen in view of no erasure.
            is_strict: Whether to raise a refusal instead of adding it to `refused`.
        """
        self._writer = writer
        self._privacy = privacy
        self._seconds = timeout_seconds
        self._seen_height, self._is_strict = seen_height, is_strict
        self._is_stream = seen_height == 0 and not is_strict
        self._member = member_of(writer.sender.signer().identity)
        self._failures: dict[Series, LedgerError] = {}
        self._failures_end_at = 0.0
        self._binder = Binder(writer, timeout_seconds)
        self._sorter: Sorter | None = None
        """The sorter of the last `prepare`, if its samples wait for `binds`."""
        self._legs = LegScreen(writer.session, timeout_seconds)
        self._note = lru_cache(1024)(lambda finding: warn([finding], may_raise=False))
        self.terms: KnownTerms = KnownTerms(
            writer.session, timeout_seconds, writer.sender.co_authors, binds=privacy.is_asked
        )
        self.runs: list[Run] = []
        self.parcels: deque[Parcel] = deque()
        self.refused: list[Refusal] = []
        self.binds: list[Operation] = []

    async def public_among(self, wanted: Wanted) -> set[Series]:
        """Does `read_terms`, and returns the series that stay public. They must get no `runs`."""
        await self.read_terms(wanted)
        unsettled = () if self._privacy.is_asked else self.terms.unsettled
        return {
            (twin_id, name)
            for twin_id, name in unsettled
            if not self.terms.twins[twin_id].series[name].is_private
        }

    async def read_terms(self, wanted: Wanted) -> None:
        """Reads the terms of the `wanted` series, as `prepare` needs them."""
        session, terms = self._writer.session, self.terms
        if self._privacy.is_asked:
            await require_private_series(session, self._seconds)
        await terms.refresh(wanted)
        if self._seen_height is None:
            self._seen_height = terms.height

    @property
    def chooser(self) -> Chooser:
        """Decides about this writer's bindings."""
        subjects = self.terms.subjects
        seen_height = self._seen_height or 0
        return Chooser(self._privacy, self._member, subjects, seen_height, self._is_stream)

    async def prepare(self, weight_max: int = WEIGHT_MAX) -> Sorter:
        """Turns `runs` into parcels and refusals, unless there are `binds`. It sends nothing.

        If strict, it simulates the first transaction of `binds`, which has all those of a call.
        """
        models = {
            model: await self._writer.planner.models.get(model) for model in self.terms.models
        }
        runs, barred = await self._legs.split(self.terms, self.runs)
        if barred and self._is_strict:
            raise barred[0].error
        self.runs = runs
        self.refused += barred
        sorter = Sorter(self.terms, self.chooser, models)
        sorter.add(self.runs)
        if sorter.refused and self._is_strict:
            raise sorter.refused[0].error
        needed = {key: new for key, new in sorter.needed.items() if key not in self._failures}
        self.binds = bind_operations(needed)
        self._binder = Binder(self._writer, self._seconds, is_strict=self._is_strict)
        await self._binder.plan(self.binds)
        if self._seen_height:  # a stream's reader may be admitted later
            await self._binder.check_identities(self._privacy.readers)
        if self._is_strict and not self._binder.failures:
            await self._binder.try_out(only_first=True)
        failures = self._failures | self._binder.failures
        if failed := sorter.needed.keys() & failures.keys():
            if self._is_strict:
                raise failures[min(failed)]
            self.refused += [
                Refusal(run, failures[run.key]) for run in self.runs if run.key in failed
            ]
            self.runs = [run for run in self.runs if run.key not in failed]
            return await self.prepare(weight_max)
        for note in [*sorter.notes, *await self._notes_of_bindings()][:_NOTES_MAX]:
            self._note(note)
        if not self.binds:
            self.parcels += sorter.parcels(weight_max)
            self.refused += sorter.refused
            self.runs = []
        self._sorter = sorter if self.binds else None
        return sorter

    async def _notes_of_bindings(self) -> list[Finding]:
        notes = notes_of(self.binds, self.terms)
        session = self._writer.session
        if self._seen_height:
            notes += await left_out(session, self.binds[:1], self._member, self._seconds)
        return notes

    async def deliver(self, send: SendRuns, *, together: bool = False) -> None:
        """After `prepare`, binds and sends until nothing is left; if `together`, all or nothing."""
        attempts, weight_max = 0, WEIGHT_MAX
        if together and self._sorter:
            _require_together(len([*self._sorter.parcels()]))
        while self.runs or self.parcels:
            if self.runs:
                await self._binder.send()
                self._note_failures()
            elif await self._commit(send, len(self.parcels) if together else 1):
                attempts = 0
                continue
            elif attempts > 1 and not together:  # fewer twins change less often
                weight_max = sum(len(run.samples) for run in self.parcels[0].runs) // 2
            if (attempts := attempts + 1) > ATTEMPTS_MAX:
                raise LedgerError(Code.COLLECTION_CHANGED, "the twins keep changing")
            await self.reread()
            await self.prepare(weight_max)
        if time.monotonic() > self._failures_end_at:
            self._failures = {}

    async def reread(self) -> None:
        """Makes `runs` of all that is left, and reads their terms."""
        runs = joined(self.take_remaining())
        self.runs = [*runs.values()]
        await self.read_terms(by_twin(runs))

    def _note_failures(self) -> None:
        if not self._failures:
            self._failures_end_at = time.monotonic() + _FAILED_SECONDS
        self._failures |= self._binder.failures

    async def _commit(self, send: SendRuns, count: int) -> bool:
        """Returns whether the first parcels are settled."""
        _require_together(count)
        parcels = [self.parcels[at] for at in range(count)]
        runs = [run for parcel in parcels for run in parcel.runs]
        try:
            if not await commit_parcels(
                self._writer, parcels, partial(send, runs), self._privacy.copies, self._seconds
            ):
                return False
        except Rejected as error:
            if self._is_strict:
                raise
            self.refused += [Refusal(run, error) for run in runs]
        for _ in parcels:
            self.parcels.popleft()
        return True

    def put_off(self) -> list[Run]:
        """Takes the first parcel out, with all others of its collection; returns their samples."""
        parcels = self.parcels
        first = self.parcels[0].binding.collection
        self.parcels = deque(parcel for parcel in parcels if parcel.binding.collection != first)
        return [
            run for parcel in parcels if parcel.binding.collection == first for run in parcel.runs
        ]

    def take_remaining(self) -> list[Run]:
        """Empties the queue, and returns its samples. The samples of one hour keep their order."""
        runs = [*(run for parcel in self.parcels for run in parcel.runs), *self.runs]
        self.parcels = deque()
        self.runs = []
        return runs


def _require_together(parcels: int) -> None:
    """Raises TOO_LARGE unless this number of parcels fits one transaction."""
    if parcels > _TOGETHER_MAX:
        detail = f"one transaction takes private samples of at most {_TOGETHER_MAX} days"
        detail += ", where a day counts once for each list of readers"
        raise LedgerError(Code.TOO_LARGE, detail)
