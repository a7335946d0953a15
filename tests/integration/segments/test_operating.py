"""Private series while real nodes prune, are replaced, join and are recovered, by the manual.

Each twin has a sealed day and an unsealed one. The name of a twin says what happens to it.
"""

import asyncio
import json
import shutil
import time
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from http.client import HTTPConnection

import pytest

from tests.integration.segments.plain_list import UNWARNED
from tests.support.cli.commands import answer, run
from tests.support.cli.user import until
from tests.support.nodes import forgetful_node
from tests.support.nodes.devnets import new_devnet
from tests.support.nodes.joining import make_join
from tests.support.nodes.membership import SLOW_TICKS
from tests.support.nodes.single_node import free_address
from tests.support.reference.second_segments import read_leaves
from twinledger.client import Code, Identity, LedgerError, Profile, connect_sync, operations
from twinledger.devnet.layout import profile_path
from twinledger.devnet.mirror import MirrorProcess
from twinledger.devnet.process import NodeProcess, Process, start_detached
from twinledger.server.configuration import load

pytestmark = [pytest.mark.full, pytest.mark.timeout(900), UNWARNED]

MEMBERS = ("plant", "maker", "rival")
READERS = {"kept": "member:maker", "erased": "member:maker", "later": "member:maker"}
READERS |= {"common": "all", "common-erased": "all", "alone": "member:plant"}
SEALED = datetime.now(UTC).replace(hour=8) - timedelta(days=3)
UNSEALED = SEALED + timedelta(days=1)


class Site:
    """The nodes, each member's client of its own node, and the samples that were acknowledged."""

    def __init__(self, devnet, folder, stack):
        self.devnet, self.folder, self.stack = devnet, folder, stack
        self.layout, self.keys = devnet.layout, devnet.layout.path / "keys"
        self.profile, self.nodes, self.clients = profile_path(self.layout.path), {}, {}
        self.samples, self.seals = {twin: [] for twin in READERS}, set()

    def start(self, member, folder, *options):
        self.nodes[member] = node = NodeProcess(folder)
        self.stack.callback(node.end, time.monotonic())
        self.clients.pop(member, None)
        node.start((forgetful_node.__file__, *map(str, options)))

    def key(self, member):
        return self.keys / f"{member}.admin.key"

    def as_admin(self, member):
        file = self.folder / f"{member}.toml"
        replace(Profile.load(self.profile), key=self.key(member)).save(file)
        return "--profile", file, "--timeout", 120

    def client(self, member):
        if member not in self.clients:
            client = connect_sync(
                load(self.nodes[member].config).listen.client,
                profile=Profile.load(self.profile),
                identity=Identity.load(self.key(member)),
                discover=False,
                timeout_seconds=120,
            )
            self.clients[member] = self.stack.enter_context(client)
        return self.clients[member]

    def record(self, when, twins=READERS):
        for reader in {READERS[each] for each in twins}:
            with self.client("plant").twins.batcher(readers=[reader]) as batcher:
                for twin in (each for each in twins if READERS[each] == reader):
                    self.samples[twin].append(f"{twin} {len(self.samples[twin])}")
                    batcher.add(twin, "state", self.samples[twin][-1], when)

    def seal(self):
        """Has the owner's mirror seal all days, and the other readers' admins confirm them."""
        for member in MEMBERS:
            until(lambda it=member: "common 1" in (self.stored(it) or ()), "the segments")
        mirror = MirrorProcess(self.layout.path)
        mirror.start(self.layout)
        mirror.wait(300, caught_up=True)
        answer("mirror", "seal", "--devnet", self.layout.path, "--dir", mirror.folder)
        self.confirm_seals()
        for member in MEMBERS:
            until(lambda it=member: all(c.label.id.is_seal for c in self.copies(it)), "only seals")
        mirror.find().end(0)

    def confirm_seals(self):
        seals = {each.label.id for each in self.copies("plant") if each.label.id.is_seal}
        for seal in seals - self.seals:
            self.seals.add(seal)
            confirm = operations.answer_seal(*seal.day, number=1, root=seal.root, confirms=True)
            for member in MEMBERS[1:]:
                if seal.day.collection in self.store(member).collections():
                    self.client(member).submit(confirm)

    def store(self, member):
        return load(self.nodes[member].config).segment_store(self.layout.chain_id, member)

    def copies(self, member):
        store = self.store(member)
        days = [day for name in store.collections() for day in store.days(name)]
        return [
            copy for day in days for name in store.names(day) if (copy := store.named(day, name))
        ]

    def stored(self, member):
        """Returns the values in a node's files, or None while it replaces one."""
        try:
            files = [read_leaves(each.read(0, each.label.size)) for each in self.copies(member)]
        except LedgerError:
            return None
        return sorted(
            it for file in files for _, body in file if type(body) is list for it in body[2]
        )

    def check(self, member, *twins, staged=()):
        """Waits until a node has each sample of these twins once, and no other; reads them."""
        client = self.client(member)
        expected = sorted([*staged, *(it for twin in twins for it in self.samples[twin])])
        client.linearize()
        until(lambda: self.stored(member) == expected, f"{member} has {expected}")
        for twin in twins:
            until(lambda it=twin: not client.twins.samples(it, "state").gaps, f"all of {twin}")
            assert client.twins.samples(twin, "state").values == self.samples[twin]

    def prune(self, *members):
        """Writes until these nodes have pruned all blocks so far."""
        writer = self.client("maker")
        height = writer.linearize()

        def has_pruned(member):
            writer.submit(operations.update_twin("clock", set={"tick": 1}))
            try:
                self.client(member).block(height)
            except LedgerError as error:
                return error.code is Code.PRUNED
            return False

        for member in members:
            until(lambda it=member: has_pruned(it), f"{member} has pruned")

    def refresh_profile(self, name):
        answer("consortium", "profile", "--out", self.folder / name, *self.as_admin("maker"))
        self.profile = self.folder / name

    def back_up(self, *options):
        where = self.as_admin("plant")[:2]
        answer("node", "backup", "--node", "plant-1", *where, *options, self.folder / "backup")

    def check_mirror(self, member, folder, *twins):
        """Starts a member's mirror, and waits until it has each sample of these twins once."""
        address, where = free_address(), self.as_admin(member)[:2]
        words = ["-m", "twinledger.cli", "mirror", "run", "--dir", folder, "--listen", address]
        words.append("--open")
        pid = start_detached([*map(str, (*words, *where))], self.folder / f"{member}-mirror.log")
        self.mirror = Process.of(pid)
        self.stack.callback(self.mirror.end, 0)

        def values(twin):
            with suppress(OSError), closing(HTTPConnection(address, timeout=120)) as connection:
                connection.request("GET", f"/api/v1/twins/{twin}/samples/state?partial=true")
                return sorted(
                    it["value"] for it in json.load(connection.getresponse()).get("items", ())
                )

        for twin in twins:
            until(lambda it=twin: values(it) == self.samples[it], f"{twin} in {member}'s mirror")

    def check_confirmed(self, twin):
        holders = self.client("plant").content.holders
        until(lambda: all(each.settled for each in holders(twin)), f"all have erased {twin}")

    def audit(self, member):
        self.nodes[member].kill()
        answer("node", "audit", self.nodes[member].folder / "data")


