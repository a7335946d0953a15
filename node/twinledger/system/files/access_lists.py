"""Linux's access lists, as the extended attributes of a file hold them. See acl(5)."""

import errno
import os
import struct
import sys
from pathlib import Path
from typing import Final

ACCESS: Final = "system.posix_acl_access"
DEFAULT: Final = "system.posix_acl_default"
"""The list that a folder gives to new files."""

_HEADER_BYTES: Final = 4
_ENTRY: Final = struct.Struct("<HHI")
"""A tag, the rights, and the id of a user or group."""
_OWNER, _GROUP, _MASK, _OTHER = 0x01, 0x04, 0x10, 0x20


def read(file: Path | int) -> dict[str, bytes]:
    """Returns a file's lists by the names of their attributes; none on other platforms."""
    if sys.platform == "linux" and hasattr(os, "listxattr"):
        try:
            return {
                name: os.getxattr(file, name) for name in {ACCESS, DEFAULT} & {*os.listxattr(file)}
            }
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOENT):
                raise
    return {}


def narrowed(raw: bytes, mode: int) -> bytes:
    """Returns a list that grants no more than a mode does."""
    entries = list(_ENTRY.iter_unpack(raw[_HEADER_BYTES:]))
    group = _MASK if any(tag == _MASK for tag, _, _ in entries) else _GROUP
    limits = {_OWNER: mode >> 6, group: mode >> 3, _OTHER: mode}
    packed = (_ENTRY.pack(tag, rights & limits.get(tag, 7), who) for tag, rights, who in entries)
    return raw[:_HEADER_BYTES] + b"".join(packed)


def common_rights(raw: bytes) -> int:
    """Returns the rights that every entry of a list grants."""
    common = 7
    for _, rights, _ in _ENTRY.iter_unpack(raw[_HEADER_BYTES:]):
        common &= rights
    return common
