"""Execution, written a second time from docs/formats/README.md and the comments in `proto` alone.

On nothing but hashes, PyNaCl and the generated stubs. `Ledger` takes a genesis file and the entries
of the log, and derives the header of each block. It believes the genesis file, and executes every
block by version 1 of the protocol. Names in quotes are sections of the page. "Rules" is added by
second_rules.py, and version 2 by second_protocol_2.py. Its role and its permission are known here,
but no operation of version 1 may name them.
"""

import json
import pickle
import re
import struct
from base64 import b64decode, b64encode
from calendar import monthrange
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from hashlib import sha256
from math import isfinite
from time import gmtime, strftime
from typing import Any, Final, NamedTuple

from google.protobuf.message import DecodeError, Message
from nacl.bindings import crypto_core_ed25519_is_valid_point
from nacl.exceptions import BadSignatureError
from nacl.signing import VerifyKey

from twinledger.v1.block_pb2 import BlockBody
from twinledger.v1.operation_pb2 import Relate
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

Map = dict[str, Any]
State = dict[str, bytes]
"""Canonical values by their keys."""


class RefusedError(Exception):
    """A rule of the page does not hold."""


class RejectedError(Exception):
    """Rejects the transaction, also from within a firing."""


def need(holds: object) -> None:
    if not holds:
        raise RefusedError


def domain(name: str, content: bytes) -> bytes:
    """The hash of "Domains"."""
    return sha256(f"twinledger/v1/{name}\0".encode() + content).digest()


def verify(public_key: bytes, message: bytes, signature: bytes) -> None:
    try:
        VerifyKey(public_key).verify(message, signature)
    except (BadSignatureError, ValueError) as error:
        raise RefusedError from error


# "Canonical values"


class Timestamp(int):
    """Microseconds since 1970."""


def encode(value: Any) -> bytes:
    return ENCODERS[type(value)](value)


def sized(raw: bytes) -> bytes:
    return struct.pack(">I", len(raw)) + raw


def encode_map(value: Map) -> bytes:
    entries = sorted((key.encode(), encode(item)) for key, item in value.items())
    parts = [sized(key) + item for key, item in entries]
    return b"\x09" + struct.pack(">I", len(parts)) + b"".join(parts)


ENCODERS: Final[dict[type, Callable[[Any], bytes]]] = {
    type(None): lambda _: b"\x00",
    bool: lambda value: b"\x02" if value else b"\x01",
    int: lambda value: b"\x03" + struct.pack(">q", value),
    float: lambda value: b"\x04" + struct.pack(">d", value),
    str: lambda value: b"\x05" + sized(value.encode()),
    bytes: lambda value: b"\x06" + sized(value),
    Timestamp: lambda value: b"\x07" + struct.pack(">q", value),
    list: lambda value: b"\x08" + struct.pack(">I", len(value)) + b"".join(map(encode, value)),
    dict: encode_map,
}


def decode(raw: bytes) -> Any:
    try:
        value, end = decode_at(raw, 0)
        need(end == len(raw) and encode(value) == raw)
    except (struct.error, UnicodeError, IndexError, RecursionError) as error:
        raise RefusedError from error
    return value


def decode_at(raw: bytes, at: int) -> tuple[Any, int]:
    """Returns a value and where it ends."""
    kind, at = raw[at], at + 1
    need(kind <= 9)
    if kind < 3:
        return (None, False, True)[kind], at
    if kind in (3, 4, 7):
        (number,) = struct.unpack_from(">d" if kind == 4 else ">q", raw, at)
        return Timestamp(number) if kind == 7 else number, at + 8
    (count,), at = struct.unpack_from(">I", raw, at), at + 4
    if kind in (5, 6):
        content = raw[at : at + count]
        return content.decode() if kind == 5 else content, at + count
    items: list[Any] = []
    for _ in range(count):
        if kind == 9:
            (size,), at = struct.unpack_from(">I", raw, at), at + 4
            key, at = raw[at : at + size].decode(), at + size
        item, at = decode_at(raw, at)
        items.append((key, item) if kind == 9 else item)
    return dict(items) if kind == 9 else items, at


# "Merkle trees", "State tree" and "A twin's tree"


def merkle_root(leaves: Sequence[bytes]) -> bytes:
    """RFC 9162, section 2.1.1."""
    if len(leaves) < 2:
        return sha256(b"".join(b"\x00" + leaf for leaf in leaves)).digest()
    split = 1 << (len(leaves) - 1).bit_length() - 1
    return merkle_node(merkle_root(leaves[:split]), merkle_root(leaves[split:]))


def merkle_node(left: bytes, right: bytes) -> bytes:
    return sha256(b"\x01" + left + right).digest()


