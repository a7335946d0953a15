"""The calls of every client do the same, and fail in the same manner."""

import itertools
import threading
from collections.abc import Iterator
from dataclasses import replace

import pytest
from google.protobuf.message import Message

from tests.integration.clients.site import Site, fails, messages
from tests.support.client.fake_node import Refusal
from tests.support.clients.drivers import ANSWER_SECONDS, Client, ClientError, Driver
from tests.support.clients.values import assert_same
from tests.support.nodes.lying_node import METHODS, LyingNode, trusting
from tests.support.nodes.single_node import free_address
from twinledger.client import Identity, Profile, Role, SyncLedger, Timestamp
from twinledger.client import operations as op
from twinledger.client.wire import PAGE_SIZE
from twinledger.system.credentials.node_keys import NodeKeys

NEW_YEAR_US = 1_735_689_600_000_000
SUBMISSIONS = ("LedgerService.Submit", "LedgerService.SubmitStream")


@pytest.fixture
def proxy(site: Site) -> Iterator[LyingNode]:
    with LyingNode(site.node, METHODS) as proxy:
        yield proxy


def test_a_twin_is_created_updated_related_and_read(client: Client, ledger: SyncLedger, twin: str):
    created = client.call("create", twin=twin, model="Pump", set={"n": 1, "old": True})
    assert created["events"] == [["TWIN_CREATED", twin, 1]]
    updated = client.call(
        "update",
        twin=twin,
        set={"flow": 12.5},
        delete=["old"],
        increment={"n": 2},
        desired={"flow": 15.0},
        expected_version=1,
        observed_at=Timestamp(NEW_YEAR_US + 1),
    )
    client.call("create", twin=f"{twin}-tank")
    client.call("relate", twin=twin, name="feeds", target=f"{twin}-tank", properties={"m": 2.5})
    expected = {
        "id": twin,
        "name": twin,
        "model": "Pump",
        "owner": "utility",
        "version": 3,
        "reported": {"flow": 12.5, "n": 3},
        "desired": {"flow": 15.0},
        "relationships": [["feeds", f"{twin}-tank", {"m": 2.5}]],
        "series": [],
    }
    assert_same(client.call("get", twin=twin), expected)
    update, _ = client.call("history", twin=twin, after_version=1)
    assert (update["transaction"], update["cursor"]) == (updated["transaction"], updated["cursor"])
    assert update["changes"] == [
        ["delete", "reported", "old", None],
        ["set", "reported", "flow", 12.5],
        ["increment", "reported", "n", 2],
        ["set", "desired", "flow", 15.0],
    ]
    ledger.linearize()
    times = [each.origin.observed_at_us for each in ledger.twins.history(twin)]
    assert times == [None, NEW_YEAR_US + 1, None]


def test_samples_keep_their_order_their_times_and_their_types(
    client: Client, ledger: SyncLedger, twin: str
):
    series = {
        "flow": [(NEW_YEAR_US + each * 30_000_001, each / 2) for each in range(300)],
        "starts": [(NEW_YEAR_US + 2, 2**62), (NEW_YEAR_US + 1, -1)],
        "mixed": [(NEW_YEAR_US + at, it) for at, it in enumerate([1, "on", 1.0, True, 2.5])],
    }
    client.call("create", twin=twin)
    samples = {name: [[Timestamp(at), it] for at, it in pairs] for name, pairs in series.items()}
    client.call("record", twin=twin, samples=samples)
    ledger.linearize()
    for name, pairs in series.items():
        stored = ledger.twins.samples(twin, name)
        assert [*stored.times_us] == [at for at, _ in pairs]
        assert_same([*stored.values], [value for _, value in pairs])


def test_a_command_is_answered_or_fails(
    site: Site, ledger: SyncLedger, client: Client, driver: Driver, twin: str
):
    client.call("create", twin=twin)
    with site.connect(driver, site.admit(ledger, Role.DEVICE)) as device:
        for answer, expected in [
            ({"value": [1450]}, {"status": "ANSWERED", "result": [1450], "error": ""}),
            ({"error": "jammed"}, {"status": "FAILED", "result": None, "error": "jammed"}),
        ]:
            request = {"name": "motor/start", "value": {"rpm": 1450.5}}
            outcome = client.begin("command", twin=twin, within_seconds=600, **request)
            assert_same(device.call("answer", twin=twin, **answer), request)
            assert_same(outcome.result(ANSWER_SECONDS), expected)


