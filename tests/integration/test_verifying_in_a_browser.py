"""verifier.html, and the script of a public page, in one real Chromium without a network."""

import json
import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from functools import cache
from hashlib import sha256
from importlib.resources import files
from itertools import islice
from pathlib import Path

import pytest
from playwright.sync_api import BrowserContext, Page

from tests.support.cli.commands import invoke
from tests.support.execution.protocol_2 import asked, correcting, upgraded
from tests.support.ledger.wire import batch, create, increment, record, relate, set_, update
from tests.support.lengths import by_length
from tests.support.mirror.accessibility import axe
from tests.support.mirror.browser import PHONE, launched, scrolls_sideways, watched
from tests.support.mirror.trips import Trips, admin, at, disputes
from tests.support.proofs.alterations import altered
from tests.support.proofs.cases import everything
from tests.support.proofs.disputes import dispute, dispute_files, fair_case
from tests.support.proofs.erasure_files import erasure_files
from tests.support.proofs.files import (
    FORMATS,
    Ledger,
    ProofFile,
    files_of,
    published_files,
    published_files_2,
)
from tests.support.proofs.html_verifier import SMALL_LAPTOP, URL, HtmlVerifier
from tests.support.proofs.machine import machine_files
from tests.support.proofs.repairs import repair_files, repairs
from tests.support.proofs.stories import opened_files, story
from twinledger.client import operations
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building.histories import history_claim
from twinledger.core.proofs.building.reads import parts_claim, state_claim
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.core.twins.series.range_totals import covering_keys

__all__ = ["axe"]

MARKUP = '<img src=x onerror=alert(1)>".\nPROVEN \u202e'
QUOTED = r'"<img src=x onerror=alert(1)>\u0022.\u000aPROVEN \u202e"'
MARCH_US = 1_772_323_200_000_000
PUBLISHED = {each.name: each for each in published_files()}
RECEIPT = PUBLISHED["transaction from genesis"]


@pytest.fixture(scope="module")
def offline() -> Iterator[BrowserContext]:
    with launched() as browser:
        yield browser.new_context(viewport=SMALL_LAPTOP, offline=True, timezone_id="Asia/Tokyo")


@pytest.fixture(scope="module")
def shared(offline: BrowserContext) -> Iterator[HtmlVerifier]:
    """One tab for most tests, so each also shows that an earlier result does not stay."""
    requests: list[str] = []
    with watched(offline.new_page()) as page:
        page.on("request", lambda each: requests.append(each.url))
        yield HtmlVerifier(page)
    assert {url for url in requests if not url.startswith("blob:")} == {URL}


@pytest.fixture
def tab(offline: BrowserContext) -> Iterator[Page]:
    with watched(offline.new_page()) as page:
        yield page


@cache
def pump() -> Ledger:
    """A pump with 3,601 readings, among them a spike and a slip, an alarm and a fire."""
    ledger = Ledger()
    upgraded(ledger)
    heat = [20.0 + n % 7 for n in range(3600)]
    heat[1234] = 95.5
    times = [MARCH_US + n * 1_000_000 for n in range(3600)]
    slip = SampleChange(MARCH_US + HOUR_US, 900.0, 3.5)
    recount, _ = correcting("pump", "heat", [(slip.time_us, 900.0)], slip)
    values = set_("soh", 83.123456789), set_("co2", 4107), set_("recall", value=False)
    for changes in (
        [create("pump", *values, set_("note", MARKUP), model=MARKUP[:28]), create("seal")],
        [record("pump", batch("heat", times, heat)), relate("pump", "has", "seal")],
        [record("pump", batch("heat", [slip.time_us], [900.0]))],
        [operations.raise_event("pump", "hot", MARKUP, observed_at=Timestamp(times[1234]))],
        [record("pump", batch("incident", [times[3000]], ["fire"]))],
        [recount, operations.correct_samples("pump", "heat", [slip], MARKUP[:29])],
        [update("pump", set_("status", "failed"))],
        [update("pump", increment("starts", 2)), update("pump", increment("starts", 5))],
    ):
        assert ledger.submit(*changes).committed, ledger.newest.refusals
    return ledger


