import { Batches } from './batches.js';
import { readTopic, type ReadOptions, type ReadRecord } from './reader.js';
import { encodeRecord, type NewRecord, type ValueFormat } from './record.js';
import type { Transport } from './transport.js';

export interface CreateOptions {
  /** Default: 1. */
  partitions?: number | undefined;
  /** Topic configuration, such as `{ 'retention.ms': 259_200_000 }`. */
  config?: Readonly<Record<string, string | number | boolean>> | undefined;
}

export interface AppendOptions {
  /**
   * Calls with the same key store their records once, within an hour: use the id of the event that causes them. The
   * same key with other records is an error (`body_mismatch`). Default: a random key, which covers the retries of this
   * call.
   */
  idempotencyKey?: string | undefined;
  signal?: AbortSignal | undefined;
}

export interface AppendResult {
  /**
   * Whether the records were stored before, by an earlier call with the same `idempotencyKey` or by an attempt of this
   * call whose response was lost. False without a key.
   */
  duplicate: boolean;
  /** The partitions that got records. Their offsets begin at `baseOffset`; `appendTime` is in milliseconds since 1970. */
  results: { partition: number; baseOffset: number; count: number; appendTime: number }[];
}

export interface TopicWritableOptions {
  /** Records that may wait or be in flight before `writer.ready` waits. Default: 10,000. */
  bufferRecords?: number | undefined;
  signal?: AbortSignal | undefined;
}

/** A topic whose values are JSON, or bytes. */
export class Topic<T> {
  readonly #transport: Transport;
  readonly #name: string;
  readonly #path: string;
  readonly #format: ValueFormat;

  /** @internal */
  constructor(transport: Transport, name: string, format: ValueFormat) {
    this.#transport = transport;
    this.#name = name;
    this.#path = `/topics/${encodeURIComponent(name)}`;
    this.#format = format;
  }

  /** Creates the topic. Does nothing if it exists with these partitions and this configuration. */
  async create({ partitions, config }: CreateOptions = {}): Promise<void> {
    await this.#transport.send({ method: 'PUT', path: this.#path, body: JSON.stringify({ partitions, config }) });
  }

  /** Stores one or more records: all of them, or none. */
  async append(records: NewRecord<T> | readonly NewRecord<T>[], options: AppendOptions = {}): Promise<AppendResult> {
    const all = Array.isArray(records) ? (records as readonly NewRecord<T>[]) : [records as NewRecord<T>];
    return this.#append(
      all.map(record => encodeRecord(record, this.#format)),
      options,
    );
  }

  /**
   * Returns a stream that stores records in order, in batches. A write completes when the record is accepted; `close()`
   * completes when all records are stored. After an error, no later record is stored.
   */
  writable({ bufferRecords = 10_000, signal }: TopicWritableOptions = {}): WritableStream<NewRecord<T>> {
    if (!(bufferRecords >= 1)) throw new RangeError(`invalid bufferRecords: ${bufferRecords}`);
    const stopped = new AbortController();
    const stop = (): void => {
      stopped.abort(signal?.reason);
    };
    let batches: Batches<string>;
    return new WritableStream<NewRecord<T>>({
      start: controller => {
        const send = async (texts: string[]): Promise<void> => {
          await this.#append(texts, { signal: stopped.signal });
        };
        batches = new Batches({ buffered: bufferRecords, requestLength: 4 * 1024 * 1024 }, send, error => {
          signal?.removeEventListener('abort', stop);
          controller.error(error);
        });
        stopped.signal.addEventListener('abort', () => {
          controller.error(stopped.signal.reason);
        });
        signal?.addEventListener('abort', stop, { once: true });
        if (signal?.aborted) stop();
      },
      write: record => batches.add(encodeRecord(record, this.#format)),
      close: async () => {
        await batches.flush();
        signal?.removeEventListener('abort', stop);
      },
      abort: async reason => {
        signal?.removeEventListener('abort', stop);
        stopped.abort(reason);
        await batches.stop();
      },
    });
  }

  /**
   * Reads the records of all partitions, each partition in order. Without `follow`, it ends at the end that the topic
   * has when reading begins.
   */
  read(options: ReadOptions = {}): AsyncGenerator<ReadRecord<T>, void, undefined> {
    return readTopic(this.#transport, this.#name, this.#format, options);
  }

  /** Appends encoded records. */
  async #append(records: readonly string[], { idempotencyKey, signal }: AppendOptions): Promise<AppendResult> {
    // The cluster has one set of keys for all topics of an access token, but an event may be stored in several topics.
    const key =
      idempotencyKey === undefined ? crypto.randomUUID() : `${this.#name}/${encodeURIComponent(idempotencyKey)}`;
    const response = await this.#transport.send<ApiAppendResponse>({
      method: 'POST',
      path: `${this.#path}/records?encoding=json`,
      body: `{"records":[${records.join(',')}]}`,
      headers: { 'idempotency-key': key },
      signal,
    });
    const results = response.results.map(({ partition, base_offset, count, append_time }) => {
      return { partition, baseOffset: base_offset, count, appendTime: append_time };
    });
    // A random key belongs to this call alone, so a duplicate is its own retry.
    return { duplicate: idempotencyKey !== undefined && response.duplicate, results };
  }
}

interface ApiAppendResponse {
  duplicate: boolean;
  results: { partition: number; base_offset: number; count: number; append_time: number }[];
}
