"""A check finds a change in any table, and names the table and the key."""

import sqlite3
from contextlib import closing

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.execution.chain import MemoryState
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import (
    METERS,
    TANK,
    execute,
    opened,
    postgresql_in_the_long_suite,
    pruned,
    story,
    without_writes,
)
from tests.support.twins.build import model, prop
from twinledger.client import operations as op
from twinledger.core.ledger.trees import state_tree
from twinledger.core.ledger.trees.state_tree_page import make_leaf
from twinledger.mirror.database import checking, findings, schema, subtrees
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.roots import tree_root
from twinledger.v1.operation_pb2 import MigrateTwin, Operation

pytestmark = pytest.mark.slow

PUMP = "twin_id = 'pump'"
ORIGIN = "'a/admin', NULL, 0, 1, 0, ''"
TAMPERED = {
    # The table, a statement, and the key of a finding in that table.
    "mirror": ("UPDATE mirror SET update_count = 1", "update_count"),
    "twins": (f"UPDATE twins SET owner = 'maker' WHERE {PUMP}", "pump"),
    "properties": ("UPDATE properties SET number = 16 WHERE number = 15", "pump reported starts"),
    "relationships": ("UPDATE relationships SET target_id = 'sea'", "pump feeds sea"),
    "series": ("DELETE FROM series WHERE name = 'mode'", "pump mode"),
    "typed_values": (
        "UPDATE typed_values SET int64 = 16 WHERE key = 'reported/starts'",
        "pump reported/starts  0",
    ),
    "contents": (
        f"INSERT INTO contents VALUES ('pump', 'file/a', 1, '00', '', 'c', FALSE, {ORIGIN})",
        "pump file/a",
    ),
    "content_holders": (
        "INSERT INTO content_holders VALUES ('pump', 'file/a', 'c', 1, 0)",
        "pump file/a c",
    ),
    "totals": ("UPDATE totals SET sum = 1", "pump mode day 1795305600000000"),
    "rules": ("UPDATE rules SET reads = FALSE", "pump member:maker  grant"),
    "sign_offs": ("INSERT INTO sign_offs VALUES ('a', 'b', TRUE, '', 1, '', NULL)", "a b"),
    "fleet_rules": (
        "INSERT INTO fleet_rules VALUES ('a', 'everyone', 'b', 'c', 'grant', TRUE, '', NULL)",
        "a everyone b c grant",
    ),
    "model_families": ("DELETE FROM model_families", f"{TANK} dtmi:utility:Tank"),
    "approvals": (
        "INSERT INTO approvals VALUES (1, '', '', '', 1, '', '', 0, 0, 1, '', NULL, NULL, NULL)",
        "1",
    ),
    "approval_seats": ("INSERT INTO approval_seats (approval, party) VALUES (1, 'a')", "1 a"),
    "corrections": (
        (
            "INSERT INTO corrections VALUES ('pump', 'flow', 0, 1, 0, 0, 1, '1', TRUE, NULL, NULL,"
            " NULL, NULL, '', 1, '', NULL, 0, 1, 0, '')"
        ),
        "pump flow 0 1 0",
    ),
    "replaced_samples": (
        "INSERT INTO replaced_samples VALUES (8, 0, 1, 0, 2, NULL, 1, NULL, NULL, 1, 1, 1, 2, 0)",
        "8 0 1 0 2",
    ),
    "approval_twins": ("INSERT INTO approval_twins VALUES (1, 'pump', NULL)", "1 pump"),
    "approval_attempts": (
        "INSERT INTO approval_attempts VALUES (7, 0, 1, 1, TRUE, 0, NULL, NULL)",
        "7 0 1",
    ),
    "models": ("UPDATE models SET name = 'Vat'", "dtmi:utility:Tank;1"),
    "twin_rules": ("INSERT INTO twin_rules VALUES ('a/b', 1, 0)", "a/b"),
    "rule_versions": (
        f"INSERT INTO rule_versions VALUES ('a/b', 1, '', '', '', NULL, {ORIGIN}, NULL, '', 0)",
        "a/b 1",
    ),
    "rule_inputs": ("INSERT INTO rule_inputs VALUES ('a/b', 1, 'x', NULL)", "a/b 1 x"),
    "followed_rules": ("INSERT INTO followed_rules VALUES ('pump', 'a/b', 1)", "pump a/b"),
    "rule_runs": ("INSERT INTO rule_runs VALUES ('pump', 'a/b', 1, 2, NULL)", "pump a/b"),
    "fan_outs": ("INSERT INTO fan_outs VALUES ('pump', 'a/b', 1, 0, 2, 1, 0, FALSE)", "pump a/b"),
    "alarms": (
        f"INSERT INTO alarms VALUES ('a', 9, 'b', '', '', 0, '', '', {ORIGIN}, FALSE, NULL)",
        "a 9",
    ),
    "alarm_closings": (f"INSERT INTO alarm_closings VALUES ('a', 9, 'b', 8, '', {ORIGIN})", "a 9"),
    "alarm_counts": (
        "INSERT INTO alarm_counts VALUES ('a', 'b', TRUE, 'c', 1, 1, 1)",
        "a b True c",
    ),
    "rule_acceptances": (f"INSERT INTO rule_acceptances VALUES ('a/b', 'c', 1, {ORIGIN})", "a/b c"),
    "firings": (
        "INSERT INTO firings VALUES (7, 0, 1, 'a/b', 1, 'pump', FALSE, 0, 0, NULL, NULL, NULL)",
        "7 0 1",
    ),
    "members": ("UPDATE members SET admins = 'maker/thief'", "maker"),
    "removed_members": ("INSERT INTO removed_members VALUES ('maker', 1)", "maker"),
    "nodes": ("UPDATE nodes SET voter = FALSE", "utility-1"),
    "identities": ("UPDATE identities SET role = 'admin'", "utility/gateway"),
    "proposals": ("UPDATE proposals SET status = 'passed'", "1"),
    "votes": ("INSERT INTO votes VALUES (1, 'maker', TRUE)", "1 maker"),
    "twin_counts": ("UPDATE twin_counts SET count = 2 WHERE retired", " utility True"),
    "blocks": ("UPDATE blocks SET time_us = 0 WHERE height = 4", "4"),
    "transactions": ("UPDATE transactions SET authors = 'maker/admin' WHERE height = 7", "7 0"),
    "updates": (f"UPDATE updates SET kind = 'RELATED' WHERE {PUMP} AND version = 1", "pump 1"),
    "changes": (
        f"UPDATE changes SET json = '7', number = 7 WHERE {PUMP} AND json = '6'",
        "pump reported/starts 7",
    ),
    "samples": (
        "UPDATE sample_rows SET number = 1.25 WHERE number = 1.5",
        "pump flow 1795305599999998 5 0",
    ),
    "series_ids": ("UPDATE series_ids SET height = 0 WHERE series = 'flow'", "pump flow"),
    "sample_rows": ("INSERT INTO sample_rows VALUES (9, 0, 1, 0, NULL, 1, NULL, NULL, 1)", "9"),
    "subtrees": ("INSERT INTO subtrees VALUES (1, 0, :identity, 255)", "1 0"),
    "records": ("DELETE FROM records WHERE key = :relationship", "twin/pump"),
    "record_versions": ("DELETE FROM record_versions WHERE key = :relationship", "2"),
}
DEEPER = [
    ("records", "DELETE FROM records WHERE key = :identity", ""),
    (
        "records",
        "UPDATE records SET value = :identity WHERE key = :identity",
        "identity/utility/gateway",
    ),
    ("blocks", "DELETE FROM blocks WHERE height = 4", "4"),
    ("blocks", "UPDATE blocks SET header = :identity WHERE height = 4", "4"),
    ("blocks", "UPDATE blocks SET header = :header WHERE height = 4", "5"),
    ("transactions", "UPDATE transactions SET signed = :identity WHERE code = 'MALFORMED'", "3"),
    ("transactions", "DELETE FROM transactions WHERE height = 7", "7"),
    ("changes", "UPDATE changes SET number = 7 WHERE json = '6'", "pump reported/starts 7"),
    (
        "changes",
        "UPDATE changes SET copied_at_height = 7 WHERE json = '6'",
        "pump reported/starts 7",
    ),
    ("changes", "DELETE FROM changes WHERE copied_at_height = 5", "tank reported/volume"),
]
BYTES = {"relationship": b"relationship/pump/feeds/tank", "identity": b"identity/utility/gateway"}


