"""The registry of operations starts only when it is complete, and is light enough for the SDK."""

from dataclasses import replace
from typing import Any

import pytest

from tests.support.imports import loaded_by
from tests.support.ledger.refusals import refused
from twinledger.core.consortium.operations.kind import OperationKind
from twinledger.core.ledger.errors import Code
from twinledger.core.twins.operations.kind import TwinOperationKind
from twinledger.core.twins.operations.registry import KINDS, Kind, register
from twinledger.v1 import operation_pb2

RETIRE = KINDS["retire_twin"]
OTHERS = [k for k in KINDS.values() if isinstance(k, TwinOperationKind) and k is not RETIRE]
OF_CONSORTIUM = [kind for kind in KINDS.values() if not isinstance(kind, TwinOperationKind)]
UNDISCLOSED = OperationKind(
    message=RETIRE.message, read=RETIRE.read, apply=RETIRE.apply, work=1, may_end_keys=False
)

INSTEAD_OF_RETIRE: dict[str, list[Kind]] = {
    "no kind is defined for retire_twin": [],
    "RetireTwin is not a case of Operation, or appears twice": [RETIRE, RETIRE],
    "PropertyChange is not a case": [RETIRE, replace(RETIRE, message=operation_pb2.PropertyChange)],
    "RetireTwin costs no work": [replace(RETIRE, work=0)],
    "RetireTwin has no rule of disclosure": [UNDISCLOSED],
    "RotateKey lacks observed_at_us": [replace(RETIRE, message=operation_pb2.RotateKey)],
}


def test_every_choice_of_the_message_has_its_kind():
    choices = operation_pb2.Operation.DESCRIPTOR.oneofs_by_name["kind"].fields
    messages = {name: kind.message.DESCRIPTOR for name, kind in KINDS.items()}
    assert messages == {choice.name: choice.message_type for choice in choices}
    assert register([*OTHERS, RETIRE], OF_CONSORTIUM) == KINDS


@pytest.mark.parametrize("fault", INSTEAD_OF_RETIRE)
def test_the_registry_refuses_to_start_with_a_wrong_kind(fault: str):
    with refused(Code.INTERNAL, fault):
        register([*OTHERS, *INSTEAD_OF_RETIRE[fault]], OF_CONSORTIUM)


@pytest.mark.parametrize("missing", ["message", "read", "apply", "work", "disclose"])
def test_a_kind_cannot_be_defined_without_one_of_its_parts(missing: str):
    parts: dict[str, Any] = {name: part for name, part in vars(RETIRE).items() if name != missing}
    with pytest.raises(TypeError, match=missing):
        TwinOperationKind(**parts)


def test_keys_may_end_by_rotation_revocation_and_the_removal_of_a_member():
    ending = {name for name, kind in KINDS.items() if kind.may_end_keys}
    assert ending == {"rotate_key", "revoke_identity", "propose", "vote"}


@pytest.mark.slow
def test_the_registry_loads_no_execution_no_storage_and_no_grpc():
    loaded = loaded_by("import twinledger.core.twins.operations.registry")
    assert not loaded & {"twinledger.core.execution", "twinledger.server.storage", "grpc", "plyvel"}
