"""Events of twins, as both implementations of the ledger execute them."""

from tests.support.execution.chain import MAKER, Chain
from tests.support.ledger.wire import create, put_rule, retire
from tests.support.reference.comparison import Both
from twinledger.client.operations import raise_event
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.operations.registry import disclose
from twinledger.core.twins.visibility import Visibility


def test_an_event_raises_the_version_and_changes_nothing_else():
    chain = Both()
    chain.submit(create("pump"))
    result = chain.submit(raise_event("pump", "cold", 39.5))
    assert result.events == (Event(EventKind.EVENT_RAISED, "pump", 2),)
    assert list(chain.newest.writes) == [b"twin/pump"]


def test_an_event_needs_an_active_twin_and_write_at_its_name():
    chain = Both()
    chain.submit(
        create("pump"), put_rule("pump", "member:maker", Permission.WRITE, path="event/cold")
    )
    assert chain.outcome(raise_event("pump", "cold/very"), by=[MAKER]) == "COMMITTED"
    assert chain.outcome(raise_event("pump", "hot"), by=[MAKER]) == "ACCESS_DENIED"
    assert chain.outcome(raise_event("tank", "cold")) == "TWIN_NOT_FOUND"
    assert chain.outcome(retire("pump"), raise_event("pump", "cold")) == "TWIN_RETIRED"


def test_an_event_is_disclosed_only_to_the_readers_of_its_name():
    chain = Chain()
    chain.submit(
        create("pump"), put_rule("pump", "member:maker", Permission.READ, path="event/cold")
    )
    reader = IdentityRecord(IdentityName("maker/op"), b"", Role.OPERATOR)
    viewer, cold = Visibility(chain.state, reader, chain.now_us), raise_event("pump", "cold", 1)
    assert disclose(cold, viewer) == cold
    assert disclose(raise_event("pump", "hot", 1), viewer) is None
