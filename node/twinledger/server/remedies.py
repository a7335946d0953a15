"""The commands that bring back a node that cannot start, with that node's names filled in."""

from pathlib import Path
from typing import Final

from twinledger.core.ledger import names
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.configuration import Configuration
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.system.credentials.node_keys import transport_files
from twinledger.system.files import paths
from twinledger.system.files.signed_files import load_join

ADMIN_PROFILE: Final = "admin.toml"
"""The last file that `node setup` writes into a node's folder."""

_REPLACING: Final = (
    "To replace it, run these commands. Most of the nodes must be up;"
    " if they are lost too, see docs/operations/quorum-loss.md."
)
_RESTORING: Final = (
    "Before the new node starts, give it the old node's private content: move the folders content"
    " and content-keys, or restore them from a backup (docs/operations/backup.md#back-up-content)."
)


def commands_to_mend(
    code: str,
    node_id: str,
    *,
    needs_replacement: bool,
    keys: Path,
    genesis: Path,
    devnet: Path | None = None,
) -> str:
    """Returns the lines that follow the advice for a node's failure; most failures have none.

    Args:
        code: The failure's code.
        node_id: The node that failed.
        needs_replacement: Whether the failure says so itself; the code of damaged data does not.
        keys: Its key folder.
        genesis: Its genesis file.
        devnet: The devnet that it belongs to, which then starts its replacement.
    """
    if code == Code.KEY_MISSING and paths.exists(transport_files(keys)[0]):
        return f"\nTo give it new keys: {Step.ROTATE_SIGNING_KEYS}"
    if needs_replacement or code in (Code.DATA_MISSING, Code.KEY_MISSING, Code.DIVERGED):
        steps = _replacement(node_id, genesis, devnet)
        lines = [f"  {number}. {step}" for number, step in enumerate(steps, 1)]
        return "\n".join(["", _REPLACING, *lines, _RESTORING])
    return ""


def require_data(settings: Configuration) -> None:
    """Raises DATA_MISSING, with the commands that replace the node, if it has no data folder."""
    node, keys = settings.node, settings.keys.folder
    try:
        DataFolder.require_data(node.data_dir)
    except LedgerError as missing:
        commands = commands_to_mend(
            missing.code, node.id, needs_replacement=True, keys=keys, genesis=node.genesis
        )
        advice = missing.next_step + commands
        raise LedgerError(missing.code, missing.detail, next_step=advice) from None


def _replacement(old: str, genesis: Path, devnet: Path | None) -> list[str]:
    member = names.owner_of(old)
    suffix = old.rpartition("-")[2]
    new = f"{member}-{int(suffix) + 1}" if suffix.isdecimal() else f"{old}2"
    folder = devnet / "nodes" / new if devnet else Path(new)
    join, peers, config = (folder / name for name in ("join.json", "peers.toml", "node.toml"))
    steps = [
        Step.MAKE_REPLACEMENT.inline(new_folder=folder, member=member, new_node=new),
        Step.REPLACE_NODE.inline(old_node=old, join_file=join),
        Step.INIT_JOINING_NODE.inline(
            node_id=new, genesis_file=genesis, folder=folder, join_file=join
        ),
    ]
    if devnet:
        return [*steps, Step.ADD_TO_DEVNET.inline(node_folder=folder, devnet=devnet)]
    return [
        *steps,
        Step.WRITE_PEERS.inline(peers_file=peers),
        Step.RUN_JOINING_NODE.inline(node_toml=config, peers_file=peers),
    ]


def commands_to_initialise(config: Path) -> str:
    """Returns the lines that lead to `node setup`, if only `join init` has written the folder.

    A node that ever ran must not get an empty data folder: it has forgotten what it signed.
    """
    folder = config.parent
    join = config.with_name("join.json")
    try:
        if any(map(paths.exists, (config, folder / "data", folder / ADMIN_PROFILE))):
            return ""
        load_join(join)
    except LedgerError, OSError:
        return ""  # no folder of `join init`: the path is simply wrong
    founding = Step.SET_UP_NODE.inline(folder=folder)
    joining = Step.SET_UP_NEWCOMER.inline(folder=folder)
    return (
        "\nIf this node never ran, make its settings first."
        f"\n  If the genesis file names it: {founding}"
        f"\n  If it joins later: {joining}"
    )