@pytest.mark.full
def test_a_command_that_nobody_answers_expires_on_an_idle_ledger(client: Client, twin: str):
    client.call("create", twin=twin)
    outcome = client.call("command", twin=twin, name="start", value=None, within_seconds=5)
    assert outcome["status"] == "EXPIRED"


@pytest.mark.full
def test_the_expiry_of_the_transaction_that_proves_a_deadline_is_not_the_commands_outcome(
    site: Site, driver: Driver, proxy: LyingNode, twin: str
):
    """So it is refused if the client's machine has slept between signing and sending."""
    refusals = iter([None, Refusal("EXPIRED")])
    with site.connect(driver, profile=trusting(proxy)) as client:
        client.call("create", twin=twin)
        proxy.refuse = lambda method, _: next(refusals, None) if method in SUBMISSIONS else None
        outcome = client.call("command", twin=twin, name="start", value=None, within_seconds=5)
    assert (outcome["status"], [*refusals]) == ("EXPIRED", [])


@pytest.fixture(scope="module")
def many(ledger: SyncLedger) -> list[str]:
    """The ids of more twins than a page holds. The first has as many updates."""
    ids = [f"many-{each:04}" for each in range(PAGE_SIZE + 20)]
    ledger.submit(*(op.create_twin(each, set={"n": 1}) for each in ids))
    updates = (op.update_twin(ids[0], increment={"n": 1}) for _ in ids[1:])
    ledger.submit(*updates, certified=True)
    return ids


def test_a_list_and_a_history_go_on_over_several_pages(site: Site, driver: Driver, many: list[str]):
    with site.connect(driver) as client:
        twins = client.call("list", prefix="many-")
        updates = client.call("history", twin=many[0])
    assert [each["id"] for each in twins] == many
    assert [each["reported"]["n"] for each in twins] == [len(many)] + [1] * (len(many) - 1)
    assert [each["version"] for each in updates] == [*range(1, len(many) + 1)]


def test_a_watch_resumes_from_a_cursor_without_dropping_updates(site: Site, driver: Driver, twin):
    """A cursor from among a transaction's updates repeats all of them."""
    update = op.update_twin(twin, increment={"n": 1})

    def watched(after: str, count: int) -> dict[int, str]:
        with site.connect(driver) as watcher:
            watcher.call("watch", prefix=twin, after=after)
            return {it["version"]: it["cursor"] for it in watcher.call("watched", count=count)}

    with site.connect(driver) as client:
        created = client.call("create", twin=twin)
        client.call("submit", operations=messages(update, update))
        client.call("submit", operations=messages(update))
        in_history = {it["version"]: it["cursor"] for it in client.call("history", twin=twin)}
    assert [*watched(in_history[2], 1)] == [2]
    assert [*watched(in_history[3], 1)] == [4]
    cursors = watched(created["cursor"], 3)
    assert [*cursors] == [2, 3, 4]
    assert [*watched(cursors[2], 3)] == [2, 3, 4]
    assert [*watched(cursors[3], 1)] == [4]


def test_each_transaction_of_a_stream_has_its_own_result(client: Client, twin: str):
    operations = [op.create_twin(f"{twin}-{each}") for each in range(70)]
    operations[3] = op.retire_twin("absent")
    results = client.call("submit_many", operations=messages(*operations))
    error = results.pop(3)["error"]
    assert (error["type"], error["code"]) == ("Rejected", "TWIN_NOT_FOUND")
    subjects = [each["events"][0][1] for each in results]
    assert subjects == [f"{twin}-{each}" for each in range(70) if each != 3]


def test_errors_have_the_ledgers_codes_and_tell_a_rejection_from_a_refusal(client: Client, twin):
    created = client.call("create", twin=twin)
    with fails("TWIN_EXISTS", type="Rejected") as rejected:
        client.call("create", twin=twin)
    assert rejected.value.height > created["height"]
    assert twin in rejected.value.message
    with fails("VERSION_MISMATCH", type="Rejected"):
        client.call("update", twin=twin, set={"n": 1}, expected_version=0)
    for read in ("get", "history"):
        with fails("TWIN_NOT_FOUND"):
            client.call(read, twin="absent")
    with fails("BAD_TWIN_ID"):
        client.call("create", twin=" padded")
    with fails("BAD_PATH"):
        client.call("update", twin=twin, set={"a//b": 1})
    with fails("NO_OPERATIONS"):
        client.call("submit", operations=[])
    with fails("TOO_LARGE"):
        client.call("update", twin=twin, set={"n": bytes(300_000)})
    with fails("BAD_SAMPLE_TIME"):  # nanoseconds, taken for microseconds
        client.call("update", twin=twin, set={"n": 1}, observed_at=Timestamp(NEW_YEAR_US * 1000))
    assert client.call("get", twin=twin)["version"] == 1


