"""Domain separation: prefixes that keep bytes made for one purpose from passing for another.

Each is ASCII text that ends in one zero byte; see ``docs/formats``, "Domains". The prefix of the
log's rolling hash is defined in ``consensus``, which imports nothing from here.
"""

from __future__ import annotations

from typing import Final

from twinledger.compiled.hashing import fastest_sha256

GENESIS: Final[bytes] = b"twinledger/v1/genesis\0"
SIGN_GENESIS: Final[bytes] = b"twinledger/v1/sign-genesis\0"
SIGN_JOIN: Final[bytes] = b"twinledger/v1/sign-join\0"
SIGN_KEY: Final[bytes] = b"twinledger/v1/sign-key\0"
SIGN_ENDORSEMENT: Final[bytes] = b"twinledger/v1/sign-endorsement\0"
SIGN_STATEMENT: Final[bytes] = b"twinledger/v1/sign-statement\0"
RECOVERY: Final[bytes] = b"twinledger/v1/recovery\0"
SIGN_RECOVERY: Final[bytes] = b"twinledger/v1/sign-recovery\0"
TRANSACTION: Final[bytes] = b"twinledger/v1/transaction\0"
SIGN_TRANSACTION: Final[bytes] = b"twinledger/v1/sign-transaction\0"
SIGN_GROUP: Final[bytes] = b"twinledger/v1/sign-group\0"
HEADER: Final[bytes] = b"twinledger/v1/header\0"
CONSORTIUM: Final[bytes] = b"twinledger/v1/consortium\0"
STATE_PATH: Final[bytes] = b"twinledger/v1/state-path\0"
STATE_VALUE: Final[bytes] = b"twinledger/v1/state-value\0"
STATE_LEAF: Final[bytes] = b"twinledger/v1/state-leaf\0"
STATE_NODE: Final[bytes] = b"twinledger/v1/state-node\0"
TWIN_PATH: Final[bytes] = b"twinledger/v1/twin-path\0"
TWIN_VALUE: Final[bytes] = b"twinledger/v1/twin-value\0"
TWIN_SALT: Final[bytes] = b"twinledger/v1/twin-salt\0"
GROUND: Final[bytes] = b"twinledger/v1/ground\0"
PLAN: Final[bytes] = b"twinledger/v1/plan\0"
READ_TOKEN: Final[bytes] = b"twinledger/v1/read-token\0"
HISTORY: Final[bytes] = b"twinledger/v1/history\0"
EFFECT: Final[bytes] = b"twinledger/v1/effect\0"
SAMPLE: Final[bytes] = b"twinledger/v1/sample\0"
RULE_SEED: Final[bytes] = b"twinledger/v1/rule-seed\0"
SAMPLE_CHANGES: Final[bytes] = b"twinledger/v1/sample-changes\0"
APPROVAL: Final[bytes] = b"twinledger/v1/approval\0"
APPROVAL_GROUND: Final[bytes] = b"twinledger/v1/approval-ground\0"
PROPOSAL_BASIS: Final[bytes] = b"twinledger/v1/proposal-basis\0"
CONTENT: Final[bytes] = b"twinledger/v1/content\0"
CONTENT_HEADER: Final[bytes] = b"twinledger/v1/content-header\0"
SIGN_HOLDING: Final[bytes] = b"twinledger/v1/sign-holding\0"
COLLECTION: Final[bytes] = b"twinledger/v1/collection\0"
SEGMENT_DETAILS: Final[bytes] = b"twinledger/v1/segment-details\0"
SEGMENT_CHAIN: Final[bytes] = b"twinledger/v1/segment-chain\0"
SEGMENT_LEAF: Final[bytes] = b"twinledger/v1/segment-leaf\0"
SNAPSHOT: Final[bytes] = b"twinledger/v1/snapshot\0"
SNAPSHOT_CHUNK: Final[bytes] = b"twinledger/v1/snapshot-chunk\0"

ZERO_HASH: Final[bytes] = bytes(32)
"""The start value of a hash chain."""

sha256_of: Final = fastest_sha256()
"""Returns the SHA-256 of two or three byte strings, one after the other."""


def domain_hash(prefix: bytes, content: bytes) -> bytes:
    """Returns the SHA-256 of a domain's prefix followed by the content."""
    return sha256_of(prefix, content)
