"""Logs: one JSON object a line on standard error, so that any collector can read them."""

import json
import logging
import os
import sys
import threading
from types import TracebackType
from typing import Final, TextIO

import grpc.aio

from twinledger.node.log_relay import log_line, start_relay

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
        level, source = record.levelname.lower(), record.name.removeprefix("twinledger.")
        line = dict[str, object](
            log_line(record.created, level, self._node_id, source, record.getMessage())
        )
        line |= {key: value for key, value in vars(record).items() if key not in _STANDARD}
        if record.exc_info:
            line["traceback"] = self.formatException(record.exc_info)
        return json.dumps(line, default=str, ensure_ascii=False)


def is_news(record: logging.LogRecord) -> bool:
    """Returns False for a record that only says that a client left before its answer.

    gRPC logs that as an error with a traceback, so anyone could fill the disk with such records.
    """
    error = record.exc_info[1] if record.exc_info else None
    return not isinstance(error, grpc.aio.BaseError) or isinstance(error, grpc.aio.UsageError)


def capture_output(node_id: str) -> TextIO:
    """Makes all other output of this process part of its log; returns the stream for the logger.

    A terminal is left as it is, because a person may have to answer a prompt there.
    """
    logging.captureWarnings(capture=True)
    sys.excepthook = _log_uncaught
    threading.excepthook = lambda at: _log_uncaught(at.exc_type, at.exc_value, at.exc_traceback)
    if sys.stderr.isatty():
        return sys.stderr
    stream = os.fdopen(os.dup(2), "w", encoding="utf-8", errors="backslashreplace")
    start_relay(node_id)
    return stream


def _log_uncaught(
    kind: type[BaseException], error: BaseException | None, trace: TracebackType | None
) -> None:
    thread = threading.current_thread().name
    raised = (kind, error or kind(), trace)
    logger.error("an exception was not caught", exc_info=raised, extra={"thread_name": thread})


def configure_logs(node_id: str, level: str, stream: TextIO) -> None:
    """Sends all logs of this process to a stream."""
    handler = logging.StreamHandler(stream)
    handler.setFormatter(JsonFormatter(node_id))
    handler.addFilter(is_news)
    logging.basicConfig(handlers=[handler], level=level.upper(), force=True)
