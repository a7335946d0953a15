"""Private properties and files, as both implementations of the ledger execute their operations."""

from dataclasses import replace
from itertools import count

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, signer
from tests.support.execution.hostile import founded, voting
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import (
    admit,
    create,
    delete,
    increment,
    put_rule,
    put_sign_off,
    retire,
    set_,
    update,
)
from tests.support.reference.comparison import Both
from tests.support.reference.second_implementation import is_content
from tests.support.twins.build import model, prop
from twinledger.client.operations import erase_content, put_content, register_model, share_content
from twinledger.client.reading.proven_records import twin_with_leaves
from twinledger.client.records.twins import Twin
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.names import IdentityName, MemberName, TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.content.records import (
    HOLDERS_MAX,
    OPEN_PATHS_MAX,
    PATHS_MAX,
    Content,
    Holder,
    content_key,
    find_content,
    find_version,
)
from twinledger.core.twins.content.rights import may_hold, may_read
from twinledger.core.twins.operations.registry import disclose, read_operation
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.state_kinds import HELD, leaf_records, twin_leaves
from twinledger.core.twins.visibility import Visibility
from twinledger.server.services.rendering import twin_message
from twinledger.v1.operation_pb2 import Operation

PUMP, PRICE = TwinId("pump"), "reported/price"
US, THEM = "member:utility", "member:maker"
_SERIALS = count()


def put(*readers: str, path: str = PRICE, erased_through: int = 0) -> Operation:
    commitment = next(_SERIALS).to_bytes(32, "big")
    return put_content(PUMP, path, commitment, readers, erased_through=erased_through)


def after(*operations: Operation, chain: Chain | None = None) -> Chain:
    chain = chain or Both()
    assert chain.outcome(create(PUMP), *operations) == "COMMITTED"
    return chain


def price(chain: Chain) -> Content:
    content = find_content(chain.state, PUMP, PRICE)
    assert content is not None
    return content


def holders(chain: Chain) -> dict[str, tuple[int, int]]:
    return {each.member: (each.since, each.asked) for each in price(chain).holders}


def viewer(chain: Chain, identity: str, role: Role):
    return Visibility(chain.state, IdentityRecord(IdentityName(identity), b"", role), chain.now_us)


def test_an_added_member_holds_the_newest_version_and_a_removed_one_is_asked_to_destroy():
    chain = after(put(US), put(US), share_content(PUMP, PRICE, add=[THEM]), put(US, THEM))
    assert holders(chain) == {"maker": (3, 0), "utility": (2, 0)}
    assert [may_hold(price(chain), "maker", number) for number in (2, 3, 5)] == [False, True, True]
    chain.submit(share_content(PUMP, PRICE, remove=[THEM]))
    assert holders(chain)["maker"] == (0, 6)
    assert not may_hold(price(chain), "maker", 5)
    key = content_key(PUMP, PRICE)
    assert list(HELD.keys(key, chain.state.leaves[key])) == [
        b"maker/pump/reported/price",
        b"utility/pump/reported/price",
    ]


def test_after_an_erasure_nobody_holds_an_old_version_even_if_it_is_put_again():
    chain = after(put(US, THEM), erase_content(PUMP, PRICE))
    erased = price(chain)
    assert erased.erased
    assert erased.erasure is not None
    assert (erased.readers, erased.erasure.authors) == ((), (UTILITY.identity,))
    assert chain.outcome(share_content(PUMP, PRICE, add=[US])) == "CONTENT_ERASED"
    assert chain.outcome(put(US)) == "CONTENT_ERASED"  # staged before the erasure
    assert chain.outcome(put(US, erased_through=3)) == "COMMITTED"
    assert holders(chain) == {"maker": (0, 3), "utility": (4, 3)}
    assert find_version(chain.state, erased.reference) is not None
    assert not may_hold(price(chain), "utility", erased.number)


