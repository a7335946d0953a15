"""The OPC UA connector against asyncua's server, from the settings file to the ledger."""

import asyncio
import json
import uuid
import warnings
from contextlib import closing
from datetime import UTC, datetime
from http.client import HTTPConnection
from types import SimpleNamespace

import pytest
from asyncua import ua
from asyncua.common.utils import ServiceError
from asyncua.server.uaprocessor import UaProcessor

from tests.support.connectors.opcua import (
    GATEWAY,
    OPEN,
    START_US,
    command,
    connector,
    delete_outbox,
    make_public,
    node_text,
    settings_file,
    until,
    until_settled,
    values,
)
from tests.support.nodes.single_node import free_address
from twinledger.client import Code, LedgerError, Permission, operations
from twinledger.connectors import private_rows, read_status, store
from twinledger.plugins.opcua import backfill, browsing, running, subscription
from twinledger.plugins.opcua.session import open_session
from twinledger.plugins.opcua.settings import ServerSection, load
from twinledger.plugins.opcua.subscription import Subscription
from twinledger.plugins.opcua.variables import Phase, Variable, read_gaps

UNECE = "http://www.opcfoundation.org/UA/units/un/cefact"
FAHRENHEIT = ua.EUInformation(UNECE, int.from_bytes(b"FAH"), ua.LocalizedText("Grad F"))
CELSIUS = ua.EUInformation(UNECE, int.from_bytes(b"CEL"), ua.LocalizedText("Grad C"))
MODEL = {
    "@context": "dtmi:dtdl:context;2",
    "@id": "dtmi:clinic:Pump;1",
    "@type": "Interface",
    "contents": [
        {
            "@type": ["Telemetry", "Temperature"],
            "name": it,
            "schema": "double",
            "unit": "degreeCelsius",
        }
        for it in ("heat", "odd")
    ],
}


def test_a_proposal_runs_as_it_is_and_records_every_usable_type(site, plc, tmp_path):
    machine, name = plc.machine()
    guid = uuid.UUID(int=7)
    kinds = {
        "flow l/s": (ua.Variant(0.1, ua.VariantType.Float), 0.1),
        "count": (ua.Variant(7, ua.VariantType.UInt16), 7),
        "on": (True, True),
        'say "ä"': ("0071", "0071"),
        "levels": ([1.5, 2.5], [1.5, 2.5]),
        "since": (datetime(2026, 1, 2, tzinfo=UTC), "2026-01-02T00:00:00Z"),
        "state": (ua.LocalizedText("running"), "running"),
        "raw": (b"\x00\xff", b"\x00\xff"),
        "batch": (guid, str(guid)),
    }
    for label, (value, _) in kinds.items():
        plc.variable(machine, label, value, unit=FAHRENHEIT if label == "count" else None)
    plc.variable(machine, "range", ua.Range(0, 1))
    plc.variable(machine, "spectrum", [0.1] * 500)
    inner = plc.run(machine.add_object(plc.index, "motor"))
    plc.run(inner.add_reference(machine.nodeid, ua.NodeIds.Organizes))  # a cycle
    config, proposal = settings_file(tmp_path, site, plc.address, OPEN), tmp_path / "plant.toml"
    site.identity("clinic").save(tmp_path / "admin.key")

    printed = command("opcua", config, "--browse", proposal, "--under", node_text(name)).output
    assert "adds 9 variables of 1 twin" in printed
    assert "1 with a structure" in printed
    assert "1 with a value that is too large" in printed
    assert "# the server's unit is degreeFahrenheit" in proposal.read_text()
    assert "FAILED  the twins" in command("opcua", proposal, "--check").output
    assert command("opcua", proposal, "--create-twins", tmp_path / "gateway.key").exit_code
    for expected in ("Created 1 twin.", "Created 0 twins."):
        assert (
            expected in command("opcua", proposal, "--create-twins", tmp_path / "admin.key").output
        )
    assert command("opcua", proposal, "--check").exit_code == 0
    with connector(proposal, site):
        until_settled(proposal, len(kinds))
    recorded = [values(site, name, each.row().name) for each in load(proposal).variables]
    assert recorded == [[expected] for _, expected in kinds.values()]
    again = command(
        "opcua", proposal, "--browse", tmp_path / "more.toml", "--under", node_text(name)
    )
    assert "9 mapped already" in again.output


