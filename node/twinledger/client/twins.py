"""`ledger.twins`: changes and reads twins."""

from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from datetime import date
from decimal import Decimal
from functools import cached_property, partial
from typing import TYPE_CHECKING, Annotated, Final

from twinledger.arguments.checking import checked_methods, unchecked
from twinledger.arguments.forms import Between, Count, FiniteSeconds, Microseconds, Seconds, Time
from twinledger.arguments.names import LinkName, PathName, TwinName, TwinPrefix
from twinledger.client import operations
from twinledger.client.connection.failures import RETRYABLE, NotAccepted, NotSigned
from twinledger.client.connection.session import Session
from twinledger.client.content.opening import Opener
from twinledger.client.operations import Change
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import Keep, Privacy
from twinledger.client.reading import twin_requests
from twinledger.client.reading.past import Moment, Past, if_created
from twinledger.client.reading.twin_lists import Listing, whole_twins
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.differences import TwinDiff, differences
from twinledger.client.records.receipts import TransactionReceipt, Wait
from twinledger.client.records.simulations import Simulation
from twinledger.client.records.twins import Trace, Twin, TwinSummary, TwinUpdate
from twinledger.client.samples import Pairs, Samples, samples_by_series
from twinledger.client.sending.asking import refuse_if_asking
from twinledger.client.sending.consent import Consent, consenting
from twinledger.client.wire import Value
from twinledger.credentials.identity import Identity
from twinledger.inputs.times import microseconds
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.deferred import deferred
from twinledger.ledger.errors import Code, LedgerError
from twinledger.queries.trace import MAX_TWINS, Direction
from twinledger.twins.commands import Command
from twinledger.twins.series.corrections import Correction, SampleChange
from twinledger.twins.series.range_totals import Totals

if TYPE_CHECKING:
    from twinledger.client import alarms, commands, migrating, series_reads
    from twinledger.client.content import staging
    from twinledger.client.correcting import corrector as corrector_module
    from twinledger.client.delivery import batcher as batcher_module
    from twinledger.client.delivery import recording
    from twinledger.client.private_series.reading import latest
    from twinledger.client.reading import streams, twin_rules
else:
    commands = deferred("twinledger.client.commands")
    staging = deferred("twinledger.client.content.staging")
    corrector_module = deferred("twinledger.client.correcting.corrector")
    migrating = deferred("twinledger.client.migrating")
    latest = deferred("twinledger.client.private_series.reading.latest")
    series_reads = deferred("twinledger.client.series_reads")
    streams = deferred("twinledger.client.reading.streams")
    twin_rules = deferred("twinledger.client.reading.twin_rules")
    batcher_module = deferred("twinledger.client.delivery.batcher")
    recording = deferred("twinledger.client.delivery.recording")
    alarms = deferred("twinledger.client.alarms")

_update_twin: Final = unchecked(operations.update_twin)
"""`Twins.update` has the same parameters, and checking twice costs a tenth of the call."""


