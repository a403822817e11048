import { encodeBase64 } from '../base64.js';
import { CarnaxError, olderServer } from '../error.js';
import { type ApiRecord, decodeRecord, encodingOf, type StoredRecord, type ValueFormat } from '../record.js';
import type { Transport } from '../transport.js';

/** What the server reads for one response, including the records of other keys. */
const PAGE_BYTES = 4 * 1024 * 1024;
const PAGE_RECORDS = 10_000;
const TAIL_OFFSETS_MIN = 256;
const TAIL_GROWTH = 4;

/** A key of a topic. */
export interface KeyAddress {
  transport: Transport;
  topic: string;
  format: ValueFormat;
  keyBase64: string;
}

export interface Page<T> {
  records: StoredRecord<T>[];
  nextOffset: number;
  caughtUp: boolean;
}

export interface Newest<T> {
  newest: StoredRecord<T> | undefined;
  /** The end of the readable records. */
  end: number;
}

interface PageOptions {
  waitMs?: number;
  bytesMax?: number;
  signal: AbortSignal | undefined;
}

/** Offsets of another partition that may have a value of the key. */
interface OtherPartition {
  partition: number;
  from: number;
  until: number;
}

interface Place {
  topic_id: string;
  partition: number;
  log_start_offset: number;
  high_watermark: number;
  other_partitions?: OtherPartition[];
  newest_from?: number;
}

interface ApiPage extends Place {
  records: ApiRecord[];
  next_offset: number;
  caught_up: boolean;
}

/**
 * The partition of a key. Each read names it, because the server would otherwise search the other partitions for
 * each page.
 */
export class KeyPartition<T> {
  readonly #address: KeyAddress;
  readonly topic: string;
  readonly topicId: string;
  readonly index: number;
  /** The offsets that were readable when the partition was located: from `start` to before `end`. */
  readonly start: number;
  readonly end: number;
  readonly others: readonly OtherPartition[];
  /** The records from this offset on are newer than all in `others`. */
  readonly newerFrom: number | undefined;

  private constructor(address: KeyAddress, found: Place, others: readonly OtherPartition[]) {
    this.#address = address;
    this.topic = address.topic;
    this.topicId = found.topic_id;
    this.index = found.partition;
    this.start = found.log_start_offset;
    this.end = found.high_watermark;
    this.others = others;
    this.newerFrom = found.newest_from;
  }

  /** Asks the server. */
  static async locate<T>(address: KeyAddress, signal: AbortSignal | undefined): Promise<KeyPartition<T>> {
    const path = keyPath(address, { at: 'latest' });
    const request = { method: 'GET', path, expectedField: 'topic_id', signal } as const;
    const found = await address.transport.send<ApiPage>(request);
    if (!found.other_partitions)
      throw olderServer('the response lacks other_partitions', { code: 'feature_level_too_low' });

    return new KeyPartition(address, found, found.other_partitions);
  }

  /** The same key in another partition, whose offsets are unknown. Its values can have any format. */
  other(partition: number): KeyPartition<unknown> {
    return new KeyPartition(
      { ...this.#address, format: 'bytes' },
      {
        topic_id: this.topicId,
        partition,
        log_start_offset: 0,
        high_watermark: 0,
      },
      [],
    );
  }

  /** Without an offset, reads from the log start. */
  async page(offset: number | undefined, { waitMs = 0, bytesMax = PAGE_BYTES, signal }: PageOptions): Promise<Page<T>> {
    const path = keyPath(this.#address, {
      topic_id: this.topicId,
      partition: this.index,
      ...(offset !== undefined && { offset }),
      max_bytes: bytesMax,
      max_records: PAGE_RECORDS,
      wait_ms: waitMs,
    });
    const request = { method: 'GET', path, expectedField: 'records', waitMs, signal } as const;
    const response = await this.#address.transport.send<ApiPage>(request);
    const records = response.records.map(record => decodeRecord<T>(this.index, record, this.#address.format));
    return { records, nextOffset: response.next_offset, caughtUp: response.caught_up };
  }

  /** Like {@link newestFrom} the log start, but tries growing tails first. Together, they have at most a third of the offsets. */
  async latest(signal: AbortSignal | undefined): Promise<Newest<T>> {
    for (let tail = TAIL_OFFSETS_MIN; tail * TAIL_GROWTH <= this.end - this.start; tail *= TAIL_GROWTH) {
      const found = await this.newestFrom(this.end - tail, signal);
      if (found.newest) return found;
    }
    return this.newestFrom(undefined, signal);
  }

  /**
   * The newest record from an offset on. It reads to the current end: key compaction can meanwhile replace the record
   * that was the newest at the start.
   */
  async newestFrom(from: number | undefined, signal: AbortSignal | undefined): Promise<Newest<T>> {
    let newest: StoredRecord<T> | undefined;
    for (let offset = from; ;) {
      try {
        const page = await this.page(offset, { signal });
        [newest, offset] = [page.records.at(-1) ?? newest, page.nextOffset];
        if (page.caughtUp) return { newest, end: offset };
      } catch (error) {
        if (!isDeleted(error) || offset === undefined) throw error;
        [newest, offset] = [undefined, undefined];
      }
    }
  }

  /** Whether the key has a record with this offset. Reads one batch. */
  async has(offset: number, signal: AbortSignal | undefined): Promise<boolean> {
    try {
      return (await this.page(offset, { bytesMax: 1, signal })).records[0]?.offset === offset;
    } catch (error) {
      if (!isDeleted(error)) throw error;
      return false;
    }
  }
}

export function keyBase64(key: unknown): string {
  if (typeof key === 'string') return encodeBase64(new TextEncoder().encode(key));
  if (key instanceof Uint8Array) return encodeBase64(key);
  throw new TypeError('invalid key: expected a string or a Uint8Array');
}

function keyPath({ topic, format, keyBase64 }: KeyAddress, parameters: Record<string, string | number>): string {
  const query = new URLSearchParams({ key_base64: keyBase64, encoding: encodingOf(format) });
  for (const [name, value] of Object.entries(parameters)) query.set(name, String(value));
  return `/topics/${encodeURIComponent(topic)}/records?${query.toString()}`;
}

function isDeleted(error: unknown): boolean {
  return error instanceof CarnaxError && error.code === 'offset_below_log_start';
}
