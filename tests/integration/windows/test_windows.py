"""The client side works in a real Windows Python, against nodes on Linux."""

import json
import shutil
import signal
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from tests.integration.windows import programs
from tests.integration.windows.wine import ROOT, Windows, installed, windows_path
from tests.support.nodes.devnets import running_devnet
from tests.support.servers.mosquitto import Device, Mosquitto
from twinledger.system.credentials.profile import Profile

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]

CLI = ("-m", "twinledger.cli")
ACCESS = ("--profile", "profile.toml")
PROGRAMS = windows_path(Path(programs.__file__))


@pytest.fixture(scope="module")
def bare(tmp_path_factory):
    with installed(tmp_path_factory.mktemp("wine")) as windows:
        yield windows


@pytest.fixture(scope="module")
def layout(bare, tmp_path_factory):
    with running_devnet(tmp_path_factory.mktemp("linux") / "D", 3) as devnet:
        yield devnet.layout


@pytest.fixture
def windows(bare, layout, tmp_path) -> Windows:
    folder = tmp_path / "Zoë's 文件"
    folder.mkdir()
    shutil.copy(layout.key_file("utility/admin"), folder / "admin.key")
    replace(layout.profile, key=folder / "admin.key").save(folder / "profile.toml")
    return replace(bare, folder=folder)


def ask(windows: Windows, words: str, *more: str, **options) -> str:
    return windows.run(*CLI, *words.split(), *more, *ACCESS, **options)


def samples(windows: Windows, twin: str, series: str = "n") -> list[float]:
    _, *rows = ask(windows, "twin samples", twin, series).splitlines()
    return [float(row.split(",")[1]) for row in rows]


def table(numbers: range) -> str:
    rows = (f"{(programs.START + timedelta(minutes=n)).isoformat()},{n}\r\n" for n in numbers)
    return "time,n\r\n" + "".join(rows)


def line_of(process) -> bytes:
    line = process.stdout.readline()
    assert line, process.stderr.read().decode(errors="replace")
    return line


def test_locks_files_and_streams_behave_as_on_linux(bare) -> None:
    for file in (
        ROOT / "tests/unit/system/files/test_platform.py",
        Path(__file__).with_name("inside.py"),
    ):
        shutil.copy(file, bare.folder)
    bare.run("-m", "pytest", "--tb=short", "test_platform.py", "inside.py")


def test_a_value_is_written_as_typed_and_its_proof_verifies_by_the_printed_command(windows) -> None:
    text = "73 °C ≥ 水 %TEMP% $TEMP *"
    ask(windows, "twin create urn:pump:7", f"note={text}")
    output = ask(windows, "twin get urn:pump:7")
    assert text in output
    assert "\r" not in output
    assert (windows.folder / "profile.toml.head").exists()
    advice = ask(windows, r"twin prove urn:pump:7 --property note --out C:\pump.proof")
    verify = advice.rpartition("Check it with: twinledger")[2].split()
    assert "urn:pump:7" in windows.run(*CLI, *verify)
    proof = bytearray((windows.prefix / "drive_c/pump.proof").read_bytes())
    from_input = (
        "verify",
        "-",
        "--chain-id",
        Profile.load(windows.folder / ACCESS[1]).chain_id.hex(),
    )
    windows.run(*CLI, *from_input, given=proof)
    windows.run(*CLI, *from_input, given=proof.replace(b"73 ", b"37 "), status=1)


def test_both_clients_of_the_sdk_write_and_read(windows) -> None:
    assert windows.run(PROGRAMS, "both_clients").split() == ["2", "2"]


def test_ctrl_c_ends_the_wait_of_the_blocking_client(windows) -> None:
    with windows.started(PROGRAMS, "wait_for_ever") as process:
        line_of(process)
        process.send_signal(signal.SIGINT)
        assert process.communicate() == (b"interrupted\r\n", b"")


def test_a_line_from_a_pipe_is_answered_while_the_pipe_stays_open(windows) -> None:
    source = f"""if True:
        import subprocess, sys
        command = [sys.executable, *{CLI}, "tx", "submit", "-", "--json", *{ACCESS}]
        with subprocess.Popen(command, stdin=-1, stdout=-1, bufsize=0) as process:
            process.stdin.write(sys.stdin.buffer.read())
            print(process.stdout.readline().decode())
            process.communicate()
        sys.exit(process.returncode)
    """
    line = '{"operation": "create", "twin": "piped"}\r\n'.encode("utf-16")
    assert json.loads(windows.run("-c", source, given=line))
    ask(windows, "twin get piped")


def test_a_new_key_is_private_and_is_refused_once_others_can_read_it(windows) -> None:
    ask(windows, "identity add utility/gateway --role auditor --out gateway.key")
    profile = windows.folder / "profile.toml"
    replace(Profile.load(profile), key=windows.folder / "gateway.key").save(profile)
    ask(windows, "twin list")
    (windows.folder / "gateway.key").chmod(0o644)  # Wine shows that as an access list
    error = json.loads(ask(windows, "twin list --json", status=1))
    assert error["code"] == "KEY_EXPOSED"
    assert "open to Everyone" in error["message"]


