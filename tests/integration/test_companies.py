"""Companies found, join and tunnel by the pages, each on its own machine and as its own user."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.support.cli.pages import COMMANDS, OPERATIONS, Block, Terminal, blocks_of, terminal_in
from tests.support.cli.user import until
from tests.support.hosts import Host, hosts_named

FOUNDERS = ("utility", "maintenance", "sensors", "regulator")
SSHD = "/usr/sbin/sshd"
PROBE = """
import http.client, sys
connection = http.client.HTTPConnection("127.0.0.1:7301")
connection.request("GET", sys.argv[1])
response = connection.getresponse()
print(response.status, response.read().decode(), end="")
"""


def commands_of(page: str) -> list[Block]:
    return [block for block in blocks_of(OPERATIONS / page) if block.language == COMMANDS]


KEYS, CREATE, SIGN, MERGE, SET_UP, START, WRITE = commands_of("founding.md")


@dataclass(frozen=True)
class Company:
    """An operator at a terminal."""

    host: Host
    terminal: Terminal

    @property
    def name(self) -> str:
        return self.host.name

    def follow(self, block: Block) -> None:
        """Types a block of the page on founding, with the company's own name."""
        self.terminal.type([replace(block, text=block.text.replace("utility", self.name))])

    def type(self, text: str) -> str:
        self.terminal.type([Block(COMMANDS, text)])
        return self.terminal.printed

    def mail(self, file: str, to: "Company", saved_as: str) -> None:
        to.host.receive(saved_as, (self.host.home / file).read_bytes())

    def probe(self, path: str) -> str:
        command = [*self.host.as_user, sys.executable, "-c", PROBE, path]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def status(self) -> dict:
        own = f"--config node/node.toml --key node/{self.name}.admin.key"
        return json.loads(self.type(f"twinledger node status {own} --json"))

    def await_ready(self) -> None:
        until(lambda: self.probe("/readyz") == "200 ok\n", f"{self.name} to be ready")


@contextmanager
def operators_of(hosts: Sequence[Host]) -> Iterator[list[Company]]:
    with ExitStack() as stack:
        terminals = [stack.enter_context(terminal_in(it.home, on=it.as_user)) for it in hosts]
        companies = [*map(Company, hosts, terminals, strict=False)]
        for company in companies:
            company.type("export TWINLEDGER_LISTEN__HTTP=127.0.0.1:7301")
        yield companies


def all_follow(companies: Sequence[Company], block: Block) -> None:
    with ThreadPoolExecutor(len(companies)) as threads:
        list(threads.map(lambda company: company.follow(block), companies))


def sign_genesis(author: Company, others: Sequence[Company]) -> None:
    """Goes from join files to the author's node, and the whole genesis file in every home."""
    for other in others:
        other.mail("node/join.json", author, f"{other.name}.join.json")
    author.follow(CREATE)
    for other in others:
        author.mail("draft.json", other, "draft.json")
    all_follow(others, SIGN)
    for other in others:
        other.mail(f"{other.name}.signed.json", author, f"{other.name}.signed.json")
    author.follow(MERGE)
    for other in others:
        author.mail("node/genesis.json", other, "node/genesis.json")


def test_a_founder_types_three_commands_and_a_newcomer_at_most_four():
    for path in ((KEYS, CREATE, MERGE), (KEYS, SIGN, SET_UP)):
        assert sum(len(block.lines) for block in path) == 3
    joining = [block for block in commands_of("join.md") if block.section == "join"]
    lines = [line for block in joining for line in block.lines]
    assert 0 < sum("--devnet" not in line for line in lines) <= 4


@pytest.mark.full
def test_four_companies_found_a_fifth_joins_and_a_walled_in_node_names_the_cause():
    with hosts_named([*FOUNDERS, "plant"]) as hosts, operators_of(hosts) as companies:
        *founders, newcomer = companies
        all_follow(founders, KEYS)
        sign_genesis(founders[0], founders[1:])
        all_follow(founders[1:], SET_UP)
        for home in (each.host.home for each in founders):
            file, stored = home / "node/genesis.json", home / "node/data/genesis.json"
            assert set(home.rglob("genesis.json")) == {file, stored}
            assert file.read_bytes() == stored.read_bytes()
        founders[0].type("twinledger genesis show node/genesis.json")
        founders[0].terminal.type(
            block for block in blocks_of(OPERATIONS / "founding.md") if block.language != COMMANDS
        )
        *early, late = founders
        all_follow(early, START)
        all_follow(early, WRITE)
        check_finds_the_firewall(late)
        late.follow(START)
        late.follow(WRITE)
        join(newcomer, founders)
        assert "flow" in newcomer.type("twinledger twin get pump-of-regulator --node plant-1")
        a_walled_in_node_names_the_cause(late, founders[0])


