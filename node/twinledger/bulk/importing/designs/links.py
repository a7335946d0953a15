"""Decides which relationships a revision adds and removes.

One member may add only so many relationships to a twin, and a storey can hold more elements than
that. The others then lead to a group, and the group to the storey, so a trace still finds them.
A relationship that the ledger has stays as it is, whether or not it leads through a group.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from itertools import count
from typing import Final, NamedTuple

from twinledger.bulk.importing.designs.choosing import Link
from twinledger.bulk.importing.designs.index import DesignIndex, digest
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.client.records.twins import TwinSummary

GROUP_LABEL: Final = "Group"
_GROUP: Final = "group-"
_GROUP_ID: Final = re.compile(rf"{_GROUP}[0-9a-f]{{16}}-\d+")


class Group(NamedTuple):
    """The name and the target of the relationships that a group passes on."""

    name: str
    target: str


class Links:
    """The relationships of one design's own elements.

    Attributes:
        targets: The twin to which each relationship of the file leads: its target, or a group.
        added: The relationships that the ledger lacks, by target and name.
        removed: The stored ones that the file no longer has.
        groups: The groups that are in use, by id.
    """

    def __init__(self, design_id: str, wanted: Collection[Link], stored: Collection[Link]) -> None:
        self._design_id = design_id
        self.targets: dict[Link, str] = {}
        self.added: defaultdict[Group, list[Link]] = defaultdict(list)
        self.groups: dict[str, Group] = {}
        in_groups = {
            (source, name, target.rpartition("-")[0]): target
            for source, name, target in stored
            if _is_group(target)
        }
        for link in wanted:
            source, name, target = link
            if link in stored:
                self.targets[link] = target
            elif in_groups and (group := in_groups.get((source, name, self._stem(name, target)))):
                self.targets[link], self.groups[group] = group, Group(name, target)
            else:
                self.added[Group(name, target)].append(link)
        kept = {(source, name, target) for (source, name, _), target in self.targets.items()}
        self.removed: list[Link] = sorted(link for link in stored if link not in kept)

    def _stem(self, name: str, target: str) -> str:
        return _GROUP + digest([self._design_id, name, target], 16)

    def route(self, incoming: Counter[str], limit: int) -> None:
        """Gives the added relationships their targets, and adds them to `incoming`."""
        room = limit - limit // 10  # the rest is for groups and for people
        for group, links in self.added.items():
            if incoming[group.target] + len(links) <= room:
                incoming[group.target] += len(links)
                self.targets |= dict.fromkeys(links, group.target)
                continue
            stem = self._stem(*group)
            ids = (f"{stem}-{number}" for number in count(1))
            group_id = next(ids)
            for link in links:
                while incoming[group_id] >= room:
                    group_id = next(ids)
                incoming[group.target] += group_id not in self.groups
                incoming[group_id] += 1
                self.targets[link], self.groups[group_id] = group_id, group


def is_stated_by(design: DesignIndex, link: Link) -> bool:
    """Returns whether a design may have made it. People's have other names or other targets."""
    _, name, target = link
    return name in design.relationships and (target in design.elements or _is_group(target))


def _is_group(twin_id: str) -> bool:
    return bool(_GROUP_ID.fullmatch(twin_id))


def stored_links(existing: Mapping[str, TwinSummary], sources: Collection[str]) -> Iterator[Link]:
    """Yields the ledger's relationships that start at the twins in `sources`."""
    for twin in filter(None, (as_complete_twin(existing.get(source)) for source in sources)):
        yield from (
            (twin.id, relationship.name, relationship.target_id)
            for relationship in twin.relationships
        )
