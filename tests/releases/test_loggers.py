"""Operators filter logs by the field `logger`, so a renamed module keeps its logger's name."""

from twinledger.node.content import retry_queue
from twinledger.node.monitoring import drain


def test_renamed_modules_log_under_their_released_names() -> None:
    assert drain.logger.name == "twinledger.node.monitoring.duties"
    assert retry_queue.logger.name == "twinledger.node.content.chores"
