"""A test ledger as an application meets it: members, keys, the fixture, and what is left behind."""

import gc
import os
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import psutil
import pytest

from tests.support.cli.pages import PROGRAM, blocks_of
from twinledger.client import Code, LedgerError, LedgerWarning, Role, operations
from twinledger.client.connecting import TEST_LEDGERS
from twinledger.core.consortium.governance.changes import RemoveMember
from twinledger.core.ledger.names import MemberName
from twinledger.testing import TestLedger

PAGE = Path(__file__).resolve().parents[3] / "docs" / "testing.md"

APPLICATION = """
import pytest

pytestmark = pytest.mark.twinledger(protocol=1)

@pytest.fixture
def anyio_backend():
    return "asyncio"

@pytest.mark.anyio
@pytest.mark.parametrize("turn", range(4))
async def test_each_ledger_is_new(test_ledger, turn):
    assert test_ledger.members == ("north", "south")
    async with test_ledger.connect("south") as south:
        await south.twins.create("pump")
        test_ledger.advance(days=1)
        assert (await south.twins.get("pump")).owner == "south"

@pytest.mark.twinledger(members=["east"])
def test_markers_add_up(test_ledger):
    assert test_ledger.members == ("east",)
    assert test_ledger.client().consortium().protocol_in_force == 1
"""


def run_pytest(folder: Path, *arguments: str) -> str:
    """The plugin is named, because this environment may be older than its entry point."""
    command = [sys.executable, "-m", "pytest", "-Werror", "--strict-markers", *arguments]
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command += ["-p", "twinledger.testing.plugin"]
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    return done.stdout + done.stderr


@pytest.mark.full
def test_the_example_of_the_manual_passes(tmp_path):
    (example,) = (each.text for each in blocks_of(PAGE) if each.language == PROGRAM)
    (tmp_path / "test_orders.py").write_text(example)
    assert " 1 passed in " in run_pytest(tmp_path)


@pytest.mark.full
def test_asynchronous_tests_run_in_parallel_with_the_members_of_the_settings(tmp_path):
    (tmp_path / "test_application.py").write_text(APPLICATION)
    (tmp_path / "pytest.ini").write_text("[pytest]\ntwinledger_members = north south\n")
    plugins = ("-p", "anyio.pytest_plugin", "-p", "xdist.plugin")
    assert " 5 passed in " in run_pytest(tmp_path, *plugins, "-n2")


def test_the_plugin_imports_nothing_else_of_twinledger():
    program = (
        "import sys, twinledger.testing.plugin;"
        "print(*sorted(each for each in sys.modules if each.startswith(('twinledger.', 'grpc'))))"
    )
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert loaded == ["twinledger.testing", "twinledger.testing.plugin"]


def test_members_share_a_private_value_approve_a_sale_and_vote_the_first_one_out():
    with TestLedger(["maker", "carrier", "insurer"]) as ledger:
        maker, carrier, insurer = map(ledger.client, ledger.members)
        maker.twins.create("pack")
        maker.content.set("pack", {"price": 7}, readers=["member:carrier"])
        assert carrier.content.get("pack", "price") == 7
        with pytest.raises(LedgerError):
            insurer.content.get("pack", "price")

        maker.twins.create("crate")
        asked = maker.approvals.ask(*maker.prepare.transfer("crate", "carrier"), reason="sold")
        approval = carrier.approvals.get(asked.number)
        assert carrier.approvals.approve(approval.number, approval.hash).executed

        planned = carrier.consortium().plan(RemoveMember(MemberName("maker")))
        with pytest.warns(LedgerWarning, match="maker owns pack"):
            proposed = carrier.submit(operations.propose(planned.ground, planned.change))
        vote = operations.vote(int(proposed.events[0].subject), planned.hash, approve=True)
        for voter in (insurer, maker)[: planned.approvals_needed - 1]:
            with pytest.warns(LedgerWarning, match="maker owns pack"):
                voter.submit(vote)
        ledger.advance(days=1)
        assert [each.name for each in insurer.consortium().consortium.members] == [
            "carrier",
            "insurer",
        ]


def test_an_identity_is_admitted_by_name_and_protocol_1_has_no_approvals():
    with TestLedger(["maker"], protocol=1) as ledger:
        with pytest.raises(LedgerError, match="create it with `admit`"):
            ledger.client("maker/clerk")
        with pytest.raises(LedgerError, match="its members are maker"):
            ledger.client("carrier")
        ledger.admit("maker/clerk", Role.OPERATOR)
        clerk = ledger.client("maker/clerk")
        clerk.twins.create("pack", set={"size": 1})
        assert clerk.twins.get("pack").properties[0].origin.authors == ("maker/clerk",)
        with pytest.raises(LedgerError) as refusal:
            clerk.approvals.ask(operations.create_twin("crate"), reason="new")
        assert refusal.value.code is Code.PROTOCOL_TOO_OLD
    with pytest.raises(LedgerError, match="not running"):
        ledger.client()


@pytest.mark.full
def test_the_command_line_reads_and_writes_a_year_later():
    with TestLedger() as ledger:
        ledger.advance(days=365)
        options = ("--profile", ledger.profile_file("maintenance"))
        for words in (("create", "pump", "flow=12.5"), ("get", "pump")):
            command = [sys.executable, "-m", "twinledger.cli", "twin", *words, *options]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            assert (done.returncode, done.stderr) == (0, "")
        assert "12.5" in done.stdout
        assert ledger.client().twins.get("pump").owner == "maintenance"


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"members": []}, "at least one member"),
        ({"members": "maker"}, "members"),
        ({"members": ["a", "a"]}, "named twice"),
        ({"members": ["../a"]}, "is not 1 to 62"),
        ({"protocol": 4}, "protocol is 1 or 2 or 3, not 4"),
    ],
)
def test_bad_arguments_are_refused_before_anything_starts(arguments, text):
    with pytest.raises(LedgerError, match=text):
        TestLedger(**arguments)


def test_a_ledger_leaves_no_thread_file_or_socket_behind(tmp_path, monkeypatch):
    def use() -> tuple[set[threading.Thread], int]:
        with pytest.raises(ZeroDivisionError), TestLedger(protocol=1) as ledger:  # noqa: PT012
            created = ledger.client().twins.create("pump")
            ledger.client().twins.update("pump", set={"flow": 1})
            left_open = ledger.client().watch("pump", after=created.cursor)
            assert next(left_open).version == 2
            raise ZeroDivisionError
        gc.collect()
        threads = {each for each in threading.enumerate() if "_poll_wrapper" not in each.name}
        return threads, psutil.Process().num_fds()

    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    others, (threads, files) = set(TEST_LEDGERS), use()  # gRPC keeps what its first use opens
    later_threads, later_files = use()
    assert later_threads <= threads
    assert later_files <= files
    assert (list(tmp_path.iterdir()), set(TEST_LEDGERS)) == ([], others)
