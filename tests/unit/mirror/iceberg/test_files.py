"""The encodings of a table's files."""

import random

import pyarrow as pa
import pytest
from pyarrow import parquet

from twinledger.mirror.iceberg.files import SAMPLES, encode, stored_schema


def rows_of(twin: str, times) -> pa.Table:
    rows = [{"twin": twin, "time_us": each, "slot": 1, "height": 1} for each in times]
    table = pa.Table.from_pylist(rows, SAMPLES)
    return table.set_column(SAMPLES.names.index("twin"), "twin", table["twin"].dictionary_encode())


def test_labels_in_several_dictionaries_are_stored_as_text_with_their_true_bounds():
    tables = [rows_of(twin, [1]) for twin in "cbd"]
    tables.append(pa.concat_tables([rows_of("a", [1]), tables[0]]).combine_chunks()[1:])
    ((file, content),) = encode("private_samples", 0, tables)
    stored = parquet.read_table(pa.BufferReader(content))
    assert stored.schema == stored_schema("private_samples")
    assert stored["twin"].to_pylist() == [*"cbdc"]
    assert (file.first_twin, file.last_twin) == ("b", "d")


@pytest.mark.parametrize(
    "times",
    [range(0, 7 * 10**10, 10**6), sorted(random.Random(1).sample(range(10**10), 273)) * 250],
    ids=["steady", "shared"],
)
def test_a_steady_or_shared_time_takes_less_than_a_byte(times):
    ((file, _),) = encode("private_samples", 0, [rows_of("a", times)])
    assert file.size < len(times)
