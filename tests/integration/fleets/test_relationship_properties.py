"""Properties of relationships are written, shown, proven, imported and exported."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.user import User
from tests.support.nodes.previewing import BIG_PACK, PACK, Site, feeds, interface
from twinledger.client import SyncLedger


def properties(ledger: SyncLedger, twin_id: str) -> Any:
    ledger.linearize()
    (relationship,) = ledger.twins.get(twin_id).relationships
    return relationship.properties


def pair(ledger: SyncLedger, prefix: str, model: str = BIG_PACK) -> tuple[str, str, str]:
    for end in "ab":
        ledger.twins.create(f"{prefix}-{end}", model=model)
    return f"{prefix}-a", "feeds", f"{prefix}-b"


def azure(site: Site, ends: tuple[str, str, str], **values: Any) -> Path:
    keys = dict(zip(("$sourceId", "$relationshipName", "$targetId"), ends, strict=True))
    return site.file("azure.json", [keys | values])


def test_the_command_line_types_shows_proves_and_replaces_them(
    site: Site, ledger: SyncLedger, tmp_path: Path
):
    relate = ("twin", "relate", *pair(ledger, "cli"))
    site.fail("feeds/colour is not defined", *relate, "colour=red")
    site.type(*relate, "length=10", "code=007", "medium=water")
    assert repr(properties(ledger, "cli-a")) == "{'code': '007', 'length': 10.0, 'medium': 2}"
    assert 'code="007", length=10.0, medium=2' in site.type("twin", "get", "cli-a")
    assert '"length": 10.0' in site.type("twin", "history", "cli-a")
    assert "with {length: double, code: string" in site.type("model", "show", BIG_PACK)
    key = "relationship/feeds/cli-b"
    site.type("twin", "prove", "cli-a", "--property", key, "--out", tmp_path / "link.proof")
    output = User().type(
        "verify", tmp_path / "link.proof", "--chain-id", site.profile.chain_id.hex()
    )
    assert "with the properties" in " ".join(output.split())
    site.fail("--replace", *relate, "length=11")
    assert '{"length": 11.0}' in site.type(*relate, "length=11", "--replace", "--dry-run")
    site.type(*relate, "length=11", "--replace", "--expected-version", 2)
    assert properties(ledger, "cli-a") == {"length": 11.0}


def test_a_program_may_name_an_enums_value_and_a_migration_lists_what_does_not_fit(
    site: Site, ledger: SyncLedger
):
    ends = pair(ledger, "sdk", PACK)
    ledger.twins.relate(*ends, properties={"code": "x"})
    ledger.twins.relate(*ends, properties={"medium": "air", "length": 1.5}, replace=True)
    assert properties(ledger, "sdk-a") == {"medium": 1, "length": 1.5}
    newer = interface("dtmi:utility:Pack;2", feeds(length="double"))
    site.type("model", "add", site.file("newer.json", newer))
    output = site.fail("relationship/feeds/sdk-b", "twin", "migrate", "sdk-a", newer["@id"])
    assert "feeds/medium is not defined" in output


def test_a_repeated_import_compares_them(site: Site, ledger: SyncLedger):
    ends = pair(ledger, "azure")
    site.fail("feeds/colour is not defined", "import", azure(site, ends, colour="red"), "--yes")
    site.type("import", azure(site, ends, length=10), "--yes")
    assert ledger.imports.plan(azure(site, ends, length=10)).new.total == 0
    site.type("import", azure(site, ends, medium="water"), "--yes")
    assert repr(properties(ledger, "azure-a")) == "{'length': 10.0, 'medium': 2}"
    site.fail("is 10.0, not 12.0", "import", azure(site, ends, length=12), "--yes")
    site.type("import", azure(site, ends, length=12), "--yes", "--on-conflict", "write")
    assert properties(ledger, "azure-a") == {"length": 12.0, "medium": 2}


def test_a_table_has_them_in_the_columns_that_are_named(site: Site, ledger: SyncLedger):
    row = ",".join(pair(ledger, "table"))
    table = site.file("links.csv", f"source,name,target,Meters,code,note\n{row},2.5,17,old\n")
    site.type("import", table, "--column", "Meters=length", "--column", "code", "--yes")
    assert properties(ledger, "table-a") == {"length": 2.5, "code": "17"}


@pytest.mark.parametrize("form", ["archive", "csv", "xlsx", "azure"])
def test_each_export_brings_them_back(site: Site, ledger: SyncLedger, tmp_path: Path, form: str):
    ends, values = pair(ledger, f"trip-{form}"), {"length": 0.1, "code": '=1,"é"'}
    ledger.twins.relate(*ends, properties=values)
    path = tmp_path / {"archive": "a.zip", "csv": "a", "xlsx": "a.xlsx", "azure": "a.ndjson"}[form]
    site.type("export", path, "--format", form, "--prefix", f"trip-{form}")
    ledger.twins.unrelate(*ends)
    site.type("import", path, "--yes")
    assert properties(ledger, ends[0]) == values


def test_under_protocol_1_an_import_reports_them_as_lost_and_adds_them_later(old_site: Site):
    with old_site.sync() as ledger:
        for end in "ab":
            ledger.twins.create(end, model=PACK)
        path = azure(old_site, ("a", "feeds", "b"), length=1.5, code="x")
        assert "properties of relationships: 2" in old_site.type("import", path, "--yes")
        assert properties(ledger, "a") == {}
        old_site.upgrade()
        assert "Not imported" not in old_site.type("import", path, "--yes")
        assert properties(ledger, "a") == {"length": 1.5, "code": "x"}
