"""Hostile transactions against a consortium in memory, seeded so that each is reproducible.

Most operations are such as could take effect, for only those reach what stands behind the first
check. Odd values stand in every part of every file that travels in one, signed by the right keys.
"""

import copy
import json
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final

from google.protobuf.message import DecodeError

from tests.support.consortium.drafting import fresh, recovery, statement
from tests.support.consortium.governed import join_of
from tests.support.consortium.liars import evidence_against
from tests.support.execution.chain import START_US, Chain, identities, member, signer
from tests.support.execution.ruling import definition
from tests.support.ledger.wire import (
    admit,
    batch,
    create,
    delete,
    delete_rule,
    delete_sign_off,
    increment,
    migrate,
    put_rule,
    put_sign_off,
    record,
    relate,
    retire,
    revoke,
    set_,
    transfer,
    unrelate,
    update,
)
from tests.support.twins.build import model, prop
from twinledger.client.operations import (
    accept_rule,
    add_rule,
    admit_identity,
    answer_command,
    disable_rule,
    erase_content,
    put_content,
    raise_event,
    register_model,
    replace_node,
    rotate_key,
    send_command,
    share_content,
    update_node,
)
from twinledger.consensus import Configuration, NodeId
from twinledger.core.consortium.configuration import agreed_nodes, load_configuration
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.files.join_file import signed_bytes as join_message
from twinledger.core.consortium.files.signed_file import SignatureLine, SignedFile, sorted_lines
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.proposals import Proposal, Status, count, find_proposal
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import IdentityRecord, endorse_admin, find_identity
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.operations.nodes import endorse_witness
from twinledger.core.consortium.recovery.file import Fork
from twinledger.core.consortium.recovery.file import signed_bytes as recovery_message
from twinledger.core.consortium.recovery.opening import configuration_of
from twinledger.core.consortium.recovery.statement import StatedHead
from twinledger.core.consortium.witnesses import witness_set
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.key_proof import prove_key
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.limits import DEFAULT_LIMITS, Limits
from twinledger.core.ledger.names import IdentityName, MemberName, member_of
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer, assemble, author_names, signature
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.rules.records import load_head
from twinledger.system.arguments.checking import unchecked
from twinledger.v1 import governance_pb2
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.rule_pb2 import RuleDefinition
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

FOUNDERS: Final = ("a", "b", "c", "d", "e")
APPLICANTS: Final = ("f", "g")
TWINS: Final = ("pump", "valve", "tank")
PATHS: Final = ("x", "x/y", "z")
RULES: Final = (
    "require x != 1",
    "derive y = [x + 1]",
    'when x != 1 then raise odd(x) create "" related by about set x = x on feeds',
)
PERMISSIONS: Final = tuple(Permission)

# As they stand in JSON: what a program may trip over, or take for something else.
ODD_JSON: Final = (
    *('"\\ud800"', '"\\udc00\\ud800"', '"\\u0000"', '""', '"é"', '"a/b"', '"' + "x" * 3000 + '"'),
    *("null", "true", "-1", "0", "1.0", "1e999", "-0", "9" * 19, "9" * 5000, "NaN", "Infinity"),
    *("[]", "{}", '[""]', '{"a": 1, "a": 2}', '{"\\ud800": 1}', "[" * 5000 + "]" * 5000, '"', "["),
)
ODD_VALUES: Final[tuple[Any, ...]] = (
    *(None, True, -1, 0, 1, 2**63 - 1, -(2**63), 1.5, "", "é", "x" * 300, b"", b"\xff"),
    *(bytes(32), bytes(64), [], {}, [[]], {"a": None}),
)


