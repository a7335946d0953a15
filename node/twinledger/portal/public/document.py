"""Renders a public page as JSON. Programs use it, so fields are only added (docs/publishing.md)."""

from typing import Any

from twinledger.core.ledger.escapes import name_entry
from twinledger.core.ledger.json_form import to_json, value_to_json
from twinledger.portal.public.content import Blank, PublicValue, Status
from twinledger.portal.public.editions import Edition
from twinledger.portal.public.settings import PublicSettings
from twinledger.portal.public.words import MISSING, NOTHING_PUBLISHED, Words

JSON_SUFFIX = ".json"
PROOF_SUFFIX = ".proof"
TICKET_PARAMETER = "ticket"


def proof_suffix(edition: Edition) -> str:
    """Returns the end of the address of an edition's proof, after the twin's code."""
    return f"{PROOF_SUFFIX}?{TICKET_PARAMETER}={edition.ticket.token}"


def document(edition: Edition, languages: tuple[str, ...]) -> dict[str, Any]:
    """Returns the JSON of an edition, with labels in the first of `languages` that exists."""
    content, settings = edition.content, edition.settings
    words = Words(content.twin, languages)
    parts = [
        {
            "relationship": part.relationship.name,
            "incoming": part.relationship.incoming,
            "relationship_in_proof": part.leaf is not None,
            **_twin(Words(part.twin, languages), settings),
            "more_values": part.twin.more_values,
        }
        for part in content.parts
    ]
    return {
        **_twin(words, settings),
        "parts": parts,
        "more_parts": content.more_parts,
        "current_at_us": edition.current_at_us,
        "stale": edition.is_stale,
        "chain_id": settings.chain_id,
        "proof": settings.address_of(content.twin.record.twin_id) + proof_suffix(edition),
        "published": True,
    }


def blank_document(blank: Blank, settings: PublicSettings) -> dict[str, Any]:
    """Returns the JSON of a blank page. It has every field, with null for what is not public."""
    return {
        "twin": blank.twin_id,
        **name_entry(blank.twin_id),
        "url": settings.address_of(blank.twin_id),
        "headline": NOTHING_PUBLISHED,
        **dict.fromkeys(("model", "owner", "retired", "successor", "current_at_us", "proof")),
        "values": [],
        "parts": [],
        "more_parts": False,
        "stale": False,
        "chain_id": settings.chain_id,
        "published": False,
    }


def _twin(words: Words, settings: PublicSettings) -> dict[str, Any]:
    record = words.twin.record
    return {
        "twin": record.twin_id,
        **name_entry(record.twin_id),
        "url": settings.address_of(record.twin_id),
        "model": record.model,
        "headline": words.headline(),
        "owner": record.owner,
        "retired": record.retired,
        "successor": record.successor_id,
        "values": [_value(words, value) for value in words.twin.values],
    }


def _value(words: Words, value: PublicValue) -> dict[str, Any]:
    key = value.key
    fields = {"key": key, "label": words.label(key), "unit": words.unit(key) or None}
    if value.is_condition:
        fields |= {"condition": "trouble" if value.is_trouble else "stated"}
    if value.status is not Status.RECORDED:  # no `value` at all, since null is one
        return {**fields, "status": value.status.value, "text": MISSING[value.status]}
    return {
        **fields,
        "status": value.status.value,
        "text": str(words.text(key, value.value)),
        "value": value_to_json(value.value),
        "observed_at_us": value.observed_at_us,
        "origin": to_json(value.origin),
    }
