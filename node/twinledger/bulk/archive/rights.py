"""The JSON form of rights and sign-offs in an archive."""

from collections.abc import Iterable
from typing import Any

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.access_rules import (
    AnyRule,
    Effect,
    Permission,
    Rule,
    SignOff,
    read_rule,
    read_sign_off,
)
from twinledger.v1 import access_pb2

_EFFECTS = {"grant": Effect.GRANT, "denial": Effect.REVOKE}
_SIGN_OFF = "sign-off"


def right_to_json(right: AnyRule | SignOff) -> dict[str, Any]:
    """Returns the fields of a right or a sign-off."""
    common = {
        "path": right.path,
        "permissions": [name.lower() for name in _names(right.permissions)],
        "expires_at_us": right.expires_at_us,
    }
    if isinstance(right, SignOff):
        parties = [party.text for party in right.parties]
        return {"kind": _SIGN_OFF, "required": right.required, "parties": parties, **common}
    kind = next(name for name, effect in _EFFECTS.items() if effect is right.effect)
    return {"kind": kind, "subject": right.subject.text, **common}


def right_from_json(entry: Any) -> Rule | SignOff:
    """Does the reverse, and checks the result as the ledger would.

    Raises:
        LedgerError: FILE_UNREADABLE, or the error of `read_rule` or `read_sign_off`.
    """
    try:
        common = {
            "path": entry["path"],
            "permissions": [f"PERMISSION_{name.upper()}" for name in entry["permissions"]],
            "expires_at_us": entry["expires_at_us"],
        }
        if entry["kind"] == _SIGN_OFF:
            terms = access_pb2.SignOff(
                required=entry["required"], parties=entry["parties"], **common
            )
            return read_sign_off(terms, WIDEST_LIMITS)
        effect = access_pb2.Effect.ValueType(_EFFECTS[entry["kind"]])
        rule = access_pb2.AccessRule(subject=entry["subject"], effect=effect, **common)
        return read_rule(rule, WIDEST_LIMITS)
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        detail = f"expected a grant, a denial or a sign-off ({excerpt(str(error))})"
        raise LedgerError(Code.FILE_UNREADABLE, detail) from None


def _names(permissions: Permission) -> Iterable[str]:
    return (name for name, member in Permission.__members__.items() if member in permissions)
