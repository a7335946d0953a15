"""A commitment opens to one header in one position, and a header to one content."""

from dataclasses import replace
from io import BytesIO
from typing import Any

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.content.header import (
    CHUNK_BYTES,
    FILE_BYTES_MAX,
    HEADER_BYTES_MAX,
    VALUE_BYTES_MAX,
    Header,
    commitment,
    open_header,
    read_chunks,
)
from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import IdentityName, TwinId

CHAIN = bytes(range(32))
FIRST, SECOND, LAST = b"a" * CHUNK_BYTES, b"b" * CHUNK_BYTES, b"end"
WHOLE = FIRST + SECOND + LAST
HEADER = Header.describe([WHOLE], "application/pdf", "secret.pdf")


def reference_to(raw: bytes, path: str = "file/manual.pdf") -> Reference:
    twin_id, author = TwinId("pump-7"), IdentityName("maker/admin")
    return Reference(twin_id, path, author, commitment(CHAIN, twin_id, path, author, raw))


def test_a_header_does_not_depend_on_how_the_content_was_divided():
    pieces = [b"", WHOLE[:5], WHOLE[5 : 5 + CHUNK_BYTES], WHOLE[5 + CHUNK_BYTES :]]
    assert Header.describe(pieces, HEADER.media_type, HEADER.name, HEADER.salt) == HEADER
    assert list(read_chunks(BytesIO(WHOLE))) == [FIRST, SECOND, LAST]
    assert (HEADER.size, HEADER.chunk_count) == (len(WHOLE), 3)


def test_the_same_value_never_has_the_same_commitment():
    one, other = (Header.describe([encode(True)]).encode() for _ in range(2))
    assert reference_to(one) != reference_to(other)


def test_empty_content_has_no_chunk():
    empty = Header.decode(Header.describe([b""]).encode())
    empty.check_whole([])
    with refused(Code.CONTENT_MISMATCH):
        empty.check_chunk(0, b"")


@pytest.mark.parametrize("index", [-2, -1, 0, 2, 3])
def test_a_chunk_is_valid_only_at_its_own_index(index: int):
    HEADER.check_chunk(1, SECOND)
    with refused(Code.CONTENT_MISMATCH):
        HEADER.check_chunk(index, SECOND)


def test_an_author_cannot_commit_to_more_bytes_than_the_size_that_counts_against_its_quota():
    with refused(Code.CONTENT_MISMATCH):
        replace(Header.describe([FIRST]), size=1).check_chunk(0, FIRST)


def test_shorter_longer_and_altered_content_is_refused():
    HEADER.check_whole([WHOLE])
    for pieces in ([], [FIRST, SECOND], [WHOLE, b"!"], [FIRST, SECOND, b"End"]):
        with refused(Code.CONTENT_MISMATCH):
            HEADER.check_whole(pieces)


@pytest.mark.parametrize(
    "other", [{"twin_id": "pump-8"}, {"path": "file/other"}, {"author": "rival/admin"}]
)
def test_a_copied_commitment_opens_nowhere_else(other: dict[str, Any]):
    raw = HEADER.encode()
    assert open_header(CHAIN, reference_to(raw), raw) == HEADER
    with refused(Code.CONTENT_MISMATCH):
        open_header(CHAIN, replace(reference_to(raw), **other), raw)
    with refused(Code.CONTENT_MISMATCH):
        open_header(bytes(32), reference_to(raw), raw)


@pytest.mark.parametrize(
    "wrong",
    [
        {"salt": b"short"},
        {"size": -1, "chunks": b""},
        {"size": True},
        {"size": CHUNK_BYTES + 1},
        {"size": FILE_BYTES_MAX + 1, "chunks": bytes(32 * 16_385)},
        {"media_type": "text/secret\r\nSet-Cookie: x"},
        {"media_type": "text/secret\n"},
        {"name": "../secret"},
        {"name": "secret\x1b[2J"},
        {"name": "secret" + "é" * 125},
        {"secret": 1},
    ],
)
def test_a_bad_header_that_its_author_committed_to_is_refused_unquoted(wrong: dict[str, Any]):
    fields: Any = {"chunks": bytes(32), "media_type": "", "name": "", "salt": bytes(32), "size": 1}
    Header.decode(encode(fields))
    raw = encode({**fields, **wrong})
    with refused(Code.BAD_CONTENT) as caught:
        open_header(CHAIN, reference_to(raw), raw)
    assert "secret" not in str(caught.value)


def test_only_a_file_may_be_larger_than_a_private_value():
    fits, larger = (Header.describe([bytes(VALUE_BYTES_MAX + n)]).encode() for n in (0, 1))
    open_header(CHAIN, reference_to(fits, "desired/x"), fits)
    open_header(CHAIN, reference_to(larger), larger)
    with refused(Code.BAD_CONTENT):
        open_header(CHAIN, reference_to(larger, "desired/x"), larger)


def test_the_largest_header_is_within_the_bound():
    media_type = "a" * 127 + "/" + "b" * 127
    raw = Header(bytes(32), FILE_BYTES_MAX, media_type, "n" * 255, bytes(32 * 16_384)).encode()
    assert len(raw) <= HEADER_BYTES_MAX


def test_a_printed_header_shows_nothing():
    assert f"{HEADER} {HEADER!r}" == "Header(...) Header(...)"
