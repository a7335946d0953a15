"""The work that waits for people.

Read in this order: `inbox`, `approvals`, `answering`, `alarms`, `work_orders`, and `binding` (a
twin's rules).
"""
