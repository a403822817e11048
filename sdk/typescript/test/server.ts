import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve as resolvePath } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
const PROGRAM = resolvePath(ROOT, process.env['CARNAX_BIN_DIR'] ?? 'target/debug', 'carnax');

/** The token of servers that require one. */
export const ADMIN_TOKEN = `carnax_admin_${'0123456789'.repeat(4)}`;

export interface ServerOptions {
  args?: string[];
  /** The administrator's token. Without it, the server requires none. */
  token?: string;
}

/** A cluster on a free port of 127.0.0.1 with a folder of its own. */
export interface Server {
  endpoint: string;
  stop: () => Promise<void>;
}

export async function startServer({ args = [], token }: ServerOptions = {}): Promise<Server> {
  const folder = await mkdtemp(join(tmpdir(), 'carnax-typescript-'));
  const options = ['dev', '--dir', folder, '--listen', '127.0.0.1:0', '--kafka-listen', '127.0.0.1:0', ...args];
  const env = { CARNAX_LOG: 'error', ...(token !== undefined && { CARNAX_ADMIN_TOKEN: token }) };
  const server = spawn(PROGRAM, options, { stdio: ['ignore', 'pipe', 'pipe'], env });
  let log = '';
  server.stderr.on('data', text => (log += String(text)));
  const stop = async (): Promise<void> => {
    await end(server);
    await rm(folder, { recursive: true, force: true });
  };
  server.on('error', error => (log += String(error)));
  for await (const line of createInterface(server.stdout)) {
    const endpoint = /^export CARNAX_ENDPOINT=(.*)/.exec(line)?.[1];
    if (endpoint) {
      server.stdout.resume();
      return { endpoint, stop };
    }
  }
  await stop();
  throw new Error(`${PROGRAM} printed no endpoint:\n${log}`);
}

/** Ends a process and waits for it. */
export async function end(process: ChildProcess): Promise<void> {
  if (process.exitCode !== null || process.signalCode !== null) return;
  const exit = new Promise(resolve => process.once('exit', resolve));
  process.kill();
  await exit;
}
