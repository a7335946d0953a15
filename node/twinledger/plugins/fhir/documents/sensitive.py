"""Finds the parts of a resource that another member gets only on request. It is pure."""

import re
from typing import Any, Final

from twinledger.plugins.fhir.documents.resources import Resource, nested

_CONFIDENTIALITY: Final = (
    "http://terminology.hl7.org/CodeSystem/v3-Confidentiality",
    "http://hl7.org/fhir/v3/Confidentiality",
)
_ORDINARY: Final = ("U", "L", "M", "N")
"""The confidentialities up to normal, which all health data has."""
_INLINE_LABEL: Final = "extension-inline-sec-label"
_CODE: Final = re.compile(r"[\w.:-]{1,64}", re.ASCII)
_INVALID: Final = "invalid"


def meta_labels(content: dict[str, Any]) -> set[str]:
    """Returns the codes in `meta.security`, other than ordinary confidentialities."""
    meta = content.get("meta")
    codings = meta.get("security", []) if isinstance(meta, dict) else []
    return _codes(codings if isinstance(codings, list) else [codings])


def labels_of(resource: Resource) -> set[str]:
    """Returns the same for a resource, its contained resources and its single elements."""
    labels = set[str]()
    if '"security"' in resource.json or _INLINE_LABEL in resource.json:
        for part in nested(resource.content):
            labels |= meta_labels(part)
            if str(part.get("url")).endswith(_INLINE_LABEL):
                labels |= _codes([part.get("valueCoding")])
    return labels


def _codes(codings: list[Any]) -> set[str]:
    codes = set[str]()
    for coding in codings:
        code = coding.get("code") if isinstance(coding, dict) else None
        if not (isinstance(code, str) and _CODE.fullmatch(code)):
            codes.add(_INVALID)
        elif not (code in _ORDINARY and coding.get("system") in _CONFIDENTIALITY):
            codes.add(code)
    return codes


def without_narratives(resource: Resource) -> Resource:
    """Returns a resource without `text` and its patient's `display`; itself if it has neither.

    Both repeat other data for people to read, and so can hold the patient's name.
    """
    content, is_changed = resource.content, False
    contained = content.get("contained")
    for element in (content, *(contained if isinstance(contained, list) else ())):
        if not isinstance(element, dict):
            continue
        is_changed |= element.pop("text", None) is not None
        for reference in (element.get("subject"), element.get("patient")):
            if isinstance(reference, dict):
                is_changed |= reference.pop("display", None) is not None
                is_changed |= reference.pop("_display", None) is not None
    return Resource.of(content, resource.full_url) if is_changed else resource