def passport(disclosed=everything) -> ProofFile:
    return pump().file("pump", history_claim(pump().builder(), TwinId("pump"), None, disclosed))


def command_says(file: ProofFile, folder: Path) -> list[str]:
    """Returns the first section of `twinledger verify`, without its indent."""
    words = ["--chain-id", file.chain_id.hex()] if file.chain_id else []
    given = {"--trusted-head": file.head, "--recovery": file.recovery, "--file": file.attached}
    for option, raw in given.items():
        if raw is not None:
            path = folder / option.removeprefix("--").replace("file", "attached")
            path.write_bytes(raw)
            words += [option, str(path)]
    (folder / "proof").write_bytes(file.raw)
    done = invoke("verify", str(folder / "proof"), *words)
    return [line.strip() for line in (done.stdout + done.stderr).split("\n\n")[0].splitlines()]


def agreed(verifier: HtmlVerifier, file: ProofFile, folder: Path) -> str:
    """Asserts that the page has the command's verdict and overview, and returns the verdict."""
    verdict, *overview = command_says(file, folder)
    assert verifier.check(file) == verdict, file.name
    assert verifier.texts("#answer > p, #overview p, #reason p:not(.note, :has(b))") == overview, (
        file.name
    )
    return verdict


# Verdicts.


def test_every_published_proof_is_proven_in_the_words_of_the_command(shared, tmp_path):
    some = [*PUBLISHED.values()][by_length(2, 0) :: by_length(16, 1)]
    assert {agreed(shared, each, tmp_path) for each in some} == {"PROVEN"}


@pytest.mark.full
def test_every_kind_of_file_with_awkward_values_is_drawn(shared, tmp_path):
    assert {agreed(shared, each, tmp_path) for each in files_of(story(2))} == {"PROVEN"}
    verdicts = [agreed(shared, each, tmp_path) for each in opened_files(story(2))]
    assert sorted(verdicts) == ["NOT PROVEN"] * 3 + ["PROVEN"] * 3


def test_altered_files_are_not_proven_and_show_nothing_of_their_content(shared, tmp_path):
    hot = passport()
    cooled = replace(hot, raw=hot.raw.replace(b"fire", b"fine"))
    for file in (cooled, replace(hot, raw=b"")):
        assert agreed(shared, file, tmp_path) == "NOT PROVEN"
        assert shared.texts("#result h2") == ["Why not"]


@pytest.mark.full
def test_files_altered_at_random_get_the_verdict_of_the_command(shared, tmp_path):
    some = islice(altered([*PUBLISHED.values()], seed=1), 30)
    verdicts = [agreed(shared, each, tmp_path) for each in some]
    # A few stay true: a file may leave out a transaction, or list a trace in another order.
    assert verdicts.count("NOT PROVEN") >= 27


def test_another_chain_id_is_not_proven_and_the_right_one_is_never_named(shared):
    assert shared.check(RECEIPT, chain_id="ab" * 32) == "NOT PROVEN"
    assert "PROOF_WRONG_CHAIN" in shared.texts("#reason")[0]
    assert RECEIPT.chain_id.hex()[:8] not in shared.page.content()


@pytest.mark.full
def test_a_recovery_file_shows_that_a_block_was_discarded(shared):
    recovery = b64decode(json.loads((FORMATS / "bundles.json").read_bytes())["recovery"]["file"])
    assert shared.check(replace(PUBLISHED["twin from genesis"], recovery=recovery)) == "NOT PROVEN"
    assert "PROOF_TRUNCATED" in shared.texts("#reason")[0]


# The form.


