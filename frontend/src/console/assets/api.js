// Client of the public HTTP API. It sends the user's token: the console has no other permissions.

const TOKEN = "carnax-token";
const RENEWAL = "carnax-renewal";
const RENEWAL_RETRY = 10_000;
const LOGIN = "v1/login";
const TIMEOUT = 30_000;
// The server sends a heartbeat at least every 15 seconds.
const SILENCE_MAX = 60_000;
const LINE_LENGTH_MAX = 128 * 1024 * 1024;

/** An error response of the server. */
export class Problem extends Error {
  constructor(status, document, requestId) {
    super(document.detail ?? document.message ?? document.error?.message ?? document.title ?? `request failed with status ${status}`);
    this.name = "Problem";
    this.status = status;
    this.code = document.code ?? document.error_code;
    this.reason = document.reason;
    this.detail = this.message;
    this.retryable = document.retryable ?? status >= 500;
    // A gateway's own page does not say what has become of the request.
    this.sideEffects = document.side_effects ?? (status >= 500 ? "possible" : "none");
    this.requestId = document.request_id ?? requestId;
  }
}

/** The server sent no response, or an incomplete one. */
export class Unreachable extends Error {
  constructor(detail) {
    super(detail);
    this.name = "Unreachable";
    this.detail = detail;
    this.retryable = true;
    this.sideEffects = "possible";
  }
}

let unauthorized = () => {};
let backupPending = () => {};
let renewing = null;

/** Registers the function that is called when the server requires a valid token. */
export function onUnauthorized(listener) {
  unauthorized = listener;
}

/** Sets what happens when a change of access or a removal has taken effect, but is not in the backup yet. */
export function onBackupPending(listener) {
  backupPending = listener;
}

export function token() {
  return sessionStorage.getItem(TOKEN);
}

export function signIn(text) {
  sessionStorage.setItem(TOKEN, text);
}

export function signOut() {
  sessionStorage.removeItem(TOKEN);
  sessionStorage.removeItem(RENEWAL);
}

/** Gets a token from the identity provider, for a code or a refresh token. */
export async function logIn(body) {
  const before = token();
  const login = await read("POST", LOGIN, { body });
  // The user may have signed out in the meantime.
  if (token() !== before) return;
  signIn(login.token);
  planRenewal(login.refresh_token ?? body.refresh_token, login.expires_in_ms / 2);
}

function planRenewal(refresh_token, delay) {
  sessionStorage.setItem(RENEWAL, JSON.stringify({ refresh_token, due: Date.now() + delay }));
}

/** Renews the token if that is due. Requests share a renewal, because a refresh token may be valid only once. */
function renew() {
  const { refresh_token, due } = JSON.parse(sessionStorage.getItem(RENEWAL) ?? "{}");
  if (!renewing && refresh_token && Date.now() >= due) {
    planRenewal(refresh_token, RENEWAL_RETRY);
    // After a failure, the old token serves until it expires.
    const finish = () => {
      renewing = null;
    };
    renewing = logIn({ refresh_token }).then(finish, finish);
  }
  return renewing;
}

/** Builds an API path from its parts. It is relative, so that the console also works behind a path prefix. */
export function path(parts, query) {
  const text = ["v1", ...parts.map((part) => encodeURIComponent(part))].join("/");
  const search = new URLSearchParams(Object.entries(query ?? {}).filter(([, value]) => value !== null && value !== undefined));
  return search.size > 0 ? `${text}?${search}` : text;
}

export function get(parts, query, signal) {
  return read("GET", path(parts, query), { signal });
}

/** Sends a request that changes nothing, and returns its document. */
export async function read(method, target, options = {}) {
  return (await call(method, target, options)).body;
}

/**
 * Sends a change, which leaving the page does not abort. Only `actions/action.js` imports this.
 * @param {string} method
 * @param {string} target
 * @param {{ body?: unknown, headers?: Record<string, string> }} [options]
 * @returns {Promise<{ status: number, body: any }>}
 */
export function change(method, target, { body, headers } = {}) {
  return call(method, target, { body, headers });
}

