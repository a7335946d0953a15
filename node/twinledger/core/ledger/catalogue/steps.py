"""Every command that the program prints as advice.

A printed command must work when it is pasted. So no message spells one out: it names a `Step` and
gives the values that it knows. A word in capitals is a placeholder. The command line fills in the
ones that the user's own command answers (``cli.shell.advice``); the reader chooses the rest.

`--profile PROFILE` stands for the reader's own access to the ledger, and `--profile THEIR_PROFILE`
for that of somebody else. Each step is run by a test, as printed; a new one needs such a test too.
"""

import os
import re
import shlex
from enum import Enum, unique
from typing import Final

from twinledger.core.ledger.patterns import lazy_pattern

PROGRAM: Final = "twinledger"
PLACEHOLDER: Final = lazy_pattern(r"\b[A-Z][A-Z_]+\b")
INLINE: Final = lazy_pattern(rf"`({PROGRAM} [^`]+)`")
_WORD: Final = lazy_pattern(r"(?:'[^']*'|[^\s`'])+")

_JOIN_INIT: Final = (
    "consortium join init NEW_FOLDER --member MEMBER --node NEW_NODE"
    " --peer-address PEER_ADDRESS --client-address CLIENT_ADDRESS"
)


@unique
class Step(Enum):
    """A command with placeholders. Within an f-string it is the whole command in backticks."""

    START_DEVNET = "devnet up --dir DEVNET"
    SHOW_DEVNET = "devnet status --dir DEVNET"
    UPGRADE_DEVNET = "devnet up --protocol 3 --detach --dir DEVNET"
    RESTART_DEVNET_NODE = "devnet restart NODE --dir DEVNET"
    ADD_TO_DEVNET = "devnet add NODE_FOLDER --dir DEVNET"

    MAKE_KEY = "keygen NEW_IDENTITY --out KEY_FILE"
    LIST_IDENTITIES = "identity list --profile PROFILE"
    EXPLAIN_ACCESS = "access explain IDENTITY TWIN --profile PROFILE"
    LIST_MODELS = "model list --profile PROFILE"
    SHOW_MODEL = "model show MODEL --profile PROFILE"
    GRANT_ACCESS = "access grant TWIN SUBJECT PERMISSION --path PATH --profile PROFILE"
    GRANT_MODEL = "access grant --model MODEL SUBJECT PERMISSION --profile PROFILE"
    GRANT_FLEET = "access grant --model MODEL SUBJECT PERMISSION --path PATH --profile PROFILE"

    SHOW_CUSTODY = "twin custody TWIN --profile PROFILE"

    LIST_FILES = "twin files TWIN --profile PROFILE"
    SHARE_CONTENT = "twin share TWIN CONTENT_NAME SUBJECT --profile PROFILE"
    BEGIN_SERIES_AGAIN = "twin share TWIN CONTENT_NAME SUBJECT --make-private --profile PROFILE"
    RECORD_COPY = "twin record TWIN SERIES --csv FILE --profile PROFILE"
    UNSHARE_CONTENT = "twin unshare TWIN CONTENT_NAME SUBJECT --profile PROFILE"
    ERASE_CONTENT = "twin erase TWIN CONTENT_NAME --profile PROFILE"
    CONTENT_STATUS = "content status TWIN CONTENT_NAME --profile PROFILE"
    AWAIT_CONTENT = "content status TWIN CONTENT_NAME --wait --profile PROFILE"

    ADD_RULE = "rule add RULE_FILE --profile PROFILE"
    ACCEPT_RULE = "rule accept RULE --profile PROFILE"
    LIST_RULES = "rule list --profile PROFILE"
    SHOW_RULE = "rule show RULE --profile PROFILE"
    LIST_TWIN_RULES = "rule list --twin TWIN --profile PROFILE"
    END_RULE = "rule disable RULE --twin TWIN --profile PROFILE"
    TRIGGER_RULE = "rule trigger RULE --twin TWIN --profile PROFILE"
    ASK_TO_TRANSFER = "access transfer TWIN NEW_OWNER --ask --reason REASON --profile PROFILE"

    LIST_ALARMS = "alarm list --profile PROFILE"
    LIST_EPISODES = "alarm episodes RULE TWIN --profile PROFILE"
    CLOSE_ALARM = "alarm close TWIN EVENT --through VERSION --profile PROFILE"
    CLOSE_SEEN_ALARM = "alarm close TWIN EVENT --through VERSION --seen-at TIME --profile PROFILE"

    PUBLISH = "publish add MODEL --values VALUES --profile PROFILE"
    PUBLISH_LABELS = "publish labels MODEL --values VALUES --profile PROFILE"
    SET_PUBLIC_URL = "publish address --url URL --profile PROFILE"
    RESTORE_PAGE = "publish withdraw --twin TWIN --undo --profile PROFILE"
    PRINT_LABEL = "twin qr TWIN --profile PROFILE"
    RUN_MIRROR = "mirror run --dir FOLDER --profile PROFILE"
    ADD_LOGIN = "mirror login add NAME IDENTITY --dir FOLDER"
    RETIRE_MIRROR = "mirror retire NAME --profile PROFILE"
    LIST_SET_ASIDE = "mirror webhook list --dir FOLDER"
    RESUME_WEBHOOK = "mirror webhook resume WEBHOOK --dir FOLDER"

    LIST_APPROVALS = "approval list --profile PROFILE"
    SHOW_APPROVAL = "approval show NUMBER --profile PROFILE"
    APPROVE = "approval approve NUMBER --hash HASH --profile PROFILE"
    ACCEPT_TWIN = "approval approve NUMBER --hash HASH --seen SEEN --profile PROFILE"

    SUBMIT_OPERATIONS = "tx submit OPERATIONS_FILE --profile PROFILE"
    ASK_OUTCOME = "tx status TRANSACTION_ID --profile PROFILE"
    PROVE_TRANSACTION = "tx prove TRANSACTION_ID --out PROOF_FILE --profile PROFILE"
    MAKE_EVIDENCE = "twin evidence TWIN --to TIME --values NAMES --profile PROFILE"
    MAKE_EVIDENCE_SINCE = "twin evidence TWIN --from TIME --profile PROFILE"
    VERIFY = "verify PROOF_FILE --chain-id CHAIN_ID"
    VERIFY_FROM_HEAD = "verify PROOF_FILE --trusted-head HEAD_FILE"

    MAKE_JOIN_FILE = _JOIN_INIT
    CREATE_GENESIS = "genesis create GENESIS_FILE --name NAME"
    ADD_FOUNDER = "genesis add GENESIS_FILE JOIN_FILE"
    SIGN_GENESIS = "genesis sign GENESIS_FILE --key ADMIN_KEY"
    SIGN_COPY = f"{SIGN_GENESIS} --out SIGNED_COPY"

    SHOW_CONSORTIUM = "consortium show --profile PROFILE"
    LIST_PROPOSALS = "consortium proposals --profile PROFILE"
    VOTE = "consortium vote NUMBER --approve --profile THEIR_PROFILE"
    WITHDRAW = "consortium withdraw NUMBER --profile PROFILE"
    GRANT_NAMESPACE = "consortium propose grant-namespace NAMESPACE MEMBER --profile PROFILE"
    PROPOSE_RULES = "consortium propose rules SETTINGS --profile PROFILE"
    PROPOSE_PROTOCOL = "consortium propose protocol 3 --profile PROFILE"
    PROPOSE_ALLOWANCE = "consortium propose allowance SIZE --profile PROFILE"
    ACTIVATE_PROTOCOL = "consortium activate --profile PROFILE"
    LIST_EVIDENCE = "consortium evidence list --profile PROFILE"
    SUBMIT_EVIDENCE = "consortium evidence submit WITNESS --profile PROFILE"

    MAKE_REPLACEMENT = f"{_JOIN_INIT} --key ADMIN_KEY"
    REPLACE_NODE = "consortium replace-node OLD_NODE JOIN_FILE --profile PROFILE"
    MOVE_NODE = (
        "consortium update-node NODE_ID --peer-address PEER_ADDRESS --client-address CLIENT_ADDRESS"
        " --profile PROFILE"
    )
    WRITE_PEERS = "consortium profile --out PEERS_FILE --profile PROFILE"
    SET_UP_NODE = "node setup FOLDER GENESIS_FILE"
    SET_UP_NEWCOMER = f"{SET_UP_NODE} --peers PEERS_FILE"
    INIT_JOINING_NODE = (
        "node init --id NODE_ID --genesis GENESIS_FILE --dir FOLDER --join JOIN_FILE"
    )
    RUN_NODE = "node run --config NODE_TOML"
    RUN_JOINING_NODE = f"{RUN_NODE} --peers PEERS_FILE"

    WRITE_STATEMENT = "consortium recover statement --config NODE_TOML --out STATEMENT_FILE"
    DRAFT_RECOVERY = (
        "consortium recover draft RECOVERY_FILE --config NODE_TOML --statement STATEMENT_FILE"
        " --join JOIN_FILE"
    )
    APPLY_RECOVERY = (
        "consortium recover apply RECOVERY_FILE --dir NEW_FOLDER --genesis GENESIS_FILE"
        " --data DATA_FOLDER"
    )

    RETRY_READINGS = "connect retry --config CONNECTOR_TOML"
    LIST_READINGS = "connect list --config CONNECTOR_TOML"
    DISCARD_READINGS = "connect discard --all --config CONNECTOR_TOML"

    NODE_STATUS = "node status --node NODE --profile PROFILE"
    RESTORE = "node restore BACKUP --id NEW_NODE --dir NEW_FOLDER"
    RESTORE_CONTENT = "node restore BACKUP --content NODE_TOML"
    AUDIT = "node audit DATA_FOLDER"
    UNDO_DRAIN = "node drain --undo --node NODE --profile PROFILE"
    UNDO_SHUT_OUT = "node shut-out MEMBER --undo --node THEIR_NODE --profile THEIR_PROFILE"
    CALL_FOR_LEADER = "node transfer-leadership --call --node NODE --profile PROFILE"
    ROTATE_CERTIFICATE = "node rotate-key --config NODE_TOML --profile PROFILE"
    ROTATE_SIGNING_KEYS = "node rotate-key --witness --log --config NODE_TOML --profile PROFILE"

    @property
    def placeholders(self) -> list[str]:
        """The words that stand for values."""
        return PLACEHOLDER.findall(self.value)

    def command(self, **values: object) -> str:
        """Returns the command, quoted for a shell; `node="a"` fills in the placeholder NODE.

        A list fills its placeholder with several arguments.

        Raises:
            KeyError: the step has no such placeholder.
        """
        texts = {
            name.upper(): [*map(_text, value if isinstance(value, list) else [value])]
            for name, value in values.items()
        }
        if unknown := texts.keys() - self.placeholders:
            raise KeyError(f"{self.name} has no placeholder {', '.join(sorted(unknown))}")
        words = [text for word in self.value.split() for text in texts.get(word, [word])]
        return shlex.join([PROGRAM, *words])

    def inline(self, **values: object) -> str:
        """Returns the command in backticks, which mark its ends within a sentence."""
        return f"`{self.command(**values)}`"

    def __str__(self) -> str:
        return self.inline()