def test_browsing_is_bounded_and_overwrites_nothing(site, plc, tmp_path, monkeypatch):
    plc.machine()
    config = settings_file(tmp_path, site, plc.address, OPEN)
    assert "needs a new file" in command("opcua", config, "--browse", config).output
    new = tmp_path / "plant.toml"
    assert "no such node" in command("opcua", config, "--browse", new, "--under", "i=999999").output
    monkeypatch.setattr(browsing, "REFERENCES_MAX", 1)
    assert "--under NODE" in command("opcua", config, "--browse", new).output
    assert not new.exists()


def test_a_password_goes_only_to_the_server_with_the_pinned_certificate(
    site, plc, tmp_path, caplog
):
    def check(password, fingerprints):
        (tmp_path / "password").write_text(f"{password}\n")
        lines = f'username = "line"\npassword_file = "password"\nfingerprints = {fingerprints}'
        output = command(
            "opcua", settings_file(tmp_path, site, plc.address, lines), "--check"
        ).output
        assert password not in output + caplog.text
        return output

    assert "certificate is unknown" in (unknown := check("sesame", []))
    assert plc.fingerprint in unknown
    assert "is not the one in server.fingerprints" in check("sesame", ["0" * 64])
    assert plc.passwords == []
    assert "refuses the login of line" in check("wrong-word", [plc.fingerprint])
    assert "accepts the login, encrypted by Basic256Sha256" in check("sesame", [plc.fingerprint])
    assert (tmp_path / "opcua-client.key").stat().st_mode & 0o077 == 0


def test_a_mode_that_the_server_lacks_is_not_replaced_by_another(site, plc, tmp_path):
    config = settings_file(tmp_path, site, plc.address, 'security = "sign"')
    result = command("opcua", config, "--check")
    assert result.exit_code == 1
    assert "only None by None, SignAndEncrypt by Basic256Sha256" in result.output


def test_units_are_converted_and_values_that_are_not_good_are_only_counted(site, plc, tmp_path):
    machine, name = plc.machine()
    site.client().models.add(MODEL)
    site.client().twins.create(name, model=MODEL["@id"])
    heat = plc.variable(machine, "heat", 32.0, unit=FAHRENHEIT)
    plc.variable(machine, "odd", 1.0, unit=ua.EUInformation("urn:own", 1, ua.LocalizedText("glow")))
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "heat", "odd")
    assert "it is in" in command("opcua", config, "--check").output
    with connector(config, site) as problems:
        plc.set(heat, 50.0, "UncertainSensorNotAccurate")
        plc.set(heat, 60.0, "BadSensorFailure")
        plc.set(heat, float("nan"), second=70)
        plc.set(heat, 212.0, "GoodLocalOverride")
        until_settled(config, 3)
    assert values(site, name, "heat") == [0, 100]
    assert {each.code for each in problems} == {
        Code.VALUE_NOT_GOOD,
        Code.NOT_FINITE,
        Code.UNIT_MISMATCH,
    }


@pytest.mark.parametrize("has_points", [True, False], ids=["continued", "cut off"])
def test_an_outage_is_filled_from_the_history_or_stays_known_as_a_gap(
    site, plc, tmp_path, monkeypatch, has_points
):
    monkeypatch.setattr(store, "SEEN_MAX", 0)  # the outbox recognises no repeat
    monkeypatch.setattr(backfill, "PAGE_VALUES", 3)
    storage = plc.server.iserver.history_manager.storage
    monkeypatch.setattr(storage, "max_history_data_response_size", 2 if has_points else 100)
    machine, name = plc.machine()
    site.client().twins.create(name)
    depths = {"long": 100, "short": 3, "none": 0}
    nodes = [plc.variable(machine, label, history=depth) for label, depth in depths.items()]
    plc.variable(machine, "still")
    config = settings_file(tmp_path, site, plc.address, OPEN, name, *depths, "still")
    with connector(config, site):
        until_settled(config, 4)
    for node in nodes:
        for number in range(1, 10):
            plc.set(node, float(number))
    for node in nodes[:2]:
        plc.until_historized(node, 9.0)
    with connector(config, site) as problems:
        until_settled(config, 4 + 9 + 3 + 1)
    recorded = [values(site, name, each) for each in (*depths, "still")]
    assert recorded == [[*range(10)], [0, 7, 8, 9], [0, 9], [0]]
    assert [each.code for each in problems] == [Code.READINGS_MISSED]
    gaps = json.loads(command("status", config, "--json").stdout)["gaps"]
    periods = {it["name"]: (it["after_us"] - START_US, it["before_us"] - START_US) for it in gaps}
    assert periods == {"short": (0, 7_000_000), "none": (0, 9_000_000)}
    assert {it["cause"] for it in gaps} == {"HISTORY_SHORT", "NO_HISTORY"}
    assert f"none of {name}" in command("status", config).output


