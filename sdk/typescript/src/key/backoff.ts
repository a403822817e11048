import type { Transport } from '../transport.js';

/** Parts of the client's timeout. */
const WINDOW_MAX = 1 / 8;
const URGENT_AFTER = 1 / 4;
const WINDOW_DECAY = 0.8;

interface Success {
  time: number;
  windowMs: number;
}

/** By client, and then by topic id and partition. An entry counts until its window has passed. */
const successes = new WeakMap<Transport, Map<string, Success>>();

/**
 * The delays of one call, with which the writers of a partition take turns. They are random within a window, which the
 * next call inherits: a winner that went on at once would always win.
 */
export class KeyBackoff {
  readonly firstDelayMs: number;
  readonly #timeoutMs: number;
  readonly #successes: Map<string, Success>;
  readonly #partition: string;
  readonly #started = performance.now();
  #windowMs: number;
  #failures = 0;

  constructor(transport: Transport, topicId: string, partition: number) {
    this.#timeoutMs = transport.timeoutMs;
    this.#successes = successes.get(transport) ?? new Map<string, Success>();
    successes.set(transport, this.#successes);
    this.#partition = `${topicId}/${partition}`;
    const { time = this.#started, windowMs = 0 } = this.#successes.get(this.#partition) ?? {};
    const idleMs = this.#started - time;
    this.#windowMs = idleMs < windowMs ? windowMs : 0;
    this.firstDelayMs = Math.max(Math.random() * this.#windowMs - idleMs, 0);
  }

  afterFailure(attemptMs: number): number {
    this.#failures += 1;
    this.#windowMs = Math.min(Math.max(2 * this.#windowMs, attemptMs), this.#timeoutMs * WINDOW_MAX);
    if (performance.now() - this.#started < this.#timeoutMs * URGENT_AFTER) return Math.random() * this.#windowMs;
    // No delay beats the writers at the same frontend. A random one finds a gap between the segment commits of another.
    return this.#failures % 2 === 0 ? 0 : Math.random() * Math.min(2 * attemptMs, this.#windowMs);
  }

  succeeded(): void {
    const now = performance.now();
    for (const [partition, { time, windowMs }] of this.#successes) {
      if (now - time >= windowMs) this.#successes.delete(partition);
    }
    this.#successes.set(this.#partition, { time: now, windowMs: this.#windowMs * WINDOW_DECAY });
  }
}
