"""A question about the encoding is asked only with a choice, the likely answers first."""

from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.text.code_pages import code_page_of
from twinledger.core.ledger.errors import Code


def test_the_only_code_page_that_spells_a_text_needs_no_question():
    header = "太陽光,風力,エリア需要,原子力,バイオマス,揚水\u3014MWh\u3015"
    assert code_page_of([header.encode("cp932")], "a") == "cp932"


def test_a_stray_byte_is_western_rather_than_east_asian():
    with refused(Code.FILE_AMBIGUOUS) as raised:
        code_page_of([b"mph,\xe7F"], "a")
    pages = [it.options["encoding"] for it in raised.value.questions[0].answers]
    assert pages.index("cp1252") < pages.index("cp932")
