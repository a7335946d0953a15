"""Monitors of a running node, and the controls that its operator has.

Nothing here changes agreed state. It logs warnings, refuses new writes, or moves leadership.

Read in this order:

    monitors: runs the periodic checks, and itself watches the disk and the open proposals.
    leader_watch: replaces a bad leader, on the signs of `order_alarm` and `certification_alarm`.
    clock_watch: warns of wrong clocks.
    validity: warns before the transport certificate expires.
    reachability: finds out whether the peers reach this node.
    growth_watch: measures how fast the disk fills, and who fills it.
    readiness: answers health checks.
    drain, shutting_out: the operator's controls, to hand over leadership and to refuse a peer.
"""
