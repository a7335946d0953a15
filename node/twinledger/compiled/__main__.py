"""`python -m twinledger.compiled [FOLDER]` compiles this installation, unless that was done."""

import sys
from pathlib import Path

import twinledger
from twinledger.compiled.building import BuildError, build
from twinledger.compiled.loading import FOLDER
from twinledger.compiled.modules import library_name, read_sources


def main(folder: Path) -> None:
    """Builds the library in a folder; exits 1 with the reason if that fails."""
    sources = read_sources(twinledger.__path__)
    if (folder / library_name(sources)).exists():
        return
    try:
        build(sources, folder)
    except (BuildError, OSError) as error:
        sys.exit(f"twinledger will run interpreted, which is slower: {error}")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve() if len(sys.argv) > 1 else FOLDER)
