"""The running node: one asyncio process that orders, stores, executes and serves.

Everything that decides lives elsewhere and is pure (consensus, ledger, execution); this folder only
moves values between those cores, the disk, the network and the clients. It never changes what a
block means. One event loop owns the consensus core and the pool; whatever takes long runs in
threads besides it (assembly names them all).

Read in this order: main (start and stop), configuration, resources (what was there before),
assembly (the parts), running (their tasks), serving (the ports); then the parts: replica (the loop
around the core), node_records, node_keys and validity (who the nodes are and what they show),
node_signatures (how they sign votes), shutting_out (whom the operator no longer lets in), ports
(who may connect), open_files and connections (how many may), barring and channelz (who floods, and
is kept out), dialling, transport, consensus_wire and peer_bounds (between nodes), pool and
preparation (what waits, and the checks made meanwhile), submission, proposer (how it gets ordered),
leader_watch, its alarms and bans (what becomes of a leader that does not), applier, feed and
watchers (who is told), pieces (how long work lets others in), reads, updates, disk_watch; and
services/ (what clients call).
"""
