"""The texts of `publish add --condition`."""

import click
import pytest

from twinledger.cli.publishing.shared import with_conditions
from twinledger.portal.public.settings import Publication

PACK = Publication(model="Pack", values=("reported/state", "reported/t", "telemetry/t"))


def test_a_value_may_have_several_normal_ones():
    marked = with_conditions(PACK, ["state=new", "reported/state=a=b", "telemetry/t=0"])
    assert [marked.normal_values(key) for key in PACK.values] == [["new", "a=b"], [], ["0"]]


@pytest.mark.parametrize("text", ["cost=0", "state", "state=", "t=0", "state=" + "x" * 201])
def test_a_condition_names_exactly_one_published_value_and_publishes_no_other(text: str):
    with pytest.raises(click.UsageError, match="name one of the --values"):
        with_conditions(PACK, [text])
