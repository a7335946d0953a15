"""The connector with a real broker: transactions, deletions, compaction, TLS and logins."""

import subprocess
import sys
import urllib.request
from contextlib import ExitStack

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from tests.support.cli.commands import invoke
from tests.support.connectors.kafka import GATEWAY, PRIVATE
from twinledger.client import Effect, Permission
from twinledger.devnet.creation import free_ports
from twinledger.plugins.kafka import letters
from twinledger.plugins.kafka.positions import Outdated, Positions, decoded

pytestmark = pytest.mark.full


@pytest.fixture
def admin(kafka):
    return AdminClient({"bootstrap.servers": kafka.address, "log_level": 0})


def done(futures):
    return [each.result(60) for each in futures.values()]


def gaps(plant):
    return plant.command("status")["partitions"][0]["gaps"]


def stored(kafka, topic):
    """Returns the bytes of a topic's first partition. Compaction may be renaming its files."""
    while True:
        try:
            return b"".join(it.read_bytes() for it in kafka.folder.glob(f"data/{topic}-0/*.log"))
        except FileNotFoundError:
            continue


def test_only_committed_messages_count_and_deleted_markers_are_no_gap(plant, kafka, admin):
    plant.producer = Producer({"bootstrap.servers": kafka.address, "transactional.id": plant.topic})
    plant.producer.init_transactions(60)
    with plant.running():
        for value in range(4):
            plant.producer.begin_transaction()
            plant.pulses(value)
            (plant.producer.abort_transaction if value % 2 else plant.producer.commit_transaction)()
        plant.until(lambda: plant.offsets().get(f"{plant.topic}:0") == 8)
    done(admin.delete_records([TopicPartition(plant.topic, 0, 8)]))
    assert (plant.values(), gaps(plant)) == ([0, 2], 0)


def test_messages_that_were_deleted_unread_are_a_lasting_gap(plant, admin, monkeypatch):
    plant.pulses(0)
    plant.drain()
    plant.pulses(1, 2, 3)
    done(admin.delete_records([TopicPartition(plant.topic, 0, 3)]))
    monkeypatch.setenv(
        "TWINLEDGER_KAFKA_METRICS__LISTEN", address := f"127.0.0.1:{free_ports(1)[0]}"
    )
    with plant.running():
        plant.until_settled()
        with urllib.request.urlopen(f"http://{address}/metrics") as answer:
            assert b"twinledger_kafka_gaps 1.0" in answer.read()
    plant.until_reported("offsets 1 to 2")
    assert (plant.values(), gaps(plant)) == ([0, 3], 1)


def test_compaction_is_no_gap(plant, kafka, admin):
    plant.topic += "-compacted"
    options = {"cleanup.policy": "compact", "max.compaction.lag.ms": "100"}
    done(admin.create_topics([NewTopic(plant.topic, 1, config=options)]))
    plant.configure(pulse="")
    plant.pulses(0)
    plant.drain()
    plant.pulses(111111, 2)
    plant.now_ms += 1000  # so that the tombstone closes the segment
    plant.send(None, key="another")
    plant.until(lambda: b"111111" not in stored(kafka, plant.topic))
    plant.drain()
    assert (plant.values(), gaps(plant)) == ([0, 2], 0)


def test_a_topic_that_comes_late_grows_and_is_made_again_is_followed(plant, kafka, admin):
    plant.topic += "-late"
    plant.configure('start = "latest"', pulse="")
    assert "Kafka has no topic" in invoke("connect", "kafka", plant.file, "--check").output
    with plant.running() as connector:
        plant.until_reported("Kafka has no topic")
        kafka.make_topic(plant.topic)
        plant.until(lambda: connector.share)
        done(admin.create_partitions([NewPartitions(plant.topic, 2)]))
        plant.until(lambda: len(plant.command("status")["partitions"]) == 2)
        plant.pulses(0, partition=1)
        plant.pulses(1)
        plant.until_settled()
        done(admin.delete_topics([plant.topic]))
        plant.until(lambda: plant.topic not in admin.list_topics(timeout=60).topics)
        kafka.make_topic(plant.topic)
        plant.producer = Producer({"bootstrap.servers": kafka.address})
        plant.pulses(2, 3, 4)
        plant.until_settled()
    assert (plant.values(), gaps(plant)) == ([0, 1, 2, 3, 4], 1)


