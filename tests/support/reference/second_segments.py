"""A second reader of segments and seals, written from docs/formats/segments.md alone."""

import struct
import zlib
from hashlib import sha256, shake_128

from tests.support.reference.second_implementation import decode, encode


def column(raw, count):
    if not raw:
        return []
    first, unit, width = struct.unpack(">qQB", raw[:17])
    ints = [first]
    for at in range(count - 1):
        zigzag = sum(raw[17 + plane * (count - 1) + at] << 8 * plane for plane in range(width))
        step = -(zigzag + 1) // 2 if zigzag % 2 else zigzag // 2
        ints.append((ints[-1] + step * unit + 2**63) % 2**64 - 2**63)
    return ints


def take(items, count):
    taken = items[:count]
    del items[:count]
    return taken


def value_of(kind, number):
    if kind == 17:
        return struct.unpack(">d", struct.pack(">q", number))[0]
    return number if kind == 16 else float(number) / 10**kind


def page_leaves(raw, leaves, samples):
    """Yields each key with its body, or with its hash if it is a blank."""
    keys, kinds, counts, salts, times, numbers, segments, rest = decode(zlib.decompress(raw))
    counts, rest = column(counts, leaves), decode(rest)
    times, segments = column(times, samples), column(segments, samples)
    numbers = column(numbers, sum(n for n, k in zip(counts, kinds, strict=True) if k % 32 <= 17))
    salts = list(salts[1:] if salts[0] else shake_128(salts[1:]).digest(16 * leaves))
    for key, kind, count in zip(column(keys, leaves), kinds, counts, strict=True):
        if kind == 19:
            yield key, rest.pop(0)
            continue
        if kind % 32 == 18:
            values = rest.pop(0)
        else:
            values = [value_of(kind % 32, each) for each in take(numbers, count)]
        notes = rest.pop(0) if kind >= 32 else []
        yield (
            key,
            [bytes(take(salts, 16)), take(times, count), values, take(segments, count), notes],
        )


def read_leaves(file):
    assert file[-4:] == b"TLS1"
    directory = file[-8 - 64 * int.from_bytes(file[-8:-4]) : -8]
    start, leaves = 0, []
    for _, count, samples, _, length in struct.iter_unpack(">48sIIII", directory):
        leaves += page_leaves(file[start : start + length], count, samples)
        start += length
    return leaves


def leaf_hash(key, body):
    _, _, values, _, notes = body
    numbers, total = [each for each in values if type(each) in (int, float)], 0.0
    for each in numbers:
        total += each
    extremes = [min(numbers), max(numbers)] if numbers else [None, None]
    figures = [len(values), len(numbers), *extremes, total, len(notes)]
    digest = sha256(b"twinledger/v1/segment-leaf\0" + encode(body)).digest()
    return sha256(b"\0" + key.to_bytes(8) + encode([figures, digest])).digest()


def root_of(leaves):
    if len(leaves) == 1:
        ((key, body),) = leaves
        return key.to_bytes(8) * 2 + (body if isinstance(body, bytes) else leaf_hash(key, body))
    half = 1 << (len(leaves) - 1).bit_length() - 1
    left, right = root_of(leaves[:half]), root_of(leaves[half:])
    return left[:8] + right[8:16] + sha256(b"\1" + left + right).digest()
