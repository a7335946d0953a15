"""A node's state in Prometheus's text format."""

import re

from tests.unit.cli.conftest import Run
from tests.unit.client.fake_node import FakeNode
from twinledger.cli.nodes.status import metrics_text
from twinledger.client import NodeStatus
from twinledger.v1 import operator_service_pb2 as pb

LINE = re.compile(r'twinledger_[a-z_]+\{node="[^"]+"\} -?\d+')


def status() -> NodeStatus:
    certificates = [
        pb.CertificateValidity(node_id="utility-1", valid_until_us=1, days_left=-3),
        pb.CertificateValidity(node_id="maker-1", valid_until_us=2, days_left=30),
    ]
    return NodeStatus.from_message(
        pb.GetStatusResponse(
            node_id="utility-1",
            role=pb.NODE_ROLE_LEADER,
            height=9,
            warnings=["mind it"],
            certificates=certificates,
            clock_ahead_us=-61_000_000,
            peers=[
                pb.PeerStatus(node_id="maker-1", clock_ahead_us=5, round_trip_us=150_000),
                pb.PeerStatus(node_id="away-1"),
            ],
        )
    )


def test_the_days_left_of_every_certificate_are_a_gauge():
    lines = metrics_text(status()).splitlines()
    assert 'twinledger_certificate_days_left{node="utility-1"} -3' in lines
    assert 'twinledger_certificate_days_left{node="maker-1"} 30' in lines
    assert 'twinledger_height{node="utility-1"} 9' in lines
    assert 'twinledger_leads{node="utility-1"} 1' in lines
    assert 'twinledger_warnings{node="utility-1"} 1' in lines


def test_clocks_and_round_trips_of_connected_nodes_are_gauges():
    lines = [line for line in metrics_text(status()).splitlines() if "_us{" in line]
    assert lines == [
        'twinledger_clock_ahead_us{node="utility-1"} -61000000',
        'twinledger_clock_ahead_us{node="maker-1"} 5',
        'twinledger_round_trip_us{node="maker-1"} 150000',
    ]


def test_every_line_is_a_value_with_its_help_and_type_before_it():
    described = set[str]()
    for line in metrics_text(status()).splitlines():
        if line.startswith("# "):
            described.add(line.split()[2])
        else:
            assert LINE.fullmatch(line), line
            assert line.partition("{")[0] in described


def test_an_unknown_metric_has_no_value():
    assert "twinledger_certified_height{" not in metrics_text(status())


def test_status_prints_them(talk: Run, node: FakeNode) -> None:
    done = talk("node", "status", "--node", node.address, "--metrics")
    assert done.exit_code == 0
    assert f'twinledger_leads{{node="{node.name}"}} 1' in done.stdout
