"""The private part of every query about series.

A series has its public samples in the database and its private ones in the lake. A query asks both,
and merges the answers in Python, so that no private value is in a statement to the database.
Nothing here is kept beyond one query, so an erasure has no cache to reach.

`sql.bindings` says what the reader may have. Then read in this order: `gaps` (what an answer
lacks), `fleet` (figures of many series), `log` (one series), `latest` (values for lists, filters
and maps), `changes` (the list of corrections), `rankings`.
"""