def set_unit(plc, node, unit):
    plc.run(plc.run(node.get_child_from_string("0:EngineeringUnits")).write_value(unit))


@pytest.mark.parametrize("kind", ["private", "public", "property"])
def test_a_new_outbox_goes_on_from_the_values_that_the_ledger_has(site, plc, tmp_path, kind):
    machine, name = plc.machine()
    site.client().twins.create(name)
    flow = plc.variable(machine, "flow", history=100)
    plc.variable(machine, "still")
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "still", "flow")
    if kind != "private":
        text = config.read_text().replace('readers = ["member:insurer"]', "")
        config.write_text(text.replace("series =", "property =") if kind == "property" else text)
    with connector(config, site):
        until_settled(config, 2)
    delete_outbox(tmp_path)
    for number in (1.0, 2.0):
        plc.set(flow, number)
    plc.until_historized(flow, 2.0)
    with connector(config, site):
        until_settled(config, 2)
    assert read_status(tmp_path / "outbox.sqlite").accepted == 2
    if kind != "property":
        assert [values(site, name, each) for each in ("still", "flow")] == [[0], [0, 1, 2]]


@pytest.mark.parametrize("is_public", [False, True])
def test_a_new_outbox_does_not_bring_back_withdrawn_samples(site, plc, tmp_path, is_public):
    machine, name = plc.machine()
    twins = site.client().twins
    twins.create(name)
    nodes = [plc.variable(machine, each, history=100) for each in ("last", "all")]
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "last", "all")
    if is_public:
        make_public(config)
    with connector(config, site):
        plc.set(nodes[0], 1.0)
        until_settled(config, 3)
    twins.withdraw(name, "last", START_US + 10**6, reason="wrong")
    twins.withdraw(name, "all", START_US, reason="wrong")
    delete_outbox(tmp_path)
    with connector(config, site):
        for node in nodes:
            plc.set(node, 2.0)
        until_settled(config, 2)
    assert [values(site, name, each) for each in ("last", "all")] == [[0, 2], [2]]


@pytest.mark.parametrize("is_corrected", [False, True])
def test_a_new_outbox_knows_a_converted_value_without_a_source_time(
    site, plc, tmp_path, monkeypatch, is_corrected
):
    def without_times(variable, data, now_us, original=subscription.change_of):
        return original(variable, ua.DataValue(data.Value), now_us)

    monkeypatch.setattr(subscription, "change_of", without_times)
    machine, name = plc.machine()
    twins = site.client().twins
    site.client().models.add(MODEL)
    twins.create(name, model=MODEL["@id"])
    heat = plc.variable(machine, "heat", 68.9, unit=FAHRENHEIT)
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "heat")
    with connector(config, site):
        until_settled(config, 1)
    if is_corrected:
        twins.correct(name, "heat", twins.get(name).private_latest[0].time_us, 7.0, reason="wrong")
    delete_outbox(tmp_path)
    with connector(config, site):
        plc.set(heat, 212.0)
        until(lambda: 100 in values(site, name, "heat"))
    assert values(site, name, "heat") == [7 if is_corrected else 20.5, 100]


def test_a_new_outbox_knows_a_value_from_before_the_twin_had_a_model(site, plc, tmp_path):
    machine, name = plc.machine()
    site.client().twins.create(name)
    heat = plc.variable(machine, "heat", 68.0, unit=FAHRENHEIT)
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "heat")
    with connector(config, site):
        until_settled(config, 1)
    site.client().models.add(MODEL)
    with warnings.catch_warnings(action="ignore"):
        site.client().twins.migrate(name, MODEL["@id"])
    delete_outbox(tmp_path)
    with connector(config, site):
        plc.set(heat, 212.0)
        until(lambda: 100 in values(site, name, "heat"))
    assert values(site, name, "heat") == [68, 100]


