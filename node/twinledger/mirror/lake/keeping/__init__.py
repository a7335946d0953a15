"""Writes the lake, in a child process, so that no hashing holds up the mirror's blocks or queries.

One thread does all of it. A long job calls `Work.pause` between its steps, which takes in what has
arrived meanwhile. Only a long job erases or drops a day, so no other finds its files gone.

Read in this order: `rows` (leaves as tables, and back), `encodings` and `store` (files), `work`
(what all jobs share), `survey` (what the ledger says), `intake` (segments), `quotas` (each member's
room), `figures` (corrections and totals), `compaction`, `erasing`, `seal_files` (making and
comparing seals), `loans` and `borrowing` (a day from its seal), `sealing` (when to do these),
`recovery`, `keeper` (the order of jobs), `process` and `__main__` (its start).
"""
