"""Every page that has something to type is typed, and keeps its promises; `pages.py` says how."""

import asyncio
import re
import shutil
import time
from dataclasses import replace
from itertools import groupby
from pathlib import Path

import pytest

from tests.support.cli.pages import (
    COMMANDS,
    DOCS,
    FRONT_PAGE,
    OPERATIONS,
    OUTPUT,
    PROGRAM,
    PROGRAMS,
    ROOT,
    SKIPPED,
    Block,
    blocks_of,
    terminal_in,
)
from tests.support.lengths import only_full
from tests.support.nodes.accounts import WITHIN_S, same_head
from tests.support.nodes.devnets import talking_to
from tests.support.servers.key_holders import require_programs
from twinledger.client import connect
from twinledger.client import operations as op
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout
from twinledger.devnet.process import NodeProcess

GUIDES = [
    DOCS / name
    for name in (
        "aas.md",
        "alarms.md",
        "approvals.md",
        "buildings.md",
        "cli.md",
        "clients.md",
        "commands.md",
        "connectors/mqtt.md",
        "contracts.md",
        "custody.md",
        "epcis.md",
        "evidence.md",
        "fhir.md",
        "export.md",
        "graphs.md",
        "import.md",
        "models.md",
        "names.md",
        "predictions.md",
        "privacy.md",
        "private-series.md",
        "proofs.md",
        "publishing.md",
        "rest.md",
        "rules.md",
        "sdk.md",
        "telemetry.md",
        "time-travel.md",
        "tour.md",
        "webhooks.md",
    )
]
ALL = [FRONT_PAGE, *GUIDES, *sorted(DOCS.glob("stories/*.md")), *sorted(OPERATIONS.glob("*.md"))]
INSTALLING = [FRONT_PAGE, OPERATIONS / "install.md"]
"""Pages that begin without the program, and so clone it and build an environment."""
APART = [
    OPERATIONS / "README.md",  # the section that others do first
    OPERATIONS / "join.md",  # test_join.py
    OPERATIONS / "evidence.md",  # needs a liar
    OPERATIONS / "founding.md",  # test_founding.py
    OPERATIONS / "tunnel.md",  # test_companies.py
    OPERATIONS / "containers.md",  # test_containers.py
    OPERATIONS / "lake.md",  # needs a bucket and Spark: mirror/test_iceberg.py
    OPERATIONS / "old-samples.md",  # likewise
]
FIRST_READ = [FRONT_PAGE, DOCS / "tour.md"]
"""Pages that are typed without --full too, as are those on founding and joining."""
PRACTICE = "a-devnet-to-practise-on"
LIAR = (str(Path(__file__).with_name("lying_witness_node.py")),)


def name_of(page: Path) -> str:
    return str(page.relative_to(ROOT))


def typed(page: Path) -> list[Block]:
    return [block for block in blocks_of(page) if block.language in {COMMANDS, PROGRAM}]


def by_run(pages: list[Path]) -> list[object]:
    first = [page for page in pages if page in FIRST_READ]
    return [*first, *only_full(page for page in pages if page not in first)]


