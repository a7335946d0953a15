"""What drivers type, and what they read."""

import json
import re

from tests.support.cli.user import User
from twinledger.core.ledger.catalogue.steps import Step


def access(site, name):
    site.client(name).linearize()
    return "--profile", site.profile_file(name)


def test_a_driver_is_stopped_by_an_alarm_and_accepts_with_a_reservation(site, box):
    user = User()
    assert "never handed over" in user.type("twin", "custody", box, *access(site, "maker/dock"))
    at = "--at", "2026-03-02T06:00Z", "--note", "dock 3"
    offered = user.type("twin", "hand-over", box, "polar", *at, *access(site, "maker/dock"))
    number = re.search(r"Approval (\d+) offers", offered)[1]
    page = user.type("approval", "show", number, *access(site, "polar/driver"))
    assert page.startswith(f"The ledger has no open alarm for {box}.")
    assert ["lot", '"L1"'] in [line.split()[:2] for line in page.splitlines()]

    site.client().twins.raise_event(box, "warm", 12.5)
    approving = "approval", "approve", number, *access(site, "polar/driver")
    user.fail("ALARM_UNSEEN", *approving, "--seen", "0-0")
    stopped = user.fail("ALARM_UNSEEN", *approving)
    assert "open alarm warm" in stopped
    assert site.client().custody.get(box).custodian == "maker"
    seen = re.search(r"--seen ([\w-]+)", stopped)[1]
    user.type(*approving, "--seen", seen, "--reservation", "warm\x1b[2J")

    refused = user.fail("NOT_CUSTODIAN", "twin", "hand-over", box, "swift", *access(site, "maker"))
    listed = user.follow(Step.SHOW_CUSTODY, refused)
    assert f"{box} is with polar since 2026-03-02T06:00" in listed
    assert "RESERVATION" in listed
    assert "\x1b" not in listed


def test_the_record_says_when_a_carrier_did_not_sign(site, box):
    user, maker = User(), access(site, "maker/dock")
    user.type("twin", "hand-over", box, "polar", "--also-sign", site.key_file("polar"), *maker)
    reporting = "twin", "report-custody", box, "lost", "--reason", "not on the truck", *maker
    assert "would be CUSTODY_REPORTED" in user.type(*reporting, "--dry-run")
    user.type(*reporting)
    assert "reports that polar has lost it" in user.type("twin", "custody", box, *maker)
    assert "Nothing was asked" in user.type("twin", "hand-over", box, "swift", "--dry-run", *maker)
    offered = json.loads(user.type("twin", "hand-over", box, "swift", "--json", *maker))
    number = offered["approval"]["number"]
    user.follow(Step.ACCEPT_TWIN, user.type("approval", "show", number, *access(site, "swift")))
    assert "polar to swift, NOT signed by polar" in user.type("twin", "custody", box, *maker)
    custody = json.loads(user.type("twin", "custody", box, "--json", "--unverified", *maker))
    assert [each["kind"] for each in custody["entries"]] == ["hand-over", "lost", "take-over"]


def test_a_second_key_that_is_not_the_receivers_is_refused_with_advice(site, box):
    handing = "twin", "hand-over", box, "polar", *access(site, "maker")
    refused = User().fail("BAD_HAND_OVER", *handing, "--also-sign", site.key_file("maker/dock"))
    assert "no second key is polar's" in refused


def test_an_approver_reads_that_a_grant_is_for_the_custodian(site, box):
    user, grant = User(), ("access", "grant", box, "custodian", "write", "--path", "telemetry")
    asked = user.type(*grant, "--ask", "--reason", "logger", *access(site, "maker/dock"))
    number = re.search(r"Approval (\d+)", asked)[1]
    page = user.type("approval", "show", number, *access(site, "maker"))
    assert "the custodian" in page
    assert "It was executed." in user.follow(Step.APPROVE, page)
