import { CarnaxError } from './error.js';

/** The receipt of a job that a test has made. */
export const TEST_RECEIPT = 'test-message';

/** What a worker knows about a message whose handler runs. */
export interface Lease {
  /** The time of the receive or the last renewal, from `performance.now()`. */
  renewed: number;
  /** The calls of the handler that may have settled the message. After one, a failed renewal is no loss. */
  ownSettlements: number;
}

/** By receipt. A handler can settle its message through any client. */
export const HELD = new Map<string, Lease>();

/** Tells the workers of this process about a request that ends these leases. */
export async function settling<R>(receipts: readonly string[], send: () => Promise<R>): Promise<R> {
  const leases = receipts.flatMap(receipt => HELD.get(receipt) ?? []);
  for (const lease of leases) lease.ownSettlements += 1;
  try {
    return await send();
  } catch (error) {
    if (error instanceof CarnaxError && error.sideEffects === 'none') {
      for (const lease of leases) lease.ownSettlements -= 1;
    }
    throw error;
  }
}
