"""Lists what valid documents declare and a ledger does not apply: each kind once, with a count."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from twinledger.client.dtdl.elements import Element
from twinledger.client.dtdl.extensions import ANNOTATION, OVERRIDE
from twinledger.client.dtdl.problems import cite
from twinledger.core.ledger.untrusted import first_few

_NAMED_MAX: Final = 3
_TYPES_MAX: Final = 12


def omissions(elements: Sequence[Element]) -> Iterator[str]:
    """Yields a warning for each kind of declaration that has no effect."""
    typed = [element for element in elements if element.cotypes]
    if overrides := [_name(element) for element in typed if OVERRIDE in element.cotypes]:
        yield (
            f"A unit's override is not applied: {first_few(overrides, _NAMED_MAX)}."
            " Each is an ordinary property."
            " Whatever it says, a value is shown and converted in the unit of the model."
        )
    annotations = (element for element in typed if ANNOTATION in element.cotypes)
    if notes := [
        _name(annotation) for annotation in annotations if OVERRIDE not in annotation.cotypes
    ]:
        named = first_few(notes, _NAMED_MAX)
        yield f"An annotation is stored without its link to what it annotates: {named}."
    types = Counter(
        cite(cotype) + (" with its unit" if element.has_unused_unit else "")
        for element in typed
        for cotype in element.cotypes
        if cotype not in (ANNOTATION, OVERRIDE)
    )
    if types:
        listed = first_few([f"{name} ({n:,})" for name, n in types.most_common()], _TYPES_MAX)
        yield f"These types, and the keys that they add, are not stored: {listed}."


def protocol_1_omissions(elements: Sequence[Element]) -> Iterator[str]:
    """Yields the further warnings for a ledger on which protocol 2 is not in force."""
    properties = [
        f"{element.literals['name']}.{_name(child)}"
        for element in elements
        for child in element.children("properties")
    ]
    if properties:
        yield (
            f"Relationships have properties, which a ledger stores only under protocol 2:"
            f" {first_few(properties, _NAMED_MAX)}."
        )


def _name(element: Element) -> str:
    return f"{element.literals.get('name', element.class_name)} in {element.position.model}"
