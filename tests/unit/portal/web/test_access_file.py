"""The file of the log of access: its rotation, and a disk that is full or slow."""

import errno
import json
import logging
import stat
import threading

from tests.support.cli.user import WITHIN_S, until
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.portal import access_log
from twinledger.portal.access_log import AccessLog, record


def lines_of(path):
    return [json.loads(each) for each in path.read_text().splitlines()]


def test_files_rotate_stay_private_and_keep_out_of_the_ordinary_log(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(access_log, "FILE_BYTES_MAX", 100)
    monkeypatch.setattr(access_log, "OLD_FILES_MAX", 2)
    caplog.set_level(logging.INFO)
    path = tmp_path / "access.jsonl"
    for number in range(5):
        with AccessLog(path):
            record("read", number=number, path='/a\n"\udc80', nothing=None)
    record("read", number="after the end")
    files = sorted(tmp_path.iterdir())
    assert [[line["number"] for line in lines_of(each)] for each in files] == [[4], [3], [2]]
    assert {stat.S_IMODE(each.stat().st_mode) for each in files} == {0o600}
    assert lines_of(path)[0].keys() == {"format", "time", "action", "number", "path"}
    assert not [each for each in caplog.records if each.name != "twinledger.access"]
    assert not access_log.logger.propagate


def test_lines_that_a_full_disk_lost_are_reported_and_then_counted_in_the_file(
    tmp_path, monkeypatch, caplog
):
    def refuse(_file):
        raise OSError(errno.ENOSPC, "No space left on device")

    path = tmp_path / "access.jsonl"
    with AccessLog(path) as log:
        with monkeypatch.context() as patch:
            patch.setattr(access_log._File, "shouldRollover", lambda file, _: refuse(file))
            record("read")
            until(lambda: log.lost, "the loss")
        path.write_text('{"cut off')
        record("export")
    assert (
        log.problem == f"The log of access lacks 1 of its lines: {path}: No space left on device."
    )
    assert log.problem in caplog.text
    lost, export = map(json.loads, path.read_text().splitlines()[1:])
    assert (lost["action"], lost["lines"], export["action"]) == ("lost", 1, "export")


def test_a_disk_that_hangs_holds_up_nobody_and_takes_bounded_memory(tmp_path, monkeypatch):
    def hang(_file, _record):
        began.set()
        return not free.wait(WITHIN_S)

    began, free = threading.Event(), threading.Event()
    monkeypatch.setattr(access_log, "WAITING_MAX", 3)
    monkeypatch.setattr(access_log._File, "shouldRollover", hang)
    with AccessLog(tmp_path / "access.jsonl") as log:
        record("read")
        assert began.wait(WITHIN_S)
        for _ in range(10):
            record("read")
        assert log.problem == "The log of access lacks 7 of its lines: its disk is too slow."
        free.set()
    actions = [each["action"] for each in lines_of(tmp_path / "access.jsonl")]
    assert actions == ["read", "lost", "read", "read", "read"]


def test_a_deleted_file_is_made_again_and_an_impossible_one_is_refused(tmp_path):
    with AccessLog(path := tmp_path / "access.jsonl"):
        path.unlink()
        record("read")
    assert len(lines_of(path)) == 1
    with refused(Code.CONFIG_INVALID):
        AccessLog(tmp_path / "missing" / "access.jsonl")


def test_no_flood_of_reads_pushes_out_a_signature(tmp_path, monkeypatch):
    monkeypatch.setattr(access_log, "FILE_BYTES_MAX", 100)
    monkeypatch.setattr(access_log, "OLD_FILES_MAX", 1)
    for action in ("signed", "read", "read", "read"):
        with AccessLog(tmp_path / "access.jsonl"):
            record(action, account="ana")
    actions = {it.name: [line["action"] for line in lines_of(it)] for it in tmp_path.iterdir()}
    assert actions == {
        "access.jsonl": ["read"],
        "access.jsonl.1": ["read"],
        "access.signed.jsonl": ["signed"],
    }


def test_a_long_line_is_shortened_and_keeps_its_short_fields(tmp_path):
    with AccessLog(path := tmp_path / "access.jsonl"):
        record("read", twins=["pump"], path="/" + "😀" * 900, parameters=["Ж" * 64] * 20)
    (line,) = lines_of(path)
    assert (line["twins"], line["path"][:2], line["shortened"]) == (["pump"], "/😀", True)
    assert path.stat().st_size <= 4096
