"""A real mirror that signs for one company of a devnet, as its operator would set it up.

with running_devnet(folder / "D", 2) as net:
    with SigningMirror(net.layout, folder / "mirror", "utility") as mirror:
        mirror.person("ana", Role.DELEGATE)  # logs in as ana with PASSWORD
        headers = mirror.application("erp")
"""

from pathlib import Path

import pytest
from nacl.pwhash import argon2id

from tests.support.mirror.mirror_run import MirrorRun, submit
from twinledger.client import Identity, Role, operations
from twinledger.devnet.layout import Layout
from twinledger.portal.web import logins

PASSWORD = "correct horse battery"


class SigningMirror(MirrorRun):
    """A mirror of one member, with a folder of keys of its own. It demands a login."""

    def __init__(self, layout: Layout, folder: Path, member: str, *options: object) -> None:
        self.member, self.keys, self.logins = member, folder / "keys", folder / "logins.json"
        self.keys.mkdir(parents=True)
        self.admin = f"{member}/admin"
        self._reader = logins.add_token(self.logins, "tests", self.admin)[1]
        own = ("--as", self.admin, "--node", layout.node_of(member).client_address)
        super().__init__(layout, folder, *own, "--sign", "--keys", self.keys, *options)

    def admit(self, name: str, role: Role = Role.OPERATOR) -> Identity:
        """Admits MEMBER/NAME, gives its key to the mirror, and waits until that knows it."""
        identity = Identity.generate(f"{self.member}/{name}")
        identity.save(self.keys / f"{self.member}.{name}.key")
        admission = operations.admit_identity(identity.name, identity.public_key, role)
        self.wait_for(submit(self.layout, admission, by=self.admin).height)
        return identity

    def person(self, name: str, role: Role = Role.OPERATOR) -> Identity:
        """Adds an identity, and a login of that name which signs."""
        identity = self.admit(name, role)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(logins, "HASH_COST", (argon2id.OPSLIMIT_MIN, argon2id.MEMLIMIT_MIN))
            logins.add(self.logins, name, identity.name, PASSWORD, signs=True)
        return identity

    def application(self, name: str, role: Role = Role.OPERATOR) -> dict[str, str]:
        """Adds an identity and a token that signs, and returns the header with the token."""
        _, token = logins.add_token(self.logins, name, self.admit(name, role).name, signs=True)
        return {"Authorization": f"Bearer {token}"}

    def headers(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self._reader}"}