def test_the_front_page_works_in_order_once_the_environment_is_built(tmp_path: Path) -> None:
    (tmp_path / ".venv").symlink_to(PROGRAMS.parent)
    has_grpcurl = shutil.which("grpcurl")
    omitted = {"see-it-work"} if has_grpcurl else {"see-it-work", "submit-with-a-grpc-client"}
    with terminal_in(tmp_path, installed=False) as terminal:
        terminal.type(block for block in blocks_of(FRONT_PAGE) if block.section not in omitted)
        assert NodeProcess(tmp_path / "plant").pid is None
        assert terminal.warnings == []
    if not has_grpcurl:
        pytest.skip("grpcurl is not installed, so its section was left out; conda-forge has it")


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("page", by_run(INSTALLING), ids=name_of)
def test_a_page_that_begins_with_a_clone_works_without_the_program(
    page: Path, tmp_path: Path
) -> None:
    if page == FRONT_PAGE and not shutil.which("grpcurl"):
        pytest.skip("grpcurl is not installed; conda-forge has it")
    with terminal_in(tmp_path, installed=False) as terminal:
        terminal.type(blocks_of(page))
        assert page != FRONT_PAGE or terminal.warnings == []  # it begins with the quickstart


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    "page",
    by_run([page for page in ALL if typed(page) and page not in INSTALLING + APART]),
    ids=name_of,
)
def test_a_page_works_in_an_empty_folder(page: Path, tmp_path: Path) -> None:
    blocks = blocks_of(page)
    if any("mosquitto_pub" in each.text for each in blocks) and not shutil.which("mosquitto_pub"):
        pytest.skip("Mosquitto is not installed: sudo apt-get install mosquitto mosquitto-clients")
    if page.name == "clients.md" and not (shutil.which("grpcurl") and shutil.which("mvn")):
        pytest.skip("grpcurl or Maven is not installed; conda-forge has both")
    if page.name == "keys.md":
        require_programs("ssh-agent", "softhsm2-util", "pkcs11-tool")
    with terminal_in(tmp_path) as terminal:
        terminal.type(blocks)
        if page in FIRST_READ or page.parent.name == "stories":
            assert terminal.warnings == []
        if any(block.section == PRACTICE for block in blocks):
            # A page repairs whatever it breaks: all nodes are up and agree.
            asyncio.run(same_head(Layout.load(tmp_path / "D")))


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_the_tour_works_while_the_writers_own_node_is_down(tmp_path: Path) -> None:
    """Only the private value needs that node. No second one may be killed meanwhile."""
    kill = Block(COMMANDS, "twinledger devnet kill utility-1")
    restart = Block(COMMANDS, "twinledger devnet up --detach")
    with terminal_in(tmp_path) as terminal:
        for section, blocks in groupby(blocks_of(DOCS / "tour.md"), lambda block: block.section):
            if section.endswith("keep-a-value-private"):
                terminal.type([restart])
            terminal.type(blocks)
            if section.endswith(("start-four-companies", "kill-the-leader")):
                terminal.type([kill])
                assert NodeProcess(tmp_path / "D/nodes/utility-1").pid is None


@pytest.mark.full
def test_the_front_page_works_if_the_killed_node_is_the_writers_own(tmp_path: Path) -> None:
    (tmp_path / ".venv").symlink_to(PROGRAMS.parent)
    launching, printed = blocks_of(FRONT_PAGE, "launch-a-cluster")
    submitting, answered = blocks_of(FRONT_PAGE, "submit-with-a-grpc-client")
    assert "kill leader" in launching.text
    if not shutil.which("grpcurl"):
        pytest.skip("grpcurl is not installed; conda-forge has it")
    with terminal_in(tmp_path, installed=False) as terminal:
        text = launching.text.replace("kill leader", "kill utility-1")
        terminal.type([replace(launching, text=text), printed])
        terminal.type([Block(COMMANDS, "twinledger devnet kill utility-1")])
        # With bare gRPC the writer chooses the node.
        text = submitting.text.replace("--node utility-1", "--node maintenance-1")
        terminal.type([replace(submitting, text=text), answered])
        terminal.type(blocks_of(FRONT_PAGE, "join-as-a-member"))


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_the_page_on_evidence_works_once_a_witness_has_lied(tmp_path: Path) -> None:
    blocks = blocks_of(OPERATIONS / "evidence.md")
    with terminal_in(tmp_path) as terminal:
        terminal.type(block for block in blocks if block.section == PRACTICE)
        devnet = Devnet(Layout.load(tmp_path / "D"))
        asyncio.run(regulator_1_lied(devnet))
        terminal.type(block for block in blocks if block.section != PRACTICE)
        asyncio.run(same_head(devnet.layout))


def test_bash_completes_a_command_after_the_line_that_the_page_gives(tmp_path: Path) -> None:
    # Calls the function that bash has registered, as the Tab key does.
    press_tab = """
        read -r function _ < <(complete -p twinledger | sed 's/.*-F //')
        COMP_WORDS=(twinledger twin hi) COMP_CWORD=2
        $function twinledger
        echo "${COMPREPLY[@]}"
    """
    with terminal_in(tmp_path) as terminal:
        terminal.type(blocks_of(DOCS / "cli.md", "completion"))
        terminal.type([Block(COMMANDS, press_tab), Block(OUTPUT, "history")])


@pytest.mark.parametrize("page", ALL, ids=name_of)
def test_no_command_is_in_a_code_block_that_the_tests_skip(page: Path) -> None:
    commands = [block for each in ALL for block in typed(each) if block.language == COMMANDS]
    here_document = re.compile(r"<<'?(\w+)'?\n.*?^\1$", re.DOTALL | re.MULTILINE)
    scripts = [here_document.sub("", "\n".join(block.lines)) for block in commands]
    programs = {line.split()[0] for script in scripts for line in script.splitlines()}
    programs |= {"$", "sudo", "pip", "python", "systemctl", "docker"}
    for block in blocks_of(page):
        assert block.language in {COMMANDS, PROGRAM, OUTPUT, *SKIPPED}
        if block.language not in {COMMANDS, PROGRAM}:
            begun = {line.split()[0] for line in block.lines}
            assert not begun & programs, f"{page.name} has a command that is not in a block of sh"


