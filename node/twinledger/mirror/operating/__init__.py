"""An operator's work on a mirror's folder and database, from outside the mirror's process.

Nothing here prints: a caller that wants to show progress passes a `Progress`.

Each module is the entry to one task. Read `opening` (the database of a mirror that has run) first,
and then the one that you need: `reader` (queries with an identity's rights), `status`, `checking`
(with repairs), `sealing` (private samples) and `iceberg_tables`.
"""
