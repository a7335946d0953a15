"""Says where an answer about a filter's twins may not be what its asker meant."""

from twinledger.mirror.reading.filters import Filter, keys_of
from twinledger.mirror.reading.menus import refuse_short_model_name
from twinledger.mirror.reading.view import View


def of_filter(view: View, where: Filter, *paths: str, is_empty: bool) -> tuple[str, ...]:
    """Returns the warnings for an answer about a filter's twins, or raises BAD_FILTER.

    Args:
        view: The view.
        where: The filter.
        paths: Other paths that the question names, such as the one that it ranks by.
        is_empty: Whether the answer has no twin.
    """
    for path in paths:
        keys_of(path)
    if is_empty and not where.subtypes:
        refuse_short_model_name(view, where)
    return ()
