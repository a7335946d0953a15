"""Reads and writes a buyer's choice of what labels printed by former owners may show.

The choice is on the ledger (``portal.public.label_choice``), so none of this needs a mirror.
"""

import json
import secrets
from collections.abc import Callable, Collection, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from twinledger.client import Effect, Ledger, Operation, Permission, Role, Twin, operations
from twinledger.client.dtdl.parser import parse
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_path, escape_relationship, path_name
from twinledger.core.ledger.names import Section, member_of
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.models.describing import parts_by_path
from twinledger.core.twins.models.family import abbreviated_by
from twinledger.core.twins.models.naming import explicit_name
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.mirror.typed_names import some_names, suggestion
from twinledger.portal.public.label_choice import PATH, TWIN_PREFIX, LabelChoice
from twinledger.portal.public.settings import VALUE_PREFIXES, PartRelationship, Publication
from twinledger.system.warning import redirected

_REPORTED, _SERIES = VALUE_PREFIXES
_RELATIONSHIP: Final = "relationship/"
_KINDS: Final = {"property": _REPORTED, "telemetry": _SERIES, "relationship": _RELATIONSHIP}
_EXAMPLES_MAX: Final = 50
"""The twins of a model with whose names the typed ones are compared."""
_MODEL: Final = "LabelChoice"


@dataclass(frozen=True, slots=True)
class StoredChoice:
    """A company's choice as mirrors see it, and the twin that holds it, if there is one."""

    choice: LabelChoice
    twin: Twin | None


async def read_choice(ledger: Ledger) -> StoredChoice:
    """Returns the choice of the caller's company. Raises BAD_REQUEST if it may be hidden."""
    await _require_role(ledger, (Role.ADMIN, Role.AUDITOR), "an admin or auditor reads")
    company = company_of(ledger)
    listing = ledger.twins.list(prefix=TWIN_PREFIX, owner=company, only_active=True)
    async with aclosing(listing):
        twin = await anext(listing, None)
    for stored in twin.properties if twin else ():
        if (stored.section, stored.path) == (Section.REPORTED, PATH):
            own = [author for author in stored.origin.authors if member_of(author) == company]
            if Role.ADMIN in [await _role_of(ledger, author) for author in own]:
                return StoredChoice(LabelChoice.parse(stored.value), twin)
    return StoredChoice(LabelChoice(), twin)


async def require_admin(ledger: Ledger) -> None:
    """Raises BAD_REQUEST unless mirrors would follow the caller's choice."""
    await _require_role(ledger, (Role.ADMIN,), "an admin chooses")


async def write_choice(ledger: Ledger, stored: StoredChoice, new: LabelChoice) -> None:
    """Replaces a choice. Raises VERSION_MISMATCH or TWIN_EXISTS if it was changed meanwhile."""
    await require_admin(ledger)
    values = {PATH: new.text()}
    if twin := stored.twin:
        twin_id = twin.id
        changes = [operations.update_twin(twin_id, set=values, expected_version=twin.version)]
    else:
        twin_id, (model, changes) = await _free_id(ledger), await _model_of_choice(ledger)
        changes.append(operations.create_twin(twin_id, model=explicit_name(model), set=values))
    if stored.choice == LabelChoice():  # mirrors ignore what others write, which would end it
        denied = Permission.WRITE, Permission.TRANSFER
        for subject in ("everyone:operator", "everyone:device"):
            rule = operations.rule(subject, denied, effect=Effect.REVOKE)
            changes.append(operations.put_rule(twin_id, rule))
    await ledger.submit(*changes)


async def change_choice(ledger: Ledger, change: Callable[[LabelChoice], LabelChoice]) -> bool:
    """Changes the company's choice, if it has made one. Returns whether that changed anything."""
    stored = await read_choice(ledger)
    if stored.twin is None or (new := change(stored.choice)) == stored.choice:
        return False
    await write_choice(ledger, stored, new)
    return True


async def choose(
    ledger: Ledger,
    name: str,
    values: Sequence[str],
    outgoing: Sequence[str],
    incoming: Sequence[str],
) -> Publication:
    """Returns the publication that these names stand for, or raises BAD_REQUEST."""
    model = await model_named(ledger, name)
    examples = await _examples(ledger, model, _EXAMPLES_MAX)
    known = {key for twin in examples for key in _keys_of(twin)}
    private = {content.path for twin in examples for content in twin.contents if not content.erased}
    private |= {_SERIES + series.name for twin in examples for series in twin.private_series}
    if is_checked := model.startswith(CHECKED_PREFIX):
        declared = parts_by_path(model, await ledger.models.resolve(model)).values()
        known |= {_KINDS[part.kind] + part.path for part in declared if part.kind in _KINDS}
    keys = [_key(value, VALUE_PREFIXES, known | private, is_checked=is_checked) for value in values]
    if refused := private.intersection(keys):
        raise LedgerError(Code.BAD_REQUEST, f"{min(refused)} is private, and is never published")
    related = [_key(part, [_RELATIONSHIP], known, is_checked=is_checked) for part in outgoing]
    parts = [
        PartRelationship(
            name=names.relationship(escape_relationship(part.removeprefix(_RELATIONSHIP))),
            incoming=is_incoming,
        )
        for is_incoming, typed in ((False, related), (True, incoming))
        for part in typed
    ]
    return Publication(model=model, values=(*dict.fromkeys(keys),), parts=(*dict.fromkeys(parts),))


