// The server has conditions only on whole partitions. So an append checks the key, requires that the partition still
// ends where the check ended, and starts again if it does not. docs/dev/design/key-reads.md has the reasons.
import type { AppendResult } from './append.js';
import { CarnaxError, withSideEffects } from './error.js';
import { withNewKey } from './idempotency.js';
import { jobId, type JobIds, withIds } from './job-id.js';
import { KeyBackoff } from './key/backoff.js';
import { findAdded, type Known, OtherPartitions } from './key/elsewhere.js';
import { type KeyAddress, keyBase64, KeyPartition } from './key/partition.js';
import { checkNames } from './options.js';
import { callOnce, persistent } from './persist.js';
import { encodeRecord, type NewRecord, type StoredRecord, type ValueFormat } from './record.js';
import { backoffMs } from './retry.js';
import type { Transport } from './transport.js';
import { sleep } from './wait.js';

/** A record to append with the key of the handle. */
export type KeyRecord<T> = Omit<NewRecord<T>, 'key' | 'partition'>;

export interface KeyOptions {
  signal?: AbortSignal | undefined;
}

type Signal = AbortSignal | undefined;

/** The key has no record after the offset `last` and before `end`. Deletions cannot make this false. */
interface Checked<T> {
  partition: KeyPartition<T>;
  last: number | undefined;
  end: number;
}

/** An append that requires the partition to end where a check ended. */
interface Attempt<T> {
  /** Encoded, without a key. */
  records: readonly string[];
  checked: Checked<T>;
  elsewhere: Known;
  idempotencyKey: string;
}

/** The records with one key. A call that would miss a value in another partition fails with `stale_routing`. */
export class Key<T> {
  readonly #address: KeyAddress;
  readonly #others = new OtherPartitions();
  #checked: Checked<T> | undefined;
  #unresolved: Attempt<T> | undefined;

  /** @internal */
  constructor(transport: Transport, topic: string, format: ValueFormat, key: string | Uint8Array) {
    this.#address = { transport, topic, format, keyBase64: keyBase64(key) };
  }

  /** The newest record, which can be a tombstone. Undefined if the key has no records. */
  async latest(options: KeyOptions = {}): Promise<StoredRecord<T> | undefined> {
    const signal = signalOf('latest', options);
    const partition = await this.#locate(signal);
    const { newest, end } = await partition.latest(signal);
    await this.#others.check(partition, newest?.offset, signal);
    this.#checked = { partition, last: newest?.offset, end };
    return newest;
  }

  /** The records in order: all, or those after the offset `since`. */
  records(since?: number | null, options: KeyOptions = {}): AsyncGenerator<StoredRecord<T>, void, undefined> {
    return this.#read(checkOffset(since), false, signalOf('records', options));
  }

  /** Like {@link records}, and then waits for new ones, also during outages. */
  follow(since?: number | null, options: KeyOptions = {}): AsyncGenerator<StoredRecord<T>, void, undefined> {
    return this.#read(checkOffset(since), true, signalOf('follow', options));
  }

