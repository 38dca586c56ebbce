// The parts that all lists and pages of queues share: a queue's state, its copies, and the marks for its features.
import { html } from './dom.js';
import { value } from './format.js';
import { Badge, State } from './components.js';
import { shared } from './state.js';
import { t } from './text.js';

// stateFields are the columns of the API that queueState and replicaColumns need.
export const stateFields = 'type,state,node,leader,members,online,mirrors_behind,subscription,partitions.node';

// featureFields are the columns of the API that features needs.
export const featureFields = 'type,durable,exclusive,auto_delete,arguments,effective_policy_definition,subscription,message_group,deduplication_ids,partitions.node';

// isHealthy reports whether a queue accepts messages, and has all of its copies.
export const isHealthy = q => q.state === 'running' && !q.mirrors_behind && !q.subscription?.stream_down;

// queueState shows RabbitMQ's state of a queue. A running queue that lacks a copy is degraded.
export function queueState(q) {
  if (q.state === 'running' && q.subscription?.stream_down) {
    return html`<${State} kind="bad" title=${t('The messages of the subscription are in its stream, and that stream is down.')}>${t('no stream')}<//>`;
  }
  const [kind, word, title] = {
    running: isHealthy(q) ? ['good', t('running')] : ['warn', t('degraded'), t('The queue works, but a copy is down or unsynchronised.')],
    syncing: ['warn', t('syncing'), t('A new mirror is being synchronised.')],
    minority: ['bad', t('minority'), t('The queue accepts no messages: too few copies or nodes are running.')],
    down: ['bad', t('down'), t('No running node leads the queue.')],
  }[q.state] ?? ['', q.state];
  return html`<${State} kind=${kind} title=${title}>${word}<//>`;
}

// copiesText returns "2 of 3": the copies that are running and synchronised, and all copies.
export function copiesText(q) {
  if (!q.members?.length || !shared.majority) return '–';
  const leaderDown = q.leader && !q.online.includes(q.leader);
  return t('{n} of {all}', { n: q.members.length - (q.mirrors_behind ?? 0) - (leaderDown ? 1 : 0), all: q.members.length });
}

// inCluster reports whether a queue belongs to a cluster. A single node lists no members for a classic queue.
export const inCluster = q => q.members?.length > (q.type === 'classic' ? 0 : 1);

// leaders returns the node that leads a queue, or the nodes that lead its partitions.
export const leaders = q => [...new Set((q.partitions ?? [q]).map(p => p.node))].filter(Boolean).sort().join(', ');

// replicaColumns returns the columns for the copies and the leader of queues.
export const replicaColumns = () => [
  { name: 'copies', label: t('Copies'), sort: 'mirrors_behind', num: true, width: 72, narrow: false, hint: t('Copies that are running and synchronised, including the leader'),
    get: q => html`<span class=${isHealthy(q) ? '' : 'lacking'} title=${q.members?.join('\n')}>${copiesText(q)}</span>` },
  { name: 'leader', label: t('Leader'), sort: 'node', width: 136, narrow: false, get: q => html`<bdi class="name" title=${leaders(q)}>${leaders(q) || '–'}</bdi>` },
];

// PhoneState shows the state of a queue that is not healthy, on screens that have no room for the columns.
export const PhoneState = ({ q }) => !isHealthy(q) && html`<span class="phone">${queueState(q)} ${q.members?.length > 1 && copiesText(q)}</span>`;

// marks are RabbitMQ's abbreviations, with their meanings and the policy keys that they stand for.
const marks = () => [
  ['TTL', t('Message TTL'), 'message-ttl'],
  ['Exp', t('Auto expire'), 'expires'],
  ['Lim', t('Max length'), 'max-length', 'max-length-bytes'],
  ['Age', t('Max age'), 'max-age'],
  ['DLX', t('Dead letter exchange'), 'dead-letter-exchange'],
  ['Pri', t('Maximum priority'), 'max-priority'],
  ['SAC', t('Single active consumer'), 'single-active-consumer'],
  ['Retry', t('Delayed retry'), 'delayed-retry-min'],
];

// definitionsOf returns a line for each argument and each policy key that sets one of keys.
const definitionsOf = (q, keys) => keys
  .flatMap(key => [['x-' + key, q.arguments?.['x-' + key]], [key, q.effective_policy_definition?.[key]]])
  .filter(([, v]) => v != null && v !== false)
  .map(([name, v]) => `${name}: ${value(v) || '""'}`);

// lifetime shows the flags that queues and exchanges share.
export const lifetime = o => html`
  ${o.durable === false && html`<${Badge} title=${t('Not durable: a restart of the broker deletes it.')}>${t('transient')}<//>`}
  ${o.auto_delete && html`<${Badge} title=${t('It is deleted when its last consumer or binding is gone.')}>${t('auto-delete')}<//>`}`;

// features shows a queue's type and a mark for each of its features. The title of a mark has the setting.
export const features = q => html`
  ${q.type && q.type !== 'classic' && html`<${Badge} kind="on">${q.type}<//>`}
  ${q.subscription && html`<${Badge} kind="on" title=${t('It reads the stream “{stream}”.', q.subscription)}>${t('subscription')}<//>`}
  ${q.partitions && html`<${Badge} kind="on">${t('{n} partitions', { n: q.partitions.length })}<//>`}
  ${lifetime(q)}
  ${q.exclusive && html`<${Badge} title=${t('It belongs to one connection, and is deleted when that connection closes.')}>${t('exclusive')}<//>`}
  ${marks().map(([mark, meaning, ...keys]) => {
    const lines = definitionsOf(q, keys);
    return lines.length > 0 && html`<${Badge} key=${mark} title=${[meaning, ...lines].join('\n')}>${mark}<//>`;
  })}
  ${q.message_group && html`<${Badge} title=${`${t('Order by key')}: ${q.message_group.key}`}>${t('Ordered')}<//>`}
  ${q.deduplication_ids != null && html`<${Badge} title=${t('Deduplication')}>${t('Dedup')}<//>`}`;
