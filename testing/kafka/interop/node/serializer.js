// The serializers of KafkaJS for testing/schemas/main.py: `node serializer.js URL`, with the token in CARNAX_TOKEN.
// Each line of input is a JSON array of a method and its arguments, and gets one line of output.
const { Buffer } = require('node:buffer');
const { createInterface } = require('node:readline');

const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry');

const methods = {
  register: async (registry, subject, schema) => (await registry.register(schema, { subject })).id,
  encode: async (registry, id, value) => (await registry.encode(id, value)).toString('hex'),
  decode: (registry, hex) => registry.decode(Buffer.from(hex, 'hex')),
};

async function main() {
  const auth = { username: 'token', password: process.env.CARNAX_TOKEN };
  for await (const line of createInterface({ input: process.stdin })) {
    const [method, ...parameters] = JSON.parse(line);
    // A new client has no cached schemas.
    const registry = new SchemaRegistry({ host: process.argv[2], auth });
    const failure = error => ({ status: error.status, error: error.message });
    console.log(JSON.stringify(await methods[method](registry, ...parameters).catch(failure)));
  }
}

main();
