"""The documents' links work, and what they name exists."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
DOCS = ROOT / "docs"
PAGES = sorted([*ROOT.glob("*.md"), *DOCS.rglob("*.md")])
SOURCES = [ROOT, *(ROOT / top / "twinledger" for top in ("node", "consensus", "proto"))]
LINK = re.compile(r"\]\(([^)#:\s]+)(?:#[^)]*)?\)")


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_to_a_file_leads_somewhere(page: Path) -> None:
    links = LINK.findall(re.sub(r"```.*?```|`[^`\n]*`", "", page.read_text(), flags=re.DOTALL))
    assert [link for link in links if not (page.parent / link).exists()] == []


def anchors_of(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def test_every_link_to_a_heading_leads_somewhere() -> None:
    """As a git host names headings. scripts/docs checks the links into generated references."""
    anchors = {page: anchors_of(page) for page in PAGES}
    broken = [
        f"{page.relative_to(ROOT)}: {file}#{anchor}"
        for page in PAGES
        for file, anchor in re.findall(r"\]\(([^)#:\s]*)#([^)\s]+)", page.read_text())
        if "reference/" not in file
        and anchor not in anchors.get((page.parent / (file or page.name)).resolve(), ())
    ]
    assert broken == []


def test_every_page_says_in_its_first_paragraph_whom_it_is_for() -> None:
    silent = [
        str(page.relative_to(DOCS))
        for page in DOCS.rglob("*.md")
        if not re.search(r"(?:^\*?|[.?]\s)For ", page.read_text().split("\n\n")[1])
    ]
    assert silent == []


def test_every_service_unit_gives_up_its_privileges() -> None:
    units = [file.read_text() for file in DOCS.glob("operations/systemd/*.service")]
    assert len(units) >= 3
    for line in (
        "CapabilityBoundingSet=",
        "NoNewPrivileges=yes",
        "SystemCallFilter=@system-service",
    ):
        assert all(line in unit.splitlines() for unit in units), line


BY_NAME = re.compile(
    r"\b(?:(?:pip3?|pipx|uv|poetry)(?: tool)? (?:install|add|run|download)|uvx)\b[^`\n#]*?"
    r"[\s'\"]twinledger(?![\w/-]|\[[\w,-]+\] @ git\+)"
)
"""A command that would fetch whatever a package index has under our name; a git URL does not."""


def test_nothing_advises_installing_by_a_name_that_a_stranger_could_take() -> None:
    assert BY_NAME.search("python -m pip install --upgrade 'twinledger[node]'")
    assert not BY_NAME.search("pip install 'twinledger[node] @ git+file://localhost/source'")
    sources = [file for root in SOURCES[1:] for file in root.rglob("*.py")]
    scripts = [file for file in (ROOT / "scripts").iterdir() if file.is_file()]
    files = [*PAGES, *sources, *scripts, *DOCS.rglob("*.py")]
    assert [file for file in files if BY_NAME.search(file.read_text())] == []


def test_every_page_can_be_reached_from_the_index() -> None:
    unreached, waiting = set(PAGES) - set(ROOT.glob("*.md")), [DOCS / "README.md"]
    while waiting:
        page = waiting.pop()
        linked = {(page.parent / link).resolve() for link in LINK.findall(page.read_text())}
        waiting += linked & unreached
        unreached -= linked
    assert unreached <= {DOCS / "README.md"}


def test_every_page_that_the_program_names_exists() -> None:
    sources = [file.read_text() for root in SOURCES[1:] for file in root.rglob("*.py")]
    named = {page for text in sources for page in re.findall(r"docs/[\w/-]+\.md", text)}
    assert {page for page in named if not (ROOT / page).exists()} == set()


def test_the_index_of_operations_leads_to_every_page() -> None:
    operations = DOCS / "operations"
    linked = set(LINK.findall((operations / "README.md").read_text()))
    pages = {page.name for page in operations.glob("*.md")} - {"README.md"}
    assert pages <= linked


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_source_file_that_a_page_names_exists(page: Path) -> None:
    paths = re.findall(r"`(\w+(?:/\w+)+\.py)`", page.read_text())
    assert [path for path in paths if not any((root / path).exists() for root in SOURCES)] == []


def test_every_test_that_the_page_of_faults_cites_exists() -> None:
    cited = re.findall(r"`(test_\w+)`", (ROOT / "docs/architecture/faults.md").read_text())
    assert set(cited) - {file.stem for file in (ROOT / "tests").rglob("test_*.py")} == set()


def defined(wanted: set[str]) -> set[str]:
    """Returns the classes and their methods in the files that may define one of these names."""
    heading = re.compile(rf"class ({'|'.join(each.partition('.')[0] for each in wanted)})\b")
    files = [file for root in SOURCES[1:] for file in root.rglob("*.py*") if file.suffix != ".pyc"]
    return {
        named
        for file in files
        if heading.search(source := file.read_text())
        for node in ast.parse(source).body
        if isinstance(node, ast.ClassDef)
        for named in (node.name, *(f"{node.name}.{getattr(m, 'name', '')}" for m in node.body))
    }


@pytest.mark.parametrize("name", ["README.md", "extending.md"])
def test_every_class_and_method_that_the_architecture_names_exists(name: str) -> None:
    text = (DOCS / "architecture" / name).read_text()
    named = set(re.findall(r"`([A-Z][a-z]\w*(?:\.\w+)?)`", text))
    of_the_wire = {"Submit", "ForwardTransactions", "Prove", "Operation.kind"}
    assert named - defined(named) == named & of_the_wire
