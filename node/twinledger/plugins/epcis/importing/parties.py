"""Says which members the two sides of a shipment are, by the user's own list and nothing else."""

from collections.abc import Collection, Mapping

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.plugins.epcis.documents.events import Event
from twinledger.plugins.epcis.documents.identifiers import party_names


class Parties:
    """The options --party of one import."""

    def __init__(self, parties: Mapping[str, str], members: Collection[str]) -> None:
        """Raises MEMBER_NOT_FOUND, or BAD_REQUEST if two forms of one id name different members."""
        self._members: dict[str, str] = {}
        for party, member in parties.items():
            if member not in members:
                step = f"Correct --party. The members are {', '.join(members)}."
                raise LedgerError(Code.MEMBER_NOT_FOUND, excerpt(member), next_step=step)
            if self._members.setdefault(party_names(party)[0], member) != member:
                raise LedgerError(Code.BAD_REQUEST, f"--party gives {excerpt(party)} two members")

    def member(self, event: Event, side: str) -> tuple[str, str]:
        """Returns the member that is an event's `source` or `destination`, or else why none is.

        A possessing party decides alone, since the owner and the location may be another's.
        """
        listed = event.parties(side)
        uris = [uri for kind, uri in listed if kind == "possessing_party"]
        uris = uris or [uri for kind, uri in listed if kind in ("owning_party", "location")]
        if not uris and (side == "source") == (event.step in ("shipping", "void_shipping")):
            uris = [*filter(None, map(event.location, ("readPoint", "bizLocation")))]
        if not uris:
            return "", f"the event names no {side}"
        members = sorted({*filter(None, map(self._member_of, uris))})
        if members[1:]:
            return "", f"its {side} is both {' and '.join(members)}, and none is possessing_party"
        if not members:
            return (
                "",
                f"its {side} is no known member; add --party {party_names(uris[0])[-1]}=MEMBER",
            )
        return members[0], ""

    def _member_of(self, uri: str) -> str:
        return next(filter(None, map(self._members.get, party_names(uri))), "")
