// kafkajs as a member of a group of kafka_groups.py, which prints what it receives and commits: kafka_client.js SERVERS TOPIC GROUP SIZE
const { Kafka, logLevel } = require('kafkajs');

const [servers, topic, ...rest] = process.argv.slice(2);
const kafka = new Kafka({ brokers: servers.split(','), logLevel: logLevel.ERROR });

async function join(groupId, size) {
  const consumer = kafka.consumer({ groupId, sessionTimeout: 3000, heartbeatInterval: 500, rebalanceTimeout: 5000, maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    autoCommit: false,
    eachBatchAutoResolve: false,
    eachBatch: async ({ batch: { partition, messages }, resolveOffset, heartbeat, isRunning, isStale }) => {
      for (let start = 0; start < messages.length; start += Number(size)) {
        if (!isRunning() || isStale()) return;
        const part = messages.slice(start, start + Number(size));
        for (const { offset } of part) console.log('record', partition, offset);
        await new Promise((resolve) => setTimeout(resolve, 20));
        const next = String(Number(part.at(-1).offset) + 1);
        try {
          await consumer.commitOffsets([{ topic, partition, offset: next }]);
        } catch (error) {
          console.log('rejected', error.type ?? error.name);
          throw error;
        }
        console.log('committed', partition, next);
        resolveOffset(part.at(-1).offset);
        await heartbeat();
      }
    },
  });
}

join(...rest).catch((error) => {
  console.error(error);
  process.exit(1);
});
