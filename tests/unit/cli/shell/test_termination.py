"""A warning that waits for a command's JSON, when the command cannot end as planned."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

import pytest

from tests.support.cli.user import WITHIN_S

pytestmark = pytest.mark.slow

PROGRAM = """
import errno, signal, click
from twinledger.cli.shell import output
from twinledger.cli.shell.lazy_group import LazyGroup
from twinledger.client.connection.warning import warn
from twinledger.inputs.findings import Finding

@click.command()
@click.option("--json", is_flag=True)
def write(json):
    warn([Finding("PRIVACY_UNCONFIRMED", "a lone word")])
    {}

group = LazyGroup("group", lazy_commands={{}})
group.get_command = lambda *_: write
group(["write", "--json"])
"""


def run(ending: str, stderr=subprocess.PIPE):
    command = [sys.executable, "-c", PROGRAM.format(ending)]
    options = {"stdout": subprocess.PIPE, "stderr": stderr, "text": True, "timeout": WITHIN_S}
    return subprocess.run(command, check=False, **options)


def test_sigterm_ends_a_command_whose_standard_error_nobody_reads():
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb"), os.fdopen(writing, "wb") as full:
        os.set_blocking(writing, False)
        with suppress(BlockingIOError):
            while True:
                os.write(writing, bytes(4096))
        os.set_blocking(writing, True)
        assert run("signal.raise_signal(signal.SIGTERM)", full).returncode == -signal.SIGTERM


def test_sigterm_shows_a_warning_whose_json_is_not_printed_yet():
    done = run("output.warnings_json([]); signal.raise_signal(signal.SIGTERM)")
    assert (done.returncode, done.stderr) == (-signal.SIGTERM, "Warning: a lone word\n")


def test_a_warning_that_was_printed_is_not_repeated_when_later_output_fails():
    done = run("output.print_json_line(output.warnings_json([])); raise OSError(errno.ENOSPC, '')")
    assert "a lone word" in done.stdout
    assert "DISK_FULL" in done.stderr
    assert "a lone word" not in done.stderr
