"""Asks the server for the changes of the variables.

The next changes are requested only when the last ones are on disk. Until then they wait in the
server's queues, so the connector's memory does not grow when it falls behind.
"""

import math
import time
from collections.abc import Collection, Sequence
from typing import Final, Self

from asyncua import ua
from asyncua.ua.attribute_ids import AttributeIds

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.opcua.session import Session, batches, unavailable
from twinledger.plugins.opcua.settings import ServerSection
from twinledger.plugins.opcua.units import read_units
from twinledger.plugins.opcua.values import (
    NO_SUCH_NODE,
    Change,
    change_of,
    microseconds_of,
    refusal_of,
    status_name,
)
from twinledger.plugins.opcua.variables import Phase, Variable, is_same_unit
from twinledger.system.files import platform

PUBLISHING_SECONDS: Final = 0.5
_LIFETIME_SECONDS: Final = 120
_MESSAGE_CHANGES_MAX: Final = 5000
_MESSAGES_MAX: Final = 10
"""How many messages are stored together when the server has more."""
_SEQUENCE_MAX: Final = 2**32 - 1
_SEMANTICS_CHANGED: Final = 0x4000
"""The bit of a status code by which a server says that the unit may be another."""
_TRANSIT_US: Final = 5 * 10**6
"""How long a change that the server has seen may take to be ready for a message."""