@pytest.mark.parametrize(
    ("typed", "answer"),
    [
        (" {0:.32}-\n\u200b{1} ", "PROVEN"),
        ("", "Paste the chain id. Without it, a forged file cannot be told from a real one."),
        ("{1}", "A chain id has 64 characters, but this has 32."),
        ("O{0}", 'A chain id has only 0 to 9 and a to f, but this has "O".'),
    ],
)
def test_a_chain_id_may_be_pasted_from_a_letter(shared, typed, answer):
    digits = RECEIPT.chain_id.hex()
    assert shared.check(RECEIPT, chain_id=typed.format(digits.upper(), digits[32:])) == answer


def test_a_dropped_file_replaces_the_result_at_once(shared):
    assert shared.check(RECEIPT) == "PROVEN"
    meanwhile = shared.page.evaluate("""() => {
        const dataTransfer = new DataTransfer();
        dataTransfer.items.add(new File(["no proof"], "PROVEN\u202e.pdf"));
        document.body.dispatchEvent(new DragEvent("drop", {dataTransfer, bubbles: true}));
        return [document.title, document.body.innerText];
    }""")
    assert "PROVEN" not in "".join(meanwhile)
    assert shared.verdict() == "NOT PROVEN"
    assert shared.texts("#file-name") == [r'"PROVEN\u202e.pdf"']


@pytest.mark.full
def test_editing_the_chain_id_removes_the_verdict(shared):
    assert shared.check(RECEIPT, chain_id="ab" * 32) == "NOT PROVEN"
    shared.page.press("#chain-id", "Backspace")
    assert shared.texts("#verdict, #result") == ["", ""]


@pytest.mark.full
def test_a_check_that_never_ends_can_be_cancelled_and_has_a_time_limit(tab):
    # No file is slow enough, so the worker never gets its request. The timer is fired by hand.
    tab.add_init_script("""
        Worker.prototype.postMessage = () => {};
        const terminate = Worker.prototype.terminate;
        Worker.prototype.terminate = function () { terminate.call(this); window.ended = true; };
        window.setTimeout = (call, ms, ...rest) => { window.expire = () => call(...rest) ?? ms; };
    """)
    verifier = HtmlVerifier(tab)
    verifier.start(RECEIPT)
    tab.keyboard.press("Enter")  # Cancel has the focus
    assert (tab.evaluate("window.ended"), tab.is_visible("#form")) == (True, True)
    verifier.start(RECEIPT)
    assert tab.evaluate("expire()") == 600_000
    assert verifier.verdict() == "Not checked"


@pytest.mark.full
def test_without_scripts_the_page_says_what_to_do(offline):
    with offline.browser.new_context(java_script_enabled=False, offline=True) as preview:
        page = preview.new_page()
        page.goto(URL)
        text = page.inner_text("body")
    assert "open this one with a current browser" in text
    assert "chain id" not in text


@pytest.mark.full
def test_the_policy_of_the_page_allows_no_connection(offline):
    with offline.new_page() as page:
        page.goto(URL)
        refused_by = page.evaluate("""() => new Promise((done) => {
            addEventListener("securitypolicyviolation", (event) => done(event.violatedDirective));
            fetch("data:,").then(() => done("nothing"), () => {});
        })""")
    assert refused_by == "connect-src"


# The timeline and the charts.


def test_a_case_says_on_its_first_screen_who_warned_before_the_failure(shared, tmp_path):
    assert agreed(shared, dispute().file("fair case", fair_case()), tmp_path) == "PROVEN"
    *_, alarm, fire = shared.on_first_screen("#timeline tr.alarm, #timeline tr.sample")
    assert alarm.startswith("1 2 March 2026 01:00:00 UTC Alarm: hot · company: utility the rule")
    assert "10 hours and 12 minutes after the alarm hot, which was recorded first." in fire
    assert shared.texts("#signers summary") == [
        "Signed by 2 of its 2 companies: maker and utility."
    ]
    assert shared.texts("figure h2") == [
        "pack-7's heat, in degreeCelsius",
        'pack-7\'s soh ("State of health"), in percent',
    ]


