"""The public pages of a running mirror, with its settings and its ledger."""

from dataclasses import dataclass

import requests

from tests.support.cli.user import WITHIN_S
from tests.support.mirror.mirror_run import MirrorRun
from twinledger.client import operations as op
from twinledger.client.blocking.generated import SyncLedger
from twinledger.portal.public import settings


@dataclass
class Site:
    mirror: MirrorRun
    ledger: SyncLedger
    settings: settings.PublicSettings

    def write(self, *operations: op.Operation) -> None:
        self.mirror.wait_for(self.ledger.submit(*operations).height)

    def publish(self, **changes: object) -> None:
        path = self.mirror.folder / settings.FILE_NAME
        self.settings = self.settings.changed(**changes)
        settings.replace(path, settings.read(path), self.settings)

    def url(self, twin_id: str) -> str:
        return self.settings.address_of(twin_id)


def get(url: str, certificate: str | bool = True) -> requests.Response:
    with requests.Session() as session:
        session.trust_env = False
        return session.get(url, timeout=WITHIN_S, verify=certificate)


def status_at(url: str) -> int | None:
    try:
        return get(url).status_code
    except requests.ConnectionError:
        return None
