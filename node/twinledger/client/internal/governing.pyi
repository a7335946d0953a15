from twinledger.client.plans.consequences.comparison import ended_and_started as ended_and_started
from twinledger.client.plans.consequences.rule_rights import SAMPLED_TWINS as SAMPLED_TWINS
from twinledger.client.plans.consequences.rulebook import Standing as Standing
from twinledger.client.plans.consequences.terms import sale_warning as sale_warning
from twinledger.client.rules import acceptance as acceptance
