import asyncio
import json
import sqlite3
import threading
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.servers.key_holders import PIN, agent, hsm  # noqa: F401 - fixtures
from twinledger.client import Code, Identity, LedgerError, Rejected, Role, operations
from twinledger.client.sending.sender import Sender
from twinledger.client.sending.signing import sign_transaction
from twinledger.client.sending.transactions import OutcomeUnknown
from twinledger.core.ledger import domains
from twinledger.mirror.reading import chain
from twinledger.portal.access_log import AccessLog
from twinledger.portal.signing import actions, idempotency
from twinledger.portal.signing.actions import agreements, twins
from twinledger.portal.signing.idempotency import Idempotency, Stored
from twinledger.portal.signing.signer import Actor
from twinledger.system.credentials.external import pkcs11_token, ssh_agent
from twinledger.system.credentials.external.pkcs11_uri import Pkcs11Uri


def counting(twin_id):
    return actions.submit(operations.update_twin(twin_id, increment={"count": 1}))


def setting(twin_id, path, value, **options):
    return twins.update(twin_id, [operations.set_property(path, value)], **options)


def refusal(rig, call):
    with pytest.raises(LedgerError) as raised:
        rig.run(call)
    return raised.value.code


def test_the_history_names_the_actors_own_identity(rig):
    ana, twin_id = rig.actor(), rig.twin()
    receipt = rig.run(rig.signer.submit(ana, setting(twin_id, "flow", 3))).receipt
    assert rig.run(rig.signer.followed(receipt))
    stored = rig.run(rig.mirror.ask(ana.identity, chain.transaction, receipt.transaction_id))
    assert stored.authors == (ana.identity,)


def test_the_log_of_access_names_a_signature_without_its_values(rig, tmp_path):
    ana, twin_id = replace(rig.actor(), address="192.0.2.7"), rig.twin()
    with AccessLog(tmp_path / "access.jsonl"):
        receipt = rig.run(rig.signer.submit(ana, setting(twin_id, "recipe", "salt"))).receipt
    line = json.loads((tmp_path / "access.jsonl").read_text())
    assert line == {
        "format": 1,
        "time": line["time"],
        "action": "signed",
        "account": "login",
        "identity": ana.identity,
        "address": "192.0.2.7",
        "twins": [twin_id],
        "transaction": receipt.transaction_id.hex(),
        "operations": ["update_twin"],
    }


def test_an_actor_has_the_rights_of_its_identity_and_no_others(rig):
    call = rig.signer.submit(rig.actor(Role.AUDITOR), counting(rig.twin(count=0)))
    assert refusal(rig, call) is Code.ACCESS_DENIED


def test_an_admins_key_signs_only_if_the_operator_names_it(rig, monkeypatch):
    name, twin_id = rig.node.admin.identity, rig.twin(count=0)
    Identity(name, rig.node.key).save(rig.keys.file_of(name))
    admin = Actor(name, "boss", lambda: None)
    assert refusal(rig, rig.signer.submit(admin, counting(twin_id))) is Code.ADMIN_KEY_REFUSED
    monkeypatch.setattr(rig, "keys", replace(rig.keys, admins=frozenset({name})))
    rig.restart()
    assert rig.run(rig.signer.submit(admin, counting(twin_id))).receipt.committed


def test_a_removed_or_exchanged_key_file_counts_at_once(rig):
    ana, twin_id = rig.actor(), rig.twin(count=0)
    rig.run(rig.signer.submit(ana, counting(twin_id)))
    file = rig.keys.file_of(ana.identity)
    file.unlink()
    assert refusal(rig, rig.signer.submit(ana, counting(twin_id))) is Code.NO_SIGNING_KEY
    rotated = Identity.generate(ana.identity)
    rotated.save(file)
    assert refusal(rig, rig.signer.submit(ana, counting(twin_id))) is Code.NO_SIGNING_KEY
    rig.write(operations.rotate_key(ana.identity, rotated.public_key))
    rig.run(rig.signer.submit(ana, counting(twin_id)))
    assert rig.read(twin_id).reported == {"count": 2}


