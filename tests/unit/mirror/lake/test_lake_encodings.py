import random

import pyarrow as pa

from twinledger.mirror.lake.keeping.encodings import writer_options


def test_shared_times_are_stored_plainly_and_a_steady_clock_as_differences():
    shared = sorted(random.Random(1).sample(range(10**11), 256)) * 256
    for times, encoding in ((shared, "PLAIN"), (range(1 << 16), "DELTA_BINARY_PACKED")):
        options = writer_options(pa.table({"time": times}), ["time"], "time")
        assert options["column_encoding"] == {"time": encoding}
