"""An entry of the catalogue, and short names for the gRPC statuses."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Entry:
    """The description of one error code.

    Attributes:
        sentence: The message, without a full stop: a detail may follow.
        next_step: The advice to the reader, in a sentence.
        status: The name of the gRPC status with which it is returned.
        waiting_helps: True when the same request may succeed later, unchanged.
        special_case: Words of a detail, and the advice that replaces `next_step` if it has them.
    """

    sentence: str
    next_step: str
    status: str
    waiting_helps: bool = False
    special_case: tuple[str, str] | None = None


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
