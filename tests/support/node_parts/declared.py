"""The declarations of all methods that a node serves, collected from its services."""

from twinledger.server.calls.methods import Service, declared_methods
from twinledger.server.services.consortium_service import ConsortiumService
from twinledger.server.services.content_service import ContentService
from twinledger.server.services.health_service import HealthService, ReflectionService
from twinledger.server.services.holder_service import HolderService
from twinledger.server.services.ledger_service import LedgerService
from twinledger.server.services.mirror_service import MirrorService
from twinledger.server.services.operator_service import OperatorService
from twinledger.server.services.peer_service import PeerService
from twinledger.server.services.segment_service import SegmentService
from twinledger.server.services.twin_service import TwinService

SERVICES: tuple[type[Service], ...] = (
    *(LedgerService, TwinService, ConsortiumService, MirrorService, OperatorService),
    *(ContentService, SegmentService, PeerService, HolderService, HealthService, ReflectionService),
)
DECLARED = {
    f"{service.DESCRIPTOR.name}.{name}": method
    for service in SERVICES
    for name, method in declared_methods(service).items()
}
