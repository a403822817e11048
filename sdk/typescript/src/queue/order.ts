import { sleep } from '../wait.js';
import type { Message } from './requests.js';

/** How long a job waits for a handler with its key, and how long it is then postponed. */
export const ORDER_WAIT_MS = 1_000;
const POLL_MS = 10;

/**
 * The keys or partitions of an ordered queue whose handlers have not ended. The cluster delivers the next job once a lease
 * has ended.
 */
export class BusyKeys {
  readonly #order: string | undefined;
  readonly #keys = new Set<string>();

  constructor(order: string | undefined) {
    this.#order = order;
  }

  /** Returns the function that frees the key of the message again, or undefined if the key stays busy. */
  async take({ topic, partition, key }: Message<unknown>): Promise<(() => void) | undefined> {
    if (this.#order !== 'partition' && (this.#order !== 'key' || key === null)) return () => undefined;
    const name = `${topic}/${partition}/${this.#order === 'key' ? key : ''}`;
    for (const end = performance.now() + ORDER_WAIT_MS; this.#keys.has(name);) {
      if (performance.now() > end) return undefined;
      await sleep(POLL_MS);
    }
    this.#keys.add(name);
    return () => this.#keys.delete(name);
  }
}
