// Answers each order with a receipt, both as JSON. Needs Node.js 26 and amqplib.
const amqp = require('amqplib');

function readOrder({ content, properties }) {
  const json = JSON.parse(content);
  // XML has a root element around the members, and all its values are strings.
  const order = properties.headers['msmq-body-form'] === 'xml' ? json.Order : json;
  if (order.Id === undefined) throw new Error('the Id is missing');
  return order;
}

async function main(uri, orders, receipts) {
  if (!receipts) throw new Error('usage: consumer.js URI ORDERS_QUEUE RECEIPTS_QUEUE');
  const connection = await amqp.connect(uri);
  const channel = await connection.createConfirmChannel();
  for (const queue of [orders, receipts]) {
    // A route with `declare = true` may have created it with other arguments, which only checkQueue accepts.
    // A missing queue closes the channel that has asked.
    const probe = (await connection.createChannel()).on('error', () => {});
    await probe.checkQueue(queue).catch(() => channel.assertQueue(queue, { durable: true }));
  }

  await channel.consume(orders, (message) => {
    let order;
    try {
      order = readOrder(message);
    } catch (error) {
      console.error(`${message.properties.messageId} is not a valid order: ${error.message}`);
      channel.reject(message, false);
      return;
    }
    console.log(order);
    const receipt = { Receipt: { OrderId: Number(order.Id), Text: `Node thanks ${order.Customer}` } };
    const answer = { correlationId: message.properties.messageId, persistent: true };
    channel.sendToQueue(receipts, Buffer.from(JSON.stringify(receipt)), answer, (error) =>
      error ? channel.reject(message, true) : channel.ack(message));
  });
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error.message);
  process.exit(1);
});
