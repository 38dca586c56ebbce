// MQTT.js in the outage test; README.md describes the arguments and the output.
//
// Both clients know all nodes, and reconnect by themselves. The publisher has a clean session, and the subscriber a
// lasting one.
const mqtt = require('mqtt');

const [name, ...addresses] = process.argv.slice(2);
const nodes = addresses.map(a => ({ host: a.split(':')[0], port: Number(a.split(':')[1]) }));

function start(options) {
  const client = mqtt.connect({ servers: [...nodes.slice(1), nodes[0]], ...options });
  client.on('offline', () => console.log('reconnecting'));
  // An error of the socket precedes a reconnection. A refusal of the broker has a number as its code.
  client.on('error', e => typeof e.code === 'number' && console.log('told', e.message));
  return client;
}

const subscriber = start({ clientId: `${name}-subscriber`, clean: false });
subscriber.on('message', (topic, payload) => console.log('got', payload.toString()));
subscriber.subscribe(name, { qos: 1 }, error => {
  if (error) throw error;
  const publisher = start({});
  let last = 0;
  setInterval(() => {
    const n = String(++last);
    console.log('sent', n);
    publisher.publish(name, n, { qos: 1 }, e => console.log(...(e ? ['failed', n, e.message] : ['confirmed', n])));
  }, 200);
});
