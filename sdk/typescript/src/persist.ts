// Lets workers and followers continue where a call would fail. docs/log/client-behavior.md has the rules.
import { CarnaxError } from './error.js';
import { retryAfterMs, type Transport } from './transport.js';
import { sleep } from './wait.js';

/** The transport does not wait after its last attempt, which can be the only one. */
const PAUSE_MIN_MS = 1_000;
/** A gateway can ask for hours, and be back in a minute. */
const PAUSE_MAX_MS = 30_000;

/** Makes a call, perhaps several times. */
export type Caller = <R>(call: () => Promise<R>) => Promise<R>;

export const callOnce: Caller = call => call();

/** Repeats calls after temporary failures. If no server has ever responded, the address may be wrong, so a call fails. */
export function persistent(
  transport: Transport,
  signal: AbortSignal | undefined,
  report: (error: unknown) => void = warn,
): Caller {
  return async call => {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (!isTemporary(error) || !transport.hasResponse) throw error;
        report(error);
        await sleep(pauseAfterMs(error), signal);
      }
    }
  };
}

export function isTemporary(error: unknown): error is CarnaxError {
  return error instanceof CarnaxError && error.retryable;
}

export function pauseAfterMs(error: CarnaxError): number {
  return Math.min(Math.max(retryAfterMs(error), PAUSE_MIN_MS), PAUSE_MAX_MS);
}

function warn(error: unknown): void {
  console.warn(`carnax: request failed, continuing: ${String(error)}`);
}
