"""Posts the ledger's events to the receivers that the operator names, as Standard Webhooks.

Nothing is queued: a webhook is a position in the chain, and reads what follows it from the tables.
An event that cannot be delivered is set aside, which stores only where it is in the chain.

Read in this order: `settings` (the operator's file), `spans` (positions, and what is left to send),
`events` (what follows a position), `transfers` and `hand_overs` (what a seller and a giver
still learn),
`lost_rights` (what an identity can no longer read),
`cursors` (the stored position, and what is set aside), `orders` (the operator's commands),
`alarm_states` and `plain_alarms` (alarms as people see them), `book` (each change of a cursor),
`runner` (one webhook), `dispatcher` (all). `operating` is what an operator does from outside.

JSON: `receiver` (one request) and `delivery`. Messages to people: `services` (apprise), `notes`
(one message) and `messenger`. Both have `failures`.
"""