def test_a_new_outbox_warns_if_the_twin_is_hidden_from_it(site, plc, tmp_path, caplog):
    machine, name = plc.machine()
    site.client().twins.create(name)
    site.client().access.revoke(name, f"identity:{GATEWAY}", [Permission.READ])
    plc.variable(machine, "flow")
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "flow")
    make_public(config)
    for _ in ("with a new outbox", "with the same"):
        with connector(config, site):
            until_settled(config, 1)
    assert caplog.text.count("present value may be doubled") == 1


@pytest.mark.parametrize("readers", [None, "member:insurer", "custodian"])
def test_a_unit_is_as_private_as_its_series(site, plc, tmp_path, readers):
    machine, name = plc.machine()
    labels = [f"heat{number}" for number in range(17)]
    for label in labels:
        plc.variable(machine, label, unit=CELSIUS)
    config = settings_file(tmp_path, site, plc.address, OPEN, name, *labels)
    if readers:
        config.write_text(config.read_text().replace("member:insurer", readers))
    else:
        make_public(config)
    site.identity("clinic").save(key := tmp_path / "admin.key")
    printed = command("opcua", config, "--create-twins", key).output
    assert printed.count("Warning") == (readers == "member:insurer")
    assert f"Noted 17 units in {'private' if readers else 'public'}" in printed
    twin = site.client().twins.get(name)
    assert (len(twin.reported), len(twin.properties)) == (17, 0 if readers else 17)


def declare_public(config, name):
    config.write_text(config.read_text().replace("[outbox]", f'[outbox]\npublic = ["{name}"]'))


def test_only_a_declared_name_gets_a_public_unit_beside_private_data(site, plc, tmp_path):
    machine, name = plc.machine()
    for label in ("heat", "haet"):
        plc.variable(machine, label, unit=CELSIUS)
    site.client().twins.create(name)
    site.client().twins.update(name, set={"tenant": "A"}, readers=["member:clinic"])
    site.identity("clinic").save(key := tmp_path / "admin.key")
    for labels, exit_code, units in ((["heat", "haet"], 1, []), (["heat"], 0, ["units/heat"])):
        config = settings_file(tmp_path, site, plc.address, OPEN, name, *labels)
        make_public(config)
        declare_public(config, "heat")
        assert command("opcua", config, "--create-twins", key).exit_code == exit_code
        assert [unit.path for unit in site.client().twins.get(name).properties] == units


@pytest.mark.parametrize("private_by", ["settings", "series", "model", "property"])
def test_no_twin_is_created_to_publish_a_name_that_is_private_on_another(
    site, plc, tmp_path, private_by
):
    (machine, name), client = plc.machine(), site.client()
    for label in ("pulse", "second"):
        plc.variable(machine, label)
    client.twins.create(name, model=f"Model{name}")
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "pulse")
    make_public(config)
    text, mistyped = config.read_text(), f"{name}x"
    if private_by == "settings":
        text += '\nreaders = ["member:insurer"]'
    elif private_by == "series":
        client.submit(operations.bind_series(name, ["pulse"], ["member:clinic"]))
    elif private_by == "model":
        client.models.make_private(f"Model{name}", ["member:clinic"])
    else:
        client.twins.update(name, set={"pulse": 1}, readers=["member:clinic"])
    text += f'\n[[variables]]\nnode = "{node_text(f"{name}.second")}"'
    config.write_text(f'{text}\ntwin = "{mistyped}"\nseries = "pulse"')
    site.identity("clinic").save(key := tmp_path / "admin.key")
    height = client.linearize()
    refusal = command("opcua", config, "--create-twins", key)
    assert (refusal.exit_code, client.linearize()) == (1, height)
    assert f"{mistyped} does not exist, and pulse is private on {name}," in refusal.output
    declare_public(config, "pulse")
    assert "Created 1 twin." in command("opcua", config, "--create-twins", key).output


