// An event log from a function, and a program that reads it.
import { Carnax } from 'carnax';

interface Order {
  id: string;
  item: string;
}

const carnax = new Carnax();
const orders = carnax.topic<Order>('orders');

/** Queues deliver an event twice now and then. Its id makes sure that the order is stored once. */
export async function handler(event: { id: string; order: Order }): Promise<{ duplicate: boolean }> {
  const { duplicate } = await orders.append({ key: event.order.id, value: event.order }, { idempotencyKey: event.id });
  return { duplicate };
}

await orders.declare({ partitions: 2 });
const event = { id: 'event-1', order: { id: '1041', item: 'hat' } };
console.log(await handler(event), await handler(event));

for await (const { partition, offset, key, value } of orders.read())
  console.log(`${partition}/${offset}`, key, value?.item);
