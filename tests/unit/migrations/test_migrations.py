"""A store of an earlier version is migrated at the start, whole or not at all."""

import logging
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import psycopg
import pytest

from tests.support.mirror.earlier import ask, downgrade
from tests.support.mirror.story import execute, opened, refused, story
from tests.support.servers.postgres import PASSWORD, postgres  # noqa: F401 - a fixture
from tests.unit.migrations.next_versions import (
    NOTE,
    NOTES,
    STEPS,
    SUBJECTS,
    Folder,
    Mirror,
    Outbox,
    Subject,
)
from twinledger.connectors import read_status
from twinledger.core.ledger.errors import Code
from twinledger.devnet.process import child_environment
from twinledger.mirror.database.connecting import Database
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.folder.draft import Draft
from twinledger.system.files.migration import Migration

pytestmark = pytest.mark.slow

OWN_MOUNTS = ("unshare", "--map-root-user", "--mount")
MEMORY = Path("/dev/shm")
"""A kill leaves the same files here as on a disk, and thousands of syncs cost nothing."""
KINDS = (*SUBJECTS, "postgresql")


def located(request, kind: str) -> tuple[str, str]:
    """Returns the name of a subject, and where to make it."""
    if kind == "postgresql":
        return "mirror", request.getfixturevalue("postgres").new_database()
    return kind, str(request.getfixturevalue("tmp_path") / "store" / kind)


def created(request, kind: str) -> Subject:
    name, location = located(request, kind)
    (request.getfixturevalue("tmp_path") / "store").mkdir()
    subject = SUBJECTS[name](location)
    subject.create()
    return subject


