"""A ledger with every record kind of protocol 2 is backed up, audited, restored and recovered."""

import time
from pathlib import Path

import pytest

from tests.support.cli.commands import answer
from tests.support.execution.new_kinds import HOUR_US, leaving_every_new_kind
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.joining import make_join
from twinledger.client import connect_sync
from twinledger.devnet.process import NodeProcess
from twinledger.system.warning import redirected


@pytest.mark.full
def test_a_recovered_ledger_has_its_corrections_and_goes_on_under_protocol_2(tmp_path: Path):
    backup, keys = tmp_path / "backup", tmp_path / "D" / "keys"
    with running_devnet(tmp_path / "D") as devnet:
        with connect_sync(
            profile=devnet.layout.profile, identity=devnet.layout.identity()
        ) as ledger:
            for operation in leaving_every_new_kind():
                with redirected(lambda _: None):  # a migration under a rule with terms warns
                    ledger.submit(operation, certified=True)
        answer("node", "backup", "--node", "utility-1", "--devnet", tmp_path / "D", backup)
    answer("node", "restore", backup, "--id", "utility-9", "--dir", tmp_path / "restored")
    for folder in (tmp_path / "D/nodes/utility-1/data", tmp_path / "restored"):
        assert answer("node", "audit", folder)["findings"] == []

    recover, data = ("consortium", "recover"), ("--data", backup)
    file, statement, profile = (tmp_path / name for name in ("recovery", "statement", "profile"))
    key, node = ("--key", keys / "utility.admin.key"), NodeProcess(tmp_path / "utility")
    answer(*recover, "statement", *data, *key, "--out", statement)
    join = make_join("utility", keys, tmp_path)
    answer(*recover, "draft", file, *data, "--statement", statement, "--join", join)
    answer(*recover, "sign", file, *key)
    answer(
        *recover, "apply", file, "--dir", node.folder, "--genesis", backup / "genesis.json", *data
    )
    answer(*recover, "profile", file, "--out", profile, *key)
    node.start()
    try:
        access = ("--profile", profile, "--timeout", 120)
        answer("twin", "correct", "new", "soh", HOUR_US, 18, "--reason", "again", *access)
        period = ("--from", HOUR_US, "--to", HOUR_US + 3_600_000_000)
        (totals,) = answer("twin", "totals", "new", "soh", *period, *access)["totals"]
        assert (totals["sum"], totals["corrections"]) == (39, 2)
    finally:
        node.ask_to_stop()
        node.end(time.monotonic() + 60)
    assert answer("node", "audit", node.folder / "data")["findings"] == []
