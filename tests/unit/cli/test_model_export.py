"""`model export` into a folder."""

import json

from twinledger.cli import models
from twinledger.system.files import platform


def test_ids_that_differ_only_in_case_get_two_files_on_a_disk_that_ignores_case(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(platform, "file_name", str.lower)
    models._write_folder(tmp_path, [{"@id": "dtmi:a:Pump;1"}, {"@id": "dtmi:a:pump;1"}])
    assert {file.name: json.loads(file.read_text())["@id"] for file in tmp_path.iterdir()} == {
        "a.pump-1.json": "dtmi:a:Pump;1",
        "a.pump-1+2.json": "dtmi:a:pump;1",
    }
