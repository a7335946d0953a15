"""The calls of Windows that Python lacks. Only ``platform`` imports this, and only there.

Every command needs some of them, so pywin32 would become a part of an auditor's base install.
"""

import ctypes
import errno
import io
import msvcrt
import os
import struct
import sys
import time
from collections.abc import Iterator
from ctypes import byref
from ctypes.wintypes import BOOL, DWORD, HANDLE, LPVOID, LPWSTR
from functools import cache
from pathlib import Path
from typing import Any, Final

assert sys.platform == "win32"  # noqa: S101 - elsewhere the type checker skips the rest

_kernel: Final = ctypes.WinDLL("kernel32", use_last_error=True)
_security: Final = ctypes.WinDLL("advapi32", use_last_error=True)
_kernel.CreateFileW.restype = _kernel.GetCurrentProcess.restype = HANDLE

_GENERIC_READ, _GENERIC_WRITE, _GENERIC_ALL = 0x8000_0000, 0x4000_0000, 0x1000_0000
_READ_DATA, _WRITE_DATA, _APPEND_DATA, _WRITE_DAC, _WRITE_OWNER = 1, 2, 4, 0x4_0000, 0x8_0000
_CONTROL: Final = _GENERIC_ALL | _WRITE_DAC | _WRITE_OWNER
READING: Final = _CONTROL | _GENERIC_READ | _READ_DATA
WRITING: Final = _CONTROL | _GENERIC_WRITE | _WRITE_DATA | _APPEND_DATA

_SHARE_READ_WRITE, _CREATE_NEW, _OPEN_REPARSE_POINT = 3, 1, 0x20_0000
_REPLACE_EXISTING, _WRITE_THROUGH = 1, 8
_OPEN_EXISTING, _NO_IMPERSONATION, _PIPE_BUSY = 3, 0x11_0000, 231
_TOKEN_QUERY, _TOKEN_USER = 8, 1
_FILE_OBJECT, _OWNER, _DACL = 1, 1, 4
_ALLOWING_ENTRIES, _INHERIT_ONLY = (0, 9), 8
_SYSTEM, _ADMINISTRATORS, _OWNER_RIGHTS = "S-1-5-18", "S-1-5-32-544", "S-1-3-4"
_EVERYONE, _AUTHENTICATED_USERS, _USERS = "S-1-1-0", "S-1-5-11", "S-1-5-32-545"
ALL_USERS: Final = frozenset({_EVERYONE, _AUTHENTICATED_USERS, _USERS})
_DESCRIPTOR_BYTES_MAX: Final = 2**17
_NAME_LENGTH_MAX: Final = 257
_INVALID_FUNCTION, _LOCK_VIOLATION, _NOT_SUPPORTED = 1, 33, 50
_LOCKED_BYTE: Final = 2**30
"""Nobody else can read a locked byte, so it lies far beyond a lock file's content."""


class _SecurityAttributes(ctypes.Structure):
    _fields_ = (("length", DWORD), ("descriptor", LPVOID), ("inherit", BOOL))


def _check(has_succeeded: object) -> None:
    if not has_succeeded:
        raise ctypes.WinError(ctypes.get_last_error())


def _handle(descriptor: int) -> HANDLE:
    return HANDLE(msvcrt.get_osfhandle(descriptor))


def try_lock(descriptor: int) -> bool:
    """Locks a file until it is closed; False if another descriptor has the lock."""
    is_locked = bool(_kernel.LockFile(_handle(descriptor), _LOCKED_BYTE, 0, 1, 0))
    _check(is_locked or ctypes.get_last_error() == _LOCK_VIOLATION)
    return is_locked


def move(source: Path, target: Path) -> None:
    """Renames over an existing file, and returns when the new name is on the disk."""
    _check(_kernel.MoveFileExW(str(source), str(target), _REPLACE_EXISTING | _WRITE_THROUGH))


def create_private(path: Path) -> int:
    """Creates a file for this user, the system and administrators, whatever its folder allows."""
    entries = "".join(f"(A;;FA;;;{trustee})" for trustee in _trusted())
    parse = _security.ConvertStringSecurityDescriptorToSecurityDescriptorW
    parsed = LPVOID()
    _check(parse(f"D:P{entries}", 1, byref(parsed), None))
    try:
        handle = _kernel.CreateFileW(
            str(path),
            DWORD(_GENERIC_READ | _GENERIC_WRITE),
            _SHARE_READ_WRITE,
            byref(_SecurityAttributes(ctypes.sizeof(_SecurityAttributes), parsed, 0)),
            _CREATE_NEW,
            _OPEN_REPARSE_POINT,
            None,
        )
        _check(handle != HANDLE(-1).value)
    finally:
        _kernel.LocalFree(parsed)
    return msvcrt.open_osfhandle(handle, os.O_NOINHERIT)


def copy_access_list(source: Path, target: Path) -> None:
    """Gives a file another's access list, unless the drive has none."""
    wanted = _access_list(source)
    if wanted != _access_list(target):  # a network drive may let nobody change one
        _check(_security.SetFileSecurityW(str(target), _DACL, wanted))


def _access_list(path: Path) -> bytes:
    descriptor = ctypes.create_string_buffer(_DESCRIPTOR_BYTES_MAX)
    if not _security.GetFileSecurityW(
        str(path), _DACL, descriptor, len(descriptor), byref(DWORD())
    ):
        _check(ctypes.get_last_error() in (_INVALID_FUNCTION, _NOT_SUPPORTED))
    return descriptor.raw


