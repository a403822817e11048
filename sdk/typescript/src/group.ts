import type { DeletedListener, DeletedRecords } from './fetch.js';
import type { GroupHandler } from './group/batch.js';
import { drainTopic } from './group/drain.js';
import { runMember } from './group/run.js';
import { checkNames } from './options.js';
import type { Transport } from './transport.js';

export interface GroupOptions {
  /**
   * Called if records were deleted before the group has processed them. It continues after them, unless the function
   * throws. Default: a warning on the console.
   */
  onDeleted?: DeletedListener | undefined;
}

export interface DrainOptions extends GroupOptions {
  signal?: AbortSignal | undefined;
}

export interface RunOptions extends GroupOptions {
  /** Stops the member after the records that it processes. */
  signal: AbortSignal;
}

/** A consumer group: the cluster remembers which records it has processed. Each record is delivered at least once. */
export class Group {
  readonly #transport: Transport;
  readonly #path: string;

  /** @internal */
  constructor(transport: Transport, name: string) {
    this.#transport = transport;
    this.#path = `/groups/${encodeURIComponent(name)}`;
  }

  /**
   * Processes the records up to the present end of a topic, and returns their number. For functions that run now and
   * then. Partitions that a member or another call processes at the same time are left to it.
   */
  drain<T = unknown>(topic: string, handler: GroupHandler<T>, options: DrainOptions = {}): Promise<number> {
    checkNames('the options of drain', options, ['onDeleted', 'signal']);
    const { onDeleted = warn, signal } = options;
    return drainTopic(this.#transport, this.#path, topic, handler, onDeleted, signal);
  }

  /**
   * Joins the group and processes the partitions that the cluster assigns, until the signal is aborted. For workers that
   * run all the time. It outlasts outages, and rejects if the handler throws or the cluster refuses it.
   */
  run<T = unknown>(topics: readonly string[], handler: GroupHandler<T>, options: RunOptions): Promise<void> {
    checkNames('the options of run', options, ['onDeleted', 'signal']);
    const { onDeleted = warn, signal } = options;
    return runMember(this.#transport, this.#path, topics, handler, onDeleted, signal);
  }
}

function warn({ topic, partition, start, end }: DeletedRecords): void {
  console.warn(
    `carnax: offsets ${start} to ${end - 1} of ${topic}/${partition} were deleted before they were processed`,
  );
}
