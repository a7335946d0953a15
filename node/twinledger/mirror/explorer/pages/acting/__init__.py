"""The work that waits for people.

Read in this order: `inbox`, `approvals`, `answering`, `alarms`, and `binding` (a twin's rules).
"""
