import type { Invocation } from './work.js';

/** For the last settlement and the response. */
const RESERVE_MS_MAX = 2_000;

export interface LambdaResponse {
  batchItemFailures: { itemIdentifier: string }[];
}

export type LambdaHandler = (
  event: unknown,
  context: { getRemainingTimeInMillis: () => number },
) => Promise<LambdaResponse>;

/** Runs a worker for one invocation of a Lambda function. The worker returns whether the queue had nothing to deliver. */
export function lambdaHandler(work: (invocation: Invocation, stop: AbortSignal) => Promise<boolean>): LambdaHandler {
  return async (event, context) => {
    const ms = context.getRemainingTimeInMillis();
    const deadline = performance.now() + ms - Math.min(ms / 8, RESERVE_MS_MAX);
    const [invocation, stop] = [{ deadline, ampleMs: ms / 2, calls: new Set<Promise<void>>() }, new AbortController()];
    const lastReceive = setTimeout(stop.abort.bind(stop), (ms * 3) / 4);
    try {
      return response(event, await work(invocation, stop.signal));
    } finally {
      clearTimeout(lastReceive);
      // A call would be frozen, and continue in a later invocation. If it does not end, the timeout ends the process.
      await Promise.allSettled(invocation.calls);
    }
  };
}

/** One wake-up that returns to SQS is enough for another invocation. A FIFO queue allows that only for the last one. */
function response(event: unknown, isEmpty: boolean): LambdaResponse {
  const records = (event as { Records?: unknown } | null | undefined)?.Records;
  const last = Array.isArray(records) ? (records.at(-1) as { messageId?: unknown } | null | undefined) : undefined;
  const id = isEmpty ? undefined : last?.messageId;
  return { batchItemFailures: typeof id === 'string' ? [{ itemIdentifier: id }] : [] };
}
