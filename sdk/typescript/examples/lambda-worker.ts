// A Lambda function that works on a queue. Its handler is `lambda-worker.handler`.
import { Carnax, type Job } from 'carnax';

const carnax = new Carnax();

async function work({ value, receipt }: Job<unknown>): Promise<void> {
  await carnax.topic('results').append({ value }, { ack: [receipt] }); // One commit, so exactly once.
}

export const handler = carnax.queue(process.env['CARNAX_QUEUE'] ?? 'work').handler(work, { concurrency: 8 });
