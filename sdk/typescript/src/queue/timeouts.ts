// Ends the wait of a worker for a handler.

export interface Timer {
  expired: Promise<false>;
  /** Lets it expire now. */
  expire: () => void;
  cancel: () => void;
}

/** Why a handler was not awaited. */
export interface Timeout {
  text: string;
  /** Otherwise, its message is given back, and the delivery does not count. */
  hasFailed: boolean;
}

export const AT_STOP_TIMEOUT: Timeout = {
  text: 'handler is unfinished at the stop timeout, giving its message back',
  hasFailed: false,
};

export function startTimer(ms: number): Timer {
  const { promise: expired, resolve } = Promise.withResolvers<false>();
  const timer = ms < Infinity ? setTimeout(expire, ms) : undefined;

  function expire(): void {
    resolve(false);
  }
  function cancel(): void {
    clearTimeout(timer);
  }
  return { expired, expire, cancel };
}

/** The earlier of the time limit and the end of an invocation. */
export function timeout(limitMs: number, remainingMs: number, ampleMs = Infinity): Timeout {
  if (limitMs <= remainingMs) return { text: `handler exceeded its time limit of ${limitMs} ms`, hasFailed: true };

  const hasFailed = remainingMs >= ampleMs;
  const remedy = hasFailed ? ': raise the timeout of the function' : ', giving its message back';
  return { text: `handler is unfinished after ${remainingMs} ms${remedy}`, hasFailed };
}
