"""The TypeScript verifier, also in a browser, reads the proofs that a release itself makes."""

from pathlib import Path

import pytest

from tests.integration.releases import story
from tests.support.clients.verifiers import Verifiers
from tests.support.mirror.browser import launched, watched
from tests.support.proofs.files import ProofFile
from tests.support.proofs.html_verifier import HtmlVerifier
from tests.support.releases.programs import program
from twinledger.devnet.control import take_down
from twinledger.devnet.layout import Layout


@pytest.mark.full
def test_the_proofs_of_a_release_read_alike(verifiers: Verifiers, release: Path, tmp_path: Path):
    try:
        with program(release, tmp_path) as user:
            story.found_consortium(user, tmp_path)
            story.make_twins(user, "old")
            story.make_proofs(user, "old")
    finally:
        take_down(tmp_path / "D")
    chain_id = Layout.load(tmp_path / "D").chain_id
    files = [ProofFile(it.name, it.read_bytes(), chain_id) for it in tmp_path.glob("*.proof")]
    assert verifiers.agreed(files) == {"PROVEN": 8}
    with launched() as browser, watched(browser.new_page(offline=True)) as page:
        in_a_browser = HtmlVerifier(page)
        assert [in_a_browser.check(each) for each in files] == ["PROVEN"] * 8
