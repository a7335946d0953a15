"""The node: one asyncio process that orders, stores, executes and serves.

Pure code makes the decisions (``consensus`` and ``core``). The server only moves values between
that code, the disk, the network and the clients; it never changes what a block means. One event
loop owns the consensus core and the pool. Slow work runs in the threads of `assembly.Threads`.

`main` reads the `configuration`, sets up the `logs`, and serves the `probes` (health and metrics).
It then has `running` start the node in three steps, run its tasks, and shut it down:

    resources: opens the keys and the stores, and checks them against each other.
    assembly: builds the working parts and routes the events between them.
    serving: puts the services on the two ports.

The folders, in the order in which a transaction passes them:

    listening: opens the ports and defends them against floods of connections.
    calls: authenticates and limits every call before its handler runs.
    services: the handlers of the RPCs.
    ordering: the pool, the loop around Raft, and the execution of committed blocks.
    peers: the streams to the other nodes.
    storage: the log, the chain with its state, and the data folder around them.
    certifying: signs heads and gathers their certificates.

The folders beside that path:

    replication: fetches, scrubs and erases private bytes, for the next two folders.
    content: private values and files.
    segments: private series.
    snapshots: takes snapshots, catches up from one, and streams backups.
    monitoring: watches the disk, the clocks and the leader.
    maintenance: an operator's tools for setup, key rotation, backup, audit and recovery. The
        command line calls them; a running node does not.

`setup_faults` warns of settings that would fail silently, and `remedies` has the commands for a
node that cannot start. `clock`, `keys_in_use`, `message_parts`, `open_files` and `rounds` are
shared. The layers in pyproject.toml say which module may import which.
"""
