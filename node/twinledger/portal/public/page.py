"""Renders a public page as HTML. All text passes through `_element`, which escapes it.

The attributes that begin with ``data-`` tell ``static/verify.js`` which proven fact an element
shows. Addresses are relative, so the page works under any host and sub-path.
"""

import base64
import hashlib
import html
import json
from collections.abc import Iterator
from importlib.resources import files
from itertools import groupby
from typing import Final

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.ledger.names import TwinId, member_of
from twinledger.core.proofs.wording import phrases
from twinledger.core.twins.records import Origin
from twinledger.portal.public.content import Blank, PublicPart, PublicValue, Status
from twinledger.portal.public.document import JSON_SUFFIX, proof_suffix
from twinledger.portal.public.editions import Edition
from twinledger.portal.public.words import (
    ABOUT,
    MISSING,
    NOTHING_PUBLISHED,
    Text,
    Words,
    legible_name,
)
from twinledger.portal.web import verifier_page

SCRIPT_PATH: Final = "/verify.js"
_ROOT: Final = "../.."
_STYLE: Final = files(__package__).joinpath("static/page.css").read_text("utf-8")
_LOADER: Final = files(__package__).joinpath("static/loader.js").read_text("utf-8")
_TAKE_OVER: Final = files(__package__).joinpath("static/take-over.js").read_text("utf-8")


def _source(inline: str) -> str:
    return f"'sha256-{base64.b64encode(hashlib.sha256(inline.encode()).digest()).decode()}'"


POLICY: Final = (
    "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none';"
    f" script-src 'self' {_source(_LOADER)} {_source(_TAKE_OVER)}; connect-src 'self';"
    f" img-src data:; style-src {_source(_STYLE)}"
)
"""The page's Content-Security-Policy."""
_ENTRIES_MAX: Final = 12
_TROUBLED_PARTS_MAX: Final = 3
_SPANS: Final = (("day", DAY_US), ("hour", HOUR_US), ("minute", MINUTE_US))


class _Html(str):
    """Markup, as opposed to text."""

    __slots__ = ()


def _element(tag: str, /, *children: str | None, **attributes: str | None) -> _Html:
    """Returns an element. `tag` may be ``p.note``; children and attributes of None are left out."""
    name, _, classes = tag.partition(".")
    attributes = {"class": classes or None, **attributes}
    start = "".join(
        f' {key.replace("_", "-")}="{html.escape(text)}"'
        for key, text in attributes.items()
        if text is not None
    )
    inner = "".join(
        child if isinstance(child, _Html) else html.escape(child, quote=False)
        for child in children
        if child is not None
    )
    return _Html(f"<{name}{start}>" + ("" if name == "input" else f"{inner}</{name}>"))


def _html_document(title: str, *body: _Html | None, end: str = "") -> str:
    return (
        '<!doctype html><html lang="en"><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        '<meta name="robots" content="noindex,nofollow"><link rel="icon" href="data:,">'
        '<meta name="format-detection" content="telephone=no">'
        f"{_element('title', title)}<style>{_STYLE}</style>"
        f"<body>{_element('main', *body)}{end}</body></html>"
    )


def notice(heading: str, advice: str) -> str:
    """Returns a page that says why there is no product to show."""
    return _html_document(
        heading, _element("header", _element("h1", heading), _element("p", advice))
    )


def render(edition: Edition, languages: tuple[str, ...]) -> str:
    """Returns a twin's page, with labels in the first of `languages` that its model has."""
    words = Words(edition.content.twin, languages)
    twin_id = words.twin.record.twin_id
    twins = (words.twin, *(part.twin for part in edition.content.parts))
    is_troubled = any(value.is_trouble for twin in twins for value in twin.values)
    values = _element("section.card", _values(words), _origins(words))
    condition = _condition(edition, words, is_troubled=is_troubled)
    blocks = _header(edition, words), condition, values if words.twin.values else None
    own = _element("div", *blocks, data_twin=twin_id)
    marks = "Possibly out of date: " if edition.is_stale else ""
    if is_troubled:
        marks += "Needs attention: "
    return _html_document(
        marks + words.headline(),
        _staleness(edition),
        own,
        *_parts(edition, words),
        _verify(edition),
        _take_over(twin_id),
        _footer(edition),
        end=_script(_LOADER) + _script(_TAKE_OVER),
    )


