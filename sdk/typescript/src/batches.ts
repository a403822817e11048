import { CarnaxError } from './error.js';

export interface BatchLimits {
  /** Items that wait or are in flight; more wait in `add`. */
  buffered: number;
  /** Length of the items of one request together, unless a single one is longer. */
  requestLength: number;
}

/** Sends one request. `isLast` is true for the last request of {@link Batches.finish}, which may have no items. */
export type SendBatch<I> = (items: I[], isLast: boolean) => Promise<void>;

const REQUEST_ITEMS_MAX = 10_000;
/** Requests begin small and grow while they are fast, so that they also fit into the timeout on a slow link. */
const REQUEST_LENGTH_MIN = 128 * 1024;
const FAST_REQUEST_MS = 2_000;
const SLOW_REQUEST_MS = 5_000;

/**
 * Sends items in order, with one request in flight. Items that arrive meanwhile share the next request, so that there
 * is no timer. After a failure, nothing more is sent.
 */
export class Batches<I extends { length: number }> {
  readonly #limits: BatchLimits;
  readonly #send: SendBatch<I>;
  readonly #fail: (error: unknown) => void | Promise<void>;
  #requestItems = REQUEST_ITEMS_MAX;
  #requestLength = REQUEST_LENGTH_MIN;
  #waiting: I[] = [];
  #waitingLength = 0;
  #inFlight = 0;
  #running: Promise<void> | undefined;
  #changed: (() => void)[] = [];
  #failure: { error: unknown } | undefined;
  #needsLast = false;

  /** @param fail Called once, with the first error of `send`. Other calls reject after it has completed. */
  constructor(limits: BatchLimits, send: SendBatch<I>, fail: (error: unknown) => void | Promise<void>) {
    this.#limits = limits;
    this.#send = send;
    this.#fail = fail;
  }

  /** Accepts an item and waits while the buffer is full. */
  async add(item: I): Promise<void> {
    this.#throwFailure();
    this.#waiting.push(item);
    this.#waitingLength += item.length;
    this.#running ??= this.#run();
    while (!this.#failure && this.#isFull()) await new Promise<void>(resolve => this.#changed.push(resolve));
    this.#throwFailure();
  }

  /** Waits until everything is sent. */
  async flush(): Promise<void> {
    await this.#running;
    this.#throwFailure();
  }

  /** Like `flush`, with one request that is marked as the last. */
  async finish(): Promise<void> {
    this.#throwFailure();
    this.#needsLast = true;
    this.#running ??= this.#run();
    await this.flush();
  }

  /** Discards the items that wait, and waits for the request in flight. */
  async stop(): Promise<void> {
    this.#waiting = [];
    await this.#running;
  }

  #isFull(): boolean {
    const { buffered, requestLength } = this.#limits;
    return this.#waiting.length + this.#inFlight >= buffered || this.#waitingLength >= 2 * requestLength;
  }

  #throwFailure(): void {
    if (this.#failure) throw this.#failure.error;
  }

  async #run(): Promise<void> {
    while ((this.#waiting.length > 0 || this.#needsLast) && !this.#failure) {
      const items = this.#take();
      this.#inFlight = items.length;
      try {
        await this.#sendItems(items);
      } catch (error) {
        await this.#fail(error);
        this.#failure = { error };
      }
      this.#inFlight = 0;
      for (const resolve of this.#changed.splice(0)) resolve();
    }
    this.#running = undefined;
  }

  async #sendItems(items: I[]): Promise<void> {
    const isLast = this.#needsLast && this.#waiting.length === 0;
    const started = Date.now();
    try {
      await this.#send(items, isLast);
    } catch (error) {
      // Too many partitions or bytes for the server or a gateway: the items are sent again in smaller requests.
      const isTooLarge = error instanceof CarnaxError && error.code === 'too_large' && error.sideEffects === 'none';
      if (!isTooLarge || items.length <= 1) throw error;
      this.#requestItems = Math.ceil(items.length / 2);
      this.#waiting = items.concat(this.#waiting);
      this.#waitingLength += lengthOf(items);
      return;
    }
    if (isLast) this.#needsLast = false;
    const elapsed = Date.now() - started;
    const factor = elapsed < FAST_REQUEST_MS ? 2 : elapsed < SLOW_REQUEST_MS ? 1 : 0.5;
    // A small request says nothing about larger ones.
    const length = factor < 1 ? lengthOf(items) * factor : Math.max(this.#requestLength, lengthOf(items) * factor);
    this.#requestLength = Math.min(Math.max(length, REQUEST_LENGTH_MIN), this.#limits.requestLength);
  }

  #take(): I[] {
    let count = 0;
    let length = 0;
    for (const item of this.#waiting) {
      if (count > 0 && (length + item.length > this.#requestLength || count >= this.#requestItems)) break;
      length += item.length;
      count += 1;
    }
    this.#waitingLength -= length;
    return this.#waiting.splice(0, count);
  }
}

function lengthOf(items: readonly { length: number }[]): number {
  return items.reduce((sum, { length }) => sum + length, 0);
}
