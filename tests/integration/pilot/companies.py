"""What the companies have throughout the pilot: one folder, the installed release and a mirror."""

import sqlite3
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from tests.integration.pilot.crashes import Crashes
from tests.support.cli.user import WITHIN_S, until
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.releases.programs import Program
from tests.support.releases.rolling import upgrade_node
from twinledger.client import connect_sync
from twinledger.devnet.control import LEADER, Devnet
from twinledger.devnet.layout import Layout

MIRROR_OPTIONS = ("--as", "maintenance/mirror", "--node", "maintenance-1")


class Release(NamedTuple):
    """Two programs of one release, so that a node can restart while a step is typed."""

    for_story: Program
    for_nodes: Program


@dataclass
class Pilot:
    """The folder in which all companies work.

    Attributes:
        installed: The command line of the release that they use now.
    """

    folder: Path
    installed: Program
    crashes: Crashes

    @property
    def layout(self) -> Layout:
        return Layout.load(self.folder / "D")

    def type(self, lines: str, release: Program | None = None) -> str:
        """Runs commands that ask the ledger, with patience for a busy machine."""
        return (release or self.installed).run(patient(lines))

    def answer(self, line: str) -> Any:
        code, documents = self.installed.ask(patient(line))
        assert code == 0, (line, documents)
        return documents[-1]

    def ledger_at(self, node: str) -> Any:
        """Returns a client of this checkout that asks only this node, as its member's admin."""
        layout = self.layout
        entry = layout.node(node)
        return connect_sync(
            entry.client_address,
            profile=layout.profile,
            identity=layout.identity(f"{entry.member}/admin"),
            discover=False,
            timeout_seconds=WITHIN_S,
        )

    def sql(self, query: str, *values: object) -> list[Any]:
        with closing(
            sqlite3.connect(self.folder / "mirror/mirror.sqlite", timeout=WITHIN_S)
        ) as database:
            return database.execute(query, values).fetchall()

    def await_mirror(self, height: int) -> None:
        until(lambda: self.sql("SELECT 1 FROM mirror WHERE height >= ?", height), "the mirror")

    def await_mirror_now(self) -> None:
        self.await_mirror(self.answer("consortium show")["height"])

    def signing_mirror(self, *options: object) -> MirrorRun:
        """Returns the installed release's mirror, for the folder that every release has used."""
        folder = self.folder / "mirror"
        signing = ("--sign", "--keys", folder / "keys")
        mirror = MirrorRun(self.layout, folder, *MIRROR_OPTIONS, *signing, *options)
        mirror.popen = self.installed.popen
        return mirror

    def upgrade_nodes(self, release: Release, writer: str) -> None:
        """Three nodes are drained as the manual says. The second is upgraded after a crash.

        `writer` names a writer of an earlier release, whose program drains them.
        """
        crashes, devnet = self.crashes, Devnet.open(self.folder / "D")
        replaced = crashes.writers[writer].program
        for number, node in enumerate(devnet.layout.nodes):
            if number == 1:
                with crashes.down(node.name):
                    crashes.releases[node.name] = release.for_nodes
                crashes.crash(LEADER)
            else:
                upgrade_node(replaced, release.for_nodes, devnet, node.name, [writer])
                crashes.releases[node.name] = release.for_nodes
        self.installed = release.for_story
        self.await_mirror_now()

    def vote(self, proposal: int) -> None:
        """Adds two votes to that of the utility, which has proposed."""
        for member in ("maintenance", "sensors"):
            self.type(f"consortium vote {proposal} --approve --as {member}/admin")


def patient(lines: str) -> str:
    return "\n".join(f"{line} --timeout {WITHIN_S}" for line in lines.strip().splitlines())
