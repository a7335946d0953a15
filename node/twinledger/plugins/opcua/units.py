"""Reads the engineering units of variables, and names them as the outbox does."""

from collections.abc import Sequence
from typing import Final

from asyncua import ua
from asyncua.ua.object_ids import ObjectIds
from asyncua.ua.status_codes import StatusCodes

from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.plugins.opcua.session import Session, batches
from twinledger.plugins.opcua.values import status_name

_UNECE: Final = "http://www.opcfoundation.org/UA/units/un/cefact"
_TABLE: Final = """
CEL degreeCelsius, FAH degreeFahrenheit, KEL kelvin, FAR farad, COU coulomb, BAR bar, MBR millibar,
PAL pascal, A97 hectopascal, KPA kilopascal, MPA megapascal, MTR metre, CMT centimetre,
MMT millimetre, MTQ cubicMetre, GRM gram, KGM kilogram, SEC second, C26 millisecond, MIN minute,
MTS metrePerSecond, KMH kilometrePerHour, HM milePerHour, HTZ hertz, RPM revolutionPerMinute,
RPS revolutionPerSecond, NEW newton, WTT watt, KWT kilowatt, MAW megawatt, JOU joule, AMP ampere,
VLT volt, MQH cubicMetrePerHour, G53 cubicMetrePerMinute, KGS kilogramPerSecond, DD degreeOfArc,
P1 percent
"""
_BY_ID: Final = {
    int.from_bytes(code.encode()): name for code, name in map(str.split, _TABLE.split(","))
}
"""A code goes before the symbol, which may be translated or have two meanings, as F has."""
_SYMBOL_LENGTH_MAX: Final = 30
_HAS_NONE: Final = (
    StatusCodes.BadNoMatch,
    StatusCodes.BadNodeIdUnknown,
    StatusCodes.BadNodeIdInvalid,
)


async def read_units(session: Session, nodes: Sequence[ua.NodeId]) -> list[str | LedgerError]:
    """Returns each variable's unit, an empty text if it has none, or why that is unknown."""
    units: list[str | LedgerError] = []
    for batch in batches(nodes, session.limits.paths):
        request = ua.TranslateBrowsePathsToNodeIdsRequest()
        request.Parameters.BrowsePaths = [*map(_path_to_unit, batch)]
        paths = await session.results(request, ua.TranslateBrowsePathsToNodeIdsResponse, len(batch))
        values = iter(
            await session.read([path.Targets[0].TargetId for path in paths if path.Targets])
        )
        for path in paths:
            if path.Targets:
                units.append(_unit(next(values)))
            elif path.StatusCode.is_good() or path.StatusCode.value in _HAS_NONE:
                units.append("")
            else:
                units.append(_unreadable(status_name(path.StatusCode.value)))
    return units


def _path_to_unit(node: ua.NodeId) -> ua.BrowsePath:
    step = ua.RelativePathElement(
        ua.NodeId(ua.Int32(ObjectIds.HasProperty)),
        IsInverse=False,
        IncludeSubtypes=True,
        TargetName=ua.QualifiedName("EngineeringUnits", 0),
    )
    return ua.BrowsePath(node, ua.RelativePath([step]))


def _unit(data: ua.DataValue) -> str | LedgerError:
    """An unknown unit keeps its symbol, so that the outbox refuses it for a model with a unit."""
    if data.StatusCode is not None and not data.StatusCode.is_good():
        return _unreadable(status_name(data.StatusCode.value))
    if (unit := data.to_python()) is None:
        return ""
    if not isinstance(unit, ua.EUInformation):
        return _unreadable("it is no EUInformation")
    if unit.NamespaceUri == _UNECE and unit.UnitId in _BY_ID:
        return _BY_ID[unit.UnitId]
    symbol = printable(unit.DisplayName.Text or "", _SYMBOL_LENGTH_MAX).strip()
    return read_unit(symbol) or symbol or (f"unit number {unit.UnitId}" if unit.UnitId > 0 else "")


def _unreadable(cause: str) -> LedgerError:
    step = "Give its unit under [[variables]]. The other variables go on."
    return LedgerError(Code.VARIABLE_UNUSABLE, f"its unit cannot be read ({cause})", next_step=step)