def test_a_version_is_known_only_under_its_own_twin_path_and_author():
    chain = after(put(US))
    reference = price(chain).reference
    assert find_version(chain.state, reference) is not None
    for other in (
        replace(reference, twin_id=TwinId("tank")),
        replace(reference, path="desired/price"),
        replace(reference, author=MAKER.identity),
    ):
        assert find_version(chain.state, other) is None


def test_a_path_is_public_or_private_also_above_and_below_and_after_an_erasure():
    chain = after(update(PUMP, set_("p/q", 1)), put(US, path="reported/a/b"))
    for path in ("p", "p/q", "p/q/r"):
        assert chain.outcome(put(US, path=f"reported/{path}")) == "PROPERTY_IS_PUBLIC"
    for path in ("a", "a/b/c"):
        assert chain.outcome(put(US, path=f"reported/{path}")) == "PATH_CONFLICT"
    changes = (set_("a", 1), set_("a/b/c/d", 1), increment("a/b", 1), delete("a/b"))
    for change in changes:
        assert chain.outcome(update(PUMP, change)) == "PROPERTY_IS_PRIVATE"
    chain.submit(erase_content(PUMP, "reported/a/b"), put_rule(PUMP, THEM, Permission.WRITE))
    for change in changes:
        assert chain.outcome(update(PUMP, change), by=[MAKER]) == "PROPERTY_IS_PRIVATE"
    neighbours = update(PUMP, set_("a/c", 1)), put(US, path="reported/p/r"), put(US, path="file/p")
    assert chain.outcome(*neighbours) == "COMMITTED"


@pytest.mark.parametrize("taken", ["reported/a", "reported/a/b", "reported/a/b/c"])
@pytest.mark.parametrize("private", [False, True])
def test_an_owner_gets_back_a_name_that_a_writer_made_private(taken: str, private: bool):
    chain = after(put_rule(PUMP, THEM, Permission.WRITE))
    assert chain.outcome(put(THEM, path=taken), by=[MAKER]) == "COMMITTED"
    chain.submit(erase_content(PUMP, taken))
    own = put(US, path="reported/a/b", erased_through=4 * (taken == "reported/a/b"))
    assert chain.outcome(own if private else update(PUMP, set_("a/b", 1))) == "COMMITTED"
    assert chain.outcome(put(THEM, path=taken, erased_through=4), by=[MAKER]) != "COMMITTED"
    plain = chain.outcome(update(PUMP, set_("a/b", 2)), by=[MAKER])
    assert plain == ("PROPERTY_IS_PRIVATE" if private else "COMMITTED")


@pytest.mark.parametrize("name", ["..", "../../x", "a/./b"])
def test_a_files_name_cannot_lead_out_of_a_folder_or_an_address(name: str):
    chain, operation = after(put(US, path="file/..a/.b")), put(US)
    operation.put_content.path = f"file/{name}"
    with refused(Code.BAD_CONTENT):
        read_operation(operation, DEFAULT_LIMITS)
    assert not is_content(operation.put_content)
    assert find_content(chain.state, PUMP, "file/..a/.b")


def test_no_other_writer_can_use_up_the_owners_paths():
    chain = after(put_rule(PUMP, THEM, Permission.WRITE), chain=Chain())
    chain.state.tallies[b"content/pump"] = OPEN_PATHS_MAX - 1
    assert chain.outcome(put(THEM, path="file/last"), by=[MAKER]) == "COMMITTED"
    assert chain.outcome(put(THEM), by=[MAKER]) == "TOO_MUCH_CONTENT"
    assert chain.outcome(put(US, THEM)) == "COMMITTED"
    assert chain.outcome(put(US, THEM), by=[MAKER]) == "COMMITTED"


