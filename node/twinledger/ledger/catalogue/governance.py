"""Errors about proposals, votes, nodes and evidence."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import DENIED, EXISTS, INVALID, MISSING, STATE, Entry

GOVERNANCE: dict[Code, Entry] = {
    Code.NOT_A_VOTER: Entry(
        "Only an admin of a member can propose, vote and withdraw",
        "Sign with the key of an admin of a member; `twinledger consortium show` names them.",
        DENIED,
    ),
    Code.BAD_PROPOSAL: Entry(
        "The proposal or the vote is not well-formed",
        "Keep each number within the range that is named; a program builds the message as"
        " proto/twinledger/v1/governance.proto says.",
        INVALID,
    ),
    Code.NO_CHANGE: Entry(
        "Nothing would change",
        "Compare with `twinledger consortium show`: it is so already.",
        STATE,
    ),
    Code.GROUND_MOVED: Entry(
        "The consortium has changed since the plan was made",
        "Make the plan again with `twinledger consortium plan`, look at it, and propose that.",
        STATE,
    ),
    Code.QUORUM_IMPOSSIBLE: Entry(
        "The change would leave too few nodes for a quorum",
        "Bring back the nodes that it names, if any. Else keep more members, remove them one after "
        "the other, lower a certificate_quorum that was raised, or let a member whose witness key "
        "is disqualified register another one.",
        STATE,
    ),
    Code.PROTOCOL_NOT_LATER: Entry(
        "The protocol version is not later, its height has passed, or another change is pending",
        "Propose a greater version with a height that leaves time for the vote.",
        STATE,
    ),
    Code.PROPOSAL_NOT_FOUND: Entry(
        "There is no such proposal",
        "List them with `twinledger consortium proposals`.",
        MISSING,
    ),
    Code.PROPOSAL_CLOSED: Entry(
        "The proposal was decided or withdrawn before",
        "Nothing is left to do; propose again if it should be decided again.",
        STATE,
    ),
    Code.PROPOSAL_EXPIRED: Entry(
        "The time to vote on the proposal is over",
        "Propose it again, and vote within proposal_lifetime_us.",
        STATE,
    ),
    Code.PLAN_CHANGED: Entry(
        "The vote is meant for another plan than the one that this proposal has",
        "Read the proposal with `twinledger consortium proposals` and vote on what it says.",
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
        "The join file is not one that its member made: it is damaged or was altered",
        "Get the file again from the member. `twinledger consortium join init` makes it; with "
        "--identity where the member is in the consortium already.",
        INVALID,
    ),
    Code.NODE_NOT_FOUND: Entry(
        "The member has no such node",
        "Check the id with `twinledger consortium show`.",
        MISSING,
    ),
    Code.SEAT_TAKEN: Entry(
        "The member has a node, and no member has two",
        "Replace it: `twinledger consortium replace-node NODE JOIN_FILE`.",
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
        "The node's record would not be valid",
        "Give addresses as host:port, an id as docs/formats says, and a SHA-256 of 32 bytes.",
        INVALID,
    ),
    Code.KEY_USED: Entry(
        "The key was used by a node or an admin before, and can never be used again",
        "Make new keys; a key is never reused.",
        EXISTS,
    ),
    Code.BAD_ENDORSEMENT: Entry(
        "No admin of the member endorsed the new key, which is a witness's or an admin's",
        "Use the command that endorses it: `twinledger identity add` or `identity rotate` for an "
        "admin, `node rotate-key --witness` or `consortium replace-node` for a witness.",
        INVALID,
    ),
    Code.BAD_CERTIFICATE: Entry(
        "The certificate is not one that a node can present",
        "Use the one that `twinledger consortium join init` makes: self-signed, ECDSA P-256.",
        INVALID,
    ),
    Code.LAST_CERTIFICATE: Entry(
        "The node's record would have no certificate, or more than two",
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
        "The evidence does not prove that a witness signed two histories",
        "Do not accuse anybody on the basis of this evidence.",
        INVALID,
    ),
    Code.WITNESS_UNKNOWN: Entry(
        "No member's witness has this key now",
        "A key that its member replaced is never used again. See whether `twinledger consortium "
        "evidence list` has something against its successor.",
        STATE,
    ),
    Code.WITNESS_DISQUALIFIED: Entry(
        "The witness key is disqualified already",
        "Nothing is left to do; its member may register another witness key.",
        EXISTS,
    ),
}
