"""New keys for every node and every member of a running consortium, while clients write."""

import asyncio
import shutil
import socket
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.support.certificates.strange_certificates import of_version_1, of_version_5
from tests.support.certificates.transport_keys import credential
from tests.support.cli.commands import answer
from tests.support.ledger.refusals import refused
from tests.support.nodes.accounts import WITHIN_S, same_head
from tests.support.nodes.devnets import new_devnet, until_executed
from tests.support.nodes.membership import of_operator
from twinledger.client import Code, Identity, Ledger, Role, connect
from twinledger.client import operations as op
from twinledger.client.operations import update_node
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout, NodeEntry, key_path
from twinledger.server.maintenance import key_rotation
from twinledger.server.maintenance.key_rotation import rotate_signing
from twinledger.system.credentials.key_files import passphrase_of_environment
from twinledger.system.credentials.node_keys import LOG, WITNESS
from twinledger.system.warning import redirected


@pytest.fixture(scope="module")
def all_nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Devnet]:
    with new_devnet(tmp_path_factory.mktemp("rotation") / "devnet", 4) as made:
        yield made


@pytest.fixture
def devnet(all_nodes: Devnet) -> Devnet:
    """The devnet with all nodes up, whatever an earlier test left."""
    asyncio.run(all_nodes.up())
    return all_nodes


async def twinledger(*arguments: str | Path) -> Any:
    """Runs a command without blocking this loop."""
    return await asyncio.to_thread(answer, *arguments)


async def new_keys_of_all_members(layout: Layout, ledger: Ledger) -> None:
    """Rotates the witness and log keys of every node, and the admin key of every member."""
    before = (await ledger.consortium()).consortium
    for node in layout.nodes:
        settings, connection = of_operator(layout, node)
        done = await asyncio.to_thread(
            rotate_signing, settings, connection, passphrase_of_environment, [WITNESS, LOG]
        )
        assert done.in_use is True
        made = Identity.generate(f"{node.member}/admin")
        await ledger.identities.rotate(
            made.name,
            made.public_key,
            author=layout.identity(made.name),
            key_proof=made.key_proof,
        )
        key_path(layout.path, made.name).unlink()
        made.save(key_path(layout.path, made.name))
    after = (await ledger.consortium()).consortium
    for old_member, new_member in zip(before.members, after.members, strict=True):
        for was, now in zip(old_member.nodes, new_member.nodes, strict=True):
            assert was.witness_key != now.witness_key
            assert was.log_key != now.log_key


async def rotate(layout: Layout, node: NodeEntry, *more: str) -> Any:
    config = layout.node_folder(node) / "node.toml"
    return await twinledger(
        "node", "rotate-key", "--config", config, "--devnet", layout.path, *more
    )


