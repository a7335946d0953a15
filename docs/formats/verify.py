# A single plain file for readers of the specification: no types, and its numbers written out.
# ruff: noqa: ANN001, ANN201, B905, C408, D103, INP001, N818, PLR2004, PLW2901, PTH123, RUF007, T201
"""Verifies a twinledger proof bundle, trace or approval, with the standard library and PyNaCl.

    python verify.py FILE CHAIN_ID             for a bundle anchored at genesis
    python verify.py FILE --trusted-head FILE  for one anchored at a head that was verified before

Add --file FILE to check an attached file against the bundle that describes it.

Take CHAIN_ID from the members, never from the bundle: anybody can make up a chain that fits.

It is written from the README.md beside it and shares no code with twinledger. It prints PROVEN and
the subject of the claim, or the name of the error, and exits 0 or 1. `twinledger verify` prints
everything that is proven. A private series (segments.md) with gaps is PROVEN IN PART, and exits 3.
Evidence for an alarm (excursions.md) is NOT CHECKED, and exits 2.
"""

import base64
import binascii
import json
import re
import struct
import sys
from calendar import monthrange
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from types import SimpleNamespace

from nacl.bindings import crypto_sign_open
from nacl.exceptions import BadSignatureError

MAX_BYTES, MAX_NOTE, MAX_LINES, MAX_DEPTH = 16 << 20, 1 << 20, 128, 16
FIRST_LINE, TRACE_LINE = b"twinledger-proof/v1\n", b"twinledger-trace/v1\n"
APPROVAL_LINE = b"twinledger-approval/v1\n"


class Refused(Exception):
    """A failed check, named by its error code in docs/errors.md."""


def need(condition, name):
    if not condition:
        raise Refused(name)


@contextmanager
def reading(name):
    """Refuses content of the wrong shape. A correct hash or signature says nothing about shape."""
    try:
        yield
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError, Refused):
        raise Refused(name) from None


def domain(name, content):
    return sha256(f"twinledger/v1/{name}\0".encode() + content).digest()


# Canonical values. A timestamp is ("timestamp", microseconds), to distinguish it from an int.


def read_value(raw, offset=0, depth=0):
    need(offset < len(raw), "PROOF_MALFORMED")
    kind, offset = raw[offset], offset + 1
    if kind <= 2:
        return (None, False, True)[kind], offset
    if kind in (3, 4, 7):
        need(offset + 8 <= len(raw), "PROOF_MALFORMED")
        (number,) = struct.unpack_from(">d" if kind == 4 else ">q", raw, offset)
        need(kind != 4 or abs(number) < float("inf"), "PROOF_MALFORMED")
        return ("timestamp", number) if kind == 7 else number, offset + 8
    need(kind in (5, 6, 8, 9), "PROOF_MALFORMED")
    count, offset = read_size(raw, offset)
    if kind in (5, 6):
        need(offset + count <= len(raw), "PROOF_MALFORMED")
        content = raw[offset : offset + count]
        return text(content) if kind == 5 else content, offset + count
    need(depth < MAX_DEPTH, "PROOF_MALFORMED")
    items, previous = [], None
    for _ in range(count):
        if kind == 9:
            size, offset = read_size(raw, offset)
            key, offset = raw[offset : offset + size], offset + size
            need(offset <= len(raw) and (previous is None or key > previous), "PROOF_MALFORMED")
            previous = key
        item, offset = read_value(raw, offset, depth + 1)
        items.append((text(key), item) if kind == 9 else item)
    return dict(items) if kind == 9 else items, offset


def read_size(raw, offset):
    need(offset + 4 <= len(raw), "PROOF_MALFORMED")
    return struct.unpack_from(">I", raw, offset)[0], offset + 4


def text(raw):
    try:
        return raw.decode()
    except UnicodeDecodeError:
        raise Refused("PROOF_MALFORMED") from None


def encoded(value):
    """Encodes a value whose maps have ascending keys."""
    if value is None or isinstance(value, bool):
        return bytes([0 if value is None else 1 + value])
    if isinstance(value, dict):
        entries = (encoded(key)[1:] + encoded(item) for key, item in value.items())
        return b"\x09" + struct.pack(">I", len(value)) + b"".join(entries)
    if isinstance(value, list):
        return b"\x08" + struct.pack(">I", len(value)) + b"".join(map(encoded, value))
    if isinstance(value, tuple):
        return b"\x07" + struct.pack(">q", value[1])
    if isinstance(value, int | float):
        return struct.pack(">Bq", 3, value) if type(value) is int else struct.pack(">Bd", 4, value)
    content = value.encode() if isinstance(value, str) else value
    return (
        (b"\x05" if isinstance(value, str) else b"\x06") + struct.pack(">I", len(content)) + content
    )


# The form of a bundle: {...} is a map, [form] a list, and (form, None) a value that may be null.

BLOCK = {"header": bytes, "path": bytes}
TWIN = {"block": BLOCK, "record": bytes, "proof": bytes}
LEAF = {"key": bytes, "salt": bytes, "record": bytes}
UPDATE = {"transaction": bytes, "operation": int, "height": int, "time": "timestamp"}
OUTCOME = {
    "transaction": bytes,
    "transaction_path": bytes,
    "receipt": bytes,
    "receipt_path": bytes,
    "sides": int,
}
SIGNED = {"body": bytes, "signatures": [bytes]}
VALUE = {"key": bytes, "value": (bytes, None), "proof": bytes}
PART = {"id": str, "record": bytes, "proof": bytes, "leaves": [{"leaf": LEAF, "proof": bytes}]}
RECEIPT = {
    "receipt": bytes,
    "path": bytes,
    "sides": int,
    "transaction": (SIGNED, None),
    "effects": [bytes],
}
SERIES_STATE = {"block": BLOCK, "twin": PART, "number": int, "values": [VALUE]}
SEGMENT = {"details": bytes, "excerpt": [bytes], "refused": [{"key": int, "code": str}]}
DAY = {"lacks": str, "seal": int, "links": bytes, "excerpt": [bytes], "segments": [SEGMENT]}
SERIES = {
    "state": SERIES_STATE,
    "from_us": int,
    "to_us": int,
    "detail": str,
    "days": [DAY],
    "withheld": [int],
}
LEFT_OUT_IF_EMPTY = ("effects", "opening", "private", "withheld", "excerpt", "segments", "refused")
CLAIMS = {
    "head": {"block": BLOCK, "consortium": bytes},
    "twin": {"id": str, "twin": TWIN, "leaves": [LEAF]},
    "property": {
        "id": str,
        "twin": TWIN,
        "key": bytes,
        "leaf": (LEAF, None),
        "proof": bytes,
        "opening": [bytes],
    },
    "absent": {"id": str, "block": BLOCK, "proof": bytes},
    "history": {
        "id": str,
        "twin": TWIN,
        "leaves": [LEAF],
        "updates": [UPDATE],
        "transactions": [SIGNED],
        "effects": [bytes],
    },
    "silence": {"id": str, "first": TWIN, "last": TWIN},
    "transaction": {"block": BLOCK, **OUTCOME},
    "block": {"block": BLOCK, "transactions": [bytes], "receipts": [bytes]},
    "state": {"block": BLOCK, "values": [VALUE]},
    "parts": {"block": BLOCK, "twins": [PART]},
    "transactions": {
        "blocks": [{"block": BLOCK, "transactions": [{**OUTCOME, "effects": [bytes]}]}]
    },
    "case": {
        "id": str,
        "states": [{"block": BLOCK, "twins": [PART], "values": [VALUE]}],
        "blocks": [{"block": BLOCK, "receipts": [RECEIPT]}],
        "private": [SERIES],
    },
    "series": SERIES,
    "false_seal": {"state": SERIES_STATE, "day": int, "key": int, "proof": DAY},
}
CHANGE = {
    "header": bytes,
    "path": bytes,
    "consortium": bytes,
    "certificate": bytes,
    "consistency": bytes,
}
RECOVERY = {"recovery": bytes, "consistency": bytes}
HEAD = {"certificate": bytes, "consistency": bytes}


def check_form(value, form):
    if isinstance(form, dict):
        need(type(value) is dict, "PROOF_MALFORMED")
        optional = ("refused",) if form is SEGMENT else LEFT_OUT_IF_EMPTY
        keys = form.keys() - {key for key in optional if not value.get(key)}
        need(value.keys() == keys, "PROOF_MALFORMED")
        for key in keys:
            check_form(value[key], form[key])
    elif isinstance(form, list):
        need(type(value) is list, "PROOF_MALFORMED")
        for item in value:
            check_form(item, form[0])
    elif isinstance(form, tuple):
        if value is not None:
            check_form(value, form[0])
    elif form == "timestamp":
        need(type(value) is tuple, "PROOF_MALFORMED")
    else:
        need(type(value) is form, "PROOF_MALFORMED")


def read_bundle(raw):
    need(len(raw) <= MAX_BYTES and raw.startswith(FIRST_LINE), "PROOF_MALFORMED")
    content = raw[len(FIRST_LINE) :]
    bundle, end = read_value(content)
    need(end == len(content), "PROOF_SURPLUS")
    need(
        type(bundle) is dict and bundle.keys() == {"anchor", "changes", "head", "claim"},
        "PROOF_MALFORMED",
    )
    anchor, claim = bundle["anchor"], bundle["claim"]
    need(type(anchor) is dict and type(claim) is dict, "PROOF_MALFORMED")
    check_form(anchor, {"genesis": bytes} if "genesis" in anchor else {"size": int, "root": bytes})
    need(type(bundle["changes"]) is list, "PROOF_MALFORMED")
    for change in bundle["changes"]:
        need(type(change) is dict, "PROOF_MALFORMED")
        check_form(change, RECOVERY if "recovery" in change else CHANGE)
    check_form(bundle["head"], HEAD)
    kind = claim.get("kind")
    need(type(kind) is str and kind in CLAIMS, "PROOF_MALFORMED")
    check_form(claim, {"kind": str, **CLAIMS[kind]})
    return bundle


