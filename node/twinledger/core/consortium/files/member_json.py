"""The JSON form of a member's entry in genesis files and join files."""

from __future__ import annotations

import base64
from typing import Any

from twinledger.consensus import NodeId
from twinledger.core.consortium.distinct import first_duplicate
from twinledger.core.consortium.files.strict_json import StrictJson
from twinledger.core.consortium.members import Admin, Member
from twinledger.core.consortium.nodes import (
    Node,
    NodeCertificate,
    check_certificate_size,
    check_node_keys,
)
from twinledger.core.consortium.rules import ADMINS_MAX
from twinledger.core.ledger import keys, names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.untrusted import excerpt

_NODE_FIELDS = (
    "id",
    "peer_address",
    "client_address",
    "witness_key",
    "log_key",
    "certificate",
    "valid_until_us",
)


def member_content(member: Member) -> dict[str, Any]:
    """Returns the entry of a member that has one node with one certificate."""
    (node,) = member.nodes
    (certificate,) = node.certificates
    return {
        "name": member.name,
        "admins": [{"name": a.name, "public_key": a.public_key.hex()} for a in member.admins],
        "node": {
            "id": node.node_id,
            "peer_address": node.peer_address,
            "client_address": node.client_address,
            "witness_key": node.witness_key.hex(),
            "log_key": node.log_key.hex(),
            "certificate": base64.b64encode(certificate.der).decode(),
            "valid_until_us": certificate.valid_until_us,
        },
    }


def read_member(json: StrictJson, value: Any, where: str) -> Member:
    """Parses a member's entry. Errors have the code of the file that ``json`` reads."""
    content = json.fields(value, where, ("name", "admins", "node"))
    admins = [
        _admin(json, item, f"{where}.admins[{i}]")
        for i, item in enumerate(json.items(content["admins"], f"{where}.admins"))
    ]
    if len(admins) > ADMINS_MAX:
        raise json.refusal(f"{where} has more than {ADMINS_MAX} admins")
    twice = first_duplicate([admin.name for admin in admins])
    if twice is not None:
        raise json.refusal(f"the admin of {where} {excerpt(twice)} appears twice")
    name = json.name(content["name"], f"{where}.name")
    node = f"{where}.node"
    parsed = _node(json, content["node"], node)
    if not names.is_node_of(parsed.node_id, name):
        raise json.refusal(f"{node}.id is not {name}-SUFFIX, the suffix without '-'")
    return Member(MemberName(name), tuple(sorted(admins, key=lambda admin: admin.name)), (parsed,))


def _admin(json: StrictJson, value: Any, where: str) -> Admin:
    content = json.fields(value, where, ("name", "public_key"))
    public_key = json.hex_key(content["public_key"], f"{where}.public_key")
    try:
        keys.check_public_key(public_key)
    except LedgerError as error:
        raise json.refusal(f"{where}.public_key: {error.detail}") from None
    return Admin(json.name(content["name"], f"{where}.name"), public_key)


def _node(json: StrictJson, value: Any, where: str) -> Node:
    content = json.fields(value, where, _NODE_FIELDS)
    der = json.base64(content["certificate"], f"{where}.certificate")
    until = json.integer(content["valid_until_us"], f"{where}.valid_until_us", 0, INT_MAX)
    node = Node(
        node_id=NodeId(json.name(content["id"], f"{where}.id")),
        peer_address=json.address(content["peer_address"], f"{where}.peer_address"),
        client_address=json.address(content["client_address"], f"{where}.client_address"),
        voter=True,
        witness_key=json.hex_key(content["witness_key"], f"{where}.witness_key"),
        log_key=json.hex_key(content["log_key"], f"{where}.log_key"),
        certificates=(NodeCertificate(der, until),),
    )
    try:
        check_certificate_size(der)
        check_node_keys(node)
    except LedgerError as error:
        raise json.refusal(f"{where}: {error.detail}") from None
    return node
