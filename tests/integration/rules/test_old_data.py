"""Under protocol 3 the client stops only what the ledger would still do, and finishes a recall."""

from datetime import timedelta
from itertools import count

import pytest

from tests.support.cli.commands import invoke
from twinledger import testing
from twinledger.client import Code, LedgerError, Permission

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning"),
]

HOT = "when telemetry.heat > 90"
STOP, CUT_OUT = "then send stop within 30m", "then set desired.running = false"
NUMBERS = count()


@pytest.fixture(scope="module")
def site():
    with testing.TestLedger(["plant", "maker"], protocol=3) as made:
        yield made


def ruled(site, text):
    ledger, name = site.client("plant"), f"m{next(NUMBERS)}"
    ledger.twins.create(name, model=name, desired={"running": True})
    ledger.rules.add(f'rule {name} for model "{name}" {text}', accept=True)
    return ledger, name


def last_year(site, *values):
    return [(site.now + timedelta(days=-365, minutes=5 * n), it) for n, it in enumerate(values)]


@pytest.mark.parametrize(
    ("rule", "values", "is_stopped"),
    [
        (f"{HOT} {STOP}", (60, 95, 60, 96), False),
        (f"{HOT} for 10m {STOP}", (60, 95), False),
        (f"{HOT} {CUT_OUT}", (60, 95, 60), False),
        (f"{HOT} {CUT_OUT}", (60, 95), True),
        (f"edition 1 {HOT} {STOP}", (60, 95), False),
        (f"edition 1 {HOT} {CUT_OUT}", (60, 95), True),
    ],
)
def test_only_old_samples_that_would_still_command_are_stopped(site, rule, values, is_stopped):
    ledger, name = ruled(site, rule)
    try:
        ledger.twins.record(name, {"heat": last_year(site, *values)})
        code = None
    except LedgerError as error:
        code = error.code
    assert code == (Code.OLD_SAMPLES_WOULD_COMMAND if is_stopped else None)
    twin = ledger.twins.get(name)
    assert (len(twin.commands), twin.desired["running"]) == (0, True)


@pytest.mark.parametrize("within", ["30m", "2h"])
def test_old_samples_of_a_related_twin_are_stopped_only_if_a_trigger_would_command(site, within):
    rule = f"when related(feeds).telemetry.heat > 90 then send stop within {within}"
    ledger, name = ruled(site, rule)
    ledger.twins.create(tank := f"{name}-tank")
    ledger.twins.relate(name, "feeds", tank)
    old = [(site.now - timedelta(hours=1), 95)]
    if within == "2h":
        with pytest.raises(LedgerError, match="sends stop"):
            ledger.twins.record(tank, {"heat": old})
        return
    for samples, commands in ((old, 0), ([(site.now, 95)], 1)):
        ledger.twins.record(tank, {"heat": samples})
        ledger.rules.trigger(name, name)
        assert len(ledger.twins.get(name).commands) == commands


def test_an_import_says_beforehand_and_afterwards_what_is_left_out(site, tmp_path):
    _, name = ruled(site, f"{HOT} {STOP} raise hot")
    rows = "".join(f"{time.isoformat()},{it}\n" for time, it in last_year(site, 60, 95, 60))
    (file := tmp_path / "log.csv").write_text(f"time,heat\n{rows}")
    output = invoke(
        "import", file, "--twin", name, "--yes", "--profile", site.profile_file("plant")
    )
    for verb in ("would leave", "left"):
        assert f"It {verb} out commands or desired values 1 time" in " ".join(output.stdout.split())


def test_one_call_retries_each_skipped_part_once(site):
    ledger, name = ruled(site, "when reported.recalled then set defective = true on each includes")
    parts, operators = [f"{name}-{each}" for each in "abc"], "member:plant:operator"
    for each in parts:
        ledger.twins.create(each)
        ledger.twins.relate(name, "includes", each)
        ledger.access.revoke(each, operators, [Permission.WRITE], path="reported/defective")
    ledger.twins.update(name, set={"recalled": True})
    ledger.access.grant(parts[1], operators, [Permission.WRITE], path="reported/defective")
    outcome = ledger.rules.trigger(name, name)
    assert (len(outcome.receipts), outcome.progress.finished) == (1, True)
    assert [each.related_id for each in outcome.receipts[0].firings] == parts
    with pytest.raises(LedgerError, match="an admin of the twin's owner"):
        site.client("maker").rules.trigger(f"plant/{name}", name)


def test_the_party_of_a_contract_is_asked_to_mend_a_counter(site):
    rises = "require !has(before.telemetry.kwh) || telemetry.kwh >= before.telemetry.kwh"
    ledger, name = ruled(site, f"ends only with maker {rises}")
    readings = last_year(site, 100, 10_200)
    ledger.twins.record(name, {"kwh": readings})
    mend = "twin", "correct", name, "kwh", readings[1][0].isoformat(), "102"
    output = invoke(*mend, "--reason", "typo", "--ask", "--profile", site.profile_file("plant"))
    assert "maker" in output.stdout
    (approval,) = site.client("maker").approvals.list()
    site.client("maker").approvals.approve(approval.number, approval.hash)
    ledger.twins.record(name, {"kwh": [(site.now, 103)]})
