"""The parts from which queries about twins are built, the same for SQLite and PostgreSQL.

Start with `rights` (who reads what) and `lookups` (one value at a moment).

* Choosing twins: `selecting`, with `typed_lookups` (tests of values now), `changed_twins` (in the
  past), `search_words` and `sorting`.
* Their values: `fetching` (with origins), `link_properties` and `large_values` (a bound on memory).
* Samples: `sample_values` (at a height), `periods`, `buckets` and `windows` (statistics),
  `counters` (what a meter's readings mean) and `old_samples` (those that have moved to a lake).
* Private samples: `bindings` (who may read them) and the folder `private`.
* `aliases` and `id_lists` are small pieces of SQLAlchemy that all of them use.
"""
