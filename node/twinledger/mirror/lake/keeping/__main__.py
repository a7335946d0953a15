"""Starts ``process``, with the settings that must precede its imports."""

import gc
import sys
from typing import Final

_OBJECTS_BETWEEN_COLLECTIONS: Final = 200_000
"""Leaves are many small lists without cycles, and imports leave little garbage."""


class _WithoutUnusedLibraries:
    """Hides what pyarrow would load in vain. With None in `sys.modules`, pyarrow fails."""

    def find_spec(self, name: str, *_: object) -> None:
        """Leaves any other module to the next finder."""
        if name in ("numpy", "pandas"):
            raise ModuleNotFoundError(name=name)


if __name__ == "__main__":
    gc.set_threshold(_OBJECTS_BETWEEN_COLLECTIONS)
    sys.meta_path.insert(0, _WithoutUnusedLibraries())

    from twinledger.mirror.lake.keeping.process import main

    main()
