"""Tests that only the Windows Python can run."""

import _winapi
import asyncio
import os
import signal
import subprocess
import sys
import sysconfig
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import pytest

from twinledger.client.blocking.loop_thread import LoopThread
from twinledger.connectors.store import Store
from twinledger.core.inputs import dates
from twinledger.core.ledger.errors import LedgerError
from twinledger.system.credentials.external import ssh_agent
from twinledger.system.files import durable, platform


def test_the_installed_program_starts() -> None:
    program = Path(sysconfig.get_path("scripts", "nt_user"), "twinledger.exe")
    assert b"interpreted" in subprocess.check_output([program, "--version"])


def test_the_fixture_of_the_test_ledger_names_the_image(request) -> None:
    with pytest.raises(LedgerError) as raised:
        request.getfixturevalue("test_ledger")
    assert "container image" in raised.value.next_step


def test_a_replacement_waits_for_a_reader_to_close_the_file(tmp_path, monkeypatch) -> None:
    durable.create(tmp_path / "x", b"old")
    with (tmp_path / "x").open("rb") as reader:
        monkeypatch.setattr(time, "sleep", lambda _: reader.close())
        durable.replace(tmp_path / "x", b"new")
        assert reader.closed
    assert (tmp_path / "x").read_bytes() == b"new"


def test_the_newest_readings_of_an_outbox_are_as_private_as_the_rest(tmp_path) -> None:
    for _ in ("created", "reopened"):
        with closing(Store(tmp_path / "outbox", bytes(32), "utility/gateway", 10**6)):
            for name in ("outbox", "outbox-wal", "outbox-shm"):
                with (tmp_path / name).open("rb") as file:
                    assert platform.is_private(file.fileno()), name


def test_a_file_is_as_private_as_its_namesake_and_a_new_one_as_the_most_private(tmp_path) -> None:
    for name in ("old/open", "new/open", "new/secret", "new/added"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    durable.create(tmp_path / "old/secret", b"", platform.PRIVATE)
    platform.copy_permissions(tmp_path / "old", tmp_path / "new")
    for name in ("open", "secret", "added"):
        with (tmp_path / "new" / name).open("rb") as file:
            assert platform.is_private(file.fileno()) == (name != "open")


def test_the_files_of_a_folder_get_its_permissions_too(tmp_path) -> None:
    durable.create(tmp_path / "private", b"", platform.PRIVATE)
    (tmp_path / "export").mkdir()
    with (tmp_path / "export/twins.csv").open("w+b") as file:
        assert not platform.is_private(file.fileno())
        platform.copy_permissions(tmp_path / "private", tmp_path / "export")
        assert platform.is_private(file.fileno())
    with pytest.raises(FileNotFoundError):
        platform.copy_permissions(tmp_path / "gone", tmp_path / "export")


def test_the_input_of_a_service_is_not_taken_for_a_terminal() -> None:
    source = "from twinledger.system.files.platform import *\n"
    source += "prepare_streams(); exit(sys.stdin.isatty())"
    subprocess.run([sys.executable, "-c", source], stdin=subprocess.DEVNULL, check=True)


def test_a_command_whose_reader_has_left_ends_quietly() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    command = [sys.executable, "-m", "twinledger.cli", "--help"]
    done = subprocess.run(command, stdout=writer, stderr=subprocess.PIPE, check=False)
    assert (done.returncode, done.stderr) == (1, b"")


def test_the_precise_clock_agrees_with_that_of_python() -> None:
    assert time.time() - 1 < platform.now_us() / 1e6 < time.time() + 1


def test_a_time_format_may_have_letters_that_the_locale_lacks() -> None:
    dates.check_pattern("%Y年%m月%d日")


@pytest.fixture
def agent(monkeypatch):
    name = rf"\\.\pipe\twinledger-test-{os.urandom(8).hex()}"
    monkeypatch.setenv("SSH_AUTH_SOCK", name)
    pipe = _winapi.CreateNamedPipe(name, _winapi.PIPE_ACCESS_DUPLEX, 0, 1, 4096, 4096, 0, 0)
    yield pipe
    _winapi.CloseHandle(pipe)


def test_ssh_agent_is_asked_through_a_named_pipe(agent) -> None:
    with ThreadPoolExecutor() as pool:
        keys = pool.submit(ssh_agent._held_keys)
        with suppress(OSError):  # the client was first
            _winapi.ConnectNamedPipe(agent)
        assert _winapi.ReadFile(agent, 5)[0] == b"\0\0\0\1\x0b"
        _winapi.WriteFile(agent, b"\0\0\0\5\x0c\0\0\0\0")
        assert keys.result() == []


def test_a_silent_agent_is_given_up(agent, monkeypatch) -> None:
    monkeypatch.setattr(ssh_agent, "ANSWER_SECONDS", 0.05)
    with pytest.raises(LedgerError, match="did not answer"):
        ssh_agent._held_keys()


def test_the_socket_file_of_git_bash_is_not_written_to(tmp_path, monkeypatch) -> None:
    (tmp_path / "agent").touch()
    monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "agent"))
    with pytest.raises(LedgerError, match="no named pipe"):
        ssh_agent._held_keys()


def test_a_blocking_client_leaves_the_programs_signal_socket_alone() -> None:
    with closing(asyncio.new_event_loop()) as loop:
        with LoopThread():
            pass
        assert signal.set_wakeup_fd(-1) == loop._csock.fileno()
