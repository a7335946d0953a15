"""A real mirror with Iceberg tables: in a folder, and on a real S3 that Spark reads."""

import asyncio
import io
import itertools
import json
import re
import shutil
import signal
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.support.cli.user import User, until
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from tests.support.servers.postgres import empty_database
from twinledger.client import connect
from twinledger.client import operations as op

DOCS = Path(__file__).parents[3] / "docs" / "operations"
MARCH_US = 1_772_323_200_000_000
DAYS = ("2026-03-01T00:00Z", "2026-03-04T00:00Z")
READERS = {"open": None, "kept": ["all"], "erased": ["all"]}
MARKS = itertools.count()


class Plant:
    """Three twins with a `flow` of three days, of which the first is public."""

    def __init__(self, mirror):
        self.mirror, self.layout = mirror, mirror.layout
        self.user = User(TWINLEDGER_DEVNET=str(self.layout.path))
        submit(self.layout, *map(op.create_twin, READERS))
        self.record(0)

    def record(self, offset_us):
        async def work():
            layout = self.layout
            async with connect(profile=layout.profile, identity=layout.identity(None)) as ledger:
                for base, (twin, readers) in enumerate(READERS.items()):
                    flow = [(MARCH_US + offset_us + n * 10**9, base + n / 4) for n in range(200)]
                    await ledger.twins.record(twin, {"flow": flow}, readers=readers)

        asyncio.run(work())

    def status(self):
        return json.loads(
            self.user.attempt("mirror", "status", "--json", *self.mirror.where).stdout
        )

    def settle(self, public, private):
        def has_all():
            lake = self.status()["iceberg"]
            counts = lake and (
                lake["public_samples"],
                lake["private_samples"],
                lake["damaged_files"],
            )
            return counts == (public, private, 0) and height <= min(
                lake["public_height"], lake["private_height"]
            )

        height = submit(self.layout, op.create_twin(f"mark-{next(MARKS)}")).height
        until(has_all, f"the lake; see {self.mirror.log}")

    def warns(self, text):
        until(lambda: text in " ".join(self.status()["warnings"]), f"{text}; see {self.mirror.log}")

    def correct_and_erase(self):
        for twin in ("open", "kept"):
            self.user.type("twin", "correct", twin, "flow", DAYS[0], "900.5", "--reason", "misread")
        self.user.type("twin", "erase", "erased", "--all", "--yes")

    def proven_totals(self, *twins):
        result = {}
        for twin in twins:
            proof = self.mirror.folder.parent / "totals.proof"
            words = "twin", "totals", twin, "flow", "--from", DAYS[0], "--to", DAYS[1], "--json"
            totals = json.loads(self.user.attempt(*words).stdout)["totals"][0]
            self.user.type(*words, "--proof", proof)
            self.user.type("verify", proof, "--chain-id", self.layout.profile.chain_id.hex())
            proof.unlink()
            result[twin] = totals["count"], totals["sum"]
        return result


@contextmanager
def plant_with(lake, folder, database=None):
    options = "--lake", lake, "--lake-every", 1
    with (
        running_devnet(folder / "net", protocol=3) as net,
        MirrorRun(net.layout, folder / "mirror", *options, database=database) as mirror,
    ):
        yield Plant(mirror)


def duckdb_totals(lake, **properties):
    from pyiceberg.table import StaticTable

    result = {}
    for name in ("public_samples", "private_samples"):
        table = StaticTable.from_metadata(f"{lake}/{name}", properties)
        with closing(table.scan().to_duckdb("samples")) as duck:
            rows = duck.sql("SELECT twin, count(*), sum(number) FROM samples GROUP BY 1").fetchall()
        result |= {row[0]: row[1:] for row in rows}
    return result


