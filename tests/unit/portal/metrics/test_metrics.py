"""The metrics say what is true now, and the dashboard, the alerts and the page name only those."""

import asyncio
import json
import re
import shutil
import subprocess
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from fastapi import FastAPI
from prometheus_client.parser import text_string_to_metric_families

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.mirror.following.progress import (
    EpisodesReport,
    OutputReport,
    PastReport,
    Phase,
    Progress,
    TablesReport,
    TriggerReport,
    WebhookReport,
)
from twinledger.mirror.lake.report import LakeReport
from twinledger.mirror.proofs.comparing import require_equal
from twinledger.portal.metrics import serving
from twinledger.portal.web.errors import answer_errors
from twinledger.system.node_status import Growth, NodeRole, NodeStatus, PeerStatus

OPERATIONS = Path(__file__).resolve().parents[4] / "docs" / "operations"
ALERTS = OPERATIONS / "monitoring" / "alerts.yml"
DASHBOARD = OPERATIONS / "monitoring" / "dashboard.json"
NAME = re.compile(r"twinledger_(?:mirror|node)_\w+")
OWN = "utility/mirror"

GROWTH = Growth(900, 70, 600, 2.0, {"utility/gateway": 0.75})
NODE = NodeStatus(
    *("utility-1", "utility", bytes(32), NodeRole.LEADER, 3, "utility-1", 52, 51, 50, bytes(32)),
    *(1_700_000_000_000_000, 7, 700, 20_000),
    peers=(
        PeerStatus("sensors-1", "", True, 50, 0, 2_000, True),
        PeerStatus("maker-1", "", False, 0),
    ),
    disk_free_bytes=1 << 34,
    uptime_us=90_000_000,
    version="0.1.0",
    warnings=("one",),
    shut_out=("liar",),
    certified_height=49,
    certified_at_s=1_700_000_000,
    certificate_days_left={"utility-1": 2},
    ready=True,
    growth=GROWTH,
    backed_up_at_us=0,
    content_backed_up_at_us=0,
    proposal_expires_at_us=1_700_000_000_000_000,
)
FULL = LedgerError(Code.DISK_FULL)
EVERYTHING = Progress(
    Phase.WAITING,
    40,
    40,
    49,
    FULL,
    NODE,
    errors=2,
    past=PastReport(30, 12, True),
    growth=GROWTH,
    lake=LakeReport(37),
    tables=TablesReport(36),
    episodes=EpisodesReport(35, 2),
)
TRIGGERS = TriggerReport(900, 8, 7, 6.5, 500, 4, 3, "Cannot trigger rules")
OUTPUTS = OutputReport((WebhookReport("erp", 31, 9, 70, 2, "answered 503", 4),), None, 5, "full")


@dataclass
class Served:
    """The metrics of a mirror whose progress and whose identities a test sets."""

    progress: Progress = EVERYTHING
    roles: dict[str, Role | LedgerError] = field(default_factory=dict)
    identity: str = OWN
    triggers: TriggerReport | None = TRIGGERS

    def __post_init__(self) -> None:
        self.follower, self._app = self, FastAPI()
        answer_errors(self._app)
        serving.mount(self._app, cast("Any", self), lambda: self.triggers, lambda: OUTPUTS)

    async def ask(self, identity: str, question: Any) -> Any:
        if isinstance(role := self.roles[identity], LedgerError):
            raise role
        return question(SimpleNamespace(reader=SimpleNamespace(role=role)))

    def get(self, path: str = "/metrics", caller: str = OWN) -> tuple[int, str]:
        sent: list[Any] = []
        scope = {"type": "http", "method": "GET", "path": path, "headers": [], "query_string": b""}

        async def send(message: Any) -> None:
            sent.append(message)

        asyncio.run(self._app({**scope, "caller": caller}, asyncio.Queue[Any]().get, send))
        return sent[0]["status"], sent[1]["body"].decode()

    def values(self) -> dict[str, float]:
        """Returns each sample under its name, followed by the values of its labels."""
        return {
            " ".join([sample.name, *sample.labels.values()]): sample.value
            for family in text_string_to_metric_families(self.get()[1])
            for sample in family.samples
        }


