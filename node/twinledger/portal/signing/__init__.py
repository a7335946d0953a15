"""Signs for a company's own people and applications (docs/operations/signing.md).

`signer` is the one entrance: an actor and an action go in, and a receipt comes out. REST and the
explorer use only it and `actions`, so neither sees a key.

Read in this order: `actions` (what can be asked for), `signer`, `drafts` (what a person confirms),
`keys` (whose keys may be used), `clients` (a connection for each), then `idempotency` (the stored
transactions) and `outcomes` (what became of one). `lookups` spares a patch its reads.
`imports` plans and runs an import. `conditions` finds what a receiver must see before it signs.
"""