def render_blank(blank: Blank) -> str:
    """Returns the page of a twin of which nothing is published."""
    name = legible_name(blank.twin_id)
    header = _element(
        "header",
        _element("h1", _element("bdi", name)),
        _element("p.fact", f"{NOTHING_PUBLISHED}."),
        _element("p", "This says nothing about its condition or a recall. Ask its owner."),
    )
    footer = _element(
        "footer.note",
        "Is it yours? An admin of your company chooses what this page shows.",
    )
    return _html_document(name, header, _take_over(blank.twin_id), footer, end=_script(_TAKE_OVER))


def _script(source: str) -> _Html:
    return _element("script", _Html(source), type="module")


def _take_over(twin_id: TwinId) -> _Html:
    """Returns the form for the visitor's explorer. It does not tell whether a hand-over waits."""
    field = _element(
        "input",
        name="explorer",
        required="",
        inputmode="url",
        autocapitalize="none",
        spellcheck="false",
        placeholder="ledger.example.com",
    )
    form = _element(
        "form",
        _element("label", "The address of your company's explorer", field),
        _element("button", "Continue there"),
        _element("p.note", "Your browser remembers the address. This site is not told of it."),
        id="take-over",
        hidden="",
        data_item=twin_id,
    )
    return _element(
        "details.card",
        _element("summary", "Take over this item"),
        _element("p", "You accept a hand-over in your own company's explorer, with your login."),
        form,
        _element("noscript", _element("p", "Open it, and give it the address of this page.")),
    )


