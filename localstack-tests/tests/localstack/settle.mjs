// A worker that acknowledges the messages of its queue.

import { request } from "node:http";
import { json } from "node:stream/consumers";

// The host of the function URL need not be resolvable: LocalStack selects the function by the header.
function post(action, body) {
  const url = `${process.env.AWS_ENDPOINT_URL}/v1/queues/${process.env.CARNAX_QUEUE}/${action}`;
  const headers = { host: new URL(process.env.CARNAX_ENDPOINT).host, "content-type": "application/json" };
  const response = new Promise((resolve, reject) => request(url, { method: "POST", headers }, resolve).on("error", reject).end(JSON.stringify(body)));
  return response.then(json);
}

export async function handler() {
  const { messages } = await post("receive", { max: 10 });
  if (messages.length > 0) await post("settle", { ack: messages.map((message) => message.receipt) });
  return { batchItemFailures: [] };
}
