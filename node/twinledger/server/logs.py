"""Logs: one JSON object a line on standard error, so that any collector can read them."""

import json
import logging
import sys
import threading
import traceback
from datetime import UTC, datetime
from types import TracebackType
from typing import Final

import grpc.aio

_STANDARD: Final = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}

logger = logging.getLogger(__name__)


class JsonFormatter(logging.Formatter):
    """A formatter of time, level, logger, node and message, followed by the fields of `extra`."""

    def __init__(self, node_id: str) -> None:
        """Puts `node_id` into every line, because logs of many nodes are read together."""
        super().__init__()
        self._node_id = node_id

    def format(self, record: logging.LogRecord) -> str:
        """Returns the line for a record."""
        line: dict[str, object] = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "node": self._node_id,
            "logger": record.name.removeprefix("twinledger."),
            "message": record.getMessage(),
        }
        line |= {key: value for key, value in vars(record).items() if key not in _STANDARD}
        if record.exc_info:
            line["traceback"] = self.formatException(record.exc_info)
        return json.dumps(line, default=str, ensure_ascii=False)


def hide_error_texts(record: logging.LogRecord) -> bool:
    """Leaves only the types and frames of a record's exceptions, whose texts can quote a value."""
    if isinstance(record.msg, BaseException):
        record.msg = type(record.msg).__name__
        record.args = ()
    error = record.exc_info[1] if record.exc_info else None
    chain = list[BaseException]()
    while error is not None and error not in chain:
        chain.append(error)
        first = error.exceptions[0] if isinstance(error, BaseExceptionGroup) else None
        error = first or error.__cause__ or error.__context__
    if chain:
        record.exc_info, record.traceback = None, "\n\n".join(map(_outline, reversed(chain)))
    return True


def _outline(error: BaseException) -> str:
    frames = "".join(traceback.format_tb(error.__traceback__))
    reason = f": {error.strerror}" if isinstance(error, OSError) and error.strerror else ""
    return f"Traceback (most recent call last):\n{frames}{type(error).__name__}{reason}"


def is_news(record: logging.LogRecord) -> bool:
    """Returns False for a record that only says that a client left before its answer.

    gRPC logs that as an error with a traceback, so anyone could fill the disk with such records.
    """
    error = record.exc_info[1] if record.exc_info else None
    return not isinstance(error, grpc.aio.BaseError) or isinstance(error, grpc.aio.UsageError)


def configure_logs(node_id: str, level: str, *, hides_error_texts: bool = False) -> None:
    """Sends this process's logs, warnings and uncaught exceptions to standard error."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter(node_id))
    handler.addFilter(is_news)
    if hides_error_texts:
        handler.addFilter(hide_error_texts)
    logging.basicConfig(handlers=[handler], level=level.upper(), force=True)
    logging.captureWarnings(capture=True)
    sys.excepthook = _log_uncaught
    sys.unraisablehook = threading.excepthook = _log_from_hook


def _log_from_hook(raised: "threading.ExceptHookArgs | sys.UnraisableHookArgs") -> None:
    _log_uncaught(raised.exc_type, raised.exc_value, raised.exc_traceback)


def _log_uncaught(
    kind: type[BaseException], error: BaseException | None, trace: TracebackType | None
) -> None:
    thread = threading.current_thread().name
    raised = (kind, error or kind(), trace)
    logger.error("an exception was not caught", exc_info=raised, extra={"thread_name": thread})
