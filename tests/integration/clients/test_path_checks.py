"""CheckPaths: what a node says of each path, to whom, and of how many."""

from collections.abc import Iterator

import grpc
import pytest

from tests.integration.clients.site import Site
from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.client import Identity, Role
from twinledger.client import operations as op
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import Signer
from twinledger.v1 import ledger_service_pb2 as pb
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub

READERS = ["member:utility"]
TIME_US = 1_735_732_800_000_000
PATHS_MAX = 2_000


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with SingleNode(tmp_path_factory.mktemp("site")) as node:
        site = Site(node)
        with site.sync() as ledger:
            ledger.submit(op.set_private_model("Ward", READERS), op.create_twin("pump"))
            ledger.twins.create("cot", model="Ward")
            ledger.twins.create("bed", set={"room": 7, "site/ward": 2, "frame": {"make": "Ulma"}})
            ledger.twins.record("bed", {"battery": [(TIME_US, 90)]})
            ledger.twins.update("bed", set={"vitals/weight": 80, "allergy": "nuts"}, readers=[])
            ledger.content.erase("bed", "allergy")
            ledger.submit(op.bind_series("bed", ["pulse"], READERS))
        yield site


def statuses(channel: grpc.Channel, *twins: pb.TwinPaths) -> list[str]:
    answer = LedgerServiceStub(channel).CheckPaths(pb.CheckPathsRequest(twins=twins), timeout=60)
    return [pb.PathStatus.Name(each).removeprefix("PATH_STATUS_") for each in answer.statuses]


def refusal(channel: grpc.Channel, *twins: pb.TwinPaths) -> str:
    with pytest.raises(grpc.RpcError) as caught:
        statuses(channel, *twins)
    return code_of(caught.value)


def channel_of(site: Site, identity: Identity) -> grpc.Channel:
    return site.node.channel_as(Signer(IdentityName(identity.name), identity.key))


@pytest.mark.parametrize(
    ("twin", "path", "status"),
    [
        ("pump", "reported/anything", "PUBLIC"),
        ("pump", "telemetry/anything", "PUBLIC"),
        ("bed", "reported/room", "PUBLIC"),
        ("bed", "telemetry/battery", "PUBLIC"),
        ("bed", "telemetry/pulse", "PRIVATE_SERIES"),
        ("cot", "telemetry/anything", "PRIVATE_SERIES"),
        ("bed", "reported/vitals/weight", "PRIVATE_NAME"),
        ("bed", "reported/vitals", "PRIVATE_NAME"),
        ("bed", "reported/vitals/weight/kg", "PRIVATE_NAME"),
        ("bed", "reported/vitals/weight" + "/deep" * 100, "PRIVATE_NAME"),
        ("bed", "reported/allergy", "PRIVATE_NAME"),
        ("bed", "reported/pulse", "PRIVATE_NAME"),
        ("bed", "telemetry/vitals/weight", "PRIVATE_NAME"),
        ("bed", "reported/vitals/wieght", "NEW"),
        ("bed", "reported/not a//name", "NEW"),
        ("bed", "desired/room", "NEW"),
        ("bed", "reported/room/patient", "NEW"),
        ("bed", "reported/site", "NEW"),
        ("bed", "reported/frame/patient", "NEW"),
        ("bed", "reported/frame/make", "PUBLIC"),
        ("bed", "telemetry/plus", "NEW"),
        ("bde", "reported/room", "NO_TWIN"),
        ("not an id/", "telemetry/battery", "NO_TWIN"),
    ],
    ids=lambda text: text[:30],
)
def test_a_path_has_its_status(site: Site, twin: str, path: str, status: str):
    assert statuses(site.node.channel, pb.TwinPaths(twin_id=twin, paths=[path])) == [status]


def test_a_new_model_counts_only_for_a_twin_that_does_not_exist(site: Site):
    paths = ["reported/room", "telemetry/pulse"]
    twins = [
        pb.TwinPaths(twin_id=twin, paths=paths, new_model=model)
        for twin, model in [("new", ""), ("new", "Ward"), ("pump", "Ward"), ("bed", "")]
    ]
    answer = statuses(site.node.channel, *twins)
    assert answer[::2] == ["PUBLIC"] * 4
    assert answer[1::2] == ["PUBLIC", "PRIVATE_SERIES", "PUBLIC", "PRIVATE_SERIES"]


@pytest.mark.parametrize("path", ["room", "file/manual.txt", ""])
def test_a_path_begins_with_its_section(site: Site, path: str):
    assert refusal(site.node.channel, pb.TwinPaths(twin_id="bed", paths=[path])) == "BAD_REQUEST"


def test_a_question_has_at_most_2000_paths_and_as_many_twins(site: Site):
    channel = site.node.channel
    half = pb.TwinPaths(twin_id="pump", paths=["reported/flow"] * (PATHS_MAX // 2))
    one = pb.TwinPaths(twin_id="pump", paths=["reported/flow"])
    assert statuses(channel, half, half) == ["PUBLIC"] * PATHS_MAX
    assert refusal(channel, half, half, one) == "BAD_REQUEST"
    assert refusal(channel, *[pb.TwinPaths(twin_id="pump")] * (PATHS_MAX + 1)) == "BAD_REQUEST"


def test_any_identity_may_ask_until_it_is_revoked_and_nobody_else(site: Site):
    question = pb.TwinPaths(twin_id="bed", paths=["telemetry/pulse"])
    with site.sync() as ledger:
        device = site.admit(ledger, Role.DEVICE)
        assert statuses(channel_of(site, device), question) == ["PRIVATE_SERIES"]
        ledger.identities.revoke(device.name)
    stranger = Identity.generate("utility/stranger")
    assert refusal(channel_of(site, device), question) in ("TOKEN_REFUSED", "IDENTITY_REVOKED")
    assert refusal(channel_of(site, stranger), question) == "TOKEN_REFUSED"
    assert refusal(site.node.bare_channel, question) == "TOKEN_MISSING"
