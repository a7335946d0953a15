"""A story's ending as text and as JSON, and the list of stories."""

import json
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from twinledger import demos
from twinledger.cli.local.demo import demo
from twinledger.demos.runner import ending_json, ending_text
from twinledger.demos.stage import Ending, Figure

GOOD = [Figure("readings", 20_952, 20_952, "[of all]"), Figure("pause", 0.5, note="seconds")]


def test_figures_that_are_as_expected_or_only_reported_do_not_fail() -> None:
    summary = json.loads(json.dumps(ending_json(Ending(GOOD))))
    assert (summary["ok"], summary["failures"]) == (True, [])
    assert [each["value"] for each in summary["figures"]] == [20_952, 0.5]


def test_every_figure_that_differs_is_named_even_if_zero_was_expected() -> None:
    wrong = [Figure("lost", 1, 0), Figure("equal", value=False, expected=True)]
    summary = ending_json(Ending([*GOOD, *wrong]))
    assert summary["ok"] is False
    assert summary["failures"] == ["lost: 1 instead of 0", "equal: False instead of True"]


def test_the_table_marks_only_what_was_checked() -> None:
    text = ending_text(Ending([*GOOD, Figure("lost", 1, 0)]))
    rows = [" ".join(line.split()) for line in text.strip().splitlines()]
    assert rows == ["readings 20,952 ✓ [of all]", "pause 0.5 seconds", "lost 1 ✗ expected 0"]


def test_without_a_name_the_command_lists_every_story_in_the_package() -> None:
    listed = {each["name"] for each in json.loads(CliRunner().invoke(demo, ["--json"]).stdout)}
    folders = {file.parent.name for file in Path(demos.__file__).parent.glob("*/story.py")}
    assert "water" in folders
    assert listed == folders


def test_every_published_file_has_its_source_and_licence_beside_it() -> None:
    files = [*Path(demos.__file__).parent.glob("*/data/*")]
    assert files
    for file in files:
        note = file.with_name("README.md").read_text()
        assert "licen" in note.lower()
        assert file.name == "README.md" or file.stem in note


@pytest.mark.parametrize("name", demos.STORIES)
def test_every_page_has_the_same_parts_and_the_title_that_its_story_prints(name: str) -> None:
    page = (Path(__file__).parents[3] / "docs" / "stories" / f"{name}.md").read_text()
    title, *parts = re.findall(r"^#+ (.*)", page, re.MULTILINE)
    assert f'"{title}"' in (Path(demos.__file__).parent / name / "story.py").read_text()
    assert parts == [
        "What happens",
        "The figures of a run",
        "What is real, and what is not",
        "Limits",
    ]