async function call(method, target, { body, headers, signal }) {
  const sent = { accept: "application/json", ...headers };
  if (body !== undefined) sent["content-type"] = "application/json";
  const timeout = AbortSignal.timeout(TIMEOUT);
  const response = await send(method, target, {
    headers: sent,
    body: typeof body === "string" ? body : JSON.stringify(body),
    signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    pageSignal: signal,
  });
  try {
    return { status: response.status, body: response.status === 204 ? null : await response.json() };
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new Unreachable("invalid response from the server");
  }
}

/** Returns the lines of a response in NDJSON, unparsed. */
export async function lines(target, signal) {
  const headers = { accept: "application/x-ndjson" };
  const response = await send("GET", target, { headers, signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT)]), pageSignal: signal });
  return (await response.text()).split("\n").filter(Boolean);
}

async function send(method, target, { headers, body, signal, pageSignal }) {
  // The browser would resolve these as folders, even if they are escaped, and so request something else.
  const dots = target.split("?")[0].split("/").find((part) => part === "." || part === "..");
  if (dots) throw new Problem(400, { detail: `a browser cannot send the name "${dots}": use the command line` });
  if (target !== LOGIN) await renew();
  const bearer = token();
  if (bearer) headers.authorization = `Bearer ${bearer}`;
  let response;
  try {
    response = await fetch(target, { method, headers, body, signal, credentials: "omit", cache: "no-store", redirect: "error" });
  } catch (error) {
    if (pageSignal?.aborted) throw error;
    throw new Unreachable(error.name === "TimeoutError" ? "the server did not respond in time" : "the server is unreachable");
  }
  if (response.headers.get("carnax-backup") === "pending") backupPending();
  if (response.ok) return response;
  const document = await response.json().catch(() => ({}));
  const problem = new Problem(response.status, document, response.headers.get("carnax-request-id"));
  // The first refusal leaves the page, so its other requests do not replace the sign-in form.
  if (problem.status === 401 && target !== LOGIN && !pageSignal?.aborted) unauthorized(problem);
  throw problem;
}

/** Yields server-sent events in batches as they arrive. `EventSource` cannot send a token. */
export async function* events(target, { lastId, signal }) {
  const headers = { accept: "text/event-stream" };
  if (lastId !== null && lastId !== undefined) headers["last-event-id"] = String(lastId);
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), SILENCE_MAX);
  const response = await send("GET", target, { headers, signal: AbortSignal.any([signal, silence.signal]), pageSignal: signal });
  const reader = response.body.getReader();
  const parser = new Parser();
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      clearTimeout(timer);
      yield parser.parse(value);
      timer = setTimeout(() => silence.abort(), SILENCE_MAX);
    }
  } catch (error) {
    if (signal.aborted || error instanceof Unreachable) throw error;
    throw new Unreachable("connection to the server lost");
  } finally {
    clearTimeout(timer);
    reader.cancel().catch(() => {});
  }
}

class Parser {
  #decoder = new TextDecoder();
  #pieces = [];
  #length = 0;
  #event = { data: null };

  /** Returns the events that are complete with these bytes. */
  parse(bytes) {
    const events = [];
    const lines = this.#decoder.decode(bytes, { stream: true }).split("\n");
    this.#buffer(lines[0]);
    for (const next of lines.slice(1)) {
      const line = this.#pieces.join("");
      this.#pieces = [];
      this.#length = 0;
      this.#buffer(next);
      if (line === "") {
        if (this.#event.data !== null || this.#event.id !== undefined) events.push(this.#event);
        this.#event = { data: null };
      } else {
        this.#parseLine(line);
      }
    }
    return events;
  }

  #buffer(piece) {
    this.#length += piece.length;
    if (this.#length > LINE_LENGTH_MAX) throw new Unreachable("record too large for this page");
    this.#pieces.push(piece);
  }

  #parseLine(line) {
    const colon = line.indexOf(":");
    if (colon === 0) return;
    const name = colon < 0 ? line : line.slice(0, colon);
    const value = colon < 0 ? "" : line.slice(colon + 1).replace(/^ /, "");
    if (name === "id") this.#event.id = value;
    else if (name === "event") this.#event.event = value;
    else if (name === "data") this.#event.data = this.#event.data === null ? value : `${this.#event.data}\n${value}`;
  }
}
