import { settling, TEST_RECEIPT } from './held.js';
import { checkAppendNames } from './options.js';
import { encodeRecord, type NewRecord } from './record.js';
import type { Transport } from './transport.js';

/** What must hold for a partition, also for one that gets no record. Otherwise, the error is `condition_failed`. */
export interface Condition {
  partition: number;
  /** The offset that the next record of the partition gets. */
  nextOffset?: number | undefined;
  /** The token that was last set with `setFencingToken`. */
  fencingToken?: string | undefined;
}

export interface AppendOptions<C = Condition> {
  /**
   * Calls with the same key store their records once, within an hour: use the id of the event that causes them. The
   * same key with other records is an error (`body_mismatch`). Default: a random key, which covers the retries of this
   * call.
   */
  idempotencyKey?: string | undefined;
  conditions?: readonly C[] | undefined;
  /**
   * Receipts of one queue. Their messages are acknowledged together with the records, so that results are stored exactly
   * once. If a lease is lost, nothing is stored, and the error is `lease_lost`.
   */
  ack?: readonly string[] | undefined;
  signal?: AbortSignal | undefined;
}

export type AtomicOptions = AppendOptions<InTopic<Condition>>;

/** The records that a partition got. */
export interface AppendedPartition {
  partition: number;
  /** The offset of the first record. */
  baseOffset: number;
  count: number;
  /** Milliseconds since 1970. */
  appendTime: number;
}

export interface AppendResult<P = AppendedPartition> {
  /**
   * Whether the records were stored before, by an earlier call with the same `idempotencyKey` or by an attempt of this
   * call whose response was lost. False without a key.
   */
  duplicate: boolean;
  results: P[];
}

/** Something that belongs to a topic, in a call that spans several. */
export type InTopic<V> = V & { topic: string };

/** Appends encoded records to one topic. */
export async function appendToTopic(
  transport: Transport,
  topic: string,
  records: readonly string[],
  options: AppendOptions,
): Promise<AppendResult> {
  const { conditions, ack } = checked(options);
  const [path, body] =
    conditions.length + ack.length === 0
      ? [`/topics/${encodeURIComponent(topic)}/records`, `{"records":[${records.join(',')}]}`]
      : [
          '/append',
          atomicBody(
            records.map(record => withTopic(topic, record)),
            conditions.map(condition => ({ ...condition, topic })),
            ack,
          ),
        ];
  const { duplicate, results } = await send(transport, path, body, topic, options);
  return { duplicate, results: results.map(appendedPartition) };
}

/** Appends records to any topics. */
export async function appendAtomically(
  transport: Transport,
  records: readonly InTopic<NewRecord<unknown>>[],
  options: AtomicOptions,
): Promise<AppendResult<InTopic<AppendedPartition>>> {
  const { conditions, ack } = checked(options);
  const encoded = records.map(record => withTopic(record.topic, encodeRecord(record, 'json')));
  const { duplicate, results } = await send(transport, '/append', atomicBody(encoded, conditions, ack), '', options);
  return { duplicate, results: results.map(result => ({ topic: result.topic ?? '', ...appendedPartition(result) })) };
}

interface ApiAppended {
  /** Only from `/append`, and not in the repeated response for a topic that was deleted. */
  topic?: string;
  partition: number;
  base_offset: number;
  count: number;
  append_time: number;
}

function checked<C>(options: AppendOptions<C>): { conditions: readonly C[]; ack: string[] } {
  checkAppendNames('the options of append', options, ['idempotencyKey', 'conditions', 'ack', 'signal']);
  const { conditions = [], ack = [] } = options;
  for (const [name, list] of Object.entries({ conditions, ack })) {
    if (!Array.isArray(list)) throw new TypeError(`invalid ${name}: expected an array`);
  }
  return { conditions, ack: ack.filter(receipt => receipt !== TEST_RECEIPT) };
}

/** @param scope The cluster has one set of keys for each access token, but an event may be stored in several topics. */
async function send(
  transport: Transport,
  path: string,
  body: string,
  scope: string,
  { idempotencyKey, ack = [], signal }: Omit<AppendOptions, 'conditions'>,
): Promise<AppendResult<ApiAppended>> {
  // With the key, a retry gets the first response instead of failing at a condition that its own records have changed.
  const key = idempotencyKey === undefined ? crypto.randomUUID() : `${scope}/${encodeURIComponent(idempotencyKey)}`;
  const { duplicate, results } = await settling(ack, () =>
    transport.send<AppendResult<ApiAppended>>({
      method: 'POST',
      path: `${path}?encoding=json`,
      body,
      headers: { 'idempotency-key': key },
      signal,
    }),
  );
  // A random key belongs to this call alone, so a duplicate is its own retry.
  return { duplicate: idempotencyKey !== undefined && duplicate, results };
}

function withTopic(topic: string, record: string): string {
  return `{"topic":${JSON.stringify(topic)},${record.slice(1)}`;
}

function atomicBody(
  records: readonly string[],
  conditions: readonly InTopic<Condition>[],
  ack: readonly string[],
): string {
  const encoded = conditions.map(condition => {
    checkAppendNames('a condition', condition, ['topic', 'partition', 'nextOffset', 'fencingToken']);
    const { topic, partition, nextOffset, fencingToken } = condition;
    // JSON would turn NaN into null, which the server takes for no condition.
    if (nextOffset !== undefined && !Number.isSafeInteger(nextOffset)) throw new TypeError('invalid nextOffset');
    return { topic, partition, expected_next_offset: nextOffset, fencing_token: fencingToken };
  });
  // Earlier servers refuse the field.
  const receipts = ack.length > 0 ? `,"ack":${JSON.stringify(ack)}` : '';
  return `{"records":[${records.join(',')}],"conditions":${JSON.stringify(encoded)}${receipts}}`;
}

function appendedPartition({ partition, base_offset, count, append_time }: ApiAppended): AppendedPartition {
  return { partition, baseOffset: base_offset, count, appendTime: append_time };
}
