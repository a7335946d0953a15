"""A fifth company joins as the manual says, while its node and those that serve it are killed.

The newcomer's node runs only in short turns, and is stopped in between. So the test sees how far it
has come, and each kill meets it at that point.
"""

import asyncio
import os
import re
import signal
import time
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from tests.integration.pilot.companies import Pilot
from tests.integration.pilot.readings import measured
from tests.integration.pilot.release_1_2 import OWNER, record, seal
from tests.support.cli.pages import COMMANDS, OPERATIONS, Block, Terminal, blocks_of
from tests.support.cli.user import WITHIN_S, until
from tests.support.clients.drivers import Driver
from tests.support.nodes.accounts import one_leader
from twinledger.devnet.control import LEADER

GO_WRITES = 20
_SEALED_WEAR, _UNSEALED_WEAR = measured("wear", 40, 3), measured("wear", 2, 2)
WEAR = _SEALED_WEAR | _UNSEALED_WEAR
_TURN_S = 0.02
_FILES_OF_OTHERS = 6
"""The most that the newcomer can have of the noise: a segment and a seal for each day."""


class Progress(NamedTuple):
    """How far the newcomer's node has come.

    Attributes:
        snapshot_files: The number of files that it has received of a snapshot.
        has_state: Whether it has installed that snapshot.
        private_files: The number of its segments and seals.
    """

    snapshot_files: int
    has_state: bool
    private_files: int


class Join:
    """The steps of the page.

    Attributes:
        kills: Each node that was killed during the join, with the newcomer's progress then.
    """

    def __init__(self, pilot: Pilot, terminal: Terminal) -> None:
        self._pilot, self._terminal = pilot, terminal
        blocks = [it for it in blocks_of(OPERATIONS / "join.md") if it.language == COMMANDS]
        practice, self._init, self._admit, start, *self._first_twin = blocks
        assert practice.text.startswith("twinledger devnet up")
        self._setup, self._run = start.lines
        self._founders, self._pid = pilot.layout, 0
        self.kills: list[tuple[str, Progress]] = []

    def admit(self) -> None:
        """Four members need one more vote than the page's three."""
        two_votes = r"\g<1>3\2maintenance/admin\n\g<1>3\2sensors/admin"
        text = re.sub(r"(.* vote )1(.*)maintenance/admin", two_votes, self._admit.text)
        self._terminal.type([self._init, replace(self._admit, text=text)])
        self._terminal.type([Block(COMMANDS, f"{self._setup}\ntouch plant.log\n")])

    def share(self) -> None:
        """The newcomer may read the noise as one of all, and the wear by name; some is sealed."""
        pilot, readers = self._pilot, f"--for member:plant --copies 1 {OWNER}"
        record(pilot, "cabin-2 wear", _SEALED_WEAR, readers)
        seal(pilot)
        record(pilot, "cabin-2 wear", _UNSEALED_WEAR, readers)

    def catch_up(self) -> None:
        """The leader sends the snapshot, and only the mirror's member has the wear."""
        self._start()
        self._run_until(lambda it: it.snapshot_files > 0, "the beginning of a snapshot")
        self._kill_server(self._leader())
        self._run_until(lambda it: it.snapshot_files > 2, "a chunk from the next leader")
        self._kill_newcomer()
        self._run_until(lambda it: it.private_files > _FILES_OF_OTHERS, "a file of the wear")
        self._kill_server("maintenance-1")
        before = self.progress().private_files
        self._run_until(lambda it: it.private_files > before, "a further file")
        self._kill_newcomer()
        self.let_run()

    def let_run(self) -> None:
        """A stopped node would not even end with its terminal."""
        if self._pid:
            os.kill(self._pid, signal.SIGCONT)
            self._pid = 0

    def progress(self) -> Progress:
        folder = self._pilot.folder / "plant"
        snapshot = [name for *_, names in os.walk(folder / "data/snapshots") for name in names]
        has_state = "replacing the log with a snapshot" in folder.with_suffix(".log").read_text()
        return Progress(len(snapshot), has_state, len([*folder.glob("content/**/*.item")]))

    def write_first_twin(self) -> None:
        self._terminal.type(self._first_twin)
        self._pilot.installed.run("devnet status --dir D")  # which adopts the node
        releases = self._pilot.crashes.releases
        releases["plant-1"] = releases["utility-1"]

    def _start(self) -> None:
        line = self._run.replace("2>", "2>>")
        self._terminal.type([Block(COMMANDS, f"{line}\nkill -STOP $!\necho $!\n")])
        self._pid = int(self._terminal.printed.split()[-1])

    def _run_until(self, has_come: Callable[[Progress], bool], what: str) -> None:
        def after_a_turn() -> bool:
            os.kill(self._pid, signal.SIGCONT)
            time.sleep(_TURN_S)
            os.kill(self._pid, signal.SIGSTOP)
            return has_come(self.progress())

        until(after_a_turn, what, every_s=0)

    def _leader(self) -> str:
        return asyncio.run(one_leader(self._founders))

    def _kill_newcomer(self) -> None:
        self.kills.append(("plant-1", self.progress()))
        os.kill(self._pid, signal.SIGKILL)
        self._start()

    def _kill_server(self, node: str) -> None:
        """Restarts it at once: with two of five nodes away, no block is certified."""
        self.kills.append((node, self.progress()))
        self._pilot.crashes.kill(node, led=node == self._leader())
        self._pilot.crashes.restart(node)


def write_from_go(pilot: Pilot, go: Driver) -> None:
    profile, key = pilot.folder / "plant/admin.toml", pilot.folder / "plant/plant.admin.key"
    with go.connect(profile, key, timeout_seconds=WITHIN_S) as plant:
        for victim in ("plant-1", LEADER):
            with pilot.crashes.meanwhile(victim):
                for _ in range(GO_WRITES // 2):
                    plant.call("update", twin="valve-1", increment={"cycles": 1})
