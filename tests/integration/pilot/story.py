"""The steps of the pilot, as the companies type and click them. `test_pilot.py` has their order.

The utility sells a battery pack to the maintenance company, which runs the mirror.
"""

import json
import re
import sqlite3
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from playwright.sync_api import expect

from tests.integration.pilot import readings
from tests.integration.pilot.crashes import FOLLOWER, Crashes
from tests.integration.pilot.readings import Readings, days_ago, measured
from tests.support.cli.pages import COMMANDS, OPERATIONS, Terminal, blocks_of
from tests.support.cli.user import WITHIN_S, until
from tests.support.clients.drivers import Driver
from tests.support.mirror.acting import browser_of, dialog, press, sign
from tests.support.mirror.browser import LAPTOP, launched
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.mirror.receiving import Receiving, write_webhooks
from tests.support.mirror.signing import PASSWORD
from tests.support.releases.programs import Program, program
from tests.support.releases.rolling import upgrade_node
from twinledger.devnet.control import LEADER, Devnet
from twinledger.devnet.layout import Layout

PACK = "dtmi:utility:Pack;1"
TWINS = {"utility": "pack-7", "maintenance": "lift-2", "sensors": "probe-4", "regulator": "gauge-9"}
VISITS = {(375, 301): 98.5, (300, 151): 91.25, (150, 6): 88.0}
"""The first and last day of the readings that are recorded together, and the pack's capacity."""
SLIP_AT, SLIP, RIGHT = days_ago(340, 8, 20), 1925.0, 19.25
DISPUTED_AT = days_ago(200)
GO_WRITES = 20
MIRROR_OPTIONS = ("--as", "maintenance/mirror", "--node", "maintenance-1")

_MODEL = {
    "@context": "dtmi:dtdl:context;3",
    "@id": PACK,
    "@type": "Interface",
    "contents": [
        {"@type": "Telemetry", "name": "temperature", "schema": "double"},
        {"@type": "Telemetry", "name": "current", "schema": "double"},
        {"@type": "Property", "name": "capacity", "schema": "double"},
        {"@type": "Property", "name": "installed", "schema": "boolean"},
    ],
}
_RULES = {
    "warranty": "when current > 50 then raise overloaded(current)",
    "watchdog": "when silent(temperature) && installed for 2s then raise unheard",
}


@dataclass
class Pilot:
    """The folder in which all companies work, and their command lines of both releases."""

    folder: Path
    old: Program
    new: Program
    crashes: Crashes

    @property
    def layout(self) -> Layout:
        return Layout.load(self.folder / "D")

    def type(self, lines: str) -> str:
        """Runs commands that ask the ledger, with patience for a busy machine."""
        return self.new.run(_patient(lines))

    def answer(self, line: str) -> Any:
        code, documents = self.new.ask(_patient(line))
        assert code == 0, (line, documents)
        return documents[-1]

    def sql(self, query: str, *values: object) -> list[Any]:
        with closing(sqlite3.connect(self.folder / "mirror/mirror.sqlite", WITHIN_S)) as database:
            return database.execute(query, values).fetchall()

    def await_mirror(self, height: int) -> None:
        until(lambda: self.sql("SELECT 1 FROM mirror WHERE height >= ?", height), "the mirror")

    def await_mirror_now(self) -> None:
        self.await_mirror(self.answer("consortium show")["height"])


def _patient(lines: str) -> str:
    return "\n".join(f"{line} --timeout {WITHIN_S}" for line in lines.strip().splitlines())


def temperatures_of_pack() -> Readings:
    """Returns what the pack's series must hold in the end."""
    return measured("pack-7", 375, 1) | {SLIP_AT: RIGHT}


def record_earlier_blocks(release: Path, folder: Path) -> None:
    """Founds the consortium ten months ago, and runs it again five months ago."""
    (folder / "pack.json").write_text(json.dumps(_MODEL))
    for number, days in enumerate([*VISITS][:-1]):
        with program(release, folder, seconds_ago=(days[1] - 1) * 86_400) as then:
            then.run("devnet up --nodes 4 --dir D --detach --no-mirror")
            if number == 0:
                then.run(_patient("model add pack.json"))
                for member, twin in TWINS.items():
                    then.run(_patient(f"twin create {twin} --model {PACK} --as {member}/admin"))
                then.run(_patient("identity add maintenance/mirror --role auditor"))
            record_readings(then, folder, days)
            then.run("devnet down --dir D")


def record_readings(user: Program, folder: Path, days: tuple[int, int]) -> None:
    for member, twin in TWINS.items():
        values = measured(twin, *days)
        if twin == "pack-7" and SLIP_AT in values:
            values[SLIP_AT] = SLIP
        readings.write_csv(folder / "log.csv", values)
        user.run(_patient(f"twin record {twin} temperature --csv log.csv --as {member}/admin"))
    user.run(_patient(f"twin set pack-7 capacity={VISITS[days]}"))


def work_on_the_release(pilot: Pilot) -> None:
    with pilot.crashes.meanwhile(LEADER):
        record_readings(pilot.old, pilot.folder, [*VISITS][-1])
    pilot.crashes.crash(FOLLOWER)
    pilot.await_mirror_now()


def upgrade_nodes(pilot: Pilot) -> None:
    """Three nodes are drained as the manual says. The second is upgraded after a crash."""
    crashes, devnet = pilot.crashes, Devnet.open(pilot.folder / "D")
    for number, node in enumerate(devnet.layout.nodes):
        if number == 1:
            crashes.crash(node.name, upgrade=True)
            crashes.crash(LEADER)
        else:
            upgrade_node(crashes.old, crashes.new, devnet, node.name, ["record"])
            crashes.upgraded.add(node.name)


