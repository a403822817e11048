import { keyReader } from './key-reader.js';
import { checkNames } from './options.js';
import { readUrl, type ReadUrlOptions } from './read-url.js';
import { parseStreamCursor } from './stream/cursor.js';
import { formatStreamId, type StreamId } from './stream/id.js';
import { isExpired, readStream, type StreamChunk, type StreamReadOptions } from './stream/reader.js';
import { END_EVENT_ID, eventResponse } from './stream/response.js';
import { followStop, stopStream } from './stream/stop.js';
import { streamWritable } from './stream/writer.js';
import type { Transport } from './transport.js';

export interface StreamResponseOptions {
  /** The request to answer: its `Last-Event-ID` tells where to continue, and reading stops when it is aborted. */
  request?: Request | undefined;
}

/** A short sequence of chunks with an end, such as an AI answer. It has one writer and any number of readers. */
export class Stream<T> {
  /** Identifies the stream: all that an application has to store. Readers need it, so keep it on the server. */
  readonly id: string;
  readonly #transport: Transport;
  readonly #parts: StreamId;
  readonly #ended = new AbortController();
  #stopped: AbortSignal | undefined;

  /** @internal */
  constructor(transport: Transport, parts: StreamId) {
    this.#transport = transport;
    this.#parts = parts;
    this.id = formatStreamId(parts);
  }

  /**
   * Returns the writer of the stream; call it once. `close()` completes when all chunks are stored, and ends the stream.
   * `abort()` marks it as failed. Chunks are JSON values or bytes. A retry of an answer needs a new stream.
   */
  writable(): WritableStream<T> {
    return streamWritable(this.#transport, this.#parts, () => {
      this.#ended.abort();
    });
  }

  /**
   * Aborted when {@link stop} was called, also in another process: pass it to the model. Until the writer ends, a request
   * waits for that.
   */
  get stopped(): AbortSignal {
    this.#stopped ??= followStop(this.#transport, this.#parts, this.#ended.signal);
    return this.#stopped;
  }

  /** Aborts {@link stopped} of the writer, in whatever process it runs. */
  stop(): Promise<void> {
    return stopStream(this.#transport, this.#parts);
  }

  /**
   * Reads the chunks and waits for new ones until the stream ends.
   *
   * The generator throws a {@link CarnaxError} with the code `stream_failed` after the chunks of a writer that was
   * aborted or if a second writer has stored other chunks, and `stream_idle` if the writer stopped without ending the
   * stream. A cursor of another stream is a `TypeError`.
   */
  read(options: StreamReadOptions = {}): AsyncGenerator<StreamChunk<T>, void, undefined> {
    checkNames('the options of read', options, ['from', 'idleMs', 'signal']);
    return readStream(this.#transport, this.#parts, options);
  }

  /**
   * Returns a URL with which a browser reads the stream directly from Carnax until it expires, without the access token.
   * Each event is a record, whose value is an array of chunks.
   */
  readUrl(options: ReadUrlOptions = {}): Promise<string> {
    checkNames('the options of readUrl', options, ['expiresInMs', 'endpoint']);
    return readUrl(this.#transport, this.#parts, options);
  }

  /**
   * Returns the chunks as server-sent events for `useChat` and `EventSource`. The last event is `[DONE]`, or is named
   * `failed`; a browser that reconnects after it gets status 204, which stops it. So does a request for a stream that
   * has expired. With the `Last-Event-ID` of another stream, the response begins at the first chunk.
   *
   * @throws {CarnaxError} if the stream cannot be read.
   */
  async respond(options: StreamResponseOptions = {}): Promise<Response> {
    try {
      await keyReader(this.#transport, this.#parts)(this.#parts.offset, { signal: options.request?.signal });
    } catch (error) {
      if (isExpired(error)) return new Response(null, { status: 204 });
      throw error;
    }
    return this.response(options);
  }

  /** Like {@link respond}, but returns before the first request. An expired stream has only an event named `expired`. */
  response(options: StreamResponseOptions = {}): Response {
    checkNames('the options of a response', options, ['request']);
    const { request } = options;
    const cursor = request?.headers.get('last-event-id') ?? undefined;
    if (cursor === END_EVENT_ID) return new Response(null, { status: 204 });
    try {
      if (cursor !== undefined) parseStreamCursor(cursor);
    } catch {
      return new Response('invalid Last-Event-ID', { status: 400 });
    }
    const stop = new AbortController();
    request?.signal.addEventListener('abort', () => {
      stop.abort(request.signal.reason);
    });
    const chunks = readStream(this.#transport, this.#parts, { from: { cursor }, signal: stop.signal }, 'ignore');
    return eventResponse(chunks, stop);
  }
}
