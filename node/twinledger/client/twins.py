"""`ledger.twins`: changes and reads twins."""

from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import TYPE_CHECKING, Final

from twinledger.client import operations
from twinledger.client.connection.failures import NotSigned
from twinledger.client.connection.session import Session
from twinledger.client.content.opening import Opener
from twinledger.client.operations import Change
from twinledger.client.plans.writer import Writer
from twinledger.client.reading import twin_requests
from twinledger.client.reading.past import Moment, Past, if_created
from twinledger.client.reading.twin_lists import Listing, whole_twins
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.differences import TwinDiff, differences
from twinledger.client.records.receipts import TransactionReceipt, Wait
from twinledger.client.records.simulations import Simulation
from twinledger.client.records.twins import Trace, Twin, TwinSummary, TwinUpdate
from twinledger.client.twin_series import TwinSeries
from twinledger.client.wire import PropertyValue, Value
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.queries.trace import MAX_TWINS, Direction
from twinledger.core.twins.commands import Command
from twinledger.system.arguments.checking import checked_methods, unchecked
from twinledger.system.arguments.forms import Count, FiniteSeconds, Seconds, Time
from twinledger.system.arguments.names import LinkName, PathName, TwinName, TwinPrefix
from twinledger.system.consent import consenting
from twinledger.system.credentials.identity import Identity
from twinledger.system.rpc import RETRYABLE, NotAccepted

if TYPE_CHECKING:
    from twinledger.client import alarms, commands, migrating, parsing, series_reads
    from twinledger.client.content import staging
    from twinledger.client.private_series.reading import latest
    from twinledger.client.reading import streams
else:
    commands = deferred("twinledger.client.commands")
    staging = deferred("twinledger.client.content.staging")
    migrating = deferred("twinledger.client.migrating")
    parsing = deferred("twinledger.client.parsing")
    latest = deferred("twinledger.client.private_series.reading.latest")
    series_reads = deferred("twinledger.client.series_reads")
    streams = deferred("twinledger.client.reading.streams")
    alarms = deferred("twinledger.client.alarms")

_update_twin: Final = unchecked(operations.update_twin)
"""`Twins.update` has the same parameters, and checking twice costs a tenth of the call."""


