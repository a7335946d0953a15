"""Tests for every platform. The Windows Python runs this file too, without the others."""

import asyncio
import os
import shlex
import ssl
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

from twinledger.system.credentials.certificates import generate_key, self_signed
from twinledger.system.credentials.channels import Credential
from twinledger.system.credentials.key_files import KeyFile
from twinledger.system.files import durable, platform, shells


@pytest.fixture
def on_windows(monkeypatch) -> None:
    monkeypatch.setattr(platform, "NAME", "Windows")


@pytest.mark.parametrize("mode", [0o600, 0o644])
def test_a_file_keeps_every_byte_and_is_never_overwritten(tmp_path, mode) -> None:
    durable.create(tmp_path / "x", b"\n\r\n\x1a", mode)
    with pytest.raises(FileExistsError):
        durable.create(tmp_path / "x", b"other", mode)
    with os.fdopen(platform.reopen(tmp_path / "x"), "rb") as file:
        assert file.read() == b"\n\r\n\x1a"


def test_a_private_file_is_closed_to_others_also_after_a_replacement(tmp_path) -> None:
    durable.create(tmp_path / "x", b"old", platform.PRIVATE)
    assert KeyFile.read(tmp_path / "x").secret() == b"old"
    durable.replace(tmp_path / "x", b"new")
    with (tmp_path / "x").open("rb") as file:
        assert platform.is_private(file.fileno())
    assert not platform.is_writable_by_all(tmp_path / "x")


def test_a_locked_file_excludes_others_until_it_is_closed_and_stays_readable(tmp_path) -> None:
    (path := tmp_path / "lock").write_bytes(b"mark")
    with path.open("r+b") as first, path.open("r+b") as second:
        assert platform.try_lock(first.fileno())
        assert not platform.try_lock(second.fileno())
        assert first.read() == second.read() == b"mark"
        first.close()
        assert platform.try_lock(second.fileno())


def test_no_update_is_lost_in_a_locked_folder(tmp_path) -> None:
    (path := tmp_path / "count").touch()

    def add(_: int) -> None:
        with platform.locked(tmp_path):
            durable.replace(path, path.read_bytes() + b"|")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(add, range(12)))
    assert path.read_bytes() == b"|" * 12


def test_the_end_of_a_file_or_pipe_counts_as_readable(tmp_path) -> None:
    reader, writer = os.pipe()
    os.close(writer)
    with (tmp_path / "empty").open("w+b") as file, os.fdopen(reader, "rb") as pipe:
        for each in (file, pipe):
            asyncio.run(platform.until_readable(each))


def test_a_timeout_in_another_thread_reaches_the_one_that_waits() -> None:
    (future := Future()).set_exception(TimeoutError())
    with pytest.raises(TimeoutError):
        platform.result_of(future)


def test_without_files_in_memory_a_tls_key_reaches_the_disk_only_encrypted(on_windows) -> None:
    files = {}

    class Context(ssl.SSLContext):
        def load_cert_chain(self, file, **options) -> None:
            files[Path(file)] = Path(file).read_bytes()
            super().load_cert_chain(file, **options)

    key = generate_key()
    Credential(self_signed("node", key), key).load_into(Context(ssl.PROTOCOL_TLS_CLIENT))
    ((path, content),) = files.items()
    assert content.startswith(b"-----BEGIN ENCRYPTED PRIVATE KEY")
    assert not path.exists()


def test_a_file_that_stays_in_use_is_reported_in_the_end(on_windows, monkeypatch) -> None:
    pauses = []
    monkeypatch.setattr(time, "sleep", pauses.append)

    def refuse() -> None:
        raise PermissionError

    with pytest.raises(PermissionError):
        platform.when_free(refuse)
    assert sum(pauses) == pytest.approx(2)


def test_a_name_from_the_ledger_becomes_no_device_stream_or_path(on_windows) -> None:
    names = {"aux.pdf": "_aux.pdf", "COM1": "_COM1", "c:..\\x.": "c_.._x_", "conveyor": "conveyor"}
    assert {name: platform.file_name(name) for name in names} == names


def test_a_pattern_is_expanded_and_brackets_are_part_of_a_name(on_windows, tmp_path) -> None:
    (tmp_path / "a[1].csv").touch()
    assert shells.expanded(str(tmp_path / "a[1].*")) == [str(tmp_path / "a[1].csv")]
    assert shells.expanded("none*") == ["none*"]


@pytest.mark.parametrize(
    ("word", "quoted"),
    [
        (r"C:\proofs\a.proof", r"C:\proofs\a.proof"),
        (r"C:\R&D files\a", r'"C:\R&D files\a"'),
        ("@a", '"@a"'),
        ("a @b", '"a @b"'),
        (",a", '",a"'),
        ("a,", '"a,"'),
        ("a@1", "a@1"),
        *((word, f'"{word}"') for word in ("a,,b", "a,@b", "-a=1.5", "-a/b.c", "-ä.b", "~/x")),
        ("$(calc)", "'$(calc)'"),
        ("a 'b' c''", "'a ''b'' c'''''"),
        ("a\u2019;b", '"a\u2019;b"'),
        ("a\u2019\u2019$b", '"a\u2019\u2019$([char]36)b"'),
        ("-a.b", '"-a.b"'),
    ],
)
def test_advice_is_quoted_for_the_shells_of_windows(on_windows, word, quoted) -> None:
    command = shells.for_shell(shlex.join(["verify", word, word]))
    assert command == shells.for_shell(command) == f"verify {quoted} {quoted}"


def test_an_option_with_a_quoted_value_is_not_quoted_again(on_windows) -> None:
    assert shells.for_shell('grpcurl -d="a.b"') == 'grpcurl -d="a.b"'


def test_powershell_is_told_to_run_a_program_whose_path_is_quoted(on_windows) -> None:
    command = shells.for_shell(shlex.join([r"C:\Jo Doe\python.exe", "-m", "pip"]))
    assert command == shells.for_shell(command) == r'& "C:\Jo Doe\python.exe" -m pip'


def test_a_single_argument_is_quoted_without_the_call_operator(on_windows) -> None:
    assert [shells.quoted(word) for word in ("Flow rate", "it's")] == ['"Flow rate"', "'it''s'"]


@pytest.mark.parametrize("write", [durable.create, durable.replace])
def test_a_name_that_ntfs_takes_for_a_hidden_stream_is_refused(on_windows, tmp_path, write) -> None:
    with pytest.raises(OSError, match="colon"):
        write(tmp_path / "at 12:30.proof", b"proof")
    assert list(tmp_path.iterdir()) == []
