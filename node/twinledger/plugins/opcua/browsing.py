"""Browses a server, and proposes a mapping for each variable.

A variable becomes a series of the twin that is named after its object. Folders have no such
meaning, but many servers have nothing else, so they count as objects.
"""

import json
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from asyncua import ua
from asyncua.ua.attribute_ids import AttributeIds
from asyncua.ua.object_ids import ObjectIds
from asyncua.ua.status_codes import StatusCodes

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.plugins.opcua.session import Session, batches, open_session
from twinledger.plugins.opcua.settings import (
    STANDARD_NAMESPACE,
    VARIABLES_MAX,
    NodeName,
    Settings,
    VariableMapping,
)
from twinledger.plugins.opcua.units import read_units
from twinledger.plugins.opcua.values import lasting_error
from twinledger.plugins.opcua.variables import Variable

OBJECTS: Final = NodeName(STANDARD_NAMESPACE, ObjectIds.ObjectsFolder)
REFERENCES_MAX: Final = 500_000
_DEPTH_MAX: Final = 32
_PAGE_REFERENCES: Final = 1000
_BATCH_NODES: Final = 100
_NOT_VALUES: Final = (ObjectIds.HasProperty, ObjectIds.HasHistoricalConfiguration)
_UNREADABLE: Final = (StatusCodes.BadNotReadable, StatusCodes.BadUserAccessDenied)
_LEFT_OUT: Final = {
    Code.VARIABLE_UNUSABLE: "with a structure, or another type that is not recorded",
    Code.SAMPLE_TOO_LARGE: "with a value that is too large for a sample",
}
_BROWSE_LESS: Final = "Browse a part of the server, with --under NODE."


class _Node(NamedTuple):
    """A node with the names of the objects above it, and then those of the variables."""

    name: NodeName
    objects: tuple[str, ...]
    variables: tuple[str, ...]


@dataclass
class Proposal:
    """The tables to add to a settings file.

    Attributes:
        tables: One `[[variables]]` for each variable.
        twins: The twins that they name.
        left_out: The number of nodes that have no table, by the reason.
    """

    tables: list[str] = field(default_factory=list)
    twins: set[str] = field(default_factory=set)
    left_out: Counter[str] = field(default_factory=Counter)


async def propose(settings: Settings, root: NodeName = OBJECTS) -> Proposal:
    """Proposes the variables under a node that the settings lack.

    Raises:
        LedgerError: as `open_session`; TOO_LARGE; VARIABLE_UNUSABLE for an unknown root.
    """
    proposal = Proposal()
    mapped = {variable.node for variable in settings.variables}
    async with open_session(settings.server) as session:
        everything = await _Walk(session, proposal.left_out).variables_under(root)
        nodes = [node for node in everything if node.name not in mapped]
        if len(nodes) + len(settings.variables) > VARIABLES_MAX:
            detail = f"{len(nodes):,} more variables; a connector takes {VARIABLES_MAX:,}"
            raise LedgerError(Code.TOO_LARGE, detail, next_step=_BROWSE_LESS)
        ids = [session.node_id(node.name) for node in nodes]
        values = await session.read(ids)
        units = await read_units(session, ids)
    proposal.left_out["mapped already"] = len(everything) - len(nodes)
    subjects = {variable.row().subject for variable in settings.variables}
    for node, data, unit in zip(nodes, values, units, strict=True):
        if data.StatusCode is not None and data.StatusCode.value in _UNREADABLE:
            proposal.left_out["not readable"] += 1
        elif not (mapping := _mapping(node, subjects)):
            proposal.left_out["with a name that the ledger cannot hold"] += 1
        elif (error := lasting_error(Variable(mapping), data)) and error.code in _LEFT_OUT:
            proposal.left_out[_LEFT_OUT[error.code]] += 1
        else:
            proposal.tables.append(_table(mapping, unit))
            proposal.twins.add(mapping.twin)
    proposal.left_out = +proposal.left_out
    return proposal


