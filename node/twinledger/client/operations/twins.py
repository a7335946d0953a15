"""Builds the operations on a twin's properties, samples, relationships, commands and content."""

from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal

from twinledger.client.operations._fields import (
    SECTIONS,
    Change,
    Operation,
    optional_us,
    property_changes,
    value_message,
)
from twinledger.client.samples import (
    Pairs,
    Samples,
    batch_message,
    cut_into_batches,
    samples_by_series,
)
from twinledger.client.wire import Value
from twinledger.core.inputs.times import microseconds, stated_microseconds
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.system.arguments.checking import checked
from twinledger.system.arguments.forms import Count, Time
from twinledger.system.arguments.names import LinkName, PathName, TwinName
from twinledger.v1 import content_pb2, operation_pb2, telemetry_pb2


@checked
def set_property(path: PathName, value: Value, section: Section = Section.REPORTED) -> Change:
    """Sets a property to a value."""
    return Change(path=path, section=SECTIONS[section], set=value_message(value, "value"))


@checked
def delete_property(path: PathName, section: Section = Section.REPORTED) -> Change:
    """Deletes a property, which must exist."""
    return Change(path=path, section=SECTIONS[section], delete=True)


@checked
def increment_property(
    path: PathName, amount: float | Decimal, section: Section = Section.REPORTED
) -> Change:
    """Adds to an int or a double. Two ints give an int, and anything else a double."""
    return Change(path=path, section=SECTIONS[section], increment=value_message(amount, "amount"))


