"""Fetches certified blocks from the node, verifies them, and hands them to the database.

Start with `follower`, which keeps trying whatever fails, and then `intake`, which takes one stream.

* The node: `link` (finds and reaches it) and `streams` (its RPCs).
* A block's way: `verifying` (why it is believed), `backlog` (where it waits) and `storing` (the
  writer's thread).
* If the node has dropped changed records: `catching_up` with `replay_messages` derives them, or the
  state is copied through `state_file`.
* Reports: `progress`, `status_file` (for other processes) and `measuring` (the database's growth).
* Tasks beside the follower: `private_samples` and `iceberg_tables` run the writers of those files,
  and `sql_retention` moves old samples out of SQL.
"""
