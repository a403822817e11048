import { CarnaxError } from './error.js';
import type { FetchOptions, Position } from './fetch.js';
import { findAdded, type Known } from './key/elsewhere.js';
import { keyBase64, KeyPartition } from './key/partition.js';
import type { ApiRecord } from './record.js';
import type { Transport } from './transport.js';

/** The place of one key in its partition. */
export interface KeyPosition extends Position {
  key: string;
}

export interface FetchedKey {
  records: ApiRecord[];
  /** The offset at which to continue. */
  nextOffset: number;
}

/** Reads the records of one key from an offset on. */
export type KeyReader = (offset: number, options: FetchOptions) => Promise<FetchedKey>;

/** Returns a reader of one key. The server leaves out the other records of the partition. */
export function keyReader(transport: Transport, position: KeyPosition): KeyReader {
  return (offset, options) => fetchKey(transport, { ...position, offset }, options);
}

/** Fails with `conflict` if the read with these parameters, which name a key, would miss a value in another partition. */
export async function checkOtherPartitions(
  transport: Transport,
  topic: string,
  parameters: Record<string, string>,
  signal: AbortSignal | undefined,
): Promise<void> {
  const query = new URLSearchParams({ ...parameters, max_records: '1', encoding: 'base64' });
  const path = `/topics/${encodeURIComponent(topic)}/records?${query.toString()}`;
  try {
    const { warning } = await transport.send<{ warning?: string }>({ method: 'GET', path, signal });
    if (warning !== undefined) console.warn(`carnax: no value of a key in topic ${topic}, but ${warning}`);
  } catch (error) {
    // The server has searched before it finds that the start is deleted.
    const isDeleted = error instanceof CarnaxError && error.code === 'offset_below_log_start';
    if (!isDeleted) throw error;
  }
}

/** Fails with `conflict` if the key has got a record in another partition since `known`, which it advances. */
export async function checkAddedElsewhere(
  transport: Transport,
  topic: string,
  key: string,
  known: Known,
  signal: AbortSignal | undefined,
): Promise<void> {
  const address = { transport, topic, format: 'bytes', keyBase64: keyBase64(key) } as const;
  const partition = await findAdded(await KeyPartition.locate(address, signal), known, signal);
  if (partition === undefined) return;

  const message =
    `the key has got a record in partition ${partition}: read that partition; a producer assigns keys in another way ` +
    '(librdkafka without partitioner=murmur2_random)';
  throw new CarnaxError(message, { code: 'conflict', facts: { reason: 'key_elsewhere', topic, partition } });
}

/** The query that selects a key from a place on. */
export function keyQuery({ key, partition, offset, topicId }: KeyPosition): URLSearchParams {
  const texts = { key, partition: String(partition), offset: String(offset), topic_id: topicId, encoding: 'json' };
  return new URLSearchParams(texts);
}

async function fetchKey(
  transport: Transport,
  position: KeyPosition,
  { waitMs = 0, encoding = 'json', signal }: FetchOptions,
): Promise<FetchedKey> {
  const query = keyQuery(position);
  query.set('encoding', encoding);
  query.set('wait_ms', String(waitMs));
  const response = await transport.send<{ records: ApiRecord[]; next_offset: number }>({
    method: 'GET',
    path: `/topics/${encodeURIComponent(position.topic)}/records?${query.toString()}`,
    expectedField: 'records',
    waitMs,
    signal,
  });
  return { records: response.records, nextOffset: response.next_offset };
}