def test_the_key_of_another_member_is_not_used(rig):
    Identity.generate("rival/ana").save(rig.keys.file_of("rival/ana"))
    with pytest.raises(LedgerError, match="signs only for"):
        rig.run(rig.signer.submit(Actor("rival/ana", "ana", lambda: None), counting("a")))


def test_a_login_that_ends_during_an_action_gets_no_signature(rig):
    answers = iter([None])

    def check():
        if next(answers, "ended"):
            raise LedgerError(Code.LOGIN_REQUIRED)

    twin_id = rig.twin(count=0)
    call = rig.signer.submit(rig.actor(check=check), counting(twin_id))
    assert refusal(rig, call) is Code.LOGIN_REQUIRED
    assert rig.read(twin_id).reported == {"count": 0}


def test_requests_with_one_key_take_effect_once_also_across_a_restart(rig):
    erp, twin_id, once = rig.actor(), rig.twin(count=0), Idempotency("order-1", b"request")

    async def together():
        calls = [rig.signer.submit(erp, counting(twin_id), once) for _ in range(5)]
        return await asyncio.gather(*calls)

    results = rig.run(together())
    rig.restart()
    results += rig.run(together())
    assert [each.is_repetition for each in results] == [False] + 9 * [True]
    assert len({each.receipt for each in results}) == 1
    assert rig.read(twin_id).reported == {"count": 1}


def test_a_key_belongs_to_one_identity_and_one_request(rig):
    erp, other, twin_id = rig.actor(), rig.actor(), rig.twin(count=0)
    rig.run(rig.signer.submit(erp, counting(twin_id), Idempotency("1", b"a")))
    reused = rig.signer.submit(erp, counting(twin_id), Idempotency("1", b"b"))
    assert refusal(rig, reused) is Code.IDEMPOTENCY_KEY_REUSED
    rig.run(rig.signer.submit(other, counting(twin_id), Idempotency("1", b"b")))
    assert rig.read(twin_id).reported == {"count": 2}


def test_a_rejected_request_frees_its_key(rig):
    erp, once = rig.actor(), Idempotency("early", b"a")
    with pytest.raises(Rejected):
        rig.run(rig.signer.submit(erp, counting("late-twin"), once))
    twin_id = rig.twin(count=0)
    rig.run(rig.signer.submit(erp, counting(twin_id), replace(once, request=b"b")))
    assert rig.read(twin_id).reported == {"count": 1}


@pytest.mark.parametrize("was_sent", [False, True])
def test_a_crash_around_the_sending_neither_loses_nor_doubles_a_request(rig, monkeypatch, was_sent):
    erp, twin_id, once = rig.actor(), rig.twin(count=0), Idempotency("crash", b"a")
    submit = Sender.submit

    async def crash(*arguments, **options):
        if was_sent:
            await submit(*arguments, **options)
        raise OSError

    with monkeypatch.context() as patch:
        patch.setattr(Sender, "submit", crash)
        with pytest.raises(OSError):  # noqa: PT011
            rig.run(rig.signer.submit(erp, counting(twin_id), once))
    rig.restart()
    assert rig.run(rig.signer.submit(erp, counting(twin_id), once)).is_repetition
    assert rig.read(twin_id).reported == {"count": 1}


def test_a_stored_transaction_that_expired_unsent_on_an_idle_ledger_is_signed_anew(rig):
    erp, twin_id, once = rig.actor(), rig.twin(count=0), Idempotency("old", b"a")
    rig.run(rig.ledger.linearize())
    head = rig.run(rig.ledger.head()).header
    step = operations.update_twin(twin_id, increment={"count": 100})
    identity = Identity.load(rig.keys.file_of(erp.identity))
    old = sign_transaction(rig.mirror.follower.chain_id, [identity], [step], head.time_us)
    store = idempotency.Store(rig.followed.folder)
    rig.run(store.put(once.name(erp.identity), Stored(once.fingerprint, head.height, old)))
    rig.run(store.close())
    result = rig.run(rig.signer.submit(erp, counting(twin_id), once))
    assert not result.is_repetition
    (nudge,) = rig.run(
        rig.mirror.ask(rig.mirror.follower.identity, chain.transactions, head.height + 1)
    ).items
    assert nudge.authors == (rig.mirror.follower.identity,)
    assert rig.read(twin_id).reported == {"count": 1}


