"""The rules that act on twins: their versions, and whom they bind.

Rules and acceptances are public, and always those of the newest height.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Final

from sqlalchemy import Row, or_, select

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.rules import records
from twinledger.core.twins.rules.binding import binding_rules, is_in_force
from twinledger.core.twins.rules.definitions import FAMILY, Definition, RuleKind, rule_name
from twinledger.core.twins.rules.protection import contract_in
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.paging import Paging, check_limit
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.view import View

PAGE_MAX: Final = 100
VERSIONS_LISTED: Final = 100
_OFFERS_EXAMINED: Final = 200

_HEADS: Final = schema.twin_rules.c
_VERSIONS: Final = schema.rule_versions.c
_ACCEPTANCES: Final = schema.rule_acceptances.c


@dataclass(frozen=True, slots=True)
class RuleVersion:
    """One version of a rule.

    Attributes:
        id: Its full name, such as `acme/service@2`.
        kind: `require`, `derive` or `when`.
        model: The model whose twins it can bind; None if it is for one twin.
        twin_id: The one twin that it can bind; None if it is for a model.
        text: The rule, printed from the stored syntax tree.
        state: `active` if a member has accepted it or it `has_followed`, else `added`; `disabled`
            if it was disabled everywhere, or its member or all its parties were removed.
        offered_to: The other members that may accept it; None if it creates no twins, so all may.
        accepted_by: The members whose twins it binds, by name.
        authors: The identities that added it.
        subtypes: Whether it is also for the subtypes and later versions of `model`.
        follows: Whether it goes on binding a twin that gets a new owner.
        parties: The members that must agree to its end.
        has_followed: Whether it binds a twin that you may see because it came with that twin.
        protects: What only its parties may change: some of alarms, readings, results and settings.
        writes_without_grant: Whether it sets its properties whatever a bound twin's policy says.
    """

    id: str
    version: int
    kind: str
    model: str | None
    twin_id: str | None
    text: str
    state: str
    offered_to: tuple[str, ...] | None
    accepted_by: tuple[str, ...]
    authors: tuple[str, ...]
    height: int
    block_time_us: int
    transaction_id: bytes
    edition: int = 1
    subtypes: bool = False
    follows: bool = False
    parties: tuple[str, ...] = ()
    has_followed: bool = False
    protects: tuple[str, ...] = ()
    writes_without_grant: bool = False


@dataclass(frozen=True, slots=True)
class RuleSummary:
    """A rule with its newest version and the older ones that bind twins.

    Attributes:
        name: Its full name, such as `acme/service`.
        member: The member that added it, and with whose rights it acts.
        versions: The newest first.
    """

    name: str
    member: str
    versions: tuple[RuleVersion, ...]


def page(view: View, *, limit: int = 100, after: str | None = None) -> Page[RuleSummary]:
    """Returns rules by name, as they are now."""
    check_limit(limit, PAGE_MAX)
    paging = Paging.resume(view, after, "rules", str)
    heads, last = paging.by_name(select(schema.twin_rules), limit)
    return paging.page([_summary(view, head, 1) for head in heads], last)


def names_containing(view: View, text: str, limit: int) -> list[str]:
    """Returns the first names of rules that contain a text, in any case."""
    query = select(_HEADS.rule).where(_HEADS.rule.icontains(text, autoescape=True))
    return [name for (name,) in view.rows(query.order_by(_HEADS.rule).limit(limit))]


def get(view: View, name: str) -> RuleSummary:
    """Returns a rule with its newest and all accepted versions, or raises UNKNOWN_RULE."""
    return _summary(view, require_rule(view, name), VERSIONS_LISTED)


def binding(view: View, twin_id: str) -> tuple[RuleVersion, ...]:
    """Returns the versions that bind a twin now, in the order in which they run."""
    twin = view.twin(twin_id)
    return tuple(
        version(view, name) for name in ([] if twin.retired else binding_rules(view.state, twin))
    )


def version(view: View, name: str) -> RuleVersion:
    """Returns a version such as `acme/service@2`, or raises INVALID_RULE or UNKNOWN_RULE."""
    if names.is_rule_version(name):
        rule, number = records.split_version_name(name)
        for rule_version in _summary(
            view, require_rule(view, rule), 0, min(number, INT_MAX)
        ).versions:
            if rule_version.version == number:
                return rule_version
    raise LedgerError(Code.UNKNOWN_RULE, excerpt(name))


def offers(view: View, limit: int) -> tuple[list[tuple[str, int]], bool]:
    """Returns the newest offers to the reader's member with their times, and if there may be more.

    An offer is the newest version of another member's rule, which is not accepted yet. It names
    the member; or it is open to all, and would bind a twin of the member that the reader sees.
    """
    member, row = view.reader.member, _VERSIONS
    accepted = select(_ACCEPTANCES.rule).filter_by(
        rule=row.rule, member=member, version=row.version
    )
    is_named = (" " + row.offered_to + " ").contains(f" {member} ", autoescape=True)
    query = (
        select(row.rule, row.version, row.scope, row.offered_to, row.block_time_us)
        .where(
            _HEADS.rule == row.rule, _HEADS.latest == row.version, _HEADS.withdrawn < row.version
        )
        .where(~row.rule.startswith(f"{member}/", autoescape=True), ~accepted.exists())
        .where(or_(row.offered_to.is_(None), is_named))
    )
    rows = view.rows(query.order_by(row.height.desc(), row.rule).limit(_OFFERS_EXAMINED))
    result: list[tuple[str, int]] = []
    for rule_row in rows:
        name = records.version_name(rule_row.rule, rule_row.version)
        if (rule_row.offered_to or _would_bind(view, rule_row)) and is_in_force(view.state, name):
            if len(result) == limit:
                return result, True
            result.append((name, rule_row.block_time_us))
    return result, len(rows) == _OFFERS_EXAMINED


def _would_bind(view: View, row: Row[Any]) -> bool:
    """Returns whether a version is for a twin of the reader's member that it has not followed."""
    sort, _, subject = row.scope.partition("/")
    twin = schema.twins.c
    counts = schema.twin_counts.c
    pinned = schema.followed_rules.c
    own: dict[str, Any] = {"owner": view.reader.member, "retired": False}
    in_scope = twin.twin_id == subject
    if sort != "twin":
        models = model_scope.family_of(view, subject) if row.scope.startswith(FAMILY) else {subject}
        in_use = view.once(
            _would_bind,
            lambda: {model for (model,) in view.rows(select(counts.model).filter_by(**own))},
        )
        if in_use.isdisjoint(models):
            return False
        in_scope = twin.model.in_(sorted(models))
    followed = select(pinned.rule).filter_by(
        twin_id=twin.twin_id, rule=row.rule, version=row.version
    )
    query = select(twin.twin_id).filter_by(**own).where(in_scope, ~followed.exists())
    return view.row(query.where(rights.sees(view, twin.twin_id)).limit(1)) is not None


