"""The history tree over HTTP, in the layout of c2sp.org/tlog-tiles, for transparency-log clients.

With it, programs that know nothing of this ledger can follow its log, check that it only grows, and
find every header in it. It discloses no more than a node's GetBlock, and only to the same roles.
The mirror has no log key: it passes on the checkpoint that its node signed.

Read in this order: `naming` (the tile of a path), `answers` (its bytes), `routes` (HTTP).
"""

from twinledger.mirror.tiles.routes import router

__all__ = ["router"]
