"""Ranks a fleet by the mean of one series. Arguments: SERIES FROM TO, such as 2026-03-01."""

import sys

from pyspark.sql import SparkSession

DOUBTS = "history-from", "damaged-files", "missing-segments", "disputed-days", "unconfirmed-days"

series, start, end = sys.argv[1:]
spark = SparkSession.builder.config("spark.sql.session.timeZone", "UTC").getOrCreate()

parts = []
for name in ("public_samples", "private_samples"):
    table = f"twinledger.ledger.{name}"
    commit = spark.sql(f"SELECT * FROM {table}.snapshots ORDER BY committed_at DESC").first()
    print(f"{name}: up to block {commit.summary['twinledger.height']}")
    for doubt in DOUBTS:
        if count := int(commit.summary.get(f"twinledger.{doubt}", 0)):
            print(f"{name} may be incomplete: {doubt} {count}")
    parts.append(f"SELECT * FROM {table} VERSION AS OF {commit.snapshot_id}")

ranking = spark.sql(
    f"""SELECT twin, unit, count(number) AS samples, sum(number) AS sum, avg(number) AS mean
    FROM ({" UNION ALL ".join(parts)})
    WHERE series = :series AND time >= timestamp(:start) AND time < timestamp(:end)
    GROUP BY twin, unit ORDER BY mean DESC""",
    args={"series": series, "start": start, "end": end},
)
ranking.show(20, truncate=False)