def tamper(url, statement):
    header = story().blocks[4].header.encode()
    assert execute(url, statement, **BYTES, header=header[:-1] + bytes([header[-1] ^ 1]))


def keys(report, table):
    return [finding.key for finding in report.findings if finding.table == table]


@postgresql_in_the_long_suite
def test_a_sound_database_has_no_findings(filled, monkeypatch):
    report = check(filled)
    assert (report.height, report.findings, report.finding_count) == (story().height, (), 0)
    assert report.records == len(story().states[-1])
    assert report.transactions == sum(
        len(block.body.transactions) for block in story().blocks if block.body
    )
    monkeypatch.setattr(checking, "_PENDING_ROWS_MAX", 0)
    assert check(filled) == report


def test_a_change_in_any_table_is_found_with_its_key(shared, filled):
    others = {"version_ranges", "replay_failures"}  # the first has its findings in record_versions
    # See test_checkpoints, test_custody, episodes/test_upkeep and the tests of the lake.
    others |= {table.name for table, since in schema.ADDED_IN.items() if since == 15}
    assert {*TAMPERED, *others} == {*schema.metadata.tables, "samples"}
    for statement, _ in TAMPERED.values():
        tamper(shared[0], statement)
    report = check(filled)
    for table, (_, key) in TAMPERED.items():
        assert key in keys(report, table), table
    in_state = {finding.table for finding in report.findings if finding.in_state}
    assert in_state == {
        "records",
        "record_versions",
        *(table.name for table in schema.STATE_TABLES if table.name not in others),
    }
    assert "series pump mode: is missing, though the records have it" in map(str, report.findings)


