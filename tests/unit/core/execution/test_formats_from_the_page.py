"""vectors.json agrees with docs/formats, as `second_implementation.py` and this file read the page.

Nothing here imports the ledger: only hashes, struct, PyNaCl and the generated stubs, which is what
a client in another language has. It is also the recipe that such a client follows to sign.
"""

import json
import struct
from base64 import b64decode, b64encode
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from nacl.signing import SigningKey, VerifyKey

from tests.support.reference.second_implementation import (
    Ledger,
    Timestamp,
    certifiers,
    check_evidence,
    decode,
    domain,
    encode,
    load_consortium,
    merkle_root,
    quorum,
    sized,
    store_consortium,
    subtree_root,
    witnesses,
)
from tests.support.reference.second_protocol_2 import LedgerOfBothVersions
from tests.support.reference.second_protocol_3 import LedgerOfAllVersions
from tests.support.reference.second_segments import read_leaves, root_of
from twinledger.v1.block_pb2 import BlockBody
from twinledger.v1.operation_pb2 import CreateTwin, Operation, PropertyChange
from twinledger.v1.read_token_pb2 import ReadToken, ReadTokenBody
from twinledger.v1.transaction_pb2 import Author, SignedTransaction, TransactionBody
from twinledger.v1.value_pb2 import Value

FILE = Path(__file__).resolve().parents[4] / "docs" / "formats" / "vectors.json"
VECTORS = json.loads(FILE.read_text(encoding="ascii"))
GENESIS, BLOCKS = VECTORS["genesis"], VECTORS["blocks"]
OF_PROTOCOL_2 = json.loads(FILE.with_name("vectors-2.json").read_text(encoding="ascii"))
OF_PROTOCOL_3 = json.loads(FILE.with_name("vectors-3.json").read_text(encoding="ascii"))


def genesis_parts() -> tuple[bytes, list[str]]:
    """The body that is agreed on, and the lines of signatures."""
    body, lines = GENESIS["file"].encode().split(b"\n\n")
    return body + b"\n", lines.decode().splitlines()


def plain(tagged: dict[str, Any]) -> Any:
    """The value that stands in a vector with its kind."""
    ((kind, value),) = tagged.items()
    return PLAIN[kind](value)


PLAIN: dict[str, Callable[[Any], Any]] = {
    "null": lambda _value: None,
    "bool": bool,
    "int": int,
    "double": float,
    "string": str,
    "bytes": bytes.fromhex,
    "timestamp": lambda value: Timestamp(int(value)),
    "list": lambda items: [plain(item) for item in items],
    "map": lambda items: {key: plain(item) for key, item in items.items()},
}


@pytest.mark.parametrize("case", VECTORS["values"])
def test_values(case: dict[str, Any]):
    raw = bytes.fromhex(case["encoded"])
    assert encode(plain(case["value"])) == raw
    assert encode(decode(raw)) == raw


@pytest.mark.parametrize("case", VECTORS["trees"])
def test_trees(case: dict[str, Any]):
    assert merkle_root([bytes.fromhex(leaf) for leaf in case["leaves"]]).hex() == case["root"]


def test_the_chain_id():
    assert domain("genesis", genesis_parts()[0]).hex() == GENESIS["chain_id"]


def test_every_founder_signed_the_genesis_file():
    body, lines = genesis_parts()
    founders = {
        f"{member['name']}/{admin['name']}": admin["public_key"]
        for member in json.loads(body)["members"]
        for admin in member["admins"]
    }
    assert [line.split(" ")[:2] for line in lines] == [
        ["\u2014", name] for name in sorted(founders)
    ]
    for line in lines:
        _, name, signature = line.split(" ")
        message = b"twinledger/v1/sign-genesis\0" + bytes.fromhex(GENESIS["chain_id"])
        key = VerifyKey(bytes.fromhex(founders[name]))
        key.verify(message, b64decode(signature, validate=True))


