import { TEST_RECEIPT } from '../held.js';
import { jobId } from '../job-id.js';
import { bytesOf, jsonText, parseJson } from '../json.js';
import { checkNames } from '../options.js';
import { DELAY_MAX_MS, invalidDelay } from './outcome.js';
import type { Job } from './work.js';

/** A job for the test of a handler. */
export interface TestJob<T> extends Job<T> {
  /** The last call of `reject` or `postpone`. Without one, a worker acknowledges the job when its handler returns. */
  outcome: { kind: 'ack' } | { kind: 'reject'; reason: unknown } | { kind: 'postpone'; delayMs: number };
}

const FIELDS = ['id', 'key', 'headers', 'deliveries', 'topic', 'partition', 'offset', 'timestamp', 'signal'] as const;

/** Returns a job as a worker would get it, so its value has passed through JSON. An append ignores its receipt in `ack`. */
export function testJob<T>(value: T | null, fields: Partial<Pick<Job<T>, (typeof FIELDS)[number]>> = {}): TestJob<T> {
  checkNames('the fields of testJob', fields, FIELDS);
  const job: TestJob<T> = {
    id: jobId('0'.repeat(26), fields.partition ?? 0, fields.offset ?? 0),
    topic: 'test',
    partition: 0,
    offset: 0,
    timestamp: 0,
    key: null,
    headers: [],
    deliveries: 1,
    signal: new AbortController().signal,
    ...fields,
    value: (bytesOf(value) ?? parseJson(jsonText(value, 'the value of a job'))) as T | null,
    receipt: TEST_RECEIPT,
    outcome: { kind: 'ack' },
    reject: reason => {
      job.outcome = { kind: 'reject', reason };
    },
    postpone: delayMs => {
      if (!(delayMs >= 0 && delayMs <= DELAY_MAX_MS)) throw invalidDelay(delayMs);
      job.outcome = { kind: 'postpone', delayMs };
    },
  };
  return job;
}
