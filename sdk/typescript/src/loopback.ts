// Reaches the function URLs of LocalStack, whose names many resolvers do not know.

/** Inside the containers of LocalStack, this name has another address. */
const LOCALSTACK = '.localhost.localstack.cloud';

/** The `fetch` of a client that has none of its own. */
export async function defaultFetch(url: string, init: RequestInit): Promise<Response> {
  const { hostname } = new URL(url);
  const isLocal = hostname.includes('.lambda-url.') && ['.localhost', LOCALSTACK].some(end => hostname.endsWith(end));
  // An import would break bundles for browsers, which resolve such names themselves.
  const { process } = globalThis as { process?: Partial<NodeJS.Process> };
  // Looked up for each request, so that tools that replace the global function later also see these requests.
  if (!isLocal || !process?.getBuiltinModule) return globalThis.fetch(url, init);
  if (!hostname.endsWith(LOCALSTACK)) return fetchFromLoopback(url, init);
  return globalThis.fetch(url, init).catch((error: unknown) => {
    const { code } = ((error as Error).cause ?? {}) as { code?: unknown };
    if (code !== 'ENOTFOUND' && code !== 'EAI_AGAIN') throw error;
    return fetchFromLoopback(url, init);
  });
}

/** `fetch` cannot keep the header `Host` with another address. */
function fetchFromLoopback(url: string, { method, headers, body, signal }: RequestInit): Promise<Response> {
  const { protocol, host, hostname } = new URL(url);
  const { request } = process.getBuiltinModule(protocol === 'https:' ? 'node:https' : 'node:http') as Http;
  const options = {
    method,
    hostname: '127.0.0.1',
    servername: hostname,
    headers: { ...(headers as Record<string, string>), host },
    signal: signal ?? undefined,
  };
  return new Promise((resolve, reject) => {
    const fail = (cause: unknown): void => {
      reject(new TypeError('fetch failed', { cause }));
    };
    const outgoing = request(url, options, incoming => {
      const init = { status: incoming.statusCode ?? 0, headers: incoming.headers as Record<string, string> };
      const read = async (): Promise<Response> => {
        const bytes = Buffer.concat((await incoming.toArray()) as Buffer[]);
        return new Response(bytes.length > 0 ? bytes : null, init);
      };
      read().then(resolve, fail);
    });
    outgoing.on('error', fail).end(body ?? undefined);
  });
}

type Http = typeof import('node:https');