def upgraded_mirror(pilot: Pilot) -> MirrorRun:
    """Returns the mirror of this checkout for the old one's folder. It signs for Ben."""
    (keys := pilot.folder / "mirror/keys").mkdir(0o700)
    pilot.new.run("mirror login add ben maintenance/ben --sign --dir mirror", PASSWORD)
    return MirrorRun(pilot.layout, keys.parent, *MIRROR_OPTIONS, "--sign", "--keys", keys)


def vote_for_protocol_2(pilot: Pilot) -> None:
    pilot.type("consortium propose protocol 2")
    with pilot.crashes.meanwhile(LEADER):
        pilot.type("""
            consortium vote 1 --approve --as maintenance/admin
            consortium vote 1 --approve --as sensors/admin
            consortium activate
        """)


def admit_delegate(pilot: Pilot) -> None:
    key = "mirror/keys/maintenance.ben.key"
    pilot.type(f"identity add maintenance/ben --role delegate --out {key} --as maintenance/admin")


def import_spreadsheet(pilot: Pilot) -> None:
    """The sheet has five new days and a new series. Its first two days are recorded already."""
    columns = {"temperature": measured("pack-7", 7, 1), "current": measured("current", 5, 1)}
    readings.write_spreadsheet(pilot.folder / "logger.xlsx", columns)
    with pilot.crashes.meanwhile("utility-1"):
        pilot.type(f"import logger.xlsx --twin pack-7 --zone {readings.ZONE} --yes")


def correct_reading(pilot: Pilot) -> None:
    with pilot.crashes.meanwhile(LEADER):
        at = SLIP_AT.isoformat()
        pilot.type(f"twin correct pack-7 temperature {at} {RIGHT} --reason 'decimal slip'")


def offer_pack(pilot: Pilot) -> None:
    for name, text in _RULES.items():
        rule = f'rule {name} for model "{PACK}" follows the twin {text}\n'
        (pilot.folder / f"{name}.rule").write_text(rule)
    with pilot.crashes.meanwhile("sensors-1"):
        pilot.type("""
            rule add warranty.rule --accept
            rule add watchdog.rule --accept
            access transfer pack-7 maintenance --ask --reason 'order 4711'
        """)


def buy_pack(pilot: Pilot, mirror: MirrorRun) -> None:
    """Ben approves in the inbox, while the node of his mirror crashes."""
    pilot.await_mirror_now()
    with launched() as chromium, browser_of(chromium, mirror, "ben", LAPTOP) as ben:
        sale = ben.get_by_role("article").filter(has_text="Accept pack-7 from Utility")
        expect(sale).to_contain_text("“order 4711”")
        press(sale, "Accept…")
        expect(dialog(ben)).to_contain_text("utility/warranty@1")
        with pilot.crashes.meanwhile("maintenance-1"):
            sign(ben, "Accept", "changes are made")
        expect(sale).to_have_count(0)


def subscribe(pilot: Pilot, receiver: Receiving) -> None:
    webhook = {"url": receiver.url, "identity": "maintenance/ben", "events": ["alarms"], "after": 0}
    write_webhooks(pilot.folder / "mirror/webhooks.toml", webhook)


def use_pack(pilot: Pilot, receiver: Receiving) -> None:
    """The buyer overloads the pack, and installs it without its thermometer."""
    with pilot.crashes.meanwhile(LEADER):
        pilot.type("""
            twin record pack-7 current 62.5 --as maintenance/admin
            twin set pack-7 installed=true --as maintenance/admin
        """)
        until(lambda: len(receiver.first_copies()) >= 2, "two alarms")


def join(pilot: Pilot, terminal: Terminal) -> None:
    """Types the page, but for its practice devnet. Four members need one more vote than three.

    No node crashes meanwhile: until the newcomer's runs, it is the one of five that may be down.
    """
    blocks = [each for each in blocks_of(OPERATIONS / "join.md") if each.language == COMMANDS]
    practice, *commands = blocks
    assert practice.text.startswith("twinledger devnet up")
    two_votes = r"\g<1>2\2maintenance/admin\n\g<1>2\2sensors/admin"
    for block in commands:
        text = re.sub(r"(.* vote )1(.*)maintenance/admin", two_votes, block.text)
        terminal.type([replace(block, text=text)])
    pilot.new.run("devnet status --dir D")  # which adopts the node
    pilot.crashes.upgraded.add("plant-1")


def write_from_go(pilot: Pilot, go: Driver) -> None:
    profile, key = pilot.folder / "plant/admin.toml", pilot.folder / "plant/plant.admin.key"
    with go.connect(profile, key, timeout_seconds=WITHIN_S) as plant:
        for victim in ("plant-1", LEADER):
            with pilot.crashes.meanwhile(victim):
                for _ in range(GO_WRITES // 2):
                    plant.call("update", twin="valve-1", increment={"cycles": 1})


def prove_old_capacity(pilot: Pilot) -> None:
    """The mirror proves the block once it has replayed the history that 1.0.0 stored."""

    def has_replayed() -> bool:
        past = pilot.answer("mirror status --dir mirror")["past"]
        return {each["coverage"] for each in past} == {"covered"}

    until(has_replayed, "the mirror's replay")
    with pilot.crashes.meanwhile("regulator-1"):
        pilot.type(
            f"twin prove pack-7 --property capacity --at {DISPUTED_AT.isoformat()}"
            " --out capacity.proof --dir mirror --as maintenance/admin"
        )
