"""A plugin that ends the tests which pytest-timeout would let hang.

Its timer stops when a test fails, so the teardown gets a new one. Its exception can be swallowed,
or never be raised while the main thread is in C. Then the worker ends, and the report of its crash
has the stack of every thread.
"""

import faulthandler
import tempfile
from pathlib import Path

import pytest

PATIENCE = 1.5
"""A worker ends after this multiple of its test's limit."""


def pytest_configure(config):
    if hasattr(config, "workerinput"):
        stacks = Path(config.workerinput["stacks"]).open("w")  # noqa: SIM115 - closed below
        config.add_cleanup(stacks.close)
        config.pluginmanager.register(Watchdog(stacks))


def pytest_configure_node(node):
    folder = tempfile.TemporaryDirectory(prefix="twinledger-stacks-")
    node.config.add_cleanup(folder.cleanup)
    node.workerinput["stacks"] = str(Path(folder.name, "stacks"))


def pytest_handlecrashitem(report):
    report.longrepr += "\n" + Path(report.node.workerinput["stacks"]).read_text()


class Watchdog:
    """Runs beside each timer of pytest-timeout in a worker."""

    def __init__(self, stacks):
        self._stacks = stacks
        self._settings = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_timeout_set_timer(self, settings):
        self._settings = settings
        faulthandler.dump_traceback_later(settings.timeout * PATIENCE, file=self._stacks, exit=True)

    @pytest.hookimpl(trylast=True)
    def pytest_exception_interact(self, node):
        if self._settings and not self._settings.func_only:
            node.ihook.pytest_timeout_set_timer(item=node, settings=self._settings)

    def pytest_runtest_logfinish(self):
        self._settings = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_timeout_cancel_timer(self):
        faulthandler.cancel_dump_traceback_later()