# The typist itself.


def type_page(text: str, folder: Path) -> None:
    page = folder / "page.md"
    page.write_text(text)
    with terminal_in(folder) as terminal:
        terminal.type(blocks_of(page))


def test_the_folder_and_the_variables_last_from_block_to_block(tmp_path: Path) -> None:
    (tmp_path / "other.md").write_text(
        "# A\n```sh\nfalse\n```\n# Set up\n```sh\nmkdir a && cd a\nexport B=b\n```\n"
    )
    program = 'import os\nprint(os.path.basename(os.getcwd()), os.environ["B"])'
    first = '[Set up](other.md#set-up "do this first")'
    type_page(f"{first}\n```python\n{program}\n```\n```\na b\n```\n", tmp_path)


def test_a_later_section_that_is_done_first_is_not_typed_again(tmp_path: Path) -> None:
    first = '[Set up](#set-up "do this first")'
    type_page(f"{first}\n```sh\ncd a\ncd ..\n```\n# Set up\n```sh\nmkdir a\n```\n", tmp_path)


def test_a_fragment_runs_in_the_gap_of_the_program_above(tmp_path: Path) -> None:
    frame = "import asyncio\nasync def main(n):\n    ...  # here\nasyncio.run(main(7))"
    fragment = "print(await asyncio.to_thread(int, n))"
    type_page(f"```python\n{frame}\n```\n```python\n{fragment}\n```\n```\n7\n```", tmp_path)


@pytest.mark.parametrize(
    ("page", "complaint"),
    [
        ("```sh\nfalse | cat\ntrue\n```", "Exit code 1"),
        ("```python\nraise SystemExit(3)\n```", "failed"),
        ("```sh\necho one\n```\n```sh\necho two\n```\n```\none\n```", "promises"),
    ],
)
def test_a_page_fails_with_a_command_or_a_promise(
    page: str, complaint: str, tmp_path: Path
) -> None:
    with pytest.raises(AssertionError, match=complaint):
        type_page(page, tmp_path)


@pytest.mark.parametrize(
    ("promised", "printed", "kept"),
    [
        ("a  b\n\nc", "before\n a b\nc\nafter", True),
        ("a\nc", "a\nb\nc", False),
        ("a\n...\nc", "a\nb\nb\nc", True),
        ("lost 0", "lost 01", False),
        ("lost 0", "not lost 0", False),
        ("a … d", "a b c d", True),
        ("block 5, 15 of 5.0", "block 77, 15 of 5.0", True),
        ("block 5, 15 of 5.0", "block 5, 17 of 5.0", False),
        ("block 5, 15 of 5.0", "block 5, 15 of 7.0", False),
        ("head 71d378f8a79c2e78", "head 8902fef1aee229ba", True),
        ("head 71d378f8a79c2e78", "head unknown", False),
    ],
)
def test_only_the_parts_that_vary_may_differ(promised: str, printed: str, kept: bool) -> None:
    assert Block(OUTPUT, promised, varying=("5",)).is_in(printed) == kept


async def regulator_1_lied(devnet: Devnet) -> None:
    """Makes a witness lie until the others hold evidence, and then makes it honest again."""
    layout = devnet.layout
    *others, liar = layout.nodes
    assert liar.name == "regulator-1"
    await certify(layout, "pump-1")
    process = devnet.process(liar)
    process.ask_to_stop()
    process.end(time.monotonic() + WITHIN_S)
    process.start(LIAR)
    await certify(layout, "pump-2")
    for node in others:
        await convicted_at(layout, node.client_address)
    await devnet.restart(liar.name)


async def certify(layout: Layout, twin_id: str) -> None:
    """Creates a twin, so that there is a certified history."""
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        await ledger.submit(op.create_twin(twin_id), certified=True, timeout_seconds=WITHIN_S)


async def convicted_at(layout: Layout, address: str) -> None:
    deadline = time.monotonic() + WITHIN_S
    async with talking_to(layout, address) as ledger:
        while not await ledger.evidence():
            assert time.monotonic() < deadline, f"{address} never has the evidence"
            await asyncio.sleep(0.1)