def test_verdict_answer_and_chart_are_on_the_first_screen_and_the_rest_is_folded(tab):
    private = {each.name: each for each, _ in published_files_2("bundles-3.json")}
    case = dispute().file("fair case", fair_case())
    verifier = HtmlVerifier(tab)
    for file, has_chart, has_alarm in (
        (RECEIPT, False, False),
        (private["erased and expired"], True, False),
        (passport(), True, True),
        (case, True, True),
    ):
        verifier.check(file)
        for size in (SMALL_LAPTOP, PHONE):
            tab.set_viewport_size(size)
            assert len(verifier.on_first_screen("#verdict, #answer, #chart")) == 2 + has_chart
        assert tab.is_visible("#answer.alarmed") == has_alarm
        assert tab.locator(":is(#signers, #limits, #words, #identity):not([open])").count() == 4


def test_a_caveat_about_this_very_case_is_not_folded(shared):
    shared.check(dispute().file("fair case", fair_case()))
    assert "1 sample was CORRECTED" in shared.page.inner_text("#caveats")
    assert "recorded LATER" in shared.page.inner_text("#timeline")
    assert not shared.page.is_visible("#overview p")


WHO_HAD_IT = {
    "goes-on": ("It began with polar", ["polar", "20 min", "swift", "30 min"]),
    "second-leg": ("swift had it the whole time", ["swift", "55 min"]),
    "before-pickup": ("utility (the owner) had it the whole time", ["utility", "45 min"]),
    "corrected-away": ("It began with polar", ["polar", "20 min", "swift", "30 min"]),
    "twice": ("again at 13:00 with swift", ["polar", "40 min", "swift", "60 min"]),
    "gap": ("No readings for 70 minutes", ["polar", "10 min", "swift", "70 min"]),
    "unseen-start": ("last good reading was at 09:00, with polar", ["swift", "60 min"]),
    "taken-over": ("polar did NOT sign", ["polar", "20 min", "swift", "30 min"]),
    "GEN-9": (
        '12:00: "bent". The rule was set after the readings. Readings recorded by utility/admin.',
        ["polar", "50 min"],
    ),
    "GEN-8": ("time. RESERVATION by swift.", ["polar", "50 min"]),
}


def received_with(trips: Trips, box: str, reservation: str) -> None:
    trips.hand_over(trips.box(box), "polar", at("08:00"))
    over = operations.hand_over(box, "polar", "swift", at=Timestamp(at("12:00")))
    offer = asked(trips, over, parties=["member:swift"], by=admin("polar"))
    trips.run(operations.approve(offer.number, offer.hash, reservation), by=[admin("swift")])
    trips.log(box, ("09:40", "10:30"))


def test_the_first_screen_names_who_had_the_box_in_60_words_above_a_chart(tab, tmp_path):
    with closing(Trips(tmp_path / "mirror.sqlite")) as trips:
        received_with(trips, "GEN-9", "bent")
        received_with(trips, "GEN-8", "bent " * 40 + "frame")
        every = {box: trips.evidence(box) for box in ("GEN-9", "GEN-8")} | disputes(trips)
        cases = {box: trips.file(each) for box, each in every.items()}
    verifier = HtmlVerifier(tab)
    for box, (words, legs) in WHO_HAD_IT.items():
        assert verifier.check(cases[box]) == "PROVEN"
        for size in (SMALL_LAPTOP, PHONE):
            tab.set_viewport_size(size)
            above = " ".join(verifier.on_first_screen("#bar, #answer > p"))
            assert words in above
            assert len(above.split()) <= 60
            chart = tab.locator("#trip svg:visible")
            assert sum(map(chart.bounding_box().get, ("y", "height"))) <= size["height"]
            assert chart.locator("text.limit").all_text_contents() == [
                "\N{EN DASH} " * 2 + "limit 8"
            ]
            assert chart.locator("text.held").all_text_contents() == legs
            assert not scrolls_sideways(tab)
        assert "The readings were recorded by utility/admin." in tab.inner_text("#trip")
    (warning,) = verifier.texts("#caveats p")  # a name in capitals is no warning
    assert warning.endswith('bent frame".')
    spans = tab.locator("#answer > p > span")
    weights = spans.evaluate_all("all => all.map(it => getComputedStyle(it).fontWeight)")
    assert (weights[0], weights[-1]) == ("700", "400")


