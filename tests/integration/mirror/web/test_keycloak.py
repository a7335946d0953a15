"""The manual's recipe for Keycloak, followed with a real Keycloak and a real mirror."""

import html
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import requests

from tests.support.cli.pages import OPERATIONS, blocks_of
from tests.support.cli.user import until
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from tests.support.servers.keycloak import Keycloak, running_keycloak
from twinledger.client import Identity
from twinledger.client.operations import admit_identity
from twinledger.core.ledger.roles import Role
from twinledger.devnet.creation import free_ports

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

PASSWORD = "correct horse battery"
GROUPS = {
    "ben": ["/plant/technicians"],
    "cleo": ["/plant"],
    "dan": ["/plant/visitors"],
    "eve": ["/plant"],
    "finn": [],
}
UNVERIFIED, WITH_ROLE = "eve", "finn"


@dataclass
class Site:
    keycloak: Keycloak
    mirror: MirrorRun
    file: Path

    def log_in(self, name: str) -> str:
        """Returns the identity as which somebody can then read, or else the page's refusal."""
        with requests.Session() as browser:
            browser.trust_env = False
            form = browser.get(f"{self.mirror.url}/login/sso?next=/healthz", timeout=120)
            for cookie in browser.cookies:
                cookie.secure = False  # browsers take loopback for secure
            action = html.unescape(re.findall(r'<form [^>]*action="(.*?)"', form.text)[0])
            page = browser.post(action, {"username": name, "password": PASSWORD}, timeout=120)
            if browser.get(f"{self.mirror.url}/api/v1/twins", timeout=120).status_code == 401:
                return html.unescape(re.findall('role="alert"><b>(.*?)</b>', page.text)[0])
        line = rf"sso:{name}@maker.example has logged in as ([\w/-]+)"
        until(lambda: re.search(line, self.mirror.log.read_text()), "the login in the log")
        return re.findall(line, self.mirror.log.read_text())[-1]


def set_up(keycloak: Keycloak, redirect_address: str) -> str:
    """Makes a company's realm, takes the recipe's steps in it, and returns the client's secret."""
    users = [
        {
            "username": name,
            "firstName": name,
            "lastName": name,
            "email": f"{name}@maker.example",
            "emailVerified": name != UNVERIFIED,
            "enabled": True,
            "groups": groups,
            "realmRoles": ["inspector"] * (name == WITH_ROLE),
            "credentials": [{"type": "password", "value": PASSWORD}],
        }
        for name, groups in GROUPS.items()
    ]
    plant = {"name": "plant", "subGroups": [{"name": "technicians"}, {"name": "visitors"}]}
    people = {"groups": [plant], "roles": {"realm": [{"name": "inspector"}]}, "users": users}
    keycloak.admin("POST", "", {"realm": "maker", "enabled": True} | people)
    mapper = {
        "name": "groups",
        "protocol": "openid-connect",
        "protocolMapper": "oidc-group-membership-mapper",
        "config": {"claim.name": "groups", "full.path": "true", "id.token.claim": "true"},
    }
    client = {"clientId": "twinledger", "publicClient": False, "redirectUris": [redirect_address]}
    keycloak.admin("POST", "/maker/clients", client | {"protocolMappers": [mapper]})
    return keycloak.admin("GET", "/maker/clients?clientId=twinledger")[0]["secret"]


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("site")
    (recipe,) = blocks_of(OPERATIONS / "sso.md", "keycloak")
    with running_keycloak(folder / "keycloak") as keycloak, running_devnet(folder / "D", 1) as net:
        for each in map(Identity.generate, ("utility/tech-ben", "utility/reader")):
            submit(net.layout, admit_identity(each.name, each.public_key, Role.AUDITOR))
        address, file = f"127.0.0.1:{free_ports(1)[0]}", folder / "sso.toml"
        (folder / "sso-secret").touch(0o600)
        (folder / "sso-secret").write_text(set_up(keycloak, f"http://{address}/login/sso/callback"))
        text = recipe.text.replace("https://login.example.com", keycloak.url)
        file.write_text(text.replace('"maker/', '"utility/'))
        options = ["--listen", address, "--public-url", f"http://{address}", "--sso", file]
        with MirrorRun(net.layout, folder / "mirror", *options) as mirror:
            site = Site(keycloak, mirror, file)
            until(lambda: site.log_in("cleo") == "utility/reader", "the identities in the mirror")
            yield site


def test_the_path_of_a_group_decides_and_the_log_shows_it(site):
    assert site.log_in("ben") == "utility/tech-ben"
    assert "fits no mapping" in site.log_in("dan")
    line = "'dan@maker.example' came with these groups in 'groups': '/plant/visitors'"
    until(lambda: line in site.mirror.log.read_text(), "the groups in the log")


def test_an_unverified_address_and_somebody_without_groups_are_refused(site):
    assert "not an address that the provider has verified" in site.log_in(UNVERIFIED)
    assert "the provider sent no claim 'groups'" in site.log_in("finn")


def test_realm_roles_decide_once_they_are_added_to_the_id_token(site):
    recipe = site.file.read_text()
    claim = 'groups_claim = "realm_access.roles"\n'
    site.file.write_text(claim + recipe.replace('"/plant"', '"inspector"'))
    try:
        assert "sent no claim 'realm_access.roles'" in site.log_in(WITH_ROLE)
        scopes = site.keycloak.admin("GET", "/maker/client-scopes")
        (scope,) = (each for each in scopes if each["name"] == "roles")
        (mapper,) = (each for each in scope["protocolMappers"] if each["name"] == "realm roles")
        mapper["config"]["id.token.claim"] = "true"
        path = f"/maker/client-scopes/{scope['id']}/protocol-mappers/models/{mapper['id']}"
        site.keycloak.admin("PUT", path, mapper)
        assert site.log_in(WITH_ROLE) == "utility/reader"
    finally:
        site.file.write_text(recipe)