def test_another_group_goes_on_and_other_positions_are_refused(plant):
    plant.pulses(0)
    plant.drain()
    plant.pulses(1)
    plant.configure('group = "renamed"', pulse="")
    with plant.running() as connector:
        plant.until(lambda: connector.messages["recorded"])
    plant.positions += "-new"
    plant.client.twins.create(plant.positions)
    plant.configure('group = "renamed"', pulse="")
    with plant.running():
        plant.until_reported("has recorded it before")
    assert plant.values() == [0, 1]


@pytest.mark.parametrize("was_moved", [False, True])
def test_a_truncated_log_stops_its_partition_until_an_operator_moves_it(plant, kafka, was_moved):
    plant.pulses(0)
    (file,) = kafka.folder.glob(f"data/{plant.topic}-0/*.log")
    backup = file.read_bytes()
    plant.pulses(1, 2)
    plant.drain()
    if was_moved:
        plant.command("kafka", "--move", f"{plant.topic}:0=3")
    kafka.kill()
    file.write_bytes(backup)
    kafka.start()
    with plant.running():
        plant.until_reported("it ends at offset 1")
    plant.pulses(3, 4, 5)
    with plant.running():
        plant.until_reported("has another message")
        plant.command("kafka", "--move", f"{plant.topic}:0=1")
        plant.until_settled()
    assert plant.values() == [*range(6)]


def test_a_truncation_is_noticed_although_the_last_offset_has_no_message_now(plant, kafka):
    plant.pulses(0)
    (file,) = kafka.folder.glob(f"data/{plant.topic}-0/*.log")
    backup = file.read_bytes()
    plant.pulses(1, 2)
    plant.drain()
    kafka.kill()
    file.write_bytes(backup)
    kafka.start()
    plant.producer = Producer({"bootstrap.servers": kafka.address, "transactional.id": plant.topic})
    plant.producer.init_transactions(60)
    for value in (3, 4):
        plant.producer.begin_transaction()
        plant.pulses(value)
        plant.producer.commit_transaction()
    with plant.running():
        plant.until_reported("offset 1 has another message")


def test_an_erasure_reaches_the_copies_of_rejected_messages(plant, kafka, monkeypatch):
    monkeypatch.setattr(letters, "_COMPACTION_MS", 100)
    topic = f"{plant.positions}.rejected"
    plant.configure(pulse=PRIVATE + "\nnumeric = true")
    plant.pulses(1, "confidential")
    plant.pulses("stranger", key="unknown")
    plant.pulses("nameless", key="\0")
    with plant.running():
        plant.until_settled()
        assert b"confidential" in stored(kafka, topic)
        plant.client.content.erase(plant.twin, "pulse")
        plant.pulses(2)
        plant.until(
            lambda: b"confidential" not in (it := stored(kafka, topic)) and b"stranger" in it
        )
        plant.until_settled()
    assert b"nameless" not in stored(kafka, topic)
    assert plant.command("status")["rejected"] == 2


def test_a_rejected_message_outlasts_its_original_and_a_lost_right_to_the_positions_only_delays(
    plant, admin
):
    access, device = plant.client.access, f"identity:{GATEWAY}"
    access.revoke(plant.twin, device, [Permission.WRITE])
    plant.pulses(0)
    with plant.running():
        plant.until_settled()
        done(admin.delete_records([TopicPartition(plant.topic, 0, 1)]))
        access.drop(plant.twin, device, effect=Effect.REVOKE)
        access.revoke(plant.positions, device, [Permission.WRITE])
        plant.pulses(1)
        plant.until_reported("POSITION_UNUSABLE")
        access.drop(plant.positions, device, effect=Effect.REVOKE)
        plant.until_settled()
        assert plant.command("retry")["recorded"] == 1
    assert plant.values() == [0, 1]


def test_units_are_converted_and_a_rule_or_a_model_costs_only_the_bad_reading(plant):
    heat = {
        "@type": ["Telemetry", "Temperature"],
        "name": "heat",
        "schema": "double",
        "unit": "degreeCelsius",
    }
    model = {"@context": "dtmi:dtdl:context;2", "@id": "dtmi:clinic:Oven;1", "@type": "Interface"}
    plant.client.models.add(model | {"contents": [heat]})
    plant.client.twins.create("oven", model=model["@id"])
    plant.client.rules.add('rule cool for twin "oven" require telemetry.heat < 150', accept=True)
    plant.configure(heat='unit = "degreeFahrenheit"')
    plant.send(*({"heat": each} for each in (32, 900, "hot", 212)), key="oven")
    plant.drain()
    assert plant.values("heat", "oven") == pytest.approx([0, 100])
    assert plant.command("status")["rejected"] == 2


