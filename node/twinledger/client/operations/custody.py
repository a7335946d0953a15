"""Builders for the operations on custody. They need protocol 3."""

from twinledger.client.operations._fields import Operation, optional_us
from twinledger.system.arguments.checking import checked
from twinledger.system.arguments.forms import Time
from twinledger.system.arguments.names import TwinName
from twinledger.v1 import custody_pb2

__all__ = ["hand_over", "report_custody"]


@checked
def hand_over(
    twin_id: TwinName,
    giver: str,
    receiver: str,
    *,
    at: Time | None = None,
    note: str = "",
    photo: str = "",
    photo_version: int = 0,
    container: str = "",
    relationship: str = "",
) -> Operation:
    """Hands a twin over from its custodian to another member. An operator of each must sign.

    `photo` and `photo_version` name a file of the twin. A part names its `container`, which is
    handed over before it, and that twin's `relationship` to it.
    """
    return Operation(
        hand_over=custody_pb2.HandOver(
            twin_id=twin_id,
            giver=giver,
            receiver=receiver,
            observed_at_us=optional_us(at),
            note=note,
            photo=photo,
            photo_version=photo_version,
            container=container,
            relationship=relationship,
        )
    )


@checked
def report_custody(
    twin_id: TwinName, custodian: str, reason: str, *, lost: bool, at: Time | None = None
) -> Operation:
    """Records the owner's word that the custodian has `lost` a twin, or else does not answer."""
    return Operation(
        report_custody=custody_pb2.ReportCustody(
            twin_id=twin_id,
            custodian=custodian,
            lost=lost,
            reason=reason,
            observed_at_us=optional_us(at),
        )
    )
