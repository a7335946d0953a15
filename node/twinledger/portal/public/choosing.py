"""Turns the names that a user typed into a publication, and counts what that would make public.

Every query is about the twins of the reader's own company. Its callers make sure that the reader
may read all of them.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from sqlalchemy import ColumnElement, Select, Table, func, select

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path, escape_relationship, path_name
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.models.family import abbreviated_by, short_name
from twinledger.core.twins.models.records import load_model
from twinledger.core.twins.records import TwinRecord
from twinledger.mirror.database import schema
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.sql.bindings import is_private, keys_by_twin
from twinledger.mirror.reading.view import View
from twinledger.mirror.typed_names import some_names, suggestion
from twinledger.portal.public.content import (
    RECORD_BYTES_MAX,
    in_other_form,
    is_below,
    keys_set_with_alarms,
)
from twinledger.portal.public.label_choice import choice_of
from twinledger.portal.public.settings import (
    VALUE_PREFIXES,
    PartRelationship,
    Publication,
    PublicSettings,
)

_REPORTED, _SERIES = VALUE_PREFIXES
_RELATIONSHIP: Final = "relationship/"
_NAMES_MAX: Final = 10_000
"""The distinct names of a model's twins that are compared with a typed one."""
_TEXT_MAX: Final = RECORD_BYTES_MAX - 200
"""The rest of a leaf is its origin."""
_EXAMPLES: Final = 20
_TWINS: Final = schema.twins.c


@dataclass(frozen=True, slots=True)
class PublishedValue:
    """A value of a publication.

    Attributes:
        key: Its leaf.
        label: The model's name for it.
        twins: The number of twins that have it now.
        too_large: The number of those twins whose value is, by its text, too large for a page.
        other_form: The twins that have it field by field, or inside a larger value.
    """

    key: str
    label: str
    twins: int
    too_large: int
    other_form: int


@dataclass(frozen=True, slots=True)
class Reach:
    """The effect of a publication on the twins that exist now.

    Attributes:
        model: The model's id, or the free label.
        twins: The number of pages.
        values: In the order of the page.
        parts: The relationships under which parts are listed.
        unlisted_parts: The models of the company's own parts that have no publication.
        unpublished_relatives: Other versions and subtypes of the model that have twins of the
            company, but no publication.
        twins_of_relatives: The number of those twins. A migration there leaves a page blank.
        sold: The twins of the model that the company created, and that others own now.
        bought: The twins of the model that others created, and that the company owns now.
        label_values: What the labels of former owners show; None if nothing was chosen.
        set_with_alarms: The values that rules make the condition, on each of the first few twins.
    """

    model: str
    twins: int
    values: tuple[PublishedValue, ...]
    parts: tuple[dict[str, Any], ...]
    unlisted_parts: tuple[str, ...]
    unpublished_relatives: tuple[str, ...]
    twins_of_relatives: int
    sold: int
    bought: int
    label_values: tuple[str, ...] | None
    set_with_alarms: tuple[str, ...]


def choose(
    view: View, name: str, values: Sequence[str], outgoing: Sequence[str], incoming: Sequence[str]
) -> Publication:
    """Returns the publication that these names stand for.

    Raises:
        LedgerError: BAD_REQUEST for an unknown, ambiguous or private name; MODEL_VIOLATION.
    """
    model = model_named(view, name)
    existing = _existing_keys(view, model)
    keys = dict.fromkeys(_value_key(view, model, value, existing) for value in values)
    for key in keys:
        own = _of_own_twins(view, model, _TWINS.twin_id, _TWINS.twin_id)
        if twin_id := view.scalar(own.where(is_private(view, _TWINS.twin_id, key)).limit(1)):
            detail = f"{key} of {twin_id} is a private series, and those are never published"
            raise LedgerError(Code.BAD_REQUEST, detail)
    parts = dict.fromkeys(
        PartRelationship(
            name=_relationship(view, model, name, incoming=is_incoming), incoming=is_incoming
        )
        for is_incoming, typed in ((False, outgoing), (True, incoming))
        for name in typed
    )
    return Publication(model=model, values=tuple(keys), parts=tuple(parts))


def model_named(view: View, name: str) -> str:
    """Returns the one model or free label that a name stands for, or raises BAD_REQUEST."""
    in_use = _own_models(view)
    registered = set(view.connection.scalars(select(schema.models.c.model_id)))
    if name and name in in_use | registered:
        return name
    meant = abbreviated_by(name, in_use) or abbreviated_by(name, registered)
    if len(meant) == 1:
        return meant[0]
    if meant:
        detail = f"{excerpt(name)} stands for {some_names(meant)}; name one by its id, in quotes"
        raise LedgerError(Code.BAD_REQUEST, detail)
    known = {name for model in in_use | registered if model for name in (model, short_name(model))}
    detail = f"{excerpt(name)} is no registered model, nor that of a twin of {view.reader.member}"
    raise LedgerError(Code.BAD_REQUEST, detail + suggestion(name, known, in_use - {""}))


