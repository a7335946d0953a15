"""Monitors of a running node, and the controls that its operator has.

Nothing here changes agreed state. It logs warnings, refuses new writes, or moves leadership.

Read in this order: ``order_alarm`` and ``certification_alarm`` (signs of a bad leader),
``leader_watch`` (replaces that leader), ``clock_watch`` and ``validity`` (wrong clocks, an expiring
transport certificate), ``drain`` (leadership transfer and draining), ``shutting_out``,
``reachability`` (whether peers reach it), ``open_proposals``, ``monitors`` (all, and the disk),
``readiness`` (for health checks), ``growth_watch`` (how fast the disk fills, and by whom).
"""
