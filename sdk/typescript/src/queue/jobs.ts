// Single jobs, by their ids and once keys.
import { CarnaxError, withSideEffects } from '../error.js';
import type { Transport } from '../transport.js';

const REQUEST_IDS_MAX = 1_000;

/** The id of a job, or a message or the result of an append that has it. */
export type JobOrId = string | { readonly id?: string | undefined };

/** `find` returns undefined for a free key. A call with that changes nothing. */
export type FoundJob = JobOrId | undefined;

/**
 * `interrupted` means cancelled while a worker had it, and `finished` that the reason of its end is no longer known. Newer
 * servers may send any other text.
 */
export type JobState =
  | 'scheduled'
  | 'waiting'
  | 'leased'
  | 'dead'
  | 'uncommitted'
  | 'done'
  | 'cancelled'
  | 'interrupted'
  | 'dead_lettered'
  | 'discarded'
  | 'finished'
  | (string & {});

/** What has become of a job. Times are milliseconds since 1970. */
export interface JobStatus {
  id: string;
  state: JobState;
  /** Undefined once the job has ended. */
  deliveries: number | undefined;
  /** The end of its delay or lease. */
  dueAt: number | undefined;
  failedAt: number | undefined;
  /** Why it is dead. */
  reason: string | undefined;
  /** The text of its last failure. */
  error: string | undefined;
}

function idOf(job: JobOrId): string {
  const id: unknown = typeof job === 'object' ? job.id : job;
  // A URL would resolve the dots.
  if (typeof id !== 'string' || /^\.{0,2}$/.test(id)) throw new TypeError(`invalid job id: ${String(id)}`);
  return id;
}

export function idsOf(jobs: readonly FoundJob[]): string[] {
  return jobs.filter(job => job !== undefined).map(idOf);
}

type ApiStatus = Omit<JobStatus, 'dueAt' | 'failedAt'> & { due_at?: number; failed_at?: number };

export async function jobStatus(transport: Transport, path: string, job: JobOrId): Promise<JobStatus> {
  const request = { method: 'GET', path: `${path}/messages/${encodeURIComponent(idOf(job))}?encoding=base64` } as const;
  return decodeStatus(await transport.send<ApiStatus>(request));
}

export async function findJob(
  transport: Transport,
  path: string,
  once: string,
  topic: string | undefined,
): Promise<JobStatus | undefined> {
  if (typeof once !== 'string') throw new TypeError('invalid once: expected a string');
  const query = `once=${encodeURIComponent(once)}${topic === undefined ? '' : `&topic=${encodeURIComponent(topic)}`}`;
  const request = {
    method: 'GET',
    path: `${path}/messages?encoding=base64&${query}`,
    expectedField: 'messages',
  } as const;
  return (await transport.send<{ messages: ApiStatus[] }>(request)).messages.map(decodeStatus)[0];
}

function decodeStatus(status: ApiStatus): JobStatus {
  const { id, state, deliveries, due_at: dueAt, failed_at: failedAt, reason, error } = status;
  return { id, state, deliveries, dueAt, failedAt, reason, error };
}

/** Returns the state of each job afterwards, which is the same for a repeated request. */
export async function changeJobs(
  transport: Transport,
  path: string,
  jobs: readonly FoundJob[],
  fields: object = {},
): Promise<(JobState | undefined)[]> {
  if (typeof jobs === 'string') throw new TypeError('invalid jobs: expected an array');
  const ids = idsOf(jobs);

  const states: JobState[] = [];
  for (let first = 0; first < ids.length; first += REQUEST_IDS_MAX) {
    const body = JSON.stringify({ ids: ids.slice(first, first + REQUEST_IDS_MAX), ...fields });
    try {
      const request = { method: 'POST', path, body } as const;
      const { results } = await transport.send<{ results: { state: JobState }[] }>(request);
      states.push(...results.map(({ state }) => state));
    } catch (error) {
      throw first > 0 && error instanceof CarnaxError ? withSideEffects(error, 'possible') : error;
    }
  }

  let next = 0;
  return jobs.map(job => (job === undefined ? undefined : states[next++]));
}
