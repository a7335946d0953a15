"""Warns that a migration or a transfer takes the values off a twin's public page.

The ledger knows no pages. So this works only beside the mirror's folder, for its user.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from twinledger.cli.mirror.options import DEFAULT_FOLDER, FOLDER_VARIABLE
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import Target
from twinledger.client import Ledger, LedgerError
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.names import TwinId
from twinledger.system.warning import warn

if TYPE_CHECKING:
    from twinledger.portal.public.settings import PublicSettings


async def warn_if_page_ends(
    ledger: Ledger, target: Target, twin_id: str, *, model: str = "", owner: str = ""
) -> None:
    """Warns if a twin has a page, whose values would end with another model or owner."""
    with suppress(ImportError, OSError, LedgerError):  # the change does not depend on a mirror
        if not (stored := _settings(target)):
            return
        twin = await ledger.twins.get(twin_id)
        is_own = twin.owner == stored.company and TwinId(twin.id) not in stored.withdrawn
        if not (is_own and stored.publication(twin.model)):
            return
        staying = f"The label of {twin_name(twin.id)} keeps working, but its public page shows"
        if owner and owner != twin.owner:
            text = f"{staying} only what {owner} chooses, instead of your values."
            warn([Finding("PUBLIC_PAGE_ENDS", text, twin=twin_id, cause="transfer")])
        elif model and not stored.publication(model):
            step = next_command(Step.PUBLISH, model=model)
            text = f"{staying} no values until you publish {model} too: `{step}`"
            if model in stored.withdrawn_models:
                text = f"The label of {twin_name(twin.id)} stops working: you withdrew {model}."
            warn([Finding("PUBLIC_PAGE_ENDS", text, twin=twin_id)])


def _settings(target: Target) -> "PublicSettings | None":
    default = (target.devnet.path if target.devnet else Path()) / DEFAULT_FOLDER
    folder = Path(os.environ.get(FOLDER_VARIABLE) or default)
    if not folder.is_dir():
        return None
    from twinledger.portal.public import settings  # needs the extra `mirror`

    stored = settings.read(folder / settings.FILE_NAME)
    return stored if stored and stored.chain_id == target.trusted.chain_id.hex() else None
