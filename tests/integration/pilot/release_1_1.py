"""On release 1.1.0, the utility sells a battery pack to the company that runs the mirror."""

import signal

from playwright.sync_api import expect

from tests.integration.pilot import readings
from tests.integration.pilot.companies import Pilot
from tests.integration.pilot.readings import Readings, days_ago, measured
from tests.integration.pilot.release_1_0 import PACK, SLIP_AT
from tests.support.cli.user import until
from tests.support.mirror.acting import browser_of, dialog, press, sign
from tests.support.mirror.browser import LAPTOP, launched
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.mirror.receiving import Receiving, write_webhooks
from tests.support.mirror.signing import PASSWORD
from twinledger.devnet.control import LEADER

RIGHT = 19.25
DISPUTED_AT = days_ago(200)

_RULES = {
    "warranty": "when current > 50 then raise overloaded(current)",
    "watchdog": "when silent(temperature) && installed for 2s then raise unheard",
}


def temperatures_of_pack() -> Readings:
    """Returns what the pack's series must hold in the end."""
    return measured("pack-7", 375, 1) | {SLIP_AT: RIGHT}


def add_login(pilot: Pilot) -> None:
    (pilot.folder / "mirror/keys").mkdir(0o700)
    pilot.installed.run("mirror login add ben maintenance/ben --sign --dir mirror", PASSWORD)


def work(pilot: Pilot, mirror: MirrorRun, receiver: Receiving) -> None:
    vote_for_protocol_2(pilot)
    admit_delegate(pilot)
    import_spreadsheet(pilot)
    correct_reading(pilot)
    mirror.stop(signal.SIGKILL)
    mirror.start()
    offer_pack(pilot)
    buy_pack(pilot, mirror)
    subscribe(pilot, receiver)
    use_pack(pilot, receiver)
    prove_old_capacity(pilot)


def vote_for_protocol_2(pilot: Pilot) -> None:
    pilot.type("consortium propose protocol 2")
    with pilot.crashes.meanwhile(LEADER):
        pilot.vote(1)
        pilot.type("consortium activate")


def admit_delegate(pilot: Pilot) -> None:
    key = "mirror/keys/maintenance.ben.key"
    pilot.type(f"identity add maintenance/ben --role delegate --out {key} --as maintenance/admin")


def import_spreadsheet(pilot: Pilot) -> None:
    """The sheet has five new days and a new series. Its first two days are recorded already."""
    columns = {"temperature": measured("pack-7", 7, 1), "current": measured("current", 5, 1)}
    readings.write_spreadsheet(pilot.folder / "logger.xlsx", columns)
    with pilot.crashes.meanwhile("utility-1"):
        pilot.type(f"import logger.xlsx --twin pack-7 --zone {readings.ZONE} --yes")


def correct_reading(pilot: Pilot) -> None:
    with pilot.crashes.meanwhile(LEADER):
        at = SLIP_AT.isoformat()
        pilot.type(f"twin correct pack-7 temperature {at} {RIGHT} --reason 'decimal slip'")


def offer_pack(pilot: Pilot) -> None:
    for name, text in _RULES.items():
        rule = f'rule {name} for model "{PACK}" follows the twin {text}\n'
        (pilot.folder / f"{name}.rule").write_text(rule)
    with pilot.crashes.meanwhile("sensors-1"):
        pilot.type("""
            rule add warranty.rule --accept
            rule add watchdog.rule --accept
            access transfer pack-7 maintenance --ask --reason 'order 4711'
        """)


def buy_pack(pilot: Pilot, mirror: MirrorRun) -> None:
    """Ben approves in the inbox, while the node of his mirror crashes."""
    pilot.await_mirror_now()
    with launched() as chromium, browser_of(chromium, mirror, "ben", LAPTOP) as ben:
        sale = ben.get_by_role("article").filter(has_text="Utility hands you pack-7.")
        expect(sale).to_contain_text("“order 4711”")
        press(sale, "Approve…")
        expect(dialog(ben)).to_contain_text("utility/warranty@1")
        with pilot.crashes.meanwhile("maintenance-1"):
            sign(ben, "Approve", "changes are made")
        expect(sale).to_have_count(0)


def subscribe(pilot: Pilot, receiver: Receiving) -> None:
    webhook = {"url": receiver.url, "identity": "maintenance/ben", "events": ["alarms"], "after": 0}
    write_webhooks(pilot.folder / "mirror/webhooks.toml", webhook)


def use_pack(pilot: Pilot, receiver: Receiving) -> None:
    """The buyer overloads the pack, and installs it without its thermometer."""
    with pilot.crashes.meanwhile(LEADER):
        pilot.type("""
            twin record pack-7 current 62.5 --as maintenance/admin
            twin set pack-7 installed=true --as maintenance/admin
        """)
        until(lambda: len(receiver.first_copies()) >= 2, "two alarms")


def prove_old_capacity(pilot: Pilot) -> None:
    """The mirror proves the block once it has replayed the history that 1.0.0 stored."""

    def has_replayed() -> bool:
        past = pilot.answer("mirror status --dir mirror")["past"]
        return {each["coverage"] for each in past} == {"covered"}

    until(has_replayed, "the mirror's replay")
    with pilot.crashes.meanwhile("regulator-1"):
        pilot.type(
            f"twin prove pack-7 --property capacity --at {DISPUTED_AT.isoformat()}"
            " --out capacity.proof --dir mirror --as maintenance/admin"
        )
