"""The texts of a form's fields, and the values that they are read as."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from tests.support.twins import build
from twinledger.bulk.tables.mapping import TABLE_OPTIONS
from twinledger.client import Code, LedgerError, Timestamp
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.twins.models.describing import own_parts
from twinledger.portal.explorer.acting.uploads import plain_name
from twinledger.portal.explorer.editing import import_options, shapes
from twinledger.portal.explorer.editing.entries import ABSENT, Entry, Locale
from twinledger.portal.explorer.editing.shapes import Shapes
from twinledger.portal.explorer.pages.acting.work_orders import endings
from twinledger.portal.explorer.vocabulary import PLAIN, Vocabulary

ENGLISH, GERMAN = Locale(UTC, True), Locale(ZoneInfo("Europe/Berlin"), False)


def at(*parts):
    return Timestamp(int(datetime(*parts, tzinfo=UTC).timestamp()) * 10**6)


def typed(kind, text, locale=ENGLISH, drawn=ABSENT):
    return Entry("v", shapes.plain(kind, "Flow"), locale, drawn).read({"v.0": text})


def shape_of(schema):
    model = build.model("dtmi:acme:Pump;1", build.prop("p", schema))
    parts = {each.path: each for each in own_parts(model)}
    return Shapes(Vocabulary(model.id, parts=parts)).of_key("reported/p")


@pytest.mark.parametrize(
    ("kind", "text", "locale", "value"),
    [
        ("double", "12,5", ENGLISH, 12.5),
        ("double", " 12.5 ", GERMAN, 12.5),
        ("double", "12", ENGLISH, 12.0),
        ("double", "0,125", ENGLISH, 0.125),
        ("double", "1.234", ENGLISH, 1.234),
        ("double", "1,2340", GERMAN, 1.234),
        ("double", "1.234,5", ENGLISH, 1234.5),
        ("double", "1,234.5", GERMAN, 1234.5),
        ("double", "\N{MINUS SIGN}3e2", ENGLISH, -300.0),
        ("long", "1 000 000", ENGLISH, 1_000_000),
        ("long", "9007199254740993", ENGLISH, 2**53 + 1),
        ("string", " 0071", ENGLISH, " 0071"),
        ("boolean", "1", ENGLISH, False),
        ("time", "8:30", ENGLISH, "08:30:00"),
        ("date", "2028-02-29", ENGLISH, "2028-02-29"),
        ("dateTime", "2026-07-01T12:00", GERMAN, at(2026, 7, 1, 10)),
        ("json", '[1, "a"]', ENGLISH, [1, "a"]),
    ],
)
def test_a_text_is_read_as_the_type_of_its_field(kind, text, locale, value):
    result = typed(kind, text, locale)
    assert (result, type(result)) == (value, type(value))


@pytest.mark.parametrize(
    ("kind", "text", "locale", "words"),
    [
        ("double", "1,000", ENGLISH, "write 1000, or 1,0000 for decimals"),
        ("double", "1,234", GERMAN, "thousands or decimals"),
        ("double", "1.000", ENGLISH, "thousands or decimals"),
        ("double", "1.234", GERMAN, "write 1234, or 1.2340"),
        ("long", "1,000", ENGLISH, "write 1000"),
        ("double", "1,2,3", ENGLISH, "not a number"),
        ("double", "12 bar", ENGLISH, "without a unit"),
        ("double", "NaN", ENGLISH, "not a number"),
        ("double", "1e999", ENGLISH, "too large"),
        ("double", "9" * 399, ENGLISH, "too large"),
        ("long", "12.5", ENGLISH, "not an integer"),
        ("long", "9" * 19, ENGLISH, "not a whole number"),
        ("integer", "3000000000", ENGLISH, "32 bits"),
        ("boolean", "2", ENGLISH, "none of its options"),
        ("date", "2026-02-29", ENGLISH, "not a date"),
        ("duration", "2h", ENGLISH, "like P1DT2H30M"),
        ("dateTime", "2026-10-25T02:30", GERMAN, "Europe/Berlin skip or repeat"),
        ("dateTime", "2026-03-29T02:30", GERMAN, "skip or repeat"),
        ("dateTime", "2026-03-08T00:00", Locale(ZoneInfo("America/Havana"), True), "skip"),
        ("json", "{'a': 1}", ENGLISH, "no JSON"),
        ("json", "[" * 5000, ENGLISH, "no JSON"),
    ],
    ids=lambda each: each[:12] if isinstance(each, str) else "",
)
def test_a_doubtful_text_is_refused_with_its_field(kind, text, locale, words):
    with pytest.raises(LedgerError, match=words) as raised:
        typed(kind, text, locale)
    code = Code.NOT_FINITE if text == "NaN" or words == "too large" else Code.BAD_VALUE
    assert (raised.value.code, "“Flow”" in raised.value.detail) == (code, True)


def test_a_field_converts_a_typed_unit_or_refuses_it():
    entry = Entry("v", shapes.Shape("long", "Heat", unit="degreeCelsius"), GERMAN)
    assert repr(entry.read({"v.0": "212,0 °F"})) == "100"
    assert entry.read({"v.0": "212 degreeFahrenheit"}) == 100
    with pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        entry.read({"v.0": "3 bar"})


def test_a_field_and_its_model_both_see_a_difference_of_temperatures_in_a_name():
    model = build.model("dtmi:acme:Pump;1", build.prop("deltaT", "double"))
    model.contents[0].property.quantity.unit = "degreeCelsius"
    resolved = ResolvedModel(model.id, {model.id: model}, {})
    shape = Shapes(Vocabulary(model.id, parts=resolved.parts)).of_key("reported/deltaT")
    fitted = resolved.fit(Slot.REPORTED, "deltaT", 9, unit="°F")
    assert Entry("v", shape, ENGLISH).read({"v.0": "9 °F"}) == fitted == 5


@pytest.mark.parametrize(
    ("text", "words"), [("1,234 m", "write 1234 m, or 1,2340 m"), ("2 in", "comes to 50.8 milli")]
)
def test_the_refusal_of_a_measure_keeps_its_unit(text, words):
    with pytest.raises(LedgerError, match=words):
        Entry("v", shapes.Shape("long", "Gap", unit="millimetre"), GERMAN).read({"v.0": text})


def test_only_the_touched_fields_of_an_object_replace_those_of_its_newest_value():
    drawn = {"since": Timestamp(1_500), "bar": 1.234, "text": "a\r\nb", "size": 1, "old": True}
    entry = Entry("v", Shapes(PLAIN).of_value(drawn, "Box"), GERMAN, drawn)
    texts = {each.name: each.text for each in entry.leaves()}
    assert [*texts.values()] == ["1970-01-01T01:00", "1.234", "a\nb", "1", "0"]
    assert entry.read(texts, drawn) is entry.read({}, drawn) is ABSENT
    newest = drawn | {"bar": 2.0}
    result = entry.read(texts | {"v.3": "2", "v.4": "", "v.9": "other"}, newest)
    assert result == {"since": Timestamp(1_500), "bar": 2.0, "text": "a\r\nb", "size": 2}


def test_a_time_that_was_stored_as_a_text_stays_one():
    result = typed("dateTime", "2026-07-01T12:00", GERMAN, "2026-01-01T00:00:00Z")
    assert (type(result), datetime.fromisoformat(result).hour) == (str, 10)


def test_an_enum_is_a_list_whose_options_keep_their_types():
    entry = Entry("v", shape_of(build.enum(10, 20)), ENGLISH, 20)
    assert (entry.leaves()[0].text, entry.read({"v.0": "0"})) == ("1", 10)


def test_a_model_with_very_many_fields_ends_in_json():
    shape = shape_of(build.obj(**{f"f{n}": build.obj(a="double", b="long") for n in range(90)}))
    leaves = Entry("v", shape, ENGLISH).leaves()
    assert (len(leaves), leaves[0].shape.kind, leaves[-1].shape.kind) == (95, "double", "json")


def test_a_value_that_no_form_holds_is_refused():
    with pytest.raises(LedgerError, match="too long for a form"):
        typed("string", "", drawn="x" * 30_000)


@pytest.mark.parametrize(
    ("name", "plain"),
    [("C:\\a/../b\n.csv", "b.csv"), ("..", "file"), ("ä" * 200 + ".csv", "ä" * 125 + ".csv")],
    ids=["folders", "dots", "long"],
)
def test_a_browsers_name_for_a_file_is_only_a_short_text(name, plain):
    assert plain_name(name) == plain


@pytest.mark.parametrize(
    ("message", "words"),
    [
        (
            "add --zone, such as --zone Europe/Berlin or --zone UTC",
            "set “Time zone”, such as Europe/Berlin or UTC",
        ),
        ("add --decimal point or --decimal comma", "set “Decimal mark” to point or comma"),
        ("add --twin NAME or --tags FILE", "set “Twin” or “Table of tags”"),
        ("a--twin and --other", "a--twin and --other"),
    ],
)
def test_a_message_of_the_import_names_fields(message, words):
    assert import_options.in_words(message) == words


def test_the_form_has_each_option_for_tables_but_the_one_that_names_a_file():
    texts = dict.fromkeys([*import_options.OPTIONS, "tags", "mapping"], "1")
    mapping = import_options.mapping_of(texts | {"strip_units": "yes", "time": "Day\r\n Hour\n"})
    assert TABLE_OPTIONS - mapping.given().keys() == {"tags"}
    assert (mapping.time, mapping.header_row) == (("Day", "Hour"), 1)


def test_the_hint_of_a_list_has_the_type_of_its_items():
    assert shape_of(build.array("string")).expected == 'a list like ["text"]'
    assert shape_of(build.array(build.array("double"))).expected == "a list like [[1.5]]"


def test_a_work_order_ends_with_a_value_of_its_enum():
    statuses = build.enum("open", "started", "done")
    model = build.model("dtmi:acme:Order;1", build.prop("status", statuses))
    parts = {each.path: each for each in own_parts(model)}
    assert [*endings(Vocabulary(model.id, parts=parts))] == ["done", "started"]
    assert [*endings(PLAIN)] == ["closed"]