def test_a_lake_in_a_folder_has_the_proven_totals_and_can_be_dropped(tmp_path):
    with plant_with(lake := tmp_path / "tables", tmp_path) as plant:
        user, mirror = plant.user, plant.mirror
        plant.settle(200, 400)
        plant.correct_and_erase()
        user.type("content", "status", "erased", "--wait")
        assert "erased" not in duckdb_totals(lake)
        plant.settle(200, 200)
        expected = plant.proven_totals("open", "kept")
        until(lambda: duckdb_totals(lake) == expected, "the hints of the last commit")
        assert mirror.metric("mirror_iceberg_problem") == 0
        mirror.stop()
        assert "In the lake, " in user.type("mirror", "check", *mirror.where)
        next(lake.glob("public_corrections/data/*/*")).write_bytes(b"PAR1")
        user.fail("LAKE_DAMAGED", "mirror", "check", "--heights", "1-", *mirror.where)
        user.type("mirror", "check", "--only", "database", *mirror.where)
        user.type("mirror", "drop-lake", *mirror.where)
        assert not [*lake.rglob("*.parquet")]
        assert plant.status()["iceberg"] is None


@pytest.mark.full
def test_a_restored_mirror_leaves_the_lake_alone_until_it_adopts_it(tmp_path):
    with plant_with(lake := tmp_path / "tables", tmp_path) as plant:
        user, mirror = plant.user, plant.mirror
        plant.settle(200, 400)
        mirror.stop()
        shutil.copytree(mirror.folder, tmp_path / "saved", ignore=shutil.ignore_patterns("lake"))
        mirror.start()
        plant.correct_and_erase()
        plant.settle(200, 200)
        mirror.stop()
        mirror.folder.rename(tmp_path / "lost")
        (tmp_path / "saved").rename(mirror.folder)
        before = sorted(lake.rglob("*"))
        assert "Lake not checked" in user.type("mirror", "check", *mirror.where)
        assert "adopt-lake" in user.type("mirror", "check", "--repair", *mirror.where)
        user.fail("DATABASE_FOREIGN", "mirror", "drop-lake", *mirror.where)
        copy = "--dir", str(shutil.copytree(mirror.folder, tmp_path / "rehearsal"))
        assert "may still use" in user.type(
            "mirror", "drop-lake", "--abandon", *mirror.where, *copy
        )
        mirror.start()
        plant.warns("adopt-lake")
        mirror.stop()
        assert sorted(lake.rglob("*")) == before
        user.type("mirror", "adopt-lake", *mirror.where)
        mirror.start()
        plant.settle(200, 200)
        expected = plant.proven_totals("open", "kept")
        until(lambda: duckdb_totals(lake) == expected, "the hints of the last commit")


@pytest.fixture
def store(tmp_path, monkeypatch):
    from tests.support.engines import s3

    with s3(tmp_path / "s3") as server:
        for name, text in server.environment.items():
            monkeypatch.setenv(name, text)
        yield server


def totals_on_s3(store, lake):
    names = "s3.endpoint", "s3.access-key-id", "s3.secret-access-key", "s3.region"
    values = store.endpoint, store.access_key, store.secret_key, store.region
    return duckdb_totals(lake, **dict(zip(names, values, strict=True)))


def spark_totals(store, lake, database):
    """Runs the manual's ranking with the manual's settings."""
    from psycopg.conninfo import conninfo_to_dict

    from tests.support.engines import spark_submit

    prefix, url = "spark.sql.catalog.twinledger", conninfo_to_dict(database)
    settings = dict(
        re.findall(rf"^{prefix}(\S*) +(\S+)", (DOCS / "lake.md").read_text(), re.MULTILINE)
    )
    settings |= {".warehouse": lake, ".s3.endpoint": store.endpoint}
    settings |= {".jdbc.user": url["user"], ".jdbc.password": url["password"]}
    settings[".uri"] = "jdbc:postgresql://{host}:{port}/{dbname}".format(**url)
    options = [f"--conf={prefix}{name}={text}" for name, text in settings.items()]
    job = DOCS / "spark" / "ranking.py", "flow", "2026-03-01", "2026-03-04"
    output = spark_submit(*options, *job, environment=store.environment).stdout
    rows = re.findall(r"^\|(\w+) *\|NULL\|(\d+) *\|([\d.]+)", output, re.MULTILINE)
    return {twin: (int(count), float(total)) for twin, count, total in rows}


