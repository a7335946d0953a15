"""The reference of REST, from the sections of the page that a mirror serves at /api/v1."""

from twinledger.portal.api.page import sections
from twinledger.portal.api.routes import document


def reference() -> str:
    """Returns the Markdown of every route and type."""
    parts = [document()["info"]["description"]]
    for topic, of_topic in sections(document()).items():
        parts.append(f"## {topic}")
        for _, anchor, title, html in of_topic:
            parts += [f"### {title}", f'```{{raw}} html\n<div id="{anchor}">{html}</div>\n```']
    return "\n\n".join(parts) + "\n"
