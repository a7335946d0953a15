"""Errors about proofs and certificates that do not verify."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import INVALID, MISSING, STATE, Entry
from twinledger.core.ledger.catalogue.steps import Step

PROOFS: dict[Code, Entry] = {
    Code.PROOF_INVALID: Entry(
        "The proof does not prove what it claims",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.CERTIFICATE_INVALID: Entry(
        "The members' signatures on this state of the ledger are not valid",
        "Do not rely on anything that rests on them; ask another node.",
        INVALID,
    ),
    Code.QUORUM_MISSING: Entry(
        "Too few members have signed this state of the ledger",
        "Wait until more members' nodes have signed it, then ask again.",
        STATE,
        waiting_helps=True,
    ),
    Code.PROOF_MALFORMED: Entry(
        "The file is not a twinledger proof",
        "Check that it is the whole file and the right one; ask for the proof again.",
        INVALID,
    ),
    Code.PROOF_SURPLUS: Entry(
        "The file has extra bytes after the proof",
        "Ask for the proof again; somebody added something to the file.",
        INVALID,
    ),
    Code.PROOF_NOT_ANCHORED: Entry(
        "The proof is not tied to a ledger that you trust",
        "Get the chain id from the companies that run the ledger, never from the proof or only from"
        " its sender, and give it with `--chain-id`. A proof that begins at an earlier proof needs"
        " that one instead, verified by yourself, with `--trusted-head` (docs/proofs.md).",
        INVALID,
    ),
    Code.PROOF_WRONG_CHAIN: Entry(
        "The proof comes from another ledger than the one you named",
        "Check the chain id, which identifies the ledger; if it is right, ask a node of that"
        " ledger for the proof.",
        INVALID,
    ),
    Code.PROOF_MEMBERS: Entry(
        "The proof does not show that those who signed it were entitled to sign for the members",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.PROOF_RECOVERY: Entry(
        "The ledger was restarted by a recovery, and the proof does not show that enough members"
        " agreed to it",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.PROOF_TRUNCATED: Entry(
        "The members had signed this, but a later recovery restarted the ledger from an earlier"
        " point",
        "Keep the proof and the recovery file: together they are evidence against those who"
        " signed the recovery. A client keeps its own proof in FILE.head beside its profile;"
        " without that file it accepts the restarted ledger (docs/sdk.md). Submit again what is"
        " missing.",
        STATE,
    ),
    Code.PROOF_CONSISTENCY: Entry(
        "The proof does not show that the newer state of the ledger continues the older one"
        " unchanged",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.PROOF_INCLUSION: Entry(
        "The proof does not show that the block is part of the ledger that the members signed",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.PROOF_STATE: Entry(
        "The proof does not show that the ledger held this at that block",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.PROOF_PROPERTY: Entry(
        "The proof does not show that the twin has these properties",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.PROOF_HISTORY: Entry(
        "The proof does not show that these are all updates of the twin",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.PROOF_SILENCE: Entry(
        "The proof does not show that the twin was not updated in between",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.PROOF_TRANSACTION: Entry(
        "The proof does not show the outcome of the transaction",
        "Do not rely on it; ask another node for this proof.",
        INVALID,
    ),
    Code.NO_HOURLY_TOTALS: Entry(
        "Samples can be checked only against a proof of totals that shows each hour",
        "Ask for the proof of the totals again, with `--hourly`.",
        INVALID,
    ),
    Code.SAMPLES_DIFFER: Entry(
        "The samples are not those that the ledger recorded",
        "Do not rely on the samples of these hours. Ask for the file again: it needs every sample"
        " in the proof's range, with all digits and in the order of recording.",
        INVALID,
    ),
    Code.NO_FILE_PROVEN: Entry(
        "A file can be checked only against a proof of that file",
        "Ask one of the file's readers for a proof made with `--file`.",
        INVALID,
    ),
    Code.TRACE_INCOMPLETE: Entry(
        "The trace leaves out a twin",
        "Ask the sender for the whole file, as `--trace` writes it.",
        INVALID,
    ),
    Code.FILE_DIFFERS: Entry(
        "The file is not the one that the proof describes",
        "Do not rely on the file: it was altered, cut short, or is another version.",
        INVALID,
    ),
    Code.PROOF_TOO_LARGE: Entry(
        "The proof would be larger than a proof file may be",
        "Ask for less: one property, or the twin without its history.",
        STATE,
    ),
    Code.NOT_CERTIFIED: Entry(
        "This node cannot prove anything yet, because it lacks the members' signatures on the"
        " ledger",
        "Wait until enough members' nodes are up and have signed, or ask another node.",
        STATE,
        waiting_helps=True,
    ),
    Code.NOT_AGREED: Entry(
        "The members have not signed this data yet, and too few of their nodes report the same",
        "Try again. If you reach only your own member's node, trust it with `--unverified`.",
        STATE,
    ),
    Code.TRANSACTION_NOT_FOUND: Entry(
        "This node has no record of the transaction",
        f"Check the id; ask {Step.ASK_OUTCOME} whether it is still pending.",
        MISSING,
    ),
    Code.HEAD_ROLLED_BACK: Entry(
        "The node shows an older state of the ledger than you have already verified",
        "Ask another node; this one has lost what the members signed, or hides it.",
        INVALID,
    ),
    Code.HEAD_CONFLICT: Entry(
        "The node shows a history that contradicts what you have already verified",
        "Keep the proofs of both versions and tell the members: no honest node can show this.",
        INVALID,
    ),
    Code.ANSWER_UNPROVEN: Entry(
        "The node's answer does not come with a valid proof",
        "Ask another node. To trust a node of your own without proofs, use `--unverified` if the"
        " command's help lists it, or verify=False in the Python SDK.",
        INVALID,
    ),
}