def reach(view: View, settings: PublicSettings, publication: Publication) -> Reach:
    """Returns what a publication makes public under these settings."""
    model = publication.model
    published = {published.model for published in settings.publications}

    def count(table: Table, *conditions: ColumnElement[bool]) -> int:
        twins = func.count(table.c.twin_id.distinct())
        rows = _of_own_twins(view, model, table.c.twin_id, twins).where(*conditions)
        return int(view.scalar(rows.where(_TWINS.twin_id.not_in(sorted(settings.withdrawn)))))

    def value(key: str) -> PublishedValue:
        path = key.partition("/")[2]
        table = schema.properties
        is_it: ColumnElement[bool] = (table.c.section == "reported") & (table.c.path == path)
        if key.startswith(_SERIES):
            table = schema.series
            is_it = schema.series.c.name == path
            is_it &= ~is_private(view, table.c.twin_id, key)
        return PublishedValue(
            key,
            models_of(view).unit_and_label(model, key)[1],
            count(table, is_it),
            too_large=count(table, is_it, func.length(table.c.json) > _TEXT_MAX),
            other_form=count(schema.properties, in_other_form(key)),
        )

    part_models = {
        part_model for parts in publication.parts for part_model in _part_models(view, model, parts)
    }
    families = schema.model_families.c
    relatives = select(families.model_id).where(families.family == model.partition(";")[0])
    unpublished = sorted(set(view.connection.scalars(relatives)) & _own_models(view) - published)
    own_count = select(func.count()).where(_TWINS.owner == view.reader.member)
    on_labels = choice_of(view, view.reader.member).publication(model)
    examples = own_twins(view, settings, model, "", _EXAMPLES)
    marks = [keys_set_with_alarms(view, view.twin(example)) for example in examples] or [set()]
    return Reach(
        model,
        count(schema.twins),
        tuple(map(value, publication.values)),
        tuple(relationship.model_dump() for relationship in publication.parts),
        tuple(sorted(part_models - published)),
        tuple(unpublished),
        twins_of_relatives=view.scalar(own_count.where(_TWINS.model.in_(unpublished))),
        sold=_traded(view, model, is_own=False),
        bought=_traded(view, model, is_own=True),
        label_values=on_labels.values if on_labels else None,
        set_with_alarms=tuple(sorted(set(publication.values).intersection(*marks))),
    )


def _traded(view: View, model: str, *, is_own: bool) -> int:
    """Counts the twins that the company has bought, or else sold.

    It looks only at creations: to find each former owner would read all updates of these twins.
    """
    updates, company = schema.updates.c, view.reader.member
    creators = select(updates.authors, func.count()).where(
        _TWINS.model == model,
        _TWINS.owner == company if is_own else _TWINS.owner != company,
        updates.twin_id == _TWINS.twin_id,
        updates.version == 1,
    )
    return sum(
        count
        for authors, count in view.rows(creators.group_by(updates.authors))
        if (authors.partition("/")[0] == company) != is_own
    )


def own_twins(
    view: View, settings: PublicSettings | None, model: str, prefix: str, count_max: int
) -> list[str]:
    """Returns the first ids with a prefix among the twins of a model that are not withdrawn."""
    ids = _of_own_twins(view, model, _TWINS.twin_id, _TWINS.twin_id).where(
        _TWINS.twin_id >= prefix,
        _TWINS.twin_id < f"{prefix}~",
        _TWINS.twin_id.not_in(sorted(settings.withdrawn if settings else ())),
    )
    return list(view.connection.scalars(ids.order_by(_TWINS.twin_id).limit(count_max)))


def title_of(view: View, twin: TwinRecord) -> str:
    """Returns the name of a twin's model, as a label has it."""
    return models_of(view).label(twin.model) or short_name(twin.model)


def _value_key(view: View, model: str, typed: str, existing: Collection[str]) -> str:
    """Returns the key of a value. With its prefix typed, a free label's twins need not have it."""
    if typed.startswith("desired/"):
        raise LedgerError(Code.BAD_REQUEST, f"{excerpt(typed)}: a page has no desired values")
    prefix = next(filter(typed.startswith, VALUE_PREFIXES), "")
    path = escape_path(typed.removeprefix(prefix))
    keys = [
        f"{candidate_prefix}{path}" for candidate_prefix in ([prefix] if prefix else VALUE_PREFIXES)
    ]
    if prefix != _SERIES:
        _refuse_private(view, model, path)
    present = [key for key in keys if key in existing]
    if not present:
        _refuse_other_form(path, keys[0], existing)
    if compiled := load_model(view.state, model):
        part = models_of(view).parts(model).get(path)
        if prefix == _SERIES or (not prefix and part and part.kind == "telemetry"):
            compiled.series_type(path)
            return _SERIES + path
        compiled.property_type(names.Section.REPORTED, path)
        return _REPORTED + path
    if len(present) > 1:
        detail = f"{excerpt(typed)} is a property and a series; write {' or '.join(present)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if not (present or prefix):
        known = {path_name(existing_key.partition("/")[2]) for existing_key in existing}
        detail = f"none of these twins has {excerpt(typed)}{suggestion(typed, known)}"
        later = f"For one that they get later, write {' or '.join(keys)}"
        raise LedgerError(Code.BAD_REQUEST, f"{detail}. {later}")
    return (present or keys)[0]


