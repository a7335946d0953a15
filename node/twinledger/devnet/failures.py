"""Explains why a devnet's node stopped, as an error whose advice works on that devnet."""

import json
from contextlib import suppress
from datetime import datetime
from typing import Final

from twinledger.core.ledger.catalogue.steps import fill_in
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.devnet.layout import DEFAULT_IDENTITY, Layout, NodeEntry
from twinledger.devnet.process import NodeProcess
from twinledger.server.remedies import commands_to_mend

_REPORT_BYTES: Final = 64 << 10
"""How much of the log's end is searched for the node's report; its last line may be long."""


def why_stopped(layout: Layout, node: NodeEntry, since_us: int) -> LedgerError:
    """Returns the error of a node that was started at `since_us` and does not run."""
    process = NodeProcess(layout.node_folder(node))
    if not process.folder.is_dir():
        gone = LedgerError(Code.DATA_MISSING, f"{process.folder} is gone")
        code = gone.code
        sentence = gone.message
        advice = gone.next_step
        needs_replacement = True
    elif report := _report(process, since_us):
        code, sentence, advice, needs_replacement = report
        sentence += f" Its log is {process.log}."
    else:
        detail = f"{node.name} stopped; its log {process.log} ends: {process.log_tail().strip()}"
        return LedgerError(Code.INTERNAL, detail)
    keys = process.folder / "keys"
    advice += commands_to_mend(
        code,
        node.name,
        needs_replacement=needs_replacement,
        keys=keys,
        genesis=layout.genesis,
        devnet=layout.path,
    )
    advice = fill_in(
        advice,
        node_toml=process.config,
        admin_key=layout.key_file(f"{node.member}/{DEFAULT_IDENTITY}"),
        peer_address=node.peer_address,
        client_address=node.client_address,
    )
    message = f"{node.name} stopped. {sentence}"
    return LedgerError(code, message, message=message, next_step=advice)


def _report(process: NodeProcess, since_us: int) -> tuple[Code, str, str, bool] | None:
    """Returns this run's code, sentence, advice and `needs_replacement`; None after a crash.

    They are read from the log: last_exit.json is in the data folder, which may be what is missing.
    """
    for text in reversed(process.log_tail(_REPORT_BYTES).splitlines()):
        with suppress(ValueError, KeyError, TypeError):  # most lines are no report
            line = json.loads(text)
            if datetime.fromisoformat(line["time"]).timestamp() * 1e6 >= since_us:
                sentence = str(line["sentence"])
                advice = str(line["next_step"])
                return Code(line["code"]), sentence, advice, line["needs_replacement"] is True
    return None
