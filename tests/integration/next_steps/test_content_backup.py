"""Content that only one member holds comes back from a backup, without what was erased since."""

import shutil
from collections.abc import Callable
from pathlib import Path

from tests.support.cli.user import User, until
from tests.support.nodes.single_node import free_address
from twinledger.ledger.catalogue.steps import Step

UP = "the node is up"


def keys_in(folder: Path) -> int:
    return len([*folder.glob("content-keys/*/??/*/*.key")])


def test_a_lost_disk_is_restored_and_the_erasures_since_are_repeated(
    user: User, start_devnet: Callable[..., Path]
):
    devnet = start_devnet(1, "--protocol", "3")
    node, access, at = devnet / "nodes/utility-1", ("--devnet", devnet), ("--dir", devnet)
    config, own = node / "node.toml", ("--for", "member:utility", *access)
    backup = ("node", "backup", "--node", "utility-1", "saved", *access)
    for twin in ("kept", "gone"):
        user.type("twin", "create", twin, *access)
        user.type("twin", "set", twin, "price=4217", *own)
        user.type("twin", "record", twin, "pulse", "7319", *own)
    remote = (*backup[:5], "--profile", devnet / "profile.toml")
    remote += ("--key", devnet / "keys/utility.admin.key")
    assert "TWINLEDGER_PASSPHRASE" in user.fail("--no-content", *backup)
    user = User(TWINLEDGER_PASSPHRASE="open sesame")
    assert "BACKUP_LACKS_CONTENT" in user.fail("--no-content", *remote)
    assert not Path("saved").exists()
    user.type(*remote, "--no-content")
    user.fail("has no private content", "node", "restore", "saved", "--content", config)
    saved = user.type(*backup)
    keys = [path.read_bytes() for path in node.glob("content-keys/**/*.key")]
    copies = [path.read_bytes() for path in Path("saved/private/content-keys").rglob("*.key")]
    assert len(keys) == len(copies) == 4
    assert not any(key in copy for key in keys for copy in copies)
    user.type("twin", "erase", "gone", "--all", "--yes", *access)
    user.fail("would not be updated", *remote)
    assert "was not updated" in user.type(*backup, "--no-content")
    user.fail("DATA_IN_USE", "node", "restore", "saved", "--content", config)

    user.type("devnet", "down", *at)
    for folder in ("content", "content-keys"):
        shutil.rmtree(node / folder)
    user.fail("may be the only copy", "node", "backup", node / "data", "saved")
    user.fail("BACKUP_LACKS_CONTENT", "node", "backup", node / "data", "another")
    mistaken = User(TWINLEDGER_PASSPHRASE="open barley")
    mistaken.fail("wrong passphrase", "node", "restore", "saved", "--content", config)
    Path("saved/private/key").rename("key")
    user.fail("is missing", "node", "restore", "saved", "--content", config)
    Path("key").rename("saved/private/key")
    (node / "data").rename("lost")
    assert "it cannot start again: replace it" in user.follow(Step.RESTORE_CONTENT, saved)
    Path("lost").rename(node / "data")
    user.fail("should have been destroyed", "node", "audit", node / "data")

    shutil.rmtree(node / "data/chain")  # like a new node, it goes through all earlier states
    user.type("devnet", "up", "--detach", *at)
    assert "4217" in user.type("twin", "get", "kept", *access)
    assert "7319" in user.type("twin", "samples", "kept", "pulse", *access)
    user.fail("SERIES_ERASED", "twin", "samples", "gone", "pulse", *access)
    user.type("content", "status", "gone", "--wait", *access)
    until(lambda: keys_in(node) == 1, "the erasure")
    user.type(*remote, "--content", config)
    assert len([*Path("saved/private/content-keys").glob("??/*/*.key")]) == 1
    user.type("devnet", "down", *at)
    assert "seals that were checked: 2" in user.type("node", "audit", node / "data")


def test_a_recovery_from_a_backup_brings_its_content_back_or_is_refused(
    start_devnet: Callable[..., Path],
):
    devnet, user = start_devnet(1), User(TWINLEDGER_PASSPHRASE="open sesame")
    access, key = ("--devnet", devnet), ("--key", devnet / "keys/utility.admin.key")
    user.type("twin", "create", "pump-7", *access)
    user.type("twin", "set", "pump-7", "price=4217", "--for", "member:utility", *access)
    user.type("twin", "get", "pump-7", *access)  # it waits for the certificate
    user.type("node", "backup", "--node", "utility-1", "saved", *access)
    user.type("devnet", "down", "--dir", devnet)
    shutil.rmtree(devnet / "nodes/utility-1")

    recover, data = ("consortium", "recover"), ("--data", "saved")
    node = ("--member", "utility", "--node", "utility-2")
    addresses = ("--peer-address", free_address(), "--client-address", free_address())
    user.type("consortium", "join", "init", "new", *node, *addresses, *key)
    user.type(*recover, "statement", *data, *key, "--out", "stated")
    parts = ("--statement", "stated", "--join", "new/join.json")
    user.type(*recover, "draft", "recovery", *data, *parts)
    user.type(*recover, "sign", "recovery", *key)
    user.type(*recover, "profile", "recovery", "--out", "recovered", *key)
    apply = (*recover, "apply", "recovery", "--genesis", "saved/genesis.json", *data, "--dir")

    user.fail("add --content saved", *apply, "new")
    User().fail("KEY_LOCKED", *apply, "new", "--content", "saved")
    shutil.copytree("new", "bare")
    warning = user.type(*apply, "bare", "--no-content")
    assert keys_in(Path("bare")) == 0
    user.follow(Step.RESTORE_CONTENT, warning, backup="saved")
    assert keys_in(Path("bare")) == 1

    applied = user.type(*apply, "new", "--content", "saved")
    with user.follow_until(Step.RUN_NODE, applied, UP):
        read = ("twin", "get", "pump-7", "--profile", "recovered")
        until(lambda: "4217" in user.attempt(*read).output, "the restored value")
