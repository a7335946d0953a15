"""Matches the names that a new twin would publish against names that are private elsewhere."""

from collections import defaultdict
from collections.abc import Iterable, Iterator


def private_twins(names: Iterable[str], private: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Returns a twin for each name that lies at, above or below one of its private names.

    A name is that of a series, or the path of a property without its section. `private` has twins
    and their names.
    """
    first_twins: dict[str, str] = {}
    for twin_id, private_name in private:
        first_twins.setdefault(private_name, twin_id)
    twins_below = defaultdict[str, list[str]](list)
    for private_name, twin_id in first_twins.items():
        for folder in at_and_above(private_name):
            twins_below[folder].append(twin_id)
    matches = {}
    for name in names:
        twins_above = [first_twins[path] for path in at_and_above(name) if path in first_twins]
        if twin_ids := twins_above or twins_below.get(name):
            matches[name] = twin_ids[0]
    return matches


def at_and_above(path: str) -> Iterator[str]:
    """Yields a path, and then each folder above it."""
    while path:
        yield path
        path = path.rpartition("/")[0]
