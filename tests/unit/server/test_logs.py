"""Which of gRPC's own log records reach a node's log."""

import logging

import grpc.aio
import pytest

from twinledger.server.logs import is_news


@pytest.mark.parametrize(
    ("error", "logged"),
    [
        (grpc.aio.InternalError("the client left before its answer"), False),
        (grpc.aio.UsageError("a call is misused"), True),
        (ValueError("a fault"), True),
        (None, True),
    ],
)
def test_clients_that_leave_early_fill_no_log(error: Exception | None, logged: bool) -> None:
    raised = (type(error), error, None) if error else None
    record = logging.LogRecord("grpc", logging.ERROR, "", 1, "a call failed", (), raised)
    assert is_news(record) is logged
