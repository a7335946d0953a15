"""The forms that change twins and import files, in a real browser."""

import base64
import gzip
import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime
from itertools import count

import openpyxl
import pytest
from playwright.sync_api import Page, expect

from tests.support.bulk.designs import guid, ifc_text
from tests.support.mirror.accessibility import axe  # noqa: F401 - fixture
from tests.support.mirror.browser import (  # noqa: F401 - fixtures
    LAPTOP,
    PHONE,
    chromium,
    scrolls_sideways,
    settle,
    tab,
    visit,
    watched,
)
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.mirror.signing import PASSWORD, SigningMirror
from tests.support.nodes.devnets import running_devnet
from twinledger.client import Role, Timestamp, connect_sync, operations

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
full = pytest.mark.full

MARKUP = "<img src=x onerror=hit()>"
PUMP = "dtmi:utility:Pump;1"
PIXEL = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
)
MODES = {
    "@type": "Enum",
    "valueSchema": "integer",
    "enumValues": [
        {"name": "off", "enumValue": 10, "displayName": "Off"},
        {"name": "eco", "enumValue": 20, "displayName": f"Eco {MARKUP}"},
    ],
}
BOX = {
    "@type": "Object",
    "fields": [
        {"name": "len", "schema": "double", "displayName": "Length"},
        {"name": "wall", "schema": "string", "displayName": f"Wall {MARKUP}"},
    ],
}


def content(kind, name, label, schema, **more):
    return {"@type": kind, "name": name, "displayName": label, "schema": schema, **more}


MODEL = {
    "@context": "dtmi:dtdl:context;2",
    "@id": PUMP,
    "@type": "Interface",
    "displayName": f"Pump {MARKUP}",
    "contents": [
        content(["Property", "Length"], "depth", "Depth", "double", unit="metre", writable=True),
        content("Property", "serial", "Serial number", "string", description=f"See {MARKUP}"),
        content("Property", "mode", "Mode", MODES),
        content("Property", "sealed", "Sealed", "boolean"),
        content("Property", "serviced", "Last service", "dateTime"),
        content("Property", "box", "Housing", BOX),
        content("Property", "price", "Price", "double"),
        content("Telemetry", "flow", "Flow", "double"),
        {
            "@type": "Command",
            "name": "run",
            "displayName": "Run",
            "request": {"name": "seconds", "displayName": "Run time", "schema": "integer"},
            "response": {"name": "outcome", "schema": "string"},
        },
    ],
}
NUMBERS = count()


def hour(number):
    return datetime(2026, 3, 13, number, tzinfo=UTC)


@pytest.fixture(scope="module")
def company(tmp_path_factory) -> Iterator[SigningMirror]:
    """A mirror that signs for ana under protocol 2, with the admin's client as `ledger`."""
    folder = tmp_path_factory.mktemp("editing")

    def start():
        layout = stack.enter_context(running_devnet(folder / "D", 2, protocol=2)).layout
        mirror = stack.enter_context(SigningMirror(layout, folder / "mirror", "utility"))
        mirror.person("ana", Role.DELEGATE)
        mirror.person("audrey", Role.AUDITOR)
        admin = layout.identity("utility/admin")
        mirror.ledger = stack.enter_context(connect_sync(profile=layout.profile, identity=admin))
        mirror.ledger.models.add(MODEL)
        return mirror

    # Playwright's event loop may be running in this thread.
    with ExitStack() as stack, ThreadPoolExecutor(1) as thread:
        stack.enter_context(pytest.MonkeyPatch.context()).setenv("XDG_STATE_HOME", str(folder))
        try:
            yield thread.submit(start).result()
        finally:
            thread.submit(stack.close).result()


