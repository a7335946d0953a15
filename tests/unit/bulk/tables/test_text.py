"""A text is read in its own encoding, without a logger's padding or a spreadsheet's wrappers."""

# ruff: noqa: RUF001

import io

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.readings.sources import SampleSource
from twinledger.bulk.records import SampleRun
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.text import code_pages
from twinledger.bulk.tables.text.code_pages import code_page_of
from twinledger.bulk.tables.text.wrappers import unwrapped
from twinledger.core.ledger.errors import Code

T1, T2 = "2026-03-01T08:50:00Z", "2026-03-01T08:55:00Z"
CLEAN = f"time,°C\n{T1},73.9\n{T2},74\n"
SERIES = {"p °C": [(T1, 73.9), (T2, 74)]}
WESTERN = (
    "°C Temp°C ºC TempºC µS/cm µmol/m²/s m³/h Nm³ kWh/m³ µgm³ ±0.5 ‰ € £ £/kWh Nº 1ª ½ Ø ØTemp ø20"
    " HOBO® 12\xa0000 Motor\xa0current Tom’s “north” A–B N·m Kühler Außentemperatur GRÖßE Größe Öl"
    " VorlaufÜberdruck Température Chaudière Arrêt Bâtiment Dépôt Coût Entrée à Pièce Boîte Cœur"
    " Fenêtre Câble Año Presión ¿Qué Pressão Estação Potência Umidità più Måler Strøm Værdi Tromsø"
    " Lämpötila Päivämäärä Veður Hæð Þrýstingur Vindhraði Loftþrýstingur België Škoda"
)


def test_western_words_need_no_question_alone_or_together():
    for each in (*WESTERN.split(" "), WESTERN, "Müller;José;Søren;Muñoz;François"):
        assert code_page_of([each.encode("cp1252")], each) == "cp1252", each


@pytest.mark.parametrize(
    ("page", "words"),
    [
        ("cp1250", "Čerpadlo Plzeň Průtok Napětí Příkon Čas Ohřev Dveře Otáčky Vlhkosť Idő Fűtés"),
        ("cp1250", "Przepływ Prąd Napięcie Łódź Zużycie Ciepło Kuća Uređaj Točka Temperatură"),
        ("cp1254", "Akım Değer Giriş Çıkış Hız İstasyon Miktarı Yağış Işık Soğutma Doğalgaz"),
        ("cp1257", "Slėgis Temperatūra Drėgmė Vērtība Patēriņš"),
        ("cp1251", "Давление Ток"),
        ("cp1253", "Πίεση"),
        ("cp850", "°C Kühler Zähler Température µS"),
        ("cp932", "圧力"),
        ("gbk", "压力"),
        ("cp949", "압력"),
    ],
)
def test_one_word_of_another_code_page_is_shown_in_a_question(page, words):
    for word in words.split():
        with refused(Code.FILE_AMBIGUOUS, f"--encoding {page} for '{word}'"):
            code_page_of([word.encode(page)], "a")


@pytest.mark.parametrize(
    ("page", "names"),
    [
        ("cp1250", "Čerpadlo,Průtok,Napětí,Příkon,Vnější,Zátěž"),
        ("cp1254", "Sıcaklık °C"),
        ("cp1251", "Температура,Ток"),
        ("cp866", "Температура,Ток"),
        ("cp932", "温度,圧力"),
        ("gbk", "温度,压力"),
    ],
)
def test_a_code_page_that_the_words_prove_is_used_and_stated(tmp_path, page, names):
    text = f"time,{names}\n{T1}{',1.5' * len(names.split(','))}\n"
    reading = read(tmp_path, text.encode(page), twin="p")
    assert list(reading.series) == [f"p {each}" for each in names.split(",")]
    assert f"encoding {page.upper()}" in reading.notes[0]


@pytest.mark.parametrize(
    "word", ["vzorčna", "č.", "točke", "uređaja", "pacientů", "utvrđeno", "diagramă"]
)
def test_a_word_that_two_code_pages_spell_well_is_shown_in_both(tmp_path, word):
    with refused(Code.FILE_AMBIGUOUS, f"add --encoding cp1250 for '{word}', or"):
        read(tmp_path, CLEAN.replace("°C", f"{word}.1").encode("cp1250"), twin="p")


def test_a_capital_inside_a_word_makes_a_code_page_less_likely():
    with refused(Code.FILE_AMBIGUOUS, "add --encoding mac-roman for 'Température'"):
        code_page_of(["Température".encode("mac-roman")], "a")


def test_the_advice_for_a_file_in_two_encodings_keeps_the_words_of_both(tmp_path):
    content = "id,a\nKühler,1\n".encode() + "Zähler,2\n".encode("cp1252")
    with refused(Code.FILE_AMBIGUOUS, "add --encoding utf-8+cp1252 for 'Zähler'"):
        read(tmp_path, content, id="id")
    twins = read(tmp_path, content, id="id", encoding="utf-8+cp1252").twins
    assert list(twins) == ["Kühler", "Zähler"]


def test_a_foreign_word_counts_after_many_western_ones(monkeypatch):
    monkeypatch.setattr(code_pages, "_WORDS_MAX", 2)
    with refused(Code.FILE_AMBIGUOUS, "Plzeň"):
        code_page_of([each.encode("cp1250") for each in ("Köln", "°C", "Süd", "Plzeň")], "a")