@checked
def create_twin(
    twin_id: TwinName,
    changes: Iterable[Change] = (),
    *,
    model: str = "",
    set: Mapping[PathName, Value] | None = None,  # noqa: A002 - named like the change
    desired: Mapping[PathName, Value] | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Creates a twin, owned by the member of the transaction's first author.

    Args:
        twin_id: Its id.
        changes: Changes from `set_property`; they apply after `set` and `desired`.
        model: A registered model, which every write must fit, or a free label. Submitting
            replaces a model's short name by its id (``dtmi:...``); signing does not.
        set: Its reported properties, by path.
        desired: Its desired properties, by path.
        observed_at: When the values were observed.
    """
    return Operation(
        create_twin=operation_pb2.CreateTwin(
            twin_id=twin_id,
            model=model,
            changes=[*property_changes(set, desired), *changes],
            observed_at_us=optional_us(observed_at),
        )
    )


@checked
def update_twin(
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
) -> Operation:
    """Changes properties in the order `delete`, `set`, `increment`, `desired`, `changes`.

    Args:
        twin_id: The twin.
        changes: Anything that the other arguments cannot say, such as deleting a desired property.
        set: New values of reported properties, by path.
        delete: The paths of reported properties to delete.
        increment: Amounts to add to reported properties, by path.
        desired: New values of desired properties, by path.
        expected_version: Fail with VERSION_MISMATCH unless the twin has this version.
        observed_at: When the values were observed.
        unless_late: Fail with VALUE_IS_LATE if a value that it replaces was observed after
            `observed_at`. It needs protocol 2.
    """
    # Filled in place: a constructor copies each message that it is given, which is much slower.
    operation = Operation()
    update = operation.update_twin
    update.twin_id = twin_id
    for change in (*property_changes(set, desired, delete, increment), *changes):
        update.changes.append(change)
    if expected_version is not None:
        update.expected_version = expected_version
    if observed_at is not None:
        update.observed_at_us = stated_microseconds(observed_at)
    if unless_late:
        if observed_at is None:
            raise LedgerError(Code.BAD_CHANGE, "unless_late needs observed_at")
        update.unless_late = True
    return operation


@checked
def record(
    twin_id: TwinName,
    samples: Mapping[PathName, Pairs],
    *,
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Adds samples, by series, in one operation; `twins.record` takes more than one can hold."""
    return Operation(
        record=telemetry_pb2.Record(
            twin_id=twin_id,
            batches=[
                batch_message(series, batch)
                for series, of_series in samples_by_series(samples).items()
                for batch in cut_into_batches(of_series)
            ],
            expected_version=expected_version,
            observed_at_us=optional_us(observed_at),
        )
    )


@checked
def recount_samples(
    twin_id: TwinName,
    series: PathName,
    samples: Samples,
    changes: Sequence[SampleChange] = (),
    *,
    presented: Count = 0,
) -> Operation:
    """Presents one hour's samples in the order of recording, after `presented` earlier ones.

    `correct_samples` needs that, with the same changes. Both need protocol 2.
    """
    time_us = samples.times_us[0] if samples.times_us else 0
    return Operation(
        recount_samples=telemetry_pb2.RecountSamples(
            twin_id=twin_id,
            series=series,
            hour_us=time_us - time_us % HOUR_US,
            presented=presented,
            batches=[batch_message("", batch) for batch in cut_into_batches(samples)],
            changes=map(_sample_change, changes),
        )
    )


@checked
def correct_samples(
    twin_id: TwinName,
    series: PathName,
    changes: Sequence[SampleChange],
    reason: str,
    *,
    expected_version: int | None = None,
) -> Operation:
    """Replaces or withdraws samples of one hour, which one of the authors has recounted."""
    return Operation(
        correct_samples=telemetry_pb2.CorrectSamples(
            twin_id=twin_id,
            series=series,
            reason=reason,
            changes=map(_sample_change, changes),
            expected_version=expected_version,
        )
    )


def _sample_change(change: SampleChange) -> telemetry_pb2.SampleChange:
    message = telemetry_pb2.SampleChange(time_us=change.time_us, old_value=to_wire(change.old))
    if change.withdrawn:
        message.withdraw = True
    else:
        message.new_value.CopyFrom(to_wire(change.new))
    return message


@checked
def relate(
    source_id: TwinName,
    name: LinkName,
    target_id: TwinName,
    *,
    expected_version: int | None = None,
    observed_at: Time | None = None,
    properties: Mapping[str, Value] | None = None,
) -> Operation:
    """Adds a relationship from one twin to another. Its `properties` need protocol 2."""
    return Operation(
        relate=operation_pb2.Relate(
            source_id=source_id,
            name=name,
            target_id=target_id,
            expected_version=expected_version,
            observed_at_us=optional_us(observed_at),
            properties=value_message(dict(properties), "properties") if properties else None,
        )
    )


@checked
def unrelate(
    source_id: TwinName,
    name: LinkName,
    target_id: TwinName,
    *,
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Removes a relationship."""
    return Operation(
        unrelate=operation_pb2.Unrelate(
            source_id=source_id,
            name=name,
            target_id=target_id,
            expected_version=expected_version,
            observed_at_us=optional_us(observed_at),
        )
    )


@checked
def retire_twin(
    twin_id: TwinName,
    *,
    successor: TwinName = "",
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Retires a twin: it stays readable for ever, but its properties can no longer change."""
    return Operation(
        retire_twin=operation_pb2.RetireTwin(
            twin_id=twin_id,
            successor_id=successor,
            expected_version=expected_version,
            observed_at_us=optional_us(observed_at),
        )
    )


@checked
def send_command(
    twin_id: TwinName, name: PathName, value: Value = None, *, deadline: Time, device: str = ""
) -> Operation:
    """Asks a twin's devices to do something. The version in its event is the request's number.

    Args:
        twin_id: The twin.
        name: What to do, such as `reboot` or `motor/start`.
        value: The request's value; None if it has none.
        deadline: The block time from which an answer is too late; at most a day ahead.
        device: The one identity that may answer; empty for any device with the permission.
    """
    return Operation(
        send_command=operation_pb2.SendCommand(
            twin_id=twin_id,
            name=name,
            value=None if value is None else value_message(value, "value"),
            deadline_us=microseconds(deadline),
            device=device,
        )
    )


@checked
def answer_command(
    twin_id: TwinName,
    name: PathName,
    number: int,
    result: Value = None,
    *,
    error: str | None = None,
) -> Operation:
    """Answers a request: it is done, perhaps with a `result`, or it failed with an `error`."""
    answer = operation_pb2.AnswerCommand(twin_id=twin_id, name=name, number=number)
    if result is not None:
        answer.result.CopyFrom(value_message(result, "result"))
    if error is not None:
        if result is not None:
            raise LedgerError(Code.BAD_REQUEST, "an answer has a result or an error, not both")
        answer.error = error
    return Operation(answer_command=answer)


@checked
def raise_event(
    twin_id: TwinName, name: PathName, value: Value = None, *, observed_at: Time | None = None
) -> Operation:
    """Adds an event to a twin's history, where watches see it. It changes nothing else."""
    event = operation_pb2.RaiseEvent(
        twin_id=twin_id, name=name, observed_at_us=optional_us(observed_at)
    )
    if value is not None:
        event.value.CopyFrom(value_message(value, "value"))
    return Operation(raise_event=event)


@checked
def close_alarm(
    twin_id: TwinName,
    name: PathName,
    through_version: Count,
    reason: str = "",
    *,
    seen_at: Time | None = None,
) -> Operation:
    """Closes a twin's alarms of one name, up to the one that has a version (protocol 2).

    An alarm without an event stays open if it arose after `seen_at`.

    Raises:
        LedgerError: MIRROR_NOT_READY if `seen_at` is 0, as a list has it while a twin is checked.
    """
    if (seen_us := optional_us(seen_at)) == 0:
        detail = f"it was still checking the readings of {twin_id}, so list the alarms again"
        raise LedgerError(Code.MIRROR_NOT_READY, detail)
    return Operation(
        close_alarm=operation_pb2.CloseAlarm(
            twin_id=twin_id,
            name=name,
            through_version=through_version,
            reason=reason,
            observed_at_us=seen_us,
        )
    )


@checked
def put_content(
    twin_id: TwinName,
    path: PathName,
    commitment: bytes,
    readers: Iterable[str],
    *,
    erased_through: int = 0,
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Commits to a private value or a file, whose bytes must be staged at its holders already.

    `path` begins with `reported/`, `desired/` or `file/`; `erased_through` is that of its record.
    """
    return Operation(
        put_content=content_pb2.PutContent(
            twin_id=twin_id,
            path=path,
            commitment=commitment,
            readers=sorted(set(readers)),
            erased_through=erased_through,
            expected_version=expected_version,
            observed_at_us=None if observed_at is None else stated_microseconds(observed_at),
        )
    )


@checked
def share_content(
    twin_id: TwinName,
    path: PathName,
    *,
    add: Iterable[str] = (),
    remove: Iterable[str] = (),
    expected_version: int | None = None,
) -> Operation:
    """Adds and removes readers of the private property or file at a path like `reported/price`."""
    return Operation(
        share_content=content_pb2.ShareContent(
            twin_id=twin_id,
            path=path,
            add=sorted(set(add)),
            remove=sorted(set(remove)),
            expected_version=expected_version,
        )
    )


@checked
def erase_content(
    twin_id: TwinName, path: PathName, *, expected_version: int | None = None
) -> Operation:
    """Asks every holder to destroy every version of the private property or file at a path."""
    erase = content_pb2.EraseContent(twin_id=twin_id, path=path, expected_version=expected_version)
    return Operation(erase_content=erase)
