"""A real broker, the connector's own process and real nodes."""

import asyncio
import json
import random
import re
import signal
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cli.user import User
from tests.support.connectors.plant import SIGNER, Connector, settings_file
from tests.support.lengths import endurance
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.single_node import free_address
from tests.support.servers.mosquitto import Device, Mosquitto, find_program
from twinledger.client import SyncLedger, connect_sync
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout

GATEWAY = "utility/gateway"
START_MS = 1_700_000_000_000
OVEN = {
    "@context": ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"],
    "@id": "dtmi:utility:Oven;1",
    "@type": "Interface",
    "contents": [
        {
            "@type": ["Telemetry", "Temperature"],
            "name": "heat",
            "schema": "double",
            "unit": "degreeCelsius",
        }
    ],
}
MAPPINGS = """
    [[readings]]
    topic = "plant/{machine}/dated"
    twin = "{machine}"
    series = "dated"
    value_at = "v"
    time_at = "t"
    time_unit = "ms"
    [[readings]]
    topic = "plant/{machine}/bare"
    twin = "{machine}"
    series = "bare"
"""
PLANT = """
    subscribe = ["plant/#"]
    [[readings]]
    topic = "plant/{machine}/heat"
    twin = "{machine}"
    series = "heat"
    value_at = "v"
    unit_at = "u"
    [[readings]]
    topic = "plant/{machine}/mode"
    twin = "{machine}"
    property = "mode"
    [[publish]]
    prefix = "valve-"
    state = "plant/{twin}/state"
    commands = "plant/{twin}/command"
    answers = "plant/{twin}/answer"
"""


def admin_of(layout: Layout):
    return connect_sync(profile=layout.profile, identity=layout.identity(SIGNER))


@pytest.fixture(scope="module")
def devnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Devnet]:
    find_program()
    with running_devnet(tmp_path_factory.mktemp("mqtt") / "D") as devnet:
        User().type("identity", "add", GATEWAY, "--role", "device", "--devnet", devnet.layout.path)
        yield devnet


@pytest.fixture(scope="module")
def ledger(devnet: Devnet) -> Iterator[SyncLedger]:
    with admin_of(devnet.layout) as ledger:
        yield ledger


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mosquitto]:
    with Mosquitto(tmp_path_factory.mktemp("broker")) as broker:
        yield broker


@pytest.fixture(scope="module")
def metrics_address() -> str:
    return free_address()


@pytest.fixture(scope="module")
def connector(devnet, ledger, broker, metrics_address) -> Iterator[Connector]:
    ledger.models.add(OVEN)
    rest = f'{PLANT}{MAPPINGS}[metrics]\nlisten = "{metrics_address}"'
    config = settings_file(broker.folder, devnet.layout, broker, rest, GATEWAY)
    with Connector(config) as connector:
        connector.until_printed("Subscribed to plant/#.")
        yield connector
        assert connector.stop() == 0
        assert "Traceback" not in connector.output


def values(ledger: SyncLedger, twin_id: str, series: str) -> list[object]:
    has_series = any(each.name == series for each in ledger.twins.get(twin_id).series)
    return [*ledger.twins.samples(twin_id, series).values] if has_series else []


def test_bad_messages_are_reported_once_and_stop_nothing(connector, broker, ledger) -> None:
    ledger.twins.create("oven-1", model="dtmi:utility:Oven;1")
    with Device(broker) as device:
        device.publish("plant/oven-1/smell", "1", "2")
        device.publish(
            "plant/oven-1/heat", "{", "{", '{"v": 2, "u": "bar"}', '{"v": 3, "u": "bar"}'
        )
        device.publish("plant/oven-1/heat", '{"v": 68.9, "u": "°F"}', '{"v": 21, "u": "degC"}')
    connector.until(lambda: len(values(ledger, "oven-1", "heat")) == 2)
    assert values(ledger, "oven-1", "heat") == [20.5, 21]
    for report in (
        "topic plant/oven-1/smell: TOPIC_UNMAPPED",
        "topic plant/oven-1/heat: PAYLOAD_UNREADABLE",
        "sample heat of oven-1: UNIT_MISMATCH",
    ):
        (line,) = [each for each in connector.output.splitlines() if each.startswith(report)]
        assert " Next: " in line
    connector.until(lambda: connector.status.waiting == 0)
    assert connector.status.waiting_bytes == 0