def _refuse_private(view: View, model: str, path: str) -> None:
    contents = schema.contents.c
    steps = path.split("/")
    above = ["/".join([_REPORTED[:-1], *steps[:end]]) for end in range(1, len(steps) + 1)]
    private = _of_own_twins(view, model, contents.twin_id, contents.twin_id).where(
        ~contents.erased,
        contents.path.in_([*above, f"file/{path.removeprefix('file/')}"])
        | is_below(contents.path, above[-1]),
    )
    if twin_id := view.scalar(private.limit(1)):
        detail = f"{path} of {twin_id} is private or a file, and those are never published"
        raise LedgerError(Code.BAD_REQUEST, detail)


def _refuse_other_form(path: str, key: str, existing: Iterable[str]) -> None:
    """An object is stored whole or by fields, and a proof can disclose it only as it is stored."""
    if fields := [
        existing_key.partition("/")[2]
        for existing_key in existing
        if existing_key.startswith(f"{key}/")
    ]:
        raise LedgerError(Code.BAD_REQUEST, f"name the fields of {path}: {some_names(fields)}")
    if whole := next(
        (
            existing_key.partition("/")[2]
            for existing_key in existing
            if key.startswith(f"{existing_key}/")
        ),
        None,
    ):
        detail = f"{whole} is stored as one value, so {path} cannot be published without the rest"
        raise LedgerError(Code.BAD_REQUEST, detail)


def _relationship(view: View, model: str, typed: str, *, incoming: bool) -> str:
    """Returns a relationship's name. With its prefix typed, no twin need have it yet."""
    name = names.relationship(escape_relationship(typed.removeprefix(_RELATIONSHIP)))
    if not incoming and (compiled := load_model(view.state, model)):
        return compiled.relationship_rule(name).name
    known = _relationship_names(view, model, incoming=incoming)
    if name in known or typed.startswith(_RELATIONSHIP):
        return name
    detail = f"no relationship {excerpt(typed)} points {'to' if incoming else 'from'} these twins"
    if name in _relationship_names(view, model, incoming=not incoming):
        detail += f"; for the other direction use {'--parts' if incoming else '--incoming-parts'}"
    else:
        detail += suggestion(name, known)
    later = f"For one that they get later, write {_RELATIONSHIP}{name}"
    raise LedgerError(Code.BAD_REQUEST, f"{detail}. {later}")


def _relationship_names(view: View, model: str, *, incoming: bool) -> set[str]:
    links = schema.relationships.c
    own_end = links.target_id if incoming else links.source_id
    return _distinct(view, _of_own_twins(view, model, own_end, links.name))


def _part_models(view: View, model: str, parts: PartRelationship) -> set[str]:
    links = schema.relationships.c
    part = schema.twins.alias("part").c
    own_end, other_end = (links.source_id, links.target_id)[:: -1 if parts.incoming else 1]
    models = _of_own_twins(view, model, own_end, part.model).where(
        links.name == parts.name, part.twin_id == other_end, part.owner == view.reader.member
    )
    return _distinct(view, models) - {""}


def _existing_keys(view: View, model: str) -> set[str]:
    properties, series = schema.properties.c, schema.series.c
    paths = _of_own_twins(view, model, properties.twin_id, properties.path)
    reported = _distinct(view, paths.where(properties.section == "reported"))
    sampled = _distinct(view, _of_own_twins(view, model, series.twin_id, series.name))
    own = _of_own_twins(view, model, _TWINS.twin_id, _TWINS.twin_id).limit(_NAMES_MAX)
    sampled.update(key.removeprefix(_SERIES) for _, key in keys_by_twin(view, own))
    return {_REPORTED + path for path in reported} | {_SERIES + path for path in sampled}


def _own_models(view: View) -> set[str]:
    return _distinct(view, select(_TWINS.model).where(_TWINS.owner == view.reader.member))


def _of_own_twins(view: View, model: str, twin_id: Any, selected: Any) -> Select[Any]:
    """Selects from the rows whose column `twin_id` names an own twin of a model."""
    query: Select[Any] = select(selected).where(
        _TWINS.model == model, _TWINS.owner == view.reader.member
    )
    return query if twin_id is _TWINS.twin_id else query.where(twin_id == _TWINS.twin_id)


def _distinct(view: View, query: Select[Any]) -> set[str]:
    return set(view.connection.scalars(query.distinct().limit(_NAMES_MAX)))
