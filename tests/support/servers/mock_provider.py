"""An OpenID provider on loopback that approves everybody at once, and misbehaves on request."""

import json
import secrets
import threading
import time
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from joserfc import jwt
from joserfc.jwk import ECKey, KeySet, OctKey

CLIENT_ID, CLIENT_SECRET = "mirror", "s3cret" * 6


def _encoded(raw: bytes) -> str:
    return urlsafe_b64encode(raw).decode().rstrip("=")


class MockProvider(ThreadingHTTPServer):
    """It accepts a code any number of times, so that tests see the mirror's own check.

    Attributes:
        answers: The answers that replace the honest ones, by path. A dictionary is merged.
        algorithm: ES256, or for a forged token HS256 or none.
        signing_key: The key that signs; `key` is the one that it publishes.
        released: While it is clear, requests hang.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.issuer = f"http://127.0.0.1:{self.server_port}"
        self.released = threading.Event()
        self._codes: dict[str, tuple[str, dict[str, Any]]] = {}
        self.reset()

    def reset(self) -> None:
        """Makes it honest, with a new key."""
        self.answers: dict[str, Any] = {}
        self.algorithm, self.takes_basic = "ES256", True
        self.key = self.signing_key = ECKey.generate_key("P-256", auto_kid=True)
        self.released.set()

    def approve(self, address: str, claims: dict[str, Any]) -> dict[str, str]:
        """Returns the parameters with which a browser that was sent to an address comes back."""
        asked, code, now = (
            dict(parse_qsl(urlsplit(address).query)),
            secrets.token_hex(),
            time.time(),
        )
        usual = {"iss": self.issuer, "aud": CLIENT_ID, "sub": "1", "nonce": asked["nonce"]}
        whole = usual | {"iat": int(now), "exp": int(now) + 600} | claims
        self._codes[code] = (
            asked["code_challenge"],
            {k: v for k, v in whole.items() if v is not None},
        )
        return {"code": code, "state": asked["state"]}

    def honest_answer(self, path: str, form: dict[str, str], authorization: str) -> dict[str, Any]:
        if path == "/keys":
            return dict(KeySet([self.key]).as_dict(private=False))
        if path == "/userinfo":
            return {"sub": "1"}
        if path == "/token":
            challenge, claims = self._codes.get(form["code"], ("", {}))
            basic = b64encode(f"{CLIENT_ID}:{CLIENT_SECRET}".encode()).decode()
            proof = _encoded(sha256(form["code_verifier"].encode()).digest())
            by_basic, by_form = authorization == f"Basic {basic}", form.get("client_secret")
            if proof != challenge or not (
                by_basic if self.takes_basic else by_form == CLIENT_SECRET
            ):
                return {"error": "invalid_grant"}
            return {"access_token": "a", "token_type": "Bearer", "id_token": self._token(claims)}
        return {
            "issuer": self.issuer,
            "jwks_uri": f"{self.issuer}/keys",
            "id_token_signing_alg_values_supported": ["ES256", "HS256", "none"],
        } | {
            f"{it}_endpoint": f"{self.issuer}/{it}" for it in ("authorization", "token", "userinfo")
        }

    def _token(self, claims: dict[str, Any]) -> str:
        header = {"alg": self.algorithm, "kid": self.key.kid}
        if self.algorithm == "none":
            return "".join(f"{_encoded(json.dumps(it).encode())}." for it in (header, claims))
        public = OctKey.import_key(self.key.thumbprint())
        return jwt.encode(header, claims, public if self.algorithm == "HS256" else self.signing_key)


class _Handler(BaseHTTPRequestHandler):
    server: MockProvider

    def do_GET(self) -> None:
        self.server.released.wait()
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()))
        body = self.server.answers.get(self.path, {})
        if isinstance(body, dict):
            honest = self.server.honest_answer(self.path, form, self.headers["Authorization"])
            body = json.dumps(honest | body).encode()
        with suppress(OSError):
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n" + body)

    do_POST = do_GET  # noqa: N815 - the library's name


@contextmanager
def mock_provider() -> Iterator[MockProvider]:
    """Runs a provider in a thread."""
    with MockProvider() as provider:
        threading.Thread(target=provider.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield provider
        finally:
            provider.released.set()
            provider.shutdown()
