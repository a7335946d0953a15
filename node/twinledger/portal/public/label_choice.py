"""An owner's choice of what is shown by the labels that other members printed for its twins.

A label leads to the mirror of the company that printed it, also after a sale. So the owner's choice
must reach that mirror through the ledger. It is a JSON text in one property of an ordinary twin of
the owner, whose id begins with `TWIN_PREFIX`. The sold twin itself is not written to: its model,
its sign-offs and its retirement do not matter, and one transaction covers a whole fleet.

A choice counts only if an admin of the owner wrote it, since only an admin is sure to read all that
it publishes. A mirror looks up the choice of a twin's present owner, so no former owner's counts.
A choice holds no address, so a label never leads to another site.
"""

from functools import lru_cache
from typing import Final, Literal

from pydantic import ValidationError
from sqlalchemy import select

from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.twins import state_kinds
from twinledger.core.twins.records import Property
from twinledger.mirror.database import schema
from twinledger.mirror.reading.view import View
from twinledger.portal.public.settings import Selection

TWIN_PREFIX: Final = "label-choice."
PATH: Final = "choice"


class LabelChoice(Selection):
    """An owner's publications and withdrawn twins, for the labels that others printed."""

    version: Literal[1] = 1

    @classmethod
    def parse(cls, value: object) -> "LabelChoice":
        """Returns the choice in a property's value. One that cannot be read publishes nothing."""
        return _parsed(value) if isinstance(value, str) else cls()

    def text(self) -> str:
        """Returns the property's value."""
        return self.model_dump_json()


@lru_cache(maxsize=16)
def _parsed(text: str) -> LabelChoice:
    try:
        return LabelChoice.model_validate_json(text)
    except ValidationError:
        return LabelChoice()


def choice_of(view: View, member: str) -> LabelChoice:
    """Returns a member's choice. If several of its active twins have the prefix, the first does."""
    twins = schema.twins.c
    ids = select(twins.twin_id).where(
        twins.owner == member,
        twins.twin_id >= TWIN_PREFIX,
        twins.twin_id < f"{TWIN_PREFIX}~",
        ~twins.retired,
    )
    twin_id = view.scalar(ids.order_by(twins.twin_id).limit(1))
    leaf = _property(view, twin_id) if twin_id else None
    if leaf is None:
        return LabelChoice()
    authors = (find_identity(view.state, author) for author in leaf.origin.authors)
    is_signed = any(
        author and author.member == member and author.role is Role.ADMIN for author in authors
    )
    return LabelChoice.parse(leaf.value) if is_signed else LabelChoice()


def _property(view: View, twin_id: TwinId) -> Property | None:
    key = f"reported/{PATH}".encode()
    position = state_kinds.LeafPosition(twin_id, key)
    raw = view.state.get(state_kinds.leaf_record_key(position, Code.CONFIG_INVALID))
    leaf = state_kinds.read_leaf(twin_id, key, raw)[1] if raw else None
    return leaf if isinstance(leaf, Property) else None
