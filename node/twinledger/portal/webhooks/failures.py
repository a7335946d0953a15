"""Why a delivery failed, in words that never quote the receiver, which could echo a secret."""

import os
import ssl
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Failure:
    """Why an event was not delivered.

    Attributes:
        retry_after_s: How long its receiver asks to be left alone.
        is_refusal: Whether the event itself may be the cause.
    """

    reason: str
    retry_after_s: float = 0.0
    status: int | None = None
    is_refusal: bool = False


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of a message to people.

    Attributes:
        is_delivered: Whether anybody has got it.
        deferred: The recipients of a mail who have neither got it nor were refused for good.
        refused_with: The reply by which a mail server has refused a recipient for good, if any.
    """

    failure: Failure | None
    is_delivered: bool
    deferred: tuple[str, ...] = ()
    refused_with: int | None = None


def cause_of(error: BaseException) -> str:
    """Returns the operating system's or TLS's own words for a failure, or else its kind."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return f"its certificate is refused ({cause.verify_message}); see ca_file"
        if isinstance(cause, ssl.SSLError):
            return f"TLS failed ({cause.reason})"
        if isinstance(cause, OSError) and cause.errno:
            return os.strerror(cause.errno) if cause.errno > 0 else "its name is not resolved"
        first = cause.exceptions[0] if isinstance(cause, ExceptionGroup) else None
        cause = first or cause.__cause__ or cause.__context__
    return type(error).__name__
