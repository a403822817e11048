import { CarnaxError } from './error.js';
import { fetchPartitions, type FetchOptions, type Position } from './fetch.js';
import { findAdded, type Known } from './key/elsewhere.js';
import { keyBase64, KeyPartition } from './key/partition.js';
import { type ApiRecord, decodeRecord } from './record.js';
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

/**
 * Returns a reader of one key. The server leaves out the other records of the partition. Servers of earlier versions
 * cannot, so this reader then does it.
 */
export function keyReader(transport: Transport, { key, ...position }: KeyPosition): KeyReader {
  let serverFilters = true;
  return async (offset, options) => {
    if (serverFilters) {
      try {
        return await fetchKey(transport, { ...position, key, offset }, options);
      } catch (error) {
        if (!isUnknownParameter(error)) throw error;
        serverFilters = false;
      }
    }
    const format = options.encoding === 'base64' ? 'bytes' : 'json';
    const [fetched] = await fetchPartitions(transport, [{ ...position, offset }], options);
    const records = (fetched?.records ?? []).filter(record => decodeRecord(0, record, format).key === key);
    return { records, nextOffset: fetched?.next_offset ?? offset };
  };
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
    if (!isDeleted && !isUnknownParameter(error)) throw error;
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
  const current = await KeyPartition.locate(address, signal).catch((error: unknown) => {
    if (!isUnknownParameter(error)) throw error;
  });
  const partition = current ? await findAdded(current, known, signal) : undefined;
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

/** Whether the server is of a release that cannot select a key. Those send no reason, so the text decides. */
function isUnknownParameter(error: unknown): boolean {
  return error instanceof CarnaxError && error.code === 'invalid_value' && error.message.includes('unknown field');
}
