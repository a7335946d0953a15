"""The ledger's node records, which decide who may connect to this node and with which certificate.

The records are those of the newest block that this node has executed. A node that was away while
others changed their certificates cannot learn of that from them. It is started with a profile of a
later height, whose certificates also count until its own ledger has reached that height.

Nodes of members that the operator shut out stay on record, so that they are recognised and learn
why they are refused. They are not dialled, and nothing is accepted from them.
"""

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache

from twinledger.consensus import NodeId
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.system.credentials.certificates import check as check_certificate
from twinledger.system.credentials.certificates import fingerprint, to_pem
from twinledger.system.credentials.channels import Credential
from twinledger.system.credentials.profile import Profile

logger = logging.getLogger(__name__)


class NodeRecords:
    """The current node records. Changed only on the event loop; any thread may read."""

    def __init__(
        self,
        own_id: NodeId,
        nodes: Iterable[tuple[MemberName, Node]],
        height: int,
        *,
        insecure: bool = False,
        profile: Profile | None = None,
        shut_out: frozenset[str] = frozenset(),
    ) -> None:
        """`nodes` are the ledger's at `height`. A `profile` may be of a later height.

        `shut_out` holds names of members, as for `shut`. A node that starts with a new epoch knows
        its nodes before it has executed the old epoch, so blocks below `height` are ignored.
        """
        self.own_id = own_id
        self.insecure = insecure
        self._profile = profile
        self._listeners: list[Callable[[], None]] = []
        self._seen: dict[bytes, NodeId] = {}
        self._ledger = tuple(nodes)
        self._first_height = self._height = height
        self.to_shut_out = shut_out
        """The names of the members to shut out, whether the ledger knows them or not."""
        self._flooding: frozenset[NodeId] = frozenset()
        self.nodes: Mapping[NodeId, Node] = self._current()
        self.shut_out: Mapping[NodeId, MemberName] = self._shut_out_nodes()
        """The nodes that are shut out, with their members."""

    @property
    def own(self) -> Node | None:
        """This node's own record; None when it is not in the ledger, or not any more."""
        return self.nodes.get(self.own_id)

    @property
    def known_height(self) -> int:
        """The highest height known at this node's start, from its chain, recovery or profile."""
        return max(self._first_height, self._profile.height if self._profile else 0)

    @property
    def others_later(self) -> tuple[NodeId, ...]:
        """The other nodes in the profile, while that is ahead of the ledger; otherwise empty."""
        if self._profile is None or self._height >= self._profile.height:
            return ()
        node_ids = [NodeId(node.node_id) for node in self._profile.nodes]
        return tuple([node for node in node_ids if node != self.own_id])

    @property
    def peers(self) -> list[Node]:
        """The other nodes that this one talks to."""
        return [node for node in self._others if node.node_id not in self.shut_out]

    @property
    def _others(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.node_id != self.own_id]

    def listen(self, changed: Callable[[], None]) -> None:
        """Registers `changed` to be called after every change."""
        self._listeners.append(changed)

    def shut(self, members: frozenset[str]) -> None:
        """Shuts out exactly these members: their current and future nodes."""
        if self.to_shut_out != members:
            self.to_shut_out = members
            self._refresh()

    def executed(self, height: int, nodes: Iterable[tuple[MemberName, Node]] | None) -> None:
        """Called after each block; `nodes` is None if the block did not change the records."""
        if height < self._first_height:
            return  # a block of an earlier epoch
        self._height = height
        if nodes is not None:
            self._ledger = tuple(nodes)
        elif self._profile is None or height < self._profile.height:
            return
        self._refresh()

    def check(self, node_id: NodeId, certificate: bytes | None) -> None:
        """Checks that a caller is another node, has a recorded certificate and is not shut out.

        Raises:
            LedgerError: PEER_UNKNOWN, PEER_CERTIFICATE, SHUT_OUT.
        """
        record = self.nodes.get(node_id)
        if record is None or node_id == self.own_id:
            raise LedgerError(Code.PEER_UNKNOWN, node_id[:64])
        if not self.insecure and certificate not in [
            node_certificate.der for node_certificate in record.certificates
        ]:
            presented = "none" if certificate is None else self.describe_certificate(certificate)
            raise LedgerError(Code.PEER_CERTIFICATE, f"{node_id} shows {presented}")
        if node_id in self.shut_out:
            raise LedgerError(Code.SHUT_OUT, f"{self.own_id} exchanges no messages with {node_id}")

    def describe_certificate(self, certificate: bytes) -> str:
        """Returns a description of a certificate and its owner, for messages."""
        short = fingerprint(certificate)[:16]
        for node in self.nodes.values():
            if certificate in [node_certificate.der for node_certificate in node.certificates]:
                return f"the certificate {short} of {node.node_id}"
        if certificate in self._seen:
            return f"the certificate {short} that {self._seen[certificate]} does not have any more"
        return f"the certificate {short}, which the ledger does not know"

    def note_flood(self, certificate: bytes) -> str:
        """Records that the holder of a certificate floods this node, and returns its name."""
        for node in self._others:
            if certificate in [node_certificate.der for node_certificate in node.certificates]:
                if node.node_id not in self._flooding:
                    self._flooding |= {node.node_id}
                    self._notify()
                return node.node_id
        return self.describe_certificate(certificate)

    def roots(self) -> bytes:
        """Returns the certificates that the listener trusts: those of all other nodes, as PEM.

        Nodes that are shut out are included, because TLS would refuse them without a reason. They
        are left out if they also flood: only TLS stops that, whichever addresses they use.
        """
        refused = self._flooding & self.shut_out.keys()
        trusted = [node for node in self._others if node.node_id not in refused]
        return to_pem(*(der for node in trusted for der in usable_certificates(node)))

    def presentable(self, held: Sequence[Credential]) -> list[Credential]:
        """Returns the held credentials that are in this node's record, newest first.

        If none is, returns all of them, so that a peer can say why it refuses them.
        """
        order = [certificate.der for certificate in self.own.certificates] if self.own else []
        recorded = [credential for credential in held if credential.certificate in order]
        recorded.sort(key=lambda credential: order.index(credential.certificate), reverse=True)
        return recorded or list(held)

    def presentable_to_peers(self, held: Sequence[Credential]) -> list[Credential]:
        """Returns `presentable`, then the other credentials: a peer may have a newer record."""
        recorded = self.presentable(held)
        return [*recorded, *(credential for credential in held if credential not in recorded)]

    def _refresh(self) -> None:
        nodes = self._current()
        shut_out = self._shut_out_nodes()
        if (nodes, shut_out) == (self.nodes, self.shut_out):
            return
        self.nodes, self.shut_out = nodes, shut_out
        fields = {"height": self._height, "nodes": sorted(nodes), "shut_out": sorted(shut_out)}
        logger.info("node records changed", extra=fields)
        self._notify()

    def _notify(self) -> None:
        for changed in self._listeners:
            changed()

    def _shut_out_nodes(self) -> dict[NodeId, MemberName]:
        return {node.node_id: member for member, node in self._ledger if member in self.to_shut_out}

    def _current(self) -> dict[NodeId, Node]:
        nodes = {node.node_id: node for _, node in self._ledger}
        if self._profile is not None and self._height < self._profile.height:
            nodes = _merge_profile(nodes, self._profile, self.own_id)
        for node in nodes.values():
            self._seen |= {certificate.der: node.node_id for certificate in node.certificates}
        return nodes


