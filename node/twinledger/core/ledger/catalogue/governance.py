"""Errors about proposals, votes, nodes and evidence, and about recovering from a lost quorum."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import (
    DENIED,
    EXISTS,
    INVALID,
    MISSING,
    STATE,
    Entry,
    SpecialCase,
)
from twinledger.core.ledger.catalogue.steps import Step

GOVERNANCE: dict[Code, Entry] = {
    Code.NOT_A_VOTER: Entry(
        "Only an admin of a member can propose and withdraw, and only an admin or a delegate vote",
        f"Sign with the key of such an identity; {Step.LIST_IDENTITIES} names them.",
        DENIED,
    ),
    Code.BAD_PROPOSAL: Entry(
        "The proposal or the vote is not valid",
        "Keep each number within the range that is named; a program builds the message as"
        " proto/twinledger/v1/governance.proto says.",
        INVALID,
    ),
    Code.NO_CHANGE: Entry(
        "Nothing would change",
        f"It is so already; compare with {Step.SHOW_CONSORTIUM}.",
        STATE,
    ),
    Code.GROUND_MOVED: Entry(
        "The consortium has changed since the plan was made",
        f"See what it is like now with {Step.SHOW_CONSORTIUM}, then propose the change again.",
        STATE,
    ),
    Code.QUORUM_IMPOSSIBLE: Entry(
        "The change would leave too few nodes to keep the ledger going",
        "Bring back the nodes that it names, if any. Else keep more members, remove them one"
        " after the other, lower certificate_quorum (how many members must sign the ledger) if it"
        " was raised, or let a member whose node's signing key is disqualified register another"
        " one.",
        STATE,
    ),
    Code.PROTOCOL_NOT_LATER: Entry(
        "The protocol version is not newer, its starting block has passed, or another upgrade is"
        " pending",
        "Propose a higher version, starting at a block far enough ahead to leave time for the"
        " vote.",
        STATE,
        special_case=SpecialCase(
            "height_reached",
            "is reached",
            f"Propose it with a later height: {Step.PROPOSE_PROTOCOL}.",
        ),
    ),
    Code.PROPOSAL_NOT_FOUND: Entry(
        "There is no such proposal",
        f"List them with {Step.LIST_PROPOSALS}.",
        MISSING,
    ),
    Code.PROPOSAL_CLOSED: Entry(
        "The proposal was decided or withdrawn before",
        "Nothing is left to do; propose again if it should be decided again.",
        STATE,
    ),
    Code.PROPOSAL_EXPIRED: Entry(
        "The time to vote on the proposal is over",
        "Propose it again, and vote within the consortium's proposal_lifetime_us.",
        STATE,
    ),
    Code.PLAN_CHANGED: Entry(
        "The vote is for a different change than this proposal makes",
        f"Read the proposal with {Step.LIST_PROPOSALS} and vote on what it says.",
        STATE,
    ),
    Code.VOTED_TWICE: Entry(
        "The member has voted on this proposal before",
        "A vote cannot be changed; a proposer may withdraw the proposal.",
        EXISTS,
    ),
    Code.NOT_THE_PROPOSER: Entry(
        "Only the member that made the proposal can withdraw it",
        "Reject it with a vote instead.",
        DENIED,
    ),
    Code.MEMBER_CONFLICT: Entry(
        "Two parts of the consortium would have the same name or key",
        "Use another name or key, as the message says.",
        EXISTS,
    ),
    Code.JOIN_INVALID: Entry(
        "The join file, in which a company introduces its node and admin, is damaged or was"
        " altered",
        f"Get the file again from the member. A new member makes it with {Step.MAKE_JOIN_FILE}; "
        "one that is in the consortium already adds --key and the key file of its admin.",
        INVALID,
    ),
    Code.NODE_NOT_FOUND: Entry(
        "The member has no such node",
        f"Check the id with {Step.SHOW_CONSORTIUM}.",
        MISSING,
    ),
    Code.SEAT_TAKEN: Entry(
        "The member already has a node, and each member runs only one",
        f"Replace it: {Step.REPLACE_NODE}.",
        EXISTS,
    ),
    Code.MEMBER_NAME_USED: Entry(
        "A member of this name was removed, and the name can never be used again",
        "Choose a name that no member has ever had, and make a new join file.",
        EXISTS,
    ),
    Code.NODE_ID_USED: Entry(
        "The node id was used before, and can never be used again",
        "Choose an id that no node has ever had.",
        EXISTS,
    ),
    Code.BAD_NODE: Entry(
        "The node's id, addresses or certificate would not be valid",
        "Give addresses as host:port, an id as docs/formats says, and a certificate's SHA-256"
        " fingerprint in full (32 bytes).",
        INVALID,
    ),
    Code.KEY_USED: Entry(
        "The key was used by a node or an admin before, and can never be used again",
        "Make new keys; a key is never reused.",
        EXISTS,
    ),
    Code.BAD_ENDORSEMENT: Entry(
        "A new key for an admin or a node must be approved by an admin of the member, and this"
        " one is not",
        "Let the command line make the change, which adds the approval: "
        "docs/operations/rotate.md has the commands for new keys, and docs/operations/replace.md "
        "those for a new node.",
        INVALID,
    ),
    Code.BAD_CERTIFICATE: Entry(
        "A node cannot use this TLS certificate",
        f"Use the one that {Step.MAKE_JOIN_FILE} makes: self-signed, ECDSA P-256.",
        INVALID,
    ),
    Code.LAST_CERTIFICATE: Entry(
        "The node would have no TLS certificate, or more than two",
        "Add the new one, let the node change to it, then remove the old one.",
        STATE,
    ),
    Code.TOO_MANY_CHANGES: Entry(
        "The member has proposed or changed its own admins, keys and node too often today",
        "Go on tomorrow (UTC). If nobody of yours made these changes, somebody else has an admin's "
        "key: revoke it then.",
        STATE,
    ),
    Code.EVIDENCE_INVALID: Entry(
        "The evidence does not prove that a node signed two contradicting versions of the ledger",
        "Do not accuse anybody on the basis of this evidence.",
        INVALID,
    ),
    Code.WITNESS_UNKNOWN: Entry(
        "No member's node signs the ledger with this key now",
        f"A key that its member replaced is never used again. See whether {Step.LIST_EVIDENCE} "
        "has something against the key that replaced it.",
        STATE,
    ),
    Code.WITNESS_DISQUALIFIED: Entry(
        "This key is already barred from signing the ledger",
        "Nothing is left to do; its member may register another signing key for its node.",
        EXISTS,
    ),
}

RECOVERY: dict[Code, Entry] = {
    Code.STATEMENT_INVALID: Entry(
        "The surviving node's statement is damaged, was altered, or is not from the node that it"
        " names",
        f"Make it again on that node: {Step.WRITE_STATEMENT}. For a backup, use --data, and --key"
        " with a key that was an admin's when the backup was made.",
        INVALID,
    ),
    Code.RECOVERY_INVALID: Entry(
        "The recovery file is damaged, was altered, or its parts do not belong together",
        f"Get it again from whoever drafted it, or draft it again: {Step.DRAFT_RECOVERY}.",
        INVALID,
    ),
    Code.RECOVERY_SIGNER: Entry(
        "The recovery is signed by somebody who does not speak for a member, or twice for one"
        " member",
        "Begin again from the unsigned file. For each member whose node was signing the ledger,"
        " one admin signs.",
        DENIED,
    ),
    Code.RECOVERY_QUORUM: Entry(
        "Too few members support the recovery",
        "Find more members who sign and bring a node: it takes as many as must sign the ledger. "
        "If not so many are left, this ledger cannot go on: begin a new one with "
        f"{Step.CREATE_GENESIS}.",
        STATE,
    ),
    Code.RECOVERY_SEALED: Entry(
        "The recovery has all its signatures, and takes no more",
        f"Apply the same file everywhere: {Step.APPLY_RECOVERY}.",
        STATE,
    ),
    Code.RECOVERY_OTHER_HISTORY: Entry(
        "The recovery does not continue the history that this folder holds",
        "Check that file and folder belong to the same ledger; apply it with the folder of"
        " another surviving node, or with none.",
        STATE,
    ),
    Code.RECOVERY_TWICE: Entry(
        "Members signed two different recoveries from the same outage",
        "Keep both files: the signatures in them prove it. Settle with the members named which"
        " one is valid before any node of either is trusted.",
        EXISTS,
    ),
    Code.EPOCH_OVER: Entry(
        "The ledger was restarted by a recovery, and the node dates from before it",
        "Stop it for good; its member brings a fresh node with fresh keys, as"
        " docs/operations/quorum-loss.md says.",
        STATE,
    ),
}