def login(plant, kafka, mechanism, password):
    plant.file.with_name("password").write_text(password + "\n")
    return f"""brokers = "{kafka.sasl_address}"
        ca_file = "{kafka.ca_file}"
        username = "{kafka.login[0]}"
        password_file = "password"
        mechanism = "{mechanism}" """


def test_it_records_with_a_client_certificate_and_with_each_login(plant, kafka):
    mutual = f"""brokers = "{kafka.mutual_tls_address}"
        ca_file = "{kafka.ca_file}"
        certificate = "{kafka.client_certificate}"
        key = "{kafka.client_key}" """
    logins = [login(plant, kafka, each, kafka.login[1]) for each in ("PLAIN", *kafka.SCRAM)]
    for value, cluster in enumerate([mutual, *logins]):
        plant.configure(cluster, pulse="")
        plant.pulses(value)
        plant.drain()
    assert plant.values() == [0, 1, 2, 3]


def test_a_wrong_password_or_certificate_ends_the_start_and_no_secret_is_printed(plant, kafka):
    for cluster, cause in (
        (login(plant, kafka, "PLAIN", "hunter2"), "Invalid username or password"),
        (f'brokers = "{kafka.ssl_address}"', "certificate verify failed"),
        (f'brokers = "{kafka.mutual_tls_address}"\nca_file = "{kafka.ca_file}"', "certificate"),
    ):
        plant.configure(cluster, pulse="")
        command = [sys.executable, "-m", "twinledger.cli", "connect", "kafka", plant.file]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert ended.returncode == 1
        assert "KAFKA_REFUSED" in ended.stderr
        assert cause in ended.stderr
        assert "hunter2" not in ended.stdout + ended.stderr


def test_other_mappings_wait_until_the_connector_with_the_old_ones_has_ended(plant, caplog):
    with ExitStack() as old:
        old.enter_context(plant.running())
        for partition in (0, 1):
            plant.pulses(0, partition=partition)
        plant.until_settled()
        plant.configure(heat="")
        with plant.running():
            plant.until_reported("has other mappings")
            old.close()
            for partition in (0, 1):
                plant.send({"heat": partition}, partition=partition)
            plant.until_settled()
    assert plant.values("heat") == [0, 1]
    assert "other mappings until now" in caplog.text


def test_no_copy_outlasts_a_retry_that_records_it_under_another_name(plant, kafka, monkeypatch):
    monkeypatch.setattr(letters, "_COMPACTION_MS", 100)
    topic = f"{plant.positions}.rejected"
    plant.configure(pulse=PRIVATE)
    plant.pulses("confidential", key=plant.twin.removeprefix("bed-"))
    plant.pulses("stranger", key="unknown")
    with plant.running():
        plant.until_settled()
        assert b"confidential" in stored(kafka, topic)
        plant.file.write_text(plant.file.read_text().replace("{key}", "bed-{key}"))
        assert plant.command("retry")["recorded"] == 1
        plant.until(
            lambda: b"confidential" not in (it := stored(kafka, topic)) and b"stranger" in it
        )
    status = plant.command("status")
    assert (status["rejected"], status["problems"]) == (1, [])


def test_a_new_partition_that_has_lost_messages_before_it_is_seen_has_a_gap(plant, kafka, admin):
    plant.pulses(0)
    plant.drain()
    done(admin.create_partitions([NewPartitions(plant.topic, 3)]))
    plant.until(lambda: 2 in plant.producer.list_topics(plant.topic).topics[plant.topic].partitions)
    plant.pulses(1, 2, partition=2)
    done(admin.delete_records([TopicPartition(plant.topic, 2, 1)]))
    plant.drain()
    plant.until_reported("offsets 0 to 0")
    assert plant.values() == [0, 2]


def test_an_interrupted_first_start_at_the_latest_reads_no_older_message(plant, monkeypatch):
    commit = Positions.commit

    async def interrupted(*arguments):
        await commit(*arguments)
        raise Outdated("interrupted")

    monkeypatch.setattr(Positions, "moves_max", 1)
    monkeypatch.setattr(Positions, "commit", interrupted)
    plant.configure('start = "latest"', pulse="")
    for partition in (0, 1):
        plant.pulses(0, partition=partition)
    plant.drain()
    assert not plant.client.twins.get(plant.twin).series


