// The component for each address. sections.js has the menu.
import { Backups } from './pages/backups.js';
import { Channel, Channels } from './pages/channels.js';
import { Cluster } from './pages/cluster.js';
import { Connection, Connections, Disconnects, Refused } from './pages/connections.js';
import { Definitions } from './pages/definitions.js';
import { Exchange } from './pages/exchange.js';
import { Exchanges } from './pages/exchanges.js';
import { Group, Groups } from './pages/groups.js';
import { KafkaTransactions } from './pages/kafka.js';
import { Lag } from './pages/lag.js';
import { Federation, Shovels } from './pages/links.js';
import { Log } from './pages/log.js';
import { Messages } from './pages/messages.js';
import { Device, Devices } from './pages/mqtt.js';
import { MQTTTopics } from './pages/mqtt-topics.js';
import { Overview } from './pages/overview.js';
import { Policies } from './pages/policies.js';
import { Queue } from './pages/queue.js';
import { Queues } from './pages/queues.js';
import { Records } from './pages/records.js';
import { Retained } from './pages/retained.js';
import { Topic, Topics } from './pages/topics.js';
import { Topology } from './pages/topology.js';
import { Traced, Traces } from './pages/traces.js';
import { Transactions } from './pages/transactions.js';
import { User, Users } from './pages/users.js';
import { VHost, VHosts } from './pages/vhosts.js';

// Pages by the first part of their address: for a list and, if names follow, for a single object.
const pages = {
  queues: [Queues, (vhost, name, inside) => [inside ? Messages : Queue, { vhost, name }]],
  exchanges: [Exchanges, (vhost, name) => [Exchange, { vhost, name: name === 'amq.default' ? '' : name }]],
  lag: [Lag],
  transactions: [Transactions],
  topology: [Topology],
  connections: [Connections, name => [Connection, { name }]],
  channels: [Channels, name => [Channel, { name }]],
  refused: [Refused],
  disconnects: [Disconnects],
  devices: [Devices, (vhost, name) => [Device, { vhost, name }]],
  'mqtt-topics': [MQTTTopics],
  retained: [Retained],
  topics: [Topics, (vhost, name, inside) => [inside ? Records : Topic, { vhost, name }]],
  groups: [Groups, (vhost, kind, name) => [Group, { vhost, kind, name }]],
  'kafka-transactions': [KafkaTransactions],
  traces: [Traces, (vhost, id) => [Traced, { vhost, id }]],
  users: [Users, name => [User, { name }]],
  vhosts: [VHosts, name => [VHost, { name }]],
  policies: [Policies],
  shovels: [Shovels],
  federation: [Federation],
  definitions: [Definitions],
  backups: [Backups],
  cluster: [Cluster],
  log: [Log],
};

export function pageFor([first, ...names]) {
  const [list, one] = pages[first] || [Overview];
  const [draw, args] = names.length && one ? one(...names) : [list, {}];
  return { draw, args };
}
