"""The private samples that a mirror's member may hold, as Parquet files beside its database.

The format is ``docs/formats/lake.md``. The mirror reads them with DuckDB, and one child process
writes them. Neither library is loaded until the member holds a collection.

Reading, in this order: `manifest` (which files count), `statements` (their columns, as SQL),
`engine` (DuckDB), `integrity` (checksums), `holding` (lost bindings) and `snapshot` (queries).
Writing: `keeping`, with `messages`, `node_calls` and `copies`.
For operators: `report` and `checking`.
"""