def test_a_start_at_the_latest_skips_nothing_of_a_topic_that_comes_later(plant, kafka):
    plant.topic += "-later"
    plant.configure('start = "latest"', pulse="")
    with plant.running():
        plant.until_reported("has no topic")
        kafka.make_topic(plant.topic)
        plant.pulses(1)
        plant.until_settled()
    assert plant.values() == [1]


@pytest.mark.parametrize("option", ["max.message.bytes", "retention.ms"])
def test_a_topic_that_would_lose_rejected_messages_is_refused(plant, admin, option):
    topic = f"{plant.positions}.rejected"
    done(admin.create_topics([NewTopic(topic, 1, config={option: "100000"})]))
    plant.until(lambda: topic in admin.list_topics().topics)
    assert option in invoke("connect", "kafka", plant.file, "--check").output


def test_another_group_with_other_mappings_takes_no_message_away(plant, admin):
    with plant.running() as first:
        plant.until(lambda: first.share)
    done(admin.create_partitions([NewPartitions(plant.topic, 3)]))
    plant.until(lambda: 2 in plant.producer.list_topics(plant.topic).topics[plant.topic].partitions)
    plant.send({"pulse": 1, "heat": 2}, partition=2)
    plant.configure('group = "second"', pulse=PRIVATE)
    assert len(plant.command("status")["problems"]) == 3
    plant.configure('group = "second"', heat="")
    with plant.running():
        plant.until_reported("records it with other mappings")
    plant.configure(pulse="", heat="")
    plant.drain()
    assert (plant.values(), plant.values("heat")) == ([1], [2])


def test_a_topic_with_rejected_messages_is_not_left_behind(plant, admin, monkeypatch):
    plant.pulses(0, key="unknown")
    plant.drain()
    plant.pulses(1)
    monkeypatch.setenv("TWINLEDGER_KAFKA_REJECTED__TOPIC", f"{plant.positions}.other")
    assert "delete it first" in " ".join(
        invoke("connect", "kafka", plant.file, "--check").output.split()
    )
    done(admin.delete_topics([former := f"{plant.positions}.rejected"]))
    plant.until(lambda: former not in admin.list_topics(timeout=60).topics)
    plant.drain()
    assert "letters_topic" not in str(plant.client.twins.get(plant.positions).reported)
    assert plant.values() == [1]


def test_the_other_readings_of_an_erased_copy_are_retried_once(plant, kafka, monkeypatch):
    monkeypatch.setattr(letters, "_COMPACTION_MS", 100)
    topic = f"{plant.positions}.rejected"
    plant.configure(pulse=PRIVATE, steps="", mood="numeric = true")
    plant.send({"pulse": "confidential", "steps": 7, "mood": "calm"})
    plant.pulses("stranger", key="unknown")
    plant.drain()
    plant.client.content.erase(plant.twin, "pulse")
    with plant.running():
        plant.until(
            lambda: b"confidential" not in (it := stored(kafka, topic)) and b"stranger" in it
        )
    assert plant.command("retry")["rejected"] == 2
    assert b"confidential" not in stored(kafka, topic)
    plant.configure(pulse=PRIVATE, steps="", mood="")
    declared = '[recording]\npublic = ["steps", "mood"]'  # the twin has had private data
    plant.file.write_text(plant.file.read_text().replace("[recording]", declared))
    assert [plant.command("retry")["recorded"] for _ in range(2)] == [1, 0]
    assert (plant.values("steps"), plant.values("mood")) == ([7], ["calm"])


def test_a_copy_for_a_missing_twin_expires_as_its_mapping_says(plant):
    plant.configure(pulse=PRIVATE)
    plant.pulses("for ever", key="unknown", days_ago=5)
    plant.drain()
    plant.configure(pulse=PRIVATE + '\nkeep="2d"\nnumeric=true\ntime_at="t"\ntime_unit="ms"')
    for days in (5, 0):
        plant.send({"pulse": "high", "t": plant.now_ms - days * 86_400_000}, key="unknown")
    plant.drain()
    with plant.running():
        plant.until_reported("were destroyed")
    assert plant.command("status")["rejected"] == 2


@pytest.mark.parametrize(("readers", "copy_all"), [("", "false"), (PRIVATE, "true")])
def test_a_message_without_a_twin_outlasts_its_original(
    plant, admin, monkeypatch, readers, copy_all
):
    monkeypatch.setenv("TWINLEDGER_KAFKA_REJECTED__COPY_ALL", copy_all)
    plant.configure(pulse=readers)
    plant.file.write_text(plant.file.read_text().replace("{key}", "{field.id}"))
    plant.pulses(1)
    plant.drain()
    done(admin.delete_records([TopicPartition(plant.topic, 0, 1)]))
    plant.configure(pulse=readers)
    plant.command("retry")
    assert plant.values() == [1]


