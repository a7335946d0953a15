"""The work that waits for people.

Read in this order: `inbox`, `approvals`, `answering`, `offers` with `scan`, `alarms`,
`work_orders`, and two cards of a twin: `custody` and `binding` (its rules).
"""
