"""The versions of records, from which the state of a past height and its tree are put together.

A height is covered if it lies in a row of `version_ranges`. The first height of a range has the
whole state in `record_versions`, and each later one what its block changed. A lookup stays inside
its range, so whatever is known of the heights below cannot change its result. Ranges never touch:
two that meet become one.

A sample rewrites its series, three totals and its twin. These *passing* versions follow from the
stored transactions, so they get no rows. A *checkpoint* packs the newest of them, and later ones
are derived from there. The last version of a key that has *settled*, such as that of a past hour,
gets a row and enters a stored copy of the state tree.

For reading: `lookups` (the rows), `summaries` (what each block changed), `recordings` (its
samples), `passing` and `derivation` (passing versions), `states`, `pages` and `buckets` (trees).
For the writer: `checkpoints`, `storing`, `upkeep` (stores trees) and `compaction`. Then `checking`.
"""
