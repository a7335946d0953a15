"""Defines the Iceberg tables' columns, and writes and reads their Parquet files.

In memory a row begins as in `mirror.lake`, with `time_us`. A file has a timestamp `time` instead.
Labels that are written can be dictionary arrays, which is faster and gives the same columns.
"""

import io
import secrets
import struct
from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from itertools import chain
from typing import Any, Final

import pyarrow as pa
from pyarrow import parquet

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.database.lake_index import PUBLIC, LakeFile
from twinledger.mirror.iceberg.stores import Store
from twinledger.mirror.lake.keeping.encodings import writer_options
from twinledger.mirror.lake.keeping.rows import SCHEMAS, pc
from twinledger.mirror.lake.keeping.store import FILE_GROUPS, row_groups
from twinledger.mirror.lake.manifest import Kind

LABELS: Final = ("twin", "series", "unit", "author")
_LABELLED: Final = [*SCHEMAS[Kind.SAMPLES], *(pa.field(name, pa.string()) for name in LABELS)]
SAMPLES: Final = pa.schema([*_LABELLED, pa.field("corrected_height", pa.int64())])
CORRECTIONS: Final = pa.schema(
    [*_LABELLED, *map(SCHEMAS[Kind.CORRECTIONS].field, ("withdrawn", "old_json", "reason"))]
)
"""The first four columns name the sample. Height, value and author are the correction's."""
_FIRST: Final = ("twin", "series", "time_us", "number", "unit", "text", "json", "type", "author")
_LAST: Final = ("slot", "segment", "position")
_INTEGERS: Final = ("time", "height", *_LAST)
_BOUNDED: Final = ("slot", "time_us", "height", "twin")
_FILE_BYTES: Final = 32 << 20
_PRIVATE_STEP_BYTES: Final = 32 << 10
_PART: Final = struct.Struct(">QQQ16s")
"""A row group or the footer: its end, its least and greatest slot, and half its SHA-256."""


def stored_schema(table_name: str) -> pa.Schema:
    """Returns the columns of a table's files, with Iceberg's ids."""
    fields = []
    schema = _schema(table_name)
    middle = (name for name in schema.names if name not in _FIRST + _LAST)
    for number, name in enumerate((*_FIRST, *middle, *_LAST), 1):
        is_time = name == "time_us"
        field = pa.field("time", pa.timestamp("us", "UTC")) if is_time else schema.field(name)
        fields.append(field.with_metadata({"PARQUET:field_id": str(number)}))
    return pa.schema(fields)


def _schema(table_name: str) -> pa.Schema:
    return SAMPLES if table_name.endswith("samples") else CORRECTIONS


def encode(
    table_name: str, day: int, tables: Iterable[pa.Table], run: str = "", *, divides: bool = True
) -> Iterator[tuple[LakeFile, bytes]]:
    """Yields the files of a run, each with its content; none if there is no row."""
    groups = row_groups(tables)
    run = run or secrets.token_hex(8)
    for position, first in enumerate(groups):
        file, content = _encode(table_name, day, first, groups, divides)
        yield file._replace(run=run, position=position), content


def _bounds(column: Any) -> Iterable[Any]:
    if pa.types.is_dictionary(column.type):
        column = pc.unique(column).dictionary_decode()
    return list(pc.min_max(column).as_py().values())


