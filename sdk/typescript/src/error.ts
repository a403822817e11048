import type { Reason } from './reason.js';

const UNKNOWN_CALL = ['route_not_found', 'method_not_allowed'];

/** A request that failed, or a stream that ended without its last chunk. */
export class CarnaxError extends Error {
  override readonly name = 'CarnaxError';
  /**
   * The error code of the server (`topic_not_found`), or one of the client: `connection_failed`, `timeout`,
   * `invalid_response`, `signing_failed`, `token_failed`, `stream_failed`, `stream_idle`.
   */
  readonly code: string;
  /** The cause, if the code has several, such as `topic_read_only`. */
  readonly reason?: Reason | undefined;
  /** The HTTP status; undefined without a response. */
  readonly status: number | undefined;
  /** Whether the same call can succeed later. */
  readonly retryable: boolean;
  /** Whether the failed call may have had an effect. */
  readonly sideEffects: 'none' | 'possible';
  /** The other fields of the server's problem document, such as `request_id`, `expected`, `actual` and `limit`. */
  readonly facts: Readonly<Record<string, unknown>>;

  /** @internal */
  constructor(message: string, properties: ErrorProperties) {
    super(`${properties.code}: ${message}`, { cause: properties.cause });
    this.code = properties.code;
    this.status = properties.status;
    this.retryable = properties.retryable ?? false;
    this.sideEffects = properties.sideEffects ?? 'none';
    this.facts = properties.facts ?? {};
    const { reason } = this.facts;
    this.reason = typeof reason === 'string' ? reason : undefined;
  }
}

/** @internal */
export interface ErrorProperties {
  code: string;
  status?: number | undefined;
  retryable?: boolean;
  sideEffects?: 'none' | 'possible';
  facts?: Readonly<Record<string, unknown>>;
  cause?: unknown;
}

/** Converts a problem document. Returns undefined if the value is not one. */
export function errorFromProblem(problem: unknown, status?: number): CarnaxError | undefined {
  if (typeof problem !== 'object' || problem === null) return undefined;
  const {
    code,
    detail,
    retryable,
    side_effects,
    type,
    title,
    status: ownStatus,
    ...facts
  } = problem as Record<string, unknown>;
  if (typeof code !== 'string' || typeof retryable !== 'boolean') return undefined;
  const text = typeof detail === 'string' ? detail : typeof title === 'string' ? title : String(type);
  const properties: ErrorProperties = {
    code,
    status: typeof ownStatus === 'number' ? ownStatus : status,
    retryable,
    sideEffects: side_effects === 'none' ? 'none' : 'possible',
    facts,
  };
  return UNKNOWN_CALL.includes(code) ? olderServer(text, properties) : new CarnaxError(text, properties);
}

/** Adds the remedy to a problem that shows that the server lacks a route or a field. */
export function olderServer(text: string, properties: ErrorProperties): CarnaxError {
  const advice =
    'the server may be older than this client: upgrade the servers first, and run `carnax cluster upgrade`';
  return new CarnaxError(`${text}; ${advice}`, properties);
}

/** The same error with the side effects of earlier attempts. */
export function withSideEffects(error: CarnaxError, sideEffects: 'none' | 'possible'): CarnaxError {
  if (error.sideEffects === sideEffects) return error;
  const { code, status, retryable, facts } = error;
  const message = error.message.slice(code.length + 2);
  return new CarnaxError(message, { code, status, retryable, sideEffects, facts, cause: error });
}
