"""Tells Brick's vocabulary from a building's own things, and names both without a file's prefixes.

Prefixes are a file's own choice, so two exports of one graph may differ in them.
"""

import hashlib
import re
from functools import lru_cache
from typing import Final

RELATIVE: Final = "https://relative.invalid/"
"""The base of IRIs in a file that states none. rdflib's own would be the file's path."""
_BRICK: Final = re.compile(
    r"https?://(?:(?:www\.)?brickschema\.org/schema/(?:[\d.]+/)?|buildsys\.org/ontologies/)"
    r"Brick(?:Frame|Tag|Use|Shape|/ref)?#|https://w3id\.org/rec#"
)
_STANDARD: Final = re.compile(r"https?://(?:www\.w3\.org/(?:1999|2000|2002)|qudt\.org)/")
_OTHER_VOCABULARY: Final = re.compile(
    r"https?://(?:www\.w3\.org|data\.ashrae\.org|schema\.org|purl\.org/dc|w3id\.org/rec)(?:[/#]|$)"
    r"|https://brickschema\.org/(?:extension/|schema/(?:[\d.]+/)?Brick\b)"
)
_PLACEHOLDERS: Final = re.compile(
    r"urn|https?|www|com|org|net|edu|ttl|buildsys|brickschema|schema|ontolog(y|ies)|ns|examples?|ex"
    r"|test|demo|sample|localhost|(my)?(bldg|building|site|model)s?|my|brick"
)
_DIGEST_DIGITS: Final = 8
_RELATIONSHIPS: Final = {
    "isPartOf": ("hasPart",),
    "isPointOf": ("hasPoint",),
    "hasLocation": ("isLocationOf", "contains"),
    "isFedBy": ("feeds",),
    "isControlledBy": ("controls",),
    "isHostedBy": ("hosts",),
    "meters": ("isMeteredBy",),
    "isSubMeterOf": ("hasSubMeter",),
    "isMeasuredBy": ("hasMeasurement",),
    "isInputOf": ("hasInput",),
    "isOutputOf": ("hasOutput",),
    "isMemberOf": ("hasMember",),
}
"""The names that lead from the part to the whole, each with its inverses."""
_DIRECTIONS: Final = {
    **{name: (name, False) for name in _RELATIONSHIPS},
    **{inverse: (name, True) for name, inverses in _RELATIONSHIPS.items() for inverse in inverses},
    **dict.fromkeys(["isLocatedIn", "locatedIn"], ("hasLocation", False)),
}


def split(iri: str) -> tuple[str, str]:
    """Returns an IRI's namespace and its own name, which may have slashes after a ``#``."""
    body = iri.rstrip("/:#")
    end = body.find("#") + 1 or body.rfind("/") + 1 or body.rfind(":") + 1
    return iri[:end], iri[end:]


def is_brick(iri: str) -> bool:
    """Returns whether this is a term of any version of Brick, or of RealEstateCore."""
    return bool(_BRICK.match(iri))


@lru_cache(maxsize=1024)
def is_placeholder(namespace: str) -> bool:
    """Returns whether no word of a namespace names a firm or a building, as in tutorials."""
    return all(map(_PLACEHOLDERS.fullmatch, re.findall(r"[^\W_]+", namespace.lower())))


def is_vocabulary(iri: str) -> bool:
    """Returns whether this is a term of Brick or of an ontology that it uses."""
    return is_brick(iri) or bool(_STANDARD.match(iri) or _OTHER_VOCABULARY.match(iri))


def direction(predicate: str) -> tuple[str, bool] | None:
    """Returns the name of one of Brick's relationships, and whether its ends are to be swapped."""
    return _DIRECTIONS.get(split(predicate)[1]) if is_brick(predicate) else None


def term(iri: str) -> str:
    """Returns the name of a class or a predicate; outside Brick, with a word for its ontology."""
    namespace, name = split(iri)
    return name if is_brick(iri) or _STANDARD.match(iri) else f"{_word(namespace)}_{name}"


def value_text(iri: str) -> str:
    """Returns an IRI that is a value: a unit or a tag by its name, and any other in full."""
    return term(iri) if is_brick(iri) or _STANDARD.match(iri) else iri.removeprefix(RELATIVE)


def twin_name(iri: str) -> str:
    """Returns the name of an entity's twin, such as ``rice-1a2b3c4d:AHU1``."""
    namespace, name = split(iri)
    return twin_prefix(namespace) + name


@lru_cache(maxsize=1024)
def twin_prefix(namespace: str) -> str:
    """Returns how the twins of a namespace begin."""
    digest = hashlib.sha256(namespace.encode(errors="replace")).hexdigest()[:_DIGEST_DIGITS]
    return f"{_word(namespace)}-{digest}:"


def _word(namespace: str) -> str:
    words = re.findall(r"[A-Za-z][A-Za-z0-9_]*", namespace.removeprefix(RELATIVE))
    telling = [word for word in words if not re.fullmatch(r"com|org|net|edu|ttl|v\d+", word)]
    return telling[-1][:20] if telling else "x"