@pytest.mark.full
def test_spark_duckdb_and_the_proven_totals_agree(request, tmp_path, store):
    lake, database = store.make_bucket("spark") + "/ledger", empty_database(request, "postgresql")
    with plant_with(lake, tmp_path, database) as plant:
        plant.settle(200, 400)
        expected = plant.proven_totals(*READERS)
        assert spark_totals(store, lake, database) == totals_on_s3(store, lake) == expected
        plant.correct_and_erase()
        plant.settle(200, 200)
        expected = plant.proven_totals("open", "kept")
        assert expected["open"] == (200, 4_975 + 900.5)
        assert spark_totals(store, lake, database) == totals_on_s3(store, lake) == expected


@pytest.mark.full
def test_a_check_as_a_spark_job_finds_an_altered_file(tmp_path, store):
    from tests.support.engines import spark_submit

    with plant_with(store.make_bucket("spark") + "/ledger", tmp_path) as plant:
        plant.correct_and_erase()
        plant.settle(200, 200)
        plant.mirror.stop()
        listed = store.client.list_objects_v2(Bucket="spark", Prefix="ledger/private_corrections/d")
        key = listed["Contents"][0]["Key"]
        store.client.put_object(Bucket="spark", Key=key, Body=bytes(listed["Contents"][0]["Size"]))
        job = DOCS / "spark" / "check.py", 2, *plant.mirror.where
        done = spark_submit(*job, environment=store.environment, check=False)
        assert done.returncode == 1
        assert done.stdout.endswith(f"{Path(key).name} is not as it was written\n"), done.stderr
        plant.user.type("mirror", "check", "--repair", *plant.mirror.where)
        plant.mirror.start()
        plant.settle(200, 200)
        assert "In the lake, " in plant.user.type("mirror", "check", *plant.mirror.where)


@pytest.mark.full
def test_a_failing_store_is_reported_and_no_version_outlasts_an_erasure(
    tmp_path, store, monkeypatch
):
    from pyarrow import parquet

    lake, client = store.make_bucket("failing"), store.client
    client.put_bucket_versioning(Bucket="failing", VersioningConfiguration={"Status": "Enabled"})
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", f"{store.secret_key}-mistyped")
    with plant_with(lake, tmp_path) as plant:
        plant.warns("AWS_SECRET_ACCESS_KEY is wrong")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", store.secret_key)
        plant.mirror.stop(signal.SIGKILL)
        plant.mirror.start()
        plant.settle(200, 400)
        plant.warns("keeps versions")
        store.set_full("failing", True)
        plant.record(1)
        plant.warns("may be full")
        store.set_full("failing", False)
        plant.settle(400, 800)
        store.pause()
        plant.record(2)
        plant.warns("does not answer in time")
        store.kill()
        plant.correct_and_erase()
        plant.warns("cannot be reached")
        assert plant.mirror.metric("mirror_iceberg_lag_blocks") > 0
        store.start()
        plant.settle(600, 600)
        plant.user.type("content", "status", "erased", "--wait")
        pages = client.get_paginator("list_object_versions").paginate(Bucket="failing")
        twins = set()
        for each in pages.search("Versions[?ends_with(Key, '.parquet')]"):
            kept = client.get_object(Bucket="failing", Key=each["Key"], VersionId=each["VersionId"])
            twins.update(parquet.read_table(io.BytesIO(kept["Body"].read()))["twin"].to_pylist())
        assert twins == {"open", "kept"}
        expected = plant.proven_totals("open", "kept")
        until(lambda: totals_on_s3(store, lake) == expected, "the hints of the last commit")
        assert store.secret_key not in plant.mirror.log.read_text()