@pytest.mark.full
def test_a_warning_that_was_dated_back_is_marked_and_every_case_is_drawn(shared, tmp_path):
    cases = {each.name: each for each in dispute_files()} | machine_files()
    assert {agreed(shared, each, tmp_path) for each in cases.values()} == {"PROVEN"}
    shared.check(cases["dated back"])
    assert "recorded LATER than a change of pack-7's note" in shared.texts(".alarm .remark")[0]
    assert "which was recorded LATER" in shared.texts(".sample .remark")[0]
    assert "New value: note · company: utility" in shared.texts(".value .label")
    shared.check(repair_files()["swap"])
    labels = [each.partition(":")[0] for each in shared.texts("#timeline .label")]
    assert labels == ["Linked", "Link removed", "Linked"]


def test_a_history_marks_an_alarm_that_is_dated_just_before_a_failed_state(shared):
    ledger = repairs()
    claim = history_claim(ledger.builder(), TwinId("pack-7"), None, lambda *_: True)
    assert shared.check(ledger.file("", claim)) == "PROVEN"
    assert shared.texts(".alarm .remark")[:2] == [
        " It was recorded first, before every later-dated entry of the timeline.",
        (
            " It was recorded LATER than a change of pack-7's state, which is dated less than a"
            " minute after it."
        ),
    ]
    assert shared.page.title() == "PROVEN - pack-7 - twinledger verifier"


def test_only_a_rejection_is_announced_as_one(shared):
    announced = []
    for name in ("block", "case of a part"):
        assert shared.check(machine_files()[name]) == "PROVEN"
        announced.append(shared.page.is_visible("#rejection"))
    assert announced == [True, False]


def test_a_history_has_its_alarm_and_its_incident_with_both_times(shared):
    file = passport()
    assert shared.check(file) == "PROVEN"
    alarm, incident = shared.on_first_screen("#timeline tr.alarm, #timeline tr.sample")
    recorded = r"\. 22 November 2026 \d\d:\d\d:\d\d UTC, block \d+"
    assert re.fullmatch(
        r"1 1 March 2026 00:20:34 UTC Alarm: hot · company: utility .*" + recorded, alarm
    )
    assert re.match(
        r'2 1 March 2026 00:50:00 UTC Reading: .* "fire" .* 29 minutes after the alarm',
        incident,
    )
    assert shared.on_first_screen("#alarms") == ["Alarms in this file: hot."]
    assert shared.texts("#chart .large .flag") == ["1", "2"]
    assert 'set pump\'s status to "failed"' in shared.texts("#timeline .value")[0]
    assert shared.texts("#identity code") == [file.chain_id.hex(), sha256(file.raw).hexdigest()]


def test_a_chart_keeps_the_extremes_counts_corrections_and_joins_no_dots(shared):
    assert shared.check(passport()) == "PROVEN"
    heat, starts = shared.texts("figcaption")
    assert "lowest 3.5, highest 95.5" in heat
    assert "lowest 2, highest 7" in starts
    assert "at the time when it was recorded" in starts
    dots = shared.page.get_attribute("#chart .large .dots", "d")
    assert re.fullmatch(r"(M[\d.]+ [\d.]+h0){700,1404}", dots)


@pytest.mark.full
def test_what_a_history_leaves_out_is_neither_drawn_nor_passed_over(shared):
    sums = pump().size - 1
    assert shared.check(passport(lambda height, _: height == sums)) == "PROVEN"
    assert shared.texts("figure") == []
    assert "changes, whose content is not in this file" in shared.texts("#omissions li")[0]


