"""Posts the ledger's events to the receivers that the operator names, as Standard Webhooks.

Nothing is queued: a webhook is a position in the chain, and reads what follows it from the tables.

Read in this order: `settings` (the operator's file), `events` (what follows a position),
`transfers` (what a seller still learns), `cursors` (the stored position), `receiver` (one request),
`delivery` (one webhook), `dispatcher` (all).
"""