# RFC 9162: inclusion and consistency in the history tree.


def leaf_hash(leaf):
    return sha256(b"\x00" + leaf).digest()


def node_hash(left, right):
    return sha256(b"\x01" + left + right).digest()


def hashes(raw, name):
    need(len(raw) % 32 == 0 and len(raw) <= 64 * 32, name)
    return [raw[offset : offset + 32] for offset in range(0, len(raw), 32)]


def climb(node, last, path, start, name):
    """Follows an RFC 9162 path; returns the root of only its left hashes, and that of all."""
    old = new = start
    for sibling in path:
        need(last > 0, name)
        if node & 1 or node == last:
            old, new = node_hash(sibling, old), node_hash(sibling, new)
            while node and not node & 1:
                node, last = node >> 1, last >> 1
        else:
            new = node_hash(new, sibling)
        node, last = node >> 1, last >> 1
    need(last == 0, name)
    return old, new


def check_inclusion(head, block):
    """Checks that the head's tree includes a block's header, and returns the header's fields."""
    name = "PROOF_INCLUSION"
    need(len(block["header"]) == 185 and block["header"][0] == 1, name)
    header = struct.unpack(">BQQQ32s32s32s32s32s", block["header"])
    need(header[1] < head["size"], name)
    path = hashes(block["path"], name)
    _, root = climb(header[1], head["size"] - 1, path, leaf_hash(block["header"]), name)
    need(root == head["root"], name)
    return dict(
        height=header[1],
        transactions=header[5],
        receipts=header[6],
        state=header[7],
        consortium=header[8],
    )


def check_consistency(previous, head, raw):
    name = "PROOF_CONSISTENCY"
    path = hashes(raw, name)
    if previous is None:
        return need(not path, name)
    first, second = previous["size"], head["size"]
    need(0 < first <= second <= 1 << 64, name)  # from size 0 the loop below would never end
    if first == second:
        return need(not path and previous["root"] == head["root"], name)
    if first & (first - 1) == 0:
        path = [previous["root"], *path]
    need(path, name)
    node, last = first - 1, second - 1
    while node & 1:
        node, last = node >> 1, last >> 1
    need((previous["root"], head["root"]) == climb(node, last, path[1:], path[0], name), name)
    return None


# Certificates: c2sp.org/signed-note, tlog-checkpoint, tlog-cosignature.


def unbase64(content):
    try:
        raw = base64.b64decode(content, validate=True)
    except (binascii.Error, ValueError):
        raise Refused("CERTIFICATE_INVALID") from None
    need(base64.b64encode(raw).decode() == content, "CERTIFICATE_INVALID")
    return raw


def read_note(raw):
    """Returns a note's signed text, the head that it describes, and its signature lines."""
    name = "CERTIFICATE_INVALID"
    need(len(raw) <= MAX_NOTE, name)
    try:
        note = raw.decode()
    except UnicodeDecodeError:
        raise Refused(name) from None
    need(not re.search(r"[\x00-\x09\x0b-\x1f]", note), name)
    signed, separator, tail = note.rpartition("\n\n")
    need(separator and tail.endswith("\n"), name)
    checkpoint = re.fullmatch(r"([!-*,-~]{1,255})\n([1-9][0-9]{0,18})\n([ -~]*)", signed)
    need(checkpoint, name)
    head = {"origin": checkpoint[1], "size": int(checkpoint[2]), "root": unbase64(checkpoint[3])}
    need(head["size"] < 1 << 63 and len(head["root"]) == 32, name)
    lines = []
    for row in tail[:-1].split("\n"):
        line = re.fullmatch("\u2014 ([!-*,-~]{1,255}) ([ -~]*)", row)
        need(line, name)
        content = unbase64(line[2])
        need(4 < len(content) <= 8192, name)
        lines.append((line[1], content))
    need(len(lines) <= MAX_LINES, name)
    return (signed + "\n").encode(), head, lines


def verifies(key, message, signature):
    try:
        crypto_sign_open(signature + message, key)
    except BadSignatureError:
        return False
    return True


def check_certificate(raw, signers, origin):
    name = "CERTIFICATE_INVALID"
    signed, head, lines = read_note(raw)
    need(head["origin"] == origin, name)
    names, keys = [line[0] for line in lines], set()
    need(all(one < other for one, other in zip(names, names[1:])), name)
    for witness, content in lines:
        need(len(content) >= 4 + 8 + 64, name)
        if len(content) > 4 + 8 + 64:
            key = endorsed_key(witness, content[76:], signers, origin)
            kind = b"\xfftwinledger/v1/endorsed-cosignature\0"
        else:
            need(witness in signers["witnesses"], name)
            key, kind = signers["witnesses"][witness], b"\x04"
        need(content[:4] == sha256(witness.encode() + b"\n" + kind + key).digest()[:4], name)
        (seconds,) = struct.unpack(">Q", content[4:12])
        message = b"cosignature/v1\ntime %d\n" % seconds + signed
        need(seconds < 1 << 63 and verifies(key, message, content[12:76]), name)
        keys.add(key)
    members = {witness.partition("/")[0] for witness in names}
    need(len(members) == len(keys) == len(lines), name)
    need(len(lines) >= signers["quorum"], "QUORUM_MISSING")
    return head


def endorsed_key(witness, raw, signers, origin):
    """Returns the witness key to which endorsements lead from the member's keys in the set."""
    name, member = "CERTIFICATE_INVALID", witness.partition("/")[0]
    need(member in signers["seats"], name)
    key, admins = signers["seats"][member]
    try:
        steps, end = read_value(raw)
    except Refused:
        raise Refused(name) from None
    need(end == len(raw) and isinstance(steps, list) and 1 <= len(steps) <= 24, name)
    admin_keys = set(admins.values())
    for step in steps:
        need(isinstance(step, list) and [*map(type, step)] == [str] + [bytes] * 4, name)
        named, previous, following, signature, signer = step
        need(named.isascii() and len(following) == 32 and len(signature) == 64, name)
        need(signer in admin_keys and previous in (key, signer), name)
        message = b"twinledger/v1/sign-endorsement\0" + previous + following
        message += f"{origin}\n{named}\n".encode()
        need(verifies(signer, message, signature), name)
        if previous == key:
            key = following
        else:
            admin_keys.add(following)
    need(named == witness and following == key, name)
    return key


# Witness sets.


