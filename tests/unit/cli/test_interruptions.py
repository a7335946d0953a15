"""Ctrl-C in a command that sends transactions: what it prints is what the ledger has."""

import asyncio
import fcntl
import json
import math
import re
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.support.cli.cases import UPDATE
from tests.support.cli.running import Run
from tests.support.cli.user import until
from tests.support.client.fake_node import FakeNode
from twinledger.cli.shell import interrupts
from twinledger.cli.shell.sending import TransactionSender
from twinledger.cli.transactions import report
from twinledger.cli.transactions.report import Report
from twinledger.core.ledger.transaction import transaction_id
from twinledger.v1.transaction_pb2 import SignedTransaction

pytestmark = pytest.mark.slow

PROGRAM = (
    f"import signal, sys; sys.path[:0] = {sys.path!r};"
    "signal.signal(signal.SIGINT, signal.default_int_handler);"  # a background job ignores it
    "from twinledger.cli.shell import interrupts; interrupts._STUCK_SECONDS = 600;"
    "interrupts._UNREAD_SECONDS = UNREAD;"
    "from twinledger.cli.__main__ import main; main()"
)
Process = subprocess.Popen[str]
Start = Callable[..., Process]


@pytest.fixture(autouse=True)
def spared_process(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """An interrupted command keeps its handler and may drop output, since its process will end."""
    monkeypatch.setattr(interrupts.Interrupts, "_drop_unread_output", lambda _: None)
    yield
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture
def start(profile: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)  # users have a buffer to flush at exit
    with ExitStack() as stack:

        def started(*words: object, unread_seconds: float = 600) -> Process:
            program = PROGRAM.replace("UNREAD;", f"{unread_seconds};")
            command = [sys.executable, "-c", program, *words, "--profile", profile, "--unverified"]
            pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
            process: Process = subprocess.Popen(map(str, command), text=True, **pipes)  # type: ignore[call-overload]
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        yield started


def interrupt(process: Process, node: FakeNode) -> None:
    """Presses Ctrl-C while a transaction is in flight, and returns once the command waits."""
    until(lambda: node.received, "a transaction")
    process.send_signal(signal.SIGINT)
    assert process.stderr is not None
    assert "Waiting for the outcome" in process.stderr.readline()


def pressing_before(method: Callable[..., None]) -> Callable[..., None]:
    def pressing(*arguments) -> None:
        signal.raise_signal(signal.SIGINT)
        method(*arguments)

    return pressing


def narrow_output(process: Process) -> None:
    assert process.stdout is not None
    fcntl.fcntl(process.stdout, fcntl.F_SETPIPE_SZ, 4096)


@pytest.fixture
def lines(tmp_path: Path) -> Path:
    (tmp_path / "many.jsonl").write_text(UPDATE % 1 * 3_000)
    return tmp_path / "many.jsonl"


@pytest.mark.parametrize("options", [(), ("--in-order",)])
def test_tx_submit_waits_for_the_lines_in_flight_and_counts_them(
    start: Start, node: FakeNode, lines: Path, options: tuple[str, ...]
) -> None:
    with node.ledger.changed:  # nothing is committed meanwhile
        process = start("tx", "submit", lines, *options)
        interrupt(process, node)
    output, errors = process.communicate()
    height = node.ledger.height
    assert 0 < height <= (1 if options else 1_024)
    assert (process.returncode, output) == (1, f"{height} done, 0 failed.\n")
    assert f"No line after line {height} was sent." in errors


def test_at_a_second_ctrl_c_every_line_in_flight_is_reported_as_not_known(
    start: Start, node: FakeNode, lines: Path
) -> None:
    with node.ledger.changed:
        process = start("tx", "submit", lines, "--json")
        interrupt(process, node)
        process.send_signal(signal.SIGINT)
        output, errors = process.communicate()
    printed = [json.loads(each) for each in output.splitlines()]
    assert {each["error"]["code"] for each in printed} == {"OUTCOME_UNKNOWN"}
    sent = {transaction_id(SignedTransaction.FromString(raw).body).hex() for raw in node.received}
    assert sent <= {each["transaction_id"] for each in printed}
    assert f"No line after line {len(printed)} was sent." in errors


def test_ctrl_c_that_is_held_does_not_cut_off_the_report(
    talk: Run, node: FakeNode, lines: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(interrupts, "_STUCK_SECONDS", math.inf)
    monkeypatch.setattr(Report, "add_sent", pressing_before(Report.add_sent))
    monkeypatch.setattr(Report, "add_outcome", pressing_before(Report.add_outcome))
    with node.ledger.changed:
        done = talk("tx", "submit", lines, "--json")
    printed = [json.loads(each) for each in done.stdout.splitlines()]
    assert {each["error"]["code"] for each in printed} == {"OUTCOME_UNKNOWN"}
    assert sorted(each["line"] for each in printed) == [*range(1, len(printed) + 1)]
    assert f"No line after line {len(printed)} was sent." in done.stderr


@pytest.mark.parametrize("cut_at", ["Progress.stop", "show"])
def test_a_list_that_ctrl_c_cuts_off_is_called_incomplete_and_still_counted(
    talk: Run, node: FakeNode, lines: Path, monkeypatch: pytest.MonkeyPatch, cut_at: str
) -> None:
    def stuck(*_, **__) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(interrupts, "_STUCK_SECONDS", math.inf)
    monkeypatch.setattr(Report, "add_sent", pressing_before(Report.add_sent))
    monkeypatch.setattr(f"{report.__name__}.{cut_at}", stuck)
    with node.ledger.changed:
        done = talk("tx", "submit", lines, "--json")
    (last,) = re.findall(r"No line after line (\d+)", done.stderr)
    counts = f"0 done, 0 failed, {last} not known. The first that is not known is line 1."
    assert f"{counts} The output is incomplete." in done.stderr


@pytest.mark.parametrize(("presses", "watchers"), [(1, 0), (2, 1), (3, 1)])
def test_output_is_dropped_only_from_the_second_ctrl_c_on(
    monkeypatch: pytest.MonkeyPatch, presses: int, watchers: int
) -> None:
    started = []
    monkeypatch.setattr(interrupts, "_STUCK_SECONDS", math.inf)
    monkeypatch.setattr("_thread.start_new_thread", lambda watch, _: started.append(watch))

    async def work() -> None:
        for _ in range(presses):
            signal.raise_signal(signal.SIGINT)

    with pytest.raises(KeyboardInterrupt):
        interrupts.Interrupts().run(work)
    assert len(started) == watchers


def test_a_second_ctrl_c_ends_a_command_whose_output_fills_up_afterwards(
    start: Start, node: FakeNode, lines: Path
) -> None:
    with node.ledger.changed:
        process = start("tx", "submit", lines, "--json", unread_seconds=0.1)
        narrow_output(process)
        interrupt(process, node)
        process.send_signal(signal.SIGINT)
        assert process.wait() == 1
    errors = process.communicate()[1]
    assert "the rest of it is dropped" in errors
    assert "The first that is not known is line 1." in errors


def test_a_second_ctrl_c_ends_a_command_whose_output_nobody_reads(
    start: Start, node: FakeNode, lines: Path
) -> None:
    with node.ledger.changed:
        process = start("tx", "submit", lines, "--json", unread_seconds=0.1)
        narrow_output(process)
        interrupt(process, node)
    assert process.stdout is not None
    select.select([process.stdout], [], [])  # the pipe's only page is taken
    process.send_signal(signal.SIGINT)
    assert process.wait() == 1
    errors = process.communicate()[1]
    assert "the rest of it is dropped" in errors
    assert int(re.findall(r"No line after line (\d+)", errors)[0]) >= node.ledger.height > 0


@pytest.mark.parametrize("pressed", [False, True])
def test_the_lines_in_flight_are_awaited_and_counted_when_the_reader_of_the_output_has_gone(
    start: Start, node: FakeNode, lines: Path, pressed: bool
) -> None:
    with node.ledger.changed:
        process = start("tx", "submit", lines, "--json")
        if pressed:
            interrupt(process, node)
        assert process.stdout is not None
        process.stdout.close()
    assert process.stderr is not None
    errors = process.stderr.read()
    assert process.wait() == 1
    cause, height = "Interrupted" if pressed else "Stopped", node.ledger.height
    account = f"No line after line {height} was sent. Up to it: {height} done, 0 failed."
    assert errors.startswith(f"{cause}. {account} The output is incomplete.\n")
    assert 0 < height < 3_000
    assert "Traceback" not in errors


@pytest.mark.parametrize("errors_too", [False, True])
def test_any_command_exits_with_1_if_the_disk_of_its_output_is_full(
    profile: Path, monkeypatch: pytest.MonkeyPatch, errors_too: bool
) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    words = ["tx", "sign", "-", "--profile", str(profile)]
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(
            [sys.executable, "-c", PROGRAM.replace("UNREAD;", "600;"), *words],
            input=(UPDATE % 1).encode(),
            stdout=full,
            stderr=full if errors_too else subprocess.PIPE,
            check=False,
        )
    assert done.returncode == 1
    assert errors_too or b"DISK_FULL" in done.stderr


def test_an_output_that_has_failed_does_not_hide_an_invalid_line(start: Start) -> None:
    process = start("tx", "submit", "-")
    assert process.stdout is not None
    process.stdout.close()
    errors = process.communicate(f"{UPDATE % 1}not JSON\n")[1]
    assert process.returncode == 1
    assert re.search(r"Up to it: 1 done, 0 failed\..*\nError BAD_REQUEST.*line 2", errors)


def test_the_first_ctrl_c_waits_also_if_it_has_ended_the_reader_of_standard_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    sending, answered, steps = TransactionSender([]), asyncio.Event(), []

    def broken(*_, **__) -> None:
        asyncio.get_running_loop().call_soon(answered.set)
        raise BrokenPipeError

    async def work() -> None:
        with sending.in_flight():
            signal.raise_signal(signal.SIGINT)
            await answered.wait()
            steps.append("outcome")

    monkeypatch.setattr("click.echo", broken)
    with pytest.raises(KeyboardInterrupt):
        sending.interrupts.run(lambda: sending.run(work()))
    assert steps == ["outcome"]


def test_a_transaction_whose_proof_ctrl_c_prevents_is_named_with_the_command_to_prove_it(
    start: Start, node: FakeNode, tmp_path: Path
) -> None:
    (tmp_path / "one.jsonl").write_text(UPDATE % 1)
    with node.ledger.changed:
        process = start("tx", "submit", tmp_path / "one.jsonl", "--receipt", tmp_path / "proof")
        interrupt(process, node)
    sent = transaction_id(SignedTransaction.FromString(node.received[0]).body).hex()
    assert f"tx prove {sent}" in process.communicate()[1]


def test_a_line_of_standard_input_is_done_before_the_next_comes_and_ctrl_c_needs_none(
    start: Start,
) -> None:
    process = start("tx", "submit", "-", "--json")
    assert process.stdin is not None
    assert process.stdout is not None
    print(UPDATE % 1, file=process.stdin, flush=True)
    assert json.loads(process.stdout.readline())["stage"] == "COMMITTED"
    process.send_signal(signal.SIGINT)
    assert process.wait() == 1


@pytest.mark.parametrize("twice", [False, True])
def test_an_import_of_samples_says_what_became_of_the_transaction_in_flight(
    start: Start, node: FakeNode, tmp_path: Path, twice: bool
) -> None:
    (tmp_path / "a.csv").write_text("".join(f"2020-01-01 00:00:0{n}Z,1\n" for n in range(9)))
    with node.ledger.changed:
        csv = ("--csv", tmp_path / "a.csv", "--one-by-one", "--force")
        process = start("twin", "record", "pump-7", "flow", *csv)
        interrupt(process, node)
        if twice:
            process.send_signal(signal.SIGINT)
            process.wait()
    errors = process.communicate()[1]
    assert (process.returncode, len(set(node.received))) == (1, 1)
    sent = transaction_id(SignedTransaction.FromString(node.received[0]).body).hex()
    assert re.findall(r"tx status (\w+)", errors) == [sent] * twice
    assert ("after 1 transaction took effect" in errors) == (not twice)


def test_two_ctrl_c_in_one_callback_let_it_finish_and_end_the_command_without_waiting(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(interrupts, "_STUCK_SECONDS", math.inf)
    sending, steps = TransactionSender([]), []

    def callback() -> None:
        signal.raise_signal(signal.SIGINT)
        signal.raise_signal(signal.SIGINT)
        steps.append("finished")

    async def work() -> None:
        with sending.in_flight():
            asyncio.get_running_loop().call_soon(callback)
            await asyncio.Event().wait()

    with pytest.raises(KeyboardInterrupt):
        sending.interrupts.run(lambda: sending.run(work()))
    assert (steps, capsys.readouterr().err) == (["finished"], "")


def test_a_command_that_was_not_interrupted_goes_on_with_the_usual_handler() -> None:
    interrupts.Interrupts().run(lambda: asyncio.sleep(0))
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    assert signal.set_wakeup_fd(-1) == -1


def test_ctrl_c_at_the_very_end_of_one_step_keeps_a_command_from_its_next() -> None:
    async def work() -> None:
        signal.raise_signal(signal.SIGINT)

    with pytest.raises(KeyboardInterrupt):
        interrupts.Interrupts().run(work)


def test_ctrl_c_that_another_thread_receives_wakes_the_loop() -> None:
    main = threading.get_ident()

    def press() -> None:
        until(lambda: sys._current_frames()[main].f_code.co_name == "select", "the loop's wait")
        signal.raise_signal(signal.SIGINT)

    async def work() -> None:
        threading.Thread(target=press).start()
        await asyncio.Event().wait()

    with pytest.raises(KeyboardInterrupt):
        interrupts.Interrupts().run(work)


def test_a_second_ctrl_c_ends_a_command_whose_loop_is_blocked(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(interrupts, "_STUCK_SECONDS", 0)
    steps = []

    async def work() -> None:
        for step in ("first", "second"):
            signal.raise_signal(signal.SIGINT)
            steps.append(step)

    with pytest.raises(KeyboardInterrupt):
        interrupts.Interrupts().run(work)
    assert steps == ["first"]


def test_two_ctrl_c_while_a_line_is_counted_do_not_break_into_a_command(
    talk: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(interrupts, "_STUCK_SECONDS", math.inf)
    monkeypatch.setattr(Report, "add_sent", pressing_before(pressing_before(Report.add_sent)))
    done = talk("tx", "submit", "-", text=UPDATE % 1)
    assert done.exit_code == 1
    assert "No line after line 1 was sent." in done.stderr


def test_a_ctrl_c_long_after_a_handled_one_is_a_cancellation_too(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(interrupts, "_STUCK_SECONDS", 0)

    cancelled = []

    async def work() -> None:
        for press in ("first", "second"):
            signal.raise_signal(signal.SIGINT)
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            cancelled.append(press)

    with suppress(KeyboardInterrupt):  # it would end pytest itself
        interrupts.Interrupts().run(work)
    assert cancelled == ["first", "second"]


def test_a_background_job_that_ignores_ctrl_c_goes_on_ignoring_it() -> None:
    async def work() -> object:
        return signal.getsignal(signal.SIGINT)

    usual = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        assert interrupts.Interrupts().run(work) is signal.SIG_IGN
    finally:
        signal.signal(signal.SIGINT, usual)
