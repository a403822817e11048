import { decodeBase64, encodeBase64 } from '../base64.js';
import { CarnaxError } from '../error.js';
import { bytesOf, jsonText } from '../json.js';
import { type ApiRecord, decodeRecord } from '../record.js';

/** The number of the first chunk of a record. */
const CHUNK_HEADER = 'chunk';
/** The positions in the record of the chunks that are bytes in base64, separated by commas. */
const BYTES_HEADER = 'bytes';
/** How the stream ended, in its last record. */
const END_HEADER = 'end';

export type StreamEnd = 'complete' | 'failed';

export interface EncodedChunk {
  text: string;
  isBytes: boolean;
  /** What the chunk adds to a record. */
  length: number;
}

export interface StreamRecord {
  /** The number of the first chunk. */
  first: number;
  chunks: unknown[];
  /** Undefined unless this is the last record of its writer. */
  end: string | null | undefined;
}

export function encodeChunk(chunk: unknown): EncodedChunk {
  const bytes = bytesOf(chunk);
  const text = bytes ? `"${encodeBase64(bytes)}"` : jsonText(chunk, 'a chunk');
  return { text, isBytes: bytes !== undefined, length: text.length };
}

/** The JSON text of a record for the API. */
export function encodeStreamRecord(key: string, first: number, chunks: EncodedChunk[], end?: StreamEnd): string {
  const headers = [[CHUNK_HEADER, String(first)]];
  const bytes = chunks.flatMap(({ isBytes }, index) => (isBytes ? [index] : []));
  if (bytes.length > 0) headers.push([BYTES_HEADER, bytes.join(',')]);
  if (end) headers.push([END_HEADER, end]);
  const value = chunks.map(({ text }) => text).join(',');
  return `{"key":${JSON.stringify(key)},"value":[${value}],"headers":${JSON.stringify(headers)}}`;
}

export function decodeStreamRecord(record: ApiRecord): StreamRecord {
  const { value, headers } = decodeRecord<unknown>(0, record);
  const header = (name: string): string | null | undefined => headers.find(([other]) => other === name)?.[1];
  const first = header(CHUNK_HEADER) ?? '';
  if (!/^\d+$/.test(first) || !Array.isArray(value)) {
    throw new CarnaxError(`the record at offset ${record.offset} has no chunks`, { code: 'stream_failed' });
  }
  const bytes = new Set(header(BYTES_HEADER)?.split(',').map(Number));
  const chunks = value.map((chunk: unknown, index) => (bytes.has(index) ? decodeBase64(String(chunk)) : chunk));
  return { first: Number(first), chunks, end: header(END_HEADER) };
}

/** The JSON text of a chunk that was read. Bytes are a string in base64. */
export function chunkText(chunk: unknown): string {
  return jsonText(chunk instanceof Uint8Array ? encodeBase64(chunk) : chunk, 'a chunk');
}
