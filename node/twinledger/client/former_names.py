"""Names that the SDK had before 1.0.0. They work, but type checkers do not know them.

The package imports its parts on first use, and then calls `attach`, so this module imports none of
them before it is needed.
"""

import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Final

RENAMED: Final = {"NodeRecord": "Node", "ReceiptEvent": "Event"}
"""The present name of each class that had another one."""


def _part(name: str) -> Any:
    return import_module(f"twinledger.{name}")


def _converter(module: str, function: str) -> Any:
    """Returns a `from_message` that calls a function of the SDK's records."""

    def from_message(message: Any) -> Any:
        return getattr(_part(f"client.records.{module}"), function)(message)

    return staticmethod(from_message)


def _widest(reader: str) -> Any:
    """Returns a `from_message` that calls a reader of the entries of policies."""

    def from_message(message: Any) -> Any:
        read = getattr(_part("twins.access_rules"), reader)
        return read(message, _part("ledger.limits").WIDEST_LIMITS)

    return staticmethod(from_message)


def _subject_text(subject: Any) -> Any:
    return getattr(subject, "text", subject)


def _rule_message(self: Any) -> Any:
    return _part("client.operations").rule(
        _subject_text(self.subject),
        self.permissions,
        path=self.path,
        effect=self.effect,
        expires_at=self.expires_at_us,
    )


@dataclass(frozen=True, slots=True)
class AccessRule:
    """An access rule whose subject is a text. A policy that is read has `Rule`s instead."""

    path: str
    subject: str
    effect: Any
    permissions: Any
    expires_at_us: int | None = None

    to_message = _rule_message

    @classmethod
    def from_message(cls, message: Any) -> "AccessRule":
        """Reads its message."""
        rule = _widest("read_rule")(message)
        return cls(rule.path, rule.subject.text, rule.effect, rule.permissions, rule.expires_at_us)


def _sign_off_message(self: Any) -> Any:
    return _part("client.operations").sign_off(
        self.required,
        [*map(_subject_text, self.parties)],
        self.permissions,
        path=self.path,
        expires_at=self.expires_at_us,
    )


def _node_from_message(message: Any) -> Any:
    nodes = _part("consortium.nodes")
    return nodes.Node(
        message.node_id,
        message.peer_address,
        message.client_address,
        message.voter,
        message.witness_key,
        message.log_key,
        tuple(nodes.NodeCertificate(c.der, c.valid_until_us) for c in message.certificates),
        message.disqualified,
    )


def _trusted(self: Any) -> Any:
    return _part("credentials.profile").TrustedNode.of(self)


def _cursor(height: int, index: int) -> Any:
    return _part("client.records.receipts").Cursor(height, index)


def _calls(ledger: Any) -> dict[str, Any]:
    """Returns the former calls of the asynchronous or the blocking client."""
    from twinledger.arguments.checking import checked  # noqa: PLC0415 - loaded by now
    from twinledger.client.sending import transactions  # noqa: PLC0415

    @checked
    def signed(self: Any, item: transactions.TransactionInput) -> transactions.SignedTransaction:
        """Does what `sign_many` does, for one item."""
        transaction: transactions.SignedTransaction = self.sign_many([item])[0]
        return transaction

    return {"governed": ledger.consortium, "signed": signed}


def _changes_of(
    reported: Any = None, desired: Any = None, delete: Any = (), increment: Any = None
) -> Any:
    """Returns the changes that `update_twin` makes of these arguments."""
    operations = _part("client.operations")
    changes = operations.property_changes(reported, desired, (), increment)
    return [*map(operations.delete_property, delete), *changes]


def _codes(code: Any) -> dict[str, Any]:
    return {
        "BAD_RULE": code.BAD_ACCESS_RULE,
        "RULE_NOT_FOUND": code.NO_SUCH_POLICY_ENTRY,
        "TOO_MANY_RULES": code.POLICY_TOO_LARGE,
    }


_Members = dict[str, Any] | Callable[[Any], dict[str, Any]]

_pending: Final[dict[tuple[str, str], _Members]] = {
    ("client.ledger", "Ledger"): _calls,
    ("client.blocking.generated", "SyncLedger"): _calls,
    ("client.operations", ""): {"changes_of": _changes_of},
    ("client.proofs", "TrustedHead"): {"standing": property(lambda head: head.trust)},
    ("client.records.chain", "Block"): {
        "end": property(lambda block: _cursor(block.height, max(0, len(block.transactions) - 1)))
    },
    ("client.records.consortium", "ConsortiumState"): {
        "name": property(lambda state: state.consortium.name),
        "members": property(lambda state: state.consortium.members),
        "client_addresses": property(lambda state: state.consortium.client_addresses),
    },
    ("client.sending.transactions", "SignedTransaction"): {
        "expired": property(lambda signed: time.time_ns() // 1000 > signed.expires_at_us)
    },
    ("consortium.identities", "IdentityRecord"): {
        "from_message": _converter("consortium", "identity_from_message"),
        "of": staticmethod(lambda record: record),
    },
    ("consortium.members", "Consortium"): lambda kind: {
        "client_addresses": property(lambda c: tuple(node.client_address for _, node in c.nodes)),
        "trusted_nodes": property(lambda c: tuple(_trusted(node) for _, node in c.nodes)),
        "from_message": staticmethod(lambda message: kind.decode(message.record)),
    },
    ("consortium.nodes", "Node"): {
        "from_message": staticmethod(_node_from_message),
        "trusted": _trusted,
    },
    ("ledger.errors", "Code"): _codes,
    ("twins.access_rules", "Rule"): {
        "from_message": _widest("read_rule"),
        "to_message": _rule_message,
    },
    ("twins.access_rules", "SignOff"): {
        "from_message": _widest("read_sign_off"),
        "to_message": _sign_off_message,
    },
    ("twins.records", "Origin"): {
        "cursor": property(lambda origin: _cursor(origin.height, origin.index)),
        "from_message": _converter("twins", "origin_from_message"),
    },
    ("twins.records", "Property"): {"from_message": _converter("twins", "_property")},
    ("twins.records", "Relationship"): {"from_message": _converter("twins", "_relationship")},
}
"""The members that are not attached yet, by module and class; an empty name is the module."""


def attach() -> None:
    """Gives the classes and modules that are loaded by now their former members."""
    for module_name, class_name in list(_pending):
        module = sys.modules.get(f"twinledger.{module_name}")
        owner = getattr(module, class_name, None) if class_name else module
        if owner is not None and (members := _pending.pop((module_name, class_name), None)):
            for name, member in (members(owner) if callable(members) else members).items():
                setattr(owner, name, member)