def require_rule(view: View, name: str) -> Row[Any]:
    """Returns the head of the rule with a full name, or raises INVALID_RULE or UNKNOWN_RULE."""
    head: Row[Any] | None = view.row(select(schema.twin_rules).filter_by(rule=rule_name(name)))
    if head is None:
        raise LedgerError(Code.UNKNOWN_RULE, name)
    return head


def _summary(view: View, head: Row[Any], newest: int, wanted: int = 0) -> RuleSummary:
    """Returns a rule with its `newest` last versions, the version `wanted`, and those that bind."""
    member = head.rule.partition("/")[0]
    removed = select(schema.removed_members.c.name)
    acceptances = view.rows(
        select(_ACCEPTANCES.member, _ACCEPTANCES.version)
        .where(_ACCEPTANCES.rule == head.rule, _ACCEPTANCES.member.not_in(removed))
        .order_by(_ACCEPTANCES.member)
    )
    pinned = schema.followed_rules.c
    followed = select(pinned.twin_id).where(
        pinned.rule == _VERSIONS.rule,
        pinned.version == _VERSIONS.version,
        rights.sees(view, pinned.twin_id),
    )
    chosen = or_(
        _VERSIONS.version > head.latest - newest,
        _VERSIONS.version.in_([wanted, *(acceptance.version for acceptance in acceptances)]),
        followed.exists(),
    )
    query = select(schema.rule_versions, followed.exists().label("has_followed"))
    query = query.where(_VERSIONS.rule == head.rule, chosen).order_by(_VERSIONS.version.desc())
    versions = [_version(view, row, acceptances) for row in view.rows(query)]
    return RuleSummary(head.rule, member, tuple(versions))


def _version(view: View, row: Row[Any], acceptances: Sequence[Row[Any]]) -> RuleVersion:
    name = records.version_name(row.rule, row.version)
    members: tuple[str, ...] = ()
    state = "disabled"
    if is_in_force(view.state, name):
        members = tuple(
            acceptance.member for acceptance in acceptances if acceptance.version == row.version
        )
        state = "active" if members or row.has_followed else "added"
    sort, _, subject = row.scope.partition("/")
    contract = contract_in(name, view.state.get(records.version_key(name)) or b"")
    return RuleVersion(
        protects=contract.protects if contract else (),
        writes_without_grant=bool(contract and contract.granted),
        id=name,
        version=row.version,
        kind=row.kind,
        model=None if sort == "twin" else subject,
        twin_id=subject if sort == "twin" else None,
        text=row.text,
        state=state,
        offered_to=None if row.offered_to is None else tuple(row.offered_to.split()),
        accepted_by=members,
        authors=tuple(row.authors.split()),
        height=row.height,
        block_time_us=row.block_time_us,
        transaction_id=bytes.fromhex(row.transaction_id),
        edition=1 if row.follows is None else 2,
        subtypes=row.scope.startswith(FAMILY),
        follows=bool(row.follows),
        parties=tuple((row.parties or "").split()),
        has_followed=state == "active" and bool(row.has_followed),
    )


def definitions(view: View) -> Callable[[str], Definition]:
    """Returns a function from a version's name to its definition, which decodes each only once."""
    return cache(
        lambda name: (
            records.VersionRecord.decode(
                view.state.get(records.version_key(name)) or b""
            ).definition
        )
    )


def is_when(author: str, definition_of: Callable[[str], Definition]) -> bool:
    """Returns whether the author of an update is a rule of the kind `when`."""
    return names.is_rule_version(author) and definition_of(author).kind is RuleKind.WHEN