class Writing:
    """Writes without a pause; a call that fails ends it."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger, self._stop, self.written = ledger, asyncio.Event(), 0
        self._task = asyncio.create_task(self._write())

    async def _write(self) -> None:
        while not self._stop.is_set():
            await self._ledger.submit(op.update_twin("busy", [op.increment_property("count", 1)]))
            self.written += 1

    async def end(self) -> int:
        self._stop.set()
        await self._task
        return self.written


def test_every_node_and_member_gets_new_keys_under_load_without_a_failed_call(devnet):
    asyncio.run(rotate_all_under_load(devnet.layout))


async def rotate_all_under_load(layout: Layout) -> None:
    presented: set[object] = set()
    first = layout.profile
    writer = Identity.generate("utility/writer")
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        await ledger.identities.admit(writer.name, writer.public_key, Role.OPERATOR)
        await ledger.submit(op.create_twin("busy"))
    async with connect(profile=layout.profile, identity=writer) as ledger:
        writing = Writing(ledger)
        await new_keys_of_all_members(layout, ledger)
        # Twice: the second change is what drops the first certificates.
        for _ in range(2):
            for node in layout.nodes:
                settings, connection = of_operator(layout, node)
                done = await asyncio.to_thread(
                    key_rotation.rotate,
                    settings,
                    connection,
                    passphrase_of_environment,
                    valid_days=730,
                    drop_old=False,
                )
                assert done.presented is True
                presented.add(done.certificate)
        written = await writing.end()
        # All members cosign with keys that none of them had before.
        await ledger.submit(op.create_twin("certified"), certified=True, timeout_seconds=WITHIN_S)
        twin = await ledger.twins.get("busy")
        assert [p.value for p in twin.properties] == [written]
        assert written > 0
    assert len(presented) == 8
    await same_head(layout)
    # A client's original profile is no longer valid; the devnet's own profile was updated.
    with refused(Code.CERTIFICATE_MISMATCH):
        async with connect(profile=first, timeout_seconds=WITHIN_S):
            pytest.fail("it connected")
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        await ledger.linearize()
        assert (await ledger.twins.get("busy")).version == written + 1


def test_a_node_that_was_away_while_all_others_changed_comes_back_with_a_fresh_profile(devnet):
    asyncio.run(come_back(devnet, devnet.layout))


async def come_back(devnet: Devnet, layout: Layout) -> None:
    away = layout.nodes[3]
    process = devnet.process(away)
    process.kill()
    for node in layout.nodes[:3]:
        await rotate(layout, node, "--drop-old")
    log_offset = process.log.stat().st_size
    process.start()
    await until_its_log_says(layout, away, "CERTIFICATE_MISMATCH", after=log_offset)
    process.kill()
    config = layout.node_folder(away) / "node.toml"
    command = (sys.executable, "-m", "twinledger.cli", "node", "run", "--config", str(config))
    fresh = ("--peers", str(layout.path / "profile.toml"))
    nowhere = asyncio.subprocess.DEVNULL
    returned = await asyncio.create_subprocess_exec(*command, *fresh, stderr=nowhere)
    try:
        await until_executed(layout, away.client_address, layout.profile.height)
    finally:
        returned.terminate()
        await returned.wait()
    # It has caught up by now, and no longer needs the file.
    process.start()
    await same_head(layout)


async def until_its_log_says(layout: Layout, node: NodeEntry, text: str, after: int = 0) -> None:
    log, deadline = layout.node_folder(node) / "node.log", time.monotonic() + WITHIN_S
    while text.encode() not in log.read_bytes()[after:]:
        assert time.monotonic() < deadline, f"{node.name} never says {text}"
        await asyncio.sleep(0.1)


def test_one_command_changes_when_a_certificate_expires(devnet):
    asyncio.run(renew(devnet.layout))


async def renew(layout: Layout) -> None:
    node = layout.nodes[0]
    before = await certificates_of(layout, node)
    done = await rotate(layout, node, "--renew", "--valid-days", "7")
    after = await certificates_of(layout, node)
    assert after[done["certificate"]] < before[done["certificate"]]
    await until_its_log_says(layout, node, "is valid for 7 more days")


async def certificates_of(layout: Layout, node: NodeEntry) -> dict[str, int]:
    """Returns the certificates of a node's record, each with its expiry in Unix microseconds."""
    output = await twinledger("consortium", "show", "--devnet", layout.path)
    (member,) = (each for each in output["members"] if each["name"] == node.member)
    recorded = member["nodes"][0]["certificates"]
    return {each["fingerprint"]: each["valid_until_us"] for each in recorded}


def test_a_node_that_runs_on_a_copy_of_its_keys_is_not_cut_off_by_two_rotations(
    devnet: Devnet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    layout, node = devnet.layout, devnet.layout.nodes[-1]
    settings, connection = of_operator(layout, node)
    copy = shutil.copytree(settings.keys.folder, tmp_path / "keys")
    moved = settings.model_copy(update={"keys": settings.keys.model_copy(update={"folder": copy})})
    monkeypatch.setattr(key_rotation, "_PRESENTED_SECONDS", 0.0)
    rotate = partial(key_rotation.rotate, moved, connection, lambda _: b"", valid_days=700)
    assert rotate(drop_old=False).presented is False
    with refused(Code.BAD_REQUEST, "still shows its older certificate"):
        rotate(drop_old=False)
    with socket.socket() as silent:  # on another machine, nothing answers under [listen]
        silent.bind(("127.0.0.1", 0))
        listen = moved.listen.model_copy(update={"client": f"127.0.0.1:{silent.getsockname()[1]}"})
        afar = moved.model_copy(update={"listen": listen})
        with refused(Code.BAD_REQUEST, "--drop-old, which cuts the node off"):
            key_rotation.rotate(afar, connection, lambda _: b"", valid_days=700, drop_old=False)
    shutil.copytree(copy, settings.keys.folder, dirs_exist_ok=True)


def test_members_that_record_unusual_certificates_crash_no_other_node(devnet):
    asyncio.run(bear_strange_certificates(devnet, devnet.layout))


async def bear_strange_certificates(devnet: Devnet, layout: Layout) -> None:
    running = {node.name: devnet.process(node).pid for node in layout.nodes}
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        warnings: list[str] = []
        # One that no library reads, and one that only gRPC's cannot.
        for node, strange in zip(layout.nodes, (of_version_5, of_version_1), strict=False):
            der = strange(credential(node.name)).certificate
            old = [bytes.fromhex(each) for each in await certificates_of(layout, node)]
            dropped = old[0] if len(old) > 1 else None
            change = update_node(
                node.name, add_certificate=(der, time.time_ns() // 1000), remove_certificate=dropped
            )
            with redirected(warnings.append):
                await ledger.submit(change, authors=[layout.identity(f"{node.member}/admin")])
        assert f"the new certificate of {layout.nodes[0].name} is unusable" in warnings[0]
        await ledger.submit(op.create_twin("after-strange-certificates"))
        await same_head(layout)
        assert {node.name: devnet.process(node).pid for node in layout.nodes} == running
        for node in layout.nodes[2:]:
            await devnet.restart(node.name)
        await ledger.submit(op.create_twin("after-two-restarts"), certified=True)
    await same_head(layout)
