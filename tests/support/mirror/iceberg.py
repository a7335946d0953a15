"""Real Iceberg tables of a `Mirrored` chain, written in this process and read by pyiceberg."""

from pathlib import Path

from pyiceberg.table import StaticTable

from twinledger.mirror.database import lake_index
from twinledger.mirror.iceberg.checking import ALL_HEIGHTS, check_tables
from twinledger.mirror.iceberg.exporting.exporter import Exporter


class Exported:
    def __init__(self, mirrored, mirror_folder: Path, location, member="utility"):
        mirror_folder.mkdir(exist_ok=True)
        self.mirrored, self.folder, self.location = mirrored, mirror_folder, location
        self.member, self.waited_us = member, 0
        self.start()

    def start(self):
        where = self.mirrored.database, self.folder, str(self.location), self.member
        self.exporter = Exporter(*where, self.commit, self.now_us, self.now_us)

    def commit(self, change):
        self.mirrored.writer.commit_lake(change)

    def now_us(self):
        return self.mirrored.chain.now_us + self.waited_us

    def catch_up(self, after_us=0, *, may_fail=False):
        """Lets its clock advance, does all that is due, and returns the errors."""
        self.waited_us += after_us
        assert not all(self.exporter.step() for _ in range(200))
        assert may_fail or not self.exporter.errors, self.exporter.errors
        return self.exporter.errors

    def table(self, name):
        with self.mirrored.database.reading(None) as connection:
            return StaticTable.from_metadata(lake_index.read_catalog(connection)[name])

    def rows(self, name, *columns, **options):
        order = [(it, "ascending") for it in ("time", "slot", "segment", "position", "height")]
        rows = self.table(name).scan(**options).to_arrow().sort_by(order)
        rows = rows.append_column("time_us", rows["time"].cast("int64"))
        return [tuple(each.values()) for each in rows.select(columns).to_pylist()]

    def files(self, name):
        with self.mirrored.database.reading(None) as connection:
            return lake_index.read_files(connection, lake_index.FILES.table_name == name)

    def check(self, heights=ALL_HEIGHTS, *, repairs=False):
        result, repair = check_tables(self.mirrored.database, self.folder, heights)
        if repairs:
            self.commit(repair)
        return result