def test_an_owner_who_is_no_reader_can_erase_but_cannot_make_itself_one():
    chain = after(put_rule(PUMP, THEM, Permission.WRITE))
    assert chain.outcome(put(THEM), by=[MAKER]) == "COMMITTED"
    assert chain.outcome(share_content(PUMP, PRICE, add=[US])) == "NOT_A_READER"
    assert chain.outcome(put(US, THEM)) == "READERS_DIFFER"
    assert chain.outcome(share_content(PUMP, PRICE, add=[US]), by=[MAKER]) == "COMMITTED"
    assert chain.outcome(retire(PUMP), erase_content(PUMP, PRICE)) == "COMMITTED"


def test_a_reader_who_may_write_neither_shares_nor_erases_what_another_member_provided():
    chain = after(put_rule(PUMP, THEM, Permission.WRITE), put(US, THEM))
    assert chain.outcome(put(US, THEM), by=[MAKER]) == "COMMITTED"
    assert chain.outcome(share_content(PUMP, PRICE, remove=[US]), by=[MAKER]) == "ACCESS_DENIED"
    assert chain.outcome(erase_content(PUMP, PRICE), by=[MAKER]) == "ACCESS_DENIED"


def test_a_sign_off_for_writing_also_guards_against_the_owners_erasure():
    chain = after(put_rule(PUMP, THEM, Permission.WRITE))
    chain.submit(put(US, THEM), by=[MAKER])
    chain.submit(put_sign_off(PUMP, 2, [US, THEM], Permission.WRITE, path=PRICE))
    assert chain.outcome(erase_content(PUMP, PRICE)) == "SIGN_OFF_MISSING"
    assert chain.outcome(erase_content(PUMP, PRICE), by=[UTILITY, MAKER]) == "COMMITTED"


def test_a_change_of_readers_never_leaves_the_bytes_without_a_holder():
    chain = after(put(US))
    assert chain.outcome(share_content(PUMP, PRICE, add=[THEM], remove=[US])) == "BAD_READERS"
    narrower = share_content(PUMP, PRICE, add=["identity:utility/admin"], remove=[US])
    assert chain.outcome(narrower) == "COMMITTED"
    assert holders(chain) == {"utility": (2, 0)}


def test_a_reader_who_left_blocks_nothing_but_cannot_be_named_again():
    chain, admin = founded(Both), [signer("a/admin")]
    assert chain.outcome(put("member:a", "member:e"), by=admin) == "COMMITTED"
    removal = voting(chain, 1, approve=True)
    assert chain.outcome(removal, by=[signer("c/admin")]) == "COMMITTED"
    assert chain.outcome(put("member:a", "member:e"), by=admin) == "COMMITTED"
    assert chain.outcome(put("member:a", "member:e", path="file/f"), by=admin) == "READER_LEFT"
    leaving = share_content(PUMP, PRICE, remove=["member:a"])
    assert chain.outcome(leaving, by=admin) == "BAD_READERS"


def test_a_private_property_needs_its_model_and_no_guard_inside_but_a_file_does_not():
    chain, typed = Both(), model("dtmi:utility:Pump;1", prop("price", "double"))
    chain.submit(register_model(typed), create(PUMP, model=typed.id))
    assert chain.outcome(put(US), put(US, path="file/any")) == "COMMITTED"
    assert chain.outcome(put(US, path="reported/cost")) == "MODEL_VIOLATION"
    chain.submit(put_rule(PUMP, THEM, Permission.READ, path=f"{PRICE}/x", effect=Effect.REVOKE))
    assert chain.outcome(put(US)) == "GUARDED_PART"


def test_a_twin_has_a_bounded_number_of_paths_and_may_still_change_those():
    chain = after(put(US), chain=Chain())
    chain.state.tallies[b"content/pump"] = PATHS_MAX - 1
    assert chain.outcome(put(US, path="file/last"), put(US)) == "COMMITTED"
    assert chain.outcome(put(US, path="file/more")) == "TOO_MUCH_CONTENT"


