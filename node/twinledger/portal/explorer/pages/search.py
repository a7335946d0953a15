"""The answer of the search box: twins, rules, a block, a transaction or members."""

import re
from dataclasses import replace
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.mirror.reading import consortium, facets, rules, twins
from twinledger.mirror.reading.filtering import filters, model_scope
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import conditions, elements, frame, words
from twinledger.portal.explorer.conditions import WordedCondition
from twinledger.portal.explorer.visit import Visit

_LISTED_MAX: Final = 12
_HEIGHT: Final = re.compile(r"(?:block )?([0-9][0-9,]{0,18})", re.IGNORECASE)
_TRANSACTION: Final = re.compile(r"[0-9A-Fa-f]{64}")


class _Hit(NamedTuple):
    title: str
    kind: str
    href: str
    condition: WordedCondition | None = None


def _search(view: View, text: str) -> tuple[list[_Hit], tuple[str, ...]]:
    """Returns the hits, and the warnings about the twins among them."""
    hits = []
    named = {form for word in (text.lower(), *text.lower().split()) for form in (word, word[:-1])}
    if (height := _HEIGHT.fullmatch(text)) and int(height[1].replace(",", "")) <= view.height:
        digits = int(height[1].replace(",", ""))
        hits.append(_Hit(f"Block {digits:,}", "block", f"/blocks/{digits}"))
    if _TRANSACTION.fullmatch(text):
        hits.append(_Hit(text, "transaction", f"/transactions/{text}"))
    hits += [
        _Hit(member.name, "member", elements.address("/members", {"member": member.name}))
        for member in consortium.current(view).members
        if text.lower() in member.name.lower()
    ]
    hits += [
        _Hit(
            f"Compare all of the kind {use.label or words.model(use.model)}",
            "which had the most?",
            elements.address("/compare", {"model": model_scope.name_of(view, use.model)}),
        )
        for use in facets.models_in_use(view)
        if use.model
        and use.twins > 1
        and named & {words.model(use.model).lower(), use.label.lower() or use.model}
    ]
    with suppress_codes(Code.BAD_TWIN_ID, Code.TWIN_NOT_FOUND):
        # An own name may have spaces and signs, which mean something else in a search.
        if (twin_id := escape_twin_id(text)) != text:
            twin = view.twin(twin_id)
            kind = words.kind(twin.model, twin.owner)
            condition = conditions.of_twins(view, [twin_id])[twin_id]
            return [*hits, _Hit(twin_id, kind, f"/twins/{twin_id}", condition)], ()
    where = filters.parse_search(text)
    page = twins.page(view, where, limit=_LISTED_MAX)
    listed = {listed_twin.id: listed_twin for listed_twin in page.items}
    if page.next and where.words:  # a twin must not be lost among those that mention it
        by_id = replace(where, name_parts=where.name_parts + where.words, words=())
        listed = {
            listed_twin.id: listed_twin
            for listed_twin in twins.following(view, by_id, "", _LISTED_MAX)
        } | listed
    hits += [
        _Hit(
            twin_id,
            words.kind(description.model.kind, description.condition.owner),
            f"/twins/{twin_id}",
            description,
        )
        for twin_id, description in conditions.of_twins(view, [*listed][:_LISTED_MAX]).items()
    ]
    if page.next:
        hits.append(_Hit("All twins that match", "", elements.address("/twins", {"q": text})))
    names = rules.names_containing(view, text, _LISTED_MAX)
    return hits + [_Hit(name, "rule", f"/rules/{name}") for name in names], page.warnings


async def show(visit: Visit) -> None:
    """Lists what a text names, or goes there if that is one thing."""
    text = visit.parameter("q")
    hits, warnings = await visit.ask(_search, text)
    if len(hits) == 1 and not warnings:
        visit.go_to(hits[0].href)
    with frame.heading("Search").actions:
        frame.search_box(text)
    elements.warnings(warnings)
    with elements.card():
        if not hits:
            advice = "Type a name of a twin, rule or member, a serial number, or a block's number."
            elements.empty("Nothing that you may see matches.", advice)
        for hit in hits:
            with elements.line(classes="entry"):
                with elements.line(classes="grows"):
                    elements.link(hit.title, hit.href, "name")
                    if hit.condition:
                        elements.text(" ")
                        conditions.mark(hit.condition)
                elements.note(hit.kind)