class Subscription:
    """One subscription of a session. Its methods raise `Fault`, after which it is useless.

    Attributes:
        complete_us: The changes up to this time of this machine's clock have been received.
        lead_us: How far the server's clock is ahead of this machine's, at least.
    """

    def __init__(
        self, session: Session, server: ServerSection, response: ua.CreateSubscriptionResponse
    ) -> None:
        created = response.Parameters
        now_us = platform.now_us()
        stated_us = microseconds_of(response.ResponseHeader.Timestamp)
        self.lead_us = stated_us - now_us if stated_us else session.lead_us
        self._session = session
        self._server = server
        self._id = created.SubscriptionId
        self._late_seconds = 2 * created.RevisedPublishingInterval / 1000
        self._handles: list[Variable] = []
        self._handle_of: dict[Variable, int] = {}
        self._item_ids: dict[Variable, int] = {}
        """The server's id for each variable that is subscribed to."""
        self._sequence = 0
        """The number of the last message that had changes."""
        self._is_acknowledged = True
        self._heard_at = time.monotonic()
        self._redefined: set[Variable] = set()
        self.complete_us, self._sampling_us = 0, 0

    @classmethod
    async def create(cls, session: Session, server: ServerSection) -> Self:
        """Returns a subscription without variables."""
        request = ua.CreateSubscriptionRequest()
        request.Parameters = ua.CreateSubscriptionParameters(
            RequestedPublishingInterval=1000 * PUBLISHING_SECONDS,
            RequestedLifetimeCount=int(_LIFETIME_SECONDS / PUBLISHING_SECONDS),
            RequestedMaxKeepAliveCount=1,
            MaxNotificationsPerPublish=_MESSAGE_CHANGES_MAX,
            PublishingEnabled=True,
        )
        return cls(session, server, await session.call(request, ua.CreateSubscriptionResponse))

    async def give_units(self, variables: Sequence[Variable]) -> dict[Variable, LedgerError]:
        """Prepares variables for `add`, and returns those that cannot be."""
        session = self._session
        refused = dict[Variable, LedgerError]()
        for variable in variables:
            variable.unit = variable.mapping.unit or ""
            variable.phase = Phase.BEHIND
            if not session.has_namespace(variable.mapping.node):
                refused[variable] = LedgerError(
                    Code.VARIABLE_UNUSABLE, "the server lacks its namespace"
                )
        asked = [
            variable for variable in variables if variable not in refused and not variable.unit
        ]
        for variable, unit in (await self._read_units(asked)).items():
            if isinstance(unit, LedgerError):
                refused[variable] = unit
            else:
                variable.unit = unit
        return refused

    async def _read_units(self, variables: Sequence[Variable]) -> dict[Variable, str | LedgerError]:
        """A variable that is missing has no unit either, which must not pass for a change of it."""
        session = self._session
        nodes = {variable: session.node_id(variable.mapping.node) for variable in variables}
        units = dict(zip(variables, await read_units(session, [*nodes.values()]), strict=True))
        bare = [
            variable for variable in variables if variable.stored_unit and units[variable] == ""
        ]
        classes = await session.read([nodes[variable] for variable in bare], AttributeIds.NodeClass)
        for variable, data in zip(bare, classes, strict=True):
            if data.StatusCode is not None and data.StatusCode.value in NO_SUCH_NODE:
                units[variable] = refusal_of(data.StatusCode.value)
        return units

    async def add(self, variables: Sequence[Variable]) -> dict[Variable, LedgerError]:
        """Subscribes to variables, and returns those that the server refuses."""
        refused = dict[Variable, LedgerError]()
        for batch in batches(variables, self._session.limits.monitored_items):
            refused |= await self._monitor(batch)
        return refused

    async def remove(self, variables: Sequence[Variable]) -> None:
        """Unsubscribes from variables, so that they can be added again."""
        for batch in batches(variables, self._session.limits.monitored_items):
            request = ua.DeleteMonitoredItemsRequest()
            request.Parameters.SubscriptionId = self._id
            request.Parameters.MonitoredItemIds = [
                self._item_ids.pop(variable) for variable in batch
            ]
            # A result is bad only if the server has dropped that item by itself.
            await self._session.call(request, ua.DeleteMonitoredItemsResponse)

    async def check_units(self, variables: Collection[Variable]) -> None:
        """Ends the subscription if the server has changed the unit of one of its variables."""
        asked = [variable for variable in variables if not variable.mapping.unit]
        for variable, unit in (await self._read_units(asked)).items():
            if isinstance(unit, str) and not is_same_unit(unit, variable.unit):
                raise unavailable(f"it has changed the unit of {variable.label}")

    async def _monitor(self, variables: Sequence[Variable]) -> dict[Variable, LedgerError]:
        request = ua.CreateMonitoredItemsRequest()
        refused = {}
        request.Parameters.SubscriptionId = self._id
        request.Parameters.TimestampsToReturn = ua.TimestampsToReturn.Both
        request.Parameters.ItemsToCreate = [*map(self._item, variables)]
        asked_us = platform.now_us() + self.lead_us
        results = await self._session.results(
            request, ua.CreateMonitoredItemsResponse, len(variables)
        )
        for variable, result in zip(variables, results, strict=True):
            variable.subscribed_us = asked_us
            variable.queue_size = result.RevisedQueueSize or self._server.queue_size
            if 0 < (interval_ms := result.RevisedSamplingInterval) < math.inf:
                self._sampling_us = max(self._sampling_us, int(1000 * interval_ms))
            if result.StatusCode.is_good():
                self._item_ids[variable] = result.MonitoredItemId
            else:
                refused[variable] = refusal_of(result.StatusCode.value)
        return refused

    def _item(self, variable: Variable) -> ua.MonitoredItemCreateRequest:
        if variable not in self._handle_of:
            self._handle_of[variable] = len(self._handles)
            self._handles.append(variable)
        parameters = ua.MonitoringParameters(
            ClientHandle=self._handle_of[variable],
            SamplingInterval=1000 * self._server.sampling_seconds,
            QueueSize=self._server.queue_size,
            DiscardOldest=True,
        )
        value = ua.ReadValueId(self._session.node_id(variable.mapping.node), AttributeIds.Value)
        return ua.MonitoredItemCreateRequest(value, ua.MonitoringMode.Reporting, parameters)

    async def receive(self) -> dict[Variable, list[Change]]:
        """Returns the next changes of each variable in their order; none at a sign of life."""
        changes: dict[Variable, list[Change]] = {}
        for _ in range(_MESSAGES_MAX):
            asked_us = platform.now_us()
            if not await self._receive_into(changes):
                self.complete_us = asked_us - self._sampling_us - _TRANSIT_US
                break
        await self.check_units(self._redefined)
        self._redefined.clear()
        is_late = time.monotonic() - self._heard_at > self._late_seconds
        self._heard_at = time.monotonic()
        for variable, own in changes.items():
            # Some servers do not flag an overflow, and none does so for a queue of one value.
            may_have_missed = is_late and variable.phase is not Phase.BEHIND
            if len(own) >= variable.queue_size and (may_have_missed or variable.queue_size > 1):
                own[0] = own[0]._replace(follows_overflow=True)
        return changes

    async def _receive_into(self, changes: dict[Variable, list[Change]]) -> bool:
        """Adds one message, and returns whether the server has more."""
        request = ua.PublishRequest()
        if not self._is_acknowledged:
            acknowledgement = ua.SubscriptionAcknowledgement(self._id, self._sequence)
            request.Parameters.SubscriptionAcknowledgements = [acknowledgement]
        result = (await self._session.call(request, ua.PublishResponse)).Parameters
        message = result.NotificationMessage
        now_us = platform.now_us()
        self._is_acknowledged = not message.NotificationData
        if message.NotificationData:
            if self._sequence and message.SequenceNumber != self._sequence % _SEQUENCE_MAX + 1:
                raise unavailable("a message of the subscription is missing")
            self._sequence = message.SequenceNumber
        for notification in message.NotificationData or ():
            if isinstance(notification, ua.StatusChangeNotification):
                raise unavailable(
                    f"it ends the subscription ({status_name(notification.Status.value)})"
                )
            for item in getattr(notification, "MonitoredItems", None) or ():
                if item.ClientHandle >= len(self._handles):
                    raise unavailable("it reports a variable that was not asked for")
                variable = self._handles[item.ClientHandle]
                if variable not in self._item_ids:
                    continue  # it was under way at the removal, and lies in that gap
                if getattr(item.Value.StatusCode, "value", 0) & _SEMANTICS_CHANGED:
                    self._redefined.add(variable)
                changes.setdefault(variable, []).append(change_of(variable, item.Value, now_us))
        return bool(result.MoreNotifications)
