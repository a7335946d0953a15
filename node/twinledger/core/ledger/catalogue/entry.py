"""An entry of the catalogue of errors, and short names for the gRPC statuses."""

from dataclasses import dataclass
from typing import NamedTuple


class SpecialCase(NamedTuple):
    """A reason with advice of its own: the value of the field `case`, and the detail's words."""

    name: str
    words: str
    next_step: str


@dataclass(frozen=True, slots=True)
class Entry:
    """The description of one error code.

    Attributes:
        sentence: The message, without a full stop: a detail may follow.
        next_step: The advice to the reader, in a sentence.
        status: The name of the gRPC status with which it is returned.
        waiting_helps: True when the same request may succeed later, unchanged.
        special_case: The case in which other advice replaces `next_step`.
    """

    sentence: str
    next_step: str
    status: str
    waiting_helps: bool = False
    special_case: SpecialCase | None = None


INVALID = "INVALID_ARGUMENT"
STATE = "FAILED_PRECONDITION"
MISSING = "NOT_FOUND"
EXISTS = "ALREADY_EXISTS"
DENIED = "PERMISSION_DENIED"
UNKNOWN_CALLER = "UNAUTHENTICATED"
FULL = "RESOURCE_EXHAUSTED"
DOWN = "UNAVAILABLE"
RANGE = "OUT_OF_RANGE"
INTERNAL = "INTERNAL"
LOST = "DATA_LOSS"