def test_equal_timestamps_cannot_be_recognised_in_the_positions(plant, kafka):
    for _ in range(2):
        plant.topic += "-next"
        kafka.make_topic(plant.topic)
        plant.configure(pulse="")
        plant.now_ms -= 1
        plant.pulses(0)
        plant.drain()
    values = plant.client.twins.get(plant.positions).reported.values()
    assert len({decoded(it)[1].anchor for it in values if "anchor" in it}) == 2


def test_no_nameless_copy_stays_once_a_series_turns_out_to_be_private(plant, kafka, monkeypatch):
    monkeypatch.setattr(letters, "_COMPACTION_MS", 100)
    topic = f"{plant.positions}.rejected"
    plant.pulses("nameless", key="\0")
    plant.drain()
    assert b"nameless" in stored(kafka, topic)
    for readers in (PRIVATE, ""):
        plant.configure(pulse=readers)
        plant.pulses(1)
        plant.drain()
    plant.pulses("nameless", key="\0")
    with plant.running():
        plant.until_settled()
        plant.until(lambda: b"nameless" not in stored(kafka, topic))
    assert plant.command("status")["rejected"] == 2


def test_a_failed_retry_beside_a_private_topic_keeps_a_public_copy(plant, kafka, admin):
    plant.configure(pulse=PRIVATE)
    plant.pulses(1, key="unknown")
    plant.topic += "-public"
    kafka.make_topic(plant.topic)
    text = plant.file.read_text() + f'[[readings]]\ntopic = "{plant.topic}"\nseries = "heat"\n'
    plant.file.write_text(text + 'twin = "{header.id}"')
    plant.send("42")
    plant.drain()
    done(admin.delete_records([TopicPartition(plant.topic, 0, 1)]))
    assert plant.command("retry")["rejected"] == 2
    plant.file.write_text(text + 'twin = "{key}"')
    plant.command("retry")
    assert plant.values("heat") == [42]


def test_an_erasure_reaches_the_copies_after_their_source_is_deleted(plant, admin):
    plant.configure(pulse=PRIVATE + "\nnumeric = true")
    plant.pulses(1, "confidential")
    plant.drain()
    done(admin.delete_topics([plant.topic]))
    plant.until(lambda: plant.topic not in admin.list_topics(timeout=60).topics)
    plant.client.content.erase(plant.twin, "pulse")
    with plant.running():
        plant.until_reported("were destroyed")
    assert plant.command("status")["rejected"] == 0


def test_a_retry_records_an_erased_value_under_no_other_name(plant):
    plant.configure(pulse=PRIVATE, mood="numeric = true")
    plant.send({"pulse": 777, "mood": "calm"})
    plant.drain()
    plant.client.content.erase(plant.twin, "pulse")
    with plant.running():
        plant.until_reported("were destroyed")
    plant.client.twins.create(other := f"x-{plant.twin}")
    plant.configure(pulse=PRIVATE, mood="")
    plant.file.write_text(plant.file.read_text().replace("{key}", "x-{key}"))
    plant.command("retry")
    assert {*plant.client.twins.get(other).latest} == {"mood"}


@pytest.mark.parametrize("gives_up", [False, True])
def test_recording_waits_while_rejected_messages_fill_their_topic(plant, admin, gives_up):
    topic, twin = f"{plant.positions}.rejected", f"late-{plant.twin}"
    options = {"retention.ms": "-1", "retention.bytes": "100000"}
    done(admin.create_topics([NewTopic(topic, 1, config=options)]))
    plant.until(lambda: topic in admin.list_topics().topics)
    with plant.running():
        for value in range(3):
            plant.until_settled()
            plant.send({"pulse": value, "padding": "x" * 20_000}, key=twin)
        plant.until_reported("has no room")
    assert plant.offsets()[f"{plant.topic}:0"] == 2
    assert plant.command("retry")["rejected"] == 2
    if gives_up:
        assert plant.command("discard", "--all")["messages"] == 2
        plant.drain()
    plant.client.twins.create(twin)
    plant.command("retry")
    plant.drain()
    assert plant.values(twin=twin) == ([2] if gives_up else [0, 1, 2])
