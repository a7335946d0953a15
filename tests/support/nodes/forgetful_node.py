"""A node that may prune all but the last few blocks at once, and not only after an hour."""

import sys
from pathlib import Path

from twinledger.server.main import run
from twinledger.server.snapshots import taking
from twinledger.server.storage.snapshots import content, install
from twinledger.server.storage.snapshots import format as snapshot_format


def shorten(set_attribute):
    """Changes this process, which then also accepts the snapshots of such nodes."""
    set_attribute(snapshot_format, "TRAILING", 2)
    set_attribute(taking, "PRUNED_AT_ONCE", 10)
    for module in (content, install, taking):
        set_attribute(
            module, "remembered_blocks", lambda _, height: range(max(height - 2, 0), height + 1)
        )


if __name__ == "__main__":
    shorten(setattr)
    named = dict(zip(sys.argv[1::2], map(Path, sys.argv[2::2]), strict=True))
    sys.exit(run(named["--config"], peers=named.get("--peers")))