class Person:
    """Somebody at the company's mirror. Each form and confirmation is checked on the way."""

    def __init__(self, page: Page, company, faults, name="ana"):
        self.page, self.company, self.faults = page, company, faults
        self.dialog = page.get_by_role("dialog").last
        page.goto(f"{company.url}/twins")
        page.get_by_label("Name").fill(name)
        page.get_by_label("Password").fill(PASSWORD)
        self.press("Log in")
        settle(page)

    def __getattr__(self, name):
        """Calls `twins`, `content` and so on of the admin's client."""
        part, _, method = name.partition("__")
        function = getattr(getattr(self.company.ledger, part), method)

        def call(*arguments, **options):
            with ThreadPoolExecutor(1) as thread:
                thread.submit(self.company.ledger.linearize).result()
                result = thread.submit(function, *arguments, **options).result()
                self.company.wait_for(thread.submit(self.company.ledger.linearize).result())
            return result

        return call

    def twin(self, model=PUMP, **values):
        twin_id = f"pump-{next(NUMBERS)}"
        self.twins__create(twin_id, model=model, set=values)
        return twin_id

    def open(self, path):
        visit(self.page, self.company.url + path)

    def press(self, name):
        self.page.get_by_role("button", name=name, exact=True).last.click()

    def field(self, label):
        return self.page.get_by_label(label, exact=True).last

    def check(self, name):
        assert self.faults(self.page) == []
        assert not scrolls_sideways(self.page)
        assert self.page.locator("img[src=x]").count() == 0
        if folder := os.environ.get("TWINLEDGER_TEST_SCREENSHOTS"):
            self.page.screenshot(path=f"{folder}/{name}-{self.page.viewport_size['width']}.png")

    def sign(self, verb, *words, through="Review", closes=True):
        self.check(f"{verb}-form")
        self.press(through)
        for each in ("You sign as", *words):
            expect(self.dialog).to_contain_text(each)
        self.check(f"{verb}-confirmation")
        self.press(verb)
        if closes:
            expect(self.dialog).to_contain_text("The ledger has recorded it")
            expect(self.page.get_by_role("dialog")).to_have_count(1)
            self.press("Continue")
            expect(self.dialog).to_be_hidden()

    def upload(self, label, file, content):
        file.write_bytes(content)
        self.field(label).set_input_files(file)


@pytest.fixture(params=[LAPTOP, PHONE], ids=["laptop", "phone"])
def ana(request, chromium, company, axe) -> Iterator[Person]:  # noqa: F811
    context = chromium.new_context(
        viewport=request.param, timezone_id="Europe/Berlin", reduced_motion="reduce"
    )
    with context, watched(context.new_page()) as page:
        yield Person(page, company, axe)


@pytest.fixture
def first(tmp_path):
    """A devnet under protocol 1. It starts in a thread, since the browser has a loop here."""
    with ThreadPoolExecutor(1) as thread, ExitStack() as stack:
        devnet = running_devnet(tmp_path / "D", protocol=1)
        yield thread.submit(stack.enter_context, devnet).result().layout


@full
def test_a_mirror_without_the_extra_does_not_offer_xlsx_and_names_the_extra(
    first,
    tab,  # noqa: F811
    tmp_path,
    monkeypatch,
):
    hiding = "import sys; sys.modules.update(python_calamine=None, pyarrow=None, basyx=None)"
    (tmp_path / "sitecustomize.py").write_text(hiding)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(MirrorRun, "popen", subprocess.Popen)
    (book := openpyxl.Workbook()).active.append(["id", "flow"])
    book.save(tmp_path / "pumps.xlsx")
    with MirrorRun(first, tmp_path / "mirror", "--sign") as mirror:
        mirror.wait_for(1)
        visit(tab, f"{mirror.url}/import")
        expect(tab.locator("main")).to_contain_text("A table (CSV or other text, xls, ods;")
        expect(tab.locator("main")).to_contain_text("can add other formats (xlsx, Parquet, AAS)")
        tab.get_by_label("File", exact=True).set_input_files(tmp_path / "pumps.xlsx")
        tab.get_by_role("button", name="Show the plan").click()
        expect(tab.get_by_role("alert")).to_contain_text("this file needs the extra exchange")


def test_a_value_is_changed_and_a_note_added_under_protocol_1(first, tab, tmp_path):  # noqa: F811
    with MirrorRun(first, tmp_path / "mirror", "--sign") as mirror:
        with ThreadPoolExecutor(1) as thread:
            creation = operations.create_twin("edited", set={"flow": 1.5})
            mirror.wait_for(thread.submit(submit, first, creation).result().height)
        visit(tab, f"{mirror.url}/twins/edited")
        expect(tab.get_by_role("note")).to_contain_text("This consortium runs protocol 1")
        for opening, label, text, verb, selector, result in (
            ("Change flow", "flow", "2,25", "Save", ".editable .value", "2.25"),
            ("Add a note or a photo", "Note", MARKUP, "Add", ".entry .exact", MARKUP),
        ):
            tab.get_by_role("button", name=opening).click()
            tab.get_by_role("textbox", name=label).fill(text)
            for name in ("Review", verb, "Continue"):
                tab.get_by_role("button", name=name, exact=True).click()
            expect(tab.locator(selector)).to_have_text(result)
        tab.goto("about:blank")


