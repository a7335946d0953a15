"""The running node: one asyncio process that orders, stores, executes and serves.

The decisions are made elsewhere, by pure code (consensus, ledger, execution). This package only
moves values between those cores, the disk, the network and the clients; it never changes what a
block means. One event loop owns the consensus core and the pool. Slow work runs in the threads of
`assembly.Threads`.

A node starts in these steps:

    main: reads the `configuration`, sets up the `logs`, and turns errors into exit codes and,
        with `remedies`, into the commands that mend them.
    resources: opens the keys and the stores, and checks them against each other.
    assembly: builds the working parts and routes the events between them.
    serving: puts the services on the two ports.
    probes: serves health probes and metrics over HTTP, from before the first step on.
    running: runs the parts' tasks and shuts them down. Its `start` calls the three steps above.

The folders, in the order in which a transaction passes them:

    listening: opens the ports and defends them against floods of connections.
    calls: authenticates and bounds every call before its handler runs.
    services: the handlers of the RPCs.
    ordering: the pool, the loop around Raft, and the execution of committed blocks.
    peers: the streams to the other nodes.
    certifying: signs heads and gathers their certificates.

Beside that path are `snapshots`, `content` (private values and files) and `monitoring` (disk,
clocks, the leader). `clock`, `keys_in_use`, `message_parts`, `open_files` and `rounds` are shared.
`setup_faults` finds settings that would fail silently. The layers in pyproject.toml say which
may import which.
"""