@pytest.fixture
def site(tmp_path, monkeypatch):
    forgetful_node.shorten(monkeypatch.setattr)
    settings = {"storage": {"snapshot_every": 20, "keep_blocks": 1}, **SLOW_TICKS}
    with ExitStack() as stack:
        devnet = stack.enter_context(
            new_devnet(tmp_path / "D", 3, members=MEMBERS, settings=settings)
        )
        site = Site(devnet, tmp_path, stack)
        for node in devnet.layout.nodes:
            site.start(node.member, devnet.layout.node_folder(node))
        asyncio.run(devnet.up())
        site.client("plant").submit(*map(operations.create_twin, READERS))
        site.client("maker").submit(operations.create_twin("clock"))
        site.record(SEALED)
        site.record(SEALED)
        site.seal()
        site.record(UNSEALED)
        yield site


def erase(site, *twins):
    for twin in twins:
        site.client("plant").content.erase(twin, everything=True)


def test_a_replacement_and_a_newcomer_get_their_samples_although_all_blocks_are_pruned(
    site, monkeypatch
):
    monkeypatch.setenv("TWINLEDGER_PASSPHRASE", "open sesame")
    site.back_up("--content", site.nodes["plant"].config)
    erase(site, "erased", "common-erased")
    site.prune(*MEMBERS)
    site.nodes["plant"].kill()
    shutil.rmtree(site.nodes["plant"].folder)

    join, new = make_join("plant", site.keys, site.folder), site.folder / "plant"
    replaced = run("consortium", "replace-node", "plant-1", join, *site.as_admin("plant"))
    assert "only holder of some private series" in replaced.stderr + replaced.stdout
    genesis = site.layout.genesis
    answer("node", "init", "--id", "plant-2", "--genesis", genesis, "--dir", new, "--join", join)
    with (new / "node.toml").open("a") as config:
        config.write("\n[storage]\nsnapshot_every = 20\nkeep_blocks = 1\n")
    site.start("plant", new, "--peers", site.profile)
    until(lambda: site.stored("plant"), "the replacement has caught up")
    site.refresh_profile("replaced.toml")
    site.check("plant", "kept", "later", "common")
    lost = site.client("plant").twins.samples("alone", "state", partial=True)
    assert (lost.values, {each.kind for each in lost.gaps}) == ([], {"missing"})
    site.prune("plant")

    site.nodes["plant"].kill()
    answer("node", "restore", site.folder / "backup", "--content", new / "node.toml")
    site.start("plant", new)
    site.record(UNSEALED, ["kept", "common", "alone"])
    site.check("plant", "kept", "later", "common", "alone")

    port, addresses = (
        site.folder / "port",
        ("--peer-address", free_address(), "--client-address", free_address()),
    )
    answer("consortium", "join", "init", port, "--member", "port", "--node", "port-1", *addresses)
    shutil.copy(port / "port.admin.key", site.keys)
    answer("consortium", "propose", "admit", port / "join.json", *site.as_admin("plant"))
    answer("consortium", "vote", 1, "--approve", *site.as_admin("maker"))
    site.refresh_profile("admitted.toml")
    answer("node", "setup", port, genesis, "--peers", site.profile)
    site.start("port", port)
    site.check("port", "common")
    assert "replacing the log with a snapshot" in site.nodes["port"].log.read_text()
    site.check("maker", "kept", "later", "common")
    site.check_mirror("port", port / "mirror", "common")
    site.check_mirror("plant", MirrorProcess(site.layout.path).folder, "kept", "common", "alone")
    site.check_confirmed("common-erased")
    for member in ("plant", "port"):
        site.audit(member)