def witness_set(members, own_quorum):
    """Returns the witnesses' keys, each seat's witness and admin keys, and the quorum.

    A disqualified key is no longer a witness, but its seat still counts for the quorum.
    """
    witnesses, seats = {}, {}
    for member, admins, nodes in members:
        for node, key, cosigns, disqualified in nodes:
            if not cosigns:
                continue
            need(type(key) is bytes and len(key) == 32, "PROOF_MEMBERS")
            need(member not in seats, "PROOF_MEMBERS")
            need(key not in [other for other, _ in seats.values()], "PROOF_MEMBERS")
            seats[member] = key, admins
            if not disqualified:
                witnesses[f"{member}/{node}"] = key
    default = (len(seats) + (len(seats) - 1) // 3) // 2 + 1
    quorum = max(default, min(own_quorum, len(seats) - 1))
    need(quorum > 0, "PROOF_MEMBERS")
    return {"witnesses": witnesses, "seats": seats, "quorum": quorum}


def set_of_genesis(body):
    """Returns the witness set of a genesis body whose hash the caller checks or reports."""
    with reading("PROOF_MEMBERS"):
        content = json.loads(body)
        members = [
            (
                m["name"],
                {admin["name"]: bytes.fromhex(admin["public_key"]) for admin in m["admins"]},
                [(m["node"]["id"], bytes.fromhex(m["node"]["witness_key"]), True, False)],
            )
            for m in content["members"]
        ]
        own = content.get("rules", {}).get("certificate_quorum", 0)
        need(content["format"] in (1, 2) and members and type(own) is int, "PROOF_MEMBERS")
        return witness_set(members, own)


@reading("PROOF_MEMBERS")
def set_of_record(raw, header):
    """Checks that a header commits to a consortium's record, and returns its witness set."""
    need(domain("consortium", raw) == header["consortium"], "PROOF_MEMBERS")
    record, _ = read_value(raw)
    record["members"] = {name: read_value(entry)[0] for name, entry in record["members"].items()}
    members = [
        (
            member,
            m["admins"],
            [
                (
                    n,
                    node["witness_key"],
                    node["voter"] or "previous" in node,
                    node["disqualified"],
                )
                for n, node in m["nodes"].items()
            ],
        )
        for member, m in record["members"].items()
    ]
    signers = witness_set(members, record["rules"]["certificate_quorum"])
    numbers = {"number": record["set_number"], "epoch": record["epoch"]}
    return {**signers, **numbers, "record": record}


def origin_of(chain, epoch):
    return f"twinledger/{chain.hex()}" + (f"/epoch-{epoch}" if epoch else "")


# From the anchor to the head. `trust` holds the chain id, the trusted head and its witnesses.


def at_genesis(body):
    signers = {**set_of_genesis(body), "number": 0, "epoch": 0}
    return {"chain": domain("genesis", body), "head": None, "set": signers, "certified_by": None}


def certified(trust, proof):
    origin = origin_of(trust["chain"], trust["set"]["epoch"])
    signers = trust["set"]
    head = check_certificate(proof["certificate"], signers, origin)
    check_consistency(trust["head"], head, proof["consistency"])
    return head


def follow(trust, change):
    """Follows a change of the witnesses, whose head a quorum of the known witnesses signed."""
    head = certified(trust, change)
    header = check_inclusion(head, change)
    need(header["height"] == head["size"] - 1, "PROOF_MEMBERS")
    signers = set_of_record(change["consortium"], header)
    need(signers["number"] > trust["set"]["number"], "PROOF_MEMBERS")
    need(signers["epoch"] == trust["set"]["epoch"], "PROOF_MEMBERS")
    return {**trust, "head": head, "set": signers, "certified_by": trust["set"]}


# Recoveries: from an epoch that lost its quorum into the next.


def recover(trust, proof):
    """Follows a recovery. The admins signed its fork, and the file proves the fork's head."""
    name = "PROOF_RECOVERY"
    body, lines = signed_file(proof["recovery"], name)
    with reading(name):
        content = json.loads(body)
        need(content["chain_id"] == trust["chain"].hex(), name)
        fork = content["fork"]
        at_fork = verify(base64.b64decode(fork["proof"]), trust["chain"])
        size, root = fork["height"] + 1, bytes.fromhex(fork["root"])
        need(
            at_fork is not None
            and (size, root) == (at_fork["head"]["size"], at_fork["head"]["root"]),
            name,
        )
        need(content["epoch"] == at_fork["set"]["epoch"] + 1, name)
        check_signers(domain("recovery", body), lines, at_fork["set"], name)
        joining = [json.loads(text.encode().partition(b"\n\n")[0]) for text in content["members"]]
        fresh = [
            (
                m["name"],
                at_fork["set"]["record"]["members"][m["name"]]["admins"],
                [(m["node"]["id"], bytes.fromhex(m["node"]["witness_key"]), True, False)],
            )
            for m in joining
        ]
        signers = witness_set(fresh, at_fork["set"]["record"]["rules"]["certificate_quorum"])
    need(trust["set"]["epoch"] < content["epoch"], name)
    need(trust["head"] is None or trust["head"]["size"] <= size, "PROOF_TRUNCATED")
    check_consistency(trust["head"], at_fork["head"], proof["consistency"])
    numbers = {"number": at_fork["set"]["number"] + 1, "epoch": content["epoch"]}
    return {**trust, "head": at_fork["head"], "set": {**signers, **numbers}, "certified_by": None}


def signed_file(raw, name):
    """Returns a signed file's body, and the name and signature of each line."""
    body, empty, rest = raw.partition(b"\n\n")
    need(empty and len(raw) <= 4 << 20, name)
    lines = []
    for row in rest.splitlines(keepends=True):
        line = re.fullmatch(rb"\xe2\x80\x94 ([!-~]+) ([A-Za-z0-9+/]{86}==)\n", row)
        need(line, name)
        signature = base64.b64decode(line[2])
        need(base64.b64encode(signature) == line[2], name)
        lines.append((line[1].decode(), signature))
    names = [line[0] for line in lines]
    need(all(one < other for one, other in zip(names, names[1:])), name)
    return body + b"\n", lines


def check_signers(recovery_id, lines, signers, name):
    """Checks that exactly a quorum of the fork's witnesses' members signed, one admin for each."""
    certifying = {witness.partition("/")[0] for witness in signers["witnesses"]}
    signing = [line[0].partition("/")[0] for line in lines]
    need(len(set(signing)) == len(signing) == signers["quorum"], name)
    for (line, signature), member in zip(lines, signing):
        admins = signers["record"]["members"][member]["admins"]
        message = b"twinledger/v1/sign-recovery\0" + recovery_id
        need(member in certifying, name)
        need(verifies(admins[line.partition("/")[2]], message, signature), name)


def certified_last(trust, proof, changed):
    try:
        head = certified(trust, proof)
    except Refused:
        # The trusted head itself, when its newest block changed the witnesses.
        if changed or trust["certified_by"] is None:
            raise
        head = certified({**trust, "set": trust["certified_by"], "head": None}, proof)
        if head != trust["head"]:
            raise
        return head
    need(not changed or head["size"] > trust["head"]["size"], "PROOF_MEMBERS")
    return head


def start(anchor, chain, trusted):
    if "genesis" not in anchor:
        need(trusted and (chain is None or chain == trusted["chain"]), "PROOF_NOT_ANCHORED")
        expected = (trusted["head"]["size"], trusted["head"]["root"])
        need((anchor["size"], anchor["root"]) == expected, "PROOF_NOT_ANCHORED")
        return trusted
    need(trusted is None, "PROOF_NOT_ANCHORED")
    chain_id = domain("genesis", anchor["genesis"])
    need(chain is None or chain_id == chain, "PROOF_WRONG_CHAIN")
    return at_genesis(anchor["genesis"])


# State proofs, of the state tree and of a twin's own tree.


def turn(path, depth):
    return path[depth // 8] >> (7 - depth % 8) & 1


def check_state(root, path, value_hash, raw, name):
    """Checks that the tree has this leaf or, if there is no value hash, no leaf at the path."""
    need(len(raw) >= 4, name)
    form, end, depth = struct.unpack_from(">BBH", raw)
    need(form == 1 and end in (1, 2, 3) and depth <= 256, name)
    hashes_offset = 4 + (depth + 7) // 8
    need(len(raw) >= hashes_offset, name)
    flags = "".join(f"{byte:08b}" for byte in raw[4:hashes_offset])
    need("1" not in flags[depth:], name)
    count = flags[:depth].count("1")
    need(len(raw) == hashes_offset + 32 * (count + 2 * (end == 3)), name)
    need(not depth or flags[depth - 1] == "1", name)
    siblings = [raw[offset : offset + 32] for offset in range(hashes_offset, len(raw), 32)]
    need(bytes(32) not in siblings[:count], name)
    need((end == 1) == (value_hash is not None), name)
    if end == 1:
        reached = domain("state-leaf", path + value_hash)
    elif end == 2:
        reached = bytes(32)
    else:
        other = siblings[count]
        need(other != path, name)
        need(all(turn(other, level) == turn(path, level) for level in range(depth)), name)
        reached = domain("state-leaf", other + siblings[count + 1])
    for level in range(depth - 1, -1, -1):
        sibling = bytes(32)
        if flags[level] == "1":
            count -= 1
            sibling = siblings[count]
        halves = sibling + reached if turn(path, level) else reached + sibling
        reached = domain("state-node", halves)
    need(reached == root, name)


def tree_root(leaves):
    """Returns the root over (path, value hash) pairs that are sorted and have distinct paths."""
    level = [(256, path, domain("state-leaf", path + value), True) for path, value in leaves]
    stack = []
    for index, (depth, path, node, single) in enumerate(level):
        following = level[index + 1][1] if index + 1 < len(level) else None
        parting = -1 if following is None else shared_bits(path, following)
        while stack and stack[-1][0] > parting:
            fork, left_path, left, left_single = stack.pop()
            left = raised(left, left_path, left_single, 0, fork + 1)
            right = raised(node, path, single, depth, fork + 1)
            depth, node, single = fork, domain("state-node", left + right), False
        if following is not None:
            node = raised(node, path, single, depth, parting + 1)
            stack.append((parting, path, node, single))
    return raised(node, path, single, depth, 0) if level else bytes(32)


def raised(node, path, single, depth, to):
    """Returns the hash of the same subtree at a smaller depth, with only empty siblings between."""
    while not single and depth > to:
        depth -= 1
        halves = bytes(32) + node if turn(path, depth) else node + bytes(32)
        node = domain("state-node", halves)
    return node


def shared_bits(one, other):
    return 256 - (int.from_bytes(one, "big") ^ int.from_bytes(other, "big")).bit_length()


def twin_path(key):
    return domain("twin-path", key)


def twin_value(leaf):
    need(len(leaf["salt"]) == 16, "PROOF_PROPERTY")
    return domain("twin-value", leaf["salt"] + leaf["record"])


# The claims.


TWIN_ID = r"[A-Za-z0-9][A-Za-z0-9._:-]{0,127}"
# The keys that a twin can have. The absence of any other key is meaningless and would mislead.
TWIN_KEY = (
    r"(reported|desired|(private/)?telemetry|content/(reported|desired))(/[A-Za-z0-9_.-]{1,64}){1,16}"
    r"|content/file(/(?!\.\.?(/|$))[A-Za-z0-9_.-]{1,64}){1,16}"
    rf"|relationship/[A-Za-z][A-Za-z0-9_]{{0,63}}(\.[A-Za-z][A-Za-z0-9_]{{0,63}})?/{TWIN_ID}"
    r"|command(/[A-Za-z0-9_.-]{1,64}){1,16}/#[1-9][0-9]{0,18}"
).encode()
TOTALS_KEY = (
    rf"totals/(?P<series>{TWIN_ID}(/[A-Za-z0-9_.-]{{1,64}}){{1,16}})"
    r"/(?P<period>[0-9]{4}-[0-9]{2}(-[0-9]{2}(T[0-9]{2})?)?)"
)
CORRECTION_KEY = TOTALS_KEY.replace("totals/", "correction/") + r"/#[1-9][0-9]*"
# How the keys of the state tree begin.
STATE_KEY = (
    rb"(consortium|configuration|protocol|allowances|proposals|approvals|private-twins)\Z"
    rb"|(identity|proposal|recovery|allowance-used|private-twin|twin-number|private-models"
    rb"|collection|collection-change|collection-day|former-terms|former-fleet|unseen|skipped"
    rb"|custody|custody-entry|released"
    rb"|evidence|endorsement|own-changes|dead-node|dead-key|dead-member|model|compiled|twin|policy"
    rb"|totals|command-list|content-version|rule|rule-version|acceptance|accepted|fired"
    rb"|correction|recount|fleet|relationship-types|approval|open-approvals"
    rb"|rule-terms|families|followed|watch|fan-out)/"
)


def state_path(twin_id):
    need(re.fullmatch(TWIN_ID, twin_id), "PROOF_STATE")
    return domain("state-path", b"twin/" + twin_id.encode())


@reading("PROOF_STATE")
def read_twin(raw):
    record, _ = read_value(raw)
    return {part: record[part] for part in ("version", "history", "property_root")}


@reading("PROOF_TRANSACTION")
def read_receipt(raw):
    """Returns a receipt's transaction id and its outcome."""
    _, transaction_id, outcome, _ = read_value(raw)[0]
    return transaction_id, outcome


@reading("PROOF_TRANSACTION")
def effect_ids(leaf):
    """Returns the ids of the effects of rules and approvals in a receipt's leaf."""
    return [event[3] for event in read_value(leaf)[0][3] if len(event) == 4]


@reading("PROOF_TRANSACTION")
def leaf_of(receipt):
    """Returns the leaf of a whole receipt, which must hold exactly the effects of its events."""
    fields, end = read_value(receipt)
    leaf, effects = encoded(fields[:4]), fields[4] if len(fields) == 5 else []
    need(end == len(receipt) and len(fields) == 4 + bool(effects), "PROOF_TRANSACTION")
    need([domain("effect", each) for each in effects] == effect_ids(leaf), "PROOF_TRANSACTION")
    return leaf


def check_effects(holder, ids, name):
    """Checks that disclosed effects have some of these ids, in order."""
    remaining = iter(ids)
    need(all(domain("effect", each) in remaining for each in holder.get("effects", ())), name)


def checked_twin(twin_id, proof, head):
    header = check_inclusion(head, proof["block"])
    value_hash = domain("state-value", proof["record"])
    check_state(header["state"], state_path(twin_id), value_hash, proof["proof"], "PROOF_STATE")
    return header, read_twin(proof["record"])


def whole_twin(claim, head):
    _, twin = checked_twin(claim["id"], claim["twin"], head)
    name = "PROOF_PROPERTY"
    keys = [leaf["key"] for leaf in claim["leaves"]]
    need(all(one < other for one, other in zip(keys, keys[1:])), name)
    leaves = sorted((twin_path(leaf["key"]), twin_value(leaf)) for leaf in claim["leaves"])
    need(tree_root(leaves) == twin["property_root"], name)
    return twin


def check_head(claim, head):
    header = check_inclusion(head, claim["block"])
    need(header["height"] == head["size"] - 1, "PROOF_INCLUSION")
    set_of_record(claim["consortium"], header)


def check_property(claim, head):
    _, twin = checked_twin(claim["id"], claim["twin"], head)
    need(re.fullmatch(TWIN_KEY, claim["key"]), "PROOF_PROPERTY")
    leaf, value_hash = claim["leaf"], None
    if leaf is not None:
        need(leaf["key"] == claim["key"], "PROOF_PROPERTY")
        value_hash = twin_value(leaf)
    path = twin_path(claim["key"])
    check_state(twin["property_root"], path, value_hash, claim["proof"], "PROOF_PROPERTY")
    if "opening" in claim:
        check_opening(claim, bytes.fromhex(head["origin"].split("/")[1]))


CONTENT_HEADER = {"chunks": bytes, "media_type": str, "name": str, "salt": bytes, "size": int}
MEDIA_PART = r"[A-Za-z0-9][A-Za-z0-9!#$&^_.+-]{0,126}"


@reading("PROOF_PROPERTY")
def check_opening(claim, chain):
    name = "PROOF_PROPERTY"
    top, _, path = claim["key"].decode().partition("/")
    need(top == "content", name)
    record, (raw, *rest) = read_value(claim["leaf"]["record"])[0], claim["opening"]
    committed = {
        "author": record["origin"]["authors"][0],
        "chain_id": chain,
        "header": domain("content-header", raw),
        "path": path,
        "twin_id": claim["id"],
    }
    need(domain("content", encoded(committed)) == record["commitment"], name)
    header, end = read_value(raw)
    check_form(header, CONTENT_HEADER)
    size = header["size"]
    need(end == len(raw) and len(header["salt"]) == 32 and 0 <= size <= 1 << 34, name)
    need(len(header["chunks"]) == 32 * -(-size // (1 << 20)), name)
    need(re.fullmatch(f"({MEDIA_PART}/{MEDIA_PART})?", header["media_type"]), name)
    need(re.fullmatch(rb"[^\x00-\x1f\x7f/\\]{0,255}", header["name"].encode()), name)
    if path.startswith("file/"):
        need(not rest, name)
    else:
        (value,) = rest
        need(read_value(value)[1] == len(value) == size <= 65536, name)
        need(sha256(value).digest() == header["chunks"], name)


def check_absent(claim, head):
    header = check_inclusion(head, claim["block"])
    check_state(header["state"], state_path(claim["id"]), None, claim["proof"], "PROOF_STATE")


def check_silence(claim, head):
    first_header, first = checked_twin(claim["id"], claim["first"], head)
    last_header, last = checked_twin(claim["id"], claim["last"], head)
    need(first_header["height"] < last_header["height"], "PROOF_SILENCE")
    same = all(first[part] == last[part] for part in ("version", "history"))
    need(same, "PROOF_SILENCE")


def check_history(claim, head):
    twin = whole_twin(claim, head)
    name = "PROOF_HISTORY"
    need(claim["updates"] and len(claim["updates"]) == twin["version"], name)
    history_head = bytes(32)
    for version, update in enumerate(claim["updates"], start=1):
        parts = [update[part] for part in ("transaction", "operation", "height", "time")]
        history_head = domain("history", history_head + encoded([claim["id"], version, *parts]))
    need(history_head == twin["history"], name)
    ids = [domain("transaction", each["body"]) for each in claim["transactions"]]
    expected = dict.fromkeys(update["transaction"] for update in claim["updates"])
    need(ids == [each for each in expected if each in set(ids)], name)
    for each in claim["transactions"]:
        check_signatures(each["body"], each["signatures"], name)
    check_effects(claim, [update["transaction"] for update in claim["updates"]], name)


def check_transaction(claim, head):
    check_outcome(claim, check_inclusion(head, claim["block"]))


def check_outcome(claim, header):
    """Checks a transaction and its receipt under the roots of their block."""
    name = "PROOF_TRANSACTION"
    for part in ("transaction", "receipt"):
        check_in_block(header[f"{part}s"], claim[part], claim[f"{part}_path"], claim["sides"])
    transaction_id, outcome = read_receipt(claim["receipt"])
    # A copy that did not consume its id is not an outcome: the transaction may have one elsewhere.
    need(outcome in ("COMMITTED", "REJECTED"), name)
    body, signatures = read_message(claim["transaction"], SIGNED_TRANSACTION, name)
    need(transaction_id == domain("transaction", body), name)
    check_signatures(body, signatures, name)


def check_in_block(root, leaf, raw_path, sides):
    """Checks a leaf of a block's tree of transactions or of receipts."""
    name = "PROOF_TRANSACTION"
    path, node = hashes(raw_path, name), leaf_hash(leaf)
    need(len(path) <= 32 and 0 <= sides < 1 << len(path), name)
    for level, sibling in enumerate(path):
        pair = (sibling, node) if sides >> level & 1 else (node, sibling)
        node = node_hash(*pair)
    need(node == root, name)


def turns(raw_path, sides):
    """Returns the turns from the root down to a leaf, which order leaves from left to right."""
    return f"{sides:0{len(raw_path) // 32}b}" if raw_path else ""


def ascending(items, name):
    need(all(one < other for one, other in zip(items, items[1:])), name)


def root_over(leaves):
    level = [leaf_hash(leaf) for leaf in leaves]
    while len(level) > 1:
        pairs = [node_hash(*level[offset : offset + 2]) for offset in range(0, len(level) - 1, 2)]
        level = pairs + level[len(pairs) * 2 :]
    return level[0] if level else sha256(b"").digest()


def check_block(claim, head):
    header = check_inclusion(head, claim["block"])
    need(root_over(claim["transactions"]) == header["transactions"], "PROOF_TRANSACTION")
    need(root_over(map(leaf_of, claim["receipts"])) == header["receipts"], "PROOF_TRANSACTION")


def check_values(claim, head):
    check_records(claim, head)
    totals_of(claim)


def check_records(claim, head):
    header, name = check_inclusion(head, claim["block"]), "PROOF_STATE"
    ascending([each["key"] for each in claim["values"]], name)
    for each in claim["values"]:
        need(re.match(STATE_KEY, each["key"]), name)
        value = each["value"]
        value_hash = None if value is None else domain("state-value", value)
        path = domain("state-path", each["key"])
        check_state(header["state"], path, value_hash, each["proof"], name)


@reading("PROOF_STATE")
def totals_of(claim):
    """Describes a claim's totals, if any. They must be one series' periods, without a gap."""
    if not any(each["key"].startswith(b"totals/") for each in claim.get("values", ())):
        return []
    periods = [each for each in claim["values"] if not each["key"].startswith(b"correction/")]
    keys = [re.fullmatch(TOTALS_KEY, each["key"].decode()) for each in periods]
    spans = [span_of(key["period"]) for key in keys]
    need(len({key["series"] for key in keys}) == 1, "PROOF_STATE")
    need(all(one[1] == other[0] for one, other in zip(spans, spans[1:])), "PROOF_STATE")
    records = [read_value(each["value"])[0] for each in periods if each["value"]]
    need(all(len(record) in (9, 11) for record in records), "PROOF_STATE")
    corrected, details = sum(record[9] for record in records if len(record) == 11), []
    for each in claim["values"][: -len(periods)]:  # their keys are sorted before those of totals
        key = re.fullmatch(CORRECTION_KEY, each["key"].decode())
        is_within = spans[0][0] <= span_of(key["period"])[0] < spans[-1][1]
        need(key["series"] == keys[0]["series"] and is_within and each["value"], "PROOF_STATE")
        details += changes_of(read_value(each["value"])[0])
    numeric, total = [record for record in records if record[2]], 0.0
    for record in numeric:
        total += record[5]
    return [
        (
            f"totals of {keys[0]['series']} from {keys[0]['period']} through {keys[-1]['period']}"
            " apart from any private samples"
        ),
        f"count {sum(record[1] for record in records)}",
        f"min {min((record[3] for record in numeric), default=None)}",
        f"max {max((record[4] for record in numeric), default=None)}",
        f"sum {total}",
        f"corrected {corrected}",
        *details,
        *([f"{corrected - len(details)} not detailed"] if corrected > len(details) else []),
    ]


def changes_of(correction):
    """Describes each change of a correction: the sample's time, its values, who, when and why."""
    origin, reason = correction["origin"], correction["reason"]
    cause = f"by {origin['authors']!a} at {origin['block_time'][1]} because {reason!a}"
    return [
        f"sample {time_us} from {old!a} to {ascii(new[0]) if new else 'withdrawn'} {cause}"
        for time_us, old, *new in correction["changes"]
    ]


def span_of(period):
    """Returns the beginning and the end of a month, day or hour, in hours since 1970."""
    year, month, day, hour = [*map(int, re.split("[-T]", period)), None, None][:4]
    begins = datetime(year, month, 1 if day is None else day, hour or 0, tzinfo=UTC)
    hours = (begins - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(hours=1)
    need(hours >= 0, "PROOF_STATE")
    days = monthrange(year, month)[1] if day is None else 1
    return hours, hours + (24 * days if hour is None else 1)


def check_parts(claim, head):
    header = check_inclusion(head, claim["block"])
    ascending([each["id"].encode() for each in claim["twins"]], "PROOF_STATE")
    for each in claim["twins"]:
        path, value_hash = state_path(each["id"]), domain("state-value", each["record"])
        check_state(header["state"], path, value_hash, each["proof"], "PROOF_STATE")
        property_root = read_twin(each["record"])["property_root"]
        ascending([item["leaf"]["key"] for item in each["leaves"]], "PROOF_PROPERTY")
        for item in each["leaves"]:
            path, value_hash = twin_path(item["leaf"]["key"]), twin_value(item["leaf"])
            check_state(property_root, path, value_hash, item["proof"], "PROOF_PROPERTY")


def check_transactions(claim, head):
    headers = [check_inclusion(head, each["block"]) for each in claim["blocks"]]
    name = "PROOF_TRANSACTION"
    need(headers, name)
    ascending([header["height"] for header in headers], name)
    for header, each in zip(headers, claim["blocks"]):
        for outcome in each["transactions"]:
            check_outcome(outcome, header)
            check_effects(outcome, effect_ids(outcome["receipt"]), name)
        ascending([turns(it["receipt_path"], it["sides"]) for it in each["transactions"]], name)


def check_case(claim, head):
    states, blocks, name = claim["states"], claim["blocks"], "PROOF_STATE"
    heights = [check_inclusion(head, each["block"])["height"] for each in states]
    headers = [check_inclusion(head, each["block"]) for each in blocks]
    need(len(states) <= 100, name)
    ascending(heights, name)
    need(any(twin["id"] == claim["id"] for state in states for twin in state["twins"]), name)
    need(not any(state["values"] for state in states[:-1]), name)
    for state in states:
        ascending([each["id"].encode() for each in state["twins"]], name)
        ascending([each["key"] for each in state["values"]], name)
    for state in states:
        check_parts(state, head)
    check_records(states[-1], head)
    totals_of_case(claim)
    for each in claim.get("private", ()):
        check_series(each, head)
    private = [each["state"]["twin"] for each in claim.get("private", ())]
    ascending([each["leaves"][0]["leaf"]["key"] for each in private], name)
    need(all(each["id"] == claim["id"] for each in private), name)
    ascending([header["height"] for header in headers], "PROOF_TRANSACTION")
    for header, block in zip(headers, blocks):
        for each in block["receipts"]:
            check_receipt(each, header)
        ascending([turns(it["path"], it["sides"]) for it in block["receipts"]], "PROOF_TRANSACTION")


@reading("PROOF_STATE")
def totals_of_case(claim):
    """Describes the totals of each series in a case. Its other values are models and hand-overs."""
    by_series, models, entries = {}, [], []
    for each in claim["states"][-1]["values"]:
        if each["key"].startswith(b"model/"):
            models.append(each["value"])
        elif each["key"].startswith(b"custody-entry/"):
            own = re.escape(f"custody-entry/{claim['id']}/#") + "([1-9][0-9]{0,14})"
            entries.append(int(re.fullmatch(own, each["key"].decode())[1]))
            need(each["value"], "PROOF_STATE")
        else:
            key = each["key"].decode()
            match = re.fullmatch(TOTALS_KEY, key) or re.fullmatch(CORRECTION_KEY, key)
            by_series.setdefault(match["series"], []).append(each)
    need(not entries or max(entries) - min(entries) + 1 == len(entries) <= 1000, "PROOF_STATE")
    totals = [totals_of({"values": values}) for values in by_series.values()]
    need(len(models) <= 100 and all(models) and all(totals), "PROOF_STATE")
    return [phrase for each in totals for phrase in each]


def check_receipt(proof, header):
    """Checks the receipt of a committed transaction, and what is disclosed of it."""
    name, signed = "PROOF_TRANSACTION", proof["transaction"]
    check_in_block(header["receipts"], proof["receipt"], proof["path"], proof["sides"])
    transaction_id, outcome = read_receipt(proof["receipt"])
    need(outcome == "COMMITTED" and (signed or "effects" in proof), name)
    if signed:
        need(transaction_id == domain("transaction", signed["body"]), name)
        check_signatures(signed["body"], signed["signatures"], name)
    check_effects(proof, effect_ids(proof["receipt"]), name)


# Private series: segments.md. A leaf is [times, values, segments, notes].

HOUR_US, DAY_US, LEAD_US = 3_600_000_000, 86_400_000_000, 600_000_000
BINDING = "owner readers keep_days from_us to_us begun ended closed removed erased sold"
LEG = "named custodian handed_us"
MAKERS_CODES = ("TWIN_RETIRED", "ACCESS_DENIED", "SIGN_OFF_MISSING", "MODEL_VIOLATION")


def must(condition):
    need(condition, "PROOF_STATE")


def decoded(raw):
    value, end = read_value(raw)
    must(end == len(raw))
    return value


def typed(items, *types: type):
    must(type(items) is list and tuple(map(type, items)) == types)
    return items


def together(parts):
    whole = [0, 0, None, None, 0.0, 0]
    for part in parts:
        for at in (0, 1, 4, 5):
            whole[at] += part[at]
        for at, choose in ((2, min), (3, max)):
            whole[at] = choose((it for it in (whole[at], part[at]) if it is not None), default=None)
    return whole


def figures_of(values, notes):
    numbers = [[1, 1, each, each, each, 0] for each in values if type(each) in (int, float)]
    return [len(values), *together(numbers)[1:5], notes]


def checked_figures(figures):
    samples, numbers, least, greatest, total, notes = figures
    typed([samples, numbers, total, notes], int, int, float, int)
    must({type(least), type(greatest)} <= ({int, float} if numbers else {type(None)}))
    must(0 <= numbers <= samples and notes >= 0)
    return figures


def within(nodes, keys):
    """Returns those keys that lie in the range of one of the nodes."""
    return [key for key in keys if any(it[:8] <= key.to_bytes(8) <= it[8:16] for it in nodes)]


def read_excerpt(root, items):
    excerpt, stack = SimpleNamespace(root=root, figures={}, leaves={}, cuts=[]), []
    for item in items:
        key, summary = item[1:9], item[9:]
        if item == b"\x00":
            right, left = stack.pop(), stack.pop()
            must(left[8:16] < right[:8])
            stack.append(left[:8] + right[8:16] + node_hash(left, right))
        elif item[0] == 1:
            must(len(item) == 49 and key <= item[9:17])
            stack.append(item[1:])
            excerpt.cuts.append(item[1:])
        else:
            must(item[0] in (2, 3))
            if item[0] == 3:
                _, times, values, segments, notes = typed(decoded(item[9:]), bytes, *[list] * 4)
                typed(times + segments, *[int] * len(values) * (2 if segments else 1))
                must(len(times) == len(values))
                excerpt.leaves[int.from_bytes(key)] = [times, values, segments, notes]
                body_hash = domain("segment-leaf", item[9:])
                summary = encoded([figures_of(values, len(notes)), body_hash])
            figures, _ = typed(decoded(summary), list, bytes)
            excerpt.figures[int.from_bytes(key)] = checked_figures(figures)
            stack.append(key + key + leaf_hash(key + summary))
    must(stack == [root])
    return excerpt


def notes_at(excerpt, key):
    return excerpt.leaves[key][3] if key in excerpt.figures else []


def omissions_of(excerpt, slot):
    notes = notes_at(excerpt, 0) + notes_at(excerpt, slot + 25)
    return [typed(each, int, str, str, int, int, int) for each in notes]


def read_details(raw):
    details = typed(decoded(raw), list, int, int, int, bytes, bytes, bool)
    must({*map(type, details[0])} == {str})
    return details


def chained(digest, links):
    for link in links:
        digest = domain("segment-chain", digest + link)
    return digest


def links_after(seal, record, raw):
    """Returns the links of all segments after a seal, or after none, by their numbers."""
    count, digest = (seal["segments"], seal["digest"]) if seal else (0, bytes(32))
    links = [raw[at : at + 84] for at in range(0, len(raw), 84)]
    must(len(raw) == 84 * (record["segments"] - count))
    must(chained(digest, links) == record["digest"])
    return dict(enumerate(links, count + 1))


def in_hours(keys, hours):
    return [key for key in keys if hours >> key % 32 & 1]


def segments_of(proof, links, wanted):
    """Yields the number, the proof, the excerpt and the wanted keys of each needed segment."""
    keys = {number: in_hours(wanted, int.from_bytes(it[48:52])) for number, it in links.items()}
    needed = [number for number, link in links.items() if within([link], keys[number])]
    for number, each in zip(needed, proof.get("segments", ()), strict=True):
        must(domain("segment-details", each["details"]) == links[number][52:])
        excerpt = read_excerpt(links[number][:48], each["excerpt"])
        must(excerpt.leaves.keys() == excerpt.figures.keys() <= set(keys[number]))
        yield number, each, excerpt, keys[number]


def as_digested(value):
    return encoded(float(value) if type(value) is int and float(value) == value else value)


def nests(value, depth):
    if type(value) is dict:
        return all(0 < len(key.encode()) <= 128 for key in value) and nests(
            [*value.values()], depth
        )
    return type(value) is not list or (depth > 0 and all(nests(it, depth - 1) for it in value))


@reading("BAD_SEGMENT")
def times_of(leaf, hour, corrects):
    """Returns the times of a segment's leaf, if it is well-formed."""
    times, values, segments, notes = map(list, leaf)
    must(not segments and bool(notes) == corrects != bool(values))
    for time_us, old, new, reason in notes:
        typed([time_us, new, reason], int, list, str)
        must(len(new) < 2 and as_digested(old) not in map(as_digested, new))
        must(0 < len(reason.encode()) <= 1000)
        times.append(time_us)
        values += [old, *new]
    must(all(len(encoded(it)) <= 1024 and nests(it, 12) for it in values))
    must(all(abs(it) <= 1e280 for it in values if type(it) is float))
    must({each // HOUR_US for each in times} == {hour})
    return times


def evident_refusal(leaf, hour, details, binding):
    _, height, _, block_us, _, _, corrects = read_details(details)
    try:
        times = times_of(leaf, hour, corrects)
    except Refused:
        return "BAD_SEGMENT"
    is_open = binding.begun < height and not 0 < binding.closed < height
    end_us = binding.last_us if corrects else binding.to_us
    is_late = 0 < binding.ended < height and max(times) >= end_us
    if not is_open or is_late or min(times) < binding.from_us:
        return "SERIES_NOT_BOUND"
    return "BAD_SAMPLE_TIME" if max(times) > block_us + LEAD_US else ""


def merge_into(sealed, leaf, number, details):
    notes = [[*each, number, details] for each in leaf[3]]
    for own, more in zip(sealed, (leaf[0], leaf[1], [number] * len(leaf[0]), notes)):
        own.extend(more)


def series_state(state):
    """Returns the series' full name, its bindings by slot, and the other values by key."""
    values = {each["key"].decode(): each["value"] for each in state["values"]}
    (item,), twin_id = state["twin"]["leaves"], state["twin"]["id"]
    name = re.fullmatch("private/telemetry/(.+)", item["leaf"]["key"].decode())[1]
    must(decoded(values.pop(f"twin-number/{state['number']}")) == twin_id)
    record, bindings = decoded(item["leaf"]["record"]), {}
    for number, items in enumerate(record["bindings"]):
        fields = dict(zip(f"{BINDING} {LEG * (len(items) > 11)}".split(), items, strict=True))
        it = SimpleNamespace(**{"custodian": "", "handed_us": 0} | fields, number=number)
        it.last_us = max(it.to_us, it.handed_us) + LEAD_US
        it.collection = domain("collection", encoded(items[:3]))[:16].hex()
        it.slot = state["number"] << 24 | record["number"] << 13 | number << 5
        bindings[it.slot] = it
    return f"{twin_id}/{name}", bindings, values


def check_series_state(state, head):
    check_records(state, head)
    check_parts({"block": state["block"], "twins": [state["twin"]]}, head)


def check_series(claim, head):
    check_series_state(claim["state"], head)
    series_of(claim)


@reading("PROOF_STATE")
def series_of(claim):
    """Returns what the claim of a private series shows. Its `gaps` are only their kinds."""
    it = SimpleNamespace(**claim, gaps=set(), words=set(), parts={}, leaves={}, summed={})
    it.authors, it.unproven_rights = set(), set()
    it.name, it.bindings, it.values = series_state(it.state)
    must(0 <= it.from_us < it.to_us < span_of("9999-12-31T23")[0] * HOUR_US)
    must(it.from_us % HOUR_US == it.to_us % HOUR_US == 0)
    must(it.detail in ("totals", "hours", "samples"))
    spans = spans_of(it, claim.get("withheld", []))
    add_public(it)
    for (day, name, keys), proof in zip(sorted(days_of(it, spans)), it.days, strict=True):
        add_day(it, day, keys, decoded(it.values.pop(f"collection-day/{name}/{day}")), proof)
    must(not it.values)
    for day, group, part in sorted({*it.leaves, *it.summed}):
        leaves, summed = (each.get((day, group, part), {}) for each in (it.leaves, it.summed))
        parts = [summed[key] for key in sorted(summed)]
        must(not any(each[5] for each in parts))
        if any(leaf[3] for leaf in leaves.values()):
            must(not summed and (day, group, 24) not in it.summed)
        period = (day * 24, day * 24 + 24) if part == 24 else (day * 24 + part, day * 24 + part + 1)
        it.parts.setdefault(period, []).extend([*parts, corrected_figures(leaves)])
    by_day = {}
    for period in sorted(it.parts):
        by_day.setdefault(period[0] // 24, []).append(together(it.parts[period]))
    it.figures = together(map(together, by_day.values()))
    must(abs(it.figures[4]) < float("inf") and it.figures[0] < 1 << 53)
    return it


def narrowed_last_us(it, bindings):
    later = [each for each in bindings[it.number + 1 :] if each.begun >= it.closed]
    others = [each for each in later if each.custodian != it.custodian]
    starts = [each.from_us for each in others if it.from_us <= each.from_us < each.to_us]
    to_us = min([it.to_us, *starts])
    if not (it.closed and it.custodian and to_us < it.to_us):
        return it.last_us
    times = [each.handed_us for each in later if each.handed_us and each.begun <= each.ended]
    return max(to_us, min([it.last_us - LEAD_US, *times])) + LEAD_US


def spans_of(it, withheld):
    """Returns each binding that is shown, with its hours since 1970."""
    spans, hidden = [], []
    for each in it.bindings.values():
        first_us, last_us = max(it.from_us, each.from_us), min(it.to_us - 1, each.last_us)
        if first_us > last_us:
            continue
        if each.erased:
            it.gaps.add("erased")
        elif each.number in withheld:
            hidden.append(each.number)
            if first_us <= narrowed_last_us(each, [*it.bindings.values()]):
                it.gaps.add("private")
        else:
            spans.append((each, range(first_us // HOUR_US, last_us // HOUR_US + 1)))
    must(hidden == withheld)
    return spans


def sums_up(it, first, end):
    return it.detail == "totals" and it.from_us <= first * HOUR_US and end * HOUR_US <= it.to_us


def add_public(it):
    if not any(key.startswith("totals/") for key in it.values):
        it.gaps.add("public")
        return
    hour, prefix = it.from_us // HOUR_US, f"totals/{it.name}/"
    while hour < it.to_us // HOUR_US:
        name = (datetime(1970, 1, 1, tzinfo=UTC) + timedelta(hours=hour)).isoformat()
        period, *_ = [name[:size] for size in (7, 10, 13) if prefix + name[:size] in it.values]
        (first, hour), raw = span_of(period), it.values.pop(prefix + period)
        if raw:
            must(hour - first == 1 or sums_up(it, first, hour))
            record = [*decoded(raw), 0]
            it.parts[first, hour] = [[*record[1:6], record[9]]]
            if it.detail == "samples" and record[1]:
                it.gaps.add("public")


def days_of(it, spans):
    """Yields the day, the collection and the wanted keys of each day that must be shown."""
    today = int.from_bytes(it.state["block"]["header"][17:25]) // DAY_US
    for name in {each.collection for each, _ in spans}:
        record = decoded(it.values.pop(f"collection/{name}"))
        own = [(each.slot, hours) for each, hours in spans if each.collection == name]
        bits = f"{int.from_bytes(record['days'], 'little'):b}"[::-1]
        for day in (at for at, bit in enumerate(bits, record["first_day"]) if bit == "1"):
            keys = [slot + h for slot, hours in own for h in range(24) if day * 24 + h in hours]
            if keys and 0 < record["keep_days"] < today - day:
                it.gaps.add("expired")
            elif keys:
                yield day, name, keys


def of_group(table, it, day, key):
    return table.setdefault((day, it.bindings[key & ~31].from_us, key % 32), {})


def add_day(it, day, keys, record, proof):
    if lacks := proof["lacks"]:
        must(proof == {"lacks": lacks, "seal": 0, "links": b""})
        must(lacks == "missing" or (lacks == "expired" and it.bindings[keys[0] & ~31].keep_days))
        it.gaps.add(lacks)
        return
    seal = None
    if proof["seal"] or "excerpt" in proof:
        (seal,) = [each for each in record["seals"] if each["number"] == proof["seal"]]
        excerpt, allowed = read_excerpt(seal["root"], proof["excerpt"]), {0}
        for slot in {key & ~31 for key in keys}:
            own = [key for key in keys if key & ~31 == slot]
            allowed |= {slot + 25, *add_sealed(it, day, own, excerpt)}
            add_word(it, record, seal, it.bindings[slot])
        must(excerpt.figures.keys() <= allowed)
    for segment in segments_of(proof, links_after(seal, record, proof["links"]), keys):
        add_segment(it, day, segment)


def add_word(it, record, seal, binding):
    members = {each.split("/")[0] for each in (seal["sealer"], *seal["confirmed"])}
    members -= {each.split("/")[0] for each in seal["disputed"]}
    if {name.split("/")[0] for each in record["seals"] for name in each["disputed"]} - members:
        it.gaps.add("disputed")
    readers = set(binding.readers) - {reader for reader, _ in binding.removed}
    holders = members if "all" in readers else {re.split("[:/]", each)[1] for each in readers}
    it.words.add(" and ".join(sorted(members & holders)) or "nobody")


def add_sealed(it, day, keys, excerpt):
    """Adds one binding's part of a seal, and returns the keys that it was taken from."""
    slot = keys[0] & ~31
    for _, _, code, first, last, hours in omissions_of(excerpt, slot):
        if first <= slot + 31 and slot <= last and in_hours(keys, hours):
            it.gaps.add("missing" if code == "CONTENT_UNAVAILABLE" else "refused")
    if sums_up(it, day * 24, day * 24 + 24) and slot + 24 in excerpt.figures:
        keys = [slot + 24]
    if within(excerpt.cuts, [0, *keys, slot + 25]):
        it.gaps.add("missing")
    for key in excerpt.figures.keys() & keys:
        if key % 32 == 24 or key not in excerpt.leaves:
            must(it.detail != "samples")
            (figures,) = notes_at(excerpt, key) if key % 32 == 24 else [excerpt.figures[key]]
            of_group(it.summed, it, day, key)[key] = checked_figures(figures)
            continue
        times, _, segments, notes = of_group(it.leaves, it, day, key)[key] = excerpt.leaves[key]
        for time_us, _, *rest in notes:
            _, new, _, _, details = typed([time_us, *rest], int, list, str, int, bytes)
            must(len(new) < 2 and read_details(details))
        hours = {each // HOUR_US for each in times + [note[0] for note in notes]}
        must(len(segments) == len(times) and hours <= {day * 24 + key % 32})
    return keys


def add_segment(it, day, segment):
    number, proof, excerpt, keys = segment
    ascending([each["key"] for each in proof.get("refused", ())], "PROOF_STATE")
    refused = {each["key"]: each["code"] for each in proof.get("refused", ())}
    if within(excerpt.cuts, keys):
        it.gaps.add("refused" if 0 in refused else "missing")
        must(refused.pop(0, "BAD_SEGMENT") == "BAD_SEGMENT")
    for key, leaf in excerpt.leaves.items():
        if evident_refusal(leaf, day * 24 + key % 32, proof["details"], it.bindings[key & ~31]):
            it.gaps.add("refused")
        elif key in refused:
            must(refused.pop(key) in MAKERS_CODES)
            it.gaps.add("refused")
        else:
            sealed = of_group(it.leaves, it, day, key).setdefault(key, [[], [], [], []])
            merge_into(sealed, leaf, number, proof["details"])
            it.authors.update(authors := read_details(proof["details"])[0])
            if all(key >> 5 != end >> 5 for end in struct.unpack_from(">QQ", excerpt.root)):
                it.unproven_rights.update(authors)
    must(not refused)


def corrected_figures(leaves):
    """Returns the figures of a group's hour. The last is the number of corrected samples."""
    samples, count = [[*it, key] for key in sorted(leaves) for it in zip(*leaves[key][:3])], 0
    for key in sorted(leaves):
        for time_us, old, new, _, segment, _ in leaves[key][3]:
            alike = (at for at, each in enumerate(samples) if each[0] == time_us)
            at = next((at for at in alike if as_digested(samples[at][1]) == as_digested(old)), None)
            if at is not None and (samples[at][3], samples[at][2]) <= (key, segment):
                samples[at : at + 1] = [[time_us, value, *samples[at][2:]] for value in new]
                count += 1
    return figures_of([each[1] for each in samples], count)


def series_in(claim):
    return map(series_of, [claim] if claim["kind"] == "series" else claim.get("private", ()))


def words_of(it):
    height = int.from_bytes(it.state["block"]["header"][1:9])
    yield f"private series {it.name} from {it.from_us} to {it.to_us} after block {height}"
    yield from (
        f"IF {each} had the right (the maker's word)" for each in sorted(it.unproven_rights)
    )
    yield from (f"GAP: {kind}" for kind in sorted(it.gaps))
    yield "count {0}, min {2}, max {3}, sum {4}, corrected {5}".format(*it.figures)
    yield from (f"sealed on the word of {each}" for each in sorted(it.words))
    if it.authors:
        yield f"the values of {' and '.join(sorted(it.authors))} fit the model on the maker's word"


def check_false_seal(claim, head):
    check_series_state(claim["state"], head)
    fault_of(claim)


@reading("PROOF_STATE")
def fault_of(claim):
    """Describes what is false in a seal."""
    (name, bindings, values), key, proof = (
        series_state(claim["state"]),
        claim["key"],
        claim["proof"],
    )
    binding, slot, part = bindings[key & ~31], key & ~31, key % 32
    record = decoded(values.pop(f"collection-day/{binding.collection}/{claim['day']}"))
    must(not (binding.erased or values or proof["lacks"]) and part <= 24)
    (seal,) = [each for each in record["seals"] if each["number"] == proof["seal"]]
    links = dict([*links_after(None, record, proof["links"]).items()][: seal["segments"]])
    subject = f"seal {seal['number']} of day {claim['day']} by {seal['sealer']} is false in"
    if chained(bytes(32), links.values()) != seal["digest"]:
        must("excerpt" not in proof and "segments" not in proof)
        return f"{subject} its digest"
    sealed = read_excerpt(seal["root"], proof["excerpt"])
    keys = {*range(slot, key + 1)} if part == 24 else {0, key, slot + 25}
    must(sealed.figures.keys() <= keys and not within(sealed.cuts, keys))
    notes, sent = notes_at(sealed, key), [[], [], [], []]
    if part == 24:
        must("segments" not in proof and sealed.leaves.keys() <= {key})
        hours = [figures for at, figures in sealed.figures.items() if at != key]
        must(encoded(notes) != encoded([together(hours)] if hours else []))
        return f"{subject} the day of {name}"
    omitted = {
        it[0] for it in omissions_of(sealed, slot) if it[3] <= key <= it[4] and it[5] >> part & 1
    }
    for number, each, excerpt, _ in segments_of(proof, links, [key]):
        must("refused" not in each and (number in omitted or not within(excerpt.cuts, [key])))
        leaf = number not in omitted and excerpt.leaves.get(key)
        if leaf and not evident_refusal(leaf, claim["day"] * 24 + part, each["details"], binding):
            merge_into(sent, leaf, number, each["details"])
    must(encoded(sent) != encoded(sealed.leaves.get(key, [[], [], [], []])))
    return f"{subject} the hour {part} of {name}"


CHECKS = {
    "head": check_head,
    "twin": whole_twin,
    "property": check_property,
    "absent": check_absent,
    "silence": check_silence,
    "history": check_history,
    "transaction": check_transaction,
    "block": check_block,
    "state": check_values,
    "parts": check_parts,
    "transactions": check_transactions,
    "case": check_case,
    "series": check_series,
    "false_seal": check_false_seal,
}


# Transactions: enough of protobuf to find the authors and their keys, in the one form that
# "Messages" allows. A message is described by the types of its fields, in the order of their
# numbers from 1; [type] is a repeated field.

SIGNED_TRANSACTION = (bytes, [bytes])
TRANSACTION_BODY = (bytes, [bytes], int, bytes, [bytes])
AUTHOR = (bytes, bytes, int)
ASK, REPLY = (bytes, int, [bytes], int, [bytes]), (int, bytes, bytes)
ASKING, APPROVING, DECLINING = 100, 101, 102


def read_message(raw, form, name):
    """Returns the values of a message's fields; an absent field has its type's default."""
    values = [[] if isinstance(kind, list) else kind() for kind in form]
    offset = previous = 0
    while offset < len(raw):
        tag, offset = varint(raw, offset, name)
        number = tag >> 3
        need(0 < number <= len(form), name)
        kind = form[number - 1]
        repeated = isinstance(kind, list)
        need(number > previous or (repeated and number == previous), name)
        need(tag & 7 == (0 if kind is int else 2), name)
        value, offset = varint(raw, offset, name)
        if kind is not int:
            need(offset + value <= len(raw), name)
            value, offset = raw[offset : offset + value], offset + value
        need(value or repeated, name)
        if repeated:
            values[number - 1].append(value)
        else:
            values[number - 1] = value
        previous = number
    return values


def varint(raw, offset, name):
    number = shift = 0
    while True:
        need(offset < len(raw) and shift < 64, name)
        number |= (raw[offset] & 0x7F) << shift
        shift, offset = shift + 7, offset + 1
        if not raw[offset - 1] & 0x80:
            need((raw[offset - 1] or shift == 7) and number < 1 << 64, name)
            return number, offset


def check_signatures(body, signatures, name):
    _, authors, _, _, _ = read_message(body, TRANSACTION_BODY, name)
    need(authors and len(authors) == len(signatures), name)
    for author, signature in zip(authors, signatures):
        _, key, _ = read_message(author, AUTHOR, name)
        message = b"twinledger/v1/sign-transaction\0" + body
        if len(signature) in range(97, 258, 32) and signature[0] == 2:
            message, signature = group_message(body, signature[65:]), signature[1:65]
        need(len(key) == 32 and len(signature) == 64, name)
        need(verifies(key, message, signature), name)


def group_message(body, path):
    """Returns what an author signed for the group in which a body has this path."""
    node = leaf_hash(domain("transaction", body))
    for start in range(0, len(path), 32):
        node = node_hash(*sorted([node, path[start : start + 32]]))
    return b"twinledger/v1/sign-group\0" + node


# The entry point.


def verify(raw, chain=None, trusted=None):
    """Verifies a bundle. Returns the new trust state for the claim of a head, otherwise None."""
    bundle = read_bundle(raw)
    trust = start(bundle["anchor"], chain, trusted)
    for change in bundle["changes"]:
        trust = (recover if "recovery" in change else follow)(trust, change)
    head = certified_last(trust, bundle["head"], bool(bundle["changes"]))
    claim = bundle["claim"]
    CHECKS[claim["kind"]](claim, head)
    new_trust = advanced(trust, claim, head) if claim["kind"] == "head" else None
    need(chain is not None or trusted is not None, "PROOF_NOT_ANCHORED")
    return new_trust


def verified_claims(raw, line, counts, chain, trusted):
    name = "PROOF_MALFORMED"
    need(len(raw) <= MAX_BYTES and raw.startswith(line), name)
    bundles, end = read_value(raw, len(line))
    check_form(bundles, [bytes])
    need(end == len(raw) and len(bundles) in counts, name)
    for each in bundles:
        verify(each, chain, trusted)
    return [read_bundle(each)["claim"] for each in bundles]


def verify_trace(raw, chain=None, trusted=None):
    """Verifies a trace. Returns the ids of its twins, nearest first."""
    claims = verified_claims(raw, TRACE_LINE, range(1, 2001), chain, trusted)
    need(all(claim["kind"] == "twin" for claim in claims), "PROOF_INVALID")
    need(len({claim["twin"]["block"]["header"] for claim in claims}) == 1, "PROOF_INVALID")
    unreached = {claim["id"]: claim for claim in claims}
    proven, reached = set(unreached), [unreached.pop(claims[0]["id"])]
    for claim in reached:
        for key in (leaf["key"] for leaf in claim["leaves"]):
            if key.startswith(b"relationship/"):
                target = text(key.rpartition(b"/")[2])
                need(target in proven, "TRACE_INCOMPLETE")
                reached += [unreached.pop(target)] if target in unreached else []
    need(len(reached) == len(claims), "PROOF_INVALID")
    return [claim["id"] for claim in reached]


def verify_approval(raw, chain=None, trusted=None):
    """Verifies an approval file. Returns its subject in words."""
    state, *claims = verified_claims(raw, APPROVAL_LINE, range(2, 261), chain, trusted)
    name = "PROOF_INVALID"
    with reading(name):
        (leaf,) = state["values"]
        number = int(re.fullmatch(rb"approval/([0-9]{10})", leaf["key"])[1])
        record = read_value(leaf["value"])[0]
        asked, seats = record["asked"], record["seats"]
        replies = [each for each in (*(seat[1] for seat in seats), record["closed"]) if each]
        ids = [*dict.fromkeys(each["origin"]["transaction"] for each in (asked, *replies))]
        need([read_receipt(c["receipt"]) for c in claims] == [(i, "COMMITTED") for i in ids], name)
        signed = dict(zip(ids, claims))
        events = [[event[:2] for event in read_value(each["receipt"])[0][3]] for each in claims]

        asker, salt, operations = signed_by(asked, signed)
        index = events[0].index(["APPROVAL_ASKED", str(number)])
        reason, lifetime, parties, required, wanted = read_message(operations[index][1], ASK, name)
        salt = domain("twin-salt", salt + struct.pack(">I", index) + b"approval")[:16]
        content = [asker, text(reason), lifetime, [*map(text, parties)], required, wanted, salt]
        stored = [record["reason"], record["lifetime_us"], [party for party, _ in seats]]
        stored += [record["required"], record["operations"], record["salt"]]
        need(content[1:] == stored, name)
        digest = domain("approval", encoded(content))

        for reply in (each for each in replies if each != asked):
            kind = APPROVING if reply["approves"] else DECLINING
            sent = [message for field, message in signed_by(reply, signed)[2] if field == kind]
            need([number, digest] in [read_message(each, REPLY, name)[:2] for each in sent], name)
        executed = any(["APPROVAL_EXECUTED", str(number)] in each for each in events)
        need(executed == (record["status"] == "executed"), name)
        approvers = [each["origin"]["authors"][0] for _, each in seats if each and each["approves"]]
    people = f"asked by {asker!r}, approved by {approvers}"
    return f"approval {number}, {digest.hex()}, {people}, {'' if executed else 'not '}executed"


def signed_by(answer, signed):
    """Returns an answer's identity, and its transaction's salt and operations (field, message)."""
    name, origin = "PROOF_INVALID", answer["origin"]
    body, _ = read_message(signed[origin["transaction"]]["transaction"], SIGNED_TRANSACTION, name)
    _, authors, _, salt, serialized = read_message(body, TRANSACTION_BODY, name)
    identity, key, _ = read_message(authors[0], AUTHOR, name)
    need(([text(identity)], key) == (origin["authors"], answer["public_key"]), name)
    operations = []
    for each in serialized:
        tag, offset = varint(each, 0, name)
        operations.append((tag >> 3, each[varint(each, offset, name)[1] :]))
    return text(identity), salt, operations


def advanced(trust, claim, head):
    signers = set_of_record(claim["consortium"], check_inclusion(head, claim["block"]))
    need(signers["number"] - trust["set"]["number"] in (0, 1), "PROOF_MEMBERS")
    need(signers["epoch"] == trust["set"]["epoch"], "PROOF_MEMBERS")
    if head == trust["head"]:
        return trust
    return {**trust, "head": head, "set": signers, "certified_by": trust["set"]}


def trusted_head(raw):
    """Returns the trust state for the bundle of a head that was verified before."""
    bundle = read_bundle(raw)
    anchor, claim = bundle["anchor"], bundle["claim"]
    need(claim["kind"] == "head", "PROOF_NOT_ANCHORED")
    if "genesis" in anchor:
        return verify(raw, domain("genesis", anchor["genesis"]))
    _, head, _ = read_note(bundle["head"]["certificate"])
    check_head(claim, head)
    signers = set_of_record(claim["consortium"], check_inclusion(head, claim["block"]))
    chain = re.fullmatch(r"twinledger/([0-9a-f]{64})(?:/epoch-[0-9]+)?", head["origin"])
    need(chain, "CERTIFICATE_INVALID")
    need(
        head["origin"] == origin_of(bytes.fromhex(chain[1]), signers["epoch"]),
        "CERTIFICATE_INVALID",
    )
    return {"chain": bytes.fromhex(chain[1]), "head": head, "set": signers, "certified_by": None}


def about(raw):
    """Describes a claim by its kind and its full names, so that it cannot pass for another."""
    claim = read_bundle(raw)["claim"]
    names = [f"{name} {claim[name]!r}" for name in ("id", "key") if name in claim]
    if "leaf" in claim and claim["leaf"] is None:
        names.append("which it has not")
    if "opening" in claim:
        names.append(f"opened to {read_value(claim['opening'][-1])[0]!a}")
    if "receipt" in claim:
        transaction_id, outcome = read_receipt(claim["receipt"])
        names += [transaction_id.hex(), outcome]
    if claim["kind"] == "case":
        names += ["as chosen by its sender", *totals_of_case(claim)]
    if claim["kind"] == "false_seal":
        names.append(fault_of(claim))
    names += [phrase for each in series_in(claim) for phrase in words_of(each)]
    return ", ".join([claim["kind"], *names, *totals_of(claim)])


def read_file(path):
    with open(path, "rb") as file:
        return file.read(MAX_BYTES + 1)


def check_file(raw, path):
    opening = read_bundle(raw)["claim"].get("opening", [])
    need(len(opening) == 1, "NO_FILE_PROVEN")
    header, hashes, size = read_value(opening[0])[0], bytearray(), 0
    with open(path, "rb") as file:
        while size <= header["size"] and (chunk := file.read(1 << 20)):
            hashes += sha256(chunk).digest()
            size += len(chunk)
    need((size, hashes) == (header["size"], header["chunks"]), "FILE_DIFFERS")


def is_of_an_alarm(raw):
    """Its answer is computed, so checking only its hashes would vouch for too much."""
    try:
        return read_value(raw.partition(b"\n")[2])[0]["claim"]["kind"] == "excursion"
    except (Refused, LookupError, TypeError, ValueError):
        return False


def main(arguments):
    has_gaps = False
    try:
        rest = arguments[3 if arguments[1] == "--trusted-head" else 2 :]
        if rest and (len(rest) != 2 or rest[0] != "--file"):
            print(__doc__)
            return 2
        raw = read_file(arguments[0])
        if arguments[1] == "--trusted-head":
            anchor = None, trusted_head(read_file(arguments[2]))
        else:
            anchor = bytes.fromhex(arguments[1]), None
        if is_of_an_alarm(raw):
            print("NOT CHECKED: this is evidence for an alarm. Use twinledger verify or its page.")
            return 2
        if raw.startswith(TRACE_LINE):
            first, *others = verify_trace(raw, *anchor)
            need(not rest, "NO_FILE_PROVEN")
            subject = f"trace, from {first!r} to exactly {sorted(others)}"
        elif raw.startswith(APPROVAL_LINE):
            subject = verify_approval(raw, *anchor)
            need(not rest, "NO_FILE_PROVEN")
        else:
            verify(raw, *anchor)
            subject = about(raw)
            has_gaps = any(each.gaps for each in series_in(read_bundle(raw)["claim"]))
        if rest:
            check_file(raw, rest[1])
    except Refused as refused:
        print(f"NOT PROVEN: {refused}")
        return 1
    except (IndexError, ValueError, OSError) as error:
        print(f"{error}\n{__doc__}")
        return 2
    print("PROVEN IN PART:" if has_gaps else "PROVEN:", subject)
    return 3 if has_gaps else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