def founded(chain_type: type[Chain] = Chain, limits: Limits = DEFAULT_LIMITS) -> Chain:
    """A consortium with identities and twins, of which each open proposal lacks one vote."""
    members = [member(name, 2000 + 10 * i) for i, name in enumerate(FOUNDERS)]
    chain = chain_type(genesis=Genesis.parse(build("hostile", START_US, members, limits)))
    for name in FOUNDERS:
        admins = [signer(f"{name}/admin")]
        deputy = signer(f"{name}/deputy")
        operation = chain.admit_admin(deputy.identity, deputy.key.public_key, *admins)
        assert chain.submit(operation, by=admins).committed
        for other, role in (("op", Role.OPERATOR), ("dev", Role.DEVICE)):
            who = signer(f"{name}/{other}")
            assert chain.submit(admit(who.identity, who.key.public_key, role), by=admins).committed
    for twin_id, owner in zip(TWINS, FOUNDERS, strict=False):
        made = chain.submit(create(twin_id, set_("x", 1)), by=[signer(f"{owner}/admin")])
        assert made.committed
    for change in (removing("e"), removing("d"), admitting(join_of("f", 5000)), ruling(55)):
        propose = governance_pb2.Propose(ground=ground(chain), **change)
        assert chain.submit(Operation(propose=propose), by=[signer("a/admin")]).committed
        vote = voting(chain, count(chain.state), approve=True)
        assert chain.submit(vote, by=[signer("b/admin")]).committed
    return chain


def copied(chain: Chain) -> Chain:
    """The same chain, to go on from on its own."""
    other = copy.copy(chain)
    other.state = copy.copy(chain.state)
    other.state.leaves = dict(chain.state.leaves)
    other.state.used = set(chain.state.used)
    other.state.pages = dict(chain.state.pages)
    other.state.tallies = dict(chain.state.tallies)
    return other


def ground(chain: Chain) -> bytes:
    """What a proposal made now rests on."""
    return agreed_terms_hash(load_consortium(chain.state), load_protocol(chain.state))


def removing(name: str) -> dict[str, Any]:
    return {"remove_member": governance_pb2.RemoveMember(member=name)}


def admitting(join_file: bytes) -> dict[str, Any]:
    return {"admit_member": governance_pb2.AdmitMember(join_file=join_file)}


def ruling(percent: int, name: str = "admit_member_percent") -> dict[str, Any]:
    rules = [governance_pb2.RuleValue(name=name, value=percent)]
    return {"change_rules": governance_pb2.ChangeRules(rules=rules)}


def limiting(number: int, name: str) -> dict[str, Any]:
    limits = [governance_pb2.RuleValue(name=name, value=number)]
    return {"change_rules": governance_pb2.ChangeRules(limits=limits)}


def proposal_of(chain: Chain, number: int) -> Proposal:
    proposal = find_proposal(chain.state, number)
    assert proposal is not None
    return proposal


def voting(chain: Chain, number: int, *, approve: bool) -> Operation:
    known = 1 <= number <= count(chain.state)
    plan = proposal_of(chain, number).plan if known else bytes(32)
    return Operation(vote=governance_pb2.Vote(proposal=number, plan=plan, approve=approve))


