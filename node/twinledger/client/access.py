"""`ledger.access`: changes, reads and explains a twin's policy, and transfers ownership."""

from collections.abc import Iterable, Sequence

from twinledger.arguments.checking import checked_methods
from twinledger.arguments.forms import Count, Seconds, Time
from twinledger.arguments.names import KeyName, TwinName
from twinledger.client import operations
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.access import Explanation, TwinPolicy
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.sending.sender import Sender
from twinledger.credentials.identity import Identity
from twinledger.twins.access_rules import Effect, Permission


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

    def __init__(self, sender: Sender, reads: Reads) -> None:
        self._sender = sender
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
        rule = operations.rule(subject, permissions, path=path, expires_at=expires_at)
        operation = operations.put_rule(twin_id, rule, expected_version=expected_version)
        return await self._sender.commit(operation, timeout_seconds, authors)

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
        nothing from a member that runs a node: its disk holds every value.
        """
        rule = operations.rule(
            subject, permissions, path=path, effect=Effect.REVOKE, expires_at=expires_at
        )
        operation = operations.put_rule(twin_id, rule, expected_version=expected_version)
        return await self._sender.commit(operation, timeout_seconds, authors)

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
        return await self._sender.commit(operation, timeout_seconds, authors)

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
        return await self._sender.commit(operation, timeout_seconds, authors)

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
        return await self._sender.commit(operation, timeout_seconds, authors)

    async def transfer(
        self,
        twin_id: TwinName,
        new_owner: str,
        *,
        expected_version: int | None = None,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Transfers a twin to another member.

        `authors` must include an identity that may transfer the twin, and an admin or operator of
        the new owner.
        """
        operation = operations.transfer_twin(twin_id, new_owner, expected_version=expected_version)
        return await self._sender.commit(operation, timeout_seconds, authors)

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
