"""The partition of a key, as Carnax and Kafka's Java clients choose it."""

import struct


def partition_of(key: bytes, partition_count: int) -> int:
    return (murmur2(key) & 0x7FFF_FFFF) % partition_count


def murmur2(data: bytes) -> int:
    """MurmurHash2 (32 bits, little-endian) with the seed of Kafka's clients."""

    def multiplied(number: int) -> int:
        return number * 0x5BD1_E995 & 0xFFFF_FFFF

    words_end = len(data) - len(data) % 4
    state = 0x9747_B28C ^ len(data)
    for (word,) in struct.iter_unpack("<I", data[:words_end]):
        mixed = multiplied(word)
        state = multiplied(state) ^ multiplied(mixed ^ mixed >> 24)
    if rest := data[words_end:]:
        state = multiplied(state ^ int.from_bytes(rest, "little"))
    state = multiplied(state ^ state >> 13)
    return state ^ state >> 15