def test_the_recipe_for_signing():
    case = VECTORS["signing"]
    key = SigningKey(bytes.fromhex(case["seed"]))
    created = case["create_twin"]
    value = Value(double_value=created["set"]["double_value"])
    change = PropertyChange(path=created["set"]["path"], set=value)
    body = TransactionBody(
        chain_id=bytes.fromhex(case["chain_id"]),
        authors=[Author(identity=case["identity"], public_key=bytes(key.verify_key), suite=1)],
        expires_at_us=int(case["expires_at_us"]),
        salt=bytes.fromhex(case["salt"]),
        operations=[
            Operation(create_twin=CreateTwin(twin_id=created["twin_id"], changes=[change]))
        ],
    ).SerializeToString()
    signature = key.sign(b"twinledger/v1/sign-transaction\0" + body).signature
    signed = SignedTransaction(body=body, signatures=[signature]).SerializeToString()
    assert bytes(key.verify_key).hex() == case["public_key"]
    assert body.hex() == case["body"]
    assert domain("transaction", body).hex() == case["transaction_id"]
    assert signature.hex() == case["signature"]
    assert signed.hex() == case["signed_transaction"]


def test_the_recipe_for_signing_a_group():
    def parent(*children: bytes) -> bytes:
        return sha256(b"\1" + min(children) + max(children)).digest()

    case, key = VECTORS["signed_group"], SigningKey(bytes.fromhex(VECTORS["signing"]["seed"]))
    a, b, c, d, e = (sha256(b"\0" + bytes.fromhex(i)).digest() for i in case["transaction_ids"])
    ab, cd = parent(a, b), parent(c, d)
    signature = key.sign(b"twinledger/v1/sign-group\0" + parent(parent(ab, cd), e)).signature
    paths = [b + cd + e, a + cd + e, d + ab + e, c + ab + e, parent(ab, cd)]
    assert [(b"\2" + signature + path).hex() for path in paths] == case["signatures"]


def test_the_recipe_for_a_read_token():
    case = VECTORS["read_token"]
    body = ReadTokenBody(
        chain_id=bytes.fromhex(case["chain_id"]),
        node=case["node"],
        method=case["method"],
        identity=case["identity"],
        issued_at_us=int(case["issued_at_us"]),
        expires_at_us=int(case["expires_at_us"]),
    ).SerializeToString()
    key = SigningKey(bytes.fromhex(case["seed"]))
    signature = key.sign(b"twinledger/v1/read-token\0" + body).signature
    token = ReadToken(body=body, signature=signature).SerializeToString()
    assert body.hex() == case["body"]
    assert signature.hex() == case["signature"]
    assert token.hex() == case["token"]


def test_the_recipe_for_committing_to_content():
    case = VECTORS["content"]
    value, salt = bytes.fromhex(case["value"]), bytes.fromhex(case["salt"])
    labels = {"media_type": "", "name": ""}
    header = encode({"chunks": sha256(value).digest(), **labels, "salt": salt, "size": len(value)})
    assert header.hex() == case["header"]
    committed = {key: case[key] for key in ("author", "path", "twin_id")}
    committed["chain_id"] = bytes.fromhex(case["chain_id"])
    committed["header"] = sha256(b"twinledger/v1/content-header\0" + header).digest()
    assert sha256(b"twinledger/v1/content\0" + encode(committed)).hexdigest() == case["commitment"]


def test_the_statement_of_a_holder():
    case, key = VECTORS["content"], SigningKey(bytes.fromhex(VECTORS["signing"]["seed"]))
    statement = case["statement"]
    numbers = ("destroyed", "height", "holds", "missing", "time_us")
    fields: dict[str, Any] = {name: int(statement[name]) for name in numbers}
    fields |= {"chain_id": bytes.fromhex(case["chain_id"]), "member": "utility", "problem": ""}
    body = encode({**fields, "path": case["path"], "twin_id": case["twin_id"]})
    assert body.hex() == statement["body"]
    assert (
        key.sign(b"twinledger/v1/sign-holding\0" + body).signature.hex() == statement["signature"]
    )