class Hostile:
    """Makes transactions and log entries for a chain from one seed."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        self._keys: dict[bytes, MessageSigner] = {}
        self._about: str = ""
        self._makers: tuple[Callable[[Chain], Operation], ...] = (
            *(self._vote, self._vote, self._vote, self._admit, self._admit, self._revoke),
            *(self._rotate, self._propose, self._withdraw, self._update_node, self._replace_node),
            *(self._submit_evidence, self._twin, self._twin, self._policy, self._policy),
            self._rule,
        )

    def transaction(self, chain: Chain) -> bytes:
        """A signed transaction of a few operations, mostly by an admin of whom they are about."""
        self._about = self._one_of(load_consortium(chain.state).members).name
        authors = self._authors(chain)
        made = [self._one_of(self._makers)(chain) for _ in range(self._random.randint(1, 4))]
        return chain.sign(*made, by=authors)

    def spoilt(self, chain: Chain, raws: Sequence[bytes]) -> bytes:
        """One of these transactions with another byte somewhere, mostly in what it asks for."""
        raw = self._one_of(raws)
        if self._random.random() < 0.1:
            return self._bent(raw)
        body = TransactionBody.FromString(SignedTransaction.FromString(raw).body)
        body.salt = self._random.randbytes(16)
        at = self._random.randrange(len(body.operations))
        with suppress(DecodeError):
            bent = Operation.FromString(self._bent(body.operations[at].SerializeToString()))
            body.operations[at].CopyFrom(bent)
        authors = (find_identity(chain.state, name) for name in author_names(raw))
        keys = [self.signer(author).key for author in authors if author is not None]
        content = body.SerializeToString()
        return assemble(content, [signature(content, key) for key in keys])

    def configuration(self, chain: Chain) -> bytes:
        """A log entry about who orders: what the ledger calls for, or a recovery."""
        if self._random.random() < 0.5:
            agreed = tuple(sorted(agreed_nodes(load_consortium(chain.state))))
            return Configuration(agreed).encode()
        return self._recovery(chain)

    def signer(self, who: IdentityRecord) -> Signer:
        """An identity with the key that the state has for it."""
        return Signer(who.identity, self._keys.get(who.public_key) or self._key(who.identity))

    def _one_of[T](self, values: Sequence[T]) -> T:
        return values[self._random.randrange(len(values))]

    def _mostly[T](self, usual: T, odd: Sequence[T]) -> T:
        return usual if self._random.random() < 0.97 else self._one_of(odd)

    def _key(self, name: str) -> MessageSigner:
        key = signer(name).key
        self._keys[key.public_key] = key
        return key

    def _authors(self, chain: Chain) -> list[Signer]:
        known = [who for who in identities(chain.state) if not who.revoked]
        first = [who for who in known if who.member == self._about and who.role is Role.ADMIN]
        others = self._random.sample(known, self._random.choice((0, 0, 1, 2)))
        chosen = dict.fromkeys([self._mostly(self._one_of(first), known), *others])
        return [self.signer(who) for who in chosen]

    def _member(self) -> str:
        if self._random.random() < 0.7:
            return self._about
        return self._one_of((*FOUNDERS, *APPLICANTS))

    def _identity(self) -> str:
        names = ("admin", "deputy", "op", "dev", f"new{self._random.randrange(50)}")
        return f"{self._member()}/{self._one_of(names)}"

    # Members and identities.

    def _admit(self, chain: Chain) -> Operation:
        name = f"{self._member()}/new{self._random.randrange(50)}"
        key = self._mostly(self._key(name).public_key, (b"", bytes(32), b"\xff" * 32))
        name, role = self._mostly(name, ("", "a", "a/b/c", "é/x")), self._one_of(tuple(Role))
        made = self._endorse_admin(chain, name, key) if role is Role.ADMIN else None
        return admit_identity(name, key, role, endorsement=made, key_proof=self._proof(key, name))

    def _revoke(self, _chain: Chain) -> Operation:
        return revoke(self._identity())

    def _rotate(self, chain: Chain) -> Operation:
        name = self._identity()
        key = self._key(f"{name} {self._random.randrange(9)}").public_key
        made = self._endorse_admin(chain, name, key)
        return rotate_key(name, key, made, self._proof(key, name))

    def _proof(self, key: bytes, owner: str) -> bytes:
        """The signature that a key has to come with, mostly."""
        known = self._keys.get(key)
        usual = prove_key(known, owner) if known and owner.isascii() else b""
        return self._mostly(usual, (b"", bytes(64)))

    def _endorse_admin(self, chain: Chain, name: str, key: bytes) -> KeyEndorsement | None:
        """What brings an admin's key in, as far as its member has an admin."""
        member, now = member_of(IdentityName(name)), load_consortium(chain.state)
        by = self._endorser(chain, member)
        if by is None:
            return None
        return endorse_admin(now, chain.genesis.chain_id, by, IdentityName(name), key)

    def _endorse_witness(
        self, chain: Chain, node_id: str, key: bytes, successor_id: str
    ) -> KeyEndorsement | None:
        """What has a witness key take over from a node's, if there is that node."""
        now = load_consortium(chain.state)
        owner = next((member for member, node in now.nodes if node.node_id == node_id), None)
        by = self._endorser(chain, owner) if owner else None
        if by is None:
            return None
        ids = NodeId(node_id), key, NodeId(successor_id)
        return endorse_witness(now, chain.genesis.chain_id, by, *ids)

    def _endorser(self, chain: Chain, name: MemberName) -> Signer | None:
        """Mostly an admin of this member."""
        members = load_consortium(chain.state).members
        member = next((each for each in members if each.name == name), None)
        if member is None:
            return None
        member = self._mostly(member, members)
        admin = self._one_of(member.admins)
        identity = member.identity(admin)
        return Signer(identity, self._keys.get(admin.public_key) or self._key(identity))

    def _propose(self, chain: Chain) -> Operation:
        rules = (
            "certificate_quorum",
            "proposal_lifetime_us",
            "change_rules_percent",
            "require_models",
        )
        limits = ("max_transaction_bytes", "max_block_bytes", "max_properties")
        number = self._one_of((0, 1, 4, 50, 99, 2**62, -1))
        protocol = governance_pb2.ChangeProtocol(
            version=self._one_of((0, 1, 2, 2**32 - 1)),
            activation_height=self._one_of((0, 10**6, 2**63)),
        )
        spaces = (["dtmi:com"], ["dtmi:com:example", "dtmi:maker"], ["dtmi:maker"])
        grant = governance_pb2.GrantNamespaces(
            namespaces=self._mostly(self._one_of(spaces), ([], ["dtmi:a;1"], ["dtmi:a"] * 2)),
            member=self._one_of((self._member(), self._member(), "")),
        )
        change = self._one_of(
            (
                {"grant_namespaces": grant},
                removing(self._member()),
                admitting(self._join_file(chain)),
                ruling(number, self._one_of(rules)),
                limiting(self._one_of((4096, 262_144, 1_048_576)), self._one_of(limits)),
                {"change_protocol": protocol},
            )
        )
        rests_on = self._mostly(ground(chain), (bytes(32), b""))
        return Operation(propose=governance_pb2.Propose(ground=rests_on, **change))

    def _vote(self, chain: Chain) -> Operation:
        numbers = range(1, count(chain.state) + 1)
        undecided = [n for n in numbers if proposal_of(chain, n).status is Status.OPEN]
        number = self._mostly(self._one_of(undecided or numbers), (0, 1, len(numbers) + 1, 2**63))
        return voting(chain, number, approve=self._random.random() < 0.8)

    def _withdraw(self, chain: Chain) -> Operation:
        number = self._random.randint(0, count(chain.state) + 1)
        return Operation(withdraw=governance_pb2.Withdraw(proposal=number))

    # Nodes, and the files that travel in transactions.

    def _node_id(self, chain: Chain) -> str:
        """Mostly that of whom the transaction is about; an empty one brings a node."""
        known = {str(name): str(n.node_id) for name, n in load_consortium(chain.state).nodes}
        return self._mostly(known.get(self._about, ""), (*known.values(), "a-2", "", "é"))

    def _update_node(self, chain: Chain) -> Operation:
        message = governance_pb2.UpdateNode(node_id=self._node_id(chain))
        part = self._random.randrange(4)
        if part == 0:
            address = f"h:{self._random.randint(1, 99)}"
            message.peer_address = self._mostly(address, (":", "é:1", "h:99999"))
        elif part == 1:
            key = self._key(f"witness {self._random.randrange(20)}").public_key
            made = self._endorse_witness(chain, message.node_id, key, message.node_id)
            proof = self._proof(key, message.node_id)
            return update_node(
                message.node_id, witness_key=key, endorsement=made, witness_key_proof=proof
            )
        elif part == 2:
            key = self._key(f"log {self._random.randrange(20)}").public_key
            message.log_key = self._mostly(key, (b"", bytes(32)))
            message.log_key_proof = self._proof(message.log_key, message.node_id)
        else:
            sizes = (0, 1, 2_048, 2_049)
            message.add_certificate.der = self._random.randbytes(self._one_of(sizes))
            message.add_certificate.valid_until_us = self._mostly(2**63 - 1, (-1, 0))
            if self._random.random() < 0.5:
                ders = [
                    row.der
                    for _, node in load_consortium(chain.state).nodes
                    for row in node.certificates
                ]
                message.remove_certificate = sha256(
                    self._one_of([*ders, message.add_certificate.der])
                ).digest()
        return Operation(update_node=message)

    def _replace_node(self, chain: Chain) -> Operation:
        node_id, join_file = self._node_id(chain), self._join_file(chain)
        try:
            (new,) = JoinFile.parse(join_file).member.nodes
        except LedgerError:
            return replace_node(node_id, join_file)
        made = self._endorse_witness(chain, node_id, new.witness_key, new.node_id)
        return replace_node(node_id, join_file, made)

    def _join_file(self, chain: Chain) -> bytes:
        """A join file that its keys have signed, most often with something odd in it."""
        name, number = self._member(), self._random.randrange(9)
        whole = join_of(name, 6000 + 10 * number, f"{name}-{number}")
        chosen = self._random.random()
        if chosen < 0.3:
            return whole
        if chosen < 0.4:
            return self._one_of((chain.genesis.raw, self._bent(whole), b"\n\n", b"\xff"))
        body = self._altered(SignedFile.parse(whole, Code.JOIN_INVALID).body)
        keys = {
            f"{name}/admin": signer(f"{name}/admin").key,
            "log_key": signer(f"{name}-{number} log").key,
            "witness_key": signer(f"{name}-{number} witness").key,
        }
        return _signed(body, keys, join_message(body))

    def _submit_evidence(self, chain: Chain) -> Operation:
        consortium = load_consortium(chain.state)
        accused, node = self._one_of(consortium.nodes)
        first = self._key(f"{node.node_id} witness")
        key = self._keys.get(node.witness_key, first)
        before = self._keys.get(node.previous_key or node.witness_key, first)
        evidence = evidence_against(
            accused,
            chain.genesis.chain_id,
            epoch=consortium.epoch,
            node_id=node.node_id,
            keys=(self._one_of((key, before)), key),
        ).encode()
        if self._random.random() < 0.7:
            evidence = self._bent(evidence) if self._random.random() < 0.3 else self._odd(evidence)
        return Operation(submit_evidence=governance_pb2.SubmitEvidence(evidence=evidence))

    def _recovery(self, chain: Chain) -> bytes:
        """The first entry of another epoch, with something odd in its file or in a part of it."""
        chain_id, head = chain.genesis.chain_id, chain.newest
        consortium = load_consortium(chain.state)
        fork = Fork(head.header.height, head.header_hash, bytes(32), b"proof")
        certified, epoch = StatedHead(fork.size, fork.root), consortium.epoch + 1
        (_, survivor), names = consortium.nodes[0], [each.name for each in consortium.members]
        signed = statement(
            names[0],
            node_id=survivor.node_id,
            chain_id=chain_id,
            epoch=epoch - 1,
            committed=fork.height,
            signed=None,
            certified=certified,
        )
        demanded = witness_set(consortium).quorum
        number = self._one_of((len(names), min(demanded, len(names))))
        brought = [fresh(name, epoch) for name in sorted(self._random.sample(names, number))]
        file = recovery(
            fork=fork, statements=[signed], chain_id=chain_id, epoch=epoch, brought=brought
        )
        body = file.body if self._random.random() < 0.3 else self._altered(file.body)
        quorum = self._random.sample(names, demanded)
        admins = {f"{name}/admin": signer(f"{name}/admin").key for name in quorum}
        message = recovery_message(domains.domain_hash(domains.RECOVERY, body))
        target = configuration_of(load_configuration(chain.state), file)
        raw = target.encode().removesuffix(file.raw) + _signed(body, admins, message)
        return self._bent(raw) if self._random.random() < 0.1 else raw

    def _altered(self, body: bytes) -> bytes:
        """JSON with an odd value in one of all its parts, also within the files in its texts."""
        content = json.loads(body)
        within, key = self._one_of([*_parts(content)])
        old = within[key]
        if isinstance(old, str) and old.startswith("{") and self._random.random() < 0.7:
            inner = SignedFile.parse(old.encode(), Code.JOIN_INVALID)
            file = SignedFile(self._altered(inner.body), inner.lines)
            within[key] = file.encode().decode(errors="replace")
            return (json.dumps(content, indent=2) + "\n").encode()
        within[key] = "MARK"
        odd = self._one_of(ODD_JSON)
        return (json.dumps(content, indent=2) + "\n").replace('"MARK"', odd).encode()

    def _odd(self, raw: bytes) -> bytes:
        """A canonical map with an odd value in one of its fields."""
        fields: Any = decode(raw)
        fields[self._one_of(sorted(fields))] = self._one_of(ODD_VALUES)
        return encode(fields)

    def _bent(self, raw: bytes) -> bytes:
        """Bytes of which one is another."""
        at = self._random.randrange(len(raw))
        return raw[:at] + bytes([self._random.randrange(256)]) + raw[at + 1 :]

    # Twins.

    def _twin(self, chain: Chain) -> Operation:
        twin_id = self._mostly(self._one_of((*TWINS, "new")), ("", "é"))
        path = self._mostly(self._one_of(PATHS), ("", "/"))
        number: Any = self._one_of((1, -1.5, 2**63 - 1, "text", None, [[[1]]], {"a": {"b": b""}}))
        other, model_id = self._one_of(TWINS), f"dtmi:{self._member()}:Pump;1"
        return self._one_of(
            (
                lambda: create(twin_id, set_(path, number)),
                lambda: update(twin_id, set_(path, number), delete("x")),
                lambda: update(twin_id, increment(path, number)),
                lambda: record(twin_id, batch(path, [START_US, START_US + 1], [number] * 2)),
                lambda: relate(twin_id, "feeds", other),
                lambda: unrelate(twin_id, "feeds", other),
                lambda: register_model(model(model_id, prop(path, "double"))),
                lambda: create(twin_id, set_(path, number), model=model_id),
                lambda: migrate(
                    twin_id, model_id, set_(path, number), properties=[f"reported/{path}"]
                ),
                lambda: retire(twin_id, other),
                lambda: unchecked(send_command)(
                    twin_id, path, number, deadline=chain.now_us + 1_000_000
                ),
                lambda: unchecked(answer_command)(twin_id, path, self._random.randrange(9), number),
                lambda: unchecked(raise_event)(twin_id, path, number),
                lambda: transfer(twin_id, self._member()),
                lambda: self._private(twin_id, path),
            )
        )()

    def _private(self, twin_id: str, name: str) -> Operation:
        path = f"{self._one_of(('reported', 'file'))}/{name}"
        readers = [f"member:{self._about}", f"identity:{self._identity()}"]
        put = unchecked(put_content)(
            twin_id, path, self._random.randbytes(32), readers[: self._one_of((1, 2))]
        )
        share = unchecked(share_content)(twin_id, path, add=[f"member:{self._member()}"])
        return self._one_of((put, put, share, unchecked(erase_content)(twin_id, path)))

    def _rule(self, chain: Chain) -> Operation:
        """Adds, accepts or disables a rule; mostly the one that `_about` has, once it has one."""
        name = self._mostly(f"{self._member()}/rule", ("", "a/Rule", "a/rule@1", "é/x"))
        latest = load_head(chain.state, f"{self._about}/rule").latest
        version = self._mostly(latest, (0, latest + 1, 2**32 - 2))
        if latest and self._random.random() < 0.8:
            everywhere = self._random.random() < 0.5
            accept, disable = accept_rule(name, version), disable_rule(name, everywhere=everywhere)
            return self._one_of((accept, accept, disable))
        new = definition(self._one_of(RULES), scope=f'twin "{self._one_of(TWINS)}"')
        return add_rule(self._mostly(new, (RuleDefinition(),)), version + 1)

    def _policy(self, _chain: Chain) -> Operation:
        twin_id = self._one_of(TWINS)
        subject = self._one_of((f"member:{self._member()}", f"identity:{self._identity()}"))
        path = self._mostly(self._one_of(("", "reported/x")), ("relationship", "x"))
        permission, effect = self._one_of(PERMISSIONS), self._one_of(tuple(Effect))
        return self._one_of(
            (
                lambda: put_rule(twin_id, subject, permission, path=path, effect=effect),
                lambda: delete_rule(twin_id, subject, path, effect),
                lambda: put_sign_off(twin_id, 1, [subject, "member:a"], permission, path=path),
                lambda: delete_sign_off(twin_id, path),
            )
        )()


def _signed(body: bytes, keys: Mapping[str, MessageSigner], message: bytes) -> bytes:
    lines = [SignatureLine(name, key.sign(message)) for name, key in keys.items()]
    return SignedFile(body, sorted_lines(lines)).encode()


def _parts(value: Any) -> Iterator[tuple[Any, Any]]:
    """Every part of a JSON value, as what holds it and the key or the number it has there."""
    for key in value if isinstance(value, dict) else range(len(value)):
        yield value, key
        if isinstance(value[key], dict | list):
            yield from _parts(value[key])
