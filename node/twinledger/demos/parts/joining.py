"""A company joins the running consortium, by the commands of docs/operations/join.md."""

import asyncio

from twinledger.demos.stage import PATIENCE_SECONDS, Stage
from twinledger.devnet.creation import HOST, free_ports
from twinledger.devnet.updating import refresh_profile

_POLL_SECONDS = 0.1


async def join(stage: Stage, member: str, *, voter: str) -> None:
    """Has the first member propose a newcomer and `voter` approve; returns once its node votes."""
    layout, node = stage.devnet.layout, f"{member}-1"
    devnet, request = ("--devnet", layout.path), f"{member}/join.json"
    peer, client = (f"{HOST}:{port}" for port in free_ports(2))
    await stage.run(
        *("consortium", "join", "init", member, "--member", member, "--node", node),
        *("--peer-address", peer, "--client-address", client),
    )
    await stage.run("consortium", "propose", "admit", request, *devnet)
    await stage.run("consortium", "vote", 1, "--approve", *devnet, "--as", f"{voter}/admin")
    await stage.run("consortium", "profile", "fresh.toml", *devnet)
    await stage.run(
        *("node", "init", "--id", node, "--genesis", layout.genesis),
        *("--dir", member, "--join", request),
    )
    # From here on the devnet knows the node, and stops it with the others.
    stage.devnet, _ = stage.devnet.add(stage.folder / member)
    config = f"{member}/node.toml"
    stage.start(
        *("node", "run", "--config", config, "--peers", "fresh.toml"),
        log=f"{member}.log",
        keep=True,
    )
    ledger = await stage.connect(f"{voter}/admin")
    async with asyncio.timeout(PATIENCE_SECONDS):
        while True:
            consortium = (await ledger.consortium()).consortium
            if any(each.node_id == node and each.voter for _, each in consortium.nodes):
                break
            await asyncio.sleep(_POLL_SECONDS)
    await refresh_profile(stage.devnet.layout)
