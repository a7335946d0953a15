"""Lists the services' methods from their descriptors, so that a new one cannot be forgotten."""

from collections.abc import Iterable

from google.protobuf.descriptor import FileDescriptor, MethodDescriptor
from grpc_reflection.v1alpha import reflection_pb2

from twinledger.v1 import (
    consortium_service_pb2,
    content_service_pb2,
    ledger_service_pb2,
    mirror_service_pb2,
    operator_service_pb2,
    segment_service_pb2,
    twin_service_pb2,
)

CLIENT_FILES: list[FileDescriptor] = [
    ledger_service_pb2.DESCRIPTOR,
    twin_service_pb2.DESCRIPTOR,
    content_service_pb2.DESCRIPTOR,
    segment_service_pb2.DESCRIPTOR,
    consortium_service_pb2.DESCRIPTOR,
    mirror_service_pb2.DESCRIPTOR,
    operator_service_pb2.DESCRIPTOR,
]
"""The files of the services on the client port."""


def methods_of(files: Iterable[FileDescriptor]) -> list[MethodDescriptor]:
    """Returns every method of every service in these files."""
    return [
        method
        for file in files
        for service in file.services_by_name.values()
        for method in service.methods
    ]


FILES = [*CLIENT_FILES, reflection_pb2.DESCRIPTOR]
METHODS = methods_of(FILES)