def test_stored_requests_are_forgotten_after_a_week_and_a_later_format_is_refused(rig, tmp_path):
    now_s = [0]
    store = idempotency.Store(tmp_path, lambda: now_s[0])
    signed = rig.ledger.sign(operations.create_twin("a"))
    for name in (b"old", b"new"):
        rig.run(store.put(name, Stored(b"", 1, signed)))
        now_s[0] += 4 * 86_400
    rig.run(store.forget_old())
    assert (store.find(b"old"), store.find(b"new")) == (None, Stored(b"", 1, signed))
    rig.run(store.close())
    with closing(sqlite3.connect(tmp_path / idempotency.FILE_NAME)) as connection:
        connection.execute("PRAGMA user_version = 2")
    with pytest.raises(LedgerError, match="later version"):
        idempotency.Store(tmp_path)


def test_a_draft_changes_nothing_and_takes_effect_once_however_often_it_is_confirmed(rig):
    ana, twin_id = rig.actor(), rig.twin(count=0)
    draft = rig.run(rig.signer.draft(ana, counting(twin_id)))
    assert draft.simulation.twins[twin_id].reported == {"count": 1}
    assert rig.read(twin_id).reported == {"count": 0}
    first, second = (rig.run(rig.signer.confirm(ana, draft)) for _ in range(2))
    assert first.receipt == second.receipt
    assert rig.read(twin_id).reported == {"count": 1}


def test_a_confirmation_signs_nothing_but_its_draft_and_for_nobody_else(rig):
    ana, twin_id, values = rig.actor(), rig.twin(flow=0), iter([1, 2])
    drifting = actions.Action(
        lambda *arguments: setting(twin_id, "flow", next(values)).build(*arguments)
    )
    draft = rig.run(rig.signer.draft(ana, drifting))
    assert refusal(rig, rig.signer.confirm(rig.actor(), draft)) is Code.CONFIRMATION_OUTDATED
    assert refusal(rig, rig.signer.confirm(ana, draft)) is Code.CONFIRMATION_OUTDATED
    assert rig.read(twin_id).reported == {"flow": 0}


def test_a_draft_shows_the_form_in_which_an_object_is_written(rig):
    ana, twin_id = rig.actor(), rig.twin(motor={"rpm": 1, "volts": 230})
    draft = rig.run(rig.signer.draft(ana, setting(twin_id, "motor/rpm", 2)))
    receipt = rig.run(rig.signer.confirm(ana, draft)).receipt
    assert rig.run(rig.signer.followed(receipt))
    stored = rig.run(rig.mirror.ask(ana.identity, chain.transaction, receipt.transaction_id))
    assert stored.operations == draft.plan.operations != draft.plan.meant
    assert rig.read(twin_id).reported == {"motor": {"rpm": 2, "volts": 230}}