def check_finds_the_firewall(company: Company) -> None:
    check = "twinledger node check --config node/node.toml"
    company.host.drop_incoming("tcp dport 7201")
    assert re.search(
        rf"failed +from peers +No peer has reached me at {company.name}.example:7201",
        company.type(f"! {check} --wait 2"),
    )
    company.host.accept_incoming()
    assert re.search(r"ok +from peers +192\.0\.2\.", company.type(f"{check} --wait 60"))


def join(newcomer: Company, members: Sequence[Company]) -> None:
    """Follows the page on joining, as it says to in a real consortium."""

    def real(text: str) -> str:
        text = re.sub(r"--devnet D( --as \S+)?", "--profile node/admin.toml", text)
        return text.replace("127.0.0.1", "plant.example").replace("D/genesis", "plant/genesis")

    _, keys, admitting, start, write, history = commands_of("join.md")
    propose, vote, profile = map(real, admitting.lines)
    proposer, *voters, _ = members
    newcomer.type(real(keys.text))
    newcomer.mail("plant/join.json", proposer, "plant/join.json")
    proposer.type(propose)
    for voter in voters:
        voter.type(vote)
    proposer.type(profile)
    proposer.mail("node/genesis.json", newcomer, "plant/genesis.json")
    proposer.mail("fresh.toml", newcomer, "fresh.toml")
    newcomer.type(real(start.text))
    newcomer.type(write.text)
    assert "plant/admin" in proposer.type(real(history.text))
    newcomer.await_ready()


def a_walled_in_node_names_the_cause(walled: Company, other: Company) -> None:
    cause = f"No peer has reached me at {walled.name}.example:7201, although I reach"
    walled.await_ready()
    assert walled.status()["warnings"] == []
    walled.host.drop_incoming("tcp dport { 7201, 7101 }")
    until(lambda: cause in walled.probe("/readyz"), "the cause in /readyz")
    assert walled.probe("/readyz").startswith("503 ")
    assert walled.probe("/livez") == "200 ok\n"
    status = walled.status()
    assert cause in str(status["warnings"])
    assert "quorum-loss" not in str(status["warnings"])
    assert (status["ready"], {peer["reaches_node"] for peer in status["peers"]}) == (False, {False})

    other.type("twinledger twin create meanwhile --profile node/admin.toml")
    walled.host.accept_incoming()
    walled.await_ready()
    until(lambda: "No peer" not in str(walled.status()["warnings"]), "the end of the warning")


@pytest.mark.full
def test_a_company_that_allows_only_outgoing_connections_takes_part_through_a_tunnel():
    if not os.access(SSHD, os.X_OK) or not shutil.which("ssh"):
        pytest.skip("OpenSSH is not installed: sudo apt-get install openssh-server")
    keys, set_up, start = commands_of("tunnel.md")
    with (
        hosts_named(["relay", "utility", "sensors"], {"relay": "tunnel"}) as (relay, *hosts),
        operators_of(hosts) as (utility, sensors),
    ):
        sensors.host.drop_incoming("tcp flags & (syn | ack) == syn")
        utility.follow(KEYS)
        sensors.type(keys.text)
        sign_genesis(utility, [sensors])
        assert "share one address" in sensors.type(set_up.text)
        let_in(sensors, relay)
        utility.follow(START)
        sensors.type(start.text)
        for twin in ("first", "second"):  # with two nodes, a write needs both
            cause = "No peer has reached me at relay.example:7201"
            until(lambda: cause in sensors.probe("/readyz"), "the cause in /readyz")  # noqa: B023
            with sshd_on(relay):
                sensors.await_ready()
                through = "--node sensors-1 --profile node/admin.toml"
                utility.type(f"twinledger twin create {twin} {through}")
                assert "sensors-1" in utility.type(f"twinledger node status {through}")


def let_in(company: Company, relay: Host) -> None:
    """Gives the relay the page's settings, and both sides each other's key."""
    (settings,) = (it for it in blocks_of(OPERATIONS / "tunnel.md") if it.language == "text")
    relay.administer("ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", "host")
    own = f"HostKey {relay.home}/host\nPidFile none\n{settings.text}"
    relay.receive("sshd_config", own.encode())
    relay.administer("sh", "-c", "mount -t tmpfs tmpfs /run && mkdir -m 755 /run/sshd")
    known = b"relay.example " + (relay.home / "host.pub").read_bytes()
    company.host.receive(".ssh/known_hosts", known)
    company.type("ssh-keygen -q -N '' -t ed25519 -f .ssh/id_ed25519")
    relay.receive(".ssh/authorized_keys", (company.host.home / ".ssh/id_ed25519.pub").read_bytes())


@contextmanager
def sshd_on(relay: Host) -> Iterator[None]:
    """Runs sshd in a process namespace, so that its connections end with it."""
    alone = ["unshare", "--pid", "--kill-child", SSHD, "-D", "-e", "-f"]
    with subprocess.Popen([*relay.as_root, *alone, Path(relay.home, "sshd_config")]) as server:
        try:
            yield
        finally:
            server.send_signal(signal.SIGKILL)