def test_a_full_list_of_holders_drops_the_one_that_was_asked_first():
    chain = after(put(US), chain=Chain())
    former = [Holder(MemberName(f"m{n:02}"), 0, 100 - n) for n in range(HOLDERS_MAX - 1)]
    full = replace(price(chain), holders=(*former, *price(chain).holders))
    chain.state.leaves[content_key(PUMP, PRICE)] = full.encode(bytes(16))
    chain.submit(share_content(PUMP, PRICE, add=[THEM]))
    assert set(holders(chain)) == {"maker", "utility", *[each.member for each in former[:-1]]}


@pytest.mark.parametrize(
    ("identity", "role", "allowed"),
    [
        ("maker/op", Role.OPERATOR, True),
        ("maker/auditor", Role.AUDITOR, True),
        ("maker/other", Role.OPERATOR, False),  # no reader
        ("maker/device", Role.DEVICE, False),  # a reader whom the policy keeps out
        ("third/admin", Role.ADMIN, False),
    ],
)
def test_the_bytes_are_for_readers_whom_the_policy_admits_and_for_a_holders_admins(
    identity: str, role: Role, allowed: bool
):
    chain, operator = Chain(), signer("maker/op")
    chain.submit(admit(operator.identity, operator.key.public_key, Role.OPERATOR), by=[MAKER])
    grant = put_rule(PUMP, "everyone:operator", Permission.READ, path=PRICE)
    after(grant, put(US, "identity:maker/op", "member:maker:device"), chain=chain)
    caller = viewer(chain, identity, role)
    access = caller.access(load_twin(chain.state, PUMP))
    assert may_read(access, price(chain), caller.reader, price(chain).number) is allowed


def test_records_and_operations_are_disclosed_by_the_rules_of_their_own_path():
    chain = after(put_rule(PUMP, THEM, Permission.READ, path="file"), chain=Chain())
    caller, attached = viewer(chain, "maker/op", Role.OPERATOR), put(US, path="file/a")
    assert caller.reads_leaf(PUMP, b"content/file/a")
    assert not caller.reads_leaf(PUMP, b"content/reported/price")
    assert disclose(attached, caller) == attached
    for hidden in (put(US), share_content(PUMP, PRICE, add=[THEM]), erase_content(PUMP, PRICE)):
        assert disclose(hidden, caller) is None


def test_a_refusal_names_the_readers_only_to_an_author_who_may_read_the_path():
    chain, operator = Chain(), signer("maker/op")
    chain.submit(admit(operator.identity, operator.key.public_key, Role.OPERATOR), by=[MAKER])
    after(put_rule(PUMP, THEM, Permission.WRITE), put(US), chain=chain)
    for author, named in ((operator, False), (MAKER, True)):
        assert chain.outcome(put(THEM), by=[author]) == "READERS_DIFFER"
        assert (US in chain.newest.refusals[0].detail) is named


def test_plain_and_proven_reads_give_the_same_records():
    chain = after(put(US, THEM), put(US, path="file/a"), erase_content(PUMP, PRICE), chain=Chain())
    record = load_twin(chain.state, PUMP)
    plain = Twin.from_message(twin_message(record, leaf_records(chain.state.scan, PUMP)), 1)
    leaves = list(twin_leaves(chain.state.scan, PUMP).values())
    assert plain == twin_with_leaves(record, leaves, 1, partial=False)
    assert plain.contents == (find_content(chain.state, PUMP, "file/a"), price(chain))


def test_the_operations_have_words():
    operations = (
        put(US, "identity:maker/op"),
        share_content(PUMP, "file/a.pdf", add=[THEM], remove=[US]),
        erase_content(PUMP, "desired/x"),
    )
    assert [describe(each, done=True) for each in operations] == [
        "set pump's private price (for maker/op and the company utility)",
        (
            "shared pump's file a.pdf with the company maker and stopped sharing pump's file a.pdf"
            " with the company utility"
        ),
        "erased pump's private desired x",
    ]
