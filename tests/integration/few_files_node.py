"""A node with a low limit on open files, whatever its machine allows. Only tests start it."""

import resource
import sys
from pathlib import Path

from twinledger.server.main import run

FILES = 300

if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (FILES, FILES))
    sys.exit(run(Path(sys.argv[sys.argv.index("--config") + 1])))
