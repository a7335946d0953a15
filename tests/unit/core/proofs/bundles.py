"""Writes docs/formats/bundles.json: valid bundles of every kind, for other implementations.

python -m tests.unit.core.proofs.bundles > docs/formats/bundles.json
"""

import base64
import json
import sys
from dataclasses import replace
from typing import Any

from tests.support.execution.chain import UTILITY
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.ledger.wire import create, set_, update
from tests.support.proofs.cases import PUMP, cases, everything, recovered_world, world
from tests.support.proofs.world import World
from twinledger.client.operations import put_content
from twinledger.consensus import Configuration
from twinledger.core.consortium.configuration import CONFIGURATION_KEY
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.recovery.opening import configuration_of
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.content.header import Header, commitment
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building.histories import history_claim
from twinledger.core.proofs.building.reads import block_claim, updates_claim
from twinledger.core.proofs.bundle import Bundle, RecoveryProof
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.traces import encode_trace


def bundles() -> dict[str, Any]:
    """The chain, the head that some begin at, and every bundle with what it begins at."""
    head = next(case.head for case in cases() if case.head)
    return {
        "chain_id": world().genesis.chain_id.hex(),
        "trusted_head": base64.b64encode(head).decode(),
        "recovery": recovery(),
        "bundles": [
            {
                "name": case.name,
                "anchor": "trusted_head" if case.trusted else "chain_id",
                "file": base64.b64encode(case.raw).decode(),
            }
            for case in cases()
            if not case.trusted or case.name == "twin from a head"
        ],
        "second_chain": second_chain(),
    }


def second_chain() -> dict[str, Any]:
    """A chain in which a rule fires and content is put, and the files that show these."""
    ledger = World("rules and content")
    chain_id, price = ledger.genesis.chain_id, encode(4200)
    value = Header.describe([price], salt=bytes(32)).encode()
    file = Header.describe([b"Open the valve."], salt=bytes(range(32))).encode()
    puts = [
        put_content(
            PUMP, path, commitment(chain_id, PUMP, path, UTILITY.identity, raw), ["member:utility"]
        )
        for path, raw in (("reported/price", value), ("file/manual.txt", file))
    ]
    rule = definition('when reported.flow < 1 then create "Order" related by concerns raise dry')
    ledger.append(ledger.sign(*adopted(rule), create(PUMP, model=MODEL), *puts))
    ledger.append(ledger.sign(update(PUMP, set_("flow", 0.5))))
    (order,) = [key[5:].decode() for key in ledger.states[-1] if key.startswith(b"twin/rule-")]
    builder = ledger.builder()

    def opened(key: bytes, *opening: bytes) -> Claim:
        return replace(builder.property_claim(PUMP, key), opening=opening)

    claims: dict[str, Claim] = {
        "block with effects": block_claim(builder, 2),
        "history with effects": history_claim(builder, PUMP, None, everything, lambda *_: True),
        "transactions with effects": updates_claim(
            builder, PUMP, 0, 100, everything, lambda *_: True
        ),
        "opened value": opened(b"content/reported/price", value, price),
        "opened file": opened(b"content/file/manual.txt", file),
    }
    trace = encode_trace([builder.bundle(builder.twin_claim(TwinId(id_))) for id_ in (order, PUMP)])
    return {
        "chain_id": chain_id.hex(),
        "bundles": [
            {"name": name, "file": base64.b64encode(builder.bundle(claim)).decode()}
            for name, claim in claims.items()
        ],
        "trace": base64.b64encode(trace).decode(),
    }


def recovery() -> dict[str, Any]:
    """The recovery file of the bundles that lead through one, and what comes of it."""
    ledger = recovered_world()
    (file,) = [
        each.recovery
        for each in Bundle.decode(ledger.builder().bundle(ledger.builder().head_claim())).changes
        if isinstance(each, RecoveryProof)
    ]
    read = RecoveryFile.parse(file)
    height = read.fork.height
    before = decode(ledger.states[height][CONFIGURATION_KEY])
    assert isinstance(before, bytes)
    target = configuration_of(Configuration.decode(before), read)
    return {
        "file": base64.b64encode(file).decode(),
        "id": read.id.hex(),
        "consortium_before": ledger.states[height][CONSORTIUM_KEY].hex(),
        "consortium_after": ledger.states[height + 1][CONSORTIUM_KEY].hex(),
        "configuration_before": before.hex(),
        "entry_payload": target.encode().hex(),
        "state_key": "recovery/0000000001",
        "header": ledger.blocks[height + 1].header_bytes.hex(),
    }


def text() -> str:
    return json.dumps(bundles(), indent=1, ensure_ascii=True) + "\n"


if __name__ == "__main__":
    sys.stdout.write(text())
