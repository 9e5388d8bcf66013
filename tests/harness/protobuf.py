"""Encodes and decodes protobuf messages without their schema."""

import collections


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    """Encodes one field, whose value is a number, a string or bytes."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def decode(message):
    """Returns {field number: list of values} for an encoded protobuf message."""
    fields, at = collections.defaultdict(list), 0

    def take(size):
        nonlocal at
        at += size
        return message[at - size : at]

    def read_varint():
        (byte,) = take(1)
        return byte if byte < 128 else byte - 128 + (read_varint() << 7)

    readers = {
        0: read_varint,
        1: lambda: int.from_bytes(take(8), 'little'),
        2: lambda: take(read_varint()),
        5: lambda: take(4),
    }
    while at < len(message):
        tag = read_varint()
        fields[tag >> 3].append(readers[tag & 7]())
    return fields
