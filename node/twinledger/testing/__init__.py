"""A ledger for the tests of an application: real nodes in its process, and a clock that can jump.

Read in this order: `ledger` (`TestLedger`, which is all that users see), `folder` (its keys and
files), `nodes` (runs them), `triggers` (does a mirror's work while the clock is advanced),
`lookahead` (finds when a condition changes), and `plugin` (the pytest fixture).

Advancing changes one number, `skipped_us`, which the nodes and the clients in this process add to
their clocks. Read tokens and the signatures of heads keep the real time. So a jump spoils no call
that is under way, and clients in other processes are still answered.

pytest imports this package at every start, so it imports nothing until `TestLedger` is asked for.
"""

from typing import TYPE_CHECKING

__all__ = ["TestLedger"]

if TYPE_CHECKING:
    from twinledger.testing.ledger import TestLedger
else:

    def __getattr__(name: str) -> type:
        """Imports `TestLedger` on first use; raises MISSING_EXTRA without the node's libraries."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from twinledger.system.files.extras import missing_extra, require_platform

        require_platform("node")
        try:
            from twinledger.testing.ledger import TestLedger
        except ModuleNotFoundError as error:
            raise missing_extra("node", error) from None
        return TestLedger
