"""The mirror's tables, and everything that writes or checks them.

Start with `schema` and `views`, which define the tables, and then read `writing`, the one writer.

* Definitions: `episode_schema`, `values` (a value in its columns) and `migrations`.
* Access: `connecting` with `failures` (SQLite or PostgreSQL), `position` (how far the database has
  come) and `state` (its records).
* Writing: `blocks` is the input, and `deriving` and `stored_changes` make the rows. `state_tables`,
  `sample_tables` and `alarm_tables` store them through `bulk`.
* Checking: `checking` with `findings`. It shares `roots` with the writer.
* Proofs of the past: `subtrees` (hashes for tiles) and `versions` (the records of past heights).
* Iceberg tables: `lake_index` (their files), `stretches` and `moved_samples` (what has left SQL).
"""
