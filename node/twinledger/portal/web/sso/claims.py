"""Identifies a person from the claims of the ID token and of the provider's userinfo.

Providers differ in where they put a claim:

* Okta's ID token is thin: `email_verified` and the groups are only in userinfo.
* Entra ID has `xms_edov` for `email_verified`. For somebody in over 200 groups it sends
  `_claim_names` or `hasgroups` in place of the list.
* Google also verifies the address of a private account, once. Only `hd` shows that a company
  manages the account, and can take it away.
* Keycloak nests its roles, and Auth0's claims are URLs, whose dots mean nothing.
"""

import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web.sso.configuration import (
    NAME_LENGTH_MAX,
    Configuration,
    Person,
    not_mapped,
)

Claims = Mapping[str, Any]

LOGGED_LENGTH_MAX: Final = 10_000
"""Enough for the ids of the 200 groups that Entra ID sends at most."""
_VERIFYING_CLAIMS: Final = ("email_verified", "xms_edov")
_GOOGLES_OWN_DOMAINS: Final = ("gmail.com", "googlemail.com")

logger = logging.getLogger(__name__)


def needs_userinfo(configuration: Configuration, token: Claims) -> bool:
    """Returns whether the ID token lacks something that decides who somebody is."""
    name = _claim(token, configuration.name_claim)
    if name is None or (configuration.name_claim == "email" and _verified(name, [token]) is None):
        return True
    return configuration.uses_groups and _groups_in(token, configuration.groups_claim) is None


def person_of(
    configuration: Configuration, sources: Sequence[Claims], *, lacks_scope: bool = False
) -> Person:
    """Reads each claim from the first source that has it, and logs the groups.

    Args:
        configuration: The operator's file.
        sources: The ID token, and then the userinfo if that was needed.
        lacks_scope: Whether the scope `groups` is needed and was not granted.

    Raises:
        LedgerError: SSO_NOT_MAPPED.
    """
    claim = configuration.name_claim
    name = _first(_claim(source, claim) for source in sources)
    if not (isinstance(name, str) and 0 < len(name) <= NAME_LENGTH_MAX and name.isprintable()):
        logger.info("somebody came without a usable %a, %s", claim, _claim_names(sources))
        raise LedgerError(Code.SSO_NOT_MAPPED, f"the provider sent no usable claim {claim!a}")
    groups, unknown_because = _groups(configuration, sources, lacks_scope=lacks_scope)
    _log_groups(configuration, sources, name, groups)
    if claim == "email" and not (is_verified := _verified(name, sources)):
        hint = "; it sent neither email_verified nor xms_edov" if is_verified is None else ""
        raise not_mapped(name, f"is not an address that the provider has verified{hint}")
    company = sources[0].get("hd")
    if configuration.hosted_domains and company not in configuration.hosted_domains:
        raise not_mapped(name, "is not an account of one of the hosted_domains")
    is_private = (
        configuration.is_google
        and claim == "email"
        and not company
        and name.rpartition("@")[2].lower() not in _GOOGLES_OWN_DOMAINS
    )
    is_text = isinstance(
        _first(_groups_in(source, configuration.groups_claim) for source in sources), str
    )
    return Person(name, groups or frozenset(), unknown_because, is_private, is_text)


def _claim(source: Claims, name: str) -> Any:
    """Returns the claim of exactly this name, or else the one to which it leads through dots."""
    if name in source:
        return source[name]
    return _first(
        _claim(inner, rest) for inner, rest in _steps(source, name) if isinstance(inner, dict)
    )


def _steps(source: Claims, name: str) -> Iterator[tuple[Any, str]]:
    """Yields each claim that a name's beginning names, and the rest of the name."""
    return (
        (source.get(name[:at]), name[at + 1 :])
        for at, character in enumerate(name)
        if character == "."
    )


def _is_misshapen(source: Claims, name: str) -> bool:
    """Returns whether a name leads into a claim that has content, but no claims within it."""
    steps = _steps(source, name)
    return any(
        _is_misshapen(inner, rest) if isinstance(inner, dict) else inner for inner, rest in steps
    )


def _first(values: Iterable[Any]) -> Any:
    return next((value for value in values if value is not None), None)


def _is_true(value: object) -> bool:
    """Some providers send a boolean as text."""
    return value is True or value in ("true", "1")


def _verified(address: object, sources: Sequence[Claims]) -> bool | None:
    """Returns what the provider says of exactly this address; None if it says nothing."""
    about_it = [source for source in sources if source.get("email") == address]
    verdict = _first(claims.get(claim) for claims in about_it for claim in _VERIFYING_CLAIMS)
    return None if verdict is None else _is_true(verdict)


def _is_withheld(source: Claims, claim: str) -> bool:
    """Returns whether a source points to a claim elsewhere (OpenID Connect Core, 5.6.2)."""
    elsewhere = source.get("_claim_names")
    if isinstance(elsewhere, dict) and elsewhere.keys() & {claim, claim.partition(".")[0]}:
        return True
    return claim == "groups" and _is_true(source.get("hasgroups"))


def _groups_in(source: Claims, claim: str) -> Any:
    """Returns the claim with the groups; None if it is missing, withheld or an empty text."""
    content = _claim(source, claim)
    return None if content == "" or _is_withheld(source, claim) else content


def _groups(
    configuration: Configuration, sources: Sequence[Claims], *, lacks_scope: bool
) -> tuple[frozenset[str] | None, str]:
    """Returns the groups, if a claim has them, and why others may be missing, if they may."""
    claim = configuration.groups_claim
    content = _first(_groups_in(source, claim) for source in sources)
    if content is not None:
        listed = content if isinstance(content, list) else [content]
        names = [item for item in listed if isinstance(item, str)]
        is_whole = len(names) == len(listed)
        return frozenset(names), "" if is_whole else f"the claim {claim!a} is no list of names"
    # Entra ID can send the groups under another name, such as `roles`.
    if any(_is_withheld(source, name) for source in sources for name in (claim, "groups")):
        return None, "the provider withheld them, as it does for somebody in too many groups"
    if any(_is_misshapen(source, claim) for source in sources):
        return None, f"{claim!a} leads into a claim that is no object; see groups_claim"
    if lacks_scope:
        return None, "the scope 'groups' was not granted; see scopes, and the provider's client"
    if configuration.groups_required:
        return None, (
            f"the provider sent no claim {claim!a} (if it leaves that out only for people in no"
            " group, set groups_required = false)"
        )
    return None, ""


def _log_groups(
    configuration: Configuration,
    sources: Sequence[Claims],
    name: str,
    groups: frozenset[str] | None,
) -> None:
    claim = configuration.groups_claim
    mapped = {mapping.group for mapping in configuration.mapping}
    if groups is None:
        logger.info("%a came without groups in %a, %s", name, claim, _claim_names(sources))
    else:
        ordered = sorted(groups, key=lambda group: (group not in mapped, group))
        logger.info("%a came with these groups in %a: %s", name, claim, _listed(ordered))


def _claim_names(sources: Sequence[Claims]) -> str:
    return f"but with the claims {_listed(sorted({name for source in sources for name in source}))}"


def _listed(names: Sequence[str]) -> str:
    text = ", ".join(map(ascii, names)) or "none"
    is_long = len(text) > LOGGED_LENGTH_MAX
    return f"{text[:LOGGED_LENGTH_MAX]}... ({len(names):,} in all)" if is_long else text