@full
def test_a_twin_is_created_from_its_models_page_with_only_the_fields_that_were_filled(ana):
    name = f"{MARKUP} {next(NUMBERS)}"
    ana.open(f"/models/{PUMP}")
    ana.page.get_by_role("link", name="New twin").click()
    ana.page.wait_for_url("**/new-twin?*")
    settle(ana.page)
    ana.field("Name of the twin").fill(name)
    ana.field("Depth (m)").fill("1,000")
    ana.field("Serial number").fill("0071")
    ana.field("Mode").select_option(label=f"Eco {MARKUP}")
    ana.field("Last service (Europe/Berlin)").fill("2026-10-25T02:30")
    ana.field(f"Wall {MARKUP}").fill(MARKUP)
    ana.press("Review")
    expect(ana.page.get_by_role("alert")).to_contain_text("may have thousands or decimals")
    ana.field("Depth (m)").fill("6,5")
    ana.press("Review")
    expect(ana.page.get_by_role("alert")).to_contain_text("skip or repeat")
    ana.field("Last service (Europe/Berlin)").fill("2026-03-13T09:00")
    ana.sign("Create", "6.5", closes=False)
    expect(ana.page.get_by_role("heading", level=1)).to_have_text(name)
    assert ana.twins__get(name).reported == {
        "depth": 6.5,
        "serial": "0071",
        "mode": 20,
        "box": {"wall": MARKUP},
        "serviced": Timestamp(int(hour(8).timestamp()) * 10**6),
    }


@full
def test_a_twin_without_a_model_gets_values_that_keep_their_types(ana):
    name = f"plain-{next(NUMBERS)}"
    ana.page.get_by_role("link", name="New twin").click()
    ana.page.wait_for_url("**/new-twin")
    settle(ana.page)
    ana.field("Name of the twin").fill(name)
    ana.sign("Create", closes=False)
    ana.press("Add a value")
    ana.field("Name").fill("Zähler")
    ana.field("Type").select_option("long")
    ana.page.locator("[name='long.0']").fill("7")
    ana.sign("Save")
    ana.press("Change Zähler")
    ana.dialog.get_by_role("textbox").fill("8")
    ana.sign("Save", "7 → 8")
    (value,) = ana.twins__get(name).reported.values()
    assert (value, type(value)) == (8, int)


@full
def test_a_form_outlasts_samples_and_tells_of_somebody_elses_change(ana):
    pump = ana.twin(box={"len": 1.0, "wall": "steel"})
    ana.open(f"/twins/{pump}")
    ana.press("Change Housing")
    ana.field("Length").fill("2,5")
    ana.twins__record(pump, {"flow": [(hour(8), 4.25)]})
    ana.twins__update(pump, set={"box": {"len": 1.0, "wall": "foam"}})
    expect(ana.page.locator("main")).to_contain_text("foam")
    expect(ana.field("Length")).to_have_value("2,5")
    ana.press("Review")
    expect(ana.dialog).to_contain_text("Somebody else has changed this value meanwhile")
    ana.twins__record(pump, {"flow": [(hour(9), 4.5)]})
    ana.sign("Save")
    assert ana.twins__get(pump).reported == {"box": {"len": 2.5, "wall": "foam"}}


@full
def test_a_desired_value_and_a_reading_are_added_and_a_private_value_stays_private(ana):
    pump = ana.twin(depth=3.0)
    ana.content__set(pump, {"price": 900.0})
    ana.open(f"/twins/{pump}")
    ana.press("Change Price")
    expect(ana.dialog).to_contain_text("It stays private. It is for utility")
    expect(ana.field("Price")).to_have_value("900")
    ana.field("Price").fill("950")
    ana.sign("Save", "950")
    for option, label, verb in (
        ("desired/depth", "Depth (desired) (m)", "Save"),
        ("telemetry/flow", "Flow", "Record"),
    ):
        ana.press("Add a value")
        ana.field("Value").select_option(option)
        ana.field(label).fill("4")
        ana.field("Who can read it").select_option(label="Public: every member, for ever")
        ana.sign(verb)
    twin = ana.twins__get(pump)
    assert {(each.section, each.path): each.value for each in twin.properties} == {
        ("reported", "depth"): 3.0,
        ("desired", "depth"): 4.0,
    }
    assert (ana.content__get(pump, "price"), twin.series[0].value) == (950.0, 4.0)


