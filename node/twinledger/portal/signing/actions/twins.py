"""The actions that change a twin. Ids and paths are in the ledger's form or own names."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from twinledger.client import (
    Change,
    Ledger,
    Operation,
    PropertyValue,
    Simulation,
    TransactionReceipt,
    Twin,
    Value,
    operations,
)
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.reading import PlainReads, in_order_for_rules
from twinledger.client.internal.writing import (
    AS_BOUND,
    Pairs,
    Privacy,
    PrivateWrite,
    SeriesCorrector,
    Wanted,
    from_message,
    has_private_series,
    prepare_transfer,
    samples_by_series,
    writer_of,
)
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path, escape_twin_id
from twinledger.core.ledger.names import overlap
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.private.retention import audience
from twinledger.portal.signing.actions import Action, submit
from twinledger.system.arguments.forms import Time
from twinledger.system.warning import warn


def update(
    twin_id: str,
    changes: Sequence[Change],
    *,
    readers: Sequence[str] | None = None,
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Action:
    """Changes properties, all or none. A private one stays so; with `readers` all are private."""
    plain = partial(operations.update_twin, twin_id, observed_at=observed_at)

    async def build(ledger: Ledger, is_draft: bool) -> list[Operation]:
        paths = await ledger.content.private_paths(twin_id) if readers is None else []
        public = list[Change]()
        private = list[Change]()
        for change in changes:
            is_private = readers is not None or any(
                overlap(path_of(change), path) for path in paths
            )
            (private if is_private else public).append(change)
        steps: list[Operation] = []
        if public or not private:
            steps.append(plain(public, expected_version=expected_version))
        if private:
            sections = _by_section(private)
            steps += await ledger.content.stage(
                twin_id,
                sections["reported"],
                desired=sections["desired"],
                readers=readers or (),
                expected_version=None if steps else expected_version,
                observed_at=observed_at,
                dry_run=is_draft,
            )
        return steps

    return Action(build)


def mark_of(
    key: str, public: Mapping[str, CanonicalValue], contents: Iterable[Content]
) -> frozenset[object]:
    """Returns what a twin has at, above and below a key. Samples and other keys do not count."""
    values = [
        (path, encode(public_value)) for path, public_value in public.items() if overlap(path, key)
    ]
    private = [
        (content.path, content.number, content.erased)
        for content in contents
        if overlap(content.path, key)
    ]
    return frozenset([*values, *private])


def if_unchanged(action: Action, twin_id: str, key: str, mark: frozenset[object]) -> Action:
    """Raises VALUE_CHANGED instead of acting unless a key still has its `mark_of`.

    The ledger's own condition, the twin's version, would fail at each sample of a device. This one
    is checked just before signing, so it misses a change that is on its way at that moment.
    """

    def check(twin: Twin) -> None:
        public = {f"{prop.section}/{prop.path}": prop.value for prop in twin.properties}
        if mark_of(key, public, twin.contents) != mark:
            raise LedgerError(Code.VALUE_CHANGED, f"{key} of {twin_id}")

    return _checking(action, twin_id, check)


def if_model(action: Action, twin_id: str, model_id: str) -> Action:
    """Raises VERSION_MISMATCH unless a twin still has the model whose units a form has shown."""

    def check(twin: Twin) -> None:
        if twin.model != model_id:
            detail = f"{twin_id} has got another model meanwhile, so open the form again"
            raise LedgerError(Code.VERSION_MISMATCH, detail)

    return _checking(action, twin_id, check)


def _checking(action: Action, twin_id: str, check: Callable[[Twin], None]) -> Action:
    async def checked(ledger: Ledger) -> Ledger:
        await session_of(ledger).linearize(None)
        check(await PlainReads(session_of(ledger)).twin(twin_id, None))
        return ledger

    async def build(ledger: Ledger, is_draft: bool) -> list[Operation]:
        return [*await action.build(await checked(ledger), is_draft)]

    async def send(ledger: Ledger) -> TransactionReceipt:
        if action.send is None:
            return await ledger.submit(*await build(ledger, False))
        return await action.send(await checked(ledger))

    return replace(action, build=build, send=send)


def _by_section(changes: Sequence[Change]) -> dict[str, dict[str, Value]]:
    sections: dict[str, dict[str, Value]] = {"reported": {}, "desired": {}}
    for change in changes:
        if not change.HasField("set"):
            detail = f"{path_of(change)} can only be set; erasing it needs the command line"
            raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
        section, _, path = path_of(change).partition("/")
        sections[section][path] = from_message(change.set)
    return sections


def relate(
    source_id: str,
    name: str,
    target_id: str,
    properties: Mapping[str, PropertyValue],
    *,
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Action:
    """Adds a relationship, whose name is in the ledger's form."""
    relating = partial(operations.relate, source_id, name, target_id, observed_at=observed_at)
    return submit(relating(properties=properties, expected_version=expected_version))


