export { Carnax, type CarnaxOptions } from './client.js';
export { CarnaxError } from './error.js';
export { testJob, type TestJob } from './queue/test-job.js';
export type { Reason } from './reason.js';
// The types that calls return or pass to functions, so that applications can name them.
export type { AppendResult, Condition } from './append.js';
export type { DeletedRecords } from './fetch.js';
export type { Group } from './group.js';
export type { GroupRecord } from './group/batch.js';
export type { Key, KeyRecord } from './key.js';
export type { ListedMessage, Queue, QueueDescription, QueueDetails, Redriven } from './queue.js';
export type { LambdaHandler } from './queue/invocation.js';
export type { Message } from './queue/requests.js';
export type { Job, WorkedMessage } from './queue/work.js';
export type { ReadRecord } from './reader.js';
export type { NewRecord } from './record.js';
export type { Stream } from './stream.js';
export type { StreamChunk } from './stream/reader.js';
export type { Topic } from './topic.js';
