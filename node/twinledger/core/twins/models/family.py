"""Finds the models that a name stands for, with their subtypes and later versions. It is pure."""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Final

from twinledger.core.twins.models.records import CHECKED_PREFIX

_VERSION: Final = re.compile(r"[0-9]{1,9}(\.[0-9]{1,6})?")


def short_name(model_id: str) -> str:
    """Returns ``Pump`` for ``dtmi:maker:Pump;1``. A free label is returned as it is."""
    if not model_id.startswith(CHECKED_PREFIX):
        return model_id
    return model_id.partition(";")[0].rpartition(":")[2]


def abbreviated_by(name: str, model_ids: Iterable[str]) -> list[str]:
    """Returns the models that have a name as their short name or as their id without a version.

    Upper and lower case are alike here.
    """
    folded = name.casefold()
    return sorted(
        model_id
        for model_id in model_ids
        if model_id.startswith(CHECKED_PREFIX)
        and model_id != name
        and folded in (short_name(model_id).casefold(), model_id.partition(";")[0].casefold())
    )


def family(name: str, parents: Mapping[str, Iterable[str]]) -> frozenset[str]:
    """Returns a model, its later versions, and all models that extend one of these.

    Args:
        name: A model's id, or a name for `abbreviated_by`, which stands for all versions. It is
            always in the result, since twins may have it as a free label.
        parents: The models that each registered model extends directly.
    """
    return Families(parents).of(name)


class Families:
    """The registered models, arranged to find many families."""

    def __init__(self, parents: Mapping[str, Iterable[str]]) -> None:
        self._children = defaultdict[str, list[str]](list)
        self._namesakes = defaultdict[str, list[str]](list)
        for model_id, extended in parents.items():
            self._namesakes[short_name(model_id).casefold()].append(model_id)
            for parent in extended:
                self._children[parent].append(model_id)

    def of(self, name: str) -> frozenset[str]:
        """Returns the `family` of a name."""
        (stem, version), alike = _split(name), self._namesakes[short_name(name.casefold())]
        members = {name, *abbreviated_by(name, alike)}
        if version:
            members.update(e for e in alike if _split(e)[0] == stem and _split(e)[1] > version)
        unvisited = list(members)
        while unvisited:
            new = set(self._children[unvisited.pop()]) - members
            members |= new
            unvisited += new
        return frozenset(members)

    def of_all(self, models: Iterable[str]) -> frozenset[str]:
        """Returns the families of the ids in `models`, together with the free labels among them."""
        members = set[str]()
        for model in models:
            members |= self.of(model) if model.startswith(CHECKED_PREFIX) else {model}
        return frozenset(members)


def _split(model_id: str) -> tuple[str, tuple[int, ...]]:
    """Returns an id without its version, and the version's numbers; none if it has no version."""
    stem, _, version = model_id.partition(";")
    if not _VERSION.fullmatch(version):
        return model_id, ()
    return stem, tuple(map(int, version.split(".")))
