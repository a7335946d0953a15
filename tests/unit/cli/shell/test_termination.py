"""A warning that waits for a command's JSON, when the command cannot end as planned."""

import subprocess
import sys

import pytest

from tests.support.cli.user import WITHIN_S

pytestmark = pytest.mark.slow

PROGRAM = """
import errno, click
from twinledger.cli.shell import output
from twinledger.cli.shell.lazy_group import LazyGroup
from twinledger.system.warning import warn
from twinledger.core.inputs.findings import Finding

@click.command()
@click.option("--json", is_flag=True)
def write(json):
    warn([Finding("MIRROR_LAGS", "it lags")])
    {}

group = LazyGroup("group", lazy_commands={{}})
group.get_command = lambda *_: write
group(["write", "--json"])
"""


def run(ending: str):
    command = [sys.executable, "-c", PROGRAM.format(ending)]
    options = {
        "stdout": subprocess.PIPE,
        "stderr": subprocess.PIPE,
        "text": True,
        "timeout": WITHIN_S,
    }
    return subprocess.run(command, check=False, **options)


def test_a_warning_that_was_printed_is_not_repeated_when_later_output_fails():
    done = run("output.print_json_line(output.warnings_json([])); raise OSError(errno.ENOSPC, '')")
    assert "it lags" in done.stdout
    assert "DISK_FULL" in done.stderr
    assert "it lags" not in done.stderr
