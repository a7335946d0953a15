"""A plugin that reports progress in whole lines, so that several runs can share a terminal.

The lines go to standard error. They come at a fixed interval, also while a long test runs.
Each names the test that has run longest, and the first failure: a log may keep only its last lines.
"""

import os
import threading
import time
from collections.abc import Generator

import pytest

INTERVAL_S = 15.0


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--progress", metavar="NAME", required=True, help="this run's name")


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Progress(config.getoption("--progress")))


class Progress:
    """Counts the tests of all workers, and names each failure at once."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._started = time.monotonic()
        self._total = self._done = 0
        self._failed: list[str] = []
        self._running: tuple[str, ...] = ()
        self._ended = threading.Event()
        self._reporter = threading.Thread(target=self._report_until_the_end, daemon=True)
        self._reporter.start()

    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        self._total = len(ids)

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self._running += (nodeid,)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._done += report.when == "teardown"
        if report.when not in {"setup", "call"}:  # its teardown, or the crash of its worker
            self._running = tuple(each for each in self._running if each != report.nodeid)
        if report.failed and report.nodeid not in self._failed:
            self._failed.append(report.nodeid)
            self._write(f"FAILED {report.nodeid}")

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self) -> Generator[None, tuple, tuple]:
        category, _dot, word = yield
        return category, "", word

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        # pytest reports success if a worker dies before the tests are handed out.
        if session.exitstatus == pytest.ExitCode.OK and self._done < self._total:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_unconfigure(self) -> None:
        self._ended.set()
        self._reporter.join()
        self._write(f"ended with {self._counts()}")

    def _report_until_the_end(self) -> None:
        while not self._ended.wait(INTERVAL_S):
            now = "".join(f", now {each}" for each in self._running[:1])
            self._write(self._counts() + now if self._total else "collecting")

    def _counts(self) -> str:
        failed = f", {len(self._failed)} FAILED, first {self._failed[0]}" if self._failed else ""
        return f"{self._done:,} of {self._total:,} done{failed}"

    def _write(self, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self._started), 60)
        os.write(2, f"{self._name} {minutes}:{seconds:02}: {text}\n".encode())
