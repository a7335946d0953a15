"""A new consortium has a daily allowance without a vote, and a vote replaces it."""

from dataclasses import replace

import pytest

from tests.support.cli.commands import answer
from tests.support.cli.user import User
from tests.support.nodes.accounts import WITHIN_S
from tests.support.nodes.devnets import new_devnet, running_devnet
from twinledger.client import LedgerError, Rejected, connect_sync
from twinledger.client import operations as op
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.server.configuration import load


def test_a_devnet_and_a_founders_node_begin_with_16_gib(tmp_path, monkeypatch):
    with new_devnet(tmp_path / "D", 1) as devnet:
        assert load(devnet.process(devnet.layout.nodes[0]).config).allowance.default_mib == 16_384
    monkeypatch.chdir(tmp_path)
    user, names = User(), ("--member", "a", "--node", "a-1")
    addresses = ("--peer-address", "127.0.0.1:7201", "--client-address", "127.0.0.1:7101")
    user.type("consortium", "join", "init", "node", *names, *addresses)
    draft = ("draft.json", "node/join.json", "--name", "new", "--key", "node/a.admin.key")
    user.type("genesis", "create", *draft)
    user.type("node", "setup", "node", "draft.json")
    assert load(tmp_path / "node" / "node.toml").allowance.default_mib == 16_384


@pytest.mark.slow
def test_every_node_refuses_a_member_that_has_used_it_until_the_members_vote_for_more(tmp_path):
    settings = {"allowance": {"default_mib": 1}}
    with running_devnet(tmp_path / "D", members=["a", "b"], settings=settings) as devnet:
        layout, user, at = devnet.layout, User(), ("--devnet", devnet.layout.path)

        def client(node: str):
            access = {
                "profile": replace(layout.profile, trust=("b",)),
                "identity": layout.identity(),
            }
            return connect_sync(node, **access, discover=False, timeout_seconds=WITHIN_S)

        def waste_3_mib(ledger) -> None:
            """Sends more than a midnight could forgive, unless it is refused."""
            for _ in range(15):
                with pytest.raises(Rejected):
                    ledger.submit(op.update_twin("pump", set={"a": "x" * 210_000}))

        user.type("twin", "create", "pump", *at, "--as", "b/admin")
        for node in ("a-1", "b-1"):
            with client(node) as ledger:
                ledger.linearize()
                with pytest.raises(LedgerError, match="ALLOWANCE_USED") as refusal:
                    waste_3_mib(ledger)
        user.type("twin", "set", "pump", "flow=1", *at, "--as", "b/admin")
        used, other = answer("consortium", "allowances", *at)["members"]
        assert (used["daily_bytes"], used["default_of"]) == (1 << 20, "a-1")
        assert other["used_bytes"] < 10_000
        assert "the default of a-1" in user.type("consortium", "allowances", *at)

        advice = refusal.value.next_step.replace("--profile PROFILE", f"--devnet {layout.path}")
        user.follow(Step.PROPOSE_ALLOWANCE, advice, size="1GiB")
        user.type("consortium", "vote", 1, "--approve", *at, "--as", "b/admin")
        user.type("twin", "create", "valve", *at)
        voted, _ = answer("consortium", "allowances", *at)["members"]
        assert (voted["daily_bytes"], voted["default_of"]) == (1 << 30, None)
