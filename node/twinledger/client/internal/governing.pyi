from twinledger.client.governing.allowances import read_uses as read_uses
from twinledger.client.governing.moves import check_move as check_move
from twinledger.client.governing.removals import answering_nodes as answering_nodes
from twinledger.client.governing.removals import (
    replaced_content_warnings as replaced_content_warnings,
)
from twinledger.client.governing.review import Review as Review
from twinledger.client.governing.review import check_approval as check_approval
from twinledger.client.governing.review import proposal_to_vote_on as proposal_to_vote_on
from twinledger.client.governing.review import review as review
from twinledger.client.governing.risks import certifying_warnings as certifying_warnings
from twinledger.client.governing.risks import namespace_holders as namespace_holders
from twinledger.client.governing.risks import plan_warnings as plan_warnings
from twinledger.client.governing.upgrades import FILLER_BLOCKS as FILLER_BLOCKS
from twinledger.client.governing.upgrades import Readiness as Readiness
from twinledger.client.governing.upgrades import ask_readiness as ask_readiness
from twinledger.client.governing.upgrades import fill_blocks as fill_blocks
from twinledger.client.governing.upgrades import suggest_height as suggest_height
from twinledger.client.identities import endorsement_for as endorsement_for
from twinledger.client.node_addresses import node_faults as node_faults
from twinledger.client.plans.consequences.comparison import ended_and_started as ended_and_started
from twinledger.client.plans.consequences.firings import REFUSED_TWINS as REFUSED_TWINS
from twinledger.client.plans.consequences.governance import check_removal as check_removal
from twinledger.client.plans.consequences.governance import with_join_file as with_join_file
from twinledger.client.plans.consequences.governance import with_node_changed as with_node_changed
from twinledger.client.plans.consequences.needed_parties import check_revocation as check_revocation
from twinledger.client.plans.consequences.needed_parties import settled as settled
from twinledger.client.plans.consequences.rule_rights import SAMPLED_TWINS as SAMPLED_TWINS
from twinledger.client.plans.consequences.rule_rights import Need as Need
from twinledger.client.plans.consequences.rule_rights import implied_rights as implied_rights
from twinledger.client.plans.consequences.rule_rights import needs_of as needs_of
from twinledger.client.plans.consequences.rulebook import Standing as Standing
from twinledger.client.plans.consequences.terms import coming_with as coming_with
from twinledger.client.plans.consequences.terms import commitments as commitments
from twinledger.client.plans.consequences.terms import sale_warning as sale_warning
from twinledger.client.rules import acceptance as acceptance
from twinledger.client.rules import read_rule_file as read_rule_file
from twinledger.client.rules import rule_addition as rule_addition
