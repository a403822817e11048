import { spawn, spawnSync } from 'node:child_process';
import { createInterface } from 'node:readline';

import { end } from './server.js';

export const hasKafkaClient = spawnSync('python3', ['-c', 'import confluent_kafka']).status === 0;

const PROGRAM = `
import sys
from confluent_kafka import Producer
address, topic = sys.argv[1:]
producer = Producer({"bootstrap.servers": address, "transactional.id": topic, "log_level": 0})
producer.init_transactions(60)
for line in sys.stdin:
    match line.split():
        case ["begin", key]:
            producer.begin_transaction()
            producer.produce(topic, "0", key)
            producer.flush(60)
        case [end]:
            getattr(producer, end + "_transaction")(60)
    print(flush=True)
`;

export interface TransactionalProducer {
  /** `begin KEY` also appends the value 0 with this key. */
  run: (command: `begin ${string}` | 'commit' | 'abort') => Promise<void>;
  stop: () => Promise<void>;
}

/** Starts a Kafka producer in Python. */
export function startProducer(address: string, topic: string): TransactionalProducer {
  const python = spawn('python3', ['-c', PROGRAM, address, topic], { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface(python.stdout)[Symbol.asyncIterator]();
  return {
    run: async command => {
      python.stdin.write(`${command}\n`);
      if ((await lines.next()).done) throw new Error(`the Kafka producer failed to ${command}`);
    },
    stop: () => end(python),
  };
}
