import { murmur2 } from '../partitioner.js';
import type { StreamId } from './id.js';

/** The place after a chunk. */
export interface StreamCursor {
  /** The record that has the chunk. */
  offset: number;
  /** The number of the next chunk. */
  chunk: number;
  /** The {@link streamTag}. A cursor that an application has stored may have none. */
  tag: string | undefined;
}

/** Distinguishes the cursors of streams. Unlike the id, it gives no access, so browsers may see it. */
export function streamTag({ key }: StreamId): string {
  return (murmur2(new TextEncoder().encode(key)) >>> 0).toString(36);
}

export function formatStreamCursor(offset: number, chunk: number, tag: string): string {
  return `${offset}.${chunk}.${tag}`;
}

export function parseStreamCursor(cursor: string): StreamCursor {
  const [, offset, chunk, tag] = /^(\d{1,16})\.(\d{1,16})(?:\.([\da-z]{1,7}))?$/.exec(cursor) ?? [];
  if (chunk === undefined) throw new TypeError('invalid cursor of a stream');
  return { offset: Number(offset), chunk: Number(chunk), tag };
}
