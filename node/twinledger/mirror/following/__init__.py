"""Takes certified blocks from the node, verifies them, and hands them to the database.

Read in this order: `progress` (what others see of it), `follower` (keeps trying, whatever fails),
`link` (finds and reaches the node), `intake` (one stream of blocks into the database), `verifying`
(why a block is believed), `backlog` (blocks that wait), `streams` (the node's RPCs) and `storing`
(the writer's thread). If the node has dropped changed records, `catching_up` derives them, with
`replay_messages`, or the state is copied through `state_file`. `status_file` shows the progress to
other processes, and `measuring` adds the database's growth. `private_samples` runs the writer of
the lake.
"""
