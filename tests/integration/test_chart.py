"""The chart's optional values, and a real mirror with the settings and files that they give it."""

import shlex
import subprocess
from typing import Any

import pytest
import requests
import yaml

from tests.support.certificates.web_certificate import write_certificate
from tests.support.cli.pages import OPERATIONS, blocks_of
from tests.support.cli.user import WITHIN_S, until
from tests.support.containers.cluster import CHART, rendered
from tests.support.containers.image import require
from tests.support.containers.loopback import LocalPod, pod_of
from tests.support.mirror.mirror_run import submit
from tests.support.mirror.receiving import SECRET, Receiving
from tests.support.nodes.devnets import running_devnet
from tests.support.servers.mock_provider import CLIENT_ID, CLIENT_SECRET, mock_provider
from twinledger.client import Identity, Role, operations

pytestmark = pytest.mark.full

PAGE = OPERATIONS / "containers.md"
BASE = (
    "--set=image=x:1,ledgerConfigMap=ledger,node.id=a-1,node.keysSecret=k",
    "--set=mirror.enabled=true,mirror.identitySecret=identity",
    "--set=connector.enabled=true,connector.identitySecret=connector,connector.settings=#",
    "--set=kafka.enabled=true,kafka.identitySecret=kafka,kafka.settings=#",
)
SSO = """
issuer = "{}"
client_id = "{}"
client_secret_file = "sso-secret"
mapping = [{{ group = "{}", domain = "lab.example", identity = "utility/{{name}}", sign = true }}]
"""
WEBHOOKS = """
[[webhook]]
name = "{}"
url = "{}"
secret_file = "erp.secret"
identity = "utility/admin"
events = ["updates"]
after = 0
"""


@pytest.mark.parametrize("part", ["node", "mirror", "connector", "kafka"])
def test_each_pod_takes_the_affinity_and_the_volumes_of_the_manual(part, tmp_path):
    (block,) = blocks_of(PAGE, "services-placement-and-further-volumes")
    given = {k: v for k, v in yaml.safe_load(block.text)["node"].items() if "Service" not in k}
    (tmp_path / "values.yaml").write_text(yaml.safe_dump({part: given}))
    pod = pod_of(rendered("a", *BASE, f"--values={tmp_path}/values.yaml"), part)
    assert pod["affinity"] == given["affinity"]
    assert pod["volumes"][-1:] == given["extraVolumes"]
    for container in pod["containers"] + (pod["initContainers"] if part == "node" else []):
        assert container["volumeMounts"][-1:] == given["extraVolumeMounts"]


def test_a_lake_may_be_on_the_mirrors_volume_or_on_a_further_one():
    mount = '--set-json=mirror.extraVolumeMounts=[{"name": "lake", "mountPath": "/srv/lake/"}]'
    for folder in ("/var/lib/twinledger/tables", "/srv/lake"):
        pod = pod_of(rendered("a", *BASE, mount, f"--set=mirror.lake={folder}"), "mirror")
        assert {"name": "TWINLEDGER_MIRROR__LAKE", "value": folder} in pod["containers"][0]["env"]