def test_the_leaf_of_a_policy():
    """Two rules by path, and the sign-off of handing over."""
    case = VECTORS["policy"]
    rules = (
        f" everyone REVOKE=5 {case['expires_at_us']}\n"
        "reported/level member:maker:device GRANT=2 never"
    )
    salt = decode(bytes.fromhex(case["leaf"]))["salt"]
    leaf = {"rules": rules, "salt": salt, "sign_offs": "=8 never 1 member:maker"}
    assert encode(leaf).hex() == case["leaf"]


@pytest.mark.parametrize("case", VECTORS["entries"])
def test_log_entries(case: dict[str, Any]):
    numbers = struct.pack(">QQB", case["index"], case["term"], case["kind"])
    payload = sha256(bytes.fromhex(case["payload"])).digest()
    content = bytes.fromhex(case["previous"]) + numbers + payload
    assert domain("entry", content).hex() == case["hash"]


def test_the_log_begins_with_the_chain_id_and_holds_the_blocks():
    entries = VECTORS["entries"]
    before = [GENESIS["chain_id"], *[entry["hash"] for entry in entries[:-1]]]
    assert [entry["previous"] for entry in entries] == before
    assert [entry["payload"] for entry in entries[:3]] == [block["payload"] for block in BLOCKS]
    assert [entry["index"] for entry in entries[:3]] == [block["height"] for block in BLOCKS]


def test_the_ledger_that_the_blocks_make():
    """Genesis and the payloads lead to the headers, and to every value that the blocks wrote."""
    ledger, state = Ledger(GENESIS["file"].encode()), dict[str, bytes]()
    for block in [GENESIS, *BLOCKS]:
        if block is not GENESIS:
            ledger.execute(block["term"], 1, bytes.fromhex(block["payload"]))
        assert ledger.header.hex() == block["header"]
        assert domain("header", ledger.header).hex() == block["header_hash"]
        for row in block["writes"]:
            state.pop(row["key"], None)
            if row["value"] is not None:
                state[row["key"]] = bytes.fromhex(row["value"])
        assert ledger.state == state
        for name in ("transactions", "receipts"):
            leaves = [bytes.fromhex(raw) for raw in block[name]]
            assert merkle_root(leaves).hex() == block[f"{name}_root"]
            assert block[f"{name}_root"] in block["header"]
        receipts = [decode(bytes.fromhex(raw)) for raw in block["receipts"]]
        assert [outcome for _, _, outcome, _ in receipts] == block["outcomes"]
    twin = decode(ledger.state["twin/pump-7"])
    history = {"twin_id": "pump-7", "version": twin["version"], "head": twin["history"].hex()}
    assert history == VECTORS["history"]


def write(leaves: dict[bytes, bytes], changes: list[dict[str, Any]]) -> bytes:
    """Makes changes of the state tree and returns its root."""
    for change in changes:
        path = domain("state-path", change["key"].encode())
        leaves.pop(path, None)
        if change["value"] is not None:
            leaves[path] = domain("state-value", bytes.fromhex(change["value"]))
    return subtree_root(leaves)


def write_twin(leaves: dict[bytes, bytes], changes: list[dict[str, Any]]) -> bytes:
    """Makes changes of a twin's own tree and returns its root."""
    for change in changes:
        path = domain("twin-path", change["key"].encode())
        leaves.pop(path, None)
        if change["record"] is not None:
            content = bytes.fromhex(change["salt"]) + bytes.fromhex(change["record"])
            leaves[path] = domain("twin-value", content)
    return subtree_root(leaves)


TREES = [("state", write), ("twin", write_twin)]


@pytest.mark.parametrize(("tree_of", "write"), TREES)
def test_the_trees_of_the_state_and_of_a_twin(
    tree_of: str, write: Callable[[dict[bytes, bytes], list[Any]], bytes]
):
    leaves: dict[bytes, bytes] = {}
    for step in VECTORS[f"{tree_of}_tree"]["steps"]:
        assert write(leaves, step["changes"]).hex() == step["root"]