def record(
    twin_id: str,
    samples: Mapping[str, Pairs],
    *,
    expected_version: int | None = None,
    privacy: Privacy = AS_BOUND,
) -> Action:
    """Records samples in one transaction, sorted by time if a rule needs that."""
    given = samples_by_series(samples)

    async def private(ledger: Ledger) -> PrivateWrite | None:
        """A request may come from a gateway, so it never begins an erased series again."""
        if not (privacy.is_asked or await has_private_series(session_of(ledger))):
            return None
        writes = [
            await PrivateWrite.of(writer_of(ledger), twin_id, name, privacy, may_begin=False)
            for name in given
        ]
        if any(writes) and (expected_version is not None or writes[1:]):
            detail = "a private series is written alone, and without a condition on the version"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return next(iter(writes), None)

    async def public(ledger: Ledger) -> Operation:
        if privacy.copies:
            detail = "copies is for private samples, and these would be public; name their readers"
            raise LedgerError(Code.BAD_REQUEST, detail)
        ordered = await in_order_for_rules(session_of(ledger), twin_id, given, None)
        return operations.record(twin_id, ordered, expected_version=expected_version)

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        if write := await private(ledger):
            outlook = await write.check(given[write.terms.name], dry_run=True)
            lists = (
                audience(binding.standing_readers, binding.keep_days)
                for binding in outlook.bindings
            )
            texts = (f"Private, for {group}." for group in dict.fromkeys(lists))
            warn(Finding(Code.SERIES_IS_PRIVATE, text, Weight.NOTE, twin=twin_id) for text in texts)
            return outlook.operations
        return [await public(ledger)]

    async def send(ledger: Ledger) -> TransactionReceipt:
        if write := await private(ledger):
            await write.check(given[write.terms.name])
            return (await write.send(together=True))[0]
        return await ledger.submit(await public(ledger))

    return Action(build, send)


def correct(
    twin_id: str,
    series: str,
    time: Time,
    value: Value = None,
    *,
    reason: str,
    old: Value = None,
    withdrawn: bool = False,
) -> Action:
    """Gives a sample another value, or withdraws it."""
    wanted = [Wanted.of(time, old, value, withdrawn=withdrawn)]

    def corrector(ledger: Ledger) -> SeriesCorrector:
        writer = writer_of(ledger)
        return SeriesCorrector(
            session=writer.session,
            writer=writer,
            reads=writer.reads,
            twin_id=escape_twin_id(twin_id),
            series=escape_path(series),
            reason=reason,
        )

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        changes = (await corrector(ledger).run(wanted, dry_run=True, refuses=True)).changes
        return [operations.correct_samples(twin_id, series, changes, reason)]

    async def send(ledger: Ledger) -> TransactionReceipt:
        return (await corrector(ledger).run(wanted)).receipts[-1]

    async def trial(ledger: Ledger) -> Simulation | None:
        return (await corrector(ledger).run(wanted, dry_run=True)).simulation

    return Action(build, send, trial, lambda ledger: corrector(ledger).for_approval(wanted))


def command(
    twin_id: str, name: str, value: Value = None, *, within_seconds: float = 30, device: str = ""
) -> Action:
    """Sends a request to a twin's devices. The version in the receipt's event is its number."""

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        request = operations.send_command(twin_id, name, value, deadline=0, device=device)
        request.send_command.deadline_us = ledger.now_us + round(within_seconds * 1e6)
        return [request]

    return Action(build)


def attach(
    twin_id: str,
    content: bytes,
    *,
    name: str,
    media_type: str = "",
    readers: Sequence[str] = (),
    expected_version: int | None = None,
    then: Sequence[Operation] = (),
) -> Action:
    """Attaches a file. The operations of `then`, as to close an alarm, succeed or fail with it."""

    async def build(ledger: Ledger, is_draft: bool) -> list[Operation]:
        put = await ledger.content.stage_file(
            twin_id,
            content,
            name=name,
            media_type=media_type,
            readers=readers,
            expected_version=expected_version,
            dry_run=is_draft,
        )
        return [put, *then]

    return Action(build)


class File(NamedTuple):
    """A file to attach."""

    name: str
    media_type: str
    content: bytes


def attach_all(
    twin_id: str, files: Sequence[File], *, readers: Sequence[str], then: Sequence[Operation] = ()
) -> Action:
    """Attaches several files and makes the operations of `then`, all or none."""

    async def build(ledger: Ledger, is_draft: bool) -> list[Operation]:
        stage = partial(ledger.content.stage_file, twin_id, readers=readers, dry_run=is_draft)
        puts = [
            await stage(file.content, name=file.name, media_type=file.media_type) for file in files
        ]
        return [*puts, *then]

    return Action(build)


def transfer(
    twin_id: str, new_owner: str, *, expected_version: int | None = None, keep_custody: bool = False
) -> Action:
    """Transfers a twin with the rules that follow it. It works only through `ask_approval`."""

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        operation = await prepare_transfer(
            session_of(ledger),
            escape_twin_id(twin_id),
            new_owner,
            rules=None,
            expected_version=expected_version,
            timeout_seconds=None,
        )
        operation.transfer_twin.keeps_custody = keep_custody
        return [operation]

    return Action(build)
