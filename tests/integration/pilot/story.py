"""The whole pilot: one ledger goes through four releases while nodes crash and writers write."""

import asyncio
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.integration.pilot import release_1_0, release_1_1, release_1_2
from tests.integration.pilot.companies import MIRROR_OPTIONS, Pilot, Release
from tests.integration.pilot.crashes import Crashes
from tests.integration.pilot.joining import Join, write_from_go
from tests.integration.pilot.writers import ReleasedWriter, ThreadWriter
from tests.support.cli.pages import terminal_in
from tests.support.cli.user import WITHIN_S, until
from tests.support.clients.drivers import running_driver
from tests.support.mirror.browser import launched
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.mirror.receiving import Receiving
from tests.support.nodes.accounts import same_head
from tests.support.releases.connector import ReleasedConnector, publish
from tests.support.releases.programs import RELEASES, ROOT, program, unpack
from tests.support.servers.mosquitto import Broker, Device, Mosquitto
from twinledger.client import connect_sync
from twinledger.devnet.control import LEADER

SEED = 1


@dataclass
class Ending:
    """The running consortium after the story, with its writers stopped.

    Attributes:
        releases: Those of 1.0.0, 1.1.0, 1.2.0 and this checkout.
        acknowledged: The number of each writer's writes, by twin.
    """

    pilot: Pilot
    releases: list[Release]
    mirror: MirrorRun
    receiver: Receiving
    connector: ReleasedConnector
    join: Join
    acknowledged: dict[str, int]


def play(stack: ExitStack, scratch: Path) -> Ending:
    """Plays the story. All that it starts runs until the stack is closed."""
    with launched():
        pass  # without Chromium, skip before the story and not in its middle
    for name in ("pilot", *RELEASES):
        (scratch / name).mkdir()
    folder = scratch / "pilot"
    sources = [*(unpack(it, scratch / it) for it in RELEASES), ROOT]
    go = stack.enter_context(running_driver("go"))
    broker = stack.enter_context(Mosquitto(scratch / "broker"))
    terminal = stack.enter_context(terminal_in(folder))  # its exit takes the devnet down
    receiver = stack.enter_context(Receiving())
    first, second, third, present = releases = [
        Release(*(stack.enter_context(program(it, folder)) for _ in range(2))) for it in sources
    ]
    pilot = Pilot(folder, first.for_story, Crashes(folder / "D", first.for_nodes, SEED))
    writers = pilot.crashes.writers

    release_1_0.record_earlier_blocks(sources[0], folder)
    release_1_0.take_snapshots_often(pilot)
    pilot.installed.run("devnet up --dir D --detach --no-mirror")
    with pilot.installed.mirror(f"--dir mirror {' '.join(MIRROR_OPTIONS)}"):
        writers["record"] = ReleasedWriter(first.for_nodes, "record")
        release_1_0.work(pilot)
        pilot.upgrade_nodes(second, "record")

    release_1_1.add_login(pilot)
    with pilot.signing_mirror() as mirror:
        release_1_1.work(pilot, mirror, receiver)
        pilot.upgrade_nodes(third, "record")

    # Only programs of 1.2.0 run beside the nodes of this checkout.
    with pilot.signing_mirror():
        writers["count"] = ReleasedWriter(third.for_nodes, "count")
        acknowledged = {"record": writers.pop("record").stop()}
        connector = _connect_boiler(stack, pilot, broker)
        pilot.crashes.crash(LEADER)
        pilot.upgrade_nodes(present, "count")

    mirror = stack.enter_context(
        pilot.signing_mirror("--lake", folder / "lake", "--lake-every", 20)
    )
    release_1_2.check_released_verifier(pilot, third.for_story)
    release_1_2.vote_for_protocol_3(pilot)
    _record_meter(stack, pilot)
    release_1_2.work(pilot, mirror, connector)
    join = Join(pilot, terminal)
    stack.callback(join.let_run)
    join.admit()
    join.share()
    join.catch_up()
    join.write_first_twin()
    write_from_go(pilot, go)

    acknowledged |= pilot.crashes.stop_writers()
    until(lambda: connector.status()["recorded"] >= acknowledged["boiler-1"], "the connector")
    pilot.await_mirror(asyncio.run(same_head(pilot.layout)))
    return Ending(pilot, releases, mirror, receiver, connector, join, acknowledged)


def _connect_boiler(stack: ExitStack, pilot: Pilot, broker: Broker) -> ReleasedConnector:
    """Starts the installed release's connector, which is never upgraded, and a device."""
    key, profile = release_1_2.admit_gateway(pilot), pilot.folder / "D/profile.toml"
    connector = ReleasedConnector(pilot.installed, pilot.folder / "gateway", broker, profile, key)
    stack.enter_context(connector)
    device = stack.enter_context(Device(broker))
    writer = ThreadWriter(lambda it: publish(device, "boiler-1", release_1_2.meter_time(it), it))
    pilot.crashes.writers["boiler-1"] = writer
    stack.callback(writer.stop)
    return connector


def _record_meter(stack: ExitStack, pilot: Pilot) -> None:
    profile, admin = pilot.layout.profile, pilot.layout.identity("maintenance/admin")
    ledger = stack.enter_context(
        connect_sync(profile=profile, identity=admin, timeout_seconds=WITHIN_S)
    )
    pilot.crashes.writers["meter-3"] = writer = release_1_2.private_writer(pilot, ledger)
    stack.callback(writer.stop)