@checked_methods
class Twins(TwinSeries):
    """A ledger's twins, available as `ledger.twins`.

    Every change but `record` is a transaction of one operation, and takes the arguments of that
    operation's function in `operations`. It returns the receipt once the change is in a block, and
    raises LedgerError otherwise: `Rejected` if it is in a block but had no effect, `OutcomeUnknown`
    if the deadline passed first.
    """

    def __init__(
        self, session: Session, writer: Writer, reads: Reads, past: Past, opener: Opener
    ) -> None:
        super().__init__(session, writer, reads)
        self._past = past
        self._opener = opener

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

        `model` is the id or short name of a registered model; any other text is a free label.
        With `readers` the values are private, as in `update`. They then follow in a second
        transaction, whose receipt is returned; if that fails, the twin exists without them.
        """
        operation = operations.create_twin(
            twin_id, changes, model=model, set=set, desired=desired, observed_at=observed_at
        )
        if readers is None:
            self._opener.private.check(twin_id, operation.create_twin.changes)
            return await self._writer.commit(operation, timeout_seconds)
        self._session.check_private_write()
        sources = staging.value_sources(operation.create_twin.changes, self._session.limits)
        stager = staging.Stager(self._writer, self._opener)
        subjects = await stager.readers(readers)
        options = staging.StagingOptions(subjects, copies, None, observed_at, timeout_seconds)
        empty = operations.create_twin(twin_id, model=model, observed_at=observed_at)
        await self._writer.commit(empty, timeout_seconds)
        puts = await stager.stage(twin_id, sources, options)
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
        options = staging.StagingOptions(
            readers, copies, expected_version, observed_at, timeout_seconds
        )
        puts = await staging.Stager(self._writer, self._opener).stage(twin_id, sources, options)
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
        model = await self._writer.planner.resolver.registered(model)
        migration = migrating.Migration.of(self._writer, update, model, unrelate, timeout_seconds)
        attempt = partial(
            self._writer.apply, timeout_seconds=timeout_seconds, authors=authors, dry_run=dry_run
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

    def commands(self, twin_id: TwinName, *, follow: bool = True) -> AsyncGenerator[Command]:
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
        seen_at: Time | None = None,
        reason: str = "",
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> "alarms.ClosedAlarms":
        """Closes a twin's alarms of one name.

        `through_version` is that of the newest one that you have seen; later ones stay open.
        Without it, all are closed, with a warning. Alarms that only a mirror has, such as those of
        private series, can share a version: give the listed `seen_at_us` as `seen_at`, and the
        closing covers nothing that came later. It needs protocol 2, and write at event/NAME.
        For `rule-failed`, `rule-migrated` and `rule-unrelated`, the parties of the twin's rules
        must sign too: `authors` then lists all signers; or ask, with `Ledger.prepare`.

        Raises:
            LedgerError: NO_OPEN_ALARM if the twin's history shows that there is none, or
                PARTY_MISSING.
        """
        request = alarms.ClosingRequest(twin_id, name, through_version, reason, seen_at)
        return await alarms.close(self._writer, request, timeout_seconds, authors=authors)

    async def parse(
        self,
        twin_id: TwinName,
        texts: Mapping[str, str],
        *,
        slot: Slot = Slot.REPORTED,
        model: str | None = None,
        strict: bool = False,
    ) -> dict[str, PropertyValue]:
        """Reads typed texts, such as `1.10` or `3 bar`, as the twin's model means them.

        Without a model, a text is the number or the JSON that it looks like, or else itself.

        Args:
            twin_id: The twin.
            texts: The texts, by path. That of a relationship's property is NAME/KEY.
            slot: What the values are for.
            model: The model that the twin is about to get, as in `create`.
            strict: Refuse a value that the model does not take, and do not leave that to the write.

        Raises:
            LedgerError: NUMBER_AMBIGUOUS, UNIT_MISMATCH; with `strict` also MODEL_VIOLATION.
        """
        if model is not None:
            model = await self._writer.planner.resolver.of_new_twin(model)
        parser = parsing.Parser(self._writer, twin_id, model)
        values = {}
        for name, text in texts.items():
            path = name if slot is Slot.RELATIONSHIP else escape_path(name)
            if slot is Slot.SERIES:
                values[name] = await parser.sample(path, text)
            else:
                values[name] = await parser.value(slot, path, text)
            if strict:
                await parser.require_fit(slot, path, values[name])
        return values

    async def units(self, twin: Twin) -> dict[str, str]:
        """Returns the units that a twin's model gives its properties and series, by path."""
        return await parsing.units_of(self._writer.planner.models, twin)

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
            twin = await latest.with_latest(
                self._session, self._reads, twin, timeout_seconds, is_past=at is not None
            )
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
                    twin = await latest.with_latest(
                        self._session, self._reads, twin, timeout_seconds, is_past=False
                    )
                return await self._opener.twin(twin, timeout_seconds, is_past=False)
            return await if_created(
                self.get(twin_id, at=at, device_time=device_time, timeout_seconds=timeout_seconds)
            )

        first = await state(before)
        second = await state(after)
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
    ) -> AsyncGenerator[Twin]:
        """Yields twins in the order of their ids, each as `get` returns it.

        Twins are read as needed, several in a call, and each at its own height; `summaries` is
        cheaper. Each twin is proven, but the completeness of the list is not.

        A short name as `model` stands for all versions of that model, and for the free label. With
        `subtypes` the list includes subtypes and later versions; without, a warning names them.

        Raises:
            LedgerError: BAD_FILTER for an unknown `owner`, or a `model` that is neither registered
                nor a twin's label. `label:NAME` gives an empty list instead.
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
    ) -> AsyncGenerator[TwinSummary]:
        """Yields the twins that `list` does, but without properties and relationships.

        Pages of 500 are fetched as needed, each at its own height and with one proof.
        """
        request = twin_requests.listing(prefix, owner, model, only_active, after)
        return Listing(self._session, self._reads, request, subtypes=subtypes).summaries()

    def history(self, twin_id: TwinName, *, after_version: int = 0) -> AsyncGenerator[TwinUpdate]:
        """Yields a twin's updates, oldest first, at least up to its version when called.

        Each update is proven, and so is that none is missing. An update that this identity may not
        read completely is `withheld`.

        Raises:
            LedgerError: TWIN_NOT_FOUND.
        """
        updates = self._reads.history(twin_requests.history(twin_id, after_version))
        return self._opener.updates(streams.resumable(updates), is_endless=False)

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
