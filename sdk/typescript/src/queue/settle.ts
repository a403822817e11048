import { CarnaxError } from '../error.js';
import { type Outcome, settlementOf } from './outcome.js';
import type { QueueRequests, SettleResult } from './requests.js';

const RECEIPTS_MAX = 1_000;

export type Entry = Outcome | { receipt: string; kind: 'renew' };

export interface Settler {
  requests: QueueRequests<unknown>;
  leaseMs: number;
  attemptMs: number;
  signal: AbortSignal;
}

/** Sends the settlement of a worker in parts that the cluster and its gateway accept. */
export async function settle(settler: Settler, entries: readonly Entry[]): Promise<SettleResult[]> {
  const { requests, leaseMs, attemptMs, signal } = settler;
  const settleHalves = async (): Promise<SettleResult[]> => {
    const half = Math.floor(entries.length / 2);
    return [...(await settle(settler, entries.slice(0, half))), ...(await settle(settler, entries.slice(half)))];
  };
  if (entries.length > RECEIPTS_MAX) return settleHalves();
  const renew = entries.filter(({ kind }) => kind === 'renew').map(({ receipt }) => receipt);
  const settlement = { ...settlementOf(entries.filter(entry => entry.kind !== 'renew')), renew, leaseMs, signal };
  try {
    return await requests.settle(settlement, attemptMs);
  } catch (error) {
    if (error instanceof CarnaxError && error.code === 'too_large' && entries.length > 1) return settleHalves();
    throw error;
  }
}
