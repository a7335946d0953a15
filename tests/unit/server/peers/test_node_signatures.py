"""Votes are signed with the keys that nodes show each other, and verified by their records."""

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.certificates.transport_keys import credential
from twinledger.consensus import NodeId, Term
from twinledger.consensus.quorum_proof import Statement, statement
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.ledger.names import MemberName
from twinledger.server.peers.node_records import NodeRecords
from twinledger.server.peers.vote_signatures import SIGNATURE_BYTES_MAX, NodeSignatures, sign_with
from twinledger.system.credentials.channels import Credential

A, B = NodeId("pump-1"), NodeId("water-works-2")
CHAIN, STATEMENT = b"chain", b"a vote"
OLD, NEW, OTHER = credential(A), credential(A), credential(B)


def records(*presented: Credential | bytes) -> NodeRecords:
    ders = [each if isinstance(each, bytes) else each.certificate for each in presented]
    certificates = tuple(NodeCertificate(der, 1) for der in ders)
    record = Node(A, "127.0.0.1:1", "127.0.0.1:2", True, b"", b"", certificates)
    return NodeRecords(A, [(MemberName("pump"), record)], 1)


def test_while_two_certificates_are_valid_either_one_verifies_a_vote():
    signatures = NodeSignatures(CHAIN, records(OLD, NEW), lambda: [OLD, OTHER, NEW])
    signature = signatures.sign(STATEMENT)
    assert len(signature) <= SIGNATURE_BYTES_MAX
    for known in (records(OLD), records(OLD, NEW), records(OTHER, OLD)):
        assert NodeSignatures(CHAIN, known, list).verify(A, STATEMENT, signature)


@pytest.mark.parametrize(
    ("node", "chain", "statement"),
    [(B, CHAIN, STATEMENT), (A, b"other", STATEMENT), (A, CHAIN, b"another vote")],
    ids=["an unknown node", "another chain", "another statement"],
)
def test_a_signature_counts_for_nothing_else(node: NodeId, chain: bytes, statement: bytes):
    signature = sign_with(OLD, CHAIN, STATEMENT)
    assert not NodeSignatures(chain, records(OLD), list).verify(node, statement, signature)


def test_an_invalid_certificate_hides_no_good_one():
    known = records(b"no certificate", OLD)
    assert NodeSignatures(CHAIN, known, list).verify(A, STATEMENT, sign_with(OLD, CHAIN, STATEMENT))


def test_a_node_belongs_to_the_member_whose_name_its_id_begins_with():
    assert NodeSignatures(CHAIN, records(), list).owner(B) == "water-works"


@pytest.mark.parametrize(("kind", "number"), [("PRE_VOTE", 1), ("VOTE", 2), ("SUCCESSOR", 3)])
def test_the_signed_bytes_are_those_of_the_page_of_formats(kind: str, number: int):
    signature = sign_with(OLD, CHAIN, statement(Statement[kind], Term(7), A))
    signed = b"twinledger/v1/vote\0" + CHAIN + bytes([number]) + (7).to_bytes(8) + b"pump-1"
    key = x509.load_der_x509_certificate(OLD.certificate).public_key()
    assert isinstance(key, ec.EllipticCurvePublicKey)
    key.verify(signature, signed, ec.ECDSA(hashes.SHA256()))
