"""The connections are inspected at the first glance that sees activity, and seldom without any."""

from types import SimpleNamespace

import pytest

from twinledger.server.listening import activity as activity_module
from twinledger.server.listening.activity import BUSY_S, GLANCES_MAX, Activity, count_files


class Process:
    """A process that is idle, except for what happens before the third glance of a wait."""

    def __init__(self) -> None:
        self.used_s, self.files, self.glances = 0.0, 40, 0
        self.third = 0.0, 0
        self.activity = Activity(lambda: self.used_s, lambda: self.files, self._sleep)
        self.activity.wait()

    def _sleep(self, _: float) -> None:
        self.glances += 1
        used_s, files = self.third if self.glances == 3 else (BUSY_S / 2, 0)
        self.used_s, self.files = self.used_s + used_s, self.files + files

    def wait(self) -> int:
        """Return how many glances a wait takes."""
        self.glances = 0
        self.activity.wait()
        return self.glances


@pytest.mark.parametrize(
    ("used_s", "files", "glances"), [(0, 0, GLANCES_MAX), (2 * BUSY_S, 0, 3), (0, 1, 3), (0, -1, 3)]
)
def test_a_wait_ends_as_soon_as_the_process_is_busy_or_its_files_change(used_s, files, glances):
    process = Process()
    process.third = used_s, files
    assert process.wait() == glances


def test_an_inspection_is_no_activity_but_a_connection_opened_during_it_is():
    process = Process()
    process.used_s += 1
    assert process.wait() == GLANCES_MAX
    process.files += 1
    assert process.wait() == 1


def test_a_wait_ends_when_the_node_stops():
    process = Process()
    process.activity.close()
    assert process.wait() == 1


def test_an_older_kernel_has_its_files_counted_too(monkeypatch):
    assert count_files() > 0
    listed = ["0", "1", "2"]
    older = SimpleNamespace(stat=lambda _: SimpleNamespace(st_size=0), listdir=lambda _: listed)
    monkeypatch.setattr(activity_module, "os", older)
    assert count_files() == len(listed)
