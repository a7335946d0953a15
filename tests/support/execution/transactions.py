"""Signed transactions that must be refused, and proposals that pass."""

from collections.abc import Callable

from tests.support.execution.chain import MAKER, UTILITY, Chain
from tests.support.execution.hostile import proposal_of
from tests.support.ledger.wire import create, set_, update
from twinledger.client.operations import propose, vote
from twinledger.core.consortium.governance.changes import Change
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.proposals import count
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import Signer, assemble, sign, signature
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

CHAIN = bytes(range(32))
SALT = b"0123456789abcdef"
ADMIN = Signer(IdentityName("utility/admin"), SigningKey.load(b"a" * 32))
GATEWAY = Signer(IdentityName("maker/gateway"), SigningKey.load(b"g" * 32))
UPDATE = update("pump-7", set_("flow", 13.0))
UNKNOWN_FIELD = bytes.fromhex("980601")  # field 99, a varint


def proposing(chain: Chain, change: Change, by: Signer = UTILITY) -> bytes:
    ground = agreed_terms_hash(load_consortium(chain.state), load_protocol(chain.state))
    return chain.sign(propose(ground, change), by=[by])


def passing(chain: Chain, change: Change) -> None:
    """One proposes and the other approves: both members, or two of three."""
    chain.append(proposing(chain, change))
    number = count(chain.state)
    (passed,) = chain.append(
        chain.sign(vote(number, proposal_of(chain, number).plan, approve=True), by=[MAKER])
    )
    assert passed.committed


def signed(*signers: Signer) -> bytes:
    return sign(CHAIN, signers or (ADMIN,), [UPDATE], 1_000, SALT)


def edited(edit: Callable[[TransactionBody], object]) -> bytes:
    """A rightly signed transaction whose body was edited before signing."""
    body = TransactionBody.FromString(SignedTransaction.FromString(signed()).body)
    edit(body)
    raw = body.SerializeToString()
    return assemble(raw, [signature(raw, ADMIN.key)])


def resigned(count: int) -> bytes:
    outer = SignedTransaction.FromString(signed())
    return assemble(outer.body, [outer.signatures[0]] * count)


def author_edit(**changes: object) -> bytes:
    def edit(body: TransactionBody) -> None:
        for name, value in changes.items():
            setattr(body.authors[0], name, value)

    return edited(edit)


BAD: dict[str, tuple[bytes, Code]] = {
    "nothing": (b"", Code.MALFORMED),
    "garbage": (b"\xff" * 20, Code.MALFORMED),
    "no body": (assemble(b"", [bytes(64)]), Code.MALFORMED),
    "a garbage body": (assemble(b"\xff" * 20, [bytes(64)]), Code.MALFORMED),
    "text that is not UTF-8": (
        assemble(parse(signed(), DEFAULT_LIMITS).body.replace(b"pump", b"pu\xffp"), [bytes(64)]),
        Code.MALFORMED,
    ),
    "an unknown field around the body": (signed() + UNKNOWN_FIELD, Code.UNKNOWN_FIELD),
    "an unknown field in the body": (
        edited(lambda body: body.MergeFromString(UNKNOWN_FIELD)),
        Code.UNKNOWN_FIELD,
    ),
    "an unknown field in an author": (
        edited(lambda body: body.authors[0].MergeFromString(UNKNOWN_FIELD)),
        Code.UNKNOWN_FIELD,
    ),
    "an unknown field in an operation": (
        edited(lambda body: body.operations[0].MergeFromString(UNKNOWN_FIELD)),
        Code.UNKNOWN_FIELD,
    ),
    "an unknown field in a value": (
        edited(
            lambda body: (
                body.operations[0].update_twin.changes[0].set.MergeFromString(UNKNOWN_FIELD)
            )
        ),
        Code.UNKNOWN_FIELD,
    ),
    "an operation of the future": (
        edited(lambda body: body.operations.add().MergeFromString(bytes.fromhex("9a0600"))),
        Code.UNKNOWN_FIELD,
    ),
    "an operation of no kind": (
        edited(lambda body: body.operations.add()),
        Code.UNKNOWN_OPERATION,
    ),
    "a short chain id": (
        edited(lambda body: setattr(body, "chain_id", CHAIN[:31])),
        Code.MALFORMED,
    ),
    "a long salt": (edited(lambda body: setattr(body, "salt", SALT + b"x")), Code.MALFORMED),
    "no author": (
        edited(lambda body: body.ClearField("authors")),
        Code.MALFORMED,
    ),
    "a bad author": (author_edit(identity="admin"), Code.BAD_IDENTITY),
    "an unknown suite": (author_edit(suite=2), Code.UNKNOWN_SUITE),
    "no suite": (author_edit(suite=0), Code.UNKNOWN_SUITE),
    "a short key": (author_edit(public_key=bytes(31)), Code.BAD_KEY),
    "an author twice": (signed(ADMIN, ADMIN), Code.DUPLICATE_AUTHOR),
    "too many authors": (
        signed(*[Signer(IdentityName(f"utility/{n}"), ADMIN.key) for n in range(9)]),
        Code.TOO_MANY_AUTHORS,
    ),
    "no signature": (resigned(0), Code.WRONG_SIGNATURE_COUNT),
    "a signature too many": (resigned(2), Code.WRONG_SIGNATURE_COUNT),
    "a short signature": (
        assemble(parse(signed(), DEFAULT_LIMITS).body, [bytes(63)]),
        Code.BAD_SIGNATURE,
    ),
    "no operation": (sign(CHAIN, [ADMIN], [], 1_000, SALT), Code.NO_OPERATIONS),
    "too many operations": (
        sign(CHAIN, [ADMIN], [UPDATE] * 1_001, 1_000, SALT),
        Code.TOO_MANY_OPERATIONS,
    ),
    "too large": (
        sign(CHAIN, [ADMIN], [update("p", set_("x", b"x" * 262_144))], 1_000, SALT),
        Code.TOO_LARGE,
    ),
    "a bad operation": (sign(CHAIN, [ADMIN], [create("a b")], 1_000, SALT), Code.BAD_TWIN_ID),
}
