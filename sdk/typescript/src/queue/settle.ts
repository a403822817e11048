import { CarnaxError } from '../error.js';
import { forVersion03, type Outcome, settlementOf } from './outcome.js';
import type { QueueRequests, SettleResult } from './requests.js';

const RECEIPTS_MAX = 1_000;
/** The errors of a server that is too old for a settlement. */
const REFUSALS = ['too_large', 'malformed', 'invalid_value', 'feature_level_too_low'];

export type Entry = Outcome | { receipt: string; kind: 'renew' };

export interface Settler {
  requests: QueueRequests<unknown>;
  leaseMs: number;
  attemptMs: number;
  signal: AbortSignal;
  report: (error: unknown) => void;
}

/** Sends the settlement of a worker in a form that the cluster and its gateway accept. */
export async function settle(settler: Settler, entries: readonly Entry[]): Promise<SettleResult[]> {
  const { requests, leaseMs, attemptMs, signal, report } = settler;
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
    if (!(error instanceof CarnaxError && REFUSALS.includes(error.code))) throw error;
    if (error.code === 'too_large' && entries.length > 1) return settleHalves();
    const results = await requests.settle(forVersion03(settlement), attemptMs);
    if (settlement.postpone?.length) {
      report(new Error('the cluster cannot postpone messages before its upgrade, so their deliveries count'));
    }
    return results;
  }
}
