"""A member's replica of the ledger: certified blocks in an SQL database, and the queries on them.

It follows one node and executes no new block, so no query to it can slow consensus down
(docs/design/mirror.md). Its tables can be rebuilt only from the blocks that its node still has
(docs/operations/mirror-backup.md). It serves nobody by itself: ``portal`` does.

Read in this order: `database` (the tables), `following` (from the node into them), `reading` (from
them to one identity), `graphs`, `proofs`, `trials` (of rules), `predictions`, `approvals`,
`alarms`, `causes` (of firings), `bindings` (a twin's rules), `triggers`, `past` (proofs of old
heights) and `cases`. `lake` has the samples of private series, `clock` the ledger's time, and
`children` starts child processes.
"""