@pytest.fixture
def served(monkeypatch: pytest.MonkeyPatch) -> Served:
    monkeypatch.setattr(serving, "identity_of", lambda request: request.scope["caller"])
    return Served()


def promtool(*arguments: object, text: str | None = None) -> None:
    program = shutil.which("promtool")
    if program is None:
        pytest.skip("promtool is missing: apt-get install prometheus")
    command = [program, *map(str, arguments)]
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_it_reports_the_mirror_and_its_node_in_base_units(served: Served) -> None:
    expected = {
        "twinledger_mirror_height": 40,
        "twinledger_mirror_lag_blocks": 9,
        "twinledger_mirror_provable_from_height": 30,
        "twinledger_mirror_replay_blocks_left": 12,
        "twinledger_mirror_replay_problem": 1,
        "twinledger_mirror_private_lag_blocks": 3,
        "twinledger_mirror_phase waiting": 1,
        "twinledger_mirror_phase following": 0,
        "twinledger_mirror_error DISK_FULL": 1,
        "twinledger_mirror_failures_total": 2,
        "twinledger_mirror_triggers_due": 7,
        "twinledger_mirror_triggers_overdue_seconds": 6.5,
        "twinledger_mirror_triggers_sent_total": 500,
        "twinledger_mirror_triggers_failures_total": 3,
        "twinledger_mirror_triggers_problem": 1,
        "twinledger_mirror_webhook_height erp": 31,
        "twinledger_mirror_webhook_lag_blocks erp": 9,
        "twinledger_mirror_webhook_delivered_total erp": 70,
        "twinledger_mirror_webhook_failures_total erp": 2,
        "twinledger_mirror_webhook_problem erp": 1,
        "twinledger_mirror_webhook_set_aside_events erp": 4,
        "twinledger_mirror_webhook_stopped erp": 0,
        "twinledger_mirror_webhooks_file_problem": 0,
        "twinledger_mirror_access_lost_lines_total": 5,
        "twinledger_node_up": 1,
        "twinledger_mirror_daily_growth_bytes": 70,
        "twinledger_node_disk_left_seconds": 172_800,
        "twinledger_node_role leader": 1,
        "twinledger_node_executed_height": 50,
        "twinledger_node_uptime_seconds": 90,
        "twinledger_node_shut_out_members": 1,
        "twinledger_node_peer_connected maker-1": 0,
        "twinledger_node_peer_round_trip_seconds sensors-1": 0.002,
        "twinledger_node_tls_certificate_left_seconds utility-1": 172_800,
    }
    assert expected.items() <= served.values().items()


def test_only_those_who_read_all_blocks_learn_the_writers(served: Served) -> None:
    served.roles = {"a/auditor": Role.AUDITOR, "a/operator": Role.OPERATOR}
    assert ["utility/gateway" in served.get(caller=it)[1] for it in served.roles] == [True, False]


def test_a_proof_that_contradicts_the_tables_is_counted(served: Served) -> None:
    name = "twinledger_mirror_proof_differences_total"
    previous = served.values()[name]
    with pytest.raises(LedgerError):
        require_equal(1, 2, "a value")
    assert served.values()[name] == previous + 1


def test_a_silent_node_is_down_and_leaves_no_stale_gauge(served: Served) -> None:
    served.values()
    served.progress = replace(EVERYTHING, node=None, height=None)
    values = served.values()
    of_node = {name: value for name, value in values.items() if "_node_" in name}
    assert of_node == {"twinledger_node_up": 0}
    assert "twinledger_mirror_height" not in values


def test_neither_a_node_nor_a_visitor_can_make_series_without_end(served: Served) -> None:
    peers = tuple(PeerStatus(f'{number}"\n' + "x" * 999, "", True, 0) for number in range(999))
    served.progress = replace(EVERYTHING, node=replace(NODE, peers=peers))
    for path in ("/api/a", "/api/b", "/c", "/d"):
        served.get(path)
    values = served.values()
    assert len(values) < 320
    assert max(map(len, values)) < 200
    assert values["twinledger_mirror_requests_total api 404"] == 2
    assert values["twinledger_mirror_requests_total explorer 404"] == 2


