"""The mirror's tables, and everything that writes or checks them.

Read in this order: `schema` and `views` (the tables) with their `migrations`, `values` (a value in
their columns), `connecting` with `failures` (SQLite or PostgreSQL), `position` and `state` (for
readers). Then `blocks` (the input) and `writing`, which gets its rows from `deriving`, completes
them with `stored_changes`, and stores them with `state_tables`, `series_ids`,
`corrected_samples`, `alarm_tables` and `bulk`. Last `checking` with `findings`; it shares `roots`
with the writer. `subtrees` keeps the hashes that tiles need, and `versions` the records of past
heights. `stretches`, `moved_samples` and `moved_checks` are about samples that left for a lake.
"""
