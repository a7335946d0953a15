"""The catalogue of errors: for every code its message, the next step and its gRPC status.

The one table behind ``LedgerError.message``, the services' status codes and ``docs/errors.md``;
the modules here hold its sections. ``steps`` holds the commands that advice may name, and
``fields`` what programs can learn from a detail.

A new error needs its name in ``codes`` and its entry in a section. Then regenerate the page with
``python -m twinledger.core.ledger.catalogue.page > docs/errors.md``. An operation may raise only
the codes in `REJECTIONS`; any other becomes EXECUTION_FAULT.
"""

from twinledger.core.ledger.catalogue.admission import ADMISSION
from twinledger.core.ledger.catalogue.callers import CALLERS
from twinledger.core.ledger.catalogue.client import CLIENT, EXCHANGE
from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.connectors import CONNECTORS
from twinledger.core.ledger.catalogue.content import CONTENT, HOLDERS
from twinledger.core.ledger.catalogue.custody import CUSTODY, HANDING_OVER
from twinledger.core.ledger.catalogue.entry import Entry
from twinledger.core.ledger.catalogue.governance import GOVERNANCE, RECOVERY
from twinledger.core.ledger.catalogue.identities import IDENTITIES
from twinledger.core.ledger.catalogue.mirror import MIRROR
from twinledger.core.ledger.catalogue.models import MODELS
from twinledger.core.ledger.catalogue.node import NODE
from twinledger.core.ledger.catalogue.private_series import PRIVATE_SERIES
from twinledger.core.ledger.catalogue.proofs import PROOFS
from twinledger.core.ledger.catalogue.reading import READING
from twinledger.core.ledger.catalogue.rules import RULES
from twinledger.core.ledger.catalogue.transaction import APPROVALS, TRANSACTION
from twinledger.core.ledger.catalogue.twins import COMMANDS, SERIES, TWINS

SECTIONS: dict[str, dict[Code, Entry]] = {
    "The transaction": TRANSACTION,
    "The node that was asked": ADMISSION,
    "Twins": TWINS,
    "Models": MODELS,
    "Series": SERIES,
    "Commands": COMMANDS,
    "Rules": RULES,
    "Approvals": APPROVALS,
    "Custody": CUSTODY,
    "Before a hand-over is signed": HANDING_OVER,
    "Private values and files": CONTENT,
    "Private series": PRIVATE_SERIES,
    "Holders of private values and files": HOLDERS,
    "Identities": IDENTITIES,
    "Governance": GOVERNANCE,
    "Recovery": RECOVERY,
    "Callers": CALLERS,
    "Reading": READING,
    "Proofs": PROOFS,
    "Nodes and their data": NODE,
    "Mirrors": MIRROR,
    "Connectors": CONNECTORS,
    "Imports and exports": EXCHANGE,
    "The client's side": CLIENT,
}

CATALOGUE: dict[Code, Entry] = {
    code: entry for section in SECTIONS.values() for code, entry in section.items()
}

REJECTIONS: frozenset[Code] = frozenset(
    [*TRANSACTION, *TWINS, *MODELS, *SERIES, *COMMANDS, *RULES, *IDENTITIES, *GOVERNANCE]
).union(CONTENT, APPROVALS, PRIVATE_SERIES, CUSTODY)
"""The codes with which execution refuses a transaction because of its content."""