def subtree_root(leaves: dict[bytes, bytes], depth: int = 0) -> bytes:
    """The hash of a subtree, of its paths with their value hashes."""
    if not leaves:
        return bytes(32)
    if len(leaves) == 1:
        ((path, value),) = leaves.items()
        return domain("state-leaf", path + value)
    halves: tuple[dict[bytes, bytes], dict[bytes, bytes]] = {}, {}
    for path, value in leaves.items():
        halves[path[depth // 8] >> (7 - depth % 8) & 1][path] = value
    return domain("state-node", b"".join(subtree_root(half, depth + 1) for half in halves))


TWINS_OWN: Final = ("property/", "command/", "relationship/", "telemetry/", "content/", "private/")


def state_root(state: State) -> bytes:
    leaves = [item for item in state.items() if not item[0].startswith(TWINS_OWN)]
    return subtree_root(
        {domain("state-path", k.encode()): domain("state-value", raw) for k, raw in leaves}
    )


def twin_root(state: State, twin_id: str) -> bytes:
    leaves = {}
    for key, raw in state.items():
        if key.startswith(TWINS_OWN) and key.split("/")[1] == twin_id:
            kind, _, name = key.split("/", 2)
            path = name if kind == "property" else f"{kind}/{name}"
            record = decode(raw)
            content = record.pop("salt") + encode(record)
            leaves[domain("twin-path", path.encode())] = domain("twin-value", content)
    return subtree_root(leaves)


# "Names"

NAME: Final = "[A-Za-z0-9._-]{1,64}"
IDENTITY: Final = f"{NAME}/{NAME}"
TWIN: Final = "[A-Za-z0-9][A-Za-z0-9._:-]{0,127}"
RELATIONSHIP: Final = r"[A-Za-z][A-Za-z0-9_]{0,63}(\.[A-Za-z][A-Za-z0-9_]{0,63})?"
RULE_NAME: Final = "[a-z][a-z0-9-]{0,47}"
SEGMENT: Final = "[A-Za-z0-9_.-]{1,64}"
ROLE: Final = "(admin|operator|device|auditor|delegate)"
STAFF: Final = (1, 2, 5)
"""The roles that meet "an admin or operator"."""
PARTY: Final = f"member:{NAME}(:{ROLE})?|identity:{IDENTITY}"
SUBJECT: Final = f"everyone(:{ROLE})?|{PARTY}"
LABEL: Final = "[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
HOST: Final = rf"\[[0-9A-Fa-f:.]{{2,45}}\]|(?=[^:]{{1,253}}:){LABEL}(\.{LABEL})*"
PORT: Final = "[1-9][0-9]{0,3}|[1-5][0-9]{4}|6([0-4][0-9]{3}|5([0-4][0-9]{2}|5([0-2][0-9]|3[0-5])))"
ADDRESS: Final = f"({HOST}):({PORT})"
HEX: Final = "[0-9a-f]{64}"


def matches(form: str, text: str) -> bool:
    return re.fullmatch(form, text) is not None


def is_key(raw: bytes) -> bool:
    return len(raw) == 32 and crypto_core_ed25519_is_valid_point(raw)


# "Genesis": each number's default, least and most.

LIMITS: Final = {
    "max_lifetime_us": (3600000000, 600000000, 604800000000),
    "max_transaction_bytes": (262144, 32768, 1048576),
    "max_operations": (1000, 1, 100000),
    "max_authors": (8, 1, 64),
    "max_value_depth": (8, 0, 12),
    "max_path_depth": (8, 1, 16),
    "max_properties": (4096, 1, 1000000),
    "max_relationships": (1000, 1, 100000),
    "max_policy_rules": (64, 1, 256),
    "max_requests_per_s": (20000, 100, 1000000),
    "max_block_bytes": (1048576, 32768, 2097152),
    "max_block_transactions": (2000, 1, 100000),
    "max_block_work": (400000, 20000, 4000000),
    "max_clock_lead_us": (10000000, 1000000, 60000000),
}
RULES: Final = {
    "certificate_quorum": (0, 0, 99),
    "admit_member_percent": (50, 50, 99),
    "remove_member_percent": (50, 50, 66),
    "change_rules_percent": (66, 50, 99),
    "change_protocol_percent": (66, 50, 99),
    "proposal_lifetime_us": (604800000000, 86400000000, 31622400000000),
    "require_models": (0, 0, 1),
}

# "Signed files", with the JSON of "Genesis", "Join file", "Statement" and
# "Recovery file"

TEXT: Final = "(?s:.*)"
MEMBER: Final[Map] = {
    "name": NAME,
    "admins": [{"name": NAME, "public_key": HEX}],
    "node": {
        "id": NAME,
        "peer_address": ADDRESS,
        "client_address": ADDRESS,
        "witness_key": HEX,
        "log_key": HEX,
        "certificate": TEXT,
        "valid_until_us": int,
    },
}
FILE: Final[Map] = {"format": int, "chain_id": HEX, "epoch": int}
HEAD: Final = ({"size": int, "root": HEX},)
STATEMENT: Final = FILE | {
    "member": NAME,
    "node": NAME,
    "log_height": int,
    "committed_height": int,
    "signed": HEAD,
    "certified": HEAD,
}
RECOVERY: Final = FILE | {
    "fork": {"height": int, "header_hash": HEX, "root": HEX, "proof": TEXT},
    "may_be_lost": ({"first": int, "last": int},),
    "statements": [TEXT],
    "members": [TEXT],
}


def check_form(value: Any, form: Any) -> None:
    """Refuses JSON of another form: of text an expression, of what may be null a tuple."""
    if isinstance(form, str):
        need(type(value) is str and matches(form, value))
    elif isinstance(form, dict):
        need(type(value) is dict and value.keys() == form.keys())
        for key, item in value.items():
            check_form(item, form[key])
    elif isinstance(form, list):
        need(type(value) is list)
        for item in value:
            check_form(item, form[0])
    elif isinstance(form, tuple):
        if value is not None:
            check_form(value, form[0])
    else:
        need(type(value) is int and 0 <= value < 2**63)


def base64(text: str) -> bytes:
    try:
        raw = b64decode(text, validate=True)
    except ValueError as error:
        raise RefusedError from error
    need(b64encode(raw).decode() == text)
    return raw


def read_file(raw: bytes, most: int = 1048576) -> tuple[bytes, Map, dict[str, bytes]]:
    """Returns a file's body, the JSON in it, and the signatures by their names."""

    def unique(items: list[tuple[str, Any]]) -> Map:
        need(len(dict(items)) == len(items))
        return dict(items)

    def whole(digits: str) -> int:
        need(len(digits.lstrip("-")) <= 20)
        return int(digits)

    def refuse(_: str) -> None:
        raise RefusedError

    need(len(raw) <= most)
    head, empty_line, tail = raw.partition(b"\n\n")
    body = head + b"\n" if empty_line else raw
    need(body.endswith(b"\n") and bool(tail) == bool(empty_line))
    try:
        content: Map = json.loads(
            body.decode(),
            object_pairs_hook=unique,
            parse_int=whole,
            parse_float=refuse,
            parse_constant=refuse,
        )
        json.dumps(content, ensure_ascii=False).encode()  # fails for a lone surrogate
        rows = [line.split(" ") for line in tail.decode().split("\n")[:-1]]
    except (ValueError, RecursionError) as error:
        raise RefusedError from error
    need(all(len(row) == 3 and row[0] == "\u2014" for row in rows) and tail[-1:] in (b"", b"\n"))
    names = [name for _, name, _ in rows]
    need(names == sorted(set(names), key=str.encode))
    return body, content, {name: base64(signature) for _, name, signature in rows}


def member_of(content: Map) -> Map:
    """A member of a genesis or join file as `consortium` has it."""
    node = dict(content["node"])
    certificate = {
        "der": base64(node.pop("certificate")),
        "valid_until_us": node.pop("valid_until_us"),
    }
    admins = {row["name"]: bytes.fromhex(row["public_key"]) for row in content["admins"]}
    need(1 <= len(admins) == len(content["admins"]) <= 20 and 1 <= len(certificate["der"]) <= 2048)
    keys = {name: bytes.fromhex(node[name]) for name in ("witness_key", "log_key")}
    need(all(map(is_key, [*admins.values(), *keys.values()])))
    rest = {"voter": True, "certificates": [certificate], "disqualified": False}
    node_id = node.pop("id")
    owner, _, suffix = node_id.rpartition("-")
    need(owner == content["name"] and suffix)
    return {"admins": admins, "nodes": {node_id: node | keys | rest}}


def read_join_file(raw: bytes) -> tuple[str, Map, str, Map]:
    """Returns the name and the member of a join file that holds, and its node's id and record."""
    body, content, lines = read_file(raw)
    check_form(content, {"format": int} | MEMBER)
    need(content["format"] == 1)
    name, member = content["name"], member_of(content)
    ((node_id, node),) = member["nodes"].items()
    keys = {f"{name}/{admin}": key for admin, key in member["admins"].items()}
    keys |= {kind: node[kind] for kind in ("log_key", "witness_key")}
    need(lines.keys() == keys.keys())
    for signer, key in keys.items():
        verify(key, b"twinledger/v1/sign-join\0" + body, lines[signer])
    return name, member, node_id, node


# "Messages", "Transaction" and the first table of "Operations"

WORK: Final = {
    "create_twin": 40,
    "update_twin": 105,
    "relate": 280,
    "unrelate": 170,
    "retire_twin": 120,
    "migrate_twin": 2500,
    "record": 110,
    "put_access_rule": 320,
    "delete_access_rule": 320,
    "put_sign_off": 320,
    "delete_sign_off": 320,
    "transfer_twin": 1200,
    "send_command": 700,
    "answer_command": 700,
    "raise_event": 120,
    "put_content": 1000,
    "share_content": 1000,
    "erase_content": 1000,
    "register_model": 3000,
    "admit_identity": 40,
    "add_rule": 400,
    "accept_rule": 500,
    "disable_rule": 400,
    "revoke_identity": 3000,
    "rotate_key": 400,
    "propose": 4700,
    "vote": 8000,
    "withdraw": 300,
    "update_node": 3500,
    "replace_node": 7000,
    "submit_evidence": 3500,
}


def parse(message: type[Message], raw: bytes) -> Any:
    """The message that has these bytes as its one form."""
    try:
        parsed = message.FromString(raw)
    except DecodeError as error:
        raise RefusedError from error
    parsed.DiscardUnknownFields()
    need(parsed.SerializeToString() == raw)
    return parsed


def items_in(m: Any) -> int:
    inner = [*m.list_value.items, *[entry.value for entry in m.map_value.entries]]
    return len(inner) + sum(map(items_in, inner))


def verify_author(public_key: bytes, body: bytes, signature: bytes) -> None:
    """Checks a signature of either suite, in a well-formed transaction."""
    if len(signature) == 64:
        verify(public_key, b"twinledger/v1/sign-transaction\0" + body, signature)
        return
    node = sha256(b"\0" + domain("transaction", body)).digest()
    for start in range(65, len(signature), 32):
        node = sha256(b"\1" + b"".join(sorted([node, signature[start : start + 32]]))).digest()
    verify(public_key, b"twinledger/v1/sign-group\0" + node, signature[1:65])


def read_transaction(
    raw: bytes, limits: dict[str, int], work_of: Callable[..., int] | None = None
) -> tuple[Any, Any, int]:
    """Returns a well-formed transaction, its body and its work."""
    need(len(raw) <= limits["max_transaction_bytes"])
    signed = parse(SignedTransaction, raw)
    body = parse(TransactionBody, signed.body)
    n = len(body.authors)
    need(len(body.chain_id) == 32 and len(body.salt) == 16)
    need(1 <= n <= limits["max_authors"] and 1 <= len(body.operations) <= limits["max_operations"])
    need(len({author.identity for author in body.authors}) == n == len(signed.signatures))
    for signature in signed.signatures:
        need(len(signature) == 64 or (len(signature) in range(97, 258, 32) and signature[0] == 2))
    for author in body.authors:
        need(matches(IDENTITY, author.identity))
        need(len(author.public_key) == 32 and author.suite == 1)
    work_of = work_of or operation_work
    work = 40 + 10 * n + sum(work_of(each, n, limits) for each in body.operations)
    need(work <= limits["max_block_work"])
    return signed, body, work


def operation_work(operation: Any, n: int, limits: dict[str, int]) -> int:
    """Returns the work of an operation with n authors that is well-formed under version 1."""
    kind = operation.WhichOneof("kind")
    need(kind in WORK and not is_of_version_2(getattr(operation, kind)))
    return first_work(operation, n, limits)


def is_of_version_2(m: Any) -> bool:
    """Whether a message of version 1 has a later field, role or permission."""
    fields = {field.name: value for field, value in m.ListFields()}
    nested = ("rule", "sign_off", "definition", "when", "set", "send")
    inner = [*[fields[name] for name in nested if name in fields], *fields.get("actions", ())]
    later = {"unless_late", "reason", "rules", "second", "duration_us", "silent", "each"}
    later |= {"keeps_custody"}  # of version 3
    lists = [fields.get(name, ()) for name in ("parties", "readers", "add", "remove")]
    subjects = [fields.get("subject", ""), *[subject for each in lists for subject in each]]
    return (
        bool(fields.keys() & later)
        or (isinstance(m, Relate) and "properties" in fields)
        or fields.get("role") == 5
        or 7 in fields.get("permissions", ())
        or any(matches(f"(everyone|member:{NAME}):delegate", each) for each in subjects)
        or any(is_of_version_2(each) for each in inner if isinstance(each, Message))
    )


def first_work(operation: Any, n: int, limits: dict[str, int]) -> int:
    """Returns the work of a well-formed operation of a kind that version 1 has."""
    work, kind = 0, operation.WhichOneof("kind")
    m = getattr(operation, kind)
    texts = () if kind == "register_model" else TEXTS  # its `model` is a message
    need(all(matches(form, getattr(m, name)) for name, form in texts if hasattr(m, name)))
    if kind in ("send_command", "answer_command"):
        work += n * (20 + 10 * len(m.name.split("/")))
        work += len(encode(carried(m, "value" if kind == "send_command" else "result")))
    work += event_work(m, n) if kind == "raise_event" else 0
    work += content_work(m, n) if kind.endswith("_content") else 0
    need(kind not in WELL_FORMED or WELL_FORMED[kind](m, limits))
    work += WORK[kind] + 10 * n
    work += 100 * (kind == "create_twin" and m.model.startswith("dtmi:"))
    if kind == "register_model":
        work += 600 * (len(m.model.extends) + sum(bool(c.component) for c in m.model.contents))
        work += 2 * len(m.model.SerializeToString())
    if kind == "migrate_twin":
        work += 300 * n + sum(50 + 5 * key.count("/") for key in m.properties)
        work += 100 * len(m.relationships) + m.value_bytes
    for change in getattr(m, "changes", ()):
        work += 10 + n * (5 * len(change.path.split("/")) + 10) + 4 * items_in(change.set)
    for batch in m.batches if kind == "record" else ():
        work += 500 + n * (10 + 5 * len(batch.series.split("/")))
        work += samples_work(batch)
    if (kind == "admit_identity" and m.role == 1) or (
        kind == "rotate_key" and m.HasField("endorsement")
    ):
        work += 3000
    work += 4 * m.definition.ByteSize() + 10 * len(m.offered_to) if kind == "add_rule" else 0
    return int(work)


def samples_work(batch: Any) -> int:
    others = sum(8 + len(encode(value_of(each))) for each in batch.values)
    return 2 * len(batch.doubles) + 6 * len(batch.ints) + others


def check_key_proofs(operation: Any) -> None:
    """Refuses a new key of an admin or a node that has not signed for its owner."""
    kind = operation.WhichOneof("kind")
    m, given = getattr(operation, kind), list[Any]()
    if (kind == "admit_identity" and m.role == 1) or (
        kind == "rotate_key" and m.HasField("endorsement")
    ):
        given = [(m.identity, m.public_key, m.key_proof)]
    elif kind == "update_node":
        given = [
            (m.node_id, getattr(m, name), getattr(m, f"{name}_proof"))
            for name in KEYS
            if m.HasField(name)
        ]
    for inner in operation.ask_approval.operations:
        check_key_proofs(inner)
    for owner, public_key, signature in given:
        need(len(signature) == 64)
        verify(public_key, b"twinledger/v1/sign-key\0" + owner.encode(), signature)


def are_changes(changes: Sequence[Any], limits: dict[str, int]) -> bool:
    def path(change: Any) -> str:
        depth = 16 if change.WhichOneof("change") == "delete" else limits["max_path_depth"]
        return f"{SEGMENT}(/{SEGMENT}){{0,{depth - 1}}}"

    return all(
        matches(path(change), change.path)
        and 0 <= change.section <= 2
        and (
            change.delete
            or is_value(change.set, limits["max_value_depth"])
            or (change.increment.WhichOneof("kind") in NUMBERS and is_value(change.increment, 0))
        )
        for change in changes
    )


def levels_of(m: Any) -> int:
    """How deep messages nest in this one, which counts as the first."""
    fields = [(field, value) for field, value in m.ListFields() if field.message_type]
    inner = [each for field, value in fields for each in (value if field.is_repeated else [value])]
    return 1 + max(map(levels_of, inner), default=0)


def is_migration(m: Any, limits: dict[str, int]) -> bool:
    forms = (
        f"(reported|desired)(/{SEGMENT}){{1,16}}",
        f"{RELATIONSHIP}/{TWIN}",
    )
    for keys, form in zip((m.properties, m.relationships), forms, strict=True):
        need(list(keys) == sorted(set(keys)) and all(matches(form, key) for key in keys))
    return are_changes(m.changes, limits) and not any(c.HasField("increment") for c in m.changes)


NUMBERS: Final = ("int_value", "double_value")


def is_value(m: Any, depth: int) -> bool:
    """Whether a value is well-formed and nests at most so deep."""
    kind = m.WhichOneof("kind")
    if kind == "list_value":
        return depth > 0 and all(is_value(item, depth - 1) for item in m.list_value.items)
    if kind == "map_value":
        keys = [entry.key.encode() for entry in m.map_value.entries]
        sound = keys == sorted(set(keys)) and all(1 <= len(key) <= 128 for key in keys)
        items = [entry.value for entry in m.map_value.entries]
        return depth > 0 and sound and all(is_value(item, depth - 1) for item in items)
    return bool(kind) and (kind != "null_value" or m.null_value) and isfinite(m.double_value)


def value_of(m: Any) -> Any:
    """What a well-formed value is as a canonical one."""
    kind = m.WhichOneof("kind")
    if kind == "list_value":
        return [value_of(item) for item in m.list_value.items]
    if kind == "map_value":
        return {entry.key: value_of(entry.value) for entry in m.map_value.entries}
    value: Any = None if kind == "null_value" else getattr(m, kind)
    return Timestamp(value) if kind == "timestamp_value" else value


def carried(m: Any, field: str) -> Any:
    """The value of a request or an answer."""
    return value_of(getattr(m, field)) if m.HasField(field) else None


def event_work(m: Any, authors: int) -> int:
    size = len(encode(carried(m, "value"))) if m.HasField("value") else 0
    return size + authors * (30 + 10 * len(m.name.split("/")))


def lists_of_readers(m: Any) -> list[list[str]]:
    return [list(getattr(m, name, ())) for name in ("readers", "add", "remove")]


def content_work(m: Any, authors: int) -> int:
    return 20 * sum(map(len, lists_of_readers(m))) + authors * (40 + 20 * len(m.path.split("/")))


def is_content(m: Any, depth: int = 16) -> bool:
    if m.path.startswith("file/") and {".", ".."} & set(m.path.split("/")):
        return False
    return matches(f"(reported|desired|file)(/{SEGMENT}){{1,{depth}}}", m.path) and all(
        len(each) <= 32 and each == sorted(set(each)) and all(matches(PARTY, one) for one in each)
        for each in lists_of_readers(m)
    )


def members_of(readers: Iterable[str]) -> set[str]:
    return {re.split("[:/]", reader)[1] for reader in readers}


def is_command(m: Any, field: str, limits: dict[str, int], depth: int) -> bool:
    return (
        matches(f"{SEGMENT}(/{SEGMENT}){{0,{depth - 1}}}", m.name)
        and (not m.HasField(field) or is_value(getattr(m, field), limits["max_value_depth"]))
        and len(encode(carried(m, field))) <= 8192
    )


def is_batch(m: Any, limits: dict[str, int]) -> bool:
    times, columns = list(m.times_us), [each for each in (m.doubles, m.ints, m.values) if each]
    return (
        matches(f"{SEGMENT}(/{SEGMENT}){{0,{limits['max_path_depth'] - 1}}}", m.series)
        and [len(each) for each in columns] == [len(times)]
        and times == sorted(times)
        and len({time // 3_600_000_000 for time in times}) == 1
        and 0 <= times[0] < 253_402_300_800_000_000
        and all(-1e280 <= each <= 1e280 for each in m.doubles)
        and all(
            is_value(each, limits["max_value_depth"])
            and each.WhichOneof("kind") not in NUMBERS
            and len(encode(value_of(each))) <= 1024
            for each in m.values
        )
    )


def is_policy_path(path: str, depth: int = 16) -> bool:
    of_property = f"(reported|desired|telemetry|command|event|file)(/{SEGMENT}){{0,{depth}}}"
    return matches(f"|{of_property}|relationship(/{RELATIONSHIP}(/{TWIN})?)?", path)


def are_permissions(m: Any) -> bool:
    """Whether the permissions of a rule or a sign-off are well-formed at its path."""
    others = {"": {2, 3, 4, 6, 7}, "relationship": {3}, "command": {2, 6}, "telemetry": {2, 7}}
    given, possible = list(m.permissions), {1, 5} | others.get(m.path.split("/")[0], {2})
    return 1 <= len(set(given)) == len(given) and set(given) <= possible


def are_parties(m: Any, limits: dict[str, int]) -> bool:
    parties = m.parties
    return (
        1 <= m.required <= len(parties) == len(set(parties)) <= limits["max_authors"]
        and all(matches(PARTY, party) for party in parties)
        and 1 not in m.permissions
    )


def is_endorsed(m: Any) -> bool:
    made = m.endorsement
    return not m.HasField("endorsement") or (
        matches(NAME, made.admin) and len(made.signature) == 64
    )


def are_valid_times(m: Any) -> bool:
    begin, end = m.valid_from_us, m.valid_until_us
    return bool(begin == end == 0 or (m.role != 1 and begin >= 0 and (end == 0 or end > begin)))


NAMESPACE: Final = "dtmi(:[A-Za-z]([A-Za-z0-9_]*[A-Za-z0-9])?)+"


def is_proposal(m: Any) -> bool:
    if m.HasField("grant_namespaces"):
        spaces, member = [*m.grant_namespaces.namespaces], m.grant_namespaces.member
        return (
            1 <= len(spaces) <= 128
            and spaces == sorted(set(spaces))
            and all(len(each) <= 128 and matches(NAMESPACE, each) for each in spaces)
            and (not member or matches(NAME, member))
        )
    if m.HasField("change_rules"):
        lists = [
            [row.name for row in part] for part in (m.change_rules.rules, m.change_rules.limits)
        ]
        return any(lists) and all(names == sorted(set(names)) for names in lists)
    return (
        (m.HasField("admit_member") and 1 <= len(m.admit_member.join_file) <= 16384)
        or (m.HasField("remove_member") and matches(NAME, m.remove_member.member))
        or (m.HasField("release_sign_offs") and matches(NAME, m.release_sign_offs.member))
        or (m.HasField("change_protocol") and m.change_protocol.activation_height < 2**63)
    )


def is_node_update(m: Any) -> bool:
    return bool(
        all(matches(ADDRESS, getattr(m, name)) for name in ADDRESSES if m.HasField(name))
        and all(is_key(getattr(m, name)) for name in KEYS if m.HasField(name))
        and (not m.HasField("remove_certificate") or len(m.remove_certificate) == 32)
        and m.add_certificate.valid_until_us >= 0
    )


ADDRESSES: Final = ("peer_address", "client_address")
KEYS: Final = ("witness_key", "log_key")
TEXTS: Final = (
    *[(name, TWIN) for name in ("twin_id", "source_id", "target_id")],
    *(("device", f"|{IDENTITY}"), ("model", "[ -~]{0,128}"), ("successor_id", f"|{TWIN}")),
    *(("new_owner", NAME), ("identity", IDENTITY), ("subject", SUBJECT), ("node_id", f"|{NAME}")),
)
"""Fields that have one form in all operations; some operations have no others to check."""
WELL_FORMED: Final[dict[str, Callable[[Any, dict[str, int]], object]]] = {
    "add_rule": lambda m, _: levels_of(m.definition) <= 48,
    "create_twin": lambda m, limits: (
        all(change.HasField("set") for change in m.changes) and are_changes(m.changes, limits)
    ),
    "update_twin": lambda m, limits: m.changes and are_changes(m.changes, limits),
    "migrate_twin": is_migration,
    "relate": lambda m, _: matches(RELATIONSHIP, m.name),
    "unrelate": lambda m, _: matches(RELATIONSHIP, m.name),
    "send_command": lambda m, limits: is_command(m, "value", limits, limits["max_path_depth"]),
    "raise_event": lambda m, limits: is_command(m, "value", limits, limits["max_path_depth"]),
    "put_content": lambda m, limits: (
        is_content(m, limits["max_path_depth"]) and len(m.commitment) == 32 and m.readers
    ),
    "share_content": lambda m, _: is_content(m) and (m.add or m.remove),
    "erase_content": lambda m, _: is_content(m),
    "answer_command": lambda m, limits: (
        is_command(m, "result", limits, 16)
        and (not m.HasField("error") or (m.error and len(encode(m.error)) <= 8192))
    ),
    "record": lambda m, limits: m.batches and all(is_batch(each, limits) for each in m.batches),
    "retire_twin": lambda m, _: m.successor_id != m.twin_id,
    "put_access_rule": lambda m, limits: (
        is_policy_path(m.rule.path, limits["max_path_depth"])
        and matches(SUBJECT, m.rule.subject)
        and m.rule.effect in (1, 2)
        and are_permissions(m.rule)
    ),
    "delete_access_rule": lambda m, _: is_policy_path(m.path) and m.effect in (1, 2),
    "put_sign_off": lambda m, limits: (
        is_policy_path(m.sign_off.path, limits["max_path_depth"])
        and are_permissions(m.sign_off)
        and are_parties(m.sign_off, limits)
    ),
    "delete_sign_off": lambda m, _: is_policy_path(m.path),
    "accept_rule": lambda m, _: matches(f"{NAME}/{RULE_NAME}", m.rule),
    "disable_rule": lambda m, _: matches(f"{NAME}/{RULE_NAME}", m.rule),
    "admit_identity": lambda m, _: (
        is_key(m.public_key) and 1 <= m.role <= 5 and are_valid_times(m) and is_endorsed(m)
    ),
    "rotate_key": lambda m, _: is_key(m.public_key) and is_endorsed(m),
    "propose": lambda m, _: len(m.ground) == 32 and is_proposal(m),
    "vote": lambda m, _: m.proposal < 2**63 and len(m.plan) == 32,
    "withdraw": lambda m, _: m.proposal < 2**63,
    "update_node": lambda m, _: m.node_id and is_node_update(m) and is_endorsed(m),
    "replace_node": lambda m, _: (
        1 <= len(m.join_file) <= 16384 and (not m.node_id or is_endorsed(m))
    ),
    "submit_evidence": lambda m, _: 1 <= len(m.evidence) <= 4096,
}


# "Models"

Table = dict[str, list[str]]
"""The words of the lines, by their keys."""
MODEL_ID: Final = r"dtmi(:[A-Za-z_][A-Za-z0-9_]*(?<!_))+(;[1-9][0-9]{0,8}(\.[1-9][0-9]{0,5})?)?"
DAY: Final = "[0-9]{4}-[0-9]{2}-[0-9]{2}"
MINUTE: Final = "([01][0-9]|2[0-3]):[0-5][0-9]"
CLOCK: Final = rf"{MINUTE}:([0-5][0-9]|60)(\.[0-9]{{1,18}})?"
DURATION: Final = r"-?P(nY)?(nM)?(nW)?(nD)?(T(nH)?(nM)?(nS)?)?(?<![PT])"
TEXT_TYPES: Final = {
    "string": "(?s).*",
    "date": DAY,
    "time": f"{CLOCK}([Zz]|[+-]{MINUTE})?",
    "dateTime": f"{DAY}[Tt]{CLOCK}([Zz]|[+-]{MINUTE})",
    "duration": DURATION.replace("n", "[0-9]{1,18}([.][0-9]{1,18}(?!.*[0-9]))?"),
}
GEOMETRIES: Final = {
    "point": (2,),
    "multiPoint": (0, 2),
    "lineString": (2, 2),
    "multiLineString": (0, 2, 2),
    "polygon": (0, 4, 2),
    "multiPolygon": (0, 0, 4, 2),
}
"""The least lengths of the lists of coordinates, the outermost first."""
TERMS: Final = ("boolean", "long", "integer", "double", "float", *TEXT_TYPES, *GEOMETRIES)


def definition_of(m: Any) -> Any:
    if isinstance(m, Message):
        return {field.name: definition_of(value) for field, value in m.ListFields()}
    return m if type(m) in (int, bool, str) else list(map(definition_of, m))


def tag_of(model_id: str) -> str:
    return sha256(model_id.encode()).hexdigest()[:8]


def model_id(text: str, most: int = 128) -> str:
    need(len(text) <= most and matches(MODEL_ID, text))
    return text


def need_labels(m: Any) -> None:
    for texts in (m.labels.display_name, m.labels.description):
        languages = [text.language.encode() for text in texts]
        need(all(languages) and languages == sorted(set(languages)))


def named(parts: Sequence[Any]) -> Sequence[Any]:
    need(len({part.name for part in parts}) == len(parts))
    for part in parts:
        need(matches("[A-Za-z][A-Za-z0-9_]{0,511}", part.name) and part.name[-1] != "_")
        need_labels(part)
    return parts


def enum_key(name: str, value: Any) -> str:
    if type(value) is not str:
        return f"#{name}/{value}"
    plain = set(range(33, 127)) - set(b'"%')
    return f'#{name}/"{"".join(chr(b) if b in plain else f"%{b:02x}" for b in value.encode())}"'


def type_of(schema: Any, types: list[str]) -> str:
    if schema.HasField("complex"):
        need(schema.complex < len(types))
        return types[int(schema.complex)]
    need(schema.standard in TERMS)
    return str(schema.standard)


def field_types(fields: Sequence[Any], types: list[str]) -> dict[str, str]:
    return {field.name: type_of(field.quantity.schema, types) for field in named(fields)}


def content_words(content: Any, types: list[str]) -> list[str]:
    kind = content.WhichOneof("kind")
    need(kind)
    m = getattr(content, kind)
    if kind == "property":
        return ["writable" if m.writable else kind, type_of(m.quantity.schema, types)]
    if kind == "command":
        ends = [[getattr(m, end)] if m.HasField(end) else [] for end in ("request", "response")]
        return [kind, *["".join(field_types(end, types).values()) or "-" for end in ends]]
    if kind == "relationship":
        field_types(m.properties, types)
        return [kind, str(m.max_multiplicity), model_id(m.target, 4096) if m.target else "-"]
    return [kind, type_of(m.schema, types) if kind == "telemetry" else model_id(m)]


def own_lines(m: Any) -> list[str]:
    """The own lines of a well-formed model."""
    tag, types = tag_of(model_id(m.id)), list[str]()
    need(m.dtdl_version in (2, 3) and len(set(map(model_id, m.extends))) == len(m.extends))
    need_labels(m)
    lines = [f"<{m.id.split(';')[0]} "]
    for schema in m.schemas:
        kind, name = schema.WhichOneof("kind"), f"{tag}.{len(types)}"
        need(kind)
        if kind == "enum":
            values = [each.value for each in named(schema.enum.values)]
            kinds = {value.WhichOneof("kind") for value in values}
            need(kinds in (set(), {"int_value"}, {"string_value"}))
            lines += [f"{enum_key(name, value_of(value))} " for value in values]
        elif kind == "object":
            lines += [
                f"#{name}/{n} {t}" for n, t in field_types(schema.object.fields, types).items()
            ]
        else:
            name = type_of(schema.array if kind == "array" else schema.map.schema, types)
        types.append(f"{kind}:{name}")
        need(not matches("(array:|map:){9}.*", types[-1]))
    lines += [" ".join([c.name, tag, *content_words(c, types)]) for c in named(m.contents)]
    need(len(set(lines)) == len(lines) and sum(len(line) + 1 for line in lines) <= 32768)
    need(len(encode(definition_of(m))) <= 262144)
    return lines


def table_of(state: State, model: str) -> Table:
    """The table of a model; empty for a label or an unknown model."""
    lines = (get(state, f"compiled/{model}") or "").split("\n")[1:-1]
    return {key: words for key, *words in (line.split(" ") for line in lines)}


def compiled(state: State, m: Any) -> str:
    """The table of a model that compiles."""
    lines, depth = set(own_lines(m)), 0
    components = [(c.name, c.component) for c in m.contents if c.component]
    for name, other in [("", parent) for parent in m.extends] + components:
        table = table_of(state, other)
        need(table)
        _, version, deep = table[f"@{tag_of(other)}"]
        need(int(version) <= m.dtdl_version)
        depth = depth if name else max(depth, int(deep) + 1)
        for key, words in table.items():
            need(not name or words[1:2] != ["component"])
            if not name or key[0] != "<":
                lines.add(
                    " ".join([f"{name}/{key}" if name and key[0] not in "#@" else key, *words])
                )
    lines.add(f"@{tag_of(m.id)} {m.id} {m.dtdl_version} {depth}")
    text = "\n" + "".join(f"{line}\n" for line in sorted(lines))
    need(depth <= 10 and len(text) <= 32768)
    need(len({line.split(" ")[0] for line in lines}) == len(lines))
    return text


def content_at(table: Table, path: str) -> tuple[list[str], list[str]]:
    """The words after the tag of the content that a path names, and the further segments."""
    segments = path.split("/")
    end = 2 if table.get(segments[0], [])[1:2] == ["component"] else 1
    need("/".join(segments[:end]) in table)
    return table["/".join(segments[:end])][1:], segments[end:]


def part_type(table: Table, whole: str, key: str) -> str:
    kind, _, inner = whole.partition(":")
    need(kind == "map" or (kind == "object" and f"#{inner}/{key}" in table))
    return inner if kind == "map" else table[f"#{inner}/{key}"][0]


def property_type(table: Table, section: str, path: str) -> str:
    (kind, result, *_), segments = content_at(table, path)
    need(kind == "writable" or (kind, section) == ("property", "reported"))
    for segment in segments:
        result = part_type(table, result, segment)
    return result


def coordinates(value: Any, least: Sequence[int]) -> Any:
    if not least:
        return fitted({}, "double", value)
    need(type(value) is list and len(value) >= least[0])
    items = [coordinates(item, least[1:]) for item in value]
    need(least != (4, 2) or items[0] == items[-1])
    return items


def fitted(table: Table, wanted: str, value: Any) -> Any:
    """Returns the stored form of a value that fits a type."""
    kind, _, inner = wanted.partition(":")
    given = type(value)
    if kind in ("double", "float"):
        need(given in (int, float) and float(value) == value)
        need(kind == "double" or abs(value) <= 3.4028235e38)
        return float(value)
    if kind == "array":
        need(given is list)
        return [fitted(table, inner, item) for item in value]
    if kind in ("map", "object"):
        need(given is dict)
        return {k: fitted(table, part_type(table, wanted, k), item) for k, item in value.items()}
    if kind in GEOMETRIES:
        need(given is dict and set(value) - {"bbox"} == {"type", "coordinates"})
        need(value["type"] == kind[0].upper() + kind[1:])
        least = {"bbox": (4,), "coordinates": GEOMETRIES[kind]}
        return value | {k: coordinates(value[k], least[k]) for k in least if k in value}
    if kind in TEXT_TYPES and (kind, given) != ("dateTime", Timestamp):
        need(given is str and matches(TEXT_TYPES[kind], value))
        if kind.startswith("date"):
            year, month, day = map(int, value[:10].split("-"))
            need(1 <= month <= 12 and 1 <= day <= monthrange(year or 400, month)[1])
    need(kind != "enum" or (given in (int, str) and enum_key(inner, value) in table))
    need(kind != "boolean" or given is bool)
    need(kind not in ("long", "integer") or given is int)
    need(kind != "integer" or -(2**31) <= value < 2**31)
    return value


# "State": the consortium, and who certifies


def get(state: State, key: str) -> Any:
    """The value at a key, or None."""
    return pickle.loads(pickled(state[key])) if key in state else None


@lru_cache(4096)
def pickled(raw: bytes) -> bytes:
    """A record in a form that gives each reader its own copy much faster than decoding does."""
    return pickle.dumps(decode_at(raw, 0)[0])


def load_consortium(state: State) -> Map:
    """The value at `consortium`, with its members decoded."""
    consortium: Map = get(state, "consortium")
    members = {name: decode(raw) for name, raw in consortium["members"].items()}
    return {"leaving": {}} | consortium | {"members": members}


def store_consortium(state: State, consortium: Map) -> None:
    members = {name: encode(member) for name, member in consortium["members"].items()}
    packed = consortium | {"members": members}
    if not packed["leaving"]:
        del packed["leaving"]
    state["consortium"] = encode(packed)


def identity_of(public_key: bytes, role: int, begin: int = 0, end: int = 0) -> Map:
    times = {"valid_from_us": begin, "valid_until_us": end}
    return {"public_key": public_key, "role": role, "suite": 1, "revoked": False} | times


def nodes_of(consortium: Map) -> dict[str, tuple[str, Map]]:
    """Each node's member and record, by its id."""
    members = consortium["members"].items()
    return {key: (name, node) for name, member in members for key, node in member["nodes"].items()}


def has_seat(node: Map) -> bool:
    return node["voter"] or "previous" in node


def certifiers(consortium: Map) -> tuple[int, list[Any]]:
    """All that `set_number` counts the changes of: the quorum that is set, and the seats."""
    seats = []
    for node_id, (name, node) in sorted(nodes_of(consortium).items()):
        if has_seat(node):
            admins = consortium["members"][name]["admins"]
            seats.append((node_id, name, node["witness_key"], node["disqualified"], admins))
    return consortium["rules"]["certificate_quorum"], seats


def witnesses(consortium: Map) -> list[str]:
    """The members that have a witness."""
    nodes = nodes_of(consortium).values()
    return [name for name, node in nodes if has_seat(node) and not node["disqualified"]]


def default_quorum(n: int) -> int:
    return (n + (n - 1) // 3) // 2 + 1


def quorum(consortium: Map) -> int:
    number, seats = certifiers(consortium)
    return max(default_quorum(len(seats)), min(number, len(seats) - 1))


def need_distinct(consortium: Map) -> None:
    """Refuses two parts of the consortium that share what only one may have."""
    members, nodes = consortium["members"].values(), nodes_of(consortium)
    keys = [key for member in members for key in member["admins"].values()]
    keys += [node[kind] for _, node in nodes.values() for kind in KEYS]
    need(len(set(keys)) == len(keys))


def origin_of(chain_id: bytes, epoch: int) -> str:
    return f"twinledger/{chain_id.hex()}" + (f"/epoch-{epoch}" if epoch else "")


# "Log entry": configurations, and "Recovery file"


def read_configuration(raw: bytes) -> tuple[list[list[str]], bytes]:
    """Returns the five lists of a configuration entry's payload, and the record behind them."""
    lists: list[list[str]] = []
    try:
        version, warrant = struct.unpack_from(">BQ", raw)
        at = 9
        for _ in range(5):
            (count,), at = struct.unpack_from(">H", raw, at), at + 2
            ids = []
            for _ in range(count):
                end = at + 1 + raw[at]
                need(at + 1 < end <= len(raw))
                ids.append(raw[at + 1 : end].decode())
                at = end
            lists.append(ids)
    except (struct.error, IndexError, UnicodeError) as error:
        raise RefusedError from error
    need(version in (1, 2) and warrant <= 2**62 and (version == 2) == (at < len(raw)))
    need(all(ids == sorted(set(ids), key=str.encode) for ids in lists[:4]))
    voters, outgoing, learners, learners_next, removed = map(set, lists)
    need(voters and not learners & (voters | outgoing))
    need(learners_next <= outgoing - voters and not removed & (voters | outgoing | learners))
    need(len(removed) == len(lists[4]) <= 256 and sum(map(len, lists[:4])) <= 65535)
    return lists, raw[at:]


def configuration_of(version: int, warrant: int, lists: Iterable[Iterable[str]]) -> bytes:
    """A configuration entry's payload."""
    payload = struct.pack(">BQ", version, warrant)
    for ids in lists:
        raws = [node_id.encode() for node_id in ids]
        payload += struct.pack(">H", len(raws)) + b"".join(bytes([len(r)]) + r for r in raws)
    return payload


def read_statement(text: str, consortium: Map, chain_id: bytes) -> Map:
    """The content of a statement that holds by the consortium after the fork."""
    body, content, lines = read_file(text.encode())
    check_form(content, STATEMENT)
    need(content["format"] == 1 and content["chain_id"] == chain_id.hex())
    need(content["epoch"] == consortium["epoch"] and lines)
    name, node = nodes_of(consortium).get(content["node"], ("", {}))
    need(name == content["member"])
    keys = {f"{name}/{k}": key for k, key in consortium["members"][name]["admins"].items()}
    keys["log_key"] = node["log_key"]
    for signer, signature in lines.items():
        need(signer in keys)
        verify(keys[signer], b"twinledger/v1/sign-statement\0" + body, signature)
    return content


def recovered(raw: bytes, consortium: Map, chain_id: bytes) -> tuple[Map, Map]:
    """Returns the fork in a recovery file that holds, and the consortium of the new epoch."""
    body, content, lines = read_file(raw, 4194304)
    check_form(content, RECOVERY)
    need(content["format"] == 1 and content["chain_id"] == chain_id.hex())
    need(content["epoch"] == consortium["epoch"] + 1)
    fork: Map = content["fork"]
    base64(fork["proof"])
    statements = [read_statement(text, consortium, chain_id) for text in content["statements"]]
    ids = [statement["node"] for statement in statements]
    need(ids and ids == sorted(set(ids)))
    certified = [each["certified"] for each in statements if each["certified"]]
    newest = max(certified, key=lambda head: int(head["size"]), default=None)
    need(newest == {"size": fork["height"] + 1, "root": fork["root"]})
    heads = [each[kind] for each in statements for kind in ("signed", "certified") if each[kind]]
    need(all(head["size"] >= 1 for head in heads))
    reached = [each["committed_height"] for each in statements]
    last = max(reached + [head["size"] - 1 for head in heads])
    lost = {"first": fork["height"] + 1, "last": last} if last > fork["height"] else None
    need(content["may_be_lost"] == lost)

    demanded, old_nodes = quorum(consortium), nodes_of(consortium)
    members = {name: member | {"nodes": {}} for name, member in consortium["members"].items()}
    new = consortium | {"members": members, "leaving": {}, "epoch": content["epoch"]}
    new["set_number"] += 1
    names = []
    for text in content["members"]:
        name, member, _, _ = read_join_file(text.encode())
        need(name in members and member["admins"].items() <= members[name]["admins"].items())
        members[name]["nodes"] = member["nodes"]
        names.append(name)
    need(names == sorted(set(names)) and len(names) >= demanded)
    need_distinct(new)
    new_nodes = nodes_of(new)
    need(not new_nodes.keys() & old_nodes.keys() and not parts(new_nodes) & parts(old_nodes))

    message = b"twinledger/v1/sign-recovery\0" + domain("recovery", body)
    signers = [line.split("/")[0] for line in lines]
    need(len(set(signers)) == len(lines) == demanded and set(signers) <= set(witnesses(consortium)))
    for line, signature in lines.items():
        name, _, admin = line.partition("/")
        need(admin in members[name]["admins"])
        verify(members[name]["admins"][admin], message, signature)
    return fork, new


def parts(nodes: dict[str, tuple[str, Map]]) -> set[bytes]:
    """The keys and certificates of nodes."""
    records = [node for _, node in nodes.values()]
    certificates = {row["der"] for node in records for row in node["certificates"]}
    return {node[kind] for node in records for kind in KEYS} | certificates


# "Evidence"

EVIDENCE_HEAD: Final = {"key": bytes, "root": bytes, "size": int, "time_s": int, "signature": bytes}
EVIDENCE: Final = {
    "format": int,
    "key": bytes,
    "origin": str,
    "path": bytes,
    "within": bytes,
    "witness": str,
    **{f"larger_{name}": kind for name, kind in EVIDENCE_HEAD.items()},
    **{f"smaller_{name}": kind for name, kind in EVIDENCE_HEAD.items()},
}


def check_evidence(evidence: Any) -> None:
    """Refuses evidence that does not convict."""
    need(type(evidence) is dict)
    need({name: type(value) for name, value in evidence.items()} == EVIDENCE)
    need(evidence["format"] == 1 and len(evidence["within"]) == 32)
    heads = []
    for head in ("smaller", "larger"):
        key, root, size, time, signature = (evidence[f"{head}_{name}"] for name in EVIDENCE_HEAD)
        need(len(root) == 32 and size >= 1 and time >= 0)
        text = f"{evidence['origin']}\n{size}\n{b64encode(root).decode()}\n"
        verify(key, f"cosignature/v1\ntime {time}\n{text}".encode(), signature)
        heads.append((size, root))
    (first, root), (second, larger_root) = heads
    need(heads[0] < heads[1] and evidence["within"] != root)
    need(evidence["key"] in (evidence["larger_key"], evidence["smaller_key"]))
    path = [evidence["path"][at : at + 32] for at in range(0, len(evidence["path"]), 32)]
    try:
        roots = both_roots(first, second, evidence["within"], path, whole=True)
    except IndexError as error:
        raise RefusedError from error
    need(roots == (evidence["within"], larger_root) and not path)


def both_roots(
    first: int, second: int, known: bytes, path: list[bytes], *, whole: bool
) -> tuple[bytes, bytes]:
    """The roots at two sizes by a consistency proof, in the order of RFC 9162, section 2.1.4.1."""
    if first == second:
        root = known if whole else path.pop(0)
        return root, root
    split = 1 << (second - 1).bit_length() - 1
    if first <= split:
        old, new = both_roots(first, split, known, path, whole=whole)
        return old, merkle_node(new, path.pop(0))
    old, new = both_roots(first - split, second - split, known, path, whole=False)
    left = path.pop(0)
    return merkle_node(left, old), merkle_node(left, new)


# "Policy"

READ, WRITE, RELATE, TRANSFER, ADMINISTER, COMMAND = 1, 2, 4, 8, 16, 32
DEFAULT_RULES: Final = {"admin": 63, "operator": 47, "device": 3}


class Author(NamedTuple):
    identity: str
    member: str
    role: int

    @property
    def subjects(self) -> set[str]:
        """The subjects that mean this identity."""
        roles = ("admin", "operator", "device", "auditor", "delegate operator")[self.role - 1]
        groups = ("everyone", f"member:{self.member}")
        with_role = [f"{group}:{role}" for group in groups for role in roles.split()]
        return {*groups, *with_role, f"identity:{self.identity}"}


def holds_at(path: str, at: str) -> bool:
    return not path or f"{at}/".startswith(f"{path}/")


def matched(authors: Iterable[Author], parties: Iterable[str]) -> int:
    """How many authors can each sign for a party of their own."""
    signers: dict[str, Author] = {}

    def assign(author: Author, tried: set[str]) -> bool:
        for party in author.subjects.intersection(parties) - tried:
            tried.add(party)
            if party not in signers or assign(signers[party], tried):
                signers[party] = author
                return True
        return False

    return sum(assign(author, set()) for author in authors)


def policy_text(lines: dict[str, list[str]]) -> str:
    return "\n".join(f"{key}={' '.join(words)}" for key, words in sorted(lines.items()))


def sum_of(stored: Any, amount: Any) -> Any:
    need(type(stored) in (int, float))
    total = stored + amount
    if type(stored) is not type(amount):
        whole = stored if type(stored) is int else amount
        need(int(float(whole)) == whole)
    need(-(2**63) <= total < 2**63 if type(total) is int else isfinite(total))
    return total


def as_double_if_equal(value: Any) -> Any:
    return float(value) if type(value) is int and int(float(value)) == value else value


def section_of(change: Any) -> str:
    return "desired" if change.section == 2 else "reported"


class Ledger:
    """A chain: its state, and the header of its newest block."""

    def __init__(self, genesis: bytes) -> None:
        body, content, _ = read_file(genesis)
        if content["format"] == 3:
            body = bytes.fromhex("090d090d090d") + body.replace(b"3", b"2", 1)
        self.chain_id, self.height, self.time_us = domain("genesis", body), 0, content["time_us"]
        self.used: frozenset[bytes] = frozenset()
        self.work = 0  # of the newest block with transactions
        self.consumed_work = 0  # of the transactions that counted in the newest block
        self.state: State = {}
        members = {row["name"]: member_of(row) for row in content["members"]}
        consortium = {"name": content["name"], "epoch": 0, "set_number": 0, "leaving": {}}
        for part, table in (("limits", LIMITS), ("rules", RULES)):
            consortium[part] = {name: row[0] for name, row in table.items()} | content.get(part, {})
        store_consortium(self.state, consortium | {"members": members})
        for member, name, key in [
            (m, name, key) for m, entry in members.items() for name, key in entry["admins"].items()
        ]:
            self.state[f"identity/{member}/{name}"] = encode(identity_of(key, 1))
        voters = sorted(nodes_of({"members": members}))
        self.state["configuration"] = encode(configuration_of(1, 0, [voters, [], [], [], []]))
        if content["format"] > 1:
            before = 3 if content["format"] == 3 else 1
            leaf = {"activation_height": 0, "before": before, "version": 2}
            self.state["protocol"] = encode(leaf)
        self.header = self._header(0, self.chain_id, [], [])

    def execute(self, term: int, kind: int, payload: bytes) -> bytes:
        """Executes a log entry, of kind 1 or 2, and returns the header of its block."""
        before, transactions, receipts = self.state, list[bytes](), list[bytes]()
        self.height, self.consumed_work = self.height + 1, 0
        try:
            if kind == 1:
                need(len(payload) <= 3_145_728)
                body = parse(BlockBody, payload)
                need(len(body.transactions) <= 100_000)
                self.time_us = max(self.time_us, body.time_us)
                transactions = list(body.transactions)
                receipts = self._execute_transactions(transactions)
            else:
                self._configure(payload)
        except RefusedError:
            pass
        self._write_twin_roots(before)
        self.header = self._header(term, domain("header", self.header), transactions, receipts)
        return self.header

    def _header(
        self, term: int, parent: bytes, transactions: Sequence[bytes], receipts: Sequence[bytes]
    ) -> bytes:
        numbers = struct.pack(">BQQQ", 1, self.height, term, self.time_us)
        roots = merkle_root(transactions) + merkle_root(receipts) + state_root(self.state)
        return numbers + parent + roots + domain("consortium", self.state["consortium"])

    def _execute_transactions(self, transactions: Sequence[bytes]) -> list[bytes]:
        """Executes the transactions of a block and returns their receipts."""
        self.agreed: Map = get(self.state, "consortium")
        limits = self.agreed["limits"]
        receipts, size, all_work, full, new_set = [], 0, 0, False, False
        for index, raw in enumerate(transactions):
            try:
                signed, body, work = self.read(raw, limits)
            except RefusedError:
                signed, body, work = None, None, 0
            size += len(raw) if len(raw) <= limits["max_transaction_bytes"] else 0
            all_work += work
            full |= index >= limits["max_block_transactions"] or size > limits["max_block_bytes"]
            full |= all_work > limits["max_block_work"]
            outcome: list[Any] = [b"", "NOT_CONSUMED", []]
            if signed and not full and self._counts(signed, body, limits):
                before, transaction = self.state, self.begin(limits, signed.body, body, index)
                self.used |= {transaction.id}
                try:
                    outcome = [transaction.id, "COMMITTED", transaction.execute()]
                    self.state, new_set = transaction.state, new_set or transaction.new_set
                except RefusedError, RejectedError, struct.error:
                    outcome = [transaction.id, "REJECTED", []]
                self.consumed(before, raw, transaction, outcome)
                all_work += transaction.rule_work
                self.consumed_work += work + transaction.rule_work
            receipts.append(encode([1, *outcome]))
        self.work = all_work
        if new_set:
            consortium = load_consortium(self.state)
            store_consortium(self.state, consortium | {"set_number": consortium["set_number"] + 1})
        return receipts

    def consumed(self, before: State, raw: bytes, done: "Transaction", outcome: list[Any]) -> None:
        """What later versions do after a transaction that has used up its id."""

    def read(self, raw: bytes, limits: dict[str, int]) -> tuple[Any, Any, int]:
        return read_transaction(raw, limits)

    def begin(self, limits: dict[str, int], raw: bytes, body: Any, index: int) -> "Transaction":
        return Transaction(self, limits, raw, body, index)

    def _counts(self, signed: Any, body: Any, limits: dict[str, int]) -> bool:
        """Whether a transaction counts that is well-formed and has room."""
        try:
            need(body.chain_id == self.chain_id)
            need(domain("transaction", signed.body) not in self.used)
            need(0 <= body.expires_at_us - self.time_us <= limits["max_lifetime_us"])
            authors_of(self.state, body, self.time_us)
            for author, signature in zip(body.authors, signed.signatures, strict=True):
                verify_author(author.public_key, signed.body, signature)
            for operation in body.operations:
                check_key_proofs(operation)
        except RefusedError:
            return False
        return True

    def _write_twin_roots(self, before: State) -> None:
        changed = dict(self.state.items() ^ before.items())
        for twin_id in {key.split("/")[1] for key in changed if key.startswith(TWINS_OWN)}:
            record, root = get(self.state, f"twin/{twin_id}"), twin_root(self.state, twin_id)
            if root != record["property_root"]:
                record |= {"property_root": root, "property_height": self.height}
                self.state[f"twin/{twin_id}"] = encode(record)

    def _configure(self, payload: bytes) -> None:
        """Executes a configuration entry."""
        lists, record = read_configuration(payload)
        state, consortium = dict(self.state), load_consortium(self.state)
        if record:
            self._recover(state, payload, record)
        else:
            state["configuration"] = encode(payload)
            ordering = set().union(*lists[:4])
            leaving = consortium["leaving"].items()
            consortium["leaving"] = {key: node for key, node in leaving if key in ordering}
            before = certifiers(consortium)
            if not lists[1]:
                for node_id, (_, node) in nodes_of(consortium).items():
                    node["voter"] = node_id in lists[0]
            consortium["set_number"] += certifiers(consortium) != before
            store_consortium(state, consortium)
        self.state = state

    def _recover(self, state: State, payload: bytes, record: bytes) -> None:
        """Opens a new epoch."""
        old = load_consortium(state)
        fork, new = recovered(record, old, self.chain_id)
        parent = domain("header", self.header).hex()
        need((fork["height"], fork["header_hash"]) == (self.height - 1, parent))
        nodes = nodes_of(new)
        need(not any(f"dead-node/{node_id}" in state for node_id in nodes))
        need(
            not any(
                f"dead-key/{node[kind].hex()}" in state
                for _, node in nodes.values()
                for kind in KEYS
            )
        )
        (*others, removed), _ = read_configuration(get(state, "configuration"))
        removed += sorted(set().union(*others))
        lists = [sorted(nodes), [], [], [], removed[-256:]]
        need(payload == configuration_of(2, fork["height"], lists) + record)
        state["configuration"] = encode(configuration_of(1, fork["height"], lists))
        state[f"recovery/{new['epoch']:010}"] = encode(record)
        for node_id, (_, node) in nodes_of(old).items():
            for name in (f"node/{node_id}", *[f"key/{node[kind].hex()}" for kind in KEYS]):
                state[f"dead-{name}"] = encode(self.height)
        store_consortium(state, new)


def authors_of(state: State, body: Any, time_us: int) -> list[Author]:
    """The authors of a transaction; refuses when one of them may not sign."""
    authors = []
    for author in body.authors:
        need(author.suite == 1)
        authors.append(signing(state, author.identity, author.public_key, time_us))
    return authors


def signing(state: State, identity: str, public_key: bytes, time_us: int) -> Author:
    """Refuses an identity that may not sign with this key."""
    record, member = get(state, f"identity/{identity}"), identity.split("/", maxsplit=1)[0]
    need(record and record["public_key"] == public_key and not record["revoked"])
    need(record["suite"] == 1 and f"dead-member/{member}" not in state)
    need(record["valid_from_us"] <= time_us)
    need(record["valid_until_us"] == 0 or time_us < record["valid_until_us"])
    return Author(identity, member, record["role"])


Event = list[Any]
OWN_CHANGES: Final = ("admit_identity", "rotate_key", "update_node", "replace_node")


class Transaction:
    """Executes the operations of a transaction that counts, on a copy of the state."""

    def __init__(
        self, ledger: Ledger, limits: dict[str, int], raw: bytes, body: Any, index: int
    ) -> None:
        self.chain_id, self.height, self.time_us = ledger.chain_id, ledger.height, ledger.time_us
        self.state, self.limits, self.index = dict(ledger.state), limits, index
        self.agreed = ledger.agreed  # the consortium before the block
        self.id, self.body, self.operation = domain("transaction", raw), body, 0
        self.authors: list[Author] = []
        self.new_set, self.rule_work, self.most_work = False, 0, limits["max_block_work"] // 2
        self.history_id, self.salt = self.id, body.salt  # an effect has its own
        self.effect_bytes: dict[bytes, bytes] = {}

    def execute(self) -> list[Event]:
        """Executes all operations and returns their events; refuses when one is rejected."""
        events = []
        for index, operation in enumerate(self.body.operations):
            self.operation = index
            self.authors = authors_of(self.state, self.body, self.time_us)
            events.append(self.perform(operation))
        return events

    def perform(self, operation: Any) -> Event:
        """Executes one operation, which is signed or an effect."""
        kind, before = operation.WhichOneof("kind"), self.state["consortium"]
        event: Event = getattr(self, kind)(getattr(operation, kind))
        if self.state["consortium"] != before:
            old, new = load_consortium({"consortium": before}), load_consortium(self.state)
            self.new_set |= certifiers(old) != certifiers(new)
            for name, member in new["members"].items() if kind in OWN_CHANGES else ():
                if member != old["members"][name]:
                    self.count_own_change(name)
        return event

    def pay(self, work: int) -> None:
        self.rule_work += work
        if self.rule_work > self.most_work:
            self.rule_work = self.most_work
            raise RejectedError

    def pay_for_replacing(self, key: str) -> None:
        self.pay(len(self.state.get(key, b"")) // 2048 * 16)

    def put(self, key: str, value: Any) -> None:
        self.state[key] = encode(value)

    def speaks(self, member: str, *roles: int) -> bool:
        """Whether some author has one of these roles in a member."""
        return any(author.member == member and author.role in roles for author in self.authors)

    # "Operations on twins"

    def twin(self, m: Any, twin_id: str, *, retired: bool = False) -> Map:
        """A twin's record; refuses another version, and a retired twin unless it may be one."""
        record: Map = get(self.state, f"twin/{twin_id}")
        need(record and (retired or not record["retired"]))
        need(not m.HasField("expected_version") or m.expected_version == record["version"])
        return record

    def update(self, twin_id: str, record: Map, event: str) -> Event:
        version = record["version"] = record["version"] + 1
        time = Timestamp(self.time_us)
        update = [twin_id, version, self.history_id, self.operation, self.height, time]
        record["history"] = domain("history", record["history"] + encode(update))
        self.put(f"twin/{twin_id}", record)
        return [event, twin_id, version]

    def origin(self, m: Any, key: str) -> Map:
        """Origin and salt of a record in a twin's tree."""
        salt = self.salt + struct.pack(">I", self.operation) + key.encode()
        origin = {
            "transaction": self.id,
            "authors": [author.identity for author in self.authors],
            "observed_at": Timestamp(m.observed_at_us) if m.HasField("observed_at_us") else None,
            "block_time": Timestamp(self.time_us),
            "height": self.height,
            "index": self.index,
        }
        return {"origin": origin, "salt": domain("twin-salt", salt)[:16]}

    def chained_salt(self, key: str) -> bytes:
        """The salt of the next record at a key of the state tree."""
        content = self.salt + struct.pack(">I", self.operation) + key.encode()
        return domain("twin-salt", content + self.state.get(key, b""))[:16]

    def create_twin(self, m: Any) -> Event:
        owner = self.authors[0].member
        need(f"twin/{m.twin_id}" not in self.state and self.speaks(owner, *STAFF))
        need(m.model.startswith("dtmi:") or not self.agreed["rules"]["require_models"])
        self.begin_twin(m, owner)
        record = {
            "model": m.model,
            "owner": owner,
            "version": 0,
            "history": bytes(32),
            "retired": False,
            "successor": "",
            "properties": 0,
            "property_root": bytes(32),
            "property_height": 0,
        }
        self.change(m, record)
        return self.update(m.twin_id, record, "TWIN_CREATED")

    def begin_twin(self, m: Any, _owner: str) -> None:
        need(not m.model.startswith("dtmi:") or f"model/{m.model}" in self.state)

    def update_twin(self, m: Any) -> Event:
        record = self.twin(m, m.twin_id)
        for change in m.changes:
            self.need_right(WRITE, m.twin_id, record, f"{section_of(change)}/{change.path}")
        self.change(m, record)
        return self.update(m.twin_id, record, "TWIN_UPDATED")

    def change(self, m: Any, record: Map) -> None:
        before = record["properties"]
        maps = [each for each in m.changes if each.set.HasField("map_value")]
        need(not any(self.is_guarded_below(m.twin_id, f"{section_of(c)}/{c.path}") for c in maps))
        for change in m.changes:
            name = f"{section_of(change)}/{change.path}"
            key, how = f"property/{m.twin_id}/{name}", change.WhichOneof("change")
            old = get(self.state, key)
            self.pay_for_replacing(key)
            if how == "delete":
                need(old)
                del self.state[key]
                record["properties"] -= 1
                continue
            value = value_of(getattr(change, how))
            if old is None:
                private = self.contents_meeting(m.twin_id, name)
                need(not self.meets(key) and not any(each["readers"] for each in private))
                need(not private or self.may(self.authors[0], ADMINISTER, m.twin_id, record, name))
                record["properties"] += 1
            if how == "increment":
                value = sum_of(old["value"] if old else type(value)(), value)
            if table := table_of(self.state, record["model"]):
                value = fitted(table, property_type(table, section_of(change), change.path), value)
            elif old and (type(old["value"]), type(value)) == (float, int):
                value = as_double_if_equal(value)
            self.put(key, {"value": value} | self.origin(m, name))
        need(record["properties"] <= max(before, self.limits["max_properties"]))

    def is_guarded_below(self, twin_id: str, path: str) -> bool:
        rules, sign_offs = self.rules(twin_id), self.policy(twin_id)[1]
        guards = [*(each for each in rules if each.endswith(" REVOKE")), *sign_offs]
        return any(guard.startswith(f"{path}/") for guard in guards)

    def meets(self, key: str) -> bool:
        """Whether the state has a record at, above or below a key."""
        above = [key[:at] for at in range(len(key)) if key[at] == "/"]
        return any(each in self.state for each in (key, *above)) or bool(self.below(f"{key}/"))

    def contents_meeting(self, twin_id: str, path: str) -> list[Map]:
        key = f"content/{twin_id}/{path}/"
        keys = [k for k in self.state if key.startswith(f"{k}/") or k.startswith(key)]
        return [get(self.state, each) for each in keys]

    def relate(self, m: Any) -> Event:
        record, target = self.twin(m, m.source_id), get(self.state, f"twin/{m.target_id}")
        name = f"relationship/{m.name}/{m.target_id}"
        key = f"relationship/{m.source_id}/{m.name}/{m.target_id}"
        self.need_right(RELATE, m.source_id, record, name)
        need(target and not target["retired"] and key not in self.state)
        self.put(key, self.origin(m, name))
        ends = [(key.split("/"), key) for key in self.state if key.startswith("relationship/")]
        outgoing = [key for (_, source, _, _), key in ends if source == m.source_id]
        incoming = [decode(self.state[key]) for (*_, end), key in ends if end == m.target_id]
        makers = [record["origin"]["authors"][0].split("/")[0] for record in incoming]
        most = max(len(outgoing), makers.count(self.authors[0].member))
        need(most <= self.limits["max_relationships"])
        if table := table_of(self.state, record["model"]):
            self.need_allowed(table, m.source_id, m.name, m.target_id)
        return self.update(m.source_id, record, "RELATED")

    def below(self, prefix: str) -> list[str]:
        """The rests of the keys that begin with a prefix."""
        return sorted(key.removeprefix(prefix) for key in self.state if key.startswith(prefix))

    def need_allowed(self, table: Table, source_id: str, name: str, target_id: str) -> None:
        """Refuses unless a model allows a relationship that is in the state."""
        words = table.get(name.replace(".", "/"), [])
        need(words[1:2] == ["relationship"])
        count = len(self.below(f"relationship/{source_id}/{name}/"))
        need(words[2] == "0" or count <= int(words[2]))
        target = table_of(self.state, get(self.state, f"twin/{target_id}")["model"])
        need(words[3] == "-" or "<" + words[3].split(";")[0] in target)

    def migrate_twin(self, m: Any) -> Event:
        record, first = self.twin(m, m.twin_id), self.authors[0]
        self.need_right(ADMINISTER, m.twin_id, record, "")
        for change in m.changes:
            self.need_right(WRITE, m.twin_id, record, f"{section_of(change)}/{change.path}")
        rules, sign_offs = self.rules(m.twin_id), self.policy(m.twin_id)[1]
        for path in ("", *[key.split(" ")[0] for key in rules]):
            need(first.role in (1, 4) or self.may(first, READ, m.twin_id, record, path))
        for words in sign_offs.values():
            if int(words[0]) != TRANSFER:
                self.need_signers(words)
        table = table_of(self.state, m.model)
        need(table)
        need(all(key in table for key in table_of(self.state, record["model"]) if key[0] == "<"))
        record["model"] = m.model
        self.change(m, record)
        event = self.update(m.twin_id, record, "TWIN_MIGRATED")
        need(self.below(f"property/{m.twin_id}/") == list(m.properties))
        need(self.below(f"relationship/{m.twin_id}/") == list(m.relationships))
        stored = {name: get(self.state, f"property/{m.twin_id}/{name}") for name in m.properties}
        need(sum(len(encode(each["value"])) for each in stored.values()) <= m.value_bytes)
        for name, each in stored.items():
            value = fitted(table, property_type(table, *name.split("/", 1)), each["value"])
            self.put(f"property/{m.twin_id}/{name}", each | {"value": value})
        for name in m.relationships:
            self.need_allowed(table, m.twin_id, *name.split("/"))
        return event

    def unrelate(self, m: Any) -> Event:
        record = self.twin(m, m.source_id, retired=True)
        self.need_right(RELATE, m.source_id, record, f"relationship/{m.name}/{m.target_id}")
        need(self.state.pop(f"relationship/{m.source_id}/{m.name}/{m.target_id}", None))
        return self.update(m.source_id, record, "UNRELATED")

    def retire_twin(self, m: Any) -> Event:
        record = self.twin(m, m.twin_id)
        self.need_right(TRANSFER, m.twin_id, record, "")
        need(not m.successor_id or f"twin/{m.successor_id}" in self.state)
        record |= {"retired": True, "successor": m.successor_id}
        return self.update(m.twin_id, record, "TWIN_RETIRED")

    def transfer_twin(self, m: Any) -> Event:
        record = self.twin(m, m.twin_id)
        self.need_right(TRANSFER, m.twin_id, record, "")
        need(m.new_owner in load_consortium(self.state)["members"])
        need(m.new_owner != record["owner"] and self.speaks(m.new_owner, *STAFF))
        for key in self.requests(m.twin_id):
            self.pay_for_replacing(key)
            del self.state[key]
        self.state.pop(f"command-list/{m.twin_id}", None)
        return self.update(m.twin_id, record | {"owner": m.new_owner}, "TWIN_TRANSFERRED")

    # "Commands"

    def requests(self, twin_id: str) -> dict[str, Map]:
        """A twin's requests by key and in the order of their numbers, with when they close."""
        keys = [key for key in self.state if key.startswith(f"command/{twin_id}/")]
        rows = {k: get(self.state, k) for k in sorted(keys, key=lambda k: int(k.split("#")[1]))}
        for row in rows.values():
            row["closes"] = row["origin"]["block_time"] if row["answered"] else row["deadline_us"]
        return rows

    def put_request(self, m: Any, number: int, request: Map) -> None:
        name = f"{m.name}/#{number}"
        self.put(f"command/{m.twin_id}/{name}", request | self.origin(m, f"command/{name}"))
        lines = []
        for key, row in self.requests(m.twin_id).items():
            name, digits = key.split("/", 2)[2].split("/#")
            lines.append(f"{digits} {row['closes']:d} {row['answered']:d} {row['sender']} {name}")
        key = f"command-list/{m.twin_id}"
        self.put(key, {"requests": "\n".join(lines), "salt": self.chained_salt(key)})

    def suited(self, model: str, name: str, end: int, value: Any) -> Any:
        """Returns the stored form of a command's request (1) or response (2)."""
        if not (table := table_of(self.state, model)):
            return value
        words, segments = content_at(table, name)
        need(words[0] == "command" and not segments and (words[end] != "-" or value is None))
        return None if words[end] == "-" else fitted(table, words[end], value)

    def send_command(self, m: Any) -> Event:
        record, sender = get(self.state, f"twin/{m.twin_id}"), self.authors[0].identity
        need(record and not record["retired"] and 0 < m.deadline_us - self.time_us <= 86400 * 10**6)
        self.need_right(COMMAND, m.twin_id, record, f"command/{m.name}")
        device = get(self.state, f"identity/{m.device}")
        need(not m.device or (device and device["role"] == 3 and not device["revoked"]))
        rows = self.requests(m.twin_id)
        senders = [row["sender"] for row in rows.values() if self.time_us < row["closes"]]
        need(senders.count(sender) < 8)
        need(len(senders) < (32 if self.speaks(record["owner"], *STAFF) else 16))
        if len(rows) == 48:
            del self.state[min(rows, key=lambda key: rows[key]["closes"])]
        request = {"value": carried(m, "value"), "deadline_us": m.deadline_us, "device": m.device}
        request["value"] = self.suited(record["model"], m.name, 1, request["value"])
        request |= {"sender": sender, "model": record["model"]}
        request |= {"answered": False, "error": "", "result": None}
        self.put_request(m, record["version"] + 1, request)
        return self.update(m.twin_id, record, "COMMAND_SENT")

    def answer_command(self, m: Any) -> Event:
        record, path = get(self.state, f"twin/{m.twin_id}"), f"command/{m.name}"
        request = self.requests(m.twin_id).get(f"command/{m.twin_id}/{m.name}/#{m.number}", {})
        need(request and not record["retired"] and self.time_us < request.pop("closes"))
        devices = [a for a in self.authors if a.role == 3 and request["device"] in ("", a.identity)]
        need(any(self.may(device, WRITE, m.twin_id, record, path) for device in devices))
        self.need_right(WRITE, m.twin_id, record, path)
        answer = {"answered": True, "error": m.error, "result": carried(m, "result")}
        if not m.error:
            answer["result"] = self.suited(request["model"], m.name, 2, answer["result"])
        self.put_request(m, m.number, request | answer)
        return self.update(m.twin_id, record, "COMMAND_ANSWERED")

    def raise_event(self, m: Any) -> Event:
        record = get(self.state, f"twin/{m.twin_id}")
        need(record and not record["retired"])
        self.need_right(WRITE, m.twin_id, record, f"event/{m.name}")
        return self.update(m.twin_id, record, "EVENT_RAISED")

    # "Private properties and files"

    def put_content(self, m: Any) -> Event:
        record, first = self.twin(m, m.twin_id), self.authors[0]
        self.need_right(WRITE, m.twin_id, record, m.path)
        key, (top, rest) = f"content/{m.twin_id}/{m.path}", m.path.split("/", 1)
        if top != "file":
            need(not self.is_guarded_below(m.twin_id, m.path))
            if table := table_of(self.state, record["model"]):
                property_type(table, top, rest)
        if (content := get(self.state, key)) is None:
            is_owner = first.member == record["owner"] and first.role in STAFF
            need(len(self.below(f"content/{m.twin_id}/")) < (1024 if is_owner else 512))
            content = {"erased_through": 0, "erasure": None, "holders": [], "readers": []}
        need(m.erased_through == content["erased_through"] and first.subjects & set(m.readers))
        if not content["readers"]:
            need(not any(each["readers"] for each in self.contents_meeting(m.twin_id, m.path)))
            need(not self.meets(f"property/{m.twin_id}/{m.path}"))
            self.need_nameable(m.readers)
            content |= {"readers": list(m.readers), "provider": first.member}
        need(content["readers"] == list(m.readers))
        version, number = (
            f"content-version/{m.twin_id}/{m.path}/#{m.commitment.hex()}",
            record["version"] + 1,
        )
        need(version not in self.state)
        salt = self.chained_salt(version)
        self.put(version, {"author": first.identity, "number": number, "salt": salt})
        content |= {"commitment": m.commitment, "number": number} | self.origin(m, "")
        return self.write_content(m, record, content, "CONTENT_PUT")

    def share_content(self, m: Any) -> Event:
        record, content = self.controlled(m)
        old = set(content["readers"])
        new = old.symmetric_difference([*m.add, *m.remove])
        need(self.authors[0].subjects & old and old >= set(m.remove) and old.isdisjoint(m.add))
        self.need_nameable(m.add)
        staying = members_of(old) & members_of(new)
        need(len(new) <= 32 and any(f"dead-member/{name}" not in self.state for name in staying))
        return self.write_content(m, record, content | {"readers": sorted(new)}, "CONTENT_SHARED")

    def erase_content(self, m: Any) -> Event:
        record, content = self.controlled(m)
        content |= {"readers": [], "erased_through": record["version"] + 1}
        content["erasure"] = self.origin(m, "")["origin"]
        return self.write_content(m, record, content, "CONTENT_ERASED")

    def controlled(self, m: Any) -> tuple[Map, Map]:
        record = self.twin(m, m.twin_id, retired=True)
        content = get(self.state, f"content/{m.twin_id}/{m.path}")
        need(content and content["readers"])
        keepers = [a for a in self.authors if a.member == content["provider"] and a.role in STAFF]
        if not any(self.may(each, WRITE, m.twin_id, record, m.path) for each in keepers):
            self.need_right(ADMINISTER, m.twin_id, record, m.path)
        self.need_sign_offs(WRITE, m.twin_id, m.path)
        return record, content

    def need_nameable(self, readers: Sequence[str]) -> None:
        for name in members_of(readers):
            need(name in self.agreed["members"] and f"dead-member/{name}" not in self.state)
        for reader in readers:
            if reader.startswith("identity:"):
                identity = get(self.state, reader.replace(":", "/"))
                need(identity and not identity["revoked"])

    def write_content(self, m: Any, record: Map, content: Map, event: str) -> Event:
        members, key = members_of(content["readers"]), f"content/{m.twin_id}/{m.path}"
        rows = {name: [name, 0, 0] for name in members} | {r[0]: r for r in content["holders"]}
        for name, row in rows.items():
            if name in members:
                row[1] = row[1] or content["number"]
            elif row[1]:
                row[1:] = 0, record["version"] + 1
        while len(rows) > 64:
            del rows[min((asked, name) for name, since, asked in rows.values() if not since)[1]]
        self.put(key, content | {"holders": sorted(rows.values()), "salt": self.chained_salt(key)})
        return self.update(m.twin_id, record, event)

    # "Totals"

    def record(self, m: Any) -> Event:
        record = self.twin(m, m.twin_id)
        for batch in m.batches:
            name, key = f"telemetry/{batch.series}", f"telemetry/{m.twin_id}/{batch.series}"
            self.need_right(WRITE, m.twin_id, record, name)
            need(max(batch.times_us) <= self.time_us + 600_000_000)
            if (series := get(self.state, key)) is None:
                others = [each for each in self.state if each.startswith(f"telemetry/{m.twin_id}/")]
                need(len(others) < self.limits["max_properties"])
                series = {"count": 0, "earliest_us": 2**63, "latest_us": 0, "value": None}
            follows_double = type(series["value"]) is float
            values = [*batch.doubles, *batch.ints, *map(value_of, batch.values)]
            salts: dict[str, bytes] = {}
            for time, signed in zip(batch.times_us, values, strict=True):
                stored = as_double_if_equal(signed) if follows_double else signed
                if table := table_of(self.state, record["model"]):
                    words, segments = content_at(table, batch.series)
                    need(words[0] == "telemetry" and not segments)
                    stored = fitted(table, words[1], signed)
                series["count"] += 1
                series["earliest_us"] = min(series["earliest_us"], time)
                if time >= series["latest_us"]:
                    series |= {"latest_us": time, "value": stored}
                for form in ("%Y-%m", "%Y-%m-%d", "%Y-%m-%dT%H"):
                    period = strftime(form, gmtime(time // 1_000_000))
                    sample = struct.pack(">q", time) + encode(as_double_if_equal(signed))
                    totals = f"totals/{m.twin_id}/{batch.series}/{period}"
                    salt = salts.setdefault(totals, self.chained_salt(totals))
                    self.add_sample(m, totals, salt, stored, sample if "T" in form else b"")
            self.put(key, series | self.origin(m, name))
        return self.update(m.twin_id, record, "SAMPLES_RECORDED")

    def add_sample(self, m: Any, key: str, salt: bytes, stored: Any, sample: bytes) -> None:
        """Adds to the totals of one period; to its digest too if `sample` has any bytes."""
        version = get(self.state, f"twin/{m.twin_id}")["version"] + 1
        empty = [b"", 0, 0, None, None, 0.0, version, version, bytes(32)]
        totals = get(self.state, key) or empty
        _, samples, numbers, least, most, total, first, _, digest, *later = totals
        if type(stored) in (int, float):
            least = stored if not numbers or stored < least else least
            most = stored if not numbers or stored > most else most
            numbers, total = numbers + 1, total + float(stored)
        digest = domain("sample", digest + sample) if sample else b""
        figures = [samples + 1, numbers, least, most, total]
        self.put(key, [salt, *figures, first, version, digest, *later])

    # "Policy"

    def policy(self, twin_id: str) -> list[dict[str, list[str]]]:
        """Rules and sign-offs that count: the words after the `=` by the text before it."""
        leaf = get(self.state, f"policy/{twin_id}") or {"rules": "", "sign_offs": ""}
        policy = []
        for part in ("rules", "sign_offs"):
            lines = [line.split("=") for line in leaf[part].split("\n") if line]
            entries = {key: text.split(" ") for key, text in lines}
            policy.append({key: words for key, words in entries.items() if self.lasts(words[1])})
        return policy

    def rules(self, twin_id: str) -> dict[str, int]:
        """The permissions of the rules that decide, by `PATH SUBJECT EFFECT`."""
        return {key: int(words[0]) for key, words in self.policy(twin_id)[0].items()}

    def lasts(self, expiry: str) -> bool:
        return expiry == "never" or int(expiry) > self.time_us

    def may(self, author: Author, permission: int, twin_id: str, record: Map, at: str) -> bool:
        owner = record["owner"]
        lines = [(key.split(" "), bits) for key, bits in self.rules(twin_id).items()]
        lines += [(["", f"member:{owner}:{r}", "GRANT"], p) for r, p in DEFAULT_RULES.items()]
        decisive = [
            (len(path.split("/")) if path else 0, effect == "REVOKE")
            for (path, subject, effect), permissions in lines
            if permissions & permission and subject in author.subjects and holds_at(path, at)
        ]
        administers = permission == ADMINISTER and author[1:] == (owner, 1)
        return administers or not max(decisive, default=(0, True))[1]

    def need_right(self, permission: int, twin_id: str, record: Map, at: str) -> None:
        """Refuses unless some author may do this there, and the sign-offs are there."""
        need(any(self.may(author, permission, twin_id, record, at) for author in self.authors))
        self.need_sign_offs(permission, twin_id, at)

    def need_sign_offs(self, permission: int, twin_id: str, at: str) -> None:
        for path, words in self.policy(twin_id)[1].items():
            if int(words[0]) & permission and holds_at(path, at):
                self.need_signers(words)

    def need_signers(self, sign_off: list[str]) -> None:
        _, _, required, *parties = sign_off
        signers = [author for author in self.authors if "@" not in author.identity]  # no rule
        need(matched(signers, parties) >= int(required))

    def put_access_rule(self, m: Any) -> Event:
        return self.change_policy(m, m.rule, 0)

    def delete_access_rule(self, m: Any) -> Event:
        return self.change_policy(m, m, 0)

    def put_sign_off(self, m: Any) -> Event:
        return self.change_policy(m, m.sign_off, 1)

    def delete_sign_off(self, m: Any) -> Event:
        return self.change_policy(m, m, 1)

    def change_policy(self, m: Any, line: Any, part: int) -> Event:
        """Puts a line into one of a policy's two parts, or deletes the one that m itself names."""
        record = self.twin(m, m.twin_id, retired=True)
        self.need_right(ADMINISTER, m.twin_id, record, line.path)
        policy = rules, sign_offs = self.policy(m.twin_id)
        key = line.path if part else f"{line.path} {line.subject} {EFFECTS[line.effect]}"
        old = policy[part].pop(key, None)
        if part and old:
            self.need_signers(old)
        if line is m:
            need(old)
        else:
            expiry = str(line.expires_at_us) if line.HasField("expires_at_us") else "never"
            words = [str(sum(1 << number - 1 for number in line.permissions)), expiry]
            policy[part][key] = [*words, str(line.required), *line.parties] if part else words
        size = len(rules) + sum(len(words) - 3 for words in sign_offs.values())
        salt = self.chained_salt(f"policy/{m.twin_id}")
        self.state.pop(f"policy/{m.twin_id}", None)
        if size:
            leaf = {"rules": policy_text(rules), "salt": salt, "sign_offs": policy_text(sign_offs)}
            self.put(f"policy/{m.twin_id}", leaf)
            most = self.limits["max_policy_rules"]
            need(line is m or (size <= most and len(encode(leaf)) <= 192 * most))
        return self.update(m.twin_id, record, "POLICY_CHANGED")

    # "Operations of the consortium": identities

    def need_alive(self, keys: Iterable[bytes], *node_ids: str) -> None:
        """Refuses keys and nodes that are dead."""
        need(not any(f"dead-key/{key.hex()}" in self.state for key in keys))
        need(not any(f"dead-node/{node_id}" in self.state for node_id in node_ids))

    def bury(self, keys: Iterable[bytes], *names: str) -> None:
        for name in (*[f"key/{key.hex()}" for key in keys], *names):
            self.put(f"dead-{name}", self.height)

    def endorse(self, m: Any, name: str, new: bytes, old: bytes | None = None) -> None:
        """Refuses a key that no admin endorsed: a witness's that takes over, or an admin's."""
        consortium, made = load_consortium(self.state), m.endorsement
        signer = consortium["members"][name.split("/", maxsplit=1)[0]]["admins"].get(made.admin)
        need(m.HasField("endorsement") and signer)
        text = f"{origin_of(self.chain_id, consortium['epoch'])}\n{name}\n".encode()
        previous = old or signer
        message = b"twinledger/v1/sign-endorsement\0" + previous + new + text
        verify(signer, message, made.signature)
        content = {"name": name, "previous_key": previous, "public_key": new}
        content |= {"signature": made.signature, "signer_key": signer}
        self.put(f"endorsement/{(old or new).hex()}", content)

    def set_admin(self, identity: str, public_key: bytes | None) -> None:
        """Gives an admin its key in `consortium`, or takes it out."""
        consortium, (member, name) = load_consortium(self.state), identity.split("/")
        need(member in consortium["members"])
        admins = consortium["members"][member]["admins"]
        admins.pop(name, None)
        if public_key:
            admins[name] = public_key
        need(1 <= len(admins) <= 20)
        need_distinct(consortium)
        store_consortium(self.state, consortium)

    def register_model(self, m: Any) -> Event:
        model, member = m.model, self.authors[0].member
        need(own_lines(model))
        need(self.speaks(member, *STAFF) and f"model/{model.id}" not in self.state)
        parts = model.id.split(";")[0].split(":")
        grants = self.agreed.get("namespaces", {})
        granted = [grants.get(":".join(parts[:end])) for end in range(len(parts), 1, -1)]
        need(member == next(filter(None, granted), parts[1]))
        origin = self.origin(Relate(), "")["origin"]  # of a message without a time
        self.put(f"model/{model.id}", {"definition": definition_of(model), "origin": origin})
        self.put(f"compiled/{model.id}", compiled(self.state, model))
        return ["MODEL_REGISTERED", model.id, 0]

    def admit_identity(self, m: Any) -> Event:
        member = m.identity.split("/")[0]
        need(self.speaks(member, 1) and f"identity/{m.identity}" not in self.state)
        need(member in load_consortium(self.state)["members"])
        if m.role == 1:
            self.need_alive([m.public_key])
            self.endorse(m, m.identity, m.public_key)
            self.set_admin(m.identity, m.public_key)
        record = identity_of(m.public_key, m.role, m.valid_from_us, m.valid_until_us)
        self.put(f"identity/{m.identity}", record)
        return ["IDENTITY_ADMITTED", m.identity, 0]

    def revoke_identity(self, m: Any) -> Event:
        record = get(self.state, f"identity/{m.identity}")
        need(self.speaks(m.identity.split("/")[0], 1) and record and not record["revoked"])
        if record["role"] == 1:
            self.set_admin(m.identity, None)
            self.bury([record["public_key"]])
        self.put(f"identity/{m.identity}", record | {"revoked": True})
        return ["IDENTITY_REVOKED", m.identity, 0]

    def rotate_key(self, m: Any) -> Event:
        record = get(self.state, f"identity/{m.identity}")
        itself = any(author.identity == m.identity for author in self.authors)
        need(itself or self.speaks(m.identity.split("/")[0], 1))
        need(record and not record["revoked"] and record["public_key"] != m.public_key)
        if record["role"] == 1:
            self.need_alive([m.public_key])
            self.endorse(m, m.identity, m.public_key)
            self.set_admin(m.identity, m.public_key)
            self.bury([record["public_key"]])
        self.put(f"identity/{m.identity}", record | {"public_key": m.public_key})
        return ["KEY_ROTATED", m.identity, 0]

    def count_own_change(self, member: str) -> None:
        """Refuses the 51st on one day."""
        day = self.time_us // 86_400_000_000
        last = get(self.state, f"own-changes/{member}") or {"count": 0, "day": day}
        count = last["count"] + 1 if last["day"] == day else 1
        need(count <= 50)
        self.put(f"own-changes/{member}", {"count": count, "day": day})

    # Nodes

    def leave(self, consortium: Map, member: str, node_id: str, node: Map) -> None:
        """Has a node be dead, and leaving while it orders."""
        self.bury([node[kind] for kind in KEYS], f"node/{node_id}")
        lists, _ = read_configuration(get(self.state, "configuration"))
        if any(node_id in ids for ids in lists[:4]):
            consortium["leaving"][node_id] = {"member": member, "node": node}

    def take_over(self, m: Any, name: str, old: Map, new: Map) -> None:
        """Has another witness key speak for the member, if the old one did."""
        if new["witness_key"] != old["witness_key"]:
            new["disqualified"] = False
            if has_seat(old):
                self.endorse(m, name, new["witness_key"], old["witness_key"])
                new["previous"] = {key: old[key] for key in ("disqualified", "witness_key")}

    def update_node(self, m: Any) -> Event:
        consortium = load_consortium(self.state)
        member, old = nodes_of(consortium).get(m.node_id, ("", {}))
        need(self.speaks(member, 1))
        new = old | {name: getattr(m, name) for name in (*ADDRESSES, *KEYS) if m.HasField(name)}
        certificates = {row["der"]: row["valid_until_us"] for row in old["certificates"]}
        if m.HasField("add_certificate"):
            certificates[m.add_certificate.der] = m.add_certificate.valid_until_us
        if m.HasField("remove_certificate"):
            hashes = {sha256(der).digest(): der for der in certificates}
            need(m.remove_certificate in hashes)
            del certificates[hashes[m.remove_certificate]]
        need(1 <= len(certificates) <= 2 and all(1 <= len(der) <= 2048 for der in certificates))
        rows = [{"der": der, "valid_until_us": until} for der, until in certificates.items()]
        new["certificates"] = rows
        need(new != old)
        self.take_over(m, f"{member}/{m.node_id}", old, new)
        before, after = ({node[kind] for kind in KEYS} for node in (old, new))
        self.need_alive(after - before)
        self.bury(before - after)
        consortium["members"][member]["nodes"][m.node_id] = new
        need_distinct(consortium)
        store_consortium(self.state, consortium)
        return ["NODE_UPDATED", m.node_id, 0]

    def replace_node(self, m: Any) -> Event:
        consortium = load_consortium(self.state)
        name, joining, node_id, new = read_join_file(m.join_file)
        need(self.speaks(name, 1) and name in consortium["members"])
        member = consortium["members"][name]
        need(joining["admins"].items() <= member["admins"].items())
        self.need_alive([new[kind] for kind in KEYS], node_id)
        new["voter"] = False
        if m.node_id:
            need(m.node_id in member["nodes"] and node_id != m.node_id)
            old = member["nodes"][m.node_id]
            self.take_over(m, f"{name}/{node_id}", old, new)
            self.leave(consortium, name, m.node_id, old)
        else:
            need(not member["nodes"])
        member["nodes"] = {node_id: new}
        need_distinct(consortium)
        store_consortium(self.state, consortium)
        return ["NODE_REPLACED", node_id, 0]

    def submit_evidence(self, m: Any) -> Event:
        evidence, consortium = decode(m.evidence), load_consortium(self.state)
        need(any(author.role in STAFF for author in self.authors))
        check_evidence(evidence)
        need(evidence["origin"] == origin_of(self.chain_id, consortium["epoch"]))
        key = evidence["key"]
        for node_id, (member, node) in nodes_of(consortium).items():
            if has_seat(node) and node["witness_key"] == key:
                need(evidence["witness"] == f"{member}/{node_id}" and not node["disqualified"])
                previous = node.get("previous", {"disqualified": True})
                keys = {key} if previous["disqualified"] else {key, previous["witness_key"]}
                need({evidence["larger_key"], evidence["smaller_key"]} <= keys)
                node["disqualified"] = True
                break
        else:
            raise RefusedError
        need(len(witnesses(consortium)) >= quorum(consortium))
        store_consortium(self.state, consortium)
        record = {"evidence": m.evidence, "height": self.height}
        self.put(f"evidence/{key.hex()}", record | {"submitter": self.authors[0].identity})
        return ["WITNESS_DISQUALIFIED", evidence["witness"], 0]

    # "Proposals"

    def voter(self, consortium: Map, roles: Sequence[int] = (1,)) -> Author:
        voters = [a for a in self.authors if a.role in roles and a.member in consortium["members"]]
        need(voters)
        return voters[0]

    def ground(self, consortium: Map) -> bytes:
        first = encode({"version": 1, "activation_height": 0, "before": 1})
        ground = {name: consortium[name] for name in ("epoch", "limits", "rules")}
        ground["namespaces"] = consortium.get("namespaces", {})
        ground["members"] = sorted(consortium["members"])
        return domain("ground", encode(ground | {"protocol": self.state.get("protocol", first)}))

    def propose(self, m: Any) -> Event:
        consortium = load_consortium(self.state)
        voter, kind = self.voter(consortium), m.WhichOneof("change")
        need(m.ground == self.ground(consortium))
        self.count_own_change(voter.member)
        number = (get(self.state, "proposals") or 0) + 1
        change = {"kind": kind}
        for field in getattr(m, kind).DESCRIPTOR.fields:
            value = getattr(getattr(m, kind), field.name)
            rows = kind == "change_rules"
            change[field.name] = {row.name: row.value for row in value} if rows else value
        if kind == "grant_namespaces":
            change["namespaces"] = [*change["namespaces"]]
        before = dict(self.state)
        self.take_effect(change, passing=False)
        self.state = before
        self.put("proposals", number)
        lifetime = consortium["rules"]["proposal_lifetime_us"]
        proposal = {
            "change": change,
            "ground": m.ground,
            "proposer": voter.identity,
            "height": self.height,
            "expires_at": Timestamp(self.time_us + lifetime),
            "votes": {voter.member: True},
            "status": "open",
            "decided_height": 0,
        }
        passed = self.decide(number, self.completed(m, proposal)) == "passed"
        return ["PROPOSAL_PASSED" if passed else "PROPOSED", str(number), 0]

    def completed(self, _m: Any, proposal: Map) -> Map:
        """A new proposal with the entries that later versions add."""
        return proposal

    def is_current(self, proposal: Map, consortium: Map) -> bool:
        return bool(proposal["ground"] == self.ground(consortium))

    def vote(self, m: Any) -> Event:
        consortium, proposal = load_consortium(self.state), self.open_proposal(m)
        voter = self.voter(consortium, (1, 5))
        need(proposal["expires_at"] >= self.time_us and voter.member not in proposal["votes"])
        need(m.plan == domain("plan", encode([proposal["ground"], proposal["change"]])))
        need(self.is_current(proposal, consortium))
        proposal["votes"][voter.member] = m.approve
        status = self.decide(m.proposal, proposal)
        return ["VOTED" if status == "open" else f"PROPOSAL_{status.upper()}", str(m.proposal), 0]

    def withdraw(self, m: Any) -> Event:
        voter, proposal = self.voter(load_consortium(self.state)), self.open_proposal(m)
        need(proposal["proposer"].split("/")[0] == voter.member)
        closed = {"status": "withdrawn", "decided_height": self.height}
        self.put(f"proposal/{m.proposal:010}", proposal | closed)
        return ["PROPOSAL_WITHDRAWN", str(m.proposal), 0]

    def open_proposal(self, m: Any) -> Map:
        proposal: Map = get(self.state, f"proposal/{m.proposal:010}")
        need(proposal and proposal["status"] == "open")
        return proposal

    def decide(self, number: int, proposal: Map) -> str:
        """Counts the votes, writes the proposal, and returns its status."""
        consortium, votes = load_consortium(self.state), [*proposal["votes"].values()]
        kind = proposal["change"]["kind"].replace("grant_namespaces", "change_rules")
        kind = kind.replace("release_sign_offs", "remove_member")
        percent = consortium["rules"][f"{kind}_percent"]
        n = len(consortium["members"])
        if votes.count(True) * 100 > percent * n:
            self.take_effect(proposal["change"], passing=True)
            proposal |= {"status": "passed", "decided_height": self.height}
        elif (n - votes.count(False)) * 100 <= percent * n:
            proposal |= {"status": "rejected", "decided_height": self.height}
        self.put(f"proposal/{number:010}", proposal)
        return str(proposal["status"])

    def take_effect(self, change: Map, *, passing: bool) -> None:
        """Makes a change that is possible; some of it only matters when it passes."""
        if change["kind"] == "change_protocol":
            self.change_protocol(change)
            return
        consortium = load_consortium(self.state)
        demanded = quorum(consortium)
        if change["kind"] == "admit_member":
            self.admit_member(change, consortium)
        elif change["kind"] == "remove_member":
            leaving = consortium["leaving"].values()
            need(not passing or all(row["member"] in consortium["members"] for row in leaving))
            self.remove_member(change, consortium)
            need(len(witnesses(consortium)) >= demanded)
        elif change["kind"] == "grant_namespaces":
            grant_namespaces(change, consortium)
        else:
            change_rules(change, consortium)
        need(len(witnesses(consortium)) >= max(1, quorum(consortium)))
        store_consortium(self.state, consortium)

    def admit_member(self, change: Map, consortium: Map) -> None:
        name, member, node_id, node = read_join_file(change["join_file"])
        need(name not in consortium["members"] and f"dead-member/{name}" not in self.state)
        self.need_alive([*member["admins"].values(), *[node[kind] for kind in KEYS]], node_id)
        node["voter"] = False
        consortium["members"][name] = member
        need(len(consortium["members"]) <= 99)
        need_distinct(consortium)
        for admin, key in member["admins"].items():
            self.put(f"identity/{name}/{admin}", identity_of(key, 1))

    def remove_member(self, change: Map, consortium: Map) -> None:
        name = change["member"]
        need(name in consortium["members"])
        member = consortium["members"].pop(name)
        self.bury(member["admins"].values())
        signers = [each for n in member["nodes"].values() for each in (n, n.get("previous"))]
        keys = [each["witness_key"] for each in signers if each and not each["disqualified"]]
        self.put(f"dead-member/{name}", {"height": self.height, "witness_keys": keys})
        for node_id, node in member["nodes"].items():
            self.leave(consortium, name, node_id, node)

    def change_protocol(self, change: Map) -> None:
        agreed = get(self.state, "protocol") or {"version": 1, "activation_height": 0}
        agreed = agreed | {"version": max(agreed["version"], agreed.get("before", 1))}
        need(change["version"] > agreed["version"])
        need(change["activation_height"] > self.height >= agreed["activation_height"])
        new = {name: change[name] for name in ("version", "activation_height")}
        self.put("protocol", new | {"before": agreed["version"]})


def grant_namespaces(change: Map, consortium: Map) -> None:
    before, member = consortium.pop("namespaces", {}), change["member"]
    if member:
        need(member in consortium["members"])
        after = before | dict.fromkeys(change["namespaces"], member)
    else:
        need(set(change["namespaces"]) <= set(before))
        after = {name: before[name] for name in before if name not in change["namespaces"]}
    need(after != before and len(after) <= 128)
    if after:
        consortium["namespaces"] = after


def change_rules(change: Map, consortium: Map) -> None:
    before = consortium["rules"], consortium["limits"]
    for part, table in (("rules", RULES), ("limits", LIMITS)):
        for name, number in change[part].items():
            need(name in table and table[name][1] <= number <= table[name][2])
        consortium[part] = consortium[part] | change[part]
    limits = consortium["limits"]
    need(limits["max_transaction_bytes"] <= limits["max_block_bytes"])
    need((consortium["rules"], limits) != before)


EFFECTS: Final = ("", "GRANT", "REVOKE")
