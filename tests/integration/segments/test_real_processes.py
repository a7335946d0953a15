"""Private series with four nodes and two mirrors, which seal, erase and are killed."""

import asyncio
import random
import subprocess
import sys
import time
from contextlib import ExitStack, suppress

import psutil
import pyarrow.parquet
import pytest

from scripts.benchmark.plant.consortium import MEMBERS, OWNER, READER, Consortium
from tests.integration.segments import gateway
from tests.integration.segments.plain_list import UNWARNED, History
from tests.support.cli.user import until
from tests.support.lengths import endurance
from tests.support.reference.second_implementation import encode
from tests.support.reference.second_segments import read_leaves
from tests.support.storage.disks import on_disk
from twinledger.client import connect_sync
from twinledger.mirror.lake.messages import SealRequest
from twinledger.server.configuration import load
from twinledger.server.storage.content.segment_files import Copy, DayId

pytestmark = [pytest.mark.full, pytest.mark.timeout(900), UNWARNED]


@pytest.fixture
def site(tmp_path):
    running = Consortium.running(tmp_path, gateway.TWINS)
    with asyncio.Runner() as runner, ExitStack() as stack:
        site = runner.run(running.__aenter__())
        stack.callback(lambda: runner.run(running.__aexit__(None, None, None)))
        layout = site.devnet.layout
        site.admins = {each: layout.identity(f"{each}/admin") for each in MEMBERS}
        site.clients = {
            member: stack.enter_context(
                connect_sync(profile=layout.profile, identity=admin, timeout_seconds=120)
            )
            for member, admin in site.admins.items()
        }
        yield site


def mirrored(site, member, twin, series):
    page = site.ask_mirror(member, f"/twins/{twin}/samples/{series}?limit=10000")
    return page and sorted(each["value"] for each in page["items"])


def test_nodes_and_mirrors_answer_as_a_plain_list_before_and_after_sealing(site):
    clients = {each: site.clients[each] for each in site.mirrors}
    histories = [History(clients, site.admins, seed) for seed in range(endurance(full=4, soak=40))]

    def check(history, member):
        history.check(member)
        expected = history.expected(member)
        values = expected and sorted(value for _, value in expected)
        until(lambda: mirrored(site, member, history.twin, "flow") == values, f"{member}: {values}")

    for _ in range(3):
        for history in histories * 8:
            history.step()
        for sealer in clients:
            for history in histories:
                check(history, OWNER)
                check(history, READER)
            asyncio.run(site.mirror_command(sealer, "seal"))
    for member in clients:
        lake = asyncio.run(site.mirror_command(member, "status"))["private_samples"]
        assert lake["disputed_days"] == lake["refused_segments"] == 0


def decoded(site, member):
    """Returns all files of a member's stopped node and mirror, also decrypted and unpacked."""
    folder = site.node_folder(member)
    store = load(folder / "node.toml").segment_store(site.devnet.layout.chain_id, member)
    parts = [on_disk(folder)]
    for key in store.keys_folder.rglob("*.key"):
        day, (name, number) = DayId(key.parts[-3], int(key.parts[-2])), key.stem.rsplit("-", 1)
        copy = Copy.load(day, store._files(day, name, int(number)), 0)
        if copy and copy.path.exists():
            parts += [encode(body) for _, body in read_leaves(copy.read(0, copy.label.size))]
    if mirror := site.mirrors.get(member):
        tables = map(pyarrow.parquet.read_table, mirror.folder.rglob("*.parquet"))
        parts += [on_disk(mirror.folder), *(str(each.to_pydict()).encode() for each in tables)]
    return b"".join(parts)


def kill_one(site, chance):
    member, victim = chance.choice([OWNER, READER]), chance.choice(["node", "mirror", "child"])
    print(f"killing the {victim} of {member}")
    if victim == "node":
        asyncio.run(site.devnet.kill(f"{member}-1"))
        asyncio.run(site.devnet.restart(f"{member}-1"))
        return
    for pid in site.mirror_pids(member)[victim == "child" :]:
        with suppress(psutil.NoSuchProcess):
            psutil.Process(pid).kill()
    if victim == "mirror":
        until(lambda: not site.mirrors[member].find(), "the mirror's end")
        site.mirrors[member].start(site.devnet.layout)
        site.mirrors[member].wait(120)


def test_random_kills_while_sealing_and_erasing_lose_double_and_leak_nothing(site, tmp_path):
    seed = random.SystemRandom().randrange(2**32)
    print(f"seed {seed}")
    chance, owner, kills = random.Random(seed), site.clients[OWNER], endurance(full=15, soak=60)
    (tmp_path / "gateway").mkdir()
    command = [sys.executable, gateway.__file__, site.devnet.layout.path, tmp_path / "gateway/box"]
    subprocess.run([*command, "1"], check=True)
    for kill in range(kills):
        with subprocess.Popen([*command, "100"], stdout=subprocess.PIPE) as writer:
            assert writer.stdout.readline()
            SealRequest(owner.linearize(), False).save(site.mirrors[OWNER].folder)
            if kill == kills // 3:
                owner.content.unshare("unshared", "state", [f"member:{READER}"])
            if kill == 2 * kills // 3:
                owner.content.erase("erased", everything=True)
            # The moments are random on purpose; nothing below depends on them.
            time.sleep(chance.uniform(0, 1.5))
            kill_one(site, chance)
            time.sleep(chance.uniform(0, 1))
            writer.kill()
    count = int(subprocess.check_output([*command, "1"])) + 1
    asyncio.run(site.mirror_command(OWNER, "seal"))

    def check(member, twin):
        expected = [gateway.value_of(twin, number) for number in range(count)]
        site.clients[member].linearize()
        assert site.clients[member].twins.samples(twin, "state").values == expected
        until(lambda: mirrored(site, member, twin, "state") == sorted(expected), "all samples")
        assert not asyncio.run(site.mirror_command(member, "status"))["private_samples"][
            "disputed_days"
        ]

    for member, twin in ((OWNER, "kept"), (READER, "kept"), (OWNER, "unshared")):
        check(member, twin)
    for twin in ("unshared", "erased"):
        assert all(each.settled for each in owner.content.holders(twin, wait=True))
    site.devnet.down()
    for member in MEMBERS:
        kept = decoded(site, member)
        twins = [each for each in gateway.TWINS if f"secret-{each}".encode() in kept]
        assert twins == {OWNER: ["kept", "unshared"], READER: ["kept"]}.get(member, [])
    assert b"secret-erased" not in on_disk(tmp_path / "gateway")