def test_a_transaction_that_is_sent_too_late_has_expired(client: Client, twin: str):
    signed = client.call("sign", operations=messages(op.create_twin(twin)), lifetime_seconds=0.002)
    for number in range(5):  # blocks move the ledger's time
        client.call("create", twin=f"{twin}-{number}")
    with fails("EXPIRED", type="Expired"):
        client.call("send", transaction=signed["id"])


def test_a_node_of_another_chain_is_refused(site: Site, driver: Driver):
    with (
        fails("WRONG_CHAIN"),
        site.connect(driver, profile=replace(site.profile, chain_id=b"1" * 32)),
    ):
        pass


def test_a_server_with_another_certificate_gets_no_call(
    site: Site, driver: Driver, proxy: LyingNode, tmp_path
):
    """The pinned certificate is for the same name, but of another key."""
    calls: list[str] = []
    proxy.refuse = lambda method, _: calls.append(method)
    other = NodeKeys.create(tmp_path / "keys", f"utility/{site.node.node_id}").transports[0]
    (node,) = trusting(proxy).nodes
    profile = replace(site.profile, nodes=(replace(node, certificates=(other.certificate,)),))
    with fails("CERTIFICATE_MISMATCH"), site.connect(driver, profile=profile) as client:
        client.call("get", twin="absent")
    assert calls == []


def test_a_node_that_is_down_is_passed_over(site: Site, driver: Driver, twin: str):
    (node,) = site.profile.nodes
    down = replace(node, node_id="other-1", client_address=free_address())
    profile = Profile(site.profile.chain_id, (down, node), first_node=down.node_id)
    with site.connect(driver, profile=profile) as client:
        assert client.call("create", twin=twin)["events"] == [["TWIN_CREATED", twin, 1]]


def test_a_revoked_key_neither_writes_nor_reads(site: Site, ledger: SyncLedger, driver, twin: str):
    identity = site.admit(ledger, Role.OPERATOR)
    with site.connect(driver, identity) as client:
        client.call("create", twin=twin)
        ledger.identities.revoke(identity.name)
        with fails("TOKEN_REFUSED", "IDENTITY_REVOKED"):
            client.call("update", twin=twin, set={"n": 1})
        with fails("TOKEN_REFUSED", "IDENTITY_REVOKED"):
            client.call("get", twin=twin)
    assert ledger.twins.get(twin).version == 1


def test_a_key_that_was_never_admitted_is_refused(site: Site, driver: Driver, twin: str):
    stranger = Identity.generate(site.admin.name)
    with fails("TOKEN_REFUSED"), site.connect(driver, stranger) as client:
        client.call("create", twin=twin)


def test_a_signer_stands_in_for_a_key_file(site: Site, ledger: SyncLedger, driver, twin: str):
    identity = site.admit(ledger, Role.OPERATOR)
    with site.connect(driver, identity, signer=True) as client:
        client.call("create", twin=twin, set={"n": 1})
        assert client.call("get", twin=twin)["reported"] == {"n": 1}
    ledger.linearize()
    assert ledger.twins.get(twin).properties[0].origin.authors == (identity.name,)


def test_a_plain_write_to_a_private_path_reaches_no_block(client: Client, ledger: SyncLedger, twin):
    ledger.twins.create(twin, set={"price": 4200}, readers=[])
    with fails("PROPERTY_IS_PRIVATE", type="Rejected") as rejected:
        client.call("update", twin=twin, set={"price": 4100})
    assert rejected.value.height == 0
    ledger.linearize()
    assert ledger.twins.get(twin).reported == {"price": 4200}