def test_a_reading_from_the_future_is_set_aside_and_the_next_is_recorded(connector, broker, ledger):
    ledger.twins.create("clock-1")
    times = (START_MS, 3 * START_MS, START_MS + 1)
    with Device(broker) as device:
        device.publish("plant/clock-1/dated", *(json.dumps({"v": t, "t": t}) for t in times))
    connector.until(lambda: len(values(ledger, "clock-1", "dated")) == 2)
    assert values(ledger, "clock-1", "dated") == [START_MS, START_MS + 1]
    assert connector.output.count("sample dated of clock-1: BAD_SAMPLE_TIME") == 1


def test_the_status_names_the_step_that_sends_rejected_readings_again(connector, broker, ledger):
    with Device(broker) as device:
        device.publish("plant/late-1/mode", "running")
    connector.until_printed("property mode of late-1: PROPERTY_UNSEEN")
    output = User().type("connect", "status", "--config", connector.config)
    as_json = json.loads(User().type("connect", "status", "--config", connector.config, "--json"))
    assert ("late-1", "PROPERTY_UNSEEN") in [(e["twin"], e["code"]) for e in as_json["rejections"]]
    ledger.twins.create("late-1")
    User().follow(Step.RETRY_READINGS, output)
    connector.until(lambda: ledger.twins.get("late-1").reported == {"mode": "running"})


def test_unusable_messages_stop_the_connector_and_are_recorded_once_its_settings_are_mended(
    devnet, broker, ledger, tmp_path
):
    def configure(value_at: str, further: str = "") -> Path:
        rest = f"""subscribe = ["shed/#"]
            [[readings]]
            topic = "shed/flow"
            twin = "shed-1"
            series = "flow"
            value_at = "{value_at}"
            {further}"""
        config = settings_file(tmp_path, devnet.layout, broker, rest, GATEWAY)
        text = config.read_text().replace("line-1", "shed")
        config.write_text(text.replace("[outbox]", "[outbox]\nmax_rejected_mib = 1"))
        return config

    ledger.twins.create("shed-1")
    with Connector(config := configure("wrong")) as shed, Device(broker) as device:
        shed.until_printed("Subscribed")
        device.publish("shed/flow", '{"v": 1}')
        device.publish("shed/level", "7")
        device.publish("shed/photo", "x" * 2**21)
        shed.until(lambda: shed.status.unusable == 3)
        device.publish("shed/flow", '{"v": 2}')
        shed.until_printed("SET_ASIDE_FULL")
        shed.kill()
        output = User().type("connect", "status", "--config", config)
        lines = User().follow(Step.LIST_READINGS, output).splitlines()
        assert [json.loads(each)["payload"][:8] for each in lines] == ['{"v": 1}', "7", "x" * 8]
        configure("v", '[[readings]]\ntopic = "shed/level"\ntwin = "shed-1"\nseries = "level"')
        assert "3 messages" in User().follow(Step.RETRY_READINGS, output)
        shed.start()
        shed.until(lambda: shed.status.recorded == 2)
        assert "0 readings and 1 message" in User().follow(Step.DISCARD_READINGS, output)
        shed.until(lambda: shed.status.recorded == 3)
    ledger.linearize()
    assert [values(ledger, "shed-1", each) for each in ("flow", "level")] == [[1, 2], [7]]


def test_what_is_in_doubt_is_set_aside_and_recorded_once_the_settings_say_what_it_is(
    devnet, broker, ledger, tmp_path
):
    profile = replace(devnet.layout.profile, zone="Europe/Berlin")

    def configure(code: str = "", unit: str = "K", outbox: str = "") -> Path:
        readings = {
            "code": code,
            "local": 'value_at = "v"\ntime_at = "t"',
            "unset": 'value_at = "v"\ntime_at = "t"',
        }
        rest = "".join(
            f'\n[[readings]]\ntopic = "yard/{name}"\ntwin = "yard-1"\nseries = "{name}"\n{keys}'
            for name, keys in readings.items()
        )
        rest += '\n[[readings]]\ntopic = "yard/heat"\ntwin = "yard-2"\nseries = "heat"'
        config = settings_file(tmp_path, devnet.layout, broker, f'{rest}\nunit = "{unit}"', GATEWAY)
        text = config.read_text().replace("line-1", "yard")
        config.write_text(text.replace("[outbox]", f"[outbox]\n{outbox}"))
        return config

    ledger.twins.create("yard-1")
    ledger.twins.create("yard-2", model=OVEN["@id"])
    with Connector(config := configure()) as yard, Device(broker) as device:
        yard.until_printed("Subscribed")
        device.publish("yard/code", "0071")
        device.publish("yard/heat", "9")
        device.publish("yard/local", '{"v": 1, "t": "2026-03-02T09:00"}')
        device.publish("yard/unset", '{"v": 1, "t": "1970-01-01T00:02Z"}')
        yard.until(lambda: (yard.status.rejected, yard.status.unusable) == (3, 1))
        assert yard.status.recorded == 0
        yard.kill()
        configure("text = true", "delta K", "allow_implausible = true")
        profile.save(tmp_path / "berlin.toml")
        text = re.sub(r"(?m)^\s*profile = .*", 'profile = "berlin.toml"', config.read_text())
        config.write_text(text)
        User().type("connect", "retry", "--config", config)
        yard.start()
        yard.until(lambda: yard.status.recorded == 4)
    ledger.linearize()
    assert (values(ledger, "yard-1", "code"), values(ledger, "yard-2", "heat")) == (["0071"], [9])
    times = [ledger.twins.samples("yard-1", each).times_us for each in ("local", "unset")]
    assert times == [[1_772_438_400_000_000], [120_000_000]]