async def model_named(ledger: Ledger, name: str) -> str:
    """Returns the one model or free label that a name stands for, or raises BAD_REQUEST."""
    if name and await _examples(ledger, names.model(name), 1):
        return name
    registered = [record.model.id async for record in ledger.models.list()]
    meant = [name] if name in registered else abbreviated_by(name, registered)
    if len(meant) > 1:
        meant = [model for model in meant if await _examples(ledger, model, 1)] or meant
    if len(meant) == 1:
        return meant[0]
    detail = f"is no registered model, nor that of a twin of {company_of(ledger)}"
    if meant:
        detail = f"stands for {some_names(meant)}; name one by its id, in quotes"
    raise LedgerError(Code.BAD_REQUEST, f"{excerpt(name)} {detail}")


def _key(typed: str, prefixes: Sequence[str], known: Collection[str], *, is_checked: bool) -> str:
    """Returns the key of a name. With its prefix typed, a free label's twins need not have it."""
    prefix = next(filter(typed.startswith, prefixes), "")
    escape = escape_relationship if _RELATIONSHIP in prefixes else escape_path
    path = escape(typed.removeprefix(prefix))
    keys = [start + path for start in ([prefix] if prefix else prefixes)]
    present = [key for key in keys if key in known]
    if len(present) == 1 or (prefix and not is_checked):
        names.path(path, 64)
        return (present or keys)[0]
    if present:
        detail = f"{excerpt(typed)} is a property and a series; write {' or '.join(present)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    offered = {path_name(key.partition("/")[2]) for key in known if key.startswith((*prefixes,))}
    detail = f"these twins have no {excerpt(typed)}{suggestion(typed, offered)}"
    later = "" if is_checked else f" (for one that they get later, write {' or '.join(keys)})"
    raise LedgerError(Code.BAD_REQUEST, detail + later)


def _keys_of(twin: Twin) -> list[str]:
    return [
        *(_REPORTED + value.path for value in twin.properties if value.section is Section.REPORTED),
        *(_SERIES + series.name for series in twin.series),
        *(_RELATIONSHIP + link.name for link in twin.relationships),
    ]


async def _examples(ledger: Ledger, model: str, count_max: int) -> list[Twin]:
    twins = list[Twin]()
    listing = ledger.twins.list(owner=company_of(ledger), model=explicit_name(model))
    # It is meant that other versions are left out, and the caller refuses an unknown model.
    with redirected(lambda _: None), suppress_codes(Code.BAD_FILTER):
        async with aclosing(listing):
            while len(twins) < count_max and (twin := await anext(listing, None)):
                twins.append(twin)
    return twins


async def _free_id(ledger: Ledger) -> str:
    """Returns the company's usual id, unless that twin is retired or another member took it."""
    twin_id = TWIN_PREFIX + company_of(ledger)
    with suppress_codes(Code.TWIN_NOT_FOUND):
        await ledger.twins.get(twin_id)
        return f"{twin_id}.{secrets.token_hex(4)}"
    return twin_id


async def _model_of_choice(ledger: Ledger) -> tuple[str, list[Operation]]:
    """Returns a free label, or else a model of the company with the operation that registers it."""
    consortium = (await ledger.consortium()).consortium
    company = company_of(ledger)
    if not consortium.rules.require_models:
        return _MODEL, []
    granted = (namespace for namespace, holder in consortium.namespaces if holder == company)
    model_id = f"{next(granted, f'dtmi:{company}')}:{_MODEL};1"
    with suppress_codes(Code.MODEL_NOT_FOUND):
        return (await ledger.models.get(model_id)).model.id, []
    content = {"@type": "Property", "name": PATH, "schema": "string"}
    document = {"@context": "dtmi:dtdl:context;3", "@id": model_id, "@type": "Interface"}
    (model,) = parse({_MODEL: json.dumps(document | {"contents": [content]})}).models
    return model_id, [operations.register_model(model)]


def company_of(ledger: Ledger) -> str:
    """Returns the caller's member."""
    return member_of(_caller(ledger))


def _caller(ledger: Ledger) -> names.IdentityName:
    if ledger.identity is None:
        raise LedgerError(Code.CONFIG_INVALID, "the profile names no key")
    return names.identity(ledger.identity.name)


async def _require_role(ledger: Ledger, roles: Collection[Role], who: str) -> None:
    if await _role_of(ledger, caller := _caller(ledger)) not in roles:
        detail = f"only {who} what the labels of former owners show, and {caller} is none"
        raise LedgerError(Code.BAD_REQUEST, detail)


async def _role_of(ledger: Ledger, identity: names.IdentityName) -> Role | None:
    before = "" if identity[-2] == "/" else identity[:-1]
    listing = ledger.identities.list(member=member_of(identity), after=before)
    async with aclosing(listing):
        async for record in listing:
            if record.identity >= identity:
                return record.role if record.identity == identity else None
    return None
