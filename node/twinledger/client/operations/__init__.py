"""Builders for the operations on twins, policies, identities and the consortium.

Each function returns one `Operation` of the wire contract; `ledger.submit(*operations)` makes
several succeed or fail together. `from_json` reads any operation from its JSON form.
"""
# ruff: noqa: F403

from twinledger.client.operations._fields import *
from twinledger.client.operations.agreements import *
from twinledger.client.operations.consortium import *
from twinledger.client.operations.custody import *
from twinledger.client.operations.documents import *
from twinledger.client.operations.private_series import *
from twinledger.client.operations.twins import *
