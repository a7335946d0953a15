"""The wording for a buyer of a rule that writes without a grant."""

from types import SimpleNamespace

from twinledger.client import operations
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.portal.explorer.acting.rule_terms import gist


def test_a_rule_writes_despite_a_denial_only_while_it_applies():
    version = SimpleNamespace(kind="check", parties=(), writes_without_grant=True)
    assert gist(version, ("", "It acts.")) == (
        "It acts. You can end it alone. While it applies, you cannot block its changes."
    )
    sale = operations.transfer_twin("box", "polar", rules=["maker/cold@1"], grant_writes=True)
    assert describe(sale, done=False).endswith("nobody can block while the rule applies")