def test_kafka_needs_none_of_the_defaults_that_an_older_releases_values_lack():
    assert ("StatefulSet", "a-kafka") not in rendered("a", BASE[0], "--set=kafka=null")
    defaults = yaml.safe_load((CHART / "values.yaml").read_text())["kafka"]
    objects = rendered("a", *(f"--set=kafka.{name}=null" for name in defaults), *BASE)
    spec = objects["StatefulSet", "a-kafka"]["spec"]
    assert spec["replicas"] == defaults["replicas"]
    (claim,) = spec["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == defaults["storage"]


def test_a_node_port_keeps_the_callers_addresses_unless_the_values_say_otherwise():
    objects = rendered(
        "a",
        *BASE,
        "--set=node.peerService.type=NodePort,node.peerService.nodePort=30201",
        "--set=node.clientService.externalTrafficPolicy=Cluster",
        "--set=node.clientService.loadBalancerClass=a.example/b",
        "--set=node.clientService.loadBalancerIP=192.0.2.1",
    )
    peer, client = (objects["Service", f"a-node-{each}"]["spec"] for each in ("peer", "client"))
    assert (peer["type"], peer["ports"][0]["nodePort"]) == ("NodePort", 30201)
    assert (peer["externalTrafficPolicy"], client["externalTrafficPolicy"]) == ("Local", "Cluster")
    assert (client["loadBalancerClass"], client["loadBalancerIP"]) == ("a.example/b", "192.0.2.1")


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ("mirror.tlsSecret=tls,mirror.ssoSecret=sso", "mirror.publicUrl"),
        ("mirror.ssoSecret=sso,mirror.publicUrl=https://a.example", "mirror.tlsSecret"),
        ("mirror.signingKeysSecret=keys", "mirror.tlsSecret"),
        ("node.peerService.type=ClusterIP,node.peerService.nodePort=30201", "NodePort"),
        (
            "node.peerService.type=NodePort,node.peerService.loadBalancerSourceRanges={10.0.0.0/8}",
            "open to all",
        ),
        ("node.extraVolumes[0].name=state", "extraVolumes"),
        ("kafka.identitySecret=", "kafka.identitySecret"),
        ("kafka.settings=", "kafka.settings"),
        ("connector.replicas=2", "replicas"),
        ("mirror.lake=/tmp/tables", "mirror.lake"),
    ],
)
def test_values_that_cannot_work_together_are_refused(values, named):
    require("helm")
    command = ["helm", "template", "a", CHART, *BASE, f"--set={values}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert named in done.stderr


def test_the_mirror_signs_on_signs_and_posts_with_its_secrets_and_follows_their_changes(tmp_path):
    (block,) = blocks_of(PAGE, "single-sign-on-webhooks-and-signing")
    upgrade = shlex.split(block.text.replace("\\\n", "").partition("--reuse-values")[2])
    objects = rendered("a", *BASE, "--set=mirror.tlsSecret=tls", *upgrade)
    pod = LocalPod(tmp_path / "pod", pod_of(objects, "mirror"))
    certificate, tls_key = write_certificate(tmp_path)
    with (
        running_devnet(tmp_path / "D", 1) as net,
        mock_provider() as provider,
        Receiving() as first,
        Receiving() as second,
        requests.Session() as browser,
    ):

        def key_of(name: str, role: Role) -> str:
            identity = Identity.generate(f"utility/{name}")
            submit(net.layout, operations.admit_identity(identity.name, identity.public_key, role))
            identity.save(tmp_path / f"{name}.key")
            return (tmp_path / f"{name}.key").read_text()

        def store_secrets(person: str, group: str, receiver: Receiving) -> None:
            sso = SSO.format(provider.issuer, CLIENT_ID, group)
            pod.store("lab-sso", {"sso.toml": sso, "sso-secret": CLIENT_SECRET})
            hooks = WEBHOOKS.format(group, receiver.url)
            pod.store("lab-webhooks", {"webhooks.toml": hooks, "erp.secret": SECRET})
            pod.store("lab-signing", {f"utility.{person}.key": key_of(person, Role.OPERATOR)})

        def ask(method: str, path: str, **options: Any) -> requests.Response:
            options |= {"verify": str(certificate), "allow_redirects": False, "timeout": WITHIN_S}
            return browser.request(method, f"https://{pod.address}{path}", **options)

        def signs_on(person: str, group: str) -> bool:
            claims = {"email": f"{person}@lab.example", "email_verified": True, "groups": [group]}
            answer = provider.approve(ask("GET", "/login/sso").headers["Location"], claims)
            return ask("GET", "/login/sso/callback", params=answer).status_code == 303

        def works(person: str, group: str, receiver: Receiving) -> None:
            until(lambda: signs_on(person, group), f"the sign-on of {person}")
            origin = {"Origin": "https://ledger.lab.example"}
            created = ask("POST", "/api/v1/twins", json={"id": person}, headers=origin)
            assert created.ok, created.text
            until(lambda: f"utility/{person}" in str(receiver.first_copies()), "the event")

        browser.trust_env = False
        pod.store("ledger", {"profile.toml": (tmp_path / "D/profile.toml").read_text()})
        pod.store("identity", {"identity.key": key_of("pod", Role.AUDITOR)})
        pod.store("tls", {"tls.crt": certificate.read_text(), "tls.key": tls_key.read_text()})
        store_secrets("ana", "crew", first)
        with pod.running():
            works("ana", "crew", first)
            store_secrets("ben", "staff", second)
            assert not signs_on("ana", "crew")
            works("ben", "staff", second)
