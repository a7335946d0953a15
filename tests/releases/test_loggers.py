"""Operators filter logs by the field `logger`, so a renamed module keeps its logger's name."""

import re
from pathlib import Path

import pytest

from tests.support.releases.programs import ROOT, unpack
from twinledger.node.content import retry_queue
from twinledger.node.monitoring import drain


def test_renamed_modules_log_under_their_released_names() -> None:
    assert drain.logger.name == "twinledger.node.monitoring.duties"
    assert retry_queue.logger.name == "twinledger.node.content.chores"


def logger_names(root: Path) -> set[str]:
    names = set()
    for file in (root / "node").rglob("*.py"):
        module = ".".join(file.relative_to(root / "node").with_suffix("").parts)
        calls = re.findall(
            r'getLogger\((?:__name__|"(twinledger[\w.]*)")\)', file.read_text("utf-8")
        )
        names |= {each or module for each in calls}
    return names


@pytest.mark.slow
def test_every_logger_of_the_last_release_is_still_there(tmp_path: Path) -> None:
    released = logger_names(unpack("1.1.0", tmp_path))
    assert "twinledger.mirror.web.guard" in released
    assert released - logger_names(ROOT) == set()
