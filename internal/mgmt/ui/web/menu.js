// The table of pages: the entries of the menu with the rights that they require, and the component for each address.
import { Channel, Channels } from './pages/channels.js';
import { Cluster } from './pages/cluster.js';
import { Connection, Connections, StreamConnections } from './pages/connections.js';
import { Definitions } from './pages/definitions.js';
import { Exchange } from './pages/exchange.js';
import { Exchanges } from './pages/exchanges.js';
import { KafkaGroup, KafkaGroups, KafkaTransactions } from './pages/kafka.js';
import { Lag } from './pages/lag.js';
import { Federation, Shovels } from './pages/links.js';
import { Log } from './pages/log.js';
import { Messages } from './pages/messages.js';
import { MQTTSession, MQTTSessions, ShareGroups } from './pages/mqtt.js';
import { Overview } from './pages/overview.js';
import { Policies } from './pages/policies.js';
import { Queue } from './pages/queue.js';
import { Queues } from './pages/queues.js';
import { Topology } from './pages/topology.js';
import { Traced, Traces } from './pages/traces.js';
import { Transactions } from './pages/transactions.js';
import { User, Users } from './pages/users.js';
import { VHost, VHosts } from './pages/vhosts.js';
import { may } from './state.js';
import { t } from './text.js';

// menu returns the entries that the user's tags allow.
export const menu = () => [
  { title: t('Broker'), pages: [
    { path: '', title: t('Overview') },
    { path: 'queues', title: t('Queues') },
    { path: 'exchanges', title: t('Exchanges') },
    { path: 'lag', title: t('Consumer lag') },
    { path: 'transactions', title: t('Transactions') },
    { path: 'topology', title: t('Topology') },
    { path: 'connections', title: t('Connections') },
    { path: 'channels', title: t('Channels') },
    { path: 'stream-connections', title: t('Stream connections') },
    { path: 'mqtt-sessions', title: t('MQTT sessions') },
    { path: 'kafka-groups', title: t('Kafka groups') },
    { path: 'kafka-transactions', title: t('Kafka transactions') },
    may.monitor && { path: 'traces', title: t('Traces') },
  ].filter(Boolean) },
  { title: t('Administration'), pages: [
    { path: 'policies', title: t('Policies') },
    may.monitor && { path: 'shovels', title: t('Shovels') },
    may.monitor && { path: 'federation', title: t('Federation') },
    may.administer && { path: 'users', title: t('Users') },
    may.administer && { path: 'vhosts', title: t('Vhosts') },
    may.administer && { path: 'definitions', title: t('Definitions') },
    may.monitor && { path: 'cluster', title: t('Cluster') },
    may.administer && { path: 'log', title: t('Log') },
  ].filter(Boolean) },
];

// Pages by the first part of their address: for a list and, if names follow, for a single object.
const pages = {
  queues: [Queues, (vhost, name, inside) => [inside ? Messages : Queue, { vhost, name }]],
  exchanges: [Exchanges, (vhost, name) => [Exchange, { vhost, name: name === 'amq.default' ? '' : name }]],
  lag: [Lag],
  transactions: [Transactions],
  topology: [Topology],
  connections: [Connections, name => [Connection, { name }]],
  channels: [Channels, name => [Channel, { name }]],
  'stream-connections': [StreamConnections],
  'mqtt-sessions': [MQTTSessions, (vhost, name) => [MQTTSession, { vhost, name }]],
  'mqtt-groups': [ShareGroups],
  'kafka-groups': [KafkaGroups, (vhost, name) => [KafkaGroup, { vhost, name }]],
  'kafka-transactions': [KafkaTransactions],
  traces: [Traces, (vhost, id) => [Traced, { vhost, id }]],
  users: [Users, name => [User, { name }]],
  vhosts: [VHosts, name => [VHost, { name }]],
  policies: [Policies],
  shovels: [Shovels],
  federation: [Federation],
  definitions: [Definitions],
  cluster: [Cluster],
  log: [Log],
};

export function pageFor([first, ...names]) {
  const [list, one] = pages[first] || [Overview];
  const [draw, args] = names.length && one ? one(...names) : [list, {}];
  return { draw, args };
}
