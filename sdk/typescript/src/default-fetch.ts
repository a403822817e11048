// What the global `fetch` cannot do: trust a private authority, and reach the function URLs of LocalStack, whose names many
// resolvers do not know.

/** Inside the containers of LocalStack, this name has another address. */
const LOCALSTACK = '.localhost.localstack.cloud';

/**
 * The `fetch` of a client that has none of its own.
 *
 * @param ca The certificates that replace the authorities of Node.js.
 */
export async function defaultFetch(url: string, init: RequestInit, ca: string | undefined): Promise<Response> {
  const { hostname } = new URL(url);
  const isLocal = hostname.includes('.lambda-url.') && ['.localhost', LOCALSTACK].some(end => hostname.endsWith(end));
  // An import would break bundles for browsers, which resolve such names themselves.
  const { process } = globalThis as { process?: Partial<NodeJS.Process> };
  // Looked up for each request, so that tools that replace the global function later also see these requests.
  const send = (): Promise<Response> =>
    ca !== undefined && url.startsWith('https:') ? fetchWithNode(url, init, { ca }) : globalThis.fetch(url, init);
  // `fetch` cannot keep the header `Host` with another address.
  const sendToLoopback = (): Promise<Response> =>
    fetchWithNode(url, init, { ca, hostname: '127.0.0.1', servername: hostname });
  if (!isLocal || !process?.getBuiltinModule) return send();
  if (!hostname.endsWith(LOCALSTACK)) return sendToLoopback();
  return send().catch((error: unknown) => {
    const { code } = ((error as Error).cause ?? {}) as { code?: unknown };
    if (code !== 'ENOTFOUND' && code !== 'EAI_AGAIN') throw error;
    return sendToLoopback();
  });
}

function fetchWithNode(
  url: string,
  { method, headers, body, signal }: RequestInit,
  connection: { ca: string | undefined; hostname?: string; servername?: string },
): Promise<Response> {
  const { protocol, host } = new URL(url);
  const { request } = process.getBuiltinModule(protocol === 'https:' ? 'node:https' : 'node:http') as Http;
  const options = {
    method,
    ...connection,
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
