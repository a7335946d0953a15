"""The program of an earlier release: it executes only protocol version 1. Only tests start it."""

import sys
from pathlib import Path

from twinledger.server.main import run

sys.exit(run(Path(sys.argv[sys.argv.index("--config") + 1]), protocol_versions=frozenset({1})))
