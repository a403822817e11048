import { CarnaxError } from '../error.js';
import { isExpired, type StreamChunk } from './reader.js';
import { chunkText } from './record.js';
import { sleep } from '../wait.js';

/** The event id after the last chunk. */
export const END_EVENT_ID = 'end';

/** Proxies close connections on which nothing is sent for some time. */
const COMMENT_INTERVAL_MS = 15_000;

const HEADERS = {
  'content-type': 'text/event-stream',
  // Proxies must neither compress nor buffer the events.
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
};

/**
 * Sends each chunk as an event with its cursor as the id, and `[DONE]` at the end. If the stream has failed, the
 * last event is `failed`. If it has expired, the only event is `expired`.
 */
export function eventResponse<T>(chunks: AsyncGenerator<StreamChunk<T>>, stop: AbortController): Response {
  const encoder = new TextEncoder();
  let next: Promise<IteratorResult<StreamChunk<T>, unknown>> | undefined;
  let hasChunks = false;
  const body = new ReadableStream<Uint8Array>({
    start: controller => {
      // Some servers send the response headers with the first bytes of the body.
      controller.enqueue(encoder.encode(':\n\n'));
    },
    pull: async controller => {
      const send = (event: string): void => {
        controller.enqueue(encoder.encode(`${event}\n\n`));
      };
      try {
        next ??= chunks.next();
        const result = await within(COMMENT_INTERVAL_MS, next);
        if (result === undefined) {
          send(':');
          return;
        }
        next = undefined;
        if (result.done) {
          send(`id: ${END_EVENT_ID}\ndata: [DONE]`);
          controller.close();
        } else {
          hasChunks = true;
          send(`id: ${result.value.cursor}\ndata: ${chunkText(result.value.chunk)}`);
        }
      } catch (error) {
        if (!hasChunks && isExpired(error)) {
          // Because of its name, `onmessage` does not take the event for the end of an empty answer.
          send(`id: ${END_EVENT_ID}\nevent: expired\ndata: [DONE]`);
          controller.close();
          return;
        }
        if (!isFinal(error)) throw error;
        // The response ends normally, because servers and browsers discard the last events of one that breaks off.
        // `useChat` ignores the names of events, and takes this data for an error.
        send(`id: ${END_EVENT_ID}\nevent: failed\ndata: ${JSON.stringify({ type: 'error', errorText: error.code })}`);
        controller.close();
      }
    },
    cancel: reason => {
      next?.catch(() => undefined);
      stop.abort(reason);
    },
  });
  return new Response(body, { headers: HEADERS });
}

function isFinal(error: unknown): error is CarnaxError {
  return error instanceof CarnaxError && (!error.retryable || error.code === 'stream_idle');
}

/** The result of the promise, or undefined if it takes longer. */
async function within<R>(milliseconds: number, promise: Promise<R>): Promise<R | undefined> {
  const done = new AbortController();
  try {
    return await Promise.race([promise, sleep(milliseconds, done.signal).then(() => undefined)]);
  } finally {
    done.abort();
  }
}
