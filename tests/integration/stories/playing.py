"""Plays a story for a test."""

from asyncio.subprocess import Process
from pathlib import Path
from unittest.mock import patch

from twinledger.demos.runner import load_story, played
from twinledger.system.warning import redirected


def figures_of(name: str, folder: Path, *, short: bool = True) -> dict[str, float | str]:
    """Plays a story in a new folder, and returns its figures by name.

    It must succeed, and neither its calls nor its commands may warn.
    """
    warnings: list[str] = []
    communicate = Process.communicate

    async def overheard(process: Process) -> tuple[bytes, bytes]:
        outputs = await communicate(process)
        lines = b"\n".join(outputs).decode().splitlines()
        warnings.extend(line for line in lines if line.startswith("Warning"))
        return outputs

    with (
        redirected(warnings.append),
        patch.object(Process, "communicate", overheard),
        played(load_story(name), folder, short=short) as (_, ending),
    ):
        assert ending.failures == [], ending.failures
        assert warnings == []
        return {figure.name: figure.value for figure in ending.figures}
