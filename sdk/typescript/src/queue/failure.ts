const ERROR_BYTES_MAX = 1_024;
const ERRORS_MAX = 6;
const FRAMES_MAX = 3;

/** Marks where the frames of a handler end in a stack. */
export async function callCarnaxHandler<M>(handler: (message: M) => unknown, message: M): Promise<void> {
  await handler(message);
}

/** Anything that was thrown and its causes, each with its last frames, as valid Unicode within the limit of the server. */
export function errorText(error: unknown): string {
  const errors = new Set([error]);
  // The loop also visits what it adds.
  for (const each of errors) {
    if (!(each instanceof Error)) continue;
    const members = each instanceof AggregateError && Array.isArray(each.errors) ? (each.errors as unknown[]) : [];
    for (const cause of [...members, each.cause]) {
      if (cause !== undefined && errors.size < ERRORS_MAX) errors.add(cause);
    }
  }
  return fitted([...errors].flatMap((each, index) => [`${index ? 'caused by ' : ''}${textOf(each)}`, ...frames(each)]));
}

function textOf(value: unknown): string {
  try {
    const text = String(value);
    return text === '[object Object]' ? JSON.stringify(value) : text;
  } catch {
    return 'an object without a text';
  }
}

/** The innermost one first, without folders and the frames of the runtime. */
function frames(error: unknown): string[] {
  // The stack of a timeout only shows its timer.
  if (!(error instanceof Error) || typeof error.stack !== 'string' || error.name === 'TimeoutError') return [];
  const found = [];
  for (const line of error.stack.split('\n')) {
    if (line.includes('callCarnaxHandler') || found.length === FRAMES_MAX) break;
    const [, name, path, row] =
      /^ {4}at (?:async )?(?:(.+?) \()?(.+):(\d+):\d+\)?$/.exec(line.slice(0, ERROR_BYTES_MAX)) ?? [];
    if (path === undefined || path.startsWith('node:')) continue;
    const place = `${path.split(/[\\/]/).at(-1) ?? ''}:${row ?? ''}`;
    found.push(name === undefined ? `  at ${place}` : `  at ${name} (${place})`);
  }
  return found;
}

/** Cuts the longest lines, so that a long message does not displace its causes. */
function fitted(texts: readonly string[]): string {
  const lines = texts.map(text => ({ text, bytes: new TextEncoder().encode(text).length }));
  let room = ERROR_BYTES_MAX - (lines.length - 1);
  for (const [done, line] of [...lines].sort((a, b) => a.bytes - b.bytes).entries()) {
    const bytes = new Uint8Array(Math.floor(room / (lines.length - done)));
    const { written } = new TextEncoder().encodeInto(line.text, bytes);
    line.text = new TextDecoder().decode(bytes.subarray(0, written));
    room -= written;
  }
  return lines.map(({ text }) => text).join('\n');
}
