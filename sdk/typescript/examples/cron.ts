// A consumer group from cron: each run processes what is new, and ends.
import { Carnax } from 'carnax';

const carnax = new Carnax();
await carnax.topic('orders').declare({ partitions: 2 });

const count = await carnax.group('billing').drain<{ item: string }>('orders', async records => {
  for (const { partition, offset, value } of records) {
    // A record may come again after a crash. Its position makes the charge unique.
    if (value) await charge(value.item, `orders/${partition}/${offset}`);
  }
});
console.log(`${count} orders processed`);

function charge(item: string, paymentId: string): Promise<void> {
  console.log(`charged for 1 ${item}, payment ${paymentId}`);
  return Promise.resolve();
}
