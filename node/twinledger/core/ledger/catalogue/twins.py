"""Errors about operations on twins, their policies, their series and commands to their devices."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import DENIED, EXISTS, INVALID, MISSING, STATE, Entry
from twinledger.core.ledger.catalogue.steps import Step

TWINS: dict[Code, Entry] = {
    Code.TWIN_NOT_FOUND: Entry(
        "There is no such twin",
        "Check the id, or create the twin first.",
        MISSING,
    ),
    Code.TWIN_EXISTS: Entry(
        "There is already a twin with this id, or there was one",
        "Choose another id; ids are never used again.",
        EXISTS,
    ),
    Code.TWIN_RETIRED: Entry(
        "The twin is retired and does not change any more",
        "Use its successor, or create a new twin.",
        STATE,
    ),
    Code.VERSION_MISMATCH: Entry(
        "The twin is not at the version that you expected",
        "Read the twin, look at what changed, and sign a new transaction.",
        STATE,
    ),
    Code.BAD_TWIN_ID: Entry(
        "The twin id is not allowed",
        "Use 1 to 128 printable characters, with no space at either end. Any but letters A-Z and"
        " a-z, digits, '.', '_', ':' and '-' is escaped, and counts as about four (docs/names.md).",
        INVALID,
    ),
    Code.BAD_MODEL: Entry(
        "The model is not allowed",
        "Use at most 128 printable ASCII characters, such as Pump or dtmi:maker:Pump;1.",
        INVALID,
    ),
    Code.BAD_CHANGE: Entry(
        "The change of a property is not one that can be made here",
        "Give each change one of set, delete (true) or increment; creating a twin takes only set.",
        INVALID,
    ),
    Code.BAD_PATH: Entry(
        "The property's name (path) is not allowed",
        "Use names like flow or motor/speed. Each part between the slashes has 1 to 64"
        " printable characters, with no space at either end. Any but letters A-Z and a-z, digits,"
        " '_', '.' and '-' is escaped, and counts as about four (docs/names.md).",
        INVALID,
    ),
    Code.PATH_TOO_DEEP: Entry(
        "The property's name (path) has too many parts",
        "Use fewer slashes in it.",
        INVALID,
    ),
    Code.PATH_CONFLICT: Entry(
        "A name cannot be both a property and a group of properties, like motor and motor/speed",
        "Choose another path, or delete the other property first.",
        STATE,
    ),
    Code.GUARDED_PART: Entry(
        "A map cannot be written whole where a sign-off or a denial applies to a part of it",
        "Set its entries one by one, such as limits/high. If it is stored whole, delete it first.",
        STATE,
    ),
    Code.WRONG_TYPE: Entry(
        "The value has another type than it must have here",
        "Increment only numbers, and only by numbers.",
        STATE,
    ),
    Code.NOT_FINITE: Entry(
        "The value is not a finite number",
        "Send no NaN (not a number) and no infinity; leave the reading out or set it to null.",
        INVALID,
    ),
    Code.VALUE_TOO_DEEP: Entry(
        "The value nests too many lists and maps",
        "Make it flatter, or use several properties.",
        INVALID,
    ),
    Code.BAD_VALUE: Entry(
        "The ledger cannot store this value",
        "Use a number, text, true or false, null, bytes, a time with its zone, a list or a map"
        " (docs/json.md).",
        INVALID,
    ),
    Code.PROPERTY_NOT_FOUND: Entry(
        "The twin has no such property",
        "Read the twin to see its properties.",
        STATE,
    ),
    Code.TOO_MANY_PROPERTIES: Entry(
        "The twin would have more properties than the consortium allows",
        "Delete properties, or split the thing into several related twins.",
        STATE,
    ),
    Code.TOO_MUCH_REPLACED: Entry(
        "The transaction would replace or delete too many large values at once, or read too much of"
        " large fleet rights, models, approvals or private series",
        "Spread its changes over several transactions. For a hand-over, take fewer parts at once.",
        STATE,
    ),
    Code.VALUE_IS_LATE: Entry(
        "The twin already has a value that was observed later",
        "Nothing was changed, so the newer value stays. To replace it anyway, send the update "
        "without --unless-late (in a program: unless_late).",
        STATE,
    ),
    Code.INCREMENT_OVERFLOW: Entry(
        "The sum is too large to be stored without loss",
        "Set the property to a value that leaves room.",
        STATE,
    ),
    Code.BAD_RELATIONSHIP: Entry(
        "The relationship's name is not allowed",
        "Use 1 to 64 printable characters, with no space at either end. Any but letters A-Z and"
        " a-z, digits and '_' is escaped, and counts as about four (docs/names.md). The"
        " relationship of a model's component is named like motor.drives.",
        INVALID,
    ),
    Code.RELATIONSHIP_EXISTS: Entry(
        "The twins already have this relationship",
        "Nothing is left to do, unless it is to get other properties: then add --replace.",
        EXISTS,
    ),
    Code.RELATIONSHIP_NOT_FOUND: Entry(
        "The twins do not have this relationship",
        "Read the source twin to see its relationships.",
        MISSING,
    ),
    Code.TOO_MANY_RELATIONSHIPS: Entry(
        "One of the twins has reached its limit of relationships: all that leave it, or those"
        " that arrive from this member",
        "Remove some first, or put a twin between them that stands for a group.",
        STATE,
    ),
    Code.ACCESS_DENIED: Entry(
        "This is not allowed",
        f"Sign as a permitted identity. If it is about a twin, {Step.EXPLAIN_ACCESS} names the"
        " deciding grant or denial.",
        DENIED,
    ),
    Code.SIGN_OFF_MISSING: Entry(
        "This change needs the signatures of several parties, and too few have signed",
        "Let as many of them as the message says sign the same transaction: with --also-sign KEY "
        "on the command line, or as its authors in the SDK. Under protocol 2 you can ask for their "
        "approval instead (docs/approvals.md). If one of them was removed from the consortium, a"
        " vote can let the others change the sign-off (docs/operations/governance.md).",
        DENIED,
    ),
    Code.BAD_POLICY_PATH: Entry(
        "The path of the grant, denial or sign-off is not allowed",
        "Use an empty path for the whole twin, or reported, desired, relationship, telemetry,"
        " command or event and what follows it.",
        INVALID,
    ),
    Code.BAD_SUBJECT: Entry(
        "The grant or denial does not say in a valid form whom it is for",
        "Use everyone, everyone:ROLE, member:NAME, member:NAME:ROLE, identity:MEMBER/NAME,"
        " custodian or custodian:ROLE.",
        INVALID,
    ),
    Code.BAD_ACCESS_RULE: Entry(
        "The grant or denial could never apply",
        "Say whether it grants or revokes, and name at least one permission, each once, that can"
        " apply at the path.",
        INVALID,
    ),
    Code.BAD_SIGN_OFF: Entry(
        "The sign-off could never be satisfied",
        "Name members or identities as parties, each once, and require no more signatures than"
        " there are parties.",
        INVALID,
    ),
    Code.NO_SUCH_POLICY_ENTRY: Entry(
        "There is no such grant, denial or sign-off",
        "List the policy to see its rights; those that expired are dropped with its next change. "
        "To drop a fleet right, name its model with --model instead of a twin.",
        MISSING,
    ),
    Code.POLICY_TOO_LARGE: Entry(
        "The twin's policy would have more rights, or longer ones, than are allowed",
        "Drop some, or use one grant for a member, a role or a shorter path.",
        STATE,
    ),
    Code.BAD_MEMBER: Entry(
        "The member's name is not allowed",
        "Use 1 to 64 characters: letters A-Z and a-z, digits, '.', '_' and '-'.",
        INVALID,
    ),
    Code.ALREADY_OWNER: Entry(
        "The twin belongs to this member already",
        "Nothing is left to do.",
        STATE,
    ),
}

SERIES: dict[Code, Entry] = {
    Code.BAD_BATCH: Entry(
        "The batch of samples is not allowed",
        "Give a batch one value for each time, all in one column: doubles, ints, or values for"
        " what is no number. Begin a new batch at every full hour, and where the time steps back.",
        INVALID,
    ),
    Code.BAD_SAMPLE_TIME: Entry(
        "The time of a sample is not allowed",
        "Check the device's clock, and that times are microseconds since 1970. A sample may be at"
        " most 10 minutes ahead of the ledger's time.",
        INVALID,
    ),
    Code.SAMPLE_TOO_LARGE: Entry(
        "The value of a sample is too large",
        "Record numbers from -1e280 to 1e280, and other values of at most 1,024 bytes. If the"
        " number stands for a failed reading, leave that sample out.",
        INVALID,
    ),
    Code.TOO_MANY_SERIES: Entry(
        "The twin would have too many series",
        "Record to a series that it has, or spread the series over several twins.",
        STATE,
    ),
    Code.BAD_CORRECTION: Entry(
        "The correction is not well formed",
        "Give each change another value or withdraw its sample, and make one correction for each "
        "hour of UTC.",
        INVALID,
    ),
    Code.SAMPLE_NOT_FOUND: Entry(
        "The series has no such sample",
        "Look up the exact time and value of the sample. Somebody may have corrected it already. "
        "To bring back a withdrawn one, record it from a file with --on-conflict write.",
        MISSING,
    ),
    Code.HOUR_CHANGED: Entry(
        "The hour's samples differ from those that the correction is based on",
        "Somebody recorded or corrected a sample of this hour meanwhile. Nothing was changed: "
        "look at the samples again, and repeat the correction.",
        STATE,
    ),
    Code.RECOUNT_MISSING: Entry(
        "The ledger lacks the samples from which to compute the corrected totals",
        "Repeat the correction, which presents them again. A program that builds its own "
        "operations sends RecountSamples first.",
        STATE,
    ),
}

COMMANDS: dict[Code, Entry] = {
    Code.BAD_COMMAND: Entry(
        "The request or answer is not allowed",
        "Give an error a text. Keep large content elsewhere, and send its address or hash.",
        INVALID,
    ),
    Code.DEADLINE_PASSED: Entry(
        "The command's deadline had passed when it reached the ledger",
        "Send it again with more time. If that fails too, check this machine's clock.",
        STATE,
    ),
    Code.DEADLINE_TOO_FAR: Entry(
        "The command's deadline is more than a day ahead",
        "Choose an earlier one. For what may wait longer, set a desired property.",
        INVALID,
    ),
    Code.TOO_MANY_COMMANDS: Entry(
        "Too many commands to this twin are waiting for an answer",
        "Send it again when one of them is answered or has expired.",
        STATE,
    ),
    Code.COMMAND_NOT_FOUND: Entry(
        "The twin has no request with this name and number",
        "Check both. A twin drops old requests, and all when it is transferred; its history has"
        " them.",
        MISSING,
    ),
    Code.COMMAND_ANSWERED: Entry(
        "The request has been answered already",
        "Do not carry it out again. The first answer stands; the twin's history has it.",
        STATE,
    ),
    Code.COMMAND_EXPIRED: Entry(
        "The answer came after the request's deadline",
        "If the device has acted, report the effect in a property. Ask the sender for more time.",
        STATE,
    ),
    Code.WRONG_DEVICE: Entry(
        "This identity cannot answer the command",
        "Use an identity with the role device that may write at the command's path; if the request"
        " names a device, that one.",
        DENIED,
    ),
}
