"""Signs for a company's own people and applications (docs/operations/signing.md).

Start with `signer`: an actor and an action go in, and a receipt comes out. REST and the explorer
never see a key.

* What can be asked for: `actions`, and `imports` (plans and runs an import).
* Before signing: `drafts` (what a person confirms), `conditions` (what a receiver must see) and
  `lookups` (what a patch must know of its twin).
* Keys: `keys` (whose may be used) and `clients` (a connection for each).
* Repeated requests: `idempotency` (the stored transactions) and `outcomes` (what became of one).
"""