def test_a_new_name_beside_private_data_needs_the_option_that_its_error_names(
    client: Client, ledger: SyncLedger, twin: str
):
    option = {"python": "public", "go": "set Public", "typescript": "pass public: true"}
    ledger.twins.create(twin, set={"price": 4200}, readers=[])
    samples = {"flow": [[Timestamp(NEW_YEAR_US), 12.5]]}
    for call, values in (("update", {"set": {"site": "Ulm"}}), ("record", {"samples": samples})):
        with pytest.raises(ClientError, match=r"PROPERTY_IS_PRIVATE.*is new") as refused:
            client.call(call, twin=twin, **values)
        assert option[client.driver.language] in refused.value.message
        client.call(call, twin=twin, public=True, **values)
    client.call("update", twin=twin, set={"site": "Aalen"})
    client.call("record", twin=twin, samples={"flow": [[Timestamp(NEW_YEAR_US + 1), 13.5]]})
    ledger.linearize()
    assert ledger.twins.get(twin).reported["site"] == "Aalen"
    assert [*ledger.twins.samples(twin, "flow").values] == [12.5, 13.5]


def test_an_erased_path_and_a_sample_under_a_private_name_need_the_option_public(
    client: Client, ledger: SyncLedger, twin: str
):
    ledger.twins.create(twin, set={"price": 4200, "pulse": 72}, readers=[])
    ledger.content.erase(twin, "price")
    samples = {"pulse": [[Timestamp(1_735_732_800_000_000), 73]]}
    for call, values in (("update", {"set": {"price": 1}}), ("record", {"samples": samples})):
        height = ledger.linearize()
        with pytest.raises(ClientError, match="PROPERTY_IS_PRIVATE"):
            client.call(call, twin=twin, **values)
        assert ledger.linearize() == height
        client.call(call, twin=twin, public=True, **values)
    ledger.linearize()
    assert ledger.twins.get(twin).reported["price"] == 1
    assert ledger.twins.samples(twin, "pulse").values == [73]


def test_a_write_whose_answer_is_lost_is_unknown_and_is_settled_afterwards(
    site: Site, driver: Driver, proxy: LyingNode, twin: str
):
    committed, released = threading.Event(), threading.Event()

    def withhold(method: str, answer: Message) -> Message:
        if method in (*SUBMISSIONS, "LedgerService.GetTransaction"):
            committed.set()
            released.wait(ANSWER_SECONDS)
        return answer

    with site.connect(driver, profile=trusting(proxy)) as client:
        client.call("create", twin=twin)
        proxy.lie = withhold
        try:
            with fails("OUTCOME_UNKNOWN", type="OutcomeUnknown") as unknown:
                client.call("update", twin=twin, increment={"n": 1}, timeout_seconds=2)
            assert committed.wait(ANSWER_SECONDS)
        finally:
            released.set()
        receipt = client.call("transaction", transaction=unknown.value.transaction)
        assert receipt["events"] == [["TWIN_UPDATED", twin, 2]]
        assert client.call("send", transaction=unknown.value.transaction) == receipt
        assert client.call("get", twin=twin)["reported"] == {"n": 1}


def test_a_refusal_after_a_lost_answer_does_not_settle_the_outcome(
    site: Site, driver: Driver, proxy: LyingNode, twin: str
):
    """The first attempt may have arrived. A caller who believed the refusal would write twice."""
    refusals = itertools.chain(["CONNECTION_LOST"], itertools.repeat("TOKEN_REFUSED"))
    with site.connect(driver, profile=trusting(proxy)) as client:
        proxy.refuse = lambda method, _: Refusal(next(refusals)) if method in SUBMISSIONS else None
        with fails("OUTCOME_UNKNOWN", type="OutcomeUnknown") as unknown:
            client.call("create", twin=twin)
        assert client.call("transaction", transaction=unknown.value.transaction) is None
        with fails("OUTCOME_UNKNOWN", type="OutcomeUnknown"):
            client.call("send", transaction=unknown.value.transaction)
        with fails("TOKEN_REFUSED"):  # nothing is in doubt about a new one
            client.call("create", twin=twin)
        proxy.refuse = lambda *_: None
        receipt = client.call("send", transaction=unknown.value.transaction)
        assert receipt["events"] == [["TWIN_CREATED", twin, 1]]


def test_a_busy_node_gets_the_same_bytes_again(site: Site, driver: Driver, proxy: LyingNode, twin):
    requests: list[bytes] = []

    def refuse_twice(method: str, request: bytes) -> Refusal | None:
        if method not in SUBMISSIONS:
            return None
        requests.append(request)
        return Refusal("POOL_FULL") if len(requests) < 3 else None

    with site.connect(driver, profile=trusting(proxy)) as client:
        proxy.refuse = refuse_twice
        client.call("create", twin=twin)
    assert requests == [requests[0]] * 3