def recover_from(site, source):
    """Starts fresh nodes. Only the plant has a copy of the chain, and its old node's content."""
    recover, data = ("consortium", "recover"), ("--data", source)
    file, statement, site.profile = (site.folder / it for it in ("recovery", "stated", "new.toml"))
    answer(*recover, "statement", *data, "--key", site.key("plant"), "--out", statement)
    joins = [word for it in MEMBERS for word in ("--join", make_join(it, site.keys, site.folder))]
    answer(*recover, "draft", file, *data, "--statement", statement, *joins)
    for member in MEMBERS:
        run(*recover, "sign", file, "--key", site.key(member))
    answer(*recover, "profile", file, "--out", site.profile)
    apply = (*recover, "apply", file, "--genesis", site.layout.genesis, "--dir")
    of_survivor = (*data, "--content", site.nodes["plant"].folder / "node.toml")
    for member in MEMBERS:
        new = site.folder / member
        answer(*apply, new, *(of_survivor if member == "plant" else ["--no-content"]))
        site.start(member, new)


def test_the_only_survivor_gives_each_fresh_node_its_samples_and_no_erased_one(site):
    erase(site, "erased", "common-erased")
    site.check("plant", "kept", "later", "common", "alone")
    site.prune("plant")
    site.devnet.down()
    recover_from(site, site.nodes["plant"].folder / "data")
    site.check("maker", "kept", "later", "common")
    site.record(SEALED + timedelta(days=2), ["kept", "common"])
    site.check("plant", "kept", "later", "common", "alone")
    site.check("rival", "common")


def test_after_a_recovery_an_erasure_reaches_files_that_were_erased_at_a_lost_height(site):
    erase(site, "common-erased")
    site.prune("plant")
    site.back_up("--no-content")
    site.prune("plant")  # so the new epoch's erasures have lower heights than the lost one
    site.record(UNSEALED, ["common"])
    erase(site, "erased")
    site.check("plant", "kept", "later", "common", "alone")
    site.devnet.down()
    cut_off = site.samples["common"].pop()

    recover_from(site, site.folder / "backup")

    undone = site.client("plant").twins.samples("erased", "state", partial=True)
    assert (undone.values, {each.kind for each in undone.gaps}) == ([], {"missing"})
    until(lambda: {*site.samples["later"]} <= {*(site.stored("maker") or ())}, "partial copies")
    erase(site, "later", "erased")
    site.record(UNSEALED, ["kept", "common"])
    site.check("maker", "kept", "common")
    site.check("rival", "common")
    site.check("plant", "kept", "common", "alone", staged=[cut_off])
    until(lambda: "lacks" not in str(site.client("maker").status().warnings), "nothing is lacking")
    site.check_mirror("plant", MirrorProcess(site.layout.path).folder, "kept", "common", "alone")
    site.check_confirmed("later")
    for member in ("plant", "maker"):
        site.audit(member)


def test_a_mirror_gives_the_nodes_a_day_whose_seal_and_erasure_a_recovery_has_lost(site):
    folder, twins = MirrorProcess(site.layout.path).folder, ("kept", "later", "common", "alone")
    erase(site, "common-erased")
    site.prune("plant")
    site.back_up("--no-content")
    site.seal()
    shutil.rmtree(folder / "lake")
    site.check_mirror("plant", folder, "erased", *twins)  # now from the seals
    erase(site, "erased")
    site.check_confirmed("erased")
    site.mirror.end(0)
    site.devnet.down()

    recover_from(site, site.folder / "backup")

    kept = site.client("plant").twins.samples("kept", "state", partial=True)
    assert {it.kind for it in kept.gaps} == {"missing"}
    site.record(UNSEALED, twins)  # so that no answer from the old chain passes
    site.check_mirror("plant", folder, *twins)
    erase(site, "erased")
    site.check_confirmed("erased")
    answer("mirror", "seal", "--dir", folder, *site.as_admin("plant"))
    site.confirm_seals()
    for member in ("plant", "maker"):
        read = partial(site.client(member).twins.samples, "kept", "state")
        until(lambda it=read: it().values == site.samples["kept"], f"the day at {member}")