_ADVISED_BY_NODES: Final = (
    Step.CALL_FOR_LEADER,
    Step.ROTATE_CERTIFICATE,
    Step.SUBMIT_EVIDENCE,
    Step.RETIRE_MIRROR,
)
_PLAIN_VALUE: Final = "[A-Za-z0-9][A-Za-z0-9_./-]*"
_ADVICE_OR_BACKTICK: Final = lazy_pattern(
    "|".join([*(PLACEHOLDER.sub(_PLAIN_VALUE, step.inline()) for step in _ADVISED_BY_NODES), "`"])
)


def without_forged_commands(text: str) -> str:
    """Returns a node's text in which only the steps that nodes advise stand in backticks.

    The command line completes such commands with the user's options, which makes them look like
    its own advice.
    """
    return _ADVICE_OR_BACKTICK.sub(lambda match: "'" if match[0] == "`" else match[0], text)


def fill_in(text: str, **values: object) -> str:
    """Fills in placeholders of the commands in a text; those whose value is None stay."""
    texts = {name.upper(): _text(value) for name, value in values.items() if value is not None}

    def filled(word: re.Match[str]) -> str:
        return shlex.quote(texts[word[0]]) if word[0] in texts else word[0]

    return INLINE.sub(lambda command: _WORD.sub(filled, command[0]), text)


def _text(value: object) -> str:
    """Returns a value as an argument; a file's name must not look like an option."""
    text = str(value)
    return f"./{text}" if isinstance(value, os.PathLike) and text.startswith("-") else text
