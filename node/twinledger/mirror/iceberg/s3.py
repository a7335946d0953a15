"""A lake's store in a bucket. It takes AWS's usual variables and files, and quotes none of them."""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import cached_property
from typing import Any, Final

import botocore.session
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from twinledger.core.ledger.errors import Code, LedgerError

_CONNECTIONS: Final = 16
_NO_KEYS: Final = "there are no keys; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_REASONS: Final = {
    "NoCredentialsError": _NO_KEYS,
    "PartialCredentialsError": _NO_KEYS,
    "InvalidAccessKeyId": "it does not know AWS_ACCESS_KEY_ID",
    "SignatureDoesNotMatch": "AWS_SECRET_ACCESS_KEY is wrong",
    "AccessDenied": "it denies access",
    "NoSuchBucket": "there is no such bucket",
    "InternalError": "it reports an internal error, and may be full",
    "EndpointConnectionError": "its server cannot be reached",
    "ConnectTimeoutError": "its server cannot be reached",
    "ReadTimeoutError": "its server does not answer in time",
    "SSLError": "TLS has failed; name a private authority in AWS_CA_BUNDLE",
    "ValueError": "AWS_ENDPOINT_URL or another AWS variable is malformed",
}


class Bucket:
    """A `Store` on S3. An object is sent in one request, so no unfinished upload stays behind."""

    def __init__(self, url: str, timeout_seconds: float) -> None:
        self.url, self._timeout_seconds = url, timeout_seconds
        self._bucket, _, self._prefix = f"{url}/".removeprefix("s3://").partition("/")
        self._has_seen_version = False

    @cached_property
    def _client(self) -> Any:
        session = botocore.session.get_session()
        # A forgotten key must not make the mirror act with the role of its machine.
        if os.environ.get("AWS_EC2_METADATA_DISABLED", "").lower() != "false":
            session.get_component("credential_provider").remove("iam-role")
        config = Config(
            connect_timeout=min(self._timeout_seconds, 5),
            read_timeout=self._timeout_seconds,
            retries={"mode": "standard", "total_max_attempts": 2},
            max_pool_connections=_CONNECTIONS,
            response_checksum_validation="when_required",  # the mirror has its own digests
        )
        return session.create_client("s3", os.environ.get("AWS_REGION") or None, config=config)

    def get(self, name: str, start: int, end: int) -> bytes | None:
        """See `Store`."""
        with self._errors("reading", "NoSuchKey", "InvalidRange"):
            answer = self._client.get_object(**self._at(name), Range=f"bytes={start}-{end - 1}")
            self._note_version(answer)
            with closing(answer["Body"]) as body:
                # Only a read to the end notices a connection that broke.
                return bytes(body.read(None if answer["ContentLength"] <= end - start else 1))
        return None

    def put(self, name: str, content: bytes) -> None:
        """See `Store`."""
        with self._errors("writing"):
            self._note_version(self._client.put_object(**self._at(name), Body=content))

    def sizes(self, folder: str) -> dict[str, int]:
        """See `Store`."""
        with self._errors("listing"):
            listed = self._listed("list_objects_v2", folder, "Contents")
            return {name: entry["Size"] for name, entry in listed}

    def delete(self, folder: str, is_unwanted: Callable[[str], bool]) -> None:
        """See `Store`."""
        if not self.keeps_versions():
            with self._errors("deleting"):
                for name in filter(is_unwanted, self.sizes(folder)):
                    self._note_version(self._client.delete_object(**self._at(name)))
        if self._has_seen_version:
            with self._errors("deleting versions"):
                listed = self._listed("list_object_versions", folder, "Versions", "DeleteMarkers")
                for name, entry in list(listed):
                    if is_unwanted(name) or not entry["IsLatest"] or "Size" not in entry:
                        self._client.delete_object(**self._at(name), VersionId=entry["VersionId"])

    def keeps_versions(self) -> bool:
        """See `Store`. If it may not ask, the answers to its writes tell."""
        with self._errors("asking for versioning", "NotImplemented", "AccessDenied"):
            status = self._client.get_bucket_versioning(Bucket=self._bucket).get("Status")
            self._has_seen_version |= status in ("Enabled", "Suspended")
        return self._has_seen_version

    def _note_version(self, answer: dict[str, Any]) -> None:
        has_version = answer.get("VersionId", "null") != "null"
        self._has_seen_version |= has_version or bool(answer.get("DeleteMarker"))

    def _at(self, name: str) -> dict[str, str]:
        return {"Bucket": self._bucket, "Key": self._prefix + name}

    def _listed(self, call: str, folder: str, *kinds: str) -> Iterator[tuple[str, Any]]:
        paginator = self._client.get_paginator(call)
        for page in paginator.paginate(Bucket=self._bucket, Prefix=f"{self._prefix}{folder}/"):
            for entry in (item for kind in kinds for item in page.get(kind, ())):
                if not entry["Key"].endswith("/"):  # some servers list their empty folders
                    yield entry["Key"].removeprefix(self._prefix), entry

    @contextmanager
    def _errors(self, action: str, *harmless: str) -> Iterator[None]:
        """Keeps only the name of an error, because its text can quote a key or a signature."""
        try:
            yield
        except (ClientError, BotoCoreError, ValueError, OSError) as error:
            name = type(error).__name__
            if isinstance(error, ClientError):
                name = re.sub(r"\W", "", error.response.get("Error", {}).get("Code", name))[:40]
            if name not in harmless:
                detail = f"{action} in {self.url}: {_REASONS.get(name, name)}"
                raise LedgerError(Code.LAKE_UNAVAILABLE, detail) from None
