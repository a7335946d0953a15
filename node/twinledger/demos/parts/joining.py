"""A company joins the running consortium, by the commands of docs/operations/join.md."""

from twinledger.demos.stage import Stage, until
from twinledger.devnet.creation import HOST, free_ports
from twinledger.devnet.updating import refresh_profile


async def join(stage: Stage, member: str, *, voter: str) -> None:
    """Has the first member propose a newcomer and `voter` approve; returns once its node votes."""
    layout = stage.devnet.layout
    node = f"{member}-1"
    request = f"{member}/join.json"
    peer, client = (f"{HOST}:{port}" for port in free_ports(2))
    await stage.run(
        *("consortium", "join", "init", member, "--member", member, "--node", node),
        *("--peer-address", peer, "--client-address", client),
        offline=True,
    )
    await stage.run("consortium", "propose", "admit", request)
    await stage.run("consortium", "vote", 1, "--approve", "--as", f"{voter}/admin")
    await stage.run("consortium", "profile", "--out", "fresh.toml")
    await stage.run(
        *("node", "init", "--id", node, "--genesis", layout.genesis),
        *("--dir", member, "--join", request),
        offline=True,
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

    async def votes() -> bool:
        consortium = (await ledger.consortium()).consortium
        return any(entry.node_id == node and entry.voter for _, entry in consortium.nodes)

    await until(votes, f"{node} does not vote; see {member}.log")
    await refresh_profile(stage.devnet.layout)
