"""SHA-256 is the same however it is called."""

import sys
from hashlib import sha256
from random import Random
from types import SimpleNamespace

import pytest

from twinledger.compiled.hashing import fastest_sha256, through_hashlib
from twinledger.compiled.loading import ENTRY
from twinledger.core.ledger.domains import sha256_of


@pytest.mark.parametrize("hashed", [sha256_of, through_hashlib], ids=["in use", "hashlib"])
def test_parts_of_any_size_are_hashed_as_one_text(hashed):
    for size in [*range(200), 2047, 2048, 100_000]:
        text, cut = Random(size).randbytes(size), size // 3
        assert hashed(b"", text) == sha256(text).digest()
        assert hashed(text[:cut], text[cut:], b"end") == sha256(text + b"end").digest()
    with pytest.raises(TypeError):
        hashed(b"", "text")


@pytest.mark.parametrize("direct", [None, lambda *_: bytes(32)], ids=["missing", "wrong"])
def test_hashlib_is_used_unless_the_direct_call_works(direct, monkeypatch):
    monkeypatch.setitem(sys.modules, ENTRY, SimpleNamespace(find_sha256=lambda _: direct))
    assert fastest_sha256() is through_hashlib
