"""The story of the failing machine, with a real broker and the connector's own process."""

import pytest

from tests.integration.stories.playing import figures_of
from tests.support.servers.mosquitto import find_program


def test_the_model_announces_an_incident_that_the_rule_misses(tmp_path):
    find_program()
    figures = figures_of("machine", tmp_path / "D")

    assert figures["readings in the verified passport"] == 23 * 288
    assert figures["incidents"] == 2
    assert figures["announced by the rule"] == figures["work orders"] == 1
    assert figures["announced by the model"] == figures["warnings in the evidence"] == 2
    assert {"evidence.proof", "verifier.html"} < {
        it.name for it in (tmp_path / "D/files").iterdir()
    }


@pytest.mark.full
@pytest.mark.timeout(900)
def test_the_whole_story_ends_with_the_figures_of_its_page(tmp_path):
    find_program()
    figures = figures_of("machine", tmp_path / "D", short=False)

    assert figures["readings in the verified passport"] == 22_695
    assert figures["announced by the rule"] == figures["work orders"] == 2
    assert figures["announced by the model"] == figures["incidents"] == 4
    assert figures["false alarms of the model"] == 1
