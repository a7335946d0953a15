"""Which models, quantities and times there are, for menus and sliders."""

from twinledger.mirror.reading.answers import ModelInUse, Quantity, Span
from twinledger.mirror.reading.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.view import View


def models_in_use(view: View) -> tuple[ModelInUse, ...]:
    """Returns the models of visible twins, the most used first."""
    raise NotImplementedError


def quantities(view: View, where: Filter = EVERY_TWIN) -> tuple[Quantity, ...]:
    """Returns the properties and series that such twins have, by key."""
    raise NotImplementedError


def span(view: View, twin_id: str | None = None) -> Span | None:
    """Returns the span of effective times of one twin or of all; None without values."""
    raise NotImplementedError
