/** The partition of a key, as Carnax and Kafka's Java clients choose it. */
export function partitionOf(key: string | Uint8Array, partitionCount: number): number {
  return (murmur2(typeof key === 'string' ? new TextEncoder().encode(key) : key) & 0x7fff_ffff) % partitionCount;
}

/** MurmurHash2 (32 bits, little-endian) with the seed of Kafka's clients, as a signed number. */
export function murmur2(key: Uint8Array): number {
  const M = 0x5bd1e995;
  const view = new DataView(key.buffer, key.byteOffset, key.byteLength);
  const wordsEnd = key.length - (key.length % 4);
  let hash = 0x9747b28c ^ key.length;
  for (let at = 0; at < wordsEnd; at += 4) {
    const word = Math.imul(view.getInt32(at, true), M);
    hash = Math.imul(hash, M) ^ Math.imul(word ^ (word >>> 24), M);
  }
  if (wordsEnd < key.length) {
    let last = 0;
    for (let at = wordsEnd; at < key.length; at++) last |= view.getUint8(at) << (8 * (at - wordsEnd));
    hash = Math.imul(hash ^ last, M);
  }
  hash = Math.imul(hash ^ (hash >>> 13), M);
  return hash ^ (hash >>> 15);
}
