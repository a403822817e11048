// Gives each append an identity, so that its retries store nothing twice.
//
// The cluster remembers an idempotency key for an hour, which limits the rate of appends. It remembers a producer for a
// week, which limits the rate of new processes. So a process begins with random keys, and moves to producers as it
// proves to be busy. A producer has one call at a time. Its sequences may have gaps, so it needs no repair after a
// failure.
import { CarnaxError } from './error.js';
import type { ApiRequest, Transport } from './transport.js';

/** With default settings, a producer takes as much of its limit as 1,680 keys take of theirs. */
const KEYS_PER_PRODUCER = 2_000;
const IDLE_PRODUCERS_MAX = 10_000;

class Producer {
  readonly #id = `typescript-${crypto.randomUUID()}`;
  #calls = 0n;

  nextHeaders(): Record<string, string> {
    // With the random bits, a process that was restored from a snapshot never gets the response of another copy.
    const [random = 0n] = crypto.getRandomValues(new BigUint64Array(1));
    const sequence = (++this.#calls << 64n) | random;
    return {
      'carnax-producer-id': this.#id,
      'carnax-sequence': String(sequence),
      'carnax-sequence-mode': 'increasing',
    };
  }
}

/** Shared by all clients of a process. */
const idle: Producer[] = [];
let keys = 0;

interface Appended {
  results: unknown[];
}

/** Sends an append that has records. Its identity changes only while no attempt can have stored them. */
export async function sendOnce<R extends Appended>(transport: Transport, request: ApiRequest): Promise<R> {
  const producer = takeProducer();
  if (!producer) {
    try {
      return await transport.send<R>({ ...withRandomKey(request), isFinal: refusesKey });
    } catch (error) {
      if (!refusesKey(error)) throw error;
    }
  }
  const response = await sendAs<R>(producer ?? new Producer(), transport, request);
  return response ?? transport.send<R>(withRandomKey(request));
}

export function withRandomKey(request: ApiRequest): ApiRequest {
  return { ...request, headers: { 'idempotency-key': crypto.randomUUID() } };
}

function takeProducer(): Producer | undefined {
  if (idle.length > 0 || ++keys <= KEYS_PER_PRODUCER) return idle.pop();
  keys = 0;
  return new Producer();
}

function giveBack(producer: Producer): void {
  if (idle.length < IDLE_PRODUCERS_MAX) idle.push(producer);
}

/** Returns undefined, and drops the producer, if it cannot be used and nothing was stored. */
async function sendAs<R extends Appended>(
  producer: Producer,
  transport: Transport,
  request: ApiRequest,
): Promise<R | undefined> {
  const attempts = { mayBeStored: false };
  const isFinal = (error: CarnaxError): boolean => {
    attempts.mayBeStored = error.sideEffects === 'possible';
    return refusesProducer(error);
  };
  let response: R;
  try {
    response = await transport.send<R>({ ...request, headers: producer.nextHeaders(), isFinal });
  } catch (error) {
    if (refusesProducer(error)) return undefined;
    giveBack(producer);
    throw error;
  }
  if (response.results.length > 0) {
    giveBack(producer);
    return response;
  }
  // A repeat without offsets: a copy of this process has stored a higher sequence.
  if (!attempts.mayBeStored) return undefined;
  const properties = { code: 'outcome_unknown', retryable: true, sideEffects: 'possible' } as const;
  throw new CarnaxError('producer id used by a copy of this process', properties);
}

function refusesKey(error: unknown): boolean {
  return isRefusal(error) && isLimitOf('idempotency', error);
}

function refusesProducer(error: unknown): boolean {
  return isRefusal(error) && (error.code === 'fenced' || isLimitOf('producer', error));
}

function isRefusal(error: unknown): error is CarnaxError {
  return error instanceof CarnaxError && error.sideEffects === 'none';
}

/** The refusal of a share names the setting in `actual`. That of the whole limit has only a text. */
function isLimitOf(subject: string, { code, facts, message }: CarnaxError): boolean {
  return code === 'too_many_requests' && `${String(facts['actual'])} ${message}`.includes(subject);
}
