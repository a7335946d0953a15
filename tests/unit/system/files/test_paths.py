"""A file that cannot be looked at is never taken for an absent one, on any Python."""

import re
from pathlib import Path

import pytest

from twinledger.system.files import paths

SOURCES = Path(paths.__file__).parents[2]


def test_files_folders_and_absent_names_are_told_apart(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.touch()
    names = [tmp_path, file, tmp_path / "absent", file / "below"]
    assert [paths.exists(name) for name in names] == [True, True, False, False]
    assert [paths.is_dir(name) for name in names] == [True, False, False, False]
    assert [paths.is_file(name) for name in names] == [False, True, False, False]


@pytest.mark.parametrize("question", [paths.exists, paths.is_dir, paths.is_file])
def test_an_error_of_the_disk_is_raised(tmp_path: Path, question) -> None:
    with pytest.raises(OSError, match="too long"):  # an error that even root can cause
        question(tmp_path / ("x" * 300))


@pytest.mark.parametrize("part", ["server", "system/credentials", "mirror/lake", "mirror/iceberg"])
def test_nothing_that_looks_at_stored_data_or_keys_asks_pathlib(part: str) -> None:
    asking = re.compile(r"\.(exists|is_dir|is_file)\(\)")
    files = sorted((SOURCES / part).rglob("*.py"))
    assert files
    assert [file.name for file in files if asking.search(file.read_text())] == []
