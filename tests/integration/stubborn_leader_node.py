"""A node that never hands over leadership or changes the configuration. Only tests start it."""

import sys
from pathlib import Path
from typing import Any

from twinledger.server.main import run
from twinledger.server.ordering.reconfiguration import Reconfigurer
from twinledger.server.ordering.replica import Replica


def keep(*_: Any) -> None:
    """Does nothing, in place of the steps that would end its part in ordering."""


Reconfigurer.step = keep  # type: ignore[method-assign,assignment]
Replica.transfer_leadership = keep  # type: ignore[method-assign,assignment]
sys.exit(run(Path(sys.argv[sys.argv.index("--config") + 1])))