@pytest.mark.parametrize("stored_bytes", [48, 32], ids=["present", "as of 1.1.0"])
def test_an_erasure_destroys_the_hash_of_a_request_and_no_other_request_gets_its_receipt(
    rig, stored_bytes, monkeypatch
):
    monkeypatch.setattr(idempotency, "_LISTED_BYTES_MAX", 1)
    ana, twin_id, once = rig.actor(), rig.twin(), Idempotency("1", b"PUT 4711", b"PUT")
    action, store = setting(twin_id, "pin", 4711, readers=[]), rig.signer._store
    first = rig.run(rig.signer.submit(ana, action, once)).receipt
    stored = store.find(name := once.name(ana.identity))
    rig.run(store.put(name, stored._replace(fingerprint=stored.fingerprint[:stored_bytes])))

    def has_hash():
        for _ in range(store._rows("SELECT count(*) FROM requests")[0][0] + 1):
            rig.run(rig.signer.forget_erased())
        files = rig.followed.folder.glob(f"{idempotency.FILE_NAME}*")
        return any(once.fingerprint[:32] in it.read_bytes() for it in files)

    assert rig.run(rig.signer.followed(first))
    assert has_hash()
    assert rig.run(rig.signer.submit(ana, action, once)).warnings == ()
    rig.write(operations.erase_content(twin_id, "reported/pin"))
    assert not has_hash()
    other = rig.signer.submit(ana, action, Idempotency("1", b"POST 4711", b"POST"))
    assert refusal(rig, other) is Code.IDEMPOTENCY_KEY_REUSED
    if stored_bytes == 48:
        again = rig.run(rig.signer.submit(ana, action, once))
        assert (again.receipt.transaction_id, again.is_repetition) == (first.transaction_id, True)
        assert [it.code for it in again.warnings] == ["NOT_CHECKED"]


def test_a_private_property_stays_private_and_is_not_in_the_stored_requests(rig):
    ana, twin_id = rig.actor(), rig.twin(flow=1)
    rig.run(rig.signer.submit(ana, setting(twin_id, "price", "secret-one", readers=[])))
    changes = [operations.set_property("price", "secret-two"), operations.set_property("flow", 2)]
    draft = rig.run(rig.signer.draft(ana, twins.update(twin_id, changes)))
    rig.run(rig.signer.confirm(ana, draft))
    twin = rig.read(twin_id)
    assert [each.path for each in twin.contents] == ["reported/price"]
    assert twin.reported == {"flow": 2, "price": "secret-two"}
    files = list(rig.followed.folder.glob("*.sqlite*"))
    assert len(files) > 2
    assert not [file for file in files if b"secret-" in file.read_bytes()]


def test_a_correction_a_command_and_a_photo_with_a_closing_are_confirmed(rig):
    ana, twin_id = rig.actor(), rig.twin()
    time = datetime.now(UTC).replace(microsecond=0) - timedelta(hours=2)
    rig.run(rig.signer.submit(ana, twins.record(twin_id, {"flow": [(time, 91.0)]})))
    rig.write(operations.raise_event(twin_id, "service"))
    closing = operations.close_alarm(twin_id, "service", 3, "done")
    kinds = []
    for action in (
        twins.correct(twin_id, "flow", time, 19.0, reason="a typo"),
        twins.command(twin_id, "reboot"),
        twins.attach(twin_id, b"photo", name="seal.png", then=[closing]),
    ):
        draft = rig.run(rig.signer.draft(ana, action))
        kinds += [each.WhichOneof("kind") for each in draft.plan.operations]
        assert rig.run(rig.signer.confirm(ana, draft)).receipt.committed
    assert kinds == ["correct_samples", "send_command", "put_content", "close_alarm"]
    assert rig.read(twin_id).series[0].value == 19.0


def test_one_person_asks_for_approval_and_another_gives_it(rig):
    ana, ben, twin_id = rig.actor(), rig.actor(), rig.twin(flow=1)
    asking = actions.ask_approval(setting(twin_id, "flow", 2), "why", [f"identity:{ben.identity}"])
    asked = rig.run(rig.signer.confirm(ana, rig.run(rig.signer.draft(ana, asking)))).receipt
    assert rig.read(twin_id).reported == {"flow": 1}
    approval = rig.run(rig.ledger.approvals.get(int(asked.events[-1].subject)))
    action = agreements.approve(rig.mirror, approval.number, approval.hash, seen=None)
    draft = rig.run(rig.signer.draft(ben, action))
    assert draft.plan.operations == (operations.approve(approval.number, approval.hash),)
    rig.run(rig.signer.confirm(ben, draft))
    assert rig.read(twin_id).reported == {"flow": 2}