@pytest.mark.parametrize(
    "content",
    [
        *(CLEAN.encode() + each for each in (b"\x1a", b"\x1a\r\n", bytes(5000), b"\xff" * 99)),
        CLEAN.encode("cp1252")[:-1] + b"\x1a",
        bytes(512) + CLEAN.encode(),
        CLEAN.replace("\n", "\0\r\n").replace(",", "\0\0,"),
        CLEAN.replace(T2, "\0" * 600 + T2),
        CLEAN.encode("utf-16") + bytes(7),
        ("温度記録計" * 7 + "\n" + CLEAN).encode("utf-16-le"),
        b"Logger \x81\xfe\0 7\n" + CLEAN.encode(),
        b"\xef\xbb\xbfK\xfchler\n" + CLEAN.encode(),
        f'="time",="°C"\n="{T1}",="73.9"\n"=""{T2}""","=""74"""\n',
        f"time,°C\n'{T1},'73.9\n\t{T2},\t74\n",
        CLEAN.replace("73.9", '="73,9"'),
        CLEAN.replace("\n", "_x000D_\n"),
        CLEAN.replace(",", "\u200b\xa0,\ufeff").replace("-", "\u200e-"),
    ],
    ids=lambda each: ascii(each[:12]),
)
def test_padding_odd_titles_and_wrappers_change_no_sample(tmp_path, content):
    reading = read(tmp_path, content, twin="p")
    assert (reading.series, reading.refusals) == (SERIES, [])
    raw = (tmp_path / "a.csv").read_bytes()
    assert SampleSource("a", raw).usual().values == [73.9, 74]


@pytest.mark.parametrize("value", ["7\0\0.9", "7" + "\0" * 512], ids=["inside", "sector"])
def test_nul_bytes_in_place_of_data_are_damage(tmp_path, value):
    with refused(Code.FILE_UNREADABLE, "line 2 has a NUL byte"):
        read(tmp_path, CLEAN.replace("73.9", value), twin="p")


def test_a_wrapped_code_keeps_its_zeros(tmp_path):
    reading = read(tmp_path, 'Tag,Code\n="0071",\'0815\n', id="Tag", text="Code")
    assert reading.twins["0071"].reported == {"Code": "0815"}


@pytest.mark.parametrize("text", ["'s-Hertogenbosch", "'90s", "'1'", '="a"&"b"', '"a_x000D_"'])
def test_what_only_looks_like_a_wrapper_stays(text):
    assert unwrapped(text) == text


def test_the_cells_of_an_exported_table_are_exact(tmp_path):
    reading = read(tmp_path, f"time,twin,series,value\n{T1},'7,a_x000D_,1\n")
    assert list(reading.series) == ["'7 a_x000D_"]


@pytest.mark.parametrize(
    ("cells", "values"),
    [
        (('="12"', '="0071"'), ["12", "0071"]),
        (("+ 20.5", "-  3.5"), [20.5, -3.5]),
        (("%55", "%56.5"), [55, 56.5]),
        (("$0.09", "-$1.50"), [0.09, -1.5]),
    ],
)
def test_what_stands_before_digits_tells_numbers_from_codes(tmp_path, cells, values):
    reading = read(tmp_path, f"time,v,w\n{T1},{cells[0]},1\n{T2},{cells[1]},2\n", twin="p")
    assert [(it, type(it)) for _, it in reading.series["p v"]] == [(it, type(it)) for it in values]


def test_a_register_keeps_marked_codes_and_prices_as_texts(tmp_path):
    reading = read(tmp_path, 'id,code,price\na,="0071",$5\n', id="id")
    assert reading.twins["a"].reported == {"code": "0071", "price": "$5"}


def test_prices_are_values_in_their_currency_and_name_no_sensors():
    raw = f"time,use,cost\n{T1},1,$0.09\n{T2},2,$0.08\n".encode()
    records = read_source(io.BytesIO(raw), TableMapping(twin="p"))
    assert {it.series: it.unit for it in records if isinstance(it, SampleRun)} == {
        "use": "",
        "cost": "$",
    }


@pytest.mark.parametrize("text", ["è", "la pompa è ferma", "caffè"])
def test_western_words_need_no_question_but_the_plan_names_the_option(tmp_path, text):
    content = f"id,x\na,{text}\n".encode("cp1252")
    reading = read(tmp_path, content, id="id")
    assert reading.twins["a"].reported == {"x": text}
    assert "--encoding" in reading.notes[0]
    assert "--encoding" not in read(tmp_path, content, id="id", encoding="cp1252").notes[0]


def test_a_declared_text_keeps_its_zero_width_characters(tmp_path):
    twins = read(tmp_path, "id,x\na,b\u200bc\u200b\n", id="id", text="x").twins
    assert twins["a"].reported == {"x": "b\u200bc\u200b"}


def test_wrapped_cells_are_read_in_parts_too(tmp_path):
    reading = read(tmp_path, 'id,x\na,="0071"\n', id="id", parts="join")
    assert reading.twins["a"].reported == {"x": "0071"}


def test_the_assumed_encoding_of_a_page_is_stated(tmp_path):
    page = "<table><tr><td>id<td>x<tr><td>a<td>Kühler</table>".encode("cp1252")
    assert "--encoding" in read(tmp_path, page, id="id").notes[0]