def test_a_private_unit_reaches_only_those_who_are_named_for_it(site, plc, tmp_path):
    machine, name = plc.machine()
    heat = plc.variable(machine, "heat", 32.0, unit=FAHRENHEIT)
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "heat")
    config.write_text(config.read_text().replace("member:insurer", "member:clinic"))
    site.identity("clinic").save(key := tmp_path / "admin.key")
    command("opcua", config, "--create-twins", key)
    with connector(config, site):
        until_settled(config, 1)
    content, insurer = site.client().content, site.client("insurer").twins
    site.client().access.grant(name, "member:insurer", [Permission.READ])
    content.share(name, "heat", ["member:insurer"])
    assert insurer.get(name).reported == {}
    assert [it.path for it in insurer.get(name).opened if it.error] == ["reported/units/heat"]
    content.share(name, "units/heat", ["member:insurer"])
    until(lambda: insurer.get(name).reported == {"units/heat": "degreeFahrenheit"})

    content.erase(name, "heat")
    content.share(name, "heat", ["member:insurer"])
    set_unit(plc, heat, CELSIUS)
    delete_outbox(tmp_path)
    with connector(config, site) as problems:
        assert "is in degreeFahrenheit" in problems[0].message
    content.erase(name, everything=True)
    assert site.client().twins.get(name).reported == {}


def test_a_twin_without_a_model_keeps_its_unit_and_takes_no_other(site, plc, tmp_path):
    machine, name = plc.machine()
    heat = plc.variable(machine, "heat", 32.0, unit=FAHRENHEIT)
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "heat")
    site.identity("clinic").save(key := tmp_path / "admin.key")
    assert "Noted 1 unit" in command("opcua", config, "--create-twins", key).output
    with connector(config, site):
        until_settled(config, 1)
    set_unit(plc, heat, CELSIUS)
    plc.set(heat, 5.0)
    assert "Noted" not in command("opcua", config, "--create-twins", key).output
    assert site.client().twins.get(name).reported == {"units/heat": "degreeFahrenheit"}
    assert "its unit is now degreeCelsius" in command("opcua", config, "--check").output
    for _ in ("with its outbox", "with a new one"):
        with connector(config, site) as problems:
            assert "is in degreeFahrenheit" in problems[0].message
        delete_outbox(tmp_path)
    site.client().access.grant(name, "member:insurer", [Permission.READ])
    site.client().twins.update(name, set={"units/heat": "degC"}, readers=["member:insurer"])
    with connector(config, site):
        until_settled(config, 1)
    assert values(site, name, "heat") == [32, 5]


@pytest.mark.parametrize("is_announced", [True, False])
def test_a_unit_that_changes_while_it_runs_is_noticed(
    site, plc, tmp_path, monkeypatch, is_announced
):
    monkeypatch.setattr(running, "_REVIEW_SECONDS", 1000 if is_announced else 0)
    machine, name = plc.machine()
    site.client().models.add(MODEL)
    site.client().twins.create(name, model=MODEL["@id"])
    heat = plc.variable(machine, "heat", 32.0, unit=FAHRENHEIT)
    metrics = free_address()
    lines = f'{OPEN}\n[metrics]\nlisten = "{metrics}"'
    config = settings_file(tmp_path, site, plc.address, lines, name, "heat")
    with connector(config, site):
        until_settled(config, 1)
        set_unit(plc, heat, CELSIUS)
        if not is_announced:
            until(lambda: read_gaps(tmp_path / "outbox.sqlite"))
        status = ua.StatusCode(0x4000 * is_announced)
        plc.write(heat, ua.DataValue(ua.Variant.from_python(20.0), status, datetime.now(UTC)))
        until_settled(config, 2)
        with closing(HTTPConnection(metrics, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            text = connection.getresponse().read().decode()
    assert values(site, name, "heat") == [0, 20]
    assert [each.cause for each in read_gaps(tmp_path / "outbox.sqlite")] == ["UNIT"]
    assert "twinledger_opcua_last_gap_timestamp_seconds 1." in text


def test_an_erasure_reaches_the_digest_of_a_value(site, plc, tmp_path, monkeypatch):
    monkeypatch.setattr(private_rows, "_SWEEP_SECONDS", 0)
    machine, name = plc.machine()
    site.client().twins.create(name)
    nodes = [plc.variable(machine, each) for each in ("pulse", "flow")]
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "pulse", "flow")

    def digests():
        return [*store.read_marks(tmp_path / "outbox.sqlite", "opcua/value/")]

    with connector(config, site):
        for node in nodes:
            plc.set(node, 61.0, second=0)
        until_settled(config, 4)
        assert len(digests()) == 2
        site.client().submit(operations.erase_series(name, ["pulse"]))
        until(lambda: len(digests()) < 2)
    assert digests() == [f"opcua/value/sample flow of {name}"]


def test_a_wrong_password_is_not_tried_again_at_once(site, plc, tmp_path, monkeypatch):
    (tmp_path / "password").write_text("wrong-word")
    lines = f'username = "line"\npassword_file = "password"\nfingerprints = ["{plc.fingerprint}"]'
    settings = load(settings_file(tmp_path, site, plc.address, lines))

    async def end(seconds):
        raise TimeoutError(seconds)

    monkeypatch.setattr(running, "asyncio", SimpleNamespace(sleep=end))
    with pytest.raises(TimeoutError, match="60"):
        asyncio.run(running.run(settings, site.identity(GATEWAY), id, id))


def test_a_variable_that_the_server_gets_later_is_recorded_from_then(
    site, plc, tmp_path, monkeypatch
):
    monkeypatch.setattr(running, "_RETRY_SECONDS", 0)
    machine, name = plc.machine()
    site.client().twins.create(name)
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "late")
    with connector(config, site) as problems:
        assert "BadNodeIdUnknown" in problems[0].message
        plc.variable(machine, "late", 5.0)
        until_settled(config, 1)
    assert problems[1].ended
    assert set(values(site, name, "late")) == {5}