def turn(path: bytes, depth: int) -> int:
    return path[depth // 8] >> (7 - depth % 8) & 1


def proven_end(root: bytes, path: bytes, value: bytes | None, proof: bytes) -> int:
    """Checks a state proof as the page says and tells its end."""
    form, end, depth = struct.unpack(">BBH", proof[:4])
    assert (form, end in (1, 2, 3), depth <= 256) == (1, True, True)
    start = 4 + (depth + 7) // 8
    bits = [turn(proof[4:start], level) for level in range(depth)]
    hashes = [proof[at : at + 32] for at in range(start, len(proof), 32)]
    assert len(proof) == start + 32 * (sum(bits) + (2 if end == 3 else 0))
    assert not depth or bits[-1]
    computed = bytes(32)
    if end == 1:
        assert value is not None
        computed = domain("state-leaf", path + value)
    elif end == 3:
        other = hashes[-2]
        assert other != path
        assert [turn(other, level) for level in range(depth)] == [
            turn(path, level) for level in range(depth)
        ]
        computed = domain("state-leaf", other + hashes[-1])
    for level in range(depth - 1, -1, -1):
        beside = hashes[sum(bits[:level])] if bits[level] else bytes(32)
        computed = domain(
            "state-node", beside + computed if turn(path, level) else computed + beside
        )
    assert computed == root
    return int(end)


@pytest.mark.parametrize(("tree_of", "write"), TREES)
def test_state_proofs(tree_of: str, write: Callable[[dict[bytes, bytes], list[Any]], bytes]):
    case = VECTORS[f"{tree_of}_tree"]
    leaves: dict[bytes, bytes] = {}
    root = [write(leaves, step["changes"]) for step in case["steps"]][-1]
    for row in case["proofs"]:
        path = domain(f"{tree_of}-path", row["key"].encode())
        assert proven_end(root, path, leaves.get(path), bytes.fromhex(row["proof"])) == row["end"]
        assert (row["end"] == 1) == (path in leaves)
    assert {row["end"] for row in case["proofs"]} == {1, 2, 3}


def inclusion(index: int, leaves: list[bytes]) -> bytes:
    """RFC 9162, section 2.1.3.1."""
    if len(leaves) == 1:
        return b""
    split = 1 << (len(leaves) - 1).bit_length() - 1
    if index < split:
        return inclusion(index, leaves[:split]) + merkle_root(leaves[split:])
    return inclusion(index - split, leaves[split:]) + merkle_root(leaves[:split])


def consistency(first: int, leaves: list[bytes], whole: bool = True) -> bytes:
    """RFC 9162, section 2.1.4.1."""
    if first == len(leaves):
        return b"" if whole else merkle_root(leaves)
    split = 1 << (len(leaves) - 1).bit_length() - 1
    if first <= split:
        return consistency(first, leaves[:split], whole) + merkle_root(leaves[split:])
    return consistency(first - split, leaves[split:], False) + merkle_root(leaves[:split])


def test_the_history_tree():
    case = VECTORS["history_tree"]
    leaves = [bytes.fromhex(leaf) for leaf in VECTORS["trees"][-1]["leaves"]]
    for row in case["inclusion"]:
        assert inclusion(row["index"], leaves[: row["size"]]).hex() == row["proof"]
    for row in case["consistency"]:
        assert consistency(row["first"], leaves[: row["second"]]).hex() == row["proof"]
    headers = [bytes.fromhex(block["header"]) for block in [GENESIS, *BLOCKS]]
    assert case["headers"] == {"size": len(headers), "root": merkle_root(headers).hex()}


def key_id(name: str, kind: int, public_key: bytes) -> bytes:
    return sha256(name.encode() + b"\n" + bytes([kind]) + public_key).digest()[:4]


def note_line(name: str, content: bytes) -> str:
    return f"\u2014 {name} {b64encode(content).decode()}\n"


def test_the_head_its_cosignatures_and_the_certificate():
    case = VECTORS["heads"]
    headers = [bytes.fromhex(block["header"]) for block in [GENESIS, *BLOCKS]]
    origin = f"twinledger/{case['chain_id']}"
    root = b64encode(merkle_root(headers)).decode()
    text = f"{origin}\n{len(headers)}\n{root}\n"
    assert case["checkpoint"] == text
    rows = []
    for witness in sorted(case["witnesses"], key=lambda row: row["name"]):
        key = SigningKey(bytes.fromhex(witness["seed"]))
        message = f"cosignature/v1\ntime {witness['timestamp_s']}\n{text}".encode()
        stamp = struct.pack(">Q", witness["timestamp_s"])
        content = key_id(witness["name"], 4, bytes(key.verify_key)) + stamp
        rows.append(note_line(witness["name"], content + key.sign(message).signature))
    n = len(rows)
    assert case["quorum"] == (n + (n - 1) // 3) // 2 + 1
    assert case["certificate"] == text + "\n" + "".join(rows)
    log = SigningKey(bytes.fromhex(case["log_line"]["seed"]))
    content = key_id(origin, 1, bytes(log.verify_key)) + log.sign(text.encode()).signature
    assert case["log_line"]["line"] == note_line(origin, content)


def test_the_form_of_a_snapshot_and_of_the_certificates_beside_it():
    case = VECTORS["snapshot"]
    headers = [bytes.fromhex(block["header"]) for block in [GENESIS, *BLOCKS]]
    records = [(b"h" + struct.pack(">Q", height), raw) for height, raw in enumerate(headers)]
    updates = b"".join(sized(listed_update(update)) for update in case["updates"])
    records.append((b"v" + struct.pack(">Q", 1), updates))
    assert case["records"] == [{"key": key.hex(), "value": raw.hex()} for key, raw in records]
    chunks = {b"h": b"", b"v": b""}  # nothing here is so large that a kind needs two
    for key, raw in records:
        chunks[key[:1]] += struct.pack(">II", len(key), len(raw)) + key + raw
    assert case["chunks"] == [chunk.hex() for chunk in chunks.values()]
    fields = {
        "format": 1,
        "chain_id": bytes.fromhex(GENESIS["chain_id"]),
        "height": len(headers) - 1,
        "term": int(case["term"]),
        "entry_hash": bytes(32),
        "header_hash": domain("header", headers[-1]),
        "configuration": bytes.fromhex(case["configuration"]),
        "kinds": b"hv",
        "chunks": b"".join(domain("snapshot-chunk", each) for each in chunks.values()),
    }
    manifest = encode(fields)
    assert case["manifest"] == manifest.hex()
    assert case["id"] == domain("snapshot", manifest).hex()
    assert case["certificates"] == encode([VECTORS["heads"]["certificate"].encode()]).hex()


def listed_update(update: dict[str, Any]) -> bytes:
    position = (update["version"], update["transaction_index"], update["operation_index"])
    ending = bytes.fromhex(update["history_id"]) + str(update["twin"]).encode()
    return struct.pack(">QII", *position) + ending


def forked(leaf: bytes) -> list[bytes]:
    leaves = [bytes.fromhex(raw) for raw in VECTORS["trees"][-1]["leaves"]]
    return [*leaves[:3], leaf, *leaves[4:]]


def test_evidence():
    """A witness signed one tree at the smaller size and another at the larger.

    In the last case the first was signed by the key that the witness had before.
    """
    case = VECTORS["heads"]
    seeds = {row["name"]: bytes.fromhex(row["seed"]) for row in case["witnesses"]}
    second = int(case["witnesses"][0]["timestamp_s"])
    one, two = forked(b"1"), forked(b"2")
    liar, another, _ = seeds
    cases = [(6, 6, liar), (4, 7, liar), (5, 7, another)]
    for row, (smaller, larger, by) in zip(VECTORS["evidence"], cases, strict=True):
        accused, before = (SigningKey(seeds[name]) for name in (row["witness"], by))
        roots = merkle_root(one[:smaller]), merkle_root(two[:larger])
        heads = [(smaller, roots[0], before), (larger, roots[1], accused)]
        fields: dict[str, Any] = {}
        by_rank = sorted(heads, key=lambda head: head[:2])
        for name, (size, root, key) in zip(("smaller", "larger"), by_rank, strict=True):
            text = f"twinledger/{case['chain_id']}\n{size}\n{b64encode(root).decode()}\n"
            signed = key.sign(f"cosignature/v1\ntime {second}\n{text}".encode()).signature
            fields |= {
                f"{name}_key": bytes(key.verify_key),
                f"{name}_root": root,
                f"{name}_signature": signed,
                f"{name}_size": size,
                f"{name}_time_s": second,
            }
        within = merkle_root(two[:smaller]) if smaller < larger else max(roots)
        fields |= {
            "format": 1,
            "key": bytes(accused.verify_key),
            "origin": f"twinledger/{case['chain_id']}",
            "path": consistency(smaller, two[:larger]),
            "within": within,
            "witness": row["witness"],
        }
        assert encode(fields).hex() == row["evidence"]
        check_evidence(fields)


def test_executed_evidence_disqualifies_the_key_and_leaves_its_members_seat():
    case = VECTORS["disqualification"]
    state = {"consortium": encode(plain(case["before"]))}
    consortium, evidence = load_consortium(state), decode(bytes.fromhex(case["evidence"]))
    member, node_id = evidence["witness"].split("/")
    node = consortium["members"][member]["nodes"][node_id]
    assert case["key"] == f"evidence/{node['witness_key'].hex()}"
    node["disqualified"] = True
    consortium["set_number"] += 1
    store_consortium(state, consortium)
    assert state["consortium"].hex() == case["after"]
    leaf = {"evidence": bytes.fromhex(case["evidence"]), "height": int(case["height"])}
    assert encode(leaf | {"submitter": case["submitter"]}).hex() == case["leaf"]
    _, seats = certifiers(consortium)
    assert len(witnesses(consortium)) == len(case["witnesses"]) == len(seats) - 1
    assert quorum(consortium) == case["quorum"]


@pytest.mark.parametrize(
    ("vectors", "reader", "before"),
    [(OF_PROTOCOL_2, LedgerOfBothVersions, 1), (OF_PROTOCOL_3, LedgerOfAllVersions, 3)],
    ids=["2", "3"],
)
def test_a_chain_that_begins_with_a_later_protocol_has_its_headers_and_writes(
    vectors, reader, before
):
    genesis = vectors["genesis"]
    ledger, state = reader(genesis["file"].encode()), dict[str, str | None]()
    assert ledger.chain_id.hex() == genesis["chain_id"]
    assert decode(ledger.state["protocol"]) == {
        "activation_height": 0,
        "before": before,
        "version": 2,
    }
    for block in (genesis, *vectors["blocks"]):
        if block is not genesis:
            signed = map(bytes.fromhex, block["transactions"])
            body = BlockBody(time_us=int(block["time_us"]), transactions=signed)
            ledger.execute(block["term"], 1, body.SerializeToString())
        assert ledger.header.hex() == block["header"]
        state |= {each["key"]: each["value"] for each in block["writes"]}
        written = {key: bytes.fromhex(value) for key, value in state.items() if value}
        assert written == ledger.state


@pytest.mark.parametrize(
    "name", ["sample_changes", "approval", "approval_ground", "proposal_basis"]
)
def test_each_hash_of_protocol_2_is_that_of_its_value(name: str):
    case, prefix = OF_PROTOCOL_2["hashes"][name], name.replace("_", "-")
    start = domain(prefix, bytes.fromhex(case["salt"])) if "salt" in case else b""
    assert domain(prefix, start + encode(plain(case["value"]))).hex() == case["hash"]


def test_the_anchor_of_format_3_reads_as_format_2_and_gives_the_chain_id():
    genesis = OF_PROTOCOL_3["genesis"]
    anchor, body = bytes.fromhex(genesis["anchor"]), genesis["file"].partition("\n\n")[0]
    assert domain("genesis", anchor).hex() == genesis["chain_id"]
    assert json.loads(anchor) == json.loads(body) | {"format": 2}


def test_each_file_of_protocol_3_has_the_root_that_a_block_commits():
    committed = "".join(raw for each in OF_PROTOCOL_3["blocks"] for raw in each["transactions"])
    assert [each["kind"] for each in OF_PROTOCOL_3["files"]] == ["segment", "segment", "seal"]
    for each in OF_PROTOCOL_3["files"]:
        assert root_of(read_leaves(bytes.fromhex(each["file"]))).hex() == each["root"]
        assert each["root"] in committed