def _encode(
    table_name: str, day: int, head: pa.Table, rest: Iterable[pa.Table], divides: bool
) -> tuple[LakeFile, bytes]:
    schema = pa.schema(
        field.with_type(head[field.name].type) if field.name in LABELS else field
        for field in stored_schema(table_name)
    )
    output = io.BytesIO()
    rows = 0
    bounds: dict[str, list[Any]] = {name: [] for name in _BOUNDED}
    ends: list[Any] = []
    options = writer_options(head.rename_columns({"time_us": "time"}), _INTEGERS, "time")
    options["write_statistics"] = ["twin", "time", "height", "slot"]
    with parquet.ParquetWriter(output, schema, **options) as writer:
        writer.add_key_value_metadata({"twinledger.salt": secrets.token_hex(16)})
        for group in (table.unify_dictionaries() for table in chain([head], rest)):
            stored = group.rename_columns({"time_us": "time"}).select(schema.names)
            writer.write_table(stored.cast(schema))
            for name, seen in bounds.items():
                seen.extend(_bounds(group[name]))
            rows += len(group)
            ends.append((output.tell(), *bounds["slot"][-2:]))
            if divides and (len(ends) > FILE_GROUPS or output.tell() > _FILE_BYTES):
                break
    content = output.getvalue()
    parts = b""
    start = 0
    for end, first, last in (*ends, (len(content), 0, INT_MAX)) if table_name in PUBLIC else ():
        parts += _PART.pack(end, first, last, sha256(content[start:end]).digest())
        start = end
    if table_name not in PUBLIC:  # SQL users see the index, and a size can tell true from false
        content = _padded(content)
        times = bounds["time_us"]
        times += [min(times) // HOUR_US * HOUR_US, (max(times) // HOUR_US + 1) * HOUR_US - 1]
    ranges = (extreme(seen) for seen in bounds.values() for extreme in (min, max))
    digest = sha256(content).hexdigest()
    return LakeFile(table_name, day, digest, len(content), rows, parts, *ranges), content


def _padded(content: bytes) -> bytes:
    """Fills a Parquet file up before its footer, where no reader looks."""
    footer = len(content) - 8 - int.from_bytes(content[-8:-4], "little")
    return content[:footer] + bytes(-len(content) % _PRIVATE_STEP_BYTES) + content[footer:]


class FileDamagedError(LedgerError):
    """A file is not the one that the index names."""

    def __init__(self, file: LakeFile, content: bytes | None) -> None:
        self.file = file
        self.problem = "is missing" if content is None else "is not as it was written"
        super().__init__(Code.LAKE_DAMAGED, f"{file.name} {self.problem}")


def read_whole(store: Store, file: LakeFile) -> Iterator[pa.Table]:
    """Fetches and checks a file at once, and returns its rows by groups."""
    content = store.get(file.name, 0, file.size + 1)
    if content is None or sha256(content).hexdigest() != file.digest:
        raise FileDamagedError(file, content)
    source = parquet.ParquetFile(pa.BufferReader(content))
    names = _schema(file.table_name).names
    return (_group(source, number, names) for number in range(source.num_row_groups))


def read_groups(store: Store, file: LakeFile) -> Iterator[pa.Table]:
    """Yields the row groups of a public file, one after the other.

    Raises:
        LedgerError: LAKE_UNAVAILABLE or LAKE_DAMAGED.
    """
    for number in range(len(group_slots(file))):
        yield read_group(store, file, number, ())


def group_slots(file: LakeFile) -> list[tuple[int, int]]:
    """Returns the least and the greatest slot of each row group of a public file."""
    return [(first, last) for _, first, last, _ in _PART.iter_unpack(file.parts)][:-1]


def read_group(store: Store, file: LakeFile, number: int, columns: Sequence[str]) -> pa.Table:
    """Returns one row group of a public file, or raises as `read_groups` does."""
    parts = [(0, 0, 0, b""), *_PART.iter_unpack(file.parts)]

    def fetch(number: int) -> bytes:
        content = store.get(file.name, parts[number - 1][0], parts[number][0])
        if content is None or not sha256(content).digest().startswith(parts[number][3]):
            raise FileDamagedError(file, content)
        return content

    footer = parquet.read_metadata(pa.BufferReader(b"PAR1" + fetch(len(parts) - 1)))
    # The reader looks at nothing before its group, so those pages stay unused.
    sparse: Any = pa.allocate_buffer(parts[number + 1][0])
    memoryview(sparse).cast("B")[parts[number][0] :] = fetch(number + 1)
    source = parquet.ParquetFile(pa.BufferReader(sparse), metadata=footer)
    return _group(source, number, columns or _schema(file.table_name).names)


def _group(source: parquet.ParquetFile, number: int, names: Sequence[str]) -> pa.Table:
    stored = ["time" if name == "time_us" else name for name in names]
    table = source.read_row_group(number, stored, use_threads=False)
    columns = [table[name].cast(pa.int64()) if name == "time" else table[name] for name in stored]
    return pa.table(columns, names=list(names))