@postgresql_in_the_long_suite
def test_changes_of_hashed_bytes_and_of_past_values_are_found(shared, filled):
    cases = [DEEPER[number] for number in (0, 4, 5, 7)]
    for _, statement, _ in cases:
        tamper(shared[0], statement)
    report = check(filled)
    for table, statement, key in cases:
        assert key in keys(report, table), statement


@pytest.mark.full
@pytest.mark.parametrize(
    ("table", "statement", "key"), [*DEEPER, *((name, *case) for name, case in TAMPERED.items())]
)
def test_each_change_is_found_alone_in_both_databases(shared, filled, table, statement, key):
    tamper(shared[0], statement)
    assert key in keys(check(filled), table)


@postgresql_in_the_long_suite
def test_samples_are_compared_with_the_totals_of_every_hour_that_is_complete(shared, writer):
    url, database, _ = shared
    writer.append([*pruned(*story().blocks[:3]), *without_writes(*story().blocks[3:])])
    assert check(database).height is None
    writer.replace_state(story().height, story().states[-1])
    assert not check(database).findings  # two of the three samples of flow were pruned
    tamper(url, """UPDATE sample_rows SET json = '"hand"' WHERE type = 'text'""")
    problems = {finding.key: finding.problem for finding in check(database).findings}
    assert "digest" in problems["pump mode 1795305600000000"]


@postgresql_in_the_long_suite
def test_the_hashes_for_tiles_are_computed_again(shared, writer, monkeypatch):
    monkeypatch.setattr(subtrees, "WIDTH", 2)
    writer.append(story().blocks)
    tamper(shared[0], "UPDATE subtrees SET hash = :identity WHERE level = 3")
    assert list(map(str, check(shared[1]).findings)) == [
        "subtrees 3 0: differs from the stored blocks"
    ]


@postgresql_in_the_long_suite
def test_a_check_sees_one_snapshot_while_the_mirror_writes(database, writer, monkeypatch):
    writer.append(story().blocks[:2])
    compare = findings.Findings.compare

    def write_meanwhile(self, source):
        writer.append(story().blocks[writer.position().next_height :])
        compare(self, source)

    monkeypatch.setattr(findings.Findings, "compare", write_meanwhile)
    report = check(database)
    assert (report.height, report.findings, writer.position().height) == (1, (), story().height)


@pytest.mark.full
def test_the_findings_of_a_table_are_bounded_and_all_are_counted(shared, filled):
    tamper(shared[0], "UPDATE twins SET version = 99")
    report = check(filled)
    assert (len(report.findings), report.finding_count) == (20, METERS + 2)


def test_an_index_of_sqlite_that_disagrees_with_its_table_is_found(tmp_path):
    with opened(str(tmp_path / "mirror")) as (_, writer):
        writer.append(story().blocks[:2])
    with closing(sqlite3.connect(tmp_path / "mirror")) as connection, connection:
        connection.execute("PRAGMA writable_schema = ON")
        swap = "replace(sql, '(owner', '(model') WHERE name = 'twins_by_owner'"
        connection.execute(f"UPDATE sqlite_schema SET sql = {swap}")
    with opened(str(tmp_path / "mirror")) as (database, _):
        assert "twins_by_owner" in keys(check(database), "(file)")[0]


@settings(max_examples=20)
@given(st.sets(st.binary(min_size=2, max_size=2), max_size=12), st.sampled_from([0, 1, 30]))
def test_the_root_of_sorted_leaves_is_that_of_the_ledgers_tree(beginnings, shared_bytes):
    paths = sorted((bytes(shared_bytes) + each).ljust(32, b"\1") for each in beginnings)
    leaves = [(path, make_leaf(path, bytes(32))) for path in paths]
    expected = state_tree.PageWriter(MemoryState(), 0).finish(None, list(leaves)).root
    assert tree_root((path, leaf[:32]) for path, leaf in leaves) == expected


def test_an_increment_of_an_int_that_a_migration_made_a_double_is_no_finding(tmp_path):
    migration = MigrateTwin(twin_id="tank", model=TANK, properties=["reported/v"], value_bytes=9)
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(op.register_model(model(TANK, prop("v", "double"))))
        mirrored.run(op.create_twin("tank", set={"v": 2**53}))
        mirrored.run(Operation(migrate_twin=migration))
        mirrored.run(op.update_twin("tank", increment={"v": 1}))  # a double rounds that away
        assert check(mirrored.database).findings == ()
