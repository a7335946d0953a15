"""`ledger.access`: changes, reads and explains a twin's policy, and transfers ownership."""

from collections.abc import Iterable, Sequence

from twinledger.client import operations
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.rulebook import Rulebook
from twinledger.client.plans.consequences.terms import sale_warning
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.model_records import resolve
from twinledger.client.reading.twin_rules import rules_following_sale
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.access import Explanation, TwinPolicy
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName, member_of
from twinledger.core.twins.access_rules import (
    Effect,
    FleetRule,
    Permission,
    Subject,
    permissions_under,
)
from twinledger.core.twins.fleets import fleet_name
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Count, Seconds, Time
from twinledger.system.arguments.names import KeyName, TwinName
from twinledger.system.credentials.identity import Identity
from twinledger.system.warning import warn


@checked_methods
class AccessControl:
    """The policies of a ledger's twins, available as `ledger.access`.

    A path is empty for the whole twin, or like `reported/motor`, `desired`,
    `relationship/feeds/tank-1`, `telemetry/flow`, `command/reboot` or `event/cold`. A subject is
    `everyone`, `everyone:ROLE`, `member:NAME`, `member:NAME:ROLE` or `identity:MEMBER/NAME`.

    Every change is a transaction of one operation and needs an author who administers the path. If
    a sign-off guards the path, `authors` lists all signers. A failed change raises LedgerError, for
    example `Rejected` with ACCESS_DENIED or SIGN_OFF_MISSING.
    """

    def __init__(self, session: Session, writer: Writer, reads: Reads) -> None:
        self._session = session
        self._writer = writer
        self._reads = reads

    async def grant(
        self,
        twin_id: TwinName,
        subject: str,
        permissions: Iterable[Permission],
        *,
        path: KeyName = "",
        expires_at: Time | None = None,
        expected_version: int | None = None,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Grants a subject permissions at and below a path, replacing its previous grant there.

        The rule ceases to apply at the block time `expires_at`.
        """
        permissions = await self._known(permissions, timeout_seconds)
        rule = operations.rule(subject, permissions, path=path, expires_at=expires_at)
        operation = operations.put_rule(twin_id, rule, expected_version=expected_version)
        return await self._writer.commit(operation, timeout_seconds, authors)

    async def revoke(
        self,
        twin_id: TwinName,
        subject: str,
        permissions: Iterable[Permission],
        *,
        path: KeyName = "",
        expires_at: Time | None = None,
        expected_version: int | None = None,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Denies a subject permissions at and below a path, overriding grants there or above.

        A revocation is a rule too: it stays until it expires or is dropped. Revoking READ hides
        nothing from a member that runs a node: its disk holds every public value.
        """
        permissions = await self._known(permissions, timeout_seconds)
        rule = operations.rule(
            subject, permissions, path=path, effect=Effect.REVOKE, expires_at=expires_at
        )
        operation = operations.put_rule(twin_id, rule, expected_version=expected_version)
        return await self._writer.commit(operation, timeout_seconds, authors)

    async def drop(
        self,
        twin_id: TwinName,
        subject: str,
        *,
        path: KeyName = "",
        effect: Effect = Effect.GRANT,
        expected_version: int | None = None,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Removes the rule with this path, subject and effect from the policy.

        Raises:
            Rejected: NO_SUCH_POLICY_ENTRY among others.
        """
        operation = operations.delete_rule(
            twin_id, subject, path=path, effect=effect, expected_version=expected_version
        )
        return await self._writer.commit(operation, timeout_seconds, authors)

    async def grant_fleet(
        self,
        model: str,
        subject: str,
        permissions: Iterable[Permission],
        *,
        path: KeyName = "",
        expires_at: Time | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Like `grant`, for all present and future twins of a model that your member owns.

        It covers every version and subtype of the model, but no path that a sign-off for
        ADMINISTER guards. It needs protocol 2 and an admin, and every identity can see it.
        """
        rule = operations.rule(subject, permissions, path=path, expires_at=expires_at)
        return await self._writer.commit(operations.put_fleet_rule(model, rule), timeout_seconds)

    async def revoke_fleet(
        self,
        model: str,
        subject: str,
        permissions: Iterable[Permission],
        *,
        path: KeyName = "",
        expires_at: Time | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Like `revoke`, for the twins that `grant_fleet` covers."""
        rule = operations.rule(
            subject, permissions, path=path, effect=Effect.REVOKE, expires_at=expires_at
        )
        return await self._writer.commit(operations.put_fleet_rule(model, rule), timeout_seconds)

    async def drop_fleet(
        self,
        model: str,
        subject: str,
        *,
        path: KeyName = "",
        effect: Effect = Effect.GRANT,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Removes a rule of `grant_fleet` or `revoke_fleet`.

        Raises:
            Rejected: NO_SUCH_POLICY_ENTRY among others.
        """
        operation = operations.delete_fleet_rule(model, subject, path=path, effect=effect)
        return await self._writer.commit(operation, timeout_seconds)

    async def fleet_rules(
        self, model: str = "", *, owner: str = "", timeout_seconds: Seconds | None = None
    ) -> tuple[FleetRule, ...]:
        """Returns the fleet rights of `owner`, by default your member.

        With `model` it returns those that cover its twins, also the rules for its ancestors.

        Raises:
            LedgerError: MEMBER_NOT_FOUND or MODEL_NOT_FOUND.
        """
        owner = owner or member_of(self._writer.sender.signer().identity)
        agreed = await self._reads.consortium(timeout_seconds, allow_uncertified=False)
        if agreed.consortium.member(MemberName(owner)) is None:
            raise LedgerError(Code.MEMBER_NOT_FOUND, owner)
        has_any = Feature.FLEET_RIGHTS.is_in(agreed.protocol_in_force)
        rules = await self._reads.fleet_rules(owner, timeout_seconds) if has_any else ()
        wanted = set[str]()
        for model_id in (await self._writer.planner.resolver.names([model], member="")).matching(
            model
        ):
            wanted.add(fleet_name(model_id))
            if model_id != fleet_name(model_id):
                records = await resolve(self._reads, model_id, timeout_seconds)
                models = {key: record.model for key, record in records.items()}
                wanted |= Rulebook({}, models).fleet_names(model_id)
        return tuple(rule for rule in rules if not model or rule.model in wanted)

    async def sign_off(
        self,
        twin_id: TwinName,
        required: Count,
        parties: Sequence[str],
        permissions: Iterable[Permission],
        *,
        path: KeyName = "",
        expires_at: Time | None = None,
        expected_version: int | None = None,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Requires `required` of the parties to sign every change at and below a path.

        It replaces an existing sign-off at that path, and then needs that sign-off's signatures.
        """
        sign_off = operations.sign_off(
            required, parties, permissions, path=path, expires_at=expires_at
        )
        operation = operations.put_sign_off(twin_id, sign_off, expected_version=expected_version)
        return await self._writer.commit(operation, timeout_seconds, authors)

    async def lift(
        self,
        twin_id: TwinName,
        *,
        path: KeyName = "",
        expected_version: int | None = None,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Removes the sign-off at a path; this needs the signatures that the sign-off requires.

        Raises:
            Rejected: NO_SUCH_POLICY_ENTRY or SIGN_OFF_MISSING among others.
        """
        operation = operations.delete_sign_off(
            twin_id, path=path, expected_version=expected_version
        )
        return await self._writer.commit(operation, timeout_seconds, authors)

    async def transfer(
        self,
        twin_id: TwinName,
        new_owner: str,
        *,
        rules: Sequence[str] | None = None,
        keep_custody: bool = False,
        expected_version: int | None = None,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Transfers a twin to another member.

        `authors` must include an identity that may transfer the twin, and an admin or operator of
        the new owner; an admin or delegate if rules follow the twin. `rules` are the versions of
        those that the new owner has agreed to. By default they are read, and a `LedgerWarning`
        names them. A rule that does not follow ends, which needs an author of each of its parties.
        A thing that the seller has goes to the buyer, unless `keep_custody` is set (protocol 3).

        Raises:
            Rejected: RULES_NOT_AGREED or PARTY_MISSING among others.
        """
        operation = await prepare_transfer(
            self._session, twin_id, new_owner, rules, expected_version, timeout_seconds
        )
        operation.transfer_twin.keeps_custody = keep_custody
        return await self._writer.commit(operation, timeout_seconds, authors)

    async def findings(self, operation: Operation) -> list[Finding]:
        """Returns what the author of a grant, a denial or a sign-off should know. It only reads.

        NO_SUCH_MEMBER names each member that does not exist. The ledger accepts such a name, since
        the member may join later; more often it is misspelt. FLEET_SCOPE says which twins a fleet
        right covers.
        """
        findings = await self._unknown_members(operation)
        if name := operation.put_fleet_rule.model:
            model_names = await self._writer.planner.resolver.names([name])
            findings.append(_fleet_scope(model_names.resolve(name, any_version=True)))
        return findings

    async def _unknown_members(self, operation: Operation) -> list[Finding]:
        texts = (
            operation.put_access_rule.rule.subject,
            operation.put_fleet_rule.rule.subject,
            *operation.put_sign_off.sign_off.parties,
        )
        subjects = [Subject.parse(text) for text in texts if text]
        named = {member_of(subject.identity) for subject in subjects if subject.identity}
        named |= {subject.member for subject in subjects if subject.member}
        if not named:
            return []
        state = await self._reads.consortium(None, allow_uncertified=True)
        members = [member.name for member in state.consortium.members]
        known = f"The members: {', '.join(members)}."
        return [
            Finding(
                "NO_SUCH_MEMBER",
                f"There is no member {name}, so this applies to nobody. {known}",
                member=name,
            )
            for name in sorted(named.difference(members))
        ]

    async def policy(
        self, twin_id: TwinName, *, timeout_seconds: Seconds | None = None
    ) -> TwinPolicy:
        """Returns the part of a policy that the caller may see; a `partial` one is not proven.

        Raises:
            LedgerError: TWIN_NOT_FOUND.
        """
        return await self._reads.policy(twin_id, timeout_seconds)

    async def explain(
        self,
        twin_id: TwinName,
        path: KeyName = "",
        *,
        identity: str = "",
        timeout_seconds: Seconds | None = None,
    ) -> Explanation:
        """Returns the permissions of an identity at a path, each with the deciding rule.

        Without `identity` it explains the caller's own permissions.

        Raises:
            LedgerError: TWIN_NOT_FOUND, BAD_POLICY_PATH, IDENTITY_NOT_FOUND; ACCESS_DENIED if the
                caller asks about another identity and neither administers the twin nor may read
                everything.
        """
        return await self._reads.explanation(twin_id, path, identity, timeout_seconds)

    async def _known(
        self, permissions: Iterable[Permission], timeout_seconds: float | None
    ) -> list[Permission]:
        """Takes a list of all permissions for all that the protocol in force has."""
        listed = [*permissions]
        if set(listed) != set(Permission):
            return listed
        agreed = await self._reads.consortium(timeout_seconds, allow_uncertified=False)
        return [permissions_under(agreed.protocol_in_force)]


def _fleet_scope(model: str) -> Finding:
    """Returns the note that says which twins a fleet right for an id or a label covers."""
    kinds = f"the free label {model}"
    if model != fleet_name(model):
        kinds = f"any version or subtype of {fleet_name(model)}"
    text = (
        f"This covers every twin with {kinds} that your member owns, now or later, except where a"
        " sign-off for administer guards the path. Every identity can see this right."
    )
    return Finding("FLEET_SCOPE", text, Weight.NOTE)


async def prepare_transfer(
    session: Session,
    twin_id: str,
    new_owner: str,
    rules: Sequence[str] | None,
    expected_version: int | None,
    timeout_seconds: float | None,
) -> Operation:
    """Returns the operation of `AccessControl.transfer`."""
    may_follow = rules is None or len(rules) > 0
    coming = (
        await rules_following_sale(session, twin_id, new_owner, timeout_seconds)
        if may_follow
        else ()
    )
    if rules is None:
        rules = [rule.id for rule in coming]
        if rules:
            warn([sale_warning(twin_id, new_owner, rules)])
    grants = any(rule.writes_without_grant and rule.id in rules for rule in coming)
    return operations.transfer_twin(
        twin_id, new_owner, expected_version=expected_version, rules=rules, grant_writes=grants
    )