@full
def test_a_reading_is_corrected_and_an_old_one_withdrawn(ana):
    pump = ana.twin()
    ana.twins__record(pump, {"flow": [(hour(n), float(n)) for n in range(12)]})
    ana.open(f"/twins/{pump}")
    ana.press("Correct Flow")
    ana.dialog.get_by_role("button", name="Correct 10 of").wait_for()
    ana.check("readings")
    ana.dialog.get_by_role("button", name="Correct 10 of").click()
    ana.field("Reason").fill(MARKUP)
    ana.field("Flow").fill("10,5")
    ana.sign("Correct", "10.5")
    ana.press("Correct Flow")
    ana.field("Earlier readings, from (Europe/Berlin)").fill("2026-03-13T02:00")
    ana.press("Show")
    ana.dialog.get_by_role("button", name="Correct 1 of").click()
    ana.field("Reason").fill("a test run")
    ana.sign("Withdraw", through="Withdraw it instead")
    values = [value for _, value in ana.twins__samples(pump, "flow")]
    assert values == [0, *range(2, 10), 10.5, 11]


@full
def test_a_command_shows_its_answer(ana):
    pump = ana.twin()
    ana.open(f"/twins/{pump}")
    ana.press("Send a command")
    ana.field("The device must answer within").select_option("3600")
    ana.press("Review")
    expect(ana.dialog).to_contain_text("The form lacks something: enter “Run time”")
    ana.field("Run time").fill("90")
    ana.sign("Send", "90", closes=False)
    expect(ana.dialog).to_contain_text("Waiting for a device to answer")
    answer = operations.answer_command(pump, "run", 2, MARKUP)
    with ThreadPoolExecutor(1) as thread:
        device = thread.submit(ana.company.admit, f"device-{pump}", Role.DEVICE).result()
        thread.submit(ana.company.ledger.submit, answer, authors=[device]).result()
    expect(ana.dialog).to_contain_text(MARKUP)
    ana.check("answer")


@full
def test_a_note_and_a_photo_of_ten_megabytes_appear_on_the_page(ana, tmp_path):
    pump, photo = ana.twin(depth=3.0), PIXEL + os.urandom(10_000_000 - len(PIXEL))
    ana.twins__record(pump, {"flow": [(hour(8), 1.0), (hour(9), 2.0)]})
    ana.open(f"/twins/{pump}")
    ana.press("Add a note or a photo")
    ana.upload("Photo", tmp_path / "large.png", bytes(25_000_001))
    ana.press("Review")
    expect(ana.dialog).to_contain_text("more than 25 MB")
    ana.field("Note").fill(f"Seal replaced\n{MARKUP}")
    ana.upload("Photo", tmp_path / f"{MARKUP}.png", photo)
    ana.sign("Add", "Seal replaced", "10\N{NO-BREAK SPACE}MB", "It is for utility")
    notes = ana.page.locator("section", has=ana.page.get_by_role("heading", name="Notes"))
    expect(notes).to_contain_text(f"Seal replaced{MARKUP}by ana")
    address = ana.page.get_by_title("Download it").get_attribute("href")
    assert ana.page.request.get(ana.company.url + address).body() == photo
    ana.page.evaluate("scrollTo(0, 0)")
    ana.check("twin")
    values, history = (ana.page.get_by_role("heading", name=it) for it in ("Values", "History"))
    assert values.bounding_box()["y"] < history.bounding_box()["y"]


@full
def test_a_twin_is_offered_to_another_member(ana):
    pump, (other,) = ana.twin(), set(ana.company.layout.members) - {"utility"}
    ana.open(f"/twins/{pump}")
    ana.press("Change the owner")
    ana.field("New owner").select_option(other)
    ana.field("Reason").fill(f"Sold {MARKUP}")
    ana.sign("Offer it", other, MARKUP)
    expect(ana.page.locator("main")).to_contain_text(f"Sold {MARKUP}")
    assert ana.twins__get(pump).owner == "utility"


