import pytest
from hypothesis import given
from hypothesis import strategies as st

from twinledger.consensus import NodeId, QuorumProof, Term
from twinledger.consensus.types import MAX_NUMBER

NAMES = st.text(st.characters(codec="utf-8"), min_size=1, max_size=63).map(NodeId)
PROOFS = st.builds(
    QuorumProof,
    st.integers(1, MAX_NUMBER - 1).map(Term),
    NAMES,
    st.booleans(),
    st.dictionaries(NAMES, st.binary(max_size=255), max_size=5).map(
        lambda signed: tuple(sorted(signed.items()))
    ),
)
HEADER = b"\x00" * 7 + b"\x05\x01"
"""Of votes in term 5."""


@given(PROOFS)
def test_a_proof_is_read_as_it_was_written(proof: QuorumProof) -> None:
    assert QuorumProof.decode(proof.encode()) == proof


@given(PROOFS, st.integers(0, 300), st.binary(max_size=3))
def test_bytes_are_a_canonically_encoded_proof_or_are_refused(
    proof: QuorumProof, position: int, change: bytes
) -> None:
    data = proof.encode()
    changed = data[:position] + change + data[position + 1 :]
    try:
        read = QuorumProof.decode(changed)
    except ValueError:
        return
    assert read.encode() == changed


@pytest.mark.parametrize(
    "data",
    [
        b"",
        HEADER[:-1],
        HEADER,
        HEADER + b"\x00",
        HEADER + b"\x02a",
        HEADER + b"\x01\xff",
        HEADER + b"\x01a\x01b",
        HEADER + b"\x01a\x00\x01s",
        HEADER + b"\x01a\x01b\x02s",
        HEADER + b"\x01a\x01\xff\x01s",
        HEADER + b"\x01a\x01b\x01s\x01b\x01s",
        HEADER + b"\x01a\x01c\x01s\x01b\x01s",
        b"\x00" * 8 + b"\x01\x01a\x01b\x01s",
        b"\x40" + b"\x00" * 7 + b"\x01\x01a\x01b\x01s",
        HEADER[:-1] + b"\x02\x01a\x01b\x01s",
    ],
    ids=[
        "nothing",
        "half a header",
        "no candidate",
        "an empty candidate",
        "a candidate cut short",
        "a candidate that is no text",
        "a signer without a signature",
        "a nameless signer",
        "a signature cut short",
        "a signer that is no text",
        "a signer named twice",
        "signers in disorder",
        "no term",
        "an impossible term",
        "neither elected nor not",
    ],
)
def test_a_malformed_proof_is_refused(data: bytes) -> None:
    with pytest.raises(ValueError, match=r"proof|decode"):
        QuorumProof.decode(data)


def test_a_well_formed_one_is_not_refused() -> None:
    assert QuorumProof.decode(HEADER + b"\x01a\x01b\x01s\x01c\x00") == QuorumProof(
        Term(5), NodeId("a"), True, ((NodeId("b"), b"s"), (NodeId("c"), b""))
    )
