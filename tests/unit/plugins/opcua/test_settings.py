"""The OPC UA connector's settings, and its trust in a server's certificate."""

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from twinledger.client import Code, LedgerError
from twinledger.connectors.plugin import connector_of
from twinledger.plugins.opcua.certificates import own_credentials, trusted_certificate
from twinledger.plugins.opcua.settings import load, node_name

ADDRESS = 'address = "opc.tcp://plc.example:4840/ua"\n'
LOGIN = 'username = "line"\npassword_file = "pw"\n'
FLOW = '[[variables]]\nnode = "nsu=urn:plant;s=Flow"\ntwin = "pump"\nseries = "flow"\n'


def settings(folder, text):
    (folder / "plant.toml").write_text(f'[ledger]\nprofile = "p.toml"\n[server]\n{text}')
    return load(folder / "plant.toml")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('address = "opc.tcp://line:sesame@plc:4840"', "not in the address"),
        ('address = "opc.tcp://plc"', "with its port"),
        (ADDRESS + LOGIN + 'security = "none"', "a password is sent only"),
        (ADDRESS + LOGIN + 'security = "sign"', "a password is sent only"),
        (ADDRESS + 'password = "sesame"', "no such setting"),
        (ADDRESS + 'username = "line"', "both username and password_file"),
        (ADDRESS + 'security = "none"\nca_file = "ca.pem"', "would prove nothing"),
        (ADDRESS + 'fingerprints = ["abc"]', "64 hexadecimal"),
        (ADDRESS + "sampling_seconds = nan", "sampling_seconds"),
        (ADDRESS + FLOW.replace("nsu=urn:plant", "ns=2"), "index can change"),
        (ADDRESS + FLOW.replace("s=Flow", "i=99999999999"), "needs a number"),
        (ADDRESS + FLOW.replace('series = "flow"', ""), "either a series or a property"),
        (ADDRESS + FLOW.replace('"flow"', '"a//b"'), "empty part"),
        (ADDRESS + FLOW + FLOW.replace("Flow", "Other"), "2 variables go to the sample flow"),
        (ADDRESS + FLOW.replace("series", "property") + 'keep = "1y"', "every member would see"),
    ],
)
def test_unsafe_or_wrong_settings_are_refused_by_their_cause(tmp_path, text, message):
    with pytest.raises(LedgerError, match=message) as caught:
        settings(tmp_path, text)
    assert caught.value.code is Code.CONFIG_INVALID
    assert "sesame" not in str(caught.value)


def test_the_environment_overrides_the_file(tmp_path, monkeypatch):
    monkeypatch.setenv("TWINLEDGER_OPCUA_SERVER__QUEUE_SIZE", "7")
    assert settings(tmp_path, ADDRESS).server.queue_size == 7
    assert connector_of(tmp_path / "plant.toml") == "opcua"


@pytest.mark.parametrize(
    "text",
    [
        "i=2258",
        "nsu=urn:a%3Bb%25;s=x;y=z",
        "nsu=u;b=AAE=",
        f"nsu=u;g={'0' * 8}{'-0000' * 4}{'0' * 8}",
    ],
)
def test_a_node_is_written_as_it_is_read(text):
    assert str(node_name(text)) == text


def test_the_connector_makes_its_certificate_once_and_refuses_another_key(tmp_path):
    server = settings(tmp_path, ADDRESS).server
    assert own_credentials(server).certificate == own_credentials(server).certificate
    other = settings(tmp_path, ADDRESS + 'certificate = "b.pem"\nkey = "b.key"').server
    own_credentials(other)
    with pytest.raises(LedgerError, match="is not the key of"):
        own_credentials(server.model_copy(update={"key": other.key}))


def issued(key, host, days=1):
    name, now = x509.Name.from_rfc4514_string("CN=plant"), datetime.now(UTC)
    period = now - timedelta(days=9), now + timedelta(days=days)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, *period)
    names = x509.SubjectAlternativeName([x509.DNSName(host)])
    return builder.add_extension(names, critical=False).sign(key, hashes.SHA256())


def test_an_authority_vouches_only_for_its_valid_certificates_of_this_host(tmp_path):
    key, stranger = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    (tmp_path / "ca.pem").write_bytes(issued(key, "ca").public_bytes(Encoding.PEM))
    server = settings(tmp_path, ADDRESS + 'ca_file = "ca.pem"').server
    good = issued(key, "PLC.example")
    assert trusted_certificate(good.public_bytes(Encoding.DER) + b"a chain", server) == good
    for certificate, message in (
        (issued(stranger, "plc.example"), "was not issued"),
        (issued(key, "other.example"), "not for the host"),
        (issued(key, "plc.example", days=-1), "has expired"),
    ):
        with pytest.raises(LedgerError, match=message):
            trusted_certificate(certificate.public_bytes(Encoding.DER), server)
    with pytest.raises(LedgerError, match="unreadable"):
        trusted_certificate(b"\x30\x82\x00", server)