@pytest.mark.parametrize("holder", ["agent", "hsm", "sealed"])
def test_a_key_signs_from_wherever_it_is_kept(rig, holder, request, monkeypatch):
    name, twin_id, passphrase = f"{rig.keys.member}/{holder}", rig.twin(count=0), None
    if holder == "agent":
        key = ssh_agent.choose_key(str(request.getfixturevalue("agent").add("ana")))
    elif holder == "hsm":
        (token := request.getfixturevalue("hsm")).add_keys("ana")
        key = pkcs11_token.open_key(Pkcs11Uri.parse(token.uri("ana")), PIN.encode)
    else:
        key, passphrase = Identity.generate(name).key, b"a long passphrase"
        monkeypatch.setenv("TWINLEDGER_PASSPHRASE", passphrase.decode())
    Identity(name, key).save(rig.keys.file_of(name), passphrase)
    rig.write(operations.admit_identity(name, key.public_key, Role.OPERATOR))
    rig.run(rig.signer.submit(Actor(name, "ana", lambda: None), counting(twin_id)))
    rig.restart()  # its client must not outlive the agent or the token
    assert rig.read(twin_id).reported == {"count": 1}


@pytest.mark.parametrize("stalls_at", ["listing", "token", "transaction"])
def test_a_stalled_agent_holds_up_only_its_own_identity(rig, stalls_at, request, monkeypatch):
    name, twin_id = f"{rig.keys.member}/stalls-at-{stalls_at}", rig.twin(count=0)
    key = ssh_agent.choose_key(str(request.getfixturevalue("agent").add("ana")))
    Identity(name, key).save(rig.keys.file_of(name))
    rig.write(operations.admit_identity(name, key.public_key, Role.OPERATOR))
    other, ask = rig.actor(), ssh_agent._ask
    stalled, released = threading.Event(), threading.Event()
    mark = {"listing": b"", "token": domains.READ_TOKEN, "transaction": domains.SIGN_TRANSACTION}

    def stall(message):
        if mark[stalls_at] in message:
            stalled.set()
            assert released.wait(60)
        return ask(message)

    async def story():
        actor = Actor(name, "ana", lambda: None)
        waiting = asyncio.create_task(rig.signer.submit(actor, counting(twin_id)))
        await asyncio.to_thread(stalled.wait, 60)
        await rig.signer.submit(other, counting(twin_id))
        assert not waiting.done()
        released.set()
        await waiting

    monkeypatch.setattr(ssh_agent, "_ask", stall)
    try:
        rig.run(story())
    finally:
        released.set()
        rig.restart()
    assert rig.read(twin_id).reported == {"count": 2}


def test_a_receipt_from_the_mirrors_blocks_is_read_with_the_actors_rights(rig, monkeypatch):
    erp, twin_id, once = rig.actor(), rig.twin(count=0), Idempotency("down", b"a")
    first = rig.run(rig.signer.submit(erp, counting(twin_id), once)).receipt
    assert rig.run(rig.signer.followed(first))
    readers, read = [], chain.transaction

    async def silent(_sender, transaction):
        raise OutcomeUnknown(transaction)

    def spy(view, transaction_id):
        readers.append(view.reader.identity)
        return read(view, transaction_id)

    monkeypatch.setattr(Sender, "submit", silent)
    monkeypatch.setattr(chain, "transaction", spy)
    assert rig.run(rig.signer.submit(erp, counting(twin_id), once)).receipt == first
    assert readers == [erp.identity]


def test_a_value_that_the_node_refuses_for_a_private_path_is_left_in_no_file(rig):
    ana, twin_id = rig.actor(), rig.twin()
    rig.run(rig.signer.submit(ana, setting(twin_id, "price", 1, readers=[])))
    plain = actions.submit(operations.update_twin(twin_id, set={"price": "refused-text"}))
    call = rig.signer.submit(rig.actor(), plain, Idempotency("plain", b"a"))
    assert refusal(rig, call) is Code.PROPERTY_IS_PRIVATE
    files = list(rig.followed.folder.glob(f"{idempotency.FILE_NAME}*"))
    assert {b"refused-text" in file.read_bytes() for file in files} == {False}
