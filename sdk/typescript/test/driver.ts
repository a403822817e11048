// The TypeScript client in the scenarios of testing/sdks/, whose sdk.py describes the commands and jobs.
import { existsSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';

import { Carnax, type Job, type ListedMessage } from '../src/index.js';

interface Task {
  action: string;
  obstacle: string;
  text: string;
  delay_ms: number;
}

const [command = '', name = '', argument = ''] = process.argv.slice(2);
const carnax = new Carnax();
const queue = carnax.queue<Task>(name);

async function handle({ value, offset, deliveries, receipt, reject, postpone, signal }: Job<Task>): Promise<void> {
  console.log(`started ${offset} ${deliveries} ${Date.now()}`);
  while (value?.action === 'wait' && existsSync(value.obstacle)) await setTimeout(50, undefined, { signal });
  if (!value || !existsSync(value.obstacle)) return;
  if (value.action === 'store') await carnax.append([{ topic: value.text, value: offset }], { ack: [receipt] });
  if (value.action === 'reject') reject(value.text);
  else if (value.action === 'postpone') postpone(value.delay_ms);
  else throw new Error(value.text);
}

async function list(state: 'dead' | 'scheduled'): Promise<ListedMessage<Task>[]> {
  const messages = [];
  for await (const message of queue.messages(state)) messages.push(message);
  return messages;
}

async function run(): Promise<unknown> {
  switch (command) {
    case 'work':
      return queue.work(handle, argument ? { timeLimitMs: Number(argument) } : {});
    case 'invoke': {
      const context = { getRemainingTimeInMillis: () => Number(argument) };
      return queue.handler(handle, { concurrency: 2 })(JSON.parse(process.env['EVENT'] ?? ''), context);
    }
    case 'read':
      for await (const record of carnax.topic(name).read({ key: argument })) return record.value;
      return null;
    case 'schedule':
      return carnax.topic(name).append({ value: null, deliverAt: new Date(Number(argument)) });
    case 'pause':
    case 'resume':
      await queue[command]();
      return (await queue.describe()).paused;
    case 'list':
      return (await list(argument as 'dead' | 'scheduled')).map(({ offset, dueAt, error }) => [offset, dueAt, error]);
    case 'redrive': {
      const { redriven, skipped } = await queue.redrive(argument === 'all' ? undefined : (await list('dead')).slice(1));
      return [redriven, skipped.length];
    }
    default:
      throw new Error(`unknown command ${command}`);
  }
}

console.log(JSON.stringify(await run()));