def test_a_server_that_does_not_trust_the_connector_is_told_apart_from_an_outage(
    site, plc, tmp_path, monkeypatch
):
    async def distrust(*_):
        raise ServiceError(ua.StatusCodes.BadCertificateUntrusted)

    def hang_up_if_secure(processor, header, *rest, opening=UaProcessor.open_secure_channel):
        if header.SenderCertificate:
            processor._transport.abort()
        else:
            opening(processor, header, *rest)

    config = settings_file(tmp_path, site, plc.address, f'fingerprints = ["{plc.fingerprint}"]')
    advice = f"Have the server trust {tmp_path / 'opcua-client.der'}"
    monkeypatch.setattr(plc.server.iserver, "certificate_validator", distrust)
    assert advice in command("opcua", config, "--check").output
    monkeypatch.setattr(UaProcessor, "open_secure_channel", hang_up_if_secure)
    assert advice in command("opcua", config, "--check").output


def test_a_full_queue_counts_as_an_overflow_though_the_server_flags_none(site, plc, tmp_path):
    machine, name = plc.machine()
    node = plc.variable(machine, "flow")
    settings = load(
        settings_file(tmp_path, site, plc.address, f"{OPEN}\nqueue_size = 3", name, "flow")
    )

    async def fall_behind():
        async with open_session(settings.server) as session:
            subscription = await Subscription.create(session, settings.server)
            await subscription.add([variable := Variable(settings.variables[0])])
            for number in range(1, 10):
                plc.set(node, float(number))
            return (await subscription.receive())[variable]

    changes = [(it.outcome.value, it.follows_overflow) for it in asyncio.run(fall_behind())]
    assert changes == [(7, True), (8, False), (9, False)]


def test_a_late_message_overflows_a_queue_of_one_value_unless_it_is_the_first(site, plc, tmp_path):
    machine, name = plc.machine()
    node = plc.variable(machine, "flow")
    settings = load(settings_file(tmp_path, site, plc.address, OPEN, name, "flow"))

    async def overflows():
        async with open_session(settings.server) as session:
            subscription = await Subscription.create(session, settings.server)
            await subscription.add([variable := Variable(settings.variables[0])])
            variable.queue_size, subscription._late_seconds, flags = 1, -1, []
            while len(flags) < 2:
                for change in (await subscription.receive()).get(variable, ()):
                    flags.append(change.follows_overflow)
                    variable.phase = Phase.LIVE
                    plc.set(node, 1.0)
            return flags

    assert asyncio.run(overflows()) == [False, True]


@pytest.mark.parametrize("answer", [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n", b"ACKF\x09\0\0\0\0"])
def test_another_kind_of_server_is_a_plain_error(answer):
    async def reply(reader, writer):
        await reader.read(8)
        writer.write(answer)
        writer.close()

    async def connect():
        async with await asyncio.start_server(reply, "127.0.0.1") as server:
            address = f"opc.tcp://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            async with open_session(ServerSection(address=address, security="none")):
                pass

    with pytest.raises(LedgerError) as caught:
        asyncio.run(connect())
    assert caught.value.code is Code.OPCUA_UNAVAILABLE