def test_only_staff_may_scrape_and_may_go_on_while_the_database_is_down(served: Served) -> None:
    def statuses() -> list[int]:
        return [served.get(caller=name)[0] for name in ("a/operator", "a/device", "a/former")]

    served.roles = {"a/operator": Role.OPERATOR, "a/device": Role.DEVICE, "a/former": Role.ADMIN}
    assert statuses() == [200, 403, 200]
    served.roles["a/former"] = LedgerError(Code.IDENTITY_REVOKED)
    assert statuses()[2] != 200
    served.roles = dict.fromkeys(served.roles, LedgerError(Code.DATABASE_UNAVAILABLE))
    assert statuses() == [200, 503, 503]


def test_the_dashboard_and_the_alerts_name_only_metrics_that_exist(served: Served) -> None:
    served.get()
    existing = {name.split()[0] for name in served.values()}
    for file in (ALERTS, DASHBOARD, OPERATIONS / "monitoring.md"):
        named = set(NAME.findall(file.read_text()))
        assert named
        assert named - existing == set(), file


def test_the_alerts_name_only_error_codes_that_exist() -> None:
    (patterns,) = re.findall(r'code=~"(.*?)"', ALERTS.read_text())
    for pattern in patterns.split("|"):
        assert any(re.fullmatch(pattern, code) for code in Code), pattern


def test_prometheus_accepts_the_metrics_the_alerts_and_the_dashboards_queries(
    served: Served, tmp_path: Path
) -> None:
    served.get()
    promtool("check", "metrics", text=served.get()[1])
    panels = json.loads(DASHBOARD.read_text().replace("$__rate_interval", "1m"))["panels"]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    rules = [{"record": f"query_{number}", "expr": each} for number, each in enumerate(queries)]
    (tmp_path / "panels.yml").write_text(json.dumps({"groups": [{"name": "a", "rules": rules}]}))
    promtool("check", "rules", ALERTS, tmp_path / "panels.yml")


