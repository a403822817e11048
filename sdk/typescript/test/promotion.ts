// The TypeScript client during the promotion of a standby. testing/standby/clients.py describes the lines.
import { setTimeout } from 'node:timers/promises';

import { Carnax, type Topic } from '../src/index.js';

const PAUSE_MS = 200;
const KEY = 'counter';
const [name = ''] = process.argv.slice(2);

// Each role has its own client, so that the failures of one do not move the others to another endpoint.
const open = (): Topic<number> => new Carnax().topic<number>(name);

async function write(topic: Topic<number>): Promise<void> {
  for (let count = 1; !process.stdin.readableEnded; count++) {
    await topic.append({ key: KEY, value: count });
    console.log(`acknowledged ${count}`);
    await setTimeout(PAUSE_MS);
  }
  console.log('stopped');
}

async function read(topic: Topic<number>): Promise<void> {
  for (;;) {
    console.log('reading');
    console.log(`read ${(await topic.key(KEY).latest())?.value ?? 0}`);
    await setTimeout(PAUSE_MS);
  }
}

async function follow(topic: Topic<number>): Promise<void> {
  for await (const { value } of topic.read({ follow: true })) console.log(`followed ${value}`);
}

process.stdin.resume();
await Promise.all([write(open()), read(open()), follow(open())]);