  /**
   * Stores all records with this key if its newest record has the offset `since`, or if it has none and `since` is
   * undefined or null. Otherwise, the error is `condition_failed`.
   *
   * Appends of other keys and open transactions only delay the call, for up to the timeout of the client. After an error
   * with side effects or an abort, repeat the call on this handle: it succeeds if the records were stored. That is known
   * for the timeout of the client and 30 s. Later, a changed key gives the reason `idempotency_key_expired`.
   */
  async appendIfUnchanged(
    records: KeyRecord<T> | readonly KeyRecord<T>[],
    since: number | null | undefined,
    options: KeyOptions = {},
  ): Promise<AppendResult & JobIds> {
    const [encoded, last, signal] = [this.#encode(records), checkOffset(since), signalOf('appendIfUnchanged', options)];
    const earlier = this.#unresolved;
    if (earlier && earlier.checked.last === last && earlier.records.join() === encoded.join()) {
      const stored = await this.#resolve(earlier, signal);
      if (stored) return stored;
    }
    return this.#append(encoded, await this.#firstCheck(last, signal), signal);
  }

  /** Returns undefined if the attempt was not stored, and cannot be. */
  async #resolve(earlier: Attempt<T>, signal: Signal): Promise<(AppendResult & JobIds) | undefined> {
    this.#unresolved = undefined;
    try {
      const outcome = await this.#send(earlier, signal, true);
      return typeof outcome === 'number' ? undefined : outcome;
    } catch (refusal) {
      if (!(refusal instanceof CarnaxError && refusal.reason === 'idempotency_key_expired')) throw refusal;

      await this.#check(earlier.checked, signal).catch((error: unknown) => {
        if (!(error instanceof CarnaxError)) throw error;
        // The newer record may be its own, so that is no conflict: the caller would write it again.
        throw error.code === 'condition_failed' ? refusal : withSideEffects(error, 'possible');
      });
      this.#unresolved = undefined;
      return undefined;
    }
  }

  async #append(records: readonly string[], first: Checked<T>, signal: Signal): Promise<AppendResult & JobIds> {
    const { transport, topic } = this.#address;
    const { topicId, index } = first.partition;
    const backoff = new KeyBackoff(transport, topicId, index);
    if (backoff.firstDelayMs > 0) await sleep(backoff.firstDelayMs, signal);
    let checked = await this.#check(first, signal);
    const deadline = Date.now() + transport.timeoutMs;
    let [partitionEnd, polls] = [0, 0];
    for (;;) {
      let cause: string, delayMs: number;
      if (checked.end < partitionEnd) {
        // Records behind an open transaction are not readable yet, and may have this key.
        [cause, delayMs] = ['has an open transaction', backoffMs(++polls, Math.random())];
      } else {
        // This follows the read of the own partition, so that no record there can hide a value elsewhere.
        const elsewhere = await this.#checkPlace(checked.partition, checked.last, signal);
        const started = performance.now();
        const outcome = await withNewKey(transport, idempotencyKey =>
          this.#send({ records, checked, elsewhere, idempotencyKey }, signal, false),
        );
        if (typeof outcome !== 'number') {
          backoff.succeeded();
          return outcome;
        }
        partitionEnd = outcome;
        [cause, delayMs] = ['is busy with other keys', backoff.afterFailure(performance.now() - started)];
      }
      if (Date.now() + delayMs > deadline) {
        const message = `append timed out: partition ${index} of topic ${topic} ${cause}`;
        throw new CarnaxError(message, { code: 'timeout', retryable: true });
      }
      await sleep(delayMs, signal);
      checked = await this.#check(checked, signal);
    }
  }

  async *#read(
    since: number | undefined,
    follow: boolean,
    signal: Signal,
  ): AsyncGenerator<StoredRecord<T>, void, undefined> {
    const { transport } = this.#address;
    const call = follow ? persistent(transport, signal) : callOnce;
    const partition = await call(() => this.#locate(signal));
    await call(() => this.#others.check(partition, since, signal));
    let checkedAt = performance.now();
    let [last, offset] = [since, since === undefined ? undefined : since + 1];
    for (;;) {
      const page = await call(() => partition.page(offset, { waitMs: follow ? transport.pollMs : 0, signal }));
      [last, offset] = [page.records.at(-1)?.offset ?? last, page.nextOffset];
      this.#checked = { partition, last, end: offset };
      for (const record of page.records) {
        signal?.throwIfAborted();
        yield record;
      }
      if (page.caughtUp && !follow) return;
      if (follow && (page.records.length === 0 || performance.now() - checkedAt >= transport.pollMs)) {
        await call(() => this.#checkPlace(partition, since, signal));
        checkedAt = performance.now();
      }
    }
  }

  /** Fails if the key has moved, or has a value elsewhere that may be newer than the record at `last`. */
  async #checkPlace(known: KeyPartition<T>, last: number | undefined, signal: Signal): Promise<Known> {
    return this.#others.check(await this.#locateAgain(known, signal), last, signal);
  }

  /** Fails if the key has got a record in another partition while a stored attempt was on its way. */
  async #checkNotOvertaken({ checked, elsewhere }: Attempt<T>, signal: Signal): Promise<void> {
    const partition = await findAdded(await this.#locateAgain(checked.partition, signal), elsewhere, signal);
    if (partition === undefined) return;

    const message = `the records are stored, but the key has meanwhile got a record in partition ${partition}: read the key again`;
    const facts = { partition: checked.partition.index };
    throw new CarnaxError(message, { code: 'stale_routing', sideEffects: 'possible', facts });
  }

  async #locateAgain(known: KeyPartition<T>, signal: Signal): Promise<KeyPartition<T>> {
    const current = await KeyPartition.locate<T>(this.#address, signal);
    checkSame(known, current);
    return current;
  }

  /** A read of a topic that was created again starts anew. One of a key that has moved would miss its history. */
  async #locate(signal: Signal): Promise<KeyPartition<T>> {
    const partition = await KeyPartition.locate<T>(this.#address, signal);
    if (this.#checked?.partition.topicId === partition.topicId) checkSame(this.#checked.partition, partition);
    return partition;
  }

  /** What is known without reading records. */
  async #firstCheck(since: number | undefined, signal: Signal): Promise<Checked<T>> {
    const partition = await KeyPartition.locate<T>(this.#address, signal);
    if (this.#checked) {
      checkSame(this.#checked.partition, partition);
      if (this.#checked.last === since) return this.#checked;
    }
    if (since === undefined) return { partition, last: since, end: partition.start };
    if (since >= partition.start && since < partition.end) return { partition, last: since, end: since + 1 };
    throw conflict(partition, since, (await partition.latest(signal)).newest);
  }

  /** Extends a check to the end of the readable records, or throws the conflict. */
  async #check({ partition, last, end: from }: Checked<T>, signal: Signal): Promise<Checked<T>> {
    const { newest, end } = await partition.newestFrom(from, signal);
    if (newest) throw conflict(partition, last, newest);
    // A newer record may be deleted already, but then this one is too. So this comes second.
    if (last !== undefined && !(await partition.has(last, signal))) {
      throw conflict(partition, last, (await partition.latest(signal)).newest);
    }
    return { partition, last, end };
  }

  /** Returns the end of the partition if that has moved. Then no copy of the request was stored, and none can be. */
  async #send(attempt: Attempt<T>, signal: Signal, isRepeat: boolean): Promise<(AppendResult & JobIds) | number> {
    const { partition, end } = attempt.checked;
    const { transport, topic, keyBase64 } = this.#address;
    const place = { topic, topic_id: partition.topicId, partition: partition.index };
    const head = JSON.stringify({ ...place, key_base64: keyBase64 }).slice(0, -1);
    const records = attempt.records.map(record => `${head},${record.slice(1)}`);
    const condition = JSON.stringify({ ...place, expected_next_offset: end });
    let mayBeStored = isRepeat;
    try {
      const { results } = await transport.send<{ results: [{ base_offset: number; append_time: number }] }>({
        method: 'POST',
        path: '/append?encoding=json',
        body: `{"records":[${records.join(',')}],"conditions":[${condition}]}`,
        headers: { 'idempotency-key': attempt.idempotencyKey },
        signal,
      });
      mayBeStored = true;
      await this.#checkNotOvertaken(attempt, signal);

      const [{ base_offset: baseOffset, append_time: appendTime }] = results;
      const count = records.length;
      this.#checked = { partition, last: baseOffset + count - 1, end: baseOffset + count };
      const ids = records.map((_, index) => jobId(partition.topicId, partition.index, baseOffset + index));
      return withIds(
        { duplicate: false, results: [{ partition: partition.index, baseOffset, count, appendTime }] },
        ids,
      );
    } catch (error) {
      const isRefusal = error instanceof CarnaxError;
      if (isRefusal && error.code === 'condition_failed') return Number(error.facts['actual']);
      if (isRefusal && error.sideEffects === 'none' && !mayBeStored) throw error;
      this.#unresolved = attempt;
      throw isRefusal ? withSideEffects(error, 'possible') : error;
    }
  }

  #encode(records: KeyRecord<T> | readonly KeyRecord<T>[]): string[] {
    const all = (Array.isArray(records) ? records : [records]) as readonly NewRecord<T>[];
    if (all.length === 0) throw new TypeError('no records to append');
    return all.map(({ key, partition, ...record }) => {
      const isOtherKey = key !== undefined && key !== null && keyBase64(key) !== this.#address.keyBase64;
      if (partition !== undefined || isOtherKey) {
        throw new TypeError('invalid record for a key: it has a partition or another key');
      }
      return encodeRecord(record, this.#address.format);
    });
  }
}

function checkSame(before: KeyPartition<unknown>, now: KeyPartition<unknown>): void {
  if (before.topicId !== now.topicId) {
    const facts = { expected: before.topicId, actual: now.topicId };
    throw new CarnaxError(`topic ${now.topic} was deleted and created again`, { code: 'topic_recreated', facts });
  }
  if (before.index !== now.index) {
    const message = `partitions were added, and the key has moved from partition ${before.index} to ${now.index}`;
    throw new CarnaxError(message, { code: 'stale_routing', facts: { partition: now.index } });
  }
}

function conflict(
  { topic, index }: KeyPartition<unknown>,
  since: number | undefined,
  newest: StoredRecord<unknown> | undefined,
): CarnaxError {
  const [expected, actual] = [String(since ?? 'none'), String(newest?.offset ?? 'none')];
  const message = `last offset of the key in topic ${topic} has changed: expected ${expected}, actual ${actual}`;
  const facts = { topic, partition: index, expected, actual };
  return new CarnaxError(message, { code: 'condition_failed', status: 412, facts });
}

function checkOffset(since: number | null | undefined): number | undefined {
  if (since === null || since === undefined) return undefined;
  if (Number.isSafeInteger(since) && since >= 0) return since;
  throw new TypeError('invalid since: expected the offset of a record or undefined');
}

function signalOf(call: string, options: KeyOptions): Signal {
  checkNames(`the options of ${call}`, options, ['signal']);
  return options.signal;
}