class _Walk:
    """Visits each node once, level by level, so a node is named by its shortest path."""

    def __init__(self, session: Session, left_out: Counter[str]) -> None:
        self._session, self._left_out = session, left_out
        self._seen: set[NodeName] = set()
        self._references_left = REFERENCES_MAX

    async def variables_under(self, root: NodeName) -> list[_Node]:
        if not self._session.has_namespace(root):
            raise _unknown_root(root, "the server lacks its namespace")
        limits = self._session.limits
        level = [await self._root(root)]
        variables = []
        self._seen.add(root)
        for _ in range(_DEPTH_MAX):
            parents = level
            level = []
            for batch in batches(
                parents, min(_BATCH_NODES, limits.browse_nodes, limits.browse_points)
            ):
                level += await self._children(batch)
            variables += [node for node in level if node.variables]
        self._left_out[f"at a depth of {_DEPTH_MAX}, and not browsed further"] = len(level)
        return variables

    async def _root(self, root: NodeName) -> _Node:
        (data,) = await self._session.read([self._session.node_id(root)], AttributeIds.BrowseName)
        if not isinstance(data.to_python(), ua.QualifiedName):
            raise _unknown_root(root, "the server has no such node")
        return _Node(root, (data.to_python().Name or "",), ())

    async def _children(self, parents: Sequence[_Node]) -> list[_Node]:
        request = ua.BrowseRequest()
        children = list[_Node]()
        request.Parameters.RequestedMaxReferencesPerNode = _PAGE_REFERENCES
        request.Parameters.NodesToBrowse = [self._description(node) for node in parents]
        results = await self._session.results(request, ua.BrowseResponse, len(parents))
        while True:
            for parent, result in zip(parents, results, strict=True):
                self._left_out["that the server does not let browse"] += result.StatusCode.is_bad()
                children += filter(
                    None, (self._child(parent, reference) for reference in result.References or ())
                )
                self._references_left -= len(result.References or ()) or _idle_cost(result)
            if self._references_left < 0:
                detail = f"the server has more than {REFERENCES_MAX:,} references there"
                raise LedgerError(Code.TOO_LARGE, detail, next_step=_BROWSE_LESS)
            parents = [
                node for node, page in zip(parents, results, strict=True) if page.ContinuationPoint
            ]
            if not parents:
                return children
            more = ua.BrowseNextRequest()
            more.Parameters.ReleaseContinuationPoints = False
            more.Parameters.ContinuationPoints = [
                result.ContinuationPoint for result in results if result.ContinuationPoint
            ]
            results = await self._session.results(more, ua.BrowseNextResponse, len(parents))

    def _description(self, node: _Node) -> ua.BrowseDescription:
        return ua.BrowseDescription(
            NodeId=self._session.node_id(node.name),
            BrowseDirection=ua.BrowseDirection.Forward,
            ReferenceTypeId=ua.NodeId(ua.Int32(ObjectIds.HierarchicalReferences)),
            IncludeSubtypes=True,
            NodeClassMask=ua.NodeClass.Object | ua.NodeClass.Variable,
            ResultMask=ua.BrowseResultMask.All,
        )

    def _child(self, parent: _Node, reference: ua.ReferenceDescription) -> _Node | None:
        if (name := self._session.node_name(reference.NodeId)) is None:
            self._left_out["on another server"] += 1
            return None
        kind = reference.ReferenceTypeId
        is_about_a_variable = (
            parent.variables and not kind.NamespaceIndex and kind.Identifier in _NOT_VALUES
        )
        if name in self._seen or name.namespace == STANDARD_NAMESPACE or is_about_a_variable:
            return None
        self._seen.add(name)
        label = reference.BrowseName.Name or ""
        if reference.NodeClass == ua.NodeClass.Variable:
            return _Node(name, parent.objects, (*parent.variables, label))
        return _Node(name, (*parent.objects, *parent.variables, label), ())


def _idle_cost(result: ua.BrowseResult) -> int:
    """An empty page that promises more counts as a full one, so that browsing ends."""
    return _PAGE_REFERENCES if result.ContinuationPoint else 0


def _unknown_root(root: NodeName, cause: str) -> LedgerError:
    return LedgerError(Code.VARIABLE_UNUSABLE, f"{root}: {cause}", next_step="Correct --under.")


def _mapping(node: _Node, subjects: set[str]) -> VariableMapping | None:
    """Returns a mapping to a series that is not in `subjects`, and adds it there."""
    twin = ".".join(node.objects[1:] or node.objects)
    # A dot, since a slash would put the series of a field below that of its variable.
    series = ".".join(variable.strip().replace("/", "\\/") for variable in node.variables)
    for name in (series, f"{series}.{node.name.identifier!s}".replace("/", "_")):
        try:
            str(node.name).encode()
            mapping = VariableMapping.model_validate(
                {"node": str(node.name), "twin": twin, "series": name}
            )
        except ValueError:
            return None
        if (subject := mapping.row().subject) not in subjects:
            subjects.add(subject)
            return mapping
    return None


def _table(mapping: VariableMapping, unit: str | LedgerError) -> str:
    fields = {"node": str(mapping.node), "twin": mapping.twin, "series": mapping.series}
    lines = [f"{key} = {json.dumps(text, ensure_ascii=False)}" for key, text in fields.items()]
    if unit:
        remark = f"the server's unit is {unit}" if isinstance(unit, str) else unit.detail
        lines.append(f"# {printable(remark)}")
    return "\n".join(["[[variables]]", *lines, ""]).replace("\x7f", "\\u007f")