@pytest.mark.full
def test_totals_are_drawn_as_one_bar_for_each_period_with_readings(shared):
    keys = covering_keys("pump", "heat", MARCH_US, MARCH_US + 5 * HOUR_US, hourly=True)
    claim = state_claim(pump().builder(), [each.encode() for each in keys])
    assert shared.check(pump().file("totals", claim)) == "PROVEN"
    assert shared.page.get_attribute("#chart .large .ranges", "d").count("M") == 2
    assert "lowest 3.5, highest 95.5" in shared.texts("figcaption")[0]


def test_markup_in_a_value_a_model_a_reason_or_a_file_name_stays_text(shared):
    assert shared.check(passport(), name="<img src=x>.proof") == "PROVEN"
    shared.page.click("#details summary")
    shared.page.wait_for_selector("#details div p")
    model, reason = QUOTED[:29] + '"', QUOTED[:35] + '"'
    assert {QUOTED, model, reason} <= set(shared.texts("#timeline bdi.quoted"))
    assert shared.page.locator("img").count() == 0
    assert "\u202e" not in shared.page.inner_text("body")


@pytest.mark.full
def test_the_page_is_accessible_fits_a_phone_and_prints_only_the_result(offline, axe):
    tab = offline.new_page()  # not watched: the page's policy refuses a style of axe's
    verifier = HtmlVerifier(tab)
    assert axe(tab) == []
    assert verifier.check(passport()) == "PROVEN"
    assert axe(tab) == []
    tab.set_viewport_size(PHONE)
    assert not scrolls_sideways(tab)
    tops = [tab.locator(it).bounding_box()["y"] for it in ("#answer", "#timeline", "#limits")]
    assert tops == sorted(tops)
    tab.evaluate("dispatchEvent(new Event('beforeprint'))")
    tab.emulate_media(media="print")
    assert tab.locator("button:visible, input:visible").count() == 0
    assert tab.is_visible("#identity dl")
    tab.close()


# The script of a public page, on a page that the test makes up.

SCRIPT = files("twinledger.portal.public").joinpath("static/verify.js").read_bytes()
PAGE = """<!doctype html><meta charset="utf-8"><link rel="icon" href="data:,">
<main data-twin="pump"><h1 data-field="id">pump</h1><b data-field="owner">utility</b>
<i data-key="reported/soh">83.1235</i> <i data-key="reported/co2">4&#8239;107</i>
<i data-key="reported/recall" data-word-for="no">no recall</i>
<i data-key="relationship/has/seal">seal</i>
<i data-key="reported/co2" data-field="company">utility</i>
<dl><dt>Price</dt><dd>not recorded</dd></dl>
</main><section id="verify" data-proof="/proof" data-twin="pump" data-height="{height}">
<button id="verify-button" data-script="/verify.js" hidden>Verify</button>
<div id="verify-result"></div></section>
<code id="chain-id">{chain_id}</code>"""
LOADER = files("twinledger.portal.public").joinpath("static/loader.js").read_text("utf-8")
KEYS = [b"relationship/has/seal", b"reported/co2", b"reported/recall", b"reported/soh"]


@pytest.fixture(scope="module")
def visitor(offline: BrowserContext) -> Iterator[Page]:
    with offline.new_page() as page:
        yield page


def press_verify(page: Page, *edits: str, twin="pump", address="pump", proof=None) -> list[str]:
    """Opens the public page with texts replaced in pairs, and returns the lines of the result."""
    file = pump().file("", parts_claim(pump().builder(), {twin: KEYS if twin == "pump" else []}))
    html = PAGE.format(height=pump().size - 1, chain_id=file.chain_id.hex())
    for old, new in zip(edits[::2], edits[1::2], strict=True):
        assert old in html
        html = html.replace(old, new)
    answers = {
        "proof": proof or {"body": file.raw},
        "verify.js": {"body": SCRIPT, "content_type": "text/javascript"},
        "code": {
            "body": f"{html}<script type=module>{LOADER}</script>",
            "content_type": "text/html",
        },
    }
    page.route("**", lambda route: route.fulfill(**answers[route.request.url.rsplit("/")[-1]]))
    page.goto(f"http://localhost/p/{address}/code")
    page.dispatch_event("#verify-button:visible", "click")
    result = page.wait_for_selector("#verify-result[data-state]:not([data-state=working])")
    page.unroute("**")
    return [line for line in result.inner_text().splitlines() if line]


