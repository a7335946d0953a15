"""Stories, most on published data, which show what the ledger is for and count their claims.

A story is `STORY` in ``NAME/story.py``. It plays on a devnet of its own, uses only what any member
has (the SDK, the command, the mirror), and ends with figures that it has counted. Its models are in
``NAME/models.json``, and published files in ``NAME/data/``, whose README names source and licence.

Read in this order: ``stage`` (what a story is, and what it can use), one of the stories, and
``runner`` (which plays it). The command is in ``cli/local/demo``.
"""

from typing import Final

STORIES: Final = {
    "water": "A day of a water network, a what-if, and a server that crashes midway.",
    "machine": "A failing machine: MQTT, a rule, an anomaly score, and a passport.",
    "parts": "A recall that finds every affected car, and proves that none was left out.",
    "patient": "Vitals that few may see, consent that ends, and erasure.",
    "building": "One shared model, sign-offs, and a history that settles a dispute.",
    "coldchain": "Two rival carriers, a warm box, and evidence that says who had it.",
}
"""One line for each story, by name. They are here because importing a story takes seconds."""