def _staleness(edition: Edition) -> _Html | None:
    if not edition.is_stale:
        return None
    age_us = edition.read_at_us - edition.current_at_us
    age = next(phrases.plural(age_us // us, name) for name, us in _SPANS if age_us >= us)
    return _element(
        "p.warning stale",
        _element("strong", f"This information is {age} old."),
        " This site is not up to date with the ledger, so any later change is missing here.",
        role="alert",
    )


def _header(edition: Edition, words: Words) -> _Html:
    return _element(
        "header",
        _element("p.name", _element("bdi", words.name, data_field="id")),
        _element("h1", words.kind),
        _retirement(words),
        _element(
            "p.note",
            "Published by its owner, ",
            _element("b", words.twin.record.owner, data_field="owner"),
            f". As of {phrases.moment(edition.current_at_us)}.",
        ),
    )


def _condition(edition: Edition, words: Words, *, is_troubled: bool) -> _Html:
    """Returns the box with the published values that say how the twin and its parts are."""
    stated = [value for value in words.twin.values if value.is_condition]
    own = [value for value in stated if value.is_trouble or not is_troubled]
    lines = [_stated(words, value) for value in own]
    parts = [
        public_part.twin
        for public_part in edition.content.parts
        if any(value.is_trouble for value in public_part.twin.values)
    ]
    for part in parts[:_TROUBLED_PARTS_MAX]:
        of_part = Words(part, words.languages)
        name = _element("p", f"Its part {of_part.kind} {of_part.name}")
        values = (_stated(of_part, value) for value in part.values if value.is_trouble)
        lines.append(_element("div", name, *values, data_twin=part.record.twin_id))
    if more := len(parts[_TROUBLED_PARTS_MAX:]):
        lines.append(_element("p", f"And {phrases.plural(more, 'more part')}, listed below."))
    if is_cut := edition.content.more_parts:
        lines.append(_element("p", "It has more parts than fit here. Their condition is unknown."))
    if is_troubled:
        tone = "trouble"
        title = "Needs attention"
        advice = "Ask its owner before you use it."
    elif any(value.status is Status.RECORDED for value in stated):
        tone = "unknown" if is_cut else "stated"
        title = "Condition"
        advice = None
    else:
        tone, title = "unknown", "Condition unknown"
        advice = "Its owner has published no value as its condition. Ask whether it is fit for use."
    return _element(
        f"section.condition {tone}",
        _element("h2", title),
        *lines,
        advice and _element("p", advice),
        _element("p.note", "Its alarms, and who has it now, are not part of this page."),
    )


def _stated(words: Words, value: PublicValue) -> _Html:
    label = f"{words.label(value.key)}: "
    if value.origin is None:
        return _element("p.fact", label, MISSING[value.status])
    field = "recorded" if value.observed_at_us is None else "observed"
    time_us = value.origin.block_time_us if value.observed_at_us is None else value.observed_at_us
    # A value may have been the same before its last write, so this is no "since".
    return _element(
        "div",
        _element("p.fact", label, _marked(value.key, words.text(value.key, value.value))),
        _element("p", f"{field.capitalize()} ", _time(value.key, field, time_us)),
    )


def _retirement(words: Words) -> _Html | None:
    record = words.twin.record
    if not record.retired:
        return None
    retired = _element("strong", "Retired", data_field="retired", data_word_for="yes")
    successor: tuple[str, ...] = ()
    if record.successor_id:
        name = _element("bdi", record.successor_id, data_field="successor")
        successor = (" and replaced by ", name)
    return _element("p.warning", retired, *successor, ". Its values are no longer updated.")


def _marked(key: str, text: Text, at: str | None = None) -> _Html:
    """Returns a value that Verify compares, with its unit."""
    decimal = "," if text.has_decimal_comma else None
    value = _element(
        "bdi",
        text.text,
        data_key=key,
        data_at=at,
        data_word_for=text.stands_for,
        data_decimal=decimal,
    )
    about = ABOUT if text.is_rounded else None
    unit = f"\N{NO-BREAK SPACE}{text.unit}" if text.unit else None
    return _element("span", about, value, unit) if about or unit else value


def _values(words: Words) -> _Html:
    rows = []
    for value in words.twin.values:
        label = _element("dt", words.label(value.key))
        if value.status is Status.RECORDED:
            tag = "div.trouble" if value.is_trouble else "div"
            rows.append(
                _element(tag, label, _value(words, value.key, value.value), _sampled(value))
            )
        else:
            rows.append(_element("div", label, _element("dd.missing", MISSING[value.status])))
    return _element("dl", *rows)


def _sampled(value: PublicValue) -> _Html | None:
    """Returns the time of a series' sample, which may be long before the page's."""
    if value.observed_at_us is None or not value.key.startswith("telemetry/"):
        return None
    return _element("dd.note", "on ", _time(value.key, "observed", value.observed_at_us))


def _value(words: Words, key: str, value: CanonicalValue) -> _Html:
    if not isinstance(value, list | dict) or not 0 < len(value) <= _ENTRIES_MAX:
        return _element("dd", _marked(key, words.text(key, value)))
    entries = []
    for step, item in value.items() if isinstance(value, dict) else enumerate(value):
        label = f"{words.field_label(key, step)}: " if isinstance(step, str) else None
        marked = _marked(key, words.text(key, item, [step]), json.dumps([step]))
        entries.append(_element("li", label and _element("span.missing", label), marked))
    return _element("dd", _element("ul", *entries))


def _origins(words: Words) -> _Html | None:
    lines = [
        _element(
            "p.note", _element("b", words.label(value.key)), "\n", *_origin(value, value.origin)
        )
        for value in words.twin.values
        if value.origin
    ]
    return _folded("When and by whom", *lines) if lines else None


def _folded(summary: str, *content: _Html) -> _Html:
    return _element("details.more", _element("summary", summary), *content)


def _time(key: str, field: str, time_us: int) -> _Html:
    return _element("span", phrases.moment(time_us), data_key=key, data_field=field)


def _origin(value: PublicValue, origin: Origin) -> tuple[str, ...]:
    companies = ", ".join(dict.fromkeys(map(member_of, origin.authors)))
    observed_us, recorded_us = value.observed_at_us, origin.block_time_us
    by = _element("span", companies, data_key=value.key, data_field="company")
    recorded = _time(value.key, "recorded", recorded_us)
    # The last write to a series may have concerned an older sample, from another company.
    is_series = value.key.startswith("telemetry/")
    if observed_us is None or (not is_series and abs(observed_us - recorded_us) < MINUTE_US):
        return "Recorded ", recorded, " by ", by
    written = "\nSeries last changed " if is_series else "\nRecorded "
    return "Observed ", _time(value.key, "observed", observed_us), written, recorded, " by ", by


def _parts(edition: Edition, words: Words) -> Iterator[_Html]:
    content = edition.content
    for relationship, group in groupby(content.parts, lambda part: part.relationship):
        parts = list(group)
        heading = words.relationship(relationship.name)
        if relationship.incoming:
            heading = (
                f"{Words(parts[0].twin, words.languages).relationship(relationship.name)} this"
            )
        cards = [_part(edition, public_part, words.languages) for public_part in parts]
        yield _element("section", _element("h2", heading), _element("div.parts", *cards))
    if content.more_parts:
        yield _element("p.warning", "It has more published parts than fit on this page.")


def _part(edition: Edition, part: PublicPart, languages: tuple[str, ...]) -> _Html:
    words = Words(part.twin, languages)
    own_id = edition.content.twin.record.twin_id
    part_id = part.twin.record.twin_id
    notes = []
    name = _element("bdi", words.name, data_field="id")
    if part.leaf is None:
        notes.append(_element("p.note", "Verify covers its values, but not that it belongs here."))
    elif part.relationship.incoming:
        target = _element("bdi", own_id, data_key=part.leaf.key.decode())
        notes.append(_element("p.note", f"{words.relationship(part.relationship.name)} ", target))
    else:
        name = _element("bdi", words.name, data_twin=own_id, data_key=part.leaf.key.decode())
    if part.twin.more_values:
        more = phrases.plural(part.twin.more_values, "more value")
        notes.append(_element("p.note", f"Its own page has {more}."))
    link = _element("a", f"{words.kind} ", name, href=_link(edition, part_id))
    values = _values(words) if part.twin.values else None
    heading = _element("h3", link)
    return _element("article.card", heading, _retirement(words), values, *notes, data_twin=part_id)


def _link(edition: Edition, twin_id: TwinId) -> str:
    return _ROOT + edition.settings.path_of(twin_id)


def _verify(edition: Edition) -> _Html:
    twin_id, chain_id = edition.content.twin.record.twin_id, edition.settings.chain_id
    proof = _link(edition, twin_id) + proof_suffix(edition)
    groups = " ".join(chain_id[start : start + 8] for start in range(0, len(chain_id), 8))
    return _element(
        "section.card",
        _element("h2", "Is this record genuine?"),
        _element(
            "p",
            "Verify checks in your browser that companies signed these values. ",
            _element("b", "A genuine record does not mean that the product is fit for use."),
        ),
        _element(
            "button",
            "Verify",
            id="verify-button",
            type="button",
            hidden="",
            data_script=_ROOT + SCRIPT_PATH,
        ),
        _element("noscript", _element("p.warning", "Verify needs JavaScript.")),
        _element("div", id="verify-result", role="status"),
        _folded(
            "Check it without this site",
            _element(
                "p.note",
                "The ledger's chain id. Compare it with a label's, or one from its members:",
            ),
            _element("code", groups, id="chain-id"),
            _element(
                "p.note",
                "Keep ",
                _element("a", "the proof", href=proof),
                " and ",
                _element("a", "the offline verifier", href=_ROOT + verifier_page.PATH),
                ".",
            ),
        ),
        id="verify",
        data_proof=proof,
        data_twin=twin_id,
        data_height=str(edition.ticket.header.height),
    )


def _footer(edition: Edition) -> _Html:
    twin = edition.content.twin
    limits = _element(
        "p.note",
        "The owner chose the values and parts on this page; there may be others."
        " “Not recorded” means that the ledger has no public value. It does not mean “no”."
        " A value may have replaced another, and a newer sample may have been withdrawn. ",
        _element("a", "JSON", href=_link(edition, twin.record.twin_id) + JSON_SUFFIX),
    )
    return _element("footer", _folded("What this page leaves out", limits))