def test_a_file_with_the_name_of_a_device_is_fetched_byte_for_byte(windows) -> None:
    content = bytes(range(256)) + b"\r\n"
    (windows.folder / "manual").write_bytes(content)
    ask(windows, "twin create documented")
    ask(windows, "twin attach documented manual --name aux.pdf")
    ask(windows, "twin fetch documented aux.pdf")
    assert (windows.folder / "_aux.pdf").read_bytes() == content


def test_an_import_takes_a_pattern_a_pipe_and_a_time_zone(windows) -> None:
    (windows.folder / "a.csv").write_bytes(table(range(2)).encode("utf-16"))
    (windows.folder / "b.csv").write_bytes(table(range(2, 4)).encode())
    ask(windows, "import *.csv --twin logger --create-missing --yes")
    local = b"time,n\r\n2020-07-01 12:00,4\r\n"
    ask(windows, "import - --twin logger --zone Europe/Berlin --yes", given=local)
    assert samples(windows, "logger") == [*range(5)]
    assert "2020-07-01T10:00:00Z" in ask(windows, "twin samples logger n")


def test_an_import_that_was_killed_is_completed_without_doubles(windows) -> None:
    numbers = range(9_000)
    (windows.folder / "long.csv").write_bytes(table(numbers).encode())
    windows.run(PROGRAMS, "import_until_killed", "long.csv", "resumed", status=signal.SIGTERM)
    in_flight = "drive_c/users/*/AppData/Local/twinledger/imports/*/*-*"
    assert [*windows.prefix.glob(in_flight)]
    ask(windows, "import long.csv --twin resumed --yes")
    assert not [*windows.prefix.glob(in_flight)]
    assert sorted(samples(windows, "resumed")) == [*numbers]


@pytest.mark.parametrize("target", ["all.zip", "all.xlsx", "tables --format csv"])
def test_an_export_replaces_an_earlier_one_and_can_be_imported(windows, target) -> None:
    ask(windows, "import - --twin exported --yes", given=table(range(3)).encode())
    for _ in range(2):
        ask(windows, f"export {target} --prefix exported --samples --force")
    assert "there already 3" in ask(windows, "import --dry-run", target.split()[0])
    assert not [*windows.folder.glob(".export-*")]


def test_an_outbox_that_is_killed_again_and_again_loses_and_doubles_nothing(windows) -> None:
    ask(windows, "twin create meter")
    stored = 0
    for is_last in (False, False, True):
        with windows.started(PROGRAMS, "put_for_ever") as process:
            while int((line := line_of(process)).split()[1]) < stored + 20:
                pass
            if is_last:
                with windows.started(PROGRAMS, "flush") as second:
                    assert b"OUTBOX_IN_USE" in second.communicate()[1]
            process.kill()
            *_, last, _ = (line + process.stdout.read()).split(b"\n")
            stored = int(last.split()[0]) + 1
    count = int(windows.run(PROGRAMS, "flush"))
    assert count in (stored, stored + 1)
    assert samples(windows, "meter") == [*range(count)]


def test_the_connector_records_and_publishes_until_ctrl_c(windows, tmp_path) -> None:
    ask(windows, "twin create press")
    command = *CLI, "connect", "mqtt", "--config", "plant.toml"
    with Mosquitto(tmp_path / "broker") as broker, Device(broker, "ledger/#") as device:
        settings = f"""
            ledger = {{profile = '.\\profile.toml'}}
            broker = {{address = "{broker.address}", client_id = "windows", tls = false}}
            readings = [
                {{topic = "plant/n", twin = "press", series = "n"}},
                {{topic = "plant/limit", twin = "press", property = "limit"}},
            ]
            publish = [{{prefix = "press", state = "ledger/{{twin}}"}}]
        """
        (windows.folder / "plant.toml").write_text(settings, "utf-16", newline="\r\n")
        windows.run(*command, "--check")
        with windows.started(*command) as process:
            assert b"Subscribed" in line_of(process)
            device.publish("plant/n", "1.5", "2.5")
            device.publish("plant/limit", "73.25")
            while b"73.25" not in device.receive().payload:
                pass
            assert "recorded" in windows.run(*CLI, "connect", "status", "--config", "plant.toml")
            process.send_signal(signal.SIGINT)
            assert process.communicate() == (b"", b"")
            assert process.returncode == 0
    assert samples(windows, "press") == [1.5, 2.5]


@pytest.mark.parametrize(
    "words", ["devnet up", "demo water", "node run", "mirror run", "node status --config node.toml"]
)
def test_a_server_command_names_the_image_in_one_line(bare, words) -> None:
    (line,) = bare.run(*CLI, *words.split(), status=1).splitlines()
    assert "PLATFORM_UNSUPPORTED" in line
    assert "container image twinledger" in line
