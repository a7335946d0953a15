"""The entry point of `twinledger ...` and `python -m twinledger.cli ...`."""

import gc
import os

from twinledger.cli.root import root
from twinledger.cli.shell.streams import drop_failed_output
from twinledger.system.files import platform


def prepare() -> None:
    """Configures the interpreter and the libraries, before a command imports them."""
    # Silence gRPC's own logging, which would mix with a node's JSON lines and with our messages on
    # standard error. Its relevant failures reach us as errors anyway.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    # Else pydantic reads the metadata of every installed package at each start of a node.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    # At Python's own threshold a quarter of the start goes into collecting while modules load.
    # A short command ends before this first collection.
    gc.set_threshold(300_000)
    gc.callbacks.append(_collect_more_often)


def _collect_more_often(_phase: str, _details: object) -> None:
    gc.callbacks.remove(_collect_more_often)
    gc.set_threshold(50_000)


def main() -> None:
    """Runs the command line; exits 0 on success, 1 on failure, 2 when it was used wrongly."""
    prepare()
    platform.prepare_streams()
    try:
        # Else click would expand *, ~ and %NAME% in every argument, also in values to record.
        root(prog_name="twinledger", windows_expand_args=False)
    except (SystemExit, OSError) as end:
        if isinstance(end, OSError) or end.code:
            drop_failed_output()
        raise
    finally:
        # Else the interpreter spends a fifth of a short command on freeing its modules at exit.
        gc.freeze()


if __name__ == "__main__":
    main()
