"""Who may connect to this node, and as whom: the ledger's node records, held against certificates.

The records are those of the newest block that this node has executed. A node that was away while
others changed their certificates cannot learn of it from them; it is started with a profile of a
later height, and until its own ledger has reached that height the profile's certificates count too.

Nodes of members that the operator shut out stay on record, so that they are known and told why they
are refused; but they are not called, and nothing of theirs is taken.
"""

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache

from twinledger.consensus import NodeId
from twinledger.consortium.nodes import Node, NodeCertificate
from twinledger.credentials.certificates import check as check_certificate
from twinledger.credentials.certificates import fingerprint, to_pem
from twinledger.credentials.channels import Credential
from twinledger.credentials.profile import Profile
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import MemberName

logger = logging.getLogger(__name__)

Own = Callable[[], Sequence[Credential]]


class NodeRecords:
    """The records that count now. Changed on the event loop only; any thread may read."""

    def __init__(
        self,
        own_id: NodeId,
        nodes: Iterable[tuple[MemberName, Node]],
        height: int,
        *,
        insecure: bool = False,
        given: Profile | None = None,
        shut_out: frozenset[str] = frozenset(),
    ) -> None:
        """`nodes` as the ledger has them at `height`; `given` holds records of a later height.

        `shut_out` are names of members, as for `shut`.

        A node that begins with a new epoch knows its nodes before it has executed the old one: what
        it executes below `height` is not heard.
        """
        self.own_id = own_id
        self.insecure = insecure
        self._given = given
        self._listeners: list[Callable[[], None]] = []
        self._seen: dict[bytes, NodeId] = {}
        self._ledger = tuple(nodes)
        self._from = self._height = height
        self.to_shut_out = shut_out
        """Names of members, whether the ledger knows them or not."""
        self._flooding: frozenset[NodeId] = frozenset()
        self.nodes: Mapping[NodeId, Node] = self._current()
        self.shut_out: Mapping[NodeId, MemberName] = self._closed()
        """The nodes that are shut out, with their members."""

    @property
    def own(self) -> Node | None:
        """This node's own record; None when it is not in the ledger, or not any more."""
        return self.nodes.get(self.own_id)

    @property
    def known_height(self) -> int:
        """How far the ledger had come at this node's start, by its chain, recovery or profile."""
        return max(self._from, self._given.height if self._given else 0)

    @property
    def others_later(self) -> tuple[NodeId, ...]:
        """The other nodes at the later height of which records were given; empty without any."""
        if self._given is None or self._height >= self._given.height:
            return ()
        known = [NodeId(node.node_id) for node in self._given.nodes]
        return tuple([node for node in known if node != self.own_id])

    @property
    def peers(self) -> list[Node]:
        """The other nodes that this one talks to."""
        return [node for node in self._others if node.node_id not in self.shut_out]

    @property
    def _others(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.node_id != self.own_id]

    def listen(self, changed: Callable[[], None]) -> None:
        """Have `changed` called after every change."""
        self._listeners.append(changed)

    def shut(self, members: frozenset[str]) -> None:
        """Neither hear nor call the nodes of exactly these members, now and as they change."""
        if self.to_shut_out != members:
            self.to_shut_out = members
            self._look_again()

    def executed(self, height: int, nodes: Iterable[tuple[MemberName, Node]] | None) -> None:
        """Take in a block; `nodes` are None when it did not touch the records."""
        if height < self._from:
            return  # of an epoch that is over
        self._height = height
        if nodes is not None:
            self._ledger = tuple(nodes)
        elif self._given is None or height < self._given.height:
            return
        self._look_again()

    def check(self, node_id: NodeId, certificate: bytes | None) -> None:
        """Refuse who is no other node, does not show a certificate of its record, or is shut out.

        Raises:
            LedgerError: PEER_UNKNOWN, PEER_CERTIFICATE, SHUT_OUT.
        """
        record = self.nodes.get(node_id)
        if record is None or node_id == self.own_id:
            raise LedgerError(Code.PEER_UNKNOWN, node_id[:64])
        if not self.insecure and certificate not in [each.der for each in record.certificates]:
            shown = "none" if certificate is None else self.whose(certificate)
            raise LedgerError(Code.PEER_CERTIFICATE, f"{node_id} shows {shown}")
        if node_id in self.shut_out:
            raise LedgerError(Code.SHUT_OUT, f"{self.own_id} neither hears nor calls {node_id}")

    def whose(self, certificate: bytes) -> str:
        """Whose certificate it is, in words."""
        short = fingerprint(certificate)[:16]
        for node in self.nodes.values():
            if certificate in [each.der for each in node.certificates]:
                return f"the certificate {short} of {node.node_id}"
        if certificate in self._seen:
            return f"the certificate {short} that {self._seen[certificate]} does not have any more"
        return f"the certificate {short}, which the ledger does not know"

    def note_flood(self, certificate: bytes) -> str:
        """Note that whoever holds a certificate floods this node; return its name."""
        for node in self._others:
            if certificate in [each.der for each in node.certificates]:
                if node.node_id not in self._flooding:
                    self._flooding |= {node.node_id}
                    self._tell()
                return node.node_id
        return self.whose(certificate)

    def roots(self) -> bytes:
        """What a listener trusts: every other node's certificates, PEM.

        Also of those that are shut out: TLS would turn them away without a word. But not if they
        flood as well, for only TLS keeps them from that, from whichever addresses they come.
        """
        refused = self._flooding & self.shut_out.keys()
        trusted = [node for node in self._others if node.node_id not in refused]
        return to_pem(*(der for node in trusted for der in usable_certificates(node)))

    def shown(self, held: Sequence[Credential]) -> list[Credential]:
        """Of what this node holds, what it may show, the newest first.

        All it holds when none is in its record: then whoever refuses it says why.
        """
        order = [each.der for each in self.own.certificates] if self.own else []
        known = [each for each in held if each.certificate in order]
        known.sort(key=lambda each: order.index(each.certificate), reverse=True)
        return known or list(held)

    def shown_to_peers(self, held: Sequence[Credential]) -> list[Credential]:
        """Return `shown`, then the others that are held: a peer may have a newer record."""
        recorded = self.shown(held)
        return [*recorded, *(each for each in held if each not in recorded)]

    def _look_again(self) -> None:
        nodes, shut_out = self._current(), self._closed()
        if (nodes, shut_out) == (self.nodes, self.shut_out):
            return
        self.nodes, self.shut_out = nodes, shut_out
        fields = {"height": self._height, "nodes": sorted(nodes), "shut_out": sorted(shut_out)}
        logger.info("node records changed", extra=fields)
        self._tell()

    def _tell(self) -> None:
        for changed in self._listeners:
            changed()

    def _closed(self) -> dict[NodeId, MemberName]:
        return {node.node_id: member for member, node in self._ledger if member in self.to_shut_out}

    def _current(self) -> dict[NodeId, Node]:
        nodes = {node.node_id: node for _, node in self._ledger}
        if self._given is not None and self._height < self._given.height:
            nodes = _with(nodes, self._given, self.own_id)
        for node in nodes.values():
            self._seen |= {each.der: node.node_id for each in node.certificates}
        return nodes