def test_a_true_public_page_is_proven_with_its_signers_and_what_the_site_adds(visitor):
    verdict, values, gaps, signers, *_ = press_verify(visitor)
    assert verdict == "The record is genuine"
    assert values.startswith("This page has 3 values as the ledger held them on ")
    assert gaps.startswith('NOT checked: pump\'s "Price" (not recorded). The ledger may hold')
    assert "83.1235 (recorded as 83.123456789)" in visitor.inner_text("main")
    assert values.endswith(f"UTC (block {pump().size - 1}).")
    assert signers == "Signed by 2 of its 2 companies: maker and utility."
    assert "Compare it with a label's" in visitor.text_content("#verify-result details")
    assert "no recall (recorded as no)" in visitor.inner_text("main")


def test_every_edit_of_a_public_page_is_named(visitor):
    edits = ("83.1235", "83.1", "4&#8239;107", "4,107", '"no"', '"yes"', "y</b>", "ys</b>")
    edits += ("not recorded", "no")
    lines = press_verify(visitor, *edits, 'data-key="relationship/has/seal"', "")
    assert lines == [
        "NOT PROVEN",
        "Do not rely on this page.",
        'As pump\'s owner the page shows "utilitys", but the proof shows "utility".',
        'As pump\'s reported/soh the page shows "83.1", but the proof shows 83.123456789.',
        'As pump\'s reported/co2 the page shows "4,107", but the proof shows 4107.',
        'As pump\'s reported/recall the page shows "yes", but the proof shows false.',
        "The page leaves out pump's relationship/has/seal, which the proof shows.",
        'As pump\'s "Price" the page shows "no", but the proof shows nothing.',
    ]
    assert visitor.locator("[data-proven=yes]").count() == 0


@pytest.mark.full
@pytest.mark.parametrize(
    ("edits", "options", "verdict", "cause"),
    [
        ((), {"twin": "seal"}, "NOT PROVEN", "not that of a page about pump"),
        ((">pump</h1>", ">seal</h1>"), {}, "NOT PROVEN", "As pump's id the page shows"),
        ((), {"address": "seal"}, "NOT PROVEN", "its address names seal"),
        (('chain-id">', 'chain-id">0'), {}, "NOT PROVEN", "64 hex digits"),
        ((), {"proof": {"body": RECEIPT.raw}}, "NOT PROVEN", "PROOF_WRONG_CHAIN"),
        ((), {"proof": {"status": 503}}, "Not checked", "the site answered 503"),
        (("4&#8239;107", "4", 'height="', 'height="1" x="'), {}, "Not checked", "Reload it"),
    ],
)
def test_a_public_page_without_its_own_proof_is_not_proven(visitor, edits, options, verdict, cause):
    first, *rest = press_verify(visitor, *edits, **options)
    assert (first, cause in " ".join(rest)) == (verdict, True), rest


def test_a_private_series_with_a_gap_is_proven_only_in_part(shared: HtmlVerifier):
    private = {each.name: each for each, _ in published_files_2("bundles-3.json")}
    assert shared.check(private["erased and expired"]) == "PROVEN IN PART"
    assert "WITH GAPS" in shared.texts("#chart")[0]
    assert shared.check(private["samples"]) == "PROVEN"


def test_an_erasure_file_says_who_destroyed_what_and_who_keeps_a_part(shared: HtmlVerifier):
    confirmed, *_, unconfirmed = (each for each, _ in erasure_files())
    assert shared.check(confirmed) == "PROVEN"
    [text] = shared.texts("#result")
    assert "telemetry/flow and telemetry/heat as of" in text, "a retention is no erasure"
    assert "STILL HELD: utility may keep data of telemetry/flow and telemetry/kept." in text
    assert shared.check(unconfirmed) == "NOT PROVEN"
    assert "it lacks the word of utility" in shared.texts("#result")[0]
