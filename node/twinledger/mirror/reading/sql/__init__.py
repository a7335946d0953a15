"""The parts from which queries about twins are built, the same for SQLite and PostgreSQL.

Read in this order: `aliases`, `rights` (who reads what), `lookups` (one value at a moment),
`typed_lookups` (tests of values now), `changed_twins` (in the past) and `search_words`,
`selecting` (the twins of a filter), `sorting` (their order), `large_values` (a bound on
memory), `fetching` (values with their origins), `periods` and `buckets` (statistics over time), and
`counters` (what a meter's readings mean). `old_samples` fetches samples that have moved to a lake.
"""
