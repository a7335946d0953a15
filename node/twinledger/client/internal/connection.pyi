from twinledger.client.blocking.loop_thread import LoopThread as LoopThread
from twinledger.client.connecting import TEST_LEDGERS as TEST_LEDGERS
from twinledger.client.connection.attempts import Attempts as Attempts
from twinledger.client.connection.attempts import Deadline as Deadline
from twinledger.client.connection.failures import KeptOut as KeptOut
from twinledger.client.connection.failures import NoEffect as NoEffect
from twinledger.client.connection.failures import rejected as rejected
from twinledger.client.connection.ledger_time import LedgerTime as LedgerTime
from twinledger.client.connection.nodes import Endpoint as Endpoint
from twinledger.client.connection.nodes import Nodes as Nodes
from twinledger.client.connection.nodes import RemoteNode as RemoteNode
from twinledger.client.connection.nodes import endpoints_named as endpoints_named
from twinledger.client.connection.nodes import endpoints_of as endpoints_of
from twinledger.client.connection.read_tokens import ReadTokens as ReadTokens
from twinledger.client.connection.session import TIMEOUT_SECONDS as TIMEOUT_SECONDS
from twinledger.client.connection.session import SeenHeight as SeenHeight
from twinledger.client.connection.session import Session as Session
from twinledger.client.connection.shared_streams import (
    TRANSACTION_BYTES_MAX as TRANSACTION_BYTES_MAX,
)
from twinledger.client.ledger import session_of as session_of
from twinledger.client.ledger import transport_of as transport_of
from twinledger.client.private_series.transport import SegmentTransport as SegmentTransport