@full
def test_a_changed_form_signs_only_what_its_confirmation_shows(ana):
    pump = ana.twin(mode=10, serial="A")
    ana.open(f"/twins/{pump}")
    ana.press("Change Mode")
    ana.field("Mode").evaluate(
        """(list) => {
            list.add(new Option("Other", "30", true, true));
            for (const name of ["name", "twin", "key", "value.1"]) list.form.append(
                Object.assign(document.createElement("input"), {type: "hidden", name, value: "x"}));
        }"""
    )
    ana.press("Review")
    expect(ana.dialog).to_contain_text("is none of its options")
    ana.field("Mode").evaluate("(list) => { list.disabled = true; }")
    ana.press("Review")
    expect(ana.dialog).to_contain_text("enter another value")
    ana.field("Mode").evaluate("(list) => { list.disabled = false; list.value = '1'; }")
    ana.press("Review")
    expect(ana.dialog).to_contain_text("You sign as")
    ana.page.locator("[name='value.0']").evaluate("(list) => { list.value = '0'; }")
    ana.press("Save")
    expect(ana.dialog).to_contain_text("The ledger has recorded it")
    assert ana.twins__get(pump).reported == {"mode": 20, "serial": "A"}


@full
def test_there_are_no_buttons_in_the_past_on_a_retired_twin_or_without_the_right(company, tab):  # noqa: F811
    ana = Person(tab, company, None)
    pump, retired = ana.twin(depth=3.0), ana.twin(depth=3.0)
    ana.twins__retire(retired)
    buttons = tab.locator(".edit, [aria-label='Change this twin'] button")
    ana.open(f"/twins/{pump}")
    expect(buttons).to_have_count(5)
    tab.get_by_role("slider").press("ArrowLeft")
    expect(buttons).to_have_count(0)
    ana.open(f"/twins/{retired}")
    assert buttons.count() == 0
    tab.context.clear_cookies()
    audrey = Person(tab, company, None, "audrey")
    assert tab.get_by_role("link", name="New twin").count() == 0
    audrey.open(f"/twins/{pump}")
    assert buttons.count() == 0


@full
def test_an_old_reading_commands_a_machine_only_once_the_person_allows_it(ana, tmp_path):
    pump = ana.twin(model="")
    ana.twins__record(pump, {"flow": [(hour(1), 1.0), (hour(2), 2.0), (hour(3), 3.0)]})
    rule = f'rule {pump} for twin "{pump}" when telemetry.flow > 90 then send stop within 1m'
    ana.rules__add(rule, accept=True)
    ana.open(f"/twins/{pump}")
    ana.press("Correct flow")
    ana.dialog.get_by_role("button", name="Correct 2 of").click()
    ana.field("Reason").fill("a slip")
    ana.field("flow").fill("95")
    ana.press("Review")
    expect(ana.dialog.get_by_role("alert")).to_contain_text("go back and choose “Go on”")
    ana.check("correction-stopped")
    assert not ana.twins__get(pump).commands
    ana.press("Back")
    ana.field("If a rule would command a machine").select_option("yes")
    ana.sign("Correct", "95")
    assert len(ana.twins__get(pump).commands) == 1

    ana.open("/import")
    table = "time,flow\n2026-03-13T04:00:00Z,4.5\n2026-03-13T05:00:00Z,96.5\n"
    ana.upload("File", tmp_path / "old.csv", table.encode())
    ana.press("Show the plan")
    ana.field("Twin").fill(pump)
    ana.press("Show the plan")
    expect(ana.page.locator("main")).to_contain_text("would fire 1 time")
    ana.check("import-stopped")
    assert len(ana.twins__samples(pump, "flow")) == 3
    ana.field("Let old readings command machines").select_option("yes")
    ana.press("Show the plan")
    ana.press("Record 2 samples")
    expect(ana.page.locator("main")).to_contain_text("Recorded 2 samples")
    assert len(ana.twins__get(pump).commands) == 2