HEALTHY = {
    'up{job="twinledger"}': "1x40",
    "twinledger_node_up": "1x40",
    'twinledger_mirror_phase{phase="waiting"}': "0x40",
    'twinledger_mirror_error{code="DATABASE_FULL"}': "1x40",
    "twinledger_mirror_lag_blocks": "3x40",
    "twinledger_mirror_triggers_overdue_seconds": "30x40",
    "twinledger_mirror_replay_problem": "0x30 1x3 0x7",
    "twinledger_mirror_triggers_problem": "0x30 1x3 0x7",
    'twinledger_mirror_webhook_problem{webhook="a"}': "0x30 1x3 0x7",
    'twinledger_mirror_webhook_set_aside_events{webhook="a"}': "0x40",
    "twinledger_mirror_access_lost_lines_total": "4x40",
    'twinledger_mirror_requests_total{part="api",status="200"}': "0+600x40",
    "twinledger_mirror_proof_differences_total": "0x40",
    "twinledger_node_has_leader": "1x40",
    "twinledger_node_growth_measured_seconds": "86400x40",
    "twinledger_mirror_growth_measured_seconds": "86400x40",
    "twinledger_node_certified_timestamp_seconds": "0+60x40",
    "twinledger_node_convicted_witnesses": "0x40",
    "twinledger_node_warnings": "0x30 1x3 0x7",
    'twinledger_node_peer_connected{peer="a"}': "1x40",
    "twinledger_node_disk_free_bytes": "90000000000-1000x40",
    "twinledger_node_pool_transactions": "10x40",
    "twinledger_node_pool_transactions_max": "100x40",
    "twinledger_node_clock_ahead_seconds": "0x40",
    'twinledger_node_tls_certificate_left_seconds{node="a"}': "9000000x40",
    "twinledger_node_backup_timestamp_seconds": "-86400+0x40",
    "twinledger_node_content_backup_timestamp_seconds": "-86400+0x40",
    "twinledger_opcua_last_gap_timestamp_seconds": "0x40",
    "twinledger_node_proposal_expiry_timestamp_seconds": "300000x40",
}
TROUBLES = {
    "MirrorDown": {'up{job="twinledger"}': "0x40"},
    "MirrorWaiting": {'twinledger_mirror_phase{phase="waiting"}': "1x40"},
    "MirrorRefusesNode": {'twinledger_mirror_error{code="HEAD_CONFLICT"}': "1x40"},
    "MirrorTablesWrong": {"twinledger_mirror_proof_differences_total": "1x40"},
    "MirrorBehind": {"twinledger_mirror_lag_blocks": "2000x40"},
    "RulesOverdue": {"twinledger_mirror_triggers_overdue_seconds": "0+60x40"},
    "TriggersFail": {"twinledger_mirror_triggers_problem": "1x40"},
    "ReplayFails": {"twinledger_mirror_replay_problem": "1x40"},
    "PrivateSamples": {"twinledger_mirror_private_disputed": "1x40"},
    "WebhookWaits": {'twinledger_mirror_webhook_problem{webhook="a"}': "1x40"},
    "WebhookSetAside": {'twinledger_mirror_webhook_set_aside_events{webhook="a"}': "0x30 1x10"},
    "AccessLogLosesLines": {"twinledger_mirror_access_lost_lines_total": "0+1x40"},
    "MirrorServerErrors": {'twinledger_mirror_requests_total{part="api",status="503"}': "0+60x40"},
    "NodeDown": {"twinledger_node_up": "0x40", 'twinledger_mirror_phase{phase="waiting"}': "1x40"},
    "NoLeader": {"twinledger_node_has_leader": "0x40"},
    "NotCertifying": {"twinledger_node_certified_timestamp_seconds": "0x40"},
    "WitnessConvicted": {"twinledger_node_convicted_witnesses": "1x40"},
    "NodeWarns": {"twinledger_node_warnings": "1x40"},
    "PeerDisconnected": {'twinledger_node_peer_connected{peer="a"}': "0x40"},
    "DiskFilling": {"twinledger_node_disk_free_bytes": "90000000000-100000000x40"},
    "MirrorDiskFilling": {"twinledger_mirror_disk_left_seconds": "90000x40"},
    "NodeOutgrowsDisk": {"twinledger_node_disk_left_seconds": "90000x40"},
    "PoolFull": {"twinledger_node_pool_transactions": "95x40"},
    "ClockWrong": {"twinledger_node_clock_ahead_seconds": "-5+0x40"},
    "CertificateExpires": {'twinledger_node_tls_certificate_left_seconds{node="a"}': "86400x40"},
    "AlarmsUnchecked": {"twinledger_mirror_alarms_lag_blocks": "101x40"},
    "LakeDelayed": {"twinledger_mirror_iceberg_problem": "1x40"},
    "KafkaProblem": {'twinledger_kafka_problems{code="MESSAGES_LOST"}': "1x40"},
    "ConnectorProblem": {'twinledger_outbox_problems{code="OPCUA_UNAVAILABLE"}': "1x40"},
    "OpcuaGap": {"twinledger_opcua_last_gap_timestamp_seconds": "600x40"},
    "BackupOld": {"twinledger_node_backup_timestamp_seconds": "-200000+0x40"},
    "ContentBackupOld": {"twinledger_node_content_backup_timestamp_seconds": "-200000+0x40"},
    "ProposalExpires": {"twinledger_node_proposal_expiry_timestamp_seconds": "90000x40"},
}


@pytest.mark.slow
def test_each_trouble_fires_its_own_alert_and_no_other(tmp_path: Path) -> None:
    def case(series: dict[str, str], alerts: list[str]) -> dict[str, Any]:
        firing = [{"labels": f'{{alertname="Twinledger{each}"}}', "value": 1} for each in alerts]
        query = 'count by (alertname) (ALERTS{alertstate="firing"})'
        return {
            "interval": "1m",
            "input_series": [{"series": name, "values": each} for name, each in series.items()],
            "promql_expr_test": [{"expr": query, "eval_time": "35m", "exp_samples": firing}],
        }

    assert set(re.findall(r"alert: Twinledger(\w+)", ALERTS.read_text())) == set(TROUBLES)
    cases = [case(HEALTHY | series, [alert]) for alert, series in TROUBLES.items()]
    content = {"rule_files": [str(ALERTS)], "tests": [case(HEALTHY, []), *cases]}
    (tmp_path / "cases.yml").write_text(json.dumps(content))
    promtool("test", "rules", tmp_path / "cases.yml")
