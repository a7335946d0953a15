"""A process counts as a node only when it is that node: numbers are used again."""

import itertools
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.support.cli.user import until
from tests.support.ledger.refusals import refused
from twinledger.client import Code, LedgerError
from twinledger.devnet import process
from twinledger.devnet.process import NodeProcess

SLEEPER = "import sys, time; print('ready', flush=True); time.sleep(600)"
DEAF = f"import signal; signal.signal(signal.SIGTERM, signal.SIG_IGN); {SLEEPER}"


def started(pid: int) -> str:
    """Returns a start time as release 1.0.0 reads it and records it in node.pid."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19]


def write_pid(node: NodeProcess, pid: int, start: str) -> None:
    (node.folder / "node.pid").write_text(json.dumps({"pid": pid, "started": start}))


@pytest.fixture
def node(tmp_path: Path) -> NodeProcess:
    return NodeProcess(tmp_path)


class Stand:
    """Starts processes that look like a node, or do not, and ends them."""

    def __init__(self) -> None:
        self.running: list[subprocess.Popen[str]] = []

    def start(self, script: str, *arguments: str) -> int:
        command = [sys.executable, "-c", script, *arguments]
        made = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.running.append(made)
        assert made.stdout is not None
        made.stdout.readline()
        return made.pid

    def end(self) -> None:
        for each in self.running:
            if each.poll() is None:
                each.kill()
            each.wait()
            assert each.stdout is not None
            each.stdout.close()


@pytest.fixture
def stand() -> Iterator[Stand]:
    made = Stand()
    yield made
    made.end()


def test_a_process_that_is_this_node_is_found(node: NodeProcess, stand: Stand) -> None:
    pid = stand.start(SLEEPER, str(node.config))
    write_pid(node, pid, started(pid))
    assert node.pid == pid


def test_a_process_with_another_command_is_not_this_node(node: NodeProcess, stand: Stand) -> None:
    pid = stand.start(SLEEPER, str(node.folder / "other.toml"))
    write_pid(node, pid, started(pid))
    assert node.pid is None


def test_a_process_that_started_at_another_time_is_not_this_node(
    node: NodeProcess, stand: Stand
) -> None:
    pid = stand.start(SLEEPER, str(node.config))
    write_pid(node, pid, str(int(started(pid)) - 1))
    assert node.pid is None


def test_a_pid_reused_by_another_process_is_never_killed(node: NodeProcess, stand: Stand) -> None:
    pid = stand.start(SLEEPER)
    write_pid(node, pid, started(pid))
    with refused(Code.NO_SUCH_NODE):
        node.kill()
    node.ask_to_stop()
    assert not node.end(time.monotonic() + 1)
    assert stand.running[0].poll() is None


def step_clock(monkeypatch: pytest.MonkeyPatch, *seconds: int) -> None:
    """Shifts the boot time, as setting the clock does: by one number a reading, then the last."""
    booted, steps = psutil.boot_time(), itertools.chain(seconds, itertools.repeat(seconds[-1]))
    monkeypatch.setattr("psutil._pslinux.boot_time", lambda: booted + next(steps))


@pytest.mark.parametrize("seconds", [(3_600,), (-1,), (0, 3_600), (0, 0, -3_600)], ids=str)
def test_a_node_is_found_and_stopped_when_the_clock_is_set(
    node: NodeProcess, stand: Stand, monkeypatch: pytest.MonkeyPatch, seconds: tuple[int, ...]
) -> None:
    pid = stand.start(SLEEPER, str(node.config))
    write_pid(node, pid, started(pid))
    step_clock(monkeypatch, *seconds)
    assert node.pid == pid
    node.ask_to_stop()
    assert node.end(time.monotonic() + 30) is False
    assert stand.running[0].poll() is not None  # not by its pid, which a zombie keeps


@pytest.mark.parametrize("seconds", [(-1,), (0, -1)], ids=str)
def test_a_reused_pid_is_not_signalled_when_the_clock_is_set_back_to_the_recorded_start(
    node: NodeProcess, stand: Stand, monkeypatch: pytest.MonkeyPatch, seconds: tuple[int, ...]
) -> None:
    pid = stand.start(SLEEPER, str(node.config))
    a_second_earlier = str(int(started(pid)) - os.sysconf("SC_CLK_TCK"))
    write_pid(node, pid, a_second_earlier)
    step_clock(monkeypatch, *seconds)
    with refused(Code.NO_SUCH_NODE):
        node.kill()
    assert not process.Process(pid, a_second_earlier).end(deadline=0)
    assert stand.running[0].poll() is None


def test_the_start_is_recorded_as_earlier_releases_read_it(node: NodeProcess) -> None:
    pid = node.start(("-c", SLEEPER))
    try:
        record = json.loads((node.folder / "node.pid").read_text())
        assert record == {"pid": pid, "started": started(pid)}
    finally:
        node.kill()


@pytest.mark.parametrize("pid", [0, -1])
def test_a_number_that_means_a_group_is_no_process(pid: int) -> None:
    assert not process.Process.of(pid).runs


def test_without_a_file_there_is_no_process(node: NodeProcess) -> None:
    assert node.pid is None
    assert node.log_tail() == ""


@pytest.mark.parametrize("content", ["", "{}", "[]", '{"pid": "x", "started": "1"}'])
def test_a_damaged_file_is_reported_rather_than_trusted(node: NodeProcess, content: str) -> None:
    (node.folder / "node.pid").write_text(content)
    with pytest.raises(LedgerError, match=r"node\.pid"):
        _ = node.pid


def test_killing_waits_until_the_process_is_gone(node: NodeProcess, stand: Stand) -> None:
    pid = stand.start(DEAF, str(node.config))
    write_pid(node, pid, started(pid))
    assert node.kill() == pid
    assert node.pid is None


def test_one_that_stops_when_asked_needs_no_killing(node: NodeProcess, stand: Stand) -> None:
    pid = stand.start(SLEEPER, str(node.config))
    write_pid(node, pid, started(pid))
    node.ask_to_stop()
    assert node.end(time.monotonic() + 30) is False
    assert node.pid is None


def test_one_that_will_not_stop_is_killed_and_that_is_reported(
    node: NodeProcess, stand: Stand
) -> None:
    pid = stand.start(DEAF, str(node.config))
    write_pid(node, pid, started(pid))
    node.ask_to_stop()
    assert node.end(time.monotonic() + 0.2) is True
    assert node.pid is None


def test_a_node_is_never_started_twice(node: NodeProcess, stand: Stand) -> None:
    pid = stand.start(SLEEPER, str(node.config))
    write_pid(node, pid, started(pid))
    with refused(Code.DATA_IN_USE):
        node.start()


@pytest.mark.slow
def test_a_process_that_is_started_is_found_and_its_output_is_kept(
    node: NodeProcess,
) -> None:
    # There is no node.toml: the node says so and ends.
    pid = node.start()
    assert pid != os.getpid()
    node.end(time.monotonic() + 60)
    assert node.pid is None
    assert "CONFIG_INVALID" in node.log_tail()


def test_the_tail_of_a_log_is_displayed(node: NodeProcess) -> None:
    node.log.write_text("early\n" + "x" * process._LOG_TAIL_BYTES + "\nlate\n")
    assert node.log_tail().endswith("late\n")
    assert "early" not in node.log_tail()


def test_a_process_runs_until_its_last_thread_has_ended() -> None:
    """After SIGKILL a thread that waits for the disk outlives the first, and so do the locks."""
    second = "threading.Thread(target=time.sleep, args=(600,)).start()"
    program = f"import ctypes, threading, time; {second}; ctypes.CDLL(None).pthread_exit(0)"
    with subprocess.Popen([sys.executable, "-c", program]) as child:
        try:
            status = psutil.Process(child.pid).status
            until(lambda: status() == psutil.STATUS_ZOMBIE, "the first thread has ended")
            assert process.Process(child.pid, started(child.pid)).runs
        finally:
            child.kill()


def test_on_macos_a_node_is_found_although_the_boot_time_moves_and_its_arguments_are_hidden(
    node: NodeProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    def denied(_process: psutil.Process) -> None:
        raise psutil.AccessDenied

    monkeypatch.setattr("twinledger.system.files.platform.NAME", "macOS")
    pid = node.start(("-c", SLEEPER))
    try:
        with monkeypatch.context() as patch:
            patch.setattr(psutil, "boot_time", lambda: 7.0)
            patch.setattr(psutil.Process, "cmdline", denied)
            assert node.pid == pid
    finally:
        node.kill()
