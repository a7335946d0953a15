"""The declarations of all methods that a node serves, collected from its services."""

from twinledger.node.calls.methods import Service, declared_methods
from twinledger.node.services.consortium_service import ConsortiumService
from twinledger.node.services.content_service import ContentService
from twinledger.node.services.health_service import HealthService, ReflectionService
from twinledger.node.services.holder_service import HolderService
from twinledger.node.services.ledger_service import LedgerService
from twinledger.node.services.mirror_service import MirrorService
from twinledger.node.services.operator_service import OperatorService
from twinledger.node.services.peer_service import PeerService
from twinledger.node.services.segment_service import SegmentService
from twinledger.node.services.twin_service import TwinService

SERVICES: tuple[type[Service], ...] = (
    *(LedgerService, TwinService, ConsortiumService, MirrorService, OperatorService),
    *(ContentService, SegmentService, PeerService, HolderService, HealthService, ReflectionService),
)
DECLARED = {
    f"{service.DESCRIPTOR.name}.{name}": method
    for service in SERVICES
    for name, method in declared_methods(service).items()
}
