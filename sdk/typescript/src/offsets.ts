import type { Transport } from './transport.js';

/** One offset for each partition of a topic. */
export interface TopicOffsets {
  topicId: string;
  offsets: number[];
}

/** Finds the first offsets, the ends, or the first offsets with a time (in milliseconds) or a later one. */
export async function findOffsets(
  transport: Transport,
  topic: string,
  at: 'earliest' | 'latest' | number,
  signal?: AbortSignal,
): Promise<TopicOffsets> {
  const response = await transport.send<{ topic_id: string; offsets: { partition: number; offset: number }[] }>({
    method: 'GET',
    path: `/topics/${encodeURIComponent(topic)}/offsets?at=${at}`,
    expectedField: 'offsets',
    signal,
  });
  return { topicId: response.topic_id, offsets: response.offsets.map(({ offset }) => offset) };
}
