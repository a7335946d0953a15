"""The history tree over HTTP, in the layout of c2sp.org/tlog-tiles, for transparency-log clients.

With it, programs that know nothing of this ledger can follow its log, check that it only grows, and
find every header in it. It is off unless the operator configures an address.

It never answers an unauthenticated caller, discloses more than GetBlock would, or serves anything
that is not certified yet. A node without tiles loads no HTTP server: only `running` imports
`server`, and only when needed.

Read in this order: `naming` (the tile of a path), `answers` (its bytes), `application`
(authentication and HTTP responses), `listener` and `server` (the port).
"""
