"""The model and the rule of a machine that orders a service when it is cold."""

import json
from pathlib import Path
from typing import Final

MACHINE: Final = "dtmi:utility:Machine;1"
DOCUMENT: Final = {
    "@context": "dtmi:dtdl:context;3",
    "@id": MACHINE,
    "@type": "Interface",
    "contents": [
        {"@type": "Telemetry", "name": "temperature", "schema": "double"},
        {"@type": "Property", "name": "speed", "schema": "double"},
    ],
}
SERVICE: Final = f"""
rule service
for model "{MACHINE}"
when temperature < 40
at most once in 1d
then create "WorkOrder" related by concerns with reading = temperature
"""


def write_files(folder: Path) -> tuple[Path, Path]:
    """Writes the model's file and the rule's, and returns their paths."""
    (folder / "machine.json").write_text(json.dumps(DOCUMENT))
    (folder / "service.rule").write_text(SERVICE)
    return folder / "machine.json", folder / "service.rule"