@checked_methods
class Twins:
    """A ledger's twins, available as `ledger.twins`.

    Every change but `record` is a transaction of one operation, and takes the arguments of that
    operation's function in `operations`. It returns the receipt once the change is in a block, and
    raises LedgerError otherwise: `Rejected` if it is in a block but had no effect, `OutcomeUnknown`
    if the deadline passed first.
    """

    def __init__(
        self, session: Session, writer: Writer, reads: Reads, past: Past, opener: Opener
    ) -> None:
        self._session = session
        self._writer = writer
        self._reads = reads
        self._past = past
        self._opener = opener

    @cached_property
    def _corrector(self) -> "partial[corrector_module.SeriesCorrector]":
        return partial(corrector_module.SeriesCorrector, self._session, self._writer, self._reads)

    def _series(self, twin_id: str, series: str) -> "series_reads.SeriesReader":
        return series_reads.SeriesReader(self._session, self._reads, twin_id, series)

    async def create(
        self,
        twin_id: TwinName,
        changes: Iterable[Change] = (),
        *,
        model: str = "",
        set: Mapping[PathName, Value] | None = None,  # noqa: A002 - named like the change
        desired: Mapping[PathName, Value] | None = None,
        observed_at: Time | None = None,
        readers: Iterable[str] | None = None,
        copies: Count = 0,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Creates a twin with reported (`set`) and `desired` properties, each keyed by path.

        With `readers` they are private, as in `update`. They then follow in a second transaction,
        whose receipt is returned; if that fails, the twin exists without them.
        """
        operation = operations.create_twin(
            twin_id, changes, model=model, set=set, desired=desired, observed_at=observed_at
        )
        if readers is None:
            self._opener.private.check(twin_id, operation.create_twin.changes)
            return await self._writer.commit(operation, timeout_seconds)
        refuse_if_asking("it would hold a private value")
        sources = staging.value_sources(operation.create_twin.changes, self._session.limits)
        stager = staging.Stager(self._writer, self._opener)
        subjects = await stager.readers(readers)
        terms = staging.Terms(subjects, copies, None, observed_at, timeout_seconds)
        empty = operations.create_twin(twin_id, model=model, observed_at=observed_at)
        await self._writer.commit(empty, timeout_seconds)
        puts = await stager.stage(twin_id, sources, terms)
        return await self._writer.commit_all(puts, timeout_seconds)

    async def update(
        self,
        twin_id: TwinName,
        changes: Iterable[Change] = (),
        *,
        set: Mapping[PathName, Value] | None = None,  # noqa: A002 - named like the change
        delete: Iterable[PathName] = (),
        increment: Mapping[PathName, float | Decimal] | None = None,
        desired: Mapping[PathName, Value] | None = None,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        unless_late: bool = False,
        readers: Iterable[str] | None = None,
        copies: Count = 0,
        public: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Changes properties, all or none; `operations.update_twin` explains the arguments.

        With `readers`, even an empty list, it sets private properties, as `content.set` does. With
        `public`, an identity that administers an erased private path makes it public.

        Raises:
            LedgerError: PROPERTY_IS_PRIVATE for a plain change of a property that is private, or
                was. No block gets the value.
        """
        operation = _update_twin(
            twin_id,
            changes,
            set=set,
            delete=delete,
            increment=increment,
            desired=desired,
            expected_version=expected_version,
            observed_at=observed_at,
            unless_late=unless_late,
        )
        if readers is None:
            with consenting(public):
                self._opener.private.check(twin_id, operation.update_twin.changes)
                receipt = await self._writer.commit(operation, timeout_seconds)
            if public:
                self._opener.private.note_public(twin_id, operation.update_twin.changes)
            return receipt
        if public:
            raise LedgerError(Code.BAD_REQUEST, "pass either readers or public")
        if unless_late:
            raise LedgerError(Code.BAD_REQUEST, "unless_late is not for private values")
        sources = staging.value_sources(operation.update_twin.changes, self._session.limits)
        terms = staging.Terms(readers, copies, expected_version, observed_at, timeout_seconds)
        puts = await staging.Stager(self._writer, self._opener).stage(twin_id, sources, terms)
        return await self._writer.commit_all(puts, timeout_seconds)

    async def relate(
        self,
        source_id: TwinName,
        name: LinkName,
        target_id: TwinName,
        *,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        properties: Mapping[str, Value] | None = None,
        replace: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Adds the relationship `name` from one twin to another; `properties` need protocol 2.

        With `replace` it must exist, and gets exactly these properties: one transaction removes
        it and adds it again.
        """
        ends = source_id, name, target_id
        steps = (
            [operations.unrelate(*ends, observed_at=observed_at, expected_version=expected_version)]
            if replace
            else []
        )
        version = None if replace else expected_version
        steps.append(
            operations.relate(
                *ends, expected_version=version, observed_at=observed_at, properties=properties
            )
        )
        return await self._writer.commit_all(steps, timeout_seconds)

    async def unrelate(
        self,
        source_id: TwinName,
        name: LinkName,
        target_id: TwinName,
        *,
        expected_version: int | None = None,
        observed_at: Time | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Removes a relationship."""
        operation = operations.unrelate(
            source_id, name, target_id, expected_version=expected_version, observed_at=observed_at
        )
        return await self._writer.commit(operation, timeout_seconds)

    async def retire(
        self,
        twin_id: TwinName,
        *,
        successor: TwinName = "",
        expected_version: int | None = None,
        observed_at: Time | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Retires a twin; `successor` names the twin that replaces it."""
        operation = operations.retire_twin(
            twin_id, successor=successor, expected_version=expected_version, observed_at=observed_at
        )
        return await self._writer.commit(operation, timeout_seconds)

    async def record(
        self,
        twin_id: TwinName,
        samples: Mapping[PathName, Pairs],
        *,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        copies: Count = 0,
        ignore_rules: bool = False,
        one_by_one: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> Sequence[TransactionReceipt]:
        """Records any number of samples in their order, and returns each transaction's receipt.

        If a rule of the second edition binds the twin, they are sorted by time first.

        Args:
            twin_id: The twin.
            samples: For each series, pairs of a time and a value, or `Samples(times, values)`.
            readers: Make the series private, for these, the twin's owner and your member; `all`
                is every member. A private series stays so without it (docs/private-series.md).
            keep: How long private samples are kept, such as `30d` or `10y`. Default: for ever.
            copies: How many holders must have private samples. 0: two, if there are two.
            ignore_rules: Make a series private although a rule reads it.
            one_by_one: Send a transaction for each time, which is much slower. Otherwise a rule
                of the first edition sees only the latest sample of each transaction.
            public: Record a series even if it has the name of a private property, or is new on a
                twin with private series. Samples reach every member, and cannot be erased.
            allow_commands: Record samples that are more than ten minutes old even if a rule then
                sends a command or sets a desired value, today.
            timeout_seconds: How long to try each transaction.

        Raises:
            RecordingError: a transaction failed. It has the samples from there on; with
                OLD_SAMPLES_WOULD_COMMAND, all of them.
            LedgerError: a sample is not valid, and nothing was sent.
        """
        privacy = Privacy.of(readers, keep, copies)
        recorder = recording.Recorder(self._session, self._writer, timeout_seconds, privacy)
        given = samples_by_series(samples)
        ordered = await twin_rules.in_order_for_rules(
            self._session, twin_id, given, timeout_seconds
        )
        with consenting(public, allow_commands, ignore_rules):
            return await recorder.record(twin_id, ordered, one_by_one=one_by_one)

    async def correct(
        self,
        twin_id: TwinName,
        series: PathName,
        time: Time,
        value: Value,
        *,
        reason: str,
        old: Value = None,
        samples: Samples | None = None,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> "corrector_module.Corrected":
        """Gives the sample of a time another value; `correct_many` explains the arguments.

        If the time has several values, `old` says which is wrong.
        """
        corrector = self._corrector(twin_id, series, reason, samples, authors, timeout_seconds)
        with consenting(public, allow_commands):
            return await corrector.run(
                [corrector_module.Wanted.of(time, old, value)], dry_run=dry_run
            )

    async def withdraw(
        self,
        twin_id: TwinName,
        series: PathName,
        time: Time,
        *,
        reason: str,
        old: Value = None,
        samples: Samples | None = None,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> "corrector_module.Corrected":
        """Withdraws the sample of a time, so that it no longer counts; otherwise as `correct`."""
        corrector = self._corrector(twin_id, series, reason, samples, authors, timeout_seconds)
        with consenting(public, allow_commands):
            return await corrector.run(
                [corrector_module.Wanted.of(time, old, withdrawn=True)], dry_run=dry_run
            )

    async def correct_many(
        self,
        twin_id: TwinName,
        series: PathName,
        changes: Iterable[SampleChange],
        *,
        reason: str,
        samples: Samples | None = None,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> "corrector_module.Corrected":
        """Replaces or withdraws samples: all are checked first, then each hour is corrected.

        The old values stay on the ledger, with the reason. A warning names each rule that fired
        when one of them was recorded. It needs protocol 2.

        Args:
            twin_id: The twin.
            series: The series.
            changes: The changes, of any hours, whose samples are all held in memory.
            reason: Why, in at most 1,000 bytes.
            samples: A copy of the samples of those hours, if their blocks are pruned.
            authors: All signers, if a sign-off demands several.
            dry_run: Change nothing, and simulate the first hour's correction.
            public: As in `record`.
            allow_commands: Correct them even if a rule then sends a command or sets a desired
                value, today.
            timeout_seconds: How long to try each transaction.

        Raises:
            LedgerError: SAMPLE_NOT_FOUND, SAMPLE_AMBIGUOUS, SAMPLES_NEEDED or
                OLD_SAMPLES_WOULD_COMMAND before anything is sent; HOUR_CHANGED if somebody corrects
                the same sample meanwhile.
        """
        corrector = self._corrector(twin_id, series, reason, samples, authors, timeout_seconds)
        with consenting(public, allow_commands):
            return await corrector.run(map(corrector_module.Wanted, changes), dry_run=dry_run)

    async def corrections(
        self,
        twin_id: TwinName,
        series: PathName,
        start: Time | None = None,
        end: Time | None = None,
    ) -> Sequence[Correction]:
        """Returns the corrections of the samples from one time until before another, by hour.

        Each has only its changes within the range. They are proven, and so is that none is
        missing. They outlive the samples' blocks.
        """
        return await self._series(twin_id, series).corrections(start, end)

    def batcher(
        self,
        *,
        max_samples: Annotated[int, Between(1, 10**9)] = 50_000,
        max_age_seconds: Seconds = 10.0,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        copies: Count = 0,
        ignore_rules: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> "batcher_module.Batcher":
        """Returns a context manager that collects samples and records them in the background.

        It sends when it has `max_samples`, when the oldest has waited `max_age_seconds`, and at
        each full hour. It tries each transaction for `timeout_seconds`, and then stops. The other
        options are as in `record`, but it never begins an erased series again. A new series needs
        `public` only if its name differs from a private one merely in case or separators.
        """
        limits = max_samples, max_age_seconds, timeout_seconds
        options = Consent(public, allow_commands, ignore_rules), Privacy.of(readers, keep, copies)
        return batcher_module.Batcher(self._session, self._writer, *limits, *options)

    async def migrate(
        self,
        twin_id: TwinName,
        model: str,
        changes: Iterable[Change] = (),
        *,
        set: Mapping[PathName, Value] | None = None,  # noqa: A002 - named like the change
        delete: Iterable[PathName] = (),
        desired: Mapping[PathName, Value] | None = None,
        unrelate: Iterable[str] = (),
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        public: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt | Simulation:
        """Moves a twin to another model, in one transaction with the changes that make it fit.

        The changes and `public` are as in `update`; `unrelate` removes each NAME/TARGET.
        Devices may keep writing meanwhile. With `dry_run` it changes nothing, and returns what
        `Ledger.simulate` would, which is not proven. `timeout_seconds` applies to each call.

        Raises:
            DoesNotFit: with every property and relationship that the new model does not allow, and
                every value and series whose unit it would change.
            LedgerError: as `Ledger.submit`; MODEL_UNRELATED if it would become something else.
        """
        update = operations.update_twin(twin_id, changes, set=set, delete=delete, desired=desired)
        migration = migrating.Migration.of(self._writer, update, model, unrelate, timeout_seconds)
        attempt = partial(
            self._writer.apply, seconds=timeout_seconds, authors=authors, dry_run=dry_run
        )
        with consenting(public):
            self._opener.private.check(twin_id, update.update_twin.changes)
            result = await migration.run(attempt)
        if public and not dry_run:
            self._opener.private.note_public(twin_id, update.update_twin.changes)
        return result

    async def command(
        self,
        twin_id: TwinName,
        name: PathName,
        value: Value = None,
        *,
        within_seconds: FiniteSeconds = 30,
        device: str = "",
        wait: bool = True,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> "commands.CommandOutcome":
        """Sends a request to a twin's devices, and waits for its `outcome`.

        Args:
            twin_id: The twin.
            name: What to do, such as `reboot` or `motor/start`.
            value: The request's value; None if it has none.
            within_seconds: How long a device has to answer, from the ledger's time; at most a day.
            device: The one identity that may answer; empty for any device with the permission.
            wait: If False, it returns the status SENT as soon as the request is certified.
            authors: All signers, if a sign-off demands several.
            timeout_seconds: How long to try to send it; this does not limit the waiting.
        """
        request = operations.send_command(twin_id, name, value, deadline=0, device=device)
        # Set last, so that a wrong argument is refused before anything else happens.
        request.send_command.deadline_us = self._session.time.now_us + round(within_seconds * 1e6)
        # With an unproven number, a node could have the caller wait for another request's answer.
        receipt = await self._writer.commit_all([request], timeout_seconds, authors, Wait.CERTIFIED)
        number = receipt.events[0].version
        if not wait:
            return commands.CommandOutcome(commands.CommandStatus.SENT, number)
        try:
            return await self.outcome(twin_id, number)
        except NotAccepted as error:
            if not isinstance(error, NotSigned) and error.code not in RETRYABLE:
                raise
            # A caller who is told "not accepted" would send the request a second time.
            detail = f"{error.detail}; request {number} was sent, so ask for its outcome"
            raise LedgerError(error.code, detail) from error

    async def outcome(self, twin_id: TwinName, number: int) -> "commands.CommandOutcome":
        """Waits until a request is answered, has failed or has expired; each is proven.

        Only a block proves that the deadline has passed. If the ledger is idle then, this submits
        a transaction that is rejected and changes nothing.

        Raises:
            LedgerError: TWIN_RETIRED if the twin was retired while the request was open;
                COMMAND_NOT_FOUND if it has dropped the request, or this identity may not read it.
        """
        return await commands.outcome(self._session, self._writer, self._reads, twin_id, number)

    def commands(self, twin_id: TwinName, *, follow: bool = True) -> AsyncGenerator[Command, None]:
        """Yields a twin's open requests, oldest first and each once; with `follow` new ones too.

        Each is proven, and so is that none is missing. If this identity may read only a part of
        the twin, that rests on the answers of more members than may lie. Left out are requests that
        name another device, and those that are answered or past their deadline when their turn
        comes.

        Raises:
            LedgerError: TWIN_NOT_FOUND or TWIN_RETIRED.
        """
        return commands.open_requests(self._session, self._reads, twin_id, follow=follow)

    async def answer(
        self,
        request: Command,
        result: Value = None,
        *,
        error: str | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Answers a request: it is done, perhaps with a `result`, or it failed with an `error`."""
        operation = operations.answer_command(
            request.twin_id, request.name, request.number, result, error=error
        )
        return await self._writer.commit(operation, timeout_seconds)

    async def raise_event(
        self,
        twin_id: TwinName,
        name: PathName,
        value: Value = None,
        *,
        observed_at: Time | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Adds an event to a twin's history, where watches see it, as a rule's `raise` does."""
        operation = operations.raise_event(twin_id, name, value, observed_at=observed_at)
        return await self._writer.commit(operation, timeout_seconds)

    async def close_alarm(
        self,
        twin_id: TwinName,
        name: PathName,
        *,
        through_version: Count | None = None,
        reason: str = "",
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> "alarms.ClosedAlarms":
        """Closes a twin's events of one name, each of which is an open alarm until then.

        `through_version` is that of the newest one that you have seen; later ones stay open.
        Without it, all are closed, with a warning. It needs protocol 2, and write at event/NAME.
        For `rule-failed`, `rule-migrated` and `rule-unrelated`, the parties of the twin's rules
        must sign too: `authors` then lists all signers; or use `Approvals.ask_for`.

        Raises:
            LedgerError: NO_OPEN_ALARM if the twin's history shows that there is none, or
                PARTY_MISSING.
        """
        request = (twin_id, name, through_version, reason)
        return await alarms.close(self._writer, request, timeout_seconds, authors=authors)

    async def get(
        self,
        twin_id: TwinName,
        *,
        at: Moment | None = None,
        device_time: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> Twin:
        """Returns a twin, in a state no older than this client's last receipt, or as it was.

        Parts that this identity may not read today are omitted, and the twin is then `partial`.
        Private values are fetched from their holders; `Twin.opened` says why one is missing.
        So are the latest samples of private series, into `Twin.private_latest`.
        A state that nodes no longer keep is rebuilt from the proven history, which takes as long
        as reading that does; `timeout_seconds` does not limit it.

        Args:
            twin_id: The twin.
            at: A height, or a time (a datetime or Timestamp): the last block at or before it.
            device_time: Whether `at` is a time of the devices instead. Each property then has the
                value with the latest `observed_at` up to it. This reads the whole history.
            timeout_seconds: How long to wait for each answer.

        Raises:
            LedgerError: TWIN_NOT_FOUND; for the past also OUTSIDE_LEDGER, TWIN_NOT_YET_CREATED and
                HISTORY_INCOMPLETE.
        """
        if device_time:
            twin = await self._past.by_device_time(twin_id, at)
        elif at is not None:
            twin = await self._past.by_block_time(twin_id, at, timeout_seconds)
        else:
            twin = await self._reads.twin(twin_id, timeout_seconds)
        if twin.private_series and device_time:
            detail = "it has no latest value by the devices' time; read its samples instead"
            twin = latest.without_latest(twin, LedgerError(Code.BAD_REQUEST, detail))
        elif twin.private_series:
            query = self._session, self._reads, twin, timeout_seconds
            twin = await latest.with_latest(*query, is_past=at is not None)
        return await self._opener.twin(twin, timeout_seconds, is_past=device_time or at is not None)

    async def diff(
        self,
        twin_id: TwinName,
        before: Moment,
        after: Moment | None = None,
        *,
        device_time: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TwinDiff:
        """Returns how a twin differs between two heights or times; `after` defaults to now.

        Both states are read as `get` reads them, except that the twin need not exist yet.
        """

        async def state(at: Moment | None) -> Twin | None:
            if at is None and not device_time:  # a part that is left out would count as removed
                twin = await self._reads.complete_twin(twin_id, timeout_seconds)
                if twin.private_series:
                    query = self._session, self._reads, twin, timeout_seconds
                    twin = await latest.with_latest(*query, is_past=False)
                return await self._opener.twin(twin, timeout_seconds, is_past=False)
            return await if_created(
                self.get(twin_id, at=at, device_time=device_time, timeout_seconds=timeout_seconds)
            )

        first, second = await state(before), await state(after)
        return TwinDiff(twin_id, first, second, differences(first, second))

    def list(
        self,
        *,
        prefix: TwinPrefix = "",
        owner: str = "",
        model: str = "",
        subtypes: bool = False,
        only_active: bool = False,
        after: TwinName = "",
    ) -> AsyncGenerator[Twin, None]:
        """Yields twins in the order of their ids, each as `get` returns it.

        Twins are read as needed, several in a call, and each at its own height; `summaries` is
        cheaper. Each twin is proven, but the completeness of the list is not.

        With `subtypes`, `model` may be a short name, and includes its subtypes and later versions.
        Without, a warning names those that the list leaves out.
        """
        request = twin_requests.listing(prefix, owner, model, only_active, after)
        listing = Listing(self._session, self._reads, request, subtypes=subtypes)
        twins = self._opener.twins(whole_twins(self._reads, listing))
        return series_reads.with_private_latest(self._session, self._reads, twins)

    def summaries(
        self,
        *,
        prefix: TwinPrefix = "",
        owner: str = "",
        model: str = "",
        subtypes: bool = False,
        only_active: bool = False,
        after: TwinName = "",
    ) -> AsyncGenerator[TwinSummary, None]:
        """Yields the twins that `list` does, but without properties and relationships.

        Pages of 500 are fetched as needed, each at its own height and with one proof.
        """
        request = twin_requests.listing(prefix, owner, model, only_active, after)
        return Listing(self._session, self._reads, request, subtypes=subtypes).summaries()

    def history(
        self, twin_id: TwinName, *, after_version: int = 0
    ) -> AsyncGenerator[TwinUpdate, None]:
        """Yields a twin's updates, oldest first, at least up to its version when called.

        Each update is proven, and so is that none is missing. An update that this identity may not
        read completely is `withheld`.

        Raises:
            LedgerError: TWIN_NOT_FOUND.
        """
        updates = self._reads.history(twin_requests.history(twin_id, after_version))
        return self._opener.updates(streams.resumable(updates), is_endless=False)

    async def samples(
        self,
        twin_id: TwinName,
        series: PathName,
        start: Time | None = None,
        end: Time | None = None,
    ) -> Samples:
        """Returns the samples of a series from one time until before another, in recorded order.

        Corrections are applied. Each hour is proven: its samples, their order, and that none is
        missing. How the samples of different hours interleave is the node's word. All are held in
        memory. Private samples follow the public ones, hour by hour; see `Samples.gaps`.

        Raises:
            LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED; PRUNED if no node has their blocks any more;
                SERIES_IS_PRIVATE or SERIES_ERASED if nothing of the range can be read.
        """
        return await self._series(twin_id, series).samples(start, end)

    async def totals(
        self,
        twin_id: TwinName,
        series: PathName,
        start: Time,
        end: Time,
        *,
        timeout_seconds: Seconds | None = None,
    ) -> Totals:
        """Returns the totals of a series from one full hour of UTC until before another.

        They are proven, and so is that no period is missing. They outlive the samples' blocks.

        Raises:
            LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED; BAD_REQUEST for other bounds;
                SERIES_IS_PRIVATE or SERIES_ERASED if nothing of the range can be read.
        """
        period = microseconds(start), microseconds(end)
        return await self._series(twin_id, series).totals(*period, timeout_seconds)

    async def hourly_totals(
        self, twin_id: TwinName, series: PathName, start: Time, end: Time
    ) -> AsyncGenerator[Totals, None]:
        """Yields what `totals` returns for each hour of a range, empty hours included.

        They are fetched as needed, so not all at one height. Empty ones are proven too.
        """
        from_us, to_us = microseconds(start), microseconds(end)
        async for hour in self._series(twin_id, series).hours(from_us, to_us):
            yield hour

    async def calendar_totals(
        self,
        twin_id: TwinName,
        series: PathName,
        start: date | Timestamp | Microseconds,
        end: date | Timestamp | Microseconds,
        *,
        every: str = "1d",
        tz: str,
    ) -> AsyncGenerator[Totals, None]:
        """Yields what `totals` returns for each day, week or month of a zone, empty ones included.

        Each is read at its own height. The first and the last are cut off at the range's ends.

        Args:
            twin_id: The twin.
            series: The series.
            start: The beginning. A date, or a datetime without a zone, is read in `tz`.
            end: The end, which is excluded.
            every: Such as `6h`, `1d`, `1w` (from Monday), `1mo` or `1y`.
            tz: Such as `Europe/Berlin`, `UTC` or `+02:00`.

        Raises:
            LedgerError: as `totals`. BAD_REQUEST comes before the first period, also in a zone
                whose days do not begin at a full hour of UTC.
        """
        requests = twin_requests.calendar_periods(twin_id, series, (start, end), every, tz)
        async for totals in self._series(twin_id, series).steps(requests):
            yield totals

    async def trace(
        self,
        twin_id: TwinName,
        direction: Direction = Direction.DOWNSTREAM,
        *,
        max_depth: Count = 10,
        names: Iterable[LinkName] = (),
        max_twins: Count = MAX_TWINS,
        timeout_seconds: Seconds | None = None,
    ) -> Trace:
        """Returns the twins reachable over relationships, or only over those in `names`, if any.

        Each twin and relationship is proven; completeness and `truncated` are not. A node reads at
        most 1,000 twins and 10,000 relationships; a mirror answers more (``docs/graphs.md``).
        """
        request = twin_requests.trace(twin_id, direction, max_depth, names, max_twins)
        return await self._reads.trace(request, timeout_seconds)
