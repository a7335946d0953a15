"""Commands in the state: a twin's newest requests with their answers, and the list of them.

Each request is a leaf of the twin's tree, so whatever proves a whole twin proves that no request is
missing. Execution cannot scan those leaves, so it keeps a list of them, which nobody else needs.
Nothing is written when a deadline passes: whether a request is open depends on who asks when.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue, MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import StateDraft, StateView, last_of_leaf, split_leaf
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.change import chained_salt, charge_for_replacing
from twinledger.core.twins.records import Origin

REQUESTS: Final = b"command/"
REQUEST_LISTS: Final = b"command-list/"

COMMAND_FORM: Final = MapForm(
    answered=bool,
    deadline_us=int,
    device=str,
    error=str,
    model=str,
    origin=dict,
    result=object,
    salt=bytes,
    sender=str,
    value=object,
)
_LIST_FORM: Final = MapForm(requests=str, salt=bytes)
_NUMBERED: Final = re.compile(r"(.*)/#([1-9][0-9]{0,18})")


@frozen
class Command:
    """A request to a twin's devices, with its answer if it has one.

    Attributes:
        twin_id: The twin.
        number: The version that the request gave the twin.
        name: What is asked for, such as `reboot` or `motor/start`.
        value: The request's value; None if it has none.
        sender: The first author of the request.
        deadline_us: The first block time at which an answer is too late.
        device: The one identity that may answer; None if any permitted device may.
        answered: Whether a device has answered, with a result or an error.
        result: The answer's value; None if it has none.
        error: Why the device failed; None unless it answered so.
        origin: That of the answer, or of the request while there is no answer.
    """

    twin_id: str
    number: int
    name: str
    value: CanonicalValue
    sender: str
    deadline_us: int
    device: str | None
    answered: bool
    result: CanonicalValue
    error: str | None
    origin: Origin

    def to_json(self) -> object:
        """Returns its JSON form, in which the values keep their types."""
        value = value_to_json(self.value)
        result = value_to_json(self.result)
        return record_to_json(self, value=value, result=result)

    @classmethod
    def read(cls, twin_id: str, leaf_key: str, record: Mapping[str, Any]) -> Command:
        """Reads a leaf of a twin's tree, given its key and its decoded record."""
        name, number = name_and_number(leaf_key.partition("/")[2])
        return cls(
            twin_id=twin_id,
            number=number,
            name=name,
            value=record["value"],
            sender=record["sender"],
            deadline_us=record["deadline_us"],
            device=record["device"] or None,
            answered=record["answered"],
            result=record["result"],
            error=record["error"] or None,
            origin=Origin.read(record["origin"]),
        )


def command_leaf_key(name: str, number: int) -> str:
    """Returns a request's key in its twin's tree. No name has a '#', so no rule names a number."""
    return f"command/{name}/#{number}"


def command_key(twin_id: str, name: str, number: int) -> bytes:
    """Returns the state key of a request."""
    return f"command/{twin_id}/{name}/#{number}".encode()


def name_and_number(text: str) -> tuple[str, int]:
    """Parses ``NAME/#NUMBER``, or raises BAD_PATH or PATH_TOO_DEEP."""
    parts = _NUMBERED.fullmatch(text)
    if parts is None:
        raise LedgerError(Code.BAD_PATH, excerpt(text))
    return names.path(parts[1], PATH_DEPTH_MAX), int(parts[2])


def _fields(raw: bytes) -> dict[str, Any]:
    return dict(zip(COMMAND_FORM.keys, split_leaf(COMMAND_FORM, raw), strict=True))


def split_request(raw: bytes) -> tuple[dict[str, Any], bytes]:
    """Returns the fields of an unanswered request's record, and apart from them its encoded value.

    The value is not decoded, because the work of an answer does not cover it.
    """
    value = last_of_leaf(COMMAND_FORM, raw)
    return _fields(raw[: -len(value)] + encode(None)), value


def join_request(fields: Mapping[str, Any], origin: bytes, value: bytes) -> bytes:
    """Returns a request's record, given its encoded origin and value, and its other fields."""
    ready = {"origin": origin, "value": value}
    return COMMAND_FORM.join(*[ready.get(key) or encode(fields[key]) for key in COMMAND_FORM.keys])


class Listed(NamedTuple):
    """A request in its twin's list.

    Attributes:
        number: Its number.
        closes_at_us: The block time of its answer, or else its deadline.
        answered: Whether it has an answer.
        sender: Its first author.
        name: Its name.
    """

    number: int
    closes_at_us: int
    answered: bool
    sender: str
    name: str


def decode_list(raw: bytes) -> list[Listed]:
    """Reads a twin's list of requests, or raises DATA_DAMAGED."""
    lines = [line.split(" ") for line in split_leaf(_LIST_FORM, raw)[0].split("\n")]
    try:
        return [
            Listed(int(number), int(closes_at_us), answered == "1", sender, name)
            for number, closes_at_us, answered, sender, name in lines
        ]
    except ValueError:
        raise LedgerError(Code.DATA_DAMAGED, "a twin's list of commands") from None


def load_list(state: StateView, twin_id: TwinId) -> list[Listed]:
    """Returns a twin's list of requests, oldest first."""
    raw = state.get(REQUEST_LISTS + twin_id.encode())
    return [] if raw is None else decode_list(raw)


def store_list(
    state: StateDraft, twin_id: TwinId, listed: Iterable[Listed], context: Context
) -> None:
    """Stores a twin's list of requests, which is not empty."""
    lines = [
        f"{number} {closes_at_us} {answered:d} {sender} {name}"
        for number, closes_at_us, answered, sender, name in listed
    ]
    key = REQUEST_LISTS + twin_id.encode()
    state.put(key, _LIST_FORM.encode("\n".join(lines), chained_salt(context, key, state.get(key))))


def drop_commands(state: StateDraft, twin_id: TwinId, context: Context) -> None:
    """Deletes all requests of a twin, and their list."""
    if listed := load_list(state, twin_id):
        state.delete(REQUEST_LISTS + twin_id.encode())
        for listed_command in listed:
            key = command_key(twin_id, listed_command.name, listed_command.number)
            charge_for_replacing(context, state.get(key) or b"")
            state.delete(key)