def test_a_state_is_retained_and_has_no_private_value(connector, broker, ledger) -> None:
    ledger.twins.create("valve-1", set={"turns": 1})
    ledger.twins.update("valve-1", set={"code": "secret"}, readers=[f"identity:{GATEWAY}"])
    with Device(broker, "plant/valve-1/state") as device:
        ledger.twins.update("valve-1", increment={"turns": 2}, desired={"open": True}, public=True)
        while not json.loads(device.receive().payload)["desired"]:
            pass
    with Device(broker, "plant/valve-1/state") as later:
        state = json.loads(later.receive().payload)
    assert (state["reported"], state["desired"]) == ({"turns": 3}, {"open": True})
    assert "plant/valve-1/state" not in connector.output, "its own topic counts as unmapped"


def test_a_command_goes_out_and_its_answer_comes_back(connector, broker, ledger) -> None:
    ledger.twins.create("valve-2")
    with Device(broker, "plant/valve-2/command") as device:
        sent = ledger.twins.command("valve-2", "turn", 90, within_seconds=600, wait=False)
        request = json.loads(device.receive().payload)
        device.publish("plant/valve-2/answer", json.dumps(request | {"result": request["value"]}))
    outcome = ledger.twins.outcome("valve-2", sent.number)
    assert (outcome.result, outcome.answered_by) == (90, (GATEWAY,))


def test_a_connector_that_has_subscribed_is_ready(connector, metrics_address) -> None:
    with urllib.request.urlopen(f"http://{metrics_address}/readyz") as response:
        assert response.read() == b"ok\n"


def test_the_metrics_count_messages(connector, broker, metrics_address) -> None:
    def sample(name: str) -> float:
        with urllib.request.urlopen(f"http://{metrics_address}/metrics") as response:
            lines = response.read().decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith(f"{name} "))

    unmapped = 'twinledger_mqtt_messages_total{outcome="unmapped"}'
    before = sample(unmapped)
    with Device(broker) as device:
        device.publish("plant/counted", "1", "2")
    connector.until(lambda: sample(unmapped) == before + 2)
    assert sample("twinledger_mqtt_connected") == 1
    assert sample('twinledger_outbox_problems{code="TOPIC_UNMAPPED"}') >= 1


def test_a_check_finds_a_wrong_unit_and_leaves_the_connector_alone(
    connector, devnet, broker, ledger, tmp_path
) -> None:
    ledger.twins.create("oven-2", model="dtmi:utility:Oven;1")
    mapping = '[[readings]]\ntopic = "o"\ntwin = "oven-2"\nseries = "heat"\nunit = "{}"'
    for unit, exit_code, last in (("K", 0, "in degreeCelsius"), ("bar", 1, "UNIT_MISMATCH")):
        config = settings_file(tmp_path, devnet.layout, broker, mapping.format(unit))
        done = User().attempt("connect", "mqtt", "--config", config, "--check")
        assert (done.exit_code, last in done.output) == (exit_code, True), done.output
    done = User().attempt("connect", "mqtt", "--config", config, "--check", "--json")
    assert [json.loads(line)["ok"] for line in done.stdout.splitlines()] == [True, True, False]
    assert "BROKER_" not in connector.output


# Restarts. These come last, because they stop the node that the tests above share.


