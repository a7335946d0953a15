"""The part of `export_format_1.py` that runs on the code of commit 683107f.

It takes its task as JSON in its only argument, and prints one JSON list per line: first each
["twin", ...], then ["source", ...], then each ["update", ...]. It can use nothing of today's code.
"""

import json
import sys
from importlib import import_module
from typing import Any

client: Any = import_module("twinledger.client")
values: Any = import_module("twinledger.client.json_values")
operations: Any = import_module("twinledger.client.operation_json")


def emit(kind: str, **content: Any) -> None:
    """Prints one line."""
    print(json.dumps([kind, content]))


def emit_twin(ledger: Any, twin_id: str) -> int:
    """Prints a twin with what its policy amounts to, and returns its version."""
    twin, policy = ledger.twins.get(twin_id), ledger.access.policy(twin_id)
    revoked = [each for each in policy.rules if each.effect is client.Effect.REVOKE]
    restricts = any(client.Permission.READ in each.permissions for each in revoked)
    emit(
        "twin",
        id=twin.id,
        model=twin.model,
        owner=twin.owner,
        reported={path: values.value_to_json(it) for path, it in twin.reported.items()},
        desired={path: values.value_to_json(it) for path, it in twin.desired.items()},
        retired=twin.retired,
        successor=twin.successor or "",
        relationships=sorted((each.name, each.target_id) for each in twin.relationships),
        left_out={
            "ACCESS_RULES": len(policy.rules),
            "SIGN_OFFS": len(policy.sign_offs),
            "READ_RESTRICTIONS": int(restricts),
            "UNSEEN_POLICIES": int(policy.partial and not restricts),
            "PARTIAL_TWINS": int(twin.partial),
        },
    )
    return int(twin.version)


def emit_history(ledger: Any, twin_id: str, last: int) -> None:
    """Prints a twin's updates through a version, and a ["gap", ...] if some cannot be read."""
    gaps = set[str]()
    try:
        for update in ledger.twins.history(twin_id):
            if update.version > last:
                break
            if update.withheld:
                gaps.add("PARTIAL_HISTORIES")
                continue
            origin = update.origin
            emit(
                "update",
                twin=twin_id,
                version=update.version,
                height=origin.cursor.height,
                block_time_us=origin.block_time_us,
                observed_at_us=origin.observed_at_us,
                authors=origin.authors,
                transaction_id=origin.transaction_id.hex(),
                operation=operations.operation_to_json(update.operation),
            )
    except client.LedgerError as error:
        if error.code is not client.Code.PRUNED:
            raise
        gaps.add("PRUNED_HISTORIES")
    if gaps:
        emit("gap", **dict.fromkeys(gaps, 1))


def read(task: dict[str, Any]) -> None:
    """Prints the ledger."""
    profile = client.Profile.load(task["profile"])
    if task["devnet"] and not task["key"]:
        identity = import_module("twinledger.devnet.layout").Layout.load(task["devnet"]).identity()
    elif key := task["key"] or profile.key:
        identity = client.Identity.load(key)
    else:
        sys.exit("The profile names no key. Add --key with the key of an admin or auditor.")
    with client.connect_sync(profile=profile, identity=identity, verify=task["verify"]) as ledger:
        versions = {each.id: emit_twin(ledger, each.id) for each in ledger.twins.list()}
        # That client reads only the present. If no twin has changed by the end of a second list,
        # all were read as they are at any height between the two lists.
        header = ledger.head().header
        if versions != {each.id: each.version for each in ledger.twins.list()}:
            sys.exit("Twins changed during the export. Stop whatever writes, and try again.")
        emit(
            "source",
            chain_id=ledger.chain_id.hex(),
            height=header.height,
            block_time_us=header.time_us,
            exported_by=identity.name,
        )
        for twin_id, version in versions.items():
            emit_history(ledger, twin_id, version)


if __name__ == "__main__":
    try:
        read(json.loads(sys.argv[1]))
    except client.LedgerError as refusal:
        sys.exit(f"The old client failed: {refusal}")
