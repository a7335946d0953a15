"""Content that only one member holds comes back from a backup, without what was erased since."""

import shutil
from collections.abc import Callable
from pathlib import Path

from tests.support.cli.user import User, printed, until
from tests.support.nodes.single_node import free_address
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.server.configuration import load
from twinledger.server.maintenance.content_backup import back_up_content

UP = "the node is up"


def keys_in(folder: Path) -> int:
    return len([*folder.glob("content-keys/*/??/*/*.key")])


def files_in(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def signed_recovery(user: User, devnet: Path, source: Path) -> tuple[object, ...]:
    """Makes the folder `new` and the profile `recovered`; returns the command that applies it."""
    recover, data = ("consortium", "recover"), ("--data", source)
    key = ("--key", devnet / "keys/utility.admin.key")
    node = ("--member", "utility", "--node", "utility-2")
    addresses = ("--peer-address", free_address(), "--client-address", free_address())
    user.type("consortium", "join", "init", "new", *node, *addresses, *key)
    user.type(*recover, "statement", *data, *key, "--out", "stated")
    parts = ("--statement", "stated", "--join", "new/join.json")
    user.type(*recover, "draft", "recovery", *data, *parts)
    user.type(*recover, "sign", "recovery", *key)
    user.type(*recover, "profile", "recovery", "--out", "recovered", *key)
    return (*recover, "apply", "recovery", "--genesis", devnet / "genesis.json")


def assert_nothing_is_restored_without_data(user: User, node: Path, saved: str) -> None:
    (node / "data").rename("lost")
    before, restore = files_in(node), printed(Step.RESTORE_CONTENT, saved)
    assert "consortium replace-node utility-1" in user.fail("DATA_MISSING", *restore)
    user.fail("DATA_MISSING", *restore, "--id", "utility-1", "--dir", "elsewhere")
    assert files_in(node) == before
    Path("lost").rename(node / "data")


def test_a_lost_disk_is_restored_and_the_erasures_since_are_repeated(
    user: User, start_devnet: Callable[..., Path]
):
    devnet = start_devnet(1)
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
    assert_nothing_is_restored_without_data(user, node, saved)
    user.follow(Step.RESTORE_CONTENT, saved)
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
    access = ("--devnet", devnet)
    user.type("twin", "create", "pump-7", *access)
    user.type("twin", "set", "pump-7", "price=4217", "--for", "member:utility", *access)
    user.type("twin", "get", "pump-7", *access)  # it waits for the certificate
    user.type("node", "backup", "--node", "utility-1", "saved", *access)
    user.type("devnet", "down", "--dir", devnet)
    shutil.rmtree(devnet / "nodes/utility-1")

    apply = (*signed_recovery(user, devnet, Path("saved")), "--data", "saved", "--dir")

    user.fail("add --content saved", *apply, "new")
    User().fail("KEY_LOCKED", *apply, "new", "--content", "saved")
    shutil.copytree("new", "bare")
    user.type(*apply, "bare", "--no-content")
    assert keys_in(Path("bare")) == 0
    user.type("node", "restore", "saved", "--content", "bare/node.toml")
    assert keys_in(Path("bare")) == 1

    applied = user.type(*apply, "new", "--content", "saved")
    with user.follow_until(Step.RUN_NODE, applied, UP):
        read = ("twin", "get", "pump-7", "--profile", "recovered")
        until(lambda: "4217" in user.attempt(*read).output, "the restored value")


def test_the_content_of_another_members_backup_is_refused(start_devnet: Callable[..., Path]):
    devnet, user = start_devnet(1), User(TWINLEDGER_PASSPHRASE="open sesame")
    old, access = devnet / "nodes/utility-1", ("--devnet", devnet)
    user.type("twin", "create", "pump-7", *access)
    user.type("twin", "set", "pump-7", "price=4217", "--for", "member:utility", *access)
    user.type("twin", "get", "pump-7", *access)  # it waits for the certificate
    user.type("node", "backup", "--node", "utility-1", "saved", "--no-content", *access)
    user.type("devnet", "down", "--dir", devnet)
    makers = old / "maker.toml"
    makers.write_text((old / "node.toml").read_text().replace('"utility-1"', '"maker-1"'))
    back_up_content(load(makers), Path("saved"), b"open sesame")
    apply = (*signed_recovery(user, devnet, Path("saved")), "--data", "saved", "--dir", "new")
    before, cause = files_in(Path("new")), "content of maker, not that of utility"

    user.fail(cause, *apply, "--content", "saved")
    assert files_in(Path("new")) == before
    user.fail(cause, "node", "restore", "saved", "--content", old / "node.toml")
    user.fail(cause, "node", "backup", old / "data", "saved", "--content", old / "node.toml")


def test_a_recovery_takes_content_from_both_a_backup_and_the_survivor(
    start_devnet: Callable[..., Path],
):
    devnet, user = start_devnet(1), User(TWINLEDGER_PASSPHRASE="open sesame")
    old, access = devnet / "nodes/utility-1", ("--devnet", devnet)
    user.type("twin", "create", "pump-7", *access)
    user.type("twin", "set", "pump-7", "price=4217", "--for", "member:utility", *access)
    user.type("node", "backup", "--node", "utility-1", "saved", *access)
    (saved_key,) = old.glob("content-keys/*/??/*/*.key")
    user.type("twin", "set", "pump-7", "later=9731", "--for", "member:utility", *access)
    user.type("twin", "get", "pump-7", *access)  # it waits for the certificate
    user.type("devnet", "down", "--dir", devnet)
    saved_key.unlink()  # so each source has a value that the other lacks

    apply = (*signed_recovery(user, devnet, old / "data"), "--data", old / "data")
    applied = user.type(*apply, "--dir", "new", "--content", "saved")
    assert "Copied 1 item " in applied
    assert "Restored 1 item " in applied
    with user.follow_until(Step.RUN_NODE, applied, UP):
        read = ("twin", "get", "pump-7", "--profile", "recovered")
        until(lambda: "4217" in user.attempt(*read).output, "the restored value")
        assert "9731" in user.type(*read)


def test_a_recovery_from_a_survivor_copies_its_content_or_is_refused(
    user: User, start_devnet: Callable[..., Path]
):
    devnet = start_devnet(1)
    old, access = devnet / "nodes/utility-1", ("--devnet", devnet)
    user.type("twin", "create", "pump-7", *access)
    user.type("twin", "set", "pump-7", "price=4217", "--for", "member:utility", *access)
    user.type("twin", "record", "pump-7", "pulse", "7319", "--for", "member:utility", *access)
    user.type("twin", "get", "pump-7", *access)  # it waits for the certificate
    user.type("devnet", "down", "--dir", devnet)
    apply = (*signed_recovery(user, devnet, old / "data"), "--dir")
    shutil.copytree(old / "data", "alone/data")
    foreign = old / "foreign.toml"
    foreign.write_text((old / "node.toml").read_text().replace('"utility-1"', '"maker-1"'))
    for folder in ("named", "moved", "bare", "by-folder", "advised"):
        shutil.copytree("new", folder)
    before = files_in(old), files_in(Path("new"))

    assert "--no-content" in user.fail("without --data, nothing shows", *apply, "new")
    user.fail("which the fresh node would lack", *apply, "new", "--data", "alone/data")
    user.fail("no node of utility", *apply, "new", "--content", foreign)
    user.fail("not both", *apply, "new", "--content", old / "node.toml", "--no-content")
    refusal = user.fail("is no backup", *apply, "new", "--content", old / "content")
    assert f"--content {old / 'node.toml'}" in refusal
    refusal = user.fail("the node.toml of your", *apply, "new", "--content", "alone")
    assert "--no-content" not in refusal
    assert files_in(Path("new")) == before[1]

    assert "Copied 2 items" in user.type(*apply, "by-folder", "--content", old)
    advised = ("--data", old / "data", "--content", old / "node.toml")
    assert "Copied 2 items" in user.type(*apply, "advised", *advised)
    user.type(*apply, "named", "--data", "alone/data", "--content", old / "node.toml")
    user.type(*apply, "bare", "--data", old / "data", "--no-content")
    for folder in ("content", "content-keys"):
        shutil.copytree(old / folder, Path("moved", folder))
    user.type(*apply, "moved")
    assert [keys_in(Path(folder)) for folder in ("named", "bare", "moved")] == [1, 0, 1]
    user.fail("has no private content", *apply, "new", "--content", "bare/node.toml")

    applied = user.type(*apply, "new", "--data", old / "data")
    assert "Copied 2 items" in applied
    assert files_in(old) == before[0]
    with user.follow_until(Step.RUN_NODE, applied, UP):
        read = ("twin", "get", "pump-7", "--profile", "recovered")
        until(lambda: "4217" in user.attempt(*read).output, "the copied value")
        assert "7319" in user.type("twin", "samples", "pump-7", "pulse", "--profile", "recovered")
