"""Shows the OpenAPI description to people: one page without scripts, which needs no internet."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from html import escape
from itertools import groupby
from typing import Any, Final, NamedTuple

from twinledger.portal.api.schemas import Schema

_STYLE: Final = """
body { margin: 0 auto; padding: 24px 16px; max-width: 60rem; background: #f5f7f6; color: #17211e;
  font: 15px/1.5 system-ui, sans-serif }
a { color: #0f766e } h2 { margin-top: 2em } h3 { margin: 0; font-size: 1rem }
code, pre, h3 { font-family: ui-monospace, monospace; overflow-wrap: anywhere }
code, pre { font-size: .9em } pre { white-space: pre-wrap; margin: 0 }
section { margin: 12px 0; padding: 14px 16px; background: #fff; border: 1px solid #dfe6e3;
  border-radius: 8px }
section:target { border-color: #0f766e } section p { margin: 8px 0 }
.row { display: grid; grid-template-columns: 2fr 3fr 7fr; gap: 0 12px; padding: 5px 0;
  border-top: 1px solid #dfe6e3 }
.row > * { min-width: 0; overflow-wrap: anywhere } .type { color: #5d6b66 }
nav a { display: block; padding: 2px 0 } nav { columns: 2 22rem }
@media (max-width: 40rem) { .row { grid-template-columns: 1fr } }
"""


class Section(NamedTuple):
    """A route or a type. The manual's site shows the same sections as this page."""

    topic: str
    anchor: str
    title: str
    html: str


def page(document: Mapping[str, Any], prefix: str = "") -> str:
    """Returns the HTML of an OpenAPI description, for a mirror under this sub-path."""
    title = f"REST API of the {escape(document['info']['title'])}"
    links = (
        f'<a href="#{operation.anchor}"><code>{escape(operation.title)}</code></a>'
        for operation in _operations(document["paths"])
    )
    parts = [
        '<!doctype html><html lang="en"><meta charset="utf-8">',
        '<meta name="viewport" content="width=device-width, initial-scale=1">',
        f"<title>{title}</title><style>{_STYLE}</style><main><h1>{title}</h1>",
        _paragraphs(document["info"]["description"]),
        f'<p><a href="{prefix}/api/v1/openapi.json">This as OpenAPI</a> ·',
        f'<a href="{prefix}/">Explorer</a></p>',
        f"<p>Put <code>{prefix}</code> before each path.</p>" if prefix else "",
        f'<nav aria-label="Routes">{"".join(links)}</nav>',
    ]
    for topic, of_topic in sections(document).items():
        parts.append(f"<h2>{escape(topic)}</h2>")
        parts += (
            f'<section id="{escape(anchor)}"><h3>{escape(name)}</h3>{html}</section>'
            for _, anchor, name, html in of_topic
        )
    return "\n".join([*parts, "</main></html>"])


def sections(document: Mapping[str, Any]) -> dict[str, list[Section]]:
    """Returns the routes and then the types, by topic."""
    all_sections = [*_operations(document["paths"]), *_components(document["components"])]
    return {
        topic: list(group)
        for topic, group in groupby(all_sections, key=lambda section: section.topic)
    }


def _operations(paths: Mapping[str, Any]) -> Iterator[Section]:
    by_topic: dict[str, dict[str, Any]] = {}
    for path, operations in paths.items():
        for method, operation in operations.items():
            by_topic.setdefault(operation["tags"][0], {})[f"{method.upper()} {path}"] = operation
    for topic, operations in by_topic.items():
        for title, operation in operations.items():
            html = _body(operation["description"], _operation_rows(operation))
            yield Section(topic, operation["operationId"], title, html)


def _operation_rows(operation: Mapping[str, Any]) -> Iterator[str]:
    for parameter in operation.get("parameters", ()):
        schema = parameter["schema"]
        text = parameter.get("description", "")
        if schema.get("default") not in (None, ""):
            text += f" Default: `{json.dumps(schema['default'])}`."
        if schema.get("examples"):
            text += f" Example: `{schema['examples'][0]}`."
        kind = _type(schema).removesuffix(" or null")
        yield _row(
            parameter["name"], kind + (", required" if parameter.get("required") else ""), text
        )
    bodies = {"body": operation.get("requestBody", {})} | operation["responses"]
    for name, body in bodies.items():
        if "content" in body:
            kinds = (
                _type(content["schema"]) if media.endswith("json") and content else _media(media)
                for media, content in body["content"].items()
            )
            text = body["description"]
            if example := body["content"].get("application/json", {}).get("example"):
                text += f" Example: `{json.dumps(example)}`."
            label = name if name == "body" else f"→ {name}"
            yield _row(label, ", ".join(dict.fromkeys(kinds)), text)


def _media(media_type: str) -> str:
    """Returns a short name, such as csv or parquet."""
    return escape(re.split("[/.]", media_type)[-1])


def _components(components: Mapping[str, Any]) -> Iterator[Section]:
    logins = components["securitySchemes"].items()
    errors = components["responses"].items()
    rows = (_row(name, login["scheme"], login["description"]) for name, login in logins)
    yield Section("For every route", "logins", "Authorization", "".join(rows))
    body = _type({"$ref": "/ErrorBody"})
    rows = (_row(status, body, response["description"]) for status, response in errors)
    yield Section("For every route", "errors", "Errors", "".join(rows))
    for name, schema in components["schemas"].items():
        fields = [
            _row(field, _type(field_schema), field_schema.get("description", ""))
            for field, field_schema in schema.get("properties", {}).items()
        ]
        if "enum" in schema or "anyOf" in schema:
            fields.append(f"<p>{_type(schema)}</p>")
        for example in schema.get("examples", ()):
            text = escape(json.dumps(example, indent=2))
            fields.append(f"<details><summary>Example</summary><pre>{text}</pre></details>")
        yield Section("Types", name, name, _body(schema.get("description", ""), fields))


def _body(text: str, rows: Iterable[str]) -> str:
    return _paragraphs(text) + "".join(rows)


def _row(name: str, kind_html: str, text: str) -> str:
    cells = f'<code>{escape(name)}</code><span class="type">{kind_html}</span>'
    return f'<div class="row">{cells}<span>{_inline(text)}</span></div>'


def _type(schema: Schema) -> str:
    """Returns a schema in a few words, with links to the named ones."""
    if "$ref" in schema:
        name = escape(schema["$ref"].rpartition("/")[2])
        return f'<a href="#{name}">{name}</a>'
    if alternatives := schema.get("anyOf") or schema.get("allOf"):
        return " or ".join(map(_type, alternatives))
    if "const" in schema:
        return escape(schema["const"])
    if "enum" in schema:
        return escape(" | ".join(schema["enum"]))
    return _container(schema) or str(schema.get("type", "anything"))


def _container(schema: Schema) -> str | None:
    entries: Sequence[Schema] = schema.get("prefixItems", ())
    if entries:
        return f"[{', '.join(map(_type, entries))}]"
    if "items" in schema:
        return f"list of {_type(schema['items'])}"
    if "next" in schema.get("properties", ()):
        return f"page of {_type(schema['properties']['items']['items'])}"
    if schema.get("additionalProperties"):
        return f"map of {_type(schema['additionalProperties'])}"
    return None


def _paragraphs(text: str) -> str:
    return "".join(f"<p>{_inline(part)}</p>" for part in text.split("\n\n") if part)


def _inline(text: str) -> str:
    return re.sub(r"`+([^`]+)`+", r"<code>\1</code>", escape(text))
