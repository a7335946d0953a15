"""The pages and cards on which people act: inbox, alarms, approvals, custody and work orders.

Read in this order: `inbox`, `approvals`, `answering`, `offers` with `scan`, `alarms`,
`work_orders`, and two cards of a twin: `custody` and `binding` (its rules).
"""