def strangers(descriptor: int, rights: int) -> set[str]:
    """Returns who has any of these rights, besides this user, the system and administrators.

    A file's owner can always grant itself every right.
    """
    owner = LPVOID()
    entries = LPVOID()
    whole = LPVOID()
    results = byref(owner), None, byref(entries), None, byref(whole)
    if code := _security.GetSecurityInfo(
        _handle(descriptor), _FILE_OBJECT, _OWNER | _DACL, *results
    ):
        raise ctypes.WinError(code)
    try:
        if not (owner and entries):  # as on a drive with FAT
            return {_EVERYONE}
        return {_sid_text(owner), *_allowed(entries, rights)} - {*_trusted(), _OWNER_RIGHTS}
    finally:
        _kernel.LocalFree(whole)


def _allowed(entries: LPVOID, rights: int) -> Iterator[str]:
    (count,) = struct.unpack("<4xH", ctypes.string_at(entries, 6))
    for index in range(count):
        entry = LPVOID()
        _check(_security.GetAce(entries, index, byref(entry)))
        kind, flags, mask = struct.unpack("<BB2xI", ctypes.string_at(entry, 8))
        if kind in _ALLOWING_ENTRIES and not flags & _INHERIT_ONLY and mask & rights:
            yield _sid_text(LPVOID((entry.value or 0) + 8))


def account_name(sid_text: str) -> str:
    """Returns the name of a user or group, or its security identifier if it has none."""
    sid = LPVOID()
    _check(_security.ConvertStringSidToSidW(sid_text, byref(sid)))
    name, domain = (ctypes.create_unicode_buffer(_NAME_LENGTH_MAX) for _ in range(2))
    results = name, byref(DWORD(len(name))), domain, byref(DWORD(len(domain))), byref(DWORD())
    _security.LookupAccountSidW(None, sid, *results)
    _kernel.LocalFree(sid)
    return str(name.value or sid_text)


@cache
def user() -> str:
    """Returns the security identifier of this process's user."""
    token = HANDLE()
    answer = (LPVOID * 64)()
    process = HANDLE(_kernel.GetCurrentProcess())
    _check(_security.OpenProcessToken(process, _TOKEN_QUERY, byref(token)))
    try:
        size = ctypes.sizeof(answer)
        _check(_security.GetTokenInformation(token, _TOKEN_USER, answer, size, byref(DWORD())))
        return _sid_text(LPVOID(answer[0]))
    finally:
        _kernel.CloseHandle(token)


def _trusted() -> tuple[str, ...]:
    return user(), _SYSTEM, _ADMINISTRATORS


def _sid_text(sid: LPVOID) -> str:
    text = LPWSTR()
    _check(_security.ConvertSidToStringSidW(sid, byref(text)))
    try:
        return str(text.value)
    finally:
        _kernel.LocalFree(text)


def is_console(descriptor: int) -> bool:
    """Unlike `os.isatty`, returns False for NUL, which is the input of services."""
    return bool(_kernel.GetConsoleMode(_handle(descriptor), byref(DWORD())))


def has_input(descriptor: int) -> bool:
    """Returns whether there is something to read, or the input has ended."""
    if is_console(descriptor):
        return bool(msvcrt.kbhit())
    count = DWORD()
    is_open_pipe = _kernel.PeekNamedPipe(_handle(descriptor), None, 0, None, byref(count), None)
    return not is_open_pipe or count.value > 0


class Pipe:
    """A connection to a named pipe of this machine, with the methods of a socket."""

    def __init__(self, name: str, seconds: float) -> None:
        if not name.replace("\\", "/").lower().startswith("//./pipe/"):
            raise OSError(errno.EINVAL, "it is no named pipe")
        self.settimeout(seconds)
        access = DWORD(_GENERIC_READ | _GENERIC_WRITE)
        arguments = name, access, 0, None, _OPEN_EXISTING, _NO_IMPERSONATION, None
        while (handle := _kernel.CreateFileW(*arguments)) == HANDLE(-1).value:
            _check(ctypes.get_last_error() == _PIPE_BUSY)
            self._pause()
        self._descriptor = msvcrt.open_osfhandle(handle, os.O_NOINHERIT)

    def settimeout(self, seconds: float) -> None:
        """Limits the waits from now on."""
        self._deadline = time.monotonic() + seconds

    def sendall(self, content: bytes) -> None:
        """Writes all of the bytes."""
        while content:
            content = content[os.write(self._descriptor, content) :]

    def recv(self, size: int) -> bytes:
        """Returns at most `size` bytes; none if the other side has left."""
        while not has_input(self._descriptor):
            self._pause()
        return os.read(self._descriptor, size)

    def close(self) -> None:
        """Disconnects."""
        os.close(self._descriptor)

    def _pause(self) -> None:
        if time.monotonic() > self._deadline:
            raise TimeoutError
        time.sleep(0.001)


class RedirectedStream(io.FileIO):
    """A standard stream that is no console, and that behaves as it would on Unix."""

    def isatty(self) -> bool:
        """Returns False, also for NUL."""
        return False

    def seekable(self) -> bool:
        """Returns False: Windows pretends to seek in a pipe."""
        return False

    def write(self, content: Any, /) -> int:
        """Raises BrokenPipeError if the reader has left, which Windows reports as EINVAL."""
        try:
            return super().write(content)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE)) from None
