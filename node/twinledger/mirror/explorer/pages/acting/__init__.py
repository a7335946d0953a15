"""The work that waits for people.

Read in this order: `inbox`, `answering` (approvals), `alarms`, and `binding` (a twin's rules).
"""
