"""Replaces the names of an enum's values with the values, which alone fit a model. It is pure.

Likewise, a dateTime in any form of ISO 8601 with a zone gets that of RFC 3339.
"""

from collections.abc import Mapping
from copy import deepcopy

from twinledger.client.operations import Operation
from twinledger.client.samples import Samples, batch_message, cut_into_batches
from twinledger.client.sending.guards import named_values
from twinledger.client.wire import batch_values, from_message, to_message
from twinledger.inputs.fitting import enum_values
from twinledger.twins.models.describing import Part
from twinledger.v1 import value_pb2


def may_have_names(operation: Operation) -> bool:
    """Returns whether an operation has a value that is a text, or may hold one."""
    kinds = {value.WhichOneof("kind") for _, value in named_values(operation)}
    return not kinds.isdisjoint(("string_value", "list_value", "map_value"))


def with_enum_values(operation: Operation, parts: Mapping[str, Part]) -> Operation:
    """Returns a copy of an operation with values for names, given its twin's model by path."""
    result = deepcopy(operation)
    kind = str(result.WhichOneof("kind"))
    message = getattr(result, kind)
    for change in getattr(message, "changes", ()):
        _replace(change.set, parts, change.path)
    if kind == "send_command":
        _replace(message.value, parts, message.name)
    elif kind == "answer_command":
        _replace(message.result, parts, message.name, is_answer=True)
    elif kind == "relate":
        for path, value in named_values(result):
            _replace(value, parts, path)
    elif kind == "record":
        del message.batches[:]
        for batch in operation.record.batches:
            values = batch_values(batch)
            meant = [enum_values(each, parts, batch.series) for each in values]
            if meant == values:
                message.batches.append(batch)
                continue
            samples = Samples()  # the times are not this function's to check
            samples.times_us, samples.values = batch.times_us[:], meant
            for part in cut_into_batches(samples):
                message.batches.append(batch_message(batch.series, part))
    return result


def _replace(
    message: value_pb2.Value, parts: Mapping[str, Part], path: str, *, is_answer: bool = False
) -> None:
    if message.WhichOneof("kind"):
        value = from_message(message)
        if (meant := enum_values(value, parts, path, is_answer=is_answer)) != value:
            message.CopyFrom(to_message(meant))
