"""The catalogue of errors: for every code its message, the next step and its gRPC status.

The one table behind ``LedgerError.message``, the services' status codes and ``docs/errors.md``;
the modules here hold its sections. ``steps`` holds the commands that advice may name, and
``fields`` what programs can learn from a detail.

A new error needs its name in ``codes`` and its entry in a section. Then regenerate the page with
``python -m twinledger.ledger.catalogue.page > docs/errors.md``. An operation may raise only the
codes in `REJECTIONS`; any other becomes EXECUTION_FAULT.
"""

from twinledger.ledger.catalogue.admission import ADMISSION
from twinledger.ledger.catalogue.callers import CALLERS
from twinledger.ledger.catalogue.client import CLIENT, EXCHANGE
from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.connectors import CONNECTORS
from twinledger.ledger.catalogue.content import CONTENT, HOLDERS
from twinledger.ledger.catalogue.custody import CUSTODY, HANDING_OVER
from twinledger.ledger.catalogue.entry import Entry
from twinledger.ledger.catalogue.governance import GOVERNANCE, RECOVERY
from twinledger.ledger.catalogue.identities import IDENTITIES
from twinledger.ledger.catalogue.mirror import MIRROR
from twinledger.ledger.catalogue.models import MODELS
from twinledger.ledger.catalogue.node import NODE
from twinledger.ledger.catalogue.private_series import PRIVATE_SERIES
from twinledger.ledger.catalogue.proofs import PROOFS
from twinledger.ledger.catalogue.reading import READING
from twinledger.ledger.catalogue.rules import RULES
from twinledger.ledger.catalogue.transaction import APPROVALS, TRANSACTION
from twinledger.ledger.catalogue.twins import COMMANDS, SERIES, TWINS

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
