"""The state machine with which a node signs heads, certifies them and detects double signing.

Every member's node signs the head of every height, collects the other witnesses' cosignatures, and
makes a certificate of the newest head that a quorum signed. Two conflicting signatures of one key
become evidence against that key.

This package never does I/O, reads a clock or waits. Its inputs are executed headers, received
cosignatures, the results of signature checks, and the time. Its outputs say what to sign, check,
request and store. Signature checks are plain values that any thread can run. The driver is
``server.certifying.heads``.

Read in this order: ``own_heads`` (the heads that this node executed), ``signing`` (the signing
rule), ``claims`` (unchecked cosignatures), ``gathering`` (from cosignatures to certificates),
``suspicions`` (from suspicion to evidence), ``keeper`` (joins these parts), ``restoring`` (rebuilds
them at start-up).
"""

from twinledger.core.consortium.heads.claims import Check, Purpose
from twinledger.core.consortium.heads.keeper import Findings, HeadKeeper
from twinledger.core.consortium.heads.suspicions import Question

__all__ = ["Check", "Findings", "HeadKeeper", "Purpose", "Question"]
