/** The time that a program has to end after its last worker, unless it handles SIGTERM itself. */
const EXIT_MS = 5_000;

export interface Stoppable {
  /** Finishes the jobs that run. */
  stop: () => void;
  /** Gives them back. */
  interrupt: () => void;
}

const workers = new Set<Stoppable>();
/** Whether a signal has arrived that would have ended the process without the workers. */
let [isTerminating, isInterrupted] = [false, false];

/** Stops a worker at SIGTERM and Ctrl-C, where the platform has signals. The worker calls the result when it has ended. */
export function onSignals(worker: Stoppable): () => void {
  if (typeof (globalThis as { process?: Partial<NodeJS.Process> }).process?.prependListener !== 'function')
    return () => undefined;
  // Before the others, so that they also count those that remove themselves.
  if (workers.size === 0) process.prependListener('SIGTERM', stopAll).prependListener('SIGINT', interruptAll);
  workers.add(worker);
  return () => {
    workers.delete(worker);
    if (workers.size > 0) return;
    process.off('SIGTERM', stopAll).off('SIGINT', interruptAll);
    if (isInterrupted) process.kill(process.pid, 'SIGINT');
    // An open server or connection must not keep the process alive. 143 is the exit code of the signal.
    if (isTerminating) setTimeout(() => process.exit(143), EXIT_MS).unref();
  };
}

function stopAll(): void {
  isTerminating ||= process.listenerCount('SIGTERM') === 1;
  for (const worker of workers) worker.stop();
}

function interruptAll(): void {
  // A second Ctrl-C ends the process at once.
  process.off('SIGINT', interruptAll);
  isInterrupted = process.listenerCount('SIGINT') === 0;
  for (const worker of workers) worker.interrupt();
}
