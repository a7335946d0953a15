"""A member's replica of the ledger: certified blocks in an SQL database, and the queries on them.

It follows one node and executes no new block, so no query to it can slow consensus down
(docs/design/mirror.md). Its tables can be rebuilt only from the blocks that its node still has
(docs/operations/mirror-backup.md). It serves nobody by itself: ``portal`` does.

Read these three first: `database` (the tables), `following` (from the node into the tables) and
`reading` (from the tables to one identity). The other folders are features on top of them:

* Queries: `graphs`, `approvals`, `predictions`, and the module `bindings` (a twin's rules).
* Rules: `episodes` (when a condition held), `alarms`, `causes` (why a rule fired), `trials` (what a
  rule would have done) and `triggers` (fires the rules that are due).
* Evidence: `proofs`, `past` (proofs of old heights) and `cases` (a file about one twin).
* Samples outside SQL: `lake` (private series) and `iceberg` (tables for other programs).

They share `clock` (the ledger's time), `children` (child processes) and `typed_names` (help with a
mistyped name).

`operating` is what an operator does from outside the process: status, checks and repairs.
"""
