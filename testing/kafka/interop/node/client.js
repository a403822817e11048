// kafkajs as a client of ../clients.py, which describes the arguments and the lines.
const assert = require('node:assert');
const { once } = require('node:events');
const fs = require('node:fs');
const readline = require('node:readline');
const { text } = require('node:stream/consumers');
const { CompressionTypes, Kafka, logLevel } = require('kafkajs');

const NULL = 'NULL';
const BATCH_RECORDS = 1000;
const { env } = process;

const kafka = new Kafka({
  brokers: env.KAFKA_SERVERS.split(','),
  ...(env.KAFKA_CA && {
    ssl: { ca: fs.readFileSync(env.KAFKA_CA) },
    sasl: { mechanism: env.KAFKA_MECHANISM.toLowerCase(), username: env.KAFKA_USER, password: env.KAFKA_PASSWORD },
  }),
  logLevel: logLevel.ERROR,
  logCreator: () => entry => console.error(JSON.stringify(entry.log)),
});

async function produce(topic, codec) {
  const producer = kafka.producer();
  await producer.connect();
  const compression = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP }[codec];
  const lines = (await text(process.stdin)).split('\n').slice(0, -1);
  const messages = lines.map(line => {
    const [timestamp, key, value] = line.split('\t');
    return { timestamp, key, value: value === NULL ? null : value, headers: { source: ['test', ''] } };
  });
  while (messages.length > 0) {
    await producer.send({ topic, compression, messages: messages.splice(0, BATCH_RECORDS) });
  }
  await producer.disconnect();
}

async function session(topic, transactionalId) {
  const transactions = transactionalId && { transactionalId, transactionTimeout: 600_000 };
  const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1, ...transactions });
  await producer.connect();
  let sender = producer;
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [step, partition, key, value] = line.split('\t');
    const send = () => sender.send({ topic, messages: [{ partition: Number(partition), key, value }] });
    if (step === 'begin') {
      sender = await producer.transaction();
    } else if (step === 'send') {
      await send();
    } else if (step === 'fail') {
      await assert.rejects(send);
    } else {
      await sender[step]();
    }
    console.log('done');
  }
  await producer.disconnect();
}

async function consume(topic, groupId) {
  // A stopping consumer waits for its fetch, which takes 5 s by default.
  const consumer = kafka.consumer({ groupId, rackId: env.KAFKA_ZONE, maxWaitTimeInMs: 500 });
  consumer.on(consumer.events.CRASH, ({ payload }) => (payload.restart && env.KAFKA_CONTINUE) || fail(payload.error));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ partition, message: { offset, timestamp, key, value, headers } }) => {
      const pairs = Object.entries(headers).flatMap(([name, values]) => [values].flat().map(one => `${name}=${one}`));
      console.log(['record', partition, offset, timestamp, key, value ?? NULL, pairs.join(',')].join('\t'));
    },
  });
  await once(process.stdin.resume(), 'end');
  await consumer.disconnect();
}

function fail(error) {
  console.error(error);
  process.exit(1);
}

const [command, ...rest] = process.argv.slice(2);
({ produce, session, consume })[command](...rest).catch(fail);