class Sensors:
    """Publishes in the background: numbers with their times, and bare values that mostly repeat.

    Holding `turn` stops it between two bursts. A device that loses its connection sends some
    messages again, and nobody could tell a bare value that was sent twice from two readings.
    """

    def __init__(self, broker: Mosquitto) -> None:
        self.turn = threading.Lock()
        self.count = 0
        self._broker = broker

    def publish(self, bursts: int) -> None:
        for _ in range(bursts):
            with self.turn, Device(self._broker) as device:
                numbers = range(self.count, self.count + 50)
                dated = [json.dumps({"v": each, "t": START_MS + each}) for each in numbers]
                device.publish("plant/restarted/dated", *dated)
                device.publish("plant/restarted/bare", *(str(each // 20) for each in numbers))
                self.count = numbers.stop


def restart_everything(devnet: Devnet, folder: Path, seconds: float, version: str) -> str:
    """Restarts each part at least once, and compares the ledger with what was published."""
    chance, restarts = random.Random(21), list[str]()
    with admin_of(devnet.layout) as ledger:
        ledger.twins.create("restarted")
    broker = Mosquitto(folder / "broker")
    config = settings_file(folder, devnet.layout, broker, f'version = "{version}"{MAPPINGS}')
    sensors, parts = Sensors(broker), ["broker", "nodes", "connector"]
    with broker, Connector(config) as connector, ThreadPoolExecutor(1) as background:
        connector.until_printed("Subscribed")
        end = time.monotonic() + seconds
        while len(restarts) < len(parts) or time.monotonic() < end:
            before = 2 * sensors.count
            publishing = background.submit(sensors.publish, 20 if seconds else 2)
            connector.until(lambda: connector.status.accepted > before)  # noqa: B023 - mid-work
            restarts.append(chance.choice(parts) if seconds else parts[len(restarts)])
            if restarts[-1] == "connector":
                connector.kill()
                connector.start()
            elif restarts[-1] == "broker":
                with sensors.turn:
                    broker.stop()
                    broker.start()
            else:
                nodes = devnet.layout.nodes
                for node in chance.sample(nodes, chance.randint(1, len(nodes))):
                    asyncio.run(devnet.kill(node.name))
                asyncio.run(devnet.up())
            publishing.result()
        sensors.publish(1)  # whatever the broker sends again comes before this
        connector.until(lambda: connector.status.recorded >= 2 * sensors.count)
        connector.until(lambda: connector.status.waiting == 0)
    with admin_of(devnet.layout) as ledger:
        ledger.linearize()
        assert values(ledger, "restarted", "dated") == [*range(sensors.count)]
        assert values(ledger, "restarted", "bare") == [each // 20 for each in range(sensors.count)]
    return f"{Counter(restarts)}, {2 * sensors.count} readings, {connector.status.repeats} repeats"


@pytest.mark.full
def test_states_and_commands_go_out_after_outages_of_the_broker_and_the_node(devnet, tmp_path):
    def until_state(device: Device, turns: int) -> None:
        while json.loads(device.receive().payload)["reported"] != {"turns": turns}:
            pass

    broker = Mosquitto(tmp_path / "broker")
    config = settings_file(tmp_path, devnet.layout, broker, PLANT, GATEWAY)
    with broker, Connector(config) as connector, admin_of(devnet.layout) as ledger:
        ledger.twins.create("valve-3", set={"turns": 1})
        with Device(broker, "plant/valve-3/command") as device:
            sent = ledger.twins.command("valve-3", "turn", 90, within_seconds=600, wait=False)
            assert json.loads(device.receive().payload)["number"] == sent.number
        broker.stop()
        (broker.folder / "mosquitto.db").unlink()
        ledger.twins.update("valve-3", set={"turns": 2})
        connector.send_signal(signal.SIGSTOP)  # until the device has subscribed again
        broker.start()
        with Device(broker, "plant/valve-3/command") as device:
            connector.send_signal(signal.SIGCONT)
            assert json.loads(device.receive().payload)["number"] == sent.number
        with Device(broker, "plant/valve-3/state") as device:
            until_state(device, 2)
            asyncio.run(devnet.kill(devnet.layout.nodes[0].name))
            asyncio.run(devnet.up())
            ledger.twins.update("valve-3", set={"turns": 3})
            until_state(device, 3)


def test_every_reading_is_recorded_once_through_a_restart_of_each_part(devnet, tmp_path) -> None:
    restart_everything(devnet, tmp_path, 0, "3.1.1")


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_every_reading_is_recorded_once_through_restarts_in_any_order(tmp_path) -> None:
    seconds = endurance(full=45, soak=600)
    find_program()
    with running_devnet(tmp_path / "D", 4) as devnet:
        print(restart_everything(devnet, tmp_path, seconds, "5"))