def usable_certificates(node: Node) -> tuple[bytes, ...]:
    """The certificates (DER) by which a node can be known: the ledger takes any bytes.

    One that gRPC cannot read would hide those behind it. With one that names another node, a member
    could have the others dial that one twice, and so cut their own streams to it again and again.
    """
    return tuple([each.der for each in node.certificates if _is_usable(each.der, node.node_id)])


@lru_cache(maxsize=1_024)
def _is_usable(certificate: bytes, node_id: NodeId) -> bool:
    try:
        check_certificate(certificate, node_id)
    except LedgerError as error:
        logger.warning(
            "a node's certificate is unusable", extra={"peer": node_id, "reason": str(error)}
        )
        return False
    return True


def _with(nodes: Mapping[NodeId, Node], given: Profile, own_id: NodeId) -> dict[NodeId, Node]:
    """The ledger's nodes, with the addresses and also the certificates of a later profile.

    Nodes that were admitted after the ledger's height are dialled and heard by what it says.
    """
    merged = dict(nodes)
    for trusted in given.nodes:
        node_id = NodeId(trusted.node_id)
        record = merged.get(node_id)
        if node_id == own_id:
            continue
        if record is None:
            record = Node(node_id, "", "", False, b"", b"", ())
        known = {each.der for each in record.certificates}
        more = [NodeCertificate(der, 0) for der in trusted.certificates if der not in known]
        merged[node_id] = replace(
            record,
            peer_address=trusted.peer_address,
            client_address=trusted.client_address,
            certificates=(*record.certificates, *more),
        )
    return merged
