"""Monitors of a running node, and the controls that its operator has.

Nothing here changes agreed state. It logs warnings, refuses new writes, or moves leadership.

Read in this order: ``order_alarm`` and ``clock_alarm`` (signs of a bad leader), ``leader_watch``
(replaces that leader), ``clock_watch``, ``disk_watch`` and ``validity`` (wrong clocks, a full disk,
an expiring transport certificate), ``duties`` (leadership transfer and draining), ``shutting_out``.
"""
