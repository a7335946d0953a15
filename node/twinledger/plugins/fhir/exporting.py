"""Exports the FHIR resources that imports have stored, as far as this identity may read them."""

import re
from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import aclosing
from typing import Any, Final

from twinledger.bulk.archive.manifest import Omission, Reason
from twinledger.bulk.exporting.documents import DocumentExport
from twinledger.bulk.exporting.snapshot import Snapshot
from twinledger.bulk.exporting.spool import open_spool
from twinledger.bulk.writers.writer import Output
from twinledger.client.reading.holders import Holders
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.fhir.documents.json_text import json_text
from twinledger.plugins.fhir.documents.resources import OBSERVATION, Resource, identifiers_of
from twinledger.plugins.fhir.stored.dossiers import (
    DETAILS,
    KEY_LABEL,
    LABELS,
    PREFIX,
    RESULTS,
    Dossier,
)
from twinledger.plugins.fhir.stored.logs import parts_of

_SUFFIXES: Final = (".json", ".ndjson")
_BUNDLE: Final = '{"resourceType":"Bundle","type":"collection"'


class FhirOmission(Reason):
    """The things that an export of FHIR may leave out."""

    OTHER_TWINS = "twins that no import of FHIR made", "only imported resources are exported"
    OTHERS_DETAILS = "Patients and Devices for other readers", "export as a reader"
    OTHERS_RESULTS = "twins' Observations for other readers", "this counts the twins"
    ERASED_RESOURCES = "twins' erased resources", "this counts the twins"
    EARLIER_VERSIONS = "earlier versions of resources", "it has the newest of each"
    RESOURCE_READERS = (
        "readers of the twins",
        "whoever has this export can read it, and no erasure reaches it",
    )


async def write_fhir(export: DocumentExport) -> None:
    """Writes a bundle, or NDJSON.

    Raises:
        LedgerError: BAD_REQUEST for another suffix; EXPORT_FAILED if two sources share an id.
    """
    if export.suffix not in _SUFFIXES:
        detail = "end the name in .json for a FHIR bundle, or in .ndjson for a resource a line"
        raise LedgerError(Code.BAD_REQUEST, detail)
    output = export.output
    is_bundle = export.suffix == ".json"
    count = 0
    holders = Holders(export.session)
    sources = dict[str, str]()
    output.has_private_samples, used = True, set[str]()
    with output.path.open("w", encoding="utf-8", newline="\n") as file:
        if is_bundle:
            file.write(_BUNDLE)
        async with aclosing(_twins(export)) as twins:
            async for twin in twins:
                dossier = Dossier(twin.id, twin)
                await dossier.read(export.session, holders, None)
                _count(dossier, output)
                _require_distinct(dossier, sources)
                for url, text in _entries(dossier, _full_urls(dossier, used) if is_bundle else {}):
                    start = (",\n" if count else ',"entry":[\n') + "{"
                    if url:
                        start += f'"fullUrl":{json_text(url)},'
                    file.write(f'{start}"resource":{text}}}' if is_bundle else f"{text}\n")
                    count += 1
        if is_bundle:
            file.write("\n]}\n" if count else "}\n")


async def _twins(export: DocumentExport) -> AsyncGenerator[Twin]:
    output = export.output
    total = 0
    done = 0
    snapshot = Snapshot(export.reads, export.past, output.source.height)
    with open_spool(output.path.parent) as spool:
        async for total in snapshot.list_twins(output.source.prefix or PREFIX, spool):
            export.progress("Listing twins", total, 0)
        async with aclosing(snapshot.twins(spool)) as twins:
            async for twin in twins:
                export.progress("Reading twins", done := done + 1, total)
                if twin and _is_imported(twin.twin):
                    yield twin.twin
                elif twin and twin.twin.model != KEY_LABEL:
                    output.left_out[FhirOmission.OTHER_TWINS] += 1


def _is_imported(twin: Twin) -> bool:
    """Any member can make a twin with another's name in its id, but not provide files as that."""
    member = twin.id.rsplit("-", 2)[0].removeprefix(PREFIX).partition(":")[0]
    parts = (content for folder in (DETAILS, RESULTS) for content in parts_of(twin, folder))
    return twin.model in LABELS.values() and all(content.provider == member for content in parts)


def _count(dossier: Dossier, output: Output) -> None:
    present = [*dossier.present()]
    left_out = output.left_out
    output.counts["twins"] += bool(present)
    output.counts["samples"] += sum(
        bool(result.measure) for resource in present for result in resource.results
    )
    left_out[FhirOmission.RESOURCE_READERS] += bool(present)
    left_out.update(FhirOmission[f"OTHERS_{folder.upper()}"] for folder in dossier.unreadable)
    left_out[FhirOmission.ERASED_RESOURCES] += dossier.is_erased
    left_out[Omission.PARTIAL_TWINS] += bool(dossier.twin and dossier.twin.partial)
    versions = (version for versions in dossier.versions.values() for version in versions[:-1])
    left_out[FhirOmission.EARLIER_VERSIONS] += sum(bool(version.resource) for version in versions)


def _require_distinct(dossier: Dossier, sources: dict[str, str]) -> None:
    """In one file, Patient/1 of two clinics would be one person."""
    source = dossier.twin_id.rsplit("-", 2)[0] + "-"
    for resource in dossier.present():
        for name in (resource.name, resource.subject.name if resource.subject else ""):
            if "/" in name and sources.setdefault(name, source) != source:
                detail = f"the twins {sources[name]}... and {source}... use the same FHIR id"
                step = f"Export each source by itself, as with --prefix {source}"
                raise LedgerError(Code.EXPORT_FAILED, detail, next_step=step)


def _full_urls(dossier: Dossier, used: set[str]) -> dict[str, str]:
    """Returns the `fullUrl` of each resource's JSON, unless another bundle had the same one."""
    urls = {}
    for resource in dossier.present():
        if resource.full_url not in used:
            used.add(resource.full_url)
            urls[resource.json] = resource.full_url
    return urls


def _entries(dossier: Dossier, urls: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yields the `fullUrl` and the JSON of each resource, the Patient or Device first.

    A `urn:` means something only in its own bundle. Where it would lead nowhere, it is replaced.
    """
    resources = [*dossier.present()]
    own = next((resource for resource in resources if resource.kind != OBSERVATION), None)
    if own is None:
        yield from ((urls.get(resource.json, ""), resource.json) for resource in resources)
        return
    content = own.content
    url = urls.get(own.json, "")
    if not url and "id" not in content and re.fullmatch(r"\w+/[^/]+", own.name):
        content["id"] = own.name.partition("/")[2]  # it was in the fullUrl
    exported = Resource.of(content, url)
    link = _link(content)
    yield url, exported.json
    for resource in (resource for resource in resources if resource is not own):
        subject = resource.subject
        if (
            link
            and subject
            and not subject.name
            and {*subject.aliases}.isdisjoint(exported.aliases)
        ):
            observation = resource.content
            observation["subject"].pop("reference", None)
            observation["subject"] |= link
            yield urls.get(resource.json, ""), json_text(observation)
        else:
            yield urls.get(resource.json, ""), resource.json


def _link(content: dict[str, Any]) -> dict[str, Any]:
    """Returns a reference to a Patient or a Device; empty if it has neither id nor identifier."""
    if "id" in content:
        return {"reference": f"{content['resourceType']}/{content['id']}"}
    links = (
        {"identifier": {"system": key, "value": value}} for key, value in identifiers_of(content)
    )
    return next(links, {})