def usable_certificates(node: Node) -> tuple[bytes, ...]:
    """Returns the certificates (DER) that can identify a node; the ledger accepts any bytes.

    A certificate that gRPC cannot read would hide those after it. With one that names another node,
    a member could make the others dial that node twice, and so cut their own streams to it again
    and again.
    """
    return tuple(
        [
            certificate.der
            for certificate in node.certificates
            if _is_usable(certificate.der, node.node_id)
        ]
    )


@lru_cache(maxsize=1_024)
def _is_usable(certificate: bytes, node_id: NodeId) -> bool:
    try:
        check_certificate(certificate, node_id)
    except LedgerError as error:
        logger.warning(
            "a node's certificate is unusable", extra={"peer": node_id, "reason": error.summary}
        )
        return False
    return True


def _merge_profile(
    nodes: Mapping[NodeId, Node], profile: Profile, own_id: NodeId
) -> dict[NodeId, Node]:
    """Returns the ledger's nodes, with the addresses and additional certificates of a profile.

    Nodes that were admitted after the ledger's height are dialled and accepted by the profile
    alone.
    """
    merged = dict(nodes)
    for trusted in profile.nodes:
        node_id = NodeId(trusted.node_id)
        record = merged.get(node_id)
        if node_id == own_id:
            continue
        if record is None:
            record = Node(node_id, "", "", False, b"", b"", ())
        recorded = {certificate.der for certificate in record.certificates}
        more = [NodeCertificate(der, 0) for der in trusted.certificates if der not in recorded]
        merged[node_id] = replace(
            record,
            peer_address=trusted.peer_address,
            client_address=trusted.client_address,
            certificates=(*record.certificates, *more),
        )
    return merged
