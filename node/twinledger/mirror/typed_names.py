"""Names as people type them: lists between commas, and help with a name that does not exist."""

import re
from collections.abc import Collection, Iterable
from difflib import get_close_matches
from typing import Final

from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import some

_COMMA: Final = re.compile(r",(?![^\[(]{0,256}[\])])")
"""One that is not in the brackets of an own name, such as ``Size (w, h)``."""
_NAMED_MAX: Final = 10
_COMPARED_MAX: Final = 200


def split_names(texts: Iterable[str]) -> tuple[str, ...]:
    """Returns the names in lists such as ``soh, co2``, each once."""
    names = (name.strip() for text in texts for name in _COMMA.split(text))
    return tuple(dict.fromkeys(filter(None, names)))


def some_names(names: Iterable[str]) -> str:
    """Returns the first names in order, for an error."""
    return printable(some(sorted(names), _NAMED_MAX))


def suggestion(typed: str, known: Collection[str], offered: Collection[str] | None = None) -> str:
    """Returns the end of an error about an unknown name.

    It has the similar ones among those known, or else some of those offered: by default the same.
    """
    by_folded = {name.casefold(): name for name in sorted(known)}
    close = get_close_matches(typed.casefold()[:_COMPARED_MAX], by_folded)
    near = [by_folded[folded] for folded in close]
    near += [name for name in sorted(known) if name.endswith(f"/{typed}") and name not in near]
    if near:
        return f"; did you mean {printable(' or '.join(near[:_NAMED_MAX]))}?"
    names = known if offered is None else offered
    return f"; choose from {some_names(names)}" if names else ""
