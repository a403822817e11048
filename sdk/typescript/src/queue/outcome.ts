import type { Settlement } from './requests.js';

export const DELAY_MAX_MS = 43_200_000;

/** What a worker does with a message after its handler. */
export type Outcome = { receipt: string } & (
  | { kind: 'ack' }
  | { kind: 'reject'; error: string | undefined }
  | { kind: 'postpone'; delayMs: number }
  | { kind: 'release'; error: string; delayMs?: number; defaultDelayMs?: number }
);

export function settlementOf(outcomes: readonly Outcome[]): Settlement {
  return {
    ack: outcomes.filter(({ kind }) => kind === 'ack').map(({ receipt }) => receipt),
    release: outcomes.filter(outcome => outcome.kind === 'release'),
    reject: outcomes.filter(outcome => outcome.kind === 'reject'),
    postpone: outcomes.filter(outcome => outcome.kind === 'postpone'),
  };
}

/**
 * The first four delays add up to ten minutes. Each is up to a quarter longer at random, so that messages that failed
 * together do not return together.
 */
export function defaultDelayMs(deliveries: number): number {
  return Math.round(Math.min(15_000 * 3 ** (deliveries - 1), 600_000) * (1 + Math.random() / 4));
}

export function invalidDelay(delayMs: number): RangeError {
  return new RangeError(`invalid delay: ${delayMs} ms, limit 12 hours`);
}