def versions_after(fault: str, name: str, location: str, *wrapper: str) -> list[int]:
    command = [
        *wrapper,
        sys.executable,
        "-m",
        "tests.unit.migrations.faults",
        fault,
        name,
        location,
    ]
    done = subprocess.run(
        command, env=child_environment(), capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return [*map(int, done.stdout.split())]


@pytest.mark.parametrize("kind", KINDS)
def test_the_start_migrates_once_and_logs_its_progress(request, kind, caplog):
    subject = created(request, kind)
    data, first = subject.start(), subject.format.version
    with subject.next_release(), caplog.at_level(logging.INFO, "twinledger.system.files.migration"):
        assert subject.start() == data
        lines = [*caplog.messages]
        assert subject.start() == data
        assert subject.state() == (first + STEPS, [NOTE + "++"] * NOTES)
    assert caplog.messages == lines
    assert f"to version {first + 1}, which earlier releases cannot open: notes get" in lines[0]
    assert sum("75 % (3 of 4)" in line for line in lines) == STEPS
    assert lines[-1].startswith("migrated the ")
    assert "correct-horse" not in caplog.text


@pytest.mark.parametrize("kind", KINDS)
def test_an_earlier_release_refuses_a_migrated_store_and_leaves_it_whole(request, kind):
    subject = created(request, kind)
    with subject.next_release():
        data, state = subject.start(), subject.state()
    with refused(Code.DATABASE_NEWER if isinstance(subject, Mirror) else Code.FORMAT_UNKNOWN):
        subject.start()
    with subject.next_release():
        assert (subject.state(), subject.start()) == (state, data)


@pytest.mark.parametrize("kind", [*SUBJECTS, pytest.param("postgresql", marks=pytest.mark.full)])
def test_a_kill_at_any_step_loses_nothing_and_the_next_start_goes_on(request, kind):
    name, location = located(request, kind)
    with TemporaryDirectory(dir=MEMORY if MEMORY.is_dir() else None) as folder:
        location = location if kind == "postgresql" else f"{folder}/store/{kind}"
        versions = versions_after("kills", name, location)
    assert versions == sorted(versions)
    assert set(versions) == set(range(STEPS + 1))
    assert len(versions) > 5 * STEPS


@pytest.mark.parametrize("kind", SUBJECTS)
def test_a_disk_that_is_full_at_any_step_loses_nothing(request, kind, tmp_path):
    mount = f"{' '.join(OWN_MOUNTS)} mount -t tmpfs tmpfs ."
    if subprocess.run(["sh", "-c", mount], cwd=tmp_path, check=False).returncode:
        pytest.skip("a small disk needs `unshare`, and the right to mount in a namespace")
    versions = versions_after("full_disks", *located(request, kind), *OWN_MOUNTS)
    assert versions.count(0) > 5


def test_a_full_server_at_any_statement_loses_nothing(request):
    subject = created(request, "postgresql")
    data, state = subject.start(), subject.state()
    execute(subject.location, "CREATE SEQUENCE statements")
    for step in range(1, 3 + 1):  # the changes of tables in one migration
        body = f"$$BEGIN IF nextval('statements') = {step} THEN RAISE disk_full; END IF; END$$"
        execute(
            subject.location,
            f"""DROP EVENT TRIGGER IF EXISTS no_room; SELECT setval('statements', 1, false);
            CREATE OR REPLACE FUNCTION no_room() RETURNS event_trigger LANGUAGE plpgsql AS {body};
            CREATE EVENT TRIGGER no_room ON ddl_command_end EXECUTE FUNCTION no_room()""",
        )
        with subject.next_release(), refused(Code.DATABASE_FULL):
            subject.start()
        assert subject.state() == state
    with subject.next_release():
        assert subject.start() == data
        assert subject.state()[1] == [NOTE + "++"] * NOTES


def test_a_migration_does_not_wait_for_ever_for_a_users_transaction(request):
    subject = created(request, "postgresql")
    data = subject.start()
    with subject.next_release():
        with psycopg.connect(subject.location) as user:
            user.execute("SELECT * FROM notes")
            with refused(Code.DATABASE_IN_USE):
                subject.start()
        assert subject.start() == data


def test_readers_never_migrate_and_say_what_does(request, tmp_path, monkeypatch):
    mirror, outbox = created(request, "mirror"), Outbox(str(tmp_path / "outbox"))
    outbox.create()
    states = mirror.state(), outbox.state()
    with mirror.next_release(), outbox.next_release():
        database = Database.open(mirror.location)
        with closing(database), refused(Code.DATABASE_OLDER), database.reading():
            pass
        with refused(Code.FORMAT_UNKNOWN) as caught:
            read_status(outbox.path)
    assert "its connector migrates it" in caught.value.detail
    harmless = Migration("an index", outbox.change, is_optional=True)
    monkeypatch.setattr(outbox.format, "migrations", (*outbox.format.migrations, harmless))
    assert read_status(outbox.path).waiting == 9
    assert (mirror.state(), outbox.state()) == states


def test_a_store_on_another_disk_stops_the_migration_before_it_changes_anything(request, tmp_path):
    subject = created(request, "folder")
    assert isinstance(subject, Folder)
    state = subject.state()
    elsewhere: Path = (subject.path / "chain").rename(tmp_path / "elsewhere")
    (subject.path / "chain").symlink_to(elsewhere)
    with subject.next_release(), refused(Code.CONFIG_INVALID):
        subject.start()
    assert subject.state() == state
    assert not [*subject.path.glob("*.new")]


def test_a_part_that_a_migration_deletes_is_gone_and_none_is_replaced_in_part(request, monkeypatch):
    subject = created(request, "folder")
    released = subject.format.migrations

    def start_with(change):
        monkeypatch.setattr(subject.format, "migrations", (*released, Migration("test", change)))
        return subject.start()

    with pytest.raises(Exception, match="whole parts"):
        start_with(lambda draft, _: draft.edit("snapshots/new"))
    start_with(lambda draft, _: draft.edit("note").rename(draft.edit("renamed")))
    assert not (subject.path / "note").exists()
    assert (subject.path / "renamed").read_text() == NOTE


def test_a_folder_whose_chain_was_moved_away_is_migrated_and_rebuilds_it(request, monkeypatch):
    subject = created(request, "folder")
    shutil.rmtree(subject.path / "chain")
    present = []
    looking: Migration[Draft] = Migration(
        "test", lambda d, _: present.append(d.edit("chain").exists())
    )
    monkeypatch.setattr(subject.format, "migrations", (*subject.format.migrations, looking))
    with DataFolder.open(subject.path, reserve_bytes=1) as folder:
        folder.open_stores().close()
    assert present == [False]
    assert (subject.path / "chain").is_dir()


@pytest.fixture
def version_5(request) -> str:
    """A mirror on PostgreSQL that still needs its first migration."""
    url = created(request, "postgresql").location
    downgrade(url, 5)
    return url


def test_a_view_is_replaced_where_it_is_and_keeps_its_options(version_5):
    execute(version_5, "ALTER VIEW v_totals SET (security_barrier = true); CREATE SCHEMA mirror")
    Mirror(version_5).start()
    views = "SELECT relnamespace::regnamespace::text, reloptions FROM pg_class"
    assert ask(version_5, f"{views} WHERE relname = 'v_totals'") == [
        ("public", ["security_barrier=true"])
    ]
    assert ask(version_5, "SELECT schema_version FROM mirror") == [(Mirror.format.version,)]


def test_a_role_that_owns_nothing_goes_on_without_an_optional_step(request, caplog, monkeypatch):
    url = created(request, "postgresql").location
    execute(url, f"CREATE ROLE guest LOGIN PASSWORD '{PASSWORD}'")
    execute(url, "GRANT ALL ON ALL TABLES IN SCHEMA public TO guest")
    subject = Mirror(url.replace("//mirror:", "//guest:"))
    released = subject.format.version
    harmless = Migration("an index", subject.change, is_optional=True)
    monkeypatch.setattr(subject.format, "migrations", (*subject.format.migrations, harmless))
    with opened(subject.url) as (_, writer):
        assert writer.append(story().blocks[3:]).height == story().height
    assert "must own the tables and views" in caplog.text
    assert subject.state()[0] == released
    with subject.next_release(), refused(Code.DATABASE_READ_ONLY) as caught:
        subject.start()
    assert "must own" in caught.value.detail
