import { settling, TEST_RECEIPT } from './held.js';
import { sendWithNewKey } from './idempotency.js';
import { deriveIds, type Destination, type JobIds, withIds } from './job-id.js';
import { checkAppendNames, checkMisplaced } from './options.js';
import { encodeRecord, type NewRecord } from './record.js';
import type { ApiRequest, Transport } from './transport.js';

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
  /**
   * Of the calls with one record and the same `once`, only the first stores it, even if the records differ. The others
   * return its id.
   */
  once?: string | undefined;
  /**
   * How long `once` lasts after the job was due: 1 s to 366 days, or 0 to end with the job. Default: a day. It always
   * lasts while the job is pending, and ends if the job is given up.
   */
  onceForMs?: number | undefined;
  /** Instead of `onceForMs`: `once` ends when its job starts. */
  onceUntil?: 'start' | undefined;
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
   * Whether the records were stored before, by an earlier call with the same `idempotencyKey` or `once`, or by an attempt
   * of this call whose response was lost. False without both.
   */
  duplicate: boolean;
  results: P[];
}

/** Something that belongs to a topic, in a call that spans several. */
export type InTopic<V> = V & { topic: string };

/** @param partitions Those that the records name. Without them, the result has no ids. */
export async function appendToTopic(
  transport: Transport,
  topic: string,
  records: readonly string[],
  options: AppendOptions,
  partitions?: readonly (number | undefined)[],
): Promise<AppendResult & JobIds> {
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
  const destinations = partitions?.map(partition => ({ topic, partition }));
  const { duplicate, results, ids } = await send(transport, { path, body, scope: topic, destinations }, options);
  return withIds({ duplicate, results: results.map(appendedPartition) }, ids);
}

/**
 * Appends records to any topics.
 *
 * @param queue The queue that must read them.
 */
export async function appendAtomically(
  transport: Transport,
  records: readonly InTopic<NewRecord<unknown>>[],
  options: AtomicOptions,
  queue?: string,
): Promise<AppendResult<InTopic<AppendedPartition>> & JobIds> {
  const { conditions, ack } = checked(options);
  const encoded = records.map(record => withTopic(record.topic, encodeRecord(record, 'json')));
  const destinations = records.map(({ topic, partition }) => ({ topic, partition }));
  const body = atomicBody(encoded, conditions, ack);
  const { duplicate, results, ids } = await send(
    transport,
    { path: '/append', body, scope: '', destinations, queue },
    options,
  );
  const inTopics = results.map(result => ({ topic: result.topic ?? '', ...appendedPartition(result) }));
  return withIds({ duplicate, results: inTopics }, ids);
}

interface Append {
  path: string;
  body: string;
  /** The topic, if there is only one. The cluster has one set of keys for each access token, but an event may be stored in several topics. */
  scope: string;
  destinations: readonly Destination[] | undefined;
  queue?: string | undefined;
}

interface ApiResult extends AppendResult<ApiAppended> {
  /** Not from `/append`, where each result has one. */
  topic_id?: string;
  ids?: string[] | undefined;
}

interface ApiAppended {
  /** Only from `/append`, and not in the repeated response for a topic that was deleted. */
  topic?: string;
  topic_id?: string;
  partition: number;
  base_offset: number;
  count: number;
  append_time: number;
}

function checked<C>(options: AppendOptions<C>): { conditions: readonly C[]; ack: string[] } {
  checkMisplaced(options, ['deliverAt'], 'in the record, not in the options');
  checkAppendNames('the options of append', options, [
    'idempotencyKey',
    'once',
    'onceForMs',
    'onceUntil',
    'conditions',
    'ack',
    'signal',
  ]);
  const { conditions = [], ack = [] } = options;
  for (const [name, list] of Object.entries({ conditions, ack })) {
    if (!Array.isArray(list)) throw new TypeError(`invalid ${name}: expected an array`);
  }
  if (ack.some(receipt => typeof receipt !== 'string'))
    throw new TypeError('invalid ack: expected receipts, as in [job.receipt]');
  return { conditions, ack: ack.filter(receipt => receipt !== TEST_RECEIPT) };
}

async function send(
  transport: Transport,
  { path, body, scope, destinations, queue }: Append,
  options: AppendOptions<unknown>,
): Promise<ApiResult> {
  const { idempotencyKey, once, ack = [], conditions = [], signal } = options;
  const isTestJob = ack.length > 0 && ack.every(receipt => receipt === TEST_RECEIPT);
  if (isTestJob && destinations?.length === 0 && conditions.length === 0)
    return { duplicate: false, results: [], ids: [] };
  // Otherwise, the offsets in the results suffice.
  const needsIds =
    destinations && destinations.length > 1 && destinations.some(({ partition }) => partition === undefined);
  const headers = {
    ...(needsIds && { 'carnax-ids': 'true' }),
    ...(queue !== undefined && { 'carnax-queue': encodeURIComponent(queue) }),
  };
  const request = {
    method: 'POST',
    path: `${path}?encoding=json${onceQuery(options)}`,
    body,
    headers,
    expectedField: 'results',
    signal,
  } as const;
  const response = await settling(ack, () => sendWithKey(transport, request, scope, options));
  const ranges = response.results.map(
    ({ topic = scope, topic_id = response.topic_id ?? '', partition, base_offset }) => ({
      topic,
      topicId: topic_id,
      partition,
      baseOffset: base_offset,
    }),
  );
  // A random key belongs to this call alone, so a duplicate is its own retry.
  const duplicate = (idempotencyKey ?? once) !== undefined && response.duplicate;
  return {
    duplicate,
    results: response.results,
    ids: response.ids ?? (destinations && deriveIds(destinations, ranges)),
  };
}

/** With the key, a retry gets the first response instead of failing at a condition that its own records have changed. */
async function sendWithKey(
  transport: Transport,
  request: ApiRequest,
  scope: string,
  { idempotencyKey }: AppendOptions<unknown>,
): Promise<ApiResult> {
  if (idempotencyKey === undefined) return sendWithNewKey(transport, request);

  const headers = { ...request.headers, 'idempotency-key': `${scope}/${encodeURIComponent(idempotencyKey)}` };
  return transport.send({ ...request, headers });
}

function onceQuery({ once, onceForMs, onceUntil }: AppendOptions<unknown>): string {
  if (onceForMs !== undefined && (once === undefined || !Number.isFinite(onceForMs))) {
    throw new TypeError(`invalid onceForMs: ${onceForMs}, expected milliseconds, together with once`);
  }
  const until: unknown = onceUntil;
  if (until !== undefined && (until !== 'start' || once === undefined || onceForMs !== undefined)) {
    throw new TypeError(`invalid onceUntil: ${onceUntil}, expected 'start', together with once and without onceForMs`);
  }
  if (once === undefined) return '';
  // All calls with `null` or an object would have the same key.
  if (typeof once !== 'string') throw new TypeError('invalid once: expected a string');

  const duration = onceForMs === undefined ? '' : `&once_ms=${Math.ceil(onceForMs)}`;
  return `&once=${encodeURIComponent(once)}${duration}${onceUntil ? `&once_until=${onceUntil}` : ''}`;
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
  const receipts = ack.length > 0 ? `,"ack":${JSON.stringify(ack)}` : '';
  return `{"records":[${records.join(',')}],"conditions":${JSON.stringify(encoded)}${receipts}}`;
}

function appendedPartition({ partition, base_offset, count, append_time }: ApiAppended): AppendedPartition {
  return { partition, baseOffset: base_offset, count, appendTime: append_time };
}