@full
def test_one_form_beside_the_first_rows_settles_a_packed_table(ana, tmp_path):
    table = (
        f"Time;{MARKUP};Flow [l/s]\n1/2/2026 08:50;7;4\n1/2/2026 08:55;ERR;5\n1/2/2026 09:00;8;6\n"
    )
    ana.open("/import")
    ana.upload("File", tmp_path / "logger.dat.gz", gzip.compress(table.encode()))
    ana.press("Show the plan")
    expect(ana.page.get_by_role("region", name="The first rows")).to_contain_text("1/2/2026 08:55")
    ana.check("import-choices")
    ana.field("Twin").fill(ana.twin(model=""))
    ana.page.get_by_role("radio", name="month first").check()
    ana.page.get_by_role("radio", name="ERR").check()
    ana.press("Show the plan")
    expect(ana.page.locator(".plan")).to_contain_text("2026-01-02T07:50:00Z")
    expect(ana.field("Time format")).to_have_value("mdy")
    ana.check("import-answered")
    ana.upload("Saved options", tmp_path / "saved.toml", b'encoding = "latin-99"')
    ana.press("Show the plan")
    expect(ana.page.get_by_role("alert")).to_contain_text("latin-99")
    ana.field("Encoding").fill("")
    ana.press("Show the plan")
    expect(ana.page.get_by_role("button", name="5 samples")).to_be_visible()


@full
def test_an_import_asks_what_is_ambiguous_and_records_its_plan(ana, tmp_path):
    pump = ana.twin(model="")
    table = f"Zeit;{MARKUP}\n13.03.2026 08:50;73,9\n13.03.2026 08:55;74\n13.03.2026 09:00;1\nx;2\n"
    ana.page.get_by_role("link", name="Import").click()
    ana.page.wait_for_url("**/import")
    settle(ana.page)
    ana.upload("File", file := tmp_path / f"{MARKUP}.csv", table.encode())
    ana.press("Show the plan")
    expect(ana.page.get_by_role("group", name="whose samples")).to_contain_text("Twin")
    ana.check("import-questions")
    ana.field("Twin").fill(pump)
    ana.field("Time zone").fill("Europe/Berlin")
    ana.press("Show the plan")
    with ana.page.expect_download() as rows:
        ana.press("Download the rows left out")
    assert rows.value.path().read_text().rstrip().endswith(",x,2")
    with ana.page.expect_download() as saved:
        ana.press("Save the options")
    ana.field("Twin").fill("")
    expect(ana.page.get_by_role("heading", name="The plan")).to_be_hidden()
    ana.field("Saved options").set_input_files(saved.value.path())
    ana.field("Skip refused rows").select_option("yes")
    ana.press("Show the plan")
    expect(ana.page.locator(".plan")).to_contain_text("new 3 samples in 1 series")
    ana.check("import-plan")
    file.write_text(f"{table}y;3\n")
    ana.press("Show the plan")
    expect(ana.page.get_by_role("alert")).to_contain_text("choose it again")
    ana.field("File").set_input_files([])
    ana.field("File").set_input_files(file)
    ana.press("Show the plan")
    ana.press("Record 3 samples")
    expect(ana.page.locator("main")).to_contain_text("Recorded 3 samples, in 1 transaction")
    samples = ana.twins__samples(pump, ana.twins__get(pump).series[0].name)
    assert [value for _, value in samples] == [73.9, 74, 1]


@full
def test_an_answer_stays_chosen_when_another_sheet_has_its_question(ana, tmp_path):
    book = openpyxl.Workbook()
    for sheet in (book.active, book.create_sheet("Cave2")):
        sheet.append(["Time", "Temp (°C)", "Flow (l/s)"])
        sheet.append(["1/2/2026 08:00", 4.5, 12])
    book.save(file := tmp_path / "caves.xlsx")
    pump = ana.twin(model="")
    ana.page.get_by_role("link", name="Import").click()
    ana.page.wait_for_url("**/import")
    settle(ana.page)
    ana.upload("File", file, file.read_bytes())
    ana.press("Show the plan")
    for name in ("Cave2", "day first"):
        ana.page.get_by_role("radio", name=name).check()
    ana.field("Twin").fill(pump)
    ana.press("Show the plan")
    expect(ana.page.locator(".inquiry")).to_contain_text("You chose another table")
    ana.press("Show the plan")
    expect(ana.page.locator(".plan")).to_contain_text("2026-02-01")
    ana.check("import-sheet")


