"""The mirror decides for its visitor, since its node would give it all that its member holds."""

from tests.support.execution.chain import MAKER, START_US, UTILITY
from tests.support.mirror.mirrored import Mirrored
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.mirror.reading import contents, details, history
from twinledger.mirror.reading.view import View

PRICE = "reported/price"
OWN = ["member:utility"]


def test_a_visitor_gets_only_versions_that_its_own_member_and_the_mirrors_may_hold(tmp_path):
    def refusal(visitor, version: int, mirror_of: str = "utility") -> Code | None:
        with mirrored.database.reading(None) as connection:
            view = View.open(connection, visitor.identity, START_US)
            reference = contents.get(view, "pump", PRICE, version).reference
            try:
                contents.permit(view, reference, MemberName(mirror_of))
            except LedgerError as error:
                return error.code
        return None

    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        puts = [op.put_content("pump", PRICE, bytes([n]) * 32, OWN) for n in (2, 3)]
        mirrored.run(op.create_twin("pump"), *puts)
        assert refusal(UTILITY, 2) is None
        assert refusal(UTILITY, 3, mirror_of="maker") is Code.MIRROR_NOT_A_HOLDER
        assert refusal(MAKER, 3) is Code.NOT_A_READER  # although an admin reads every twin

        mirrored.run(op.share_content("pump", PRICE, add=["member:maker"]))
        assert (refusal(MAKER, 2), refusal(MAKER, 3)) == (Code.NOT_A_READER, None)
        mirrored.run(op.share_content("pump", PRICE, remove=["member:maker"]))
        assert refusal(MAKER, 3) is Code.NOT_A_READER

        mirrored.run(op.erase_content("pump", PRICE))
        assert refusal(UTILITY, 3) is Code.CONTENT_ERASED
        assert mirrored.rows("SELECT version, readers, erased FROM contents") == [(3, "", True)]
        holders = mirrored.rows("SELECT member, since, asked FROM content_holders ORDER BY member")
        assert holders == [("maker", 0, 5), ("utility", 0, 6)]


def test_the_past_has_a_value_however_often_another_was_set_after_it(tmp_path, monkeypatch):
    def put(path: str, number: int):
        return op.put_content("pump", path, bytes([number]) * 32, OWN, observed_at=number)

    monkeypatch.setattr(history, "PAGE_MAX", 2)
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        pulses = [put("reported/pulse", number) for number in (3, 4, 5)]
        mirrored.run(op.create_twin("pump", observed_at=1), put(PRICE, 2), *pulses)
        mirrored.run(put(PRICE, 6), put("reported/later", 7))
        with mirrored.database.reading(None) as connection:
            twin = details.get(View.open(connection, UTILITY.identity, START_US), "pump", time_us=5)
    versions = {each.path: each.number for each in twin.contents}
    assert versions == {PRICE: 2, "reported/pulse": 5}