@full
def test_a_building_model_is_imported_and_an_older_export_needs_a_decision(ana, tmp_path):
    main = ana.page.locator("main")
    for walls, day in (("abc", "02"), ("ab", "01")):
        ana.open("/import")
        expect(main).to_contain_text("Brick, Ditto, EPCIS, FHIR, IFC")
        values = {each: {"Width": 200} for each in walls}
        text = ifc_text(tmp_path.name, values, exported=f"2026-05-{day}T10:00:00")
        plan_of(ana, tmp_path / "porch.ifc", text)
        if day == "01":
            expect(ana.page.get_by_role("alert")).to_contain_text("was exported at 2026-05-01")
            ana.field("On a conflict").select_option("write")
            ana.press("Show the plan")
            expect(main).to_contain_text("Have an admin import this file too.")
        ana.page.get_by_role("button", name="Record").click()
        expect(ana.page.get_by_role("link", name="Show the design porch")).to_be_visible()
    ana.twins__update(guid(tmp_path.name, "c"), set={"ifc/removed": True})
    ana.open(f"/twins/{guid(tmp_path.name, 'c')}")
    expect(main).to_contain_text("removed from its design")
    ana.open(f"/twins/{guid(tmp_path.name, 'a')}")
    expect(main).to_contain_text("ground floor")


def plan_of(ana, file, *lines):
    ana.upload("File", file, "\n".join([*lines, ""]).encode())
    ana.press("Show the plan")


def after_first_import(ana, tmp_path, *earlier):
    pump = ana.twin(model="")
    ana.open("/import")
    plan_of(ana, tmp_path / "first.csv", "Time,Sensor,Temp", *earlier, "2026-03-14T08:00Z,oak,10.5")
    ana.page.locator(".inquiry").get_by_label("Twin", exact=True).fill(pump)
    ana.press("Show the plan")
    ana.page.get_by_role("button", name="Record").click()
    expect(ana.page.locator("main")).to_contain_text("Recorded")
    return pump


@full
def test_a_choice_below_the_plan_settles_a_second_sensor_for_that_file_alone(ana, tmp_path):
    pump = after_first_import(ana, tmp_path, "2026-03-14T07:00Z,oak,9.5")
    rows = "07:00Z,oak,9.5", "08:00Z,oak,10.5", "09:00Z,oak,11.5", "09:00Z,ash,30.5"
    lines = "Time,Sensor,Temp", *(f"2026-03-14T{it}" for it in rows)
    ana.page.get_by_text("More options").click()
    ana.field("Columns that name sensors, one a line").fill("Sensor")
    for name, is_applied in (("a.csv", False), ("b.csv", True), ("c.csv", True)):
        plan_of(ana, tmp_path / name, *lines)
        expect(ana.page.locator(".plan")).to_contain_text(name)
        expect(ana.page.get_by_role("radio", checked=True)).to_have_count(0)
        ana.page.get_by_role("radio").first.check()
        if is_applied:
            ana.check("import-stopped")
            ana.press("Update the plan")
            expect(ana.page.get_by_role("button", name="Record")).to_be_visible()
    with ana.page.expect_download() as saved:
        ana.press("Save the options")
    assert "oak/*=*" in saved.value.path().read_text()
    ana.press("Record 2 samples")
    expect(ana.page.locator("main")).to_contain_text("Recorded")
    assert [value for _, value in ana.twins__samples(pump, "Temp")] == [9.5, 10.5, 11.5]


@full
def test_a_choice_about_a_conflict_holds_for_one_twin_and_may_take_a_reason(ana, tmp_path):
    pump = after_first_import(ana, tmp_path)
    plan_of(ana, tmp_path / "a.csv", "Time,Temp", "2026-03-14T08:00Z,12.5")
    ana.page.get_by_role("radio").first.check()
    ana.press("Update the plan")
    expect(ana.field("On a conflict")).to_have_value("skip")
    ana.field("Twin").fill("another")
    ana.press("Show the plan")
    expect(ana.field("On a conflict")).to_have_value("")
    ana.field("Twin").fill(pump)
    ana.press("Show the plan")
    ana.page.get_by_role("radio").last.check()
    ana.page.locator(".inquiry").get_by_role("textbox").fill("calibrated")
    ana.press("Update the plan")
    expect(ana.field("Reason to correct conflicting readings")).to_have_value("calibrated")
    ana.page.get_by_role("button", name="Record").click()
    expect(ana.page.locator("main")).to_contain_text("Recorded")
    assert [value for _, value in ana.twins__samples(pump, "Temp")] == [12.5]
