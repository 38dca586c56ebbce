// The list of queues, and the dialog for a new one.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog } from '../dialog.js';
import { bytes, count, rate } from '../format.js';
import { Button, List, Name, Page } from '../components.js';
import { PhoneState, featureFields, features, inCluster, queueState, replicaColumns, stateFields } from '../queues.js';
import { to, useRoute } from '../route.js';
import { age } from '../streams.js';
import { sourceLink } from '../subscriptions.js';
import { t } from '../text.js';

const fields = `name,vhost,messages_ready,messages_unacknowledged,message_bytes,consumers,policy,stream,${stateFields},${featureFields},` +
  'message_stats.publish_details.rate,message_stats.deliver_get_details.rate,message_stats.ack_details.rate';

// withoutConsumers selects the queues whose messages wait without a consumer. Those of a stream do not wait.
const withoutConsumers = { has: 'messages', lacks: 'consumers,stream.next_offset' };

// useQueueTypes returns the names of the types of queues, once the broker has responded.
export const useQueueTypes = () => usePoll('overview?columns=queue_types', 3600).data?.queue_types.map(x => x.name);

// withBacklog selects the queues with messages. The messages that a stream retains are no backlog.
export const withBacklog = { has: 'messages', lacks: 'stream.next_offset' };

// ready returns the cell for the column Ready. A stream has no ready messages.
export const ready = q => (q.type === 'stream' ? html`<span class="soft" title=${t('The stream retains {n} messages.', { n: count(q.messages_ready) })}>–</span>`
  : q.subscription?.stream_down ? '–' : count(q.messages_ready));

// rateOf formats a rate of a queue. A queue whose leader is down has no statistics.
const rateOf = (q, name) => rate(q.consumers == null ? null : q.message_stats?.[name + '_details']?.rate ?? 0);

export function Queues() {
  const vhosts = usePoll('vhosts?columns=name,default_queue_type', 60).data, types = useQueueTypes();
  const several = vhosts?.length > 1, only = useRoute().query.get('only'), streams = only === 'streams', subscriptions = only === 'subscriptions';
  return html`
    <${Page} title=${t('Queues')} actions=${html`<${Button} disabled=${!vhosts || !types} onClick=${() => declare(vhosts, types)}>${t('New queue')}<//>`}>
      <${List} where=${vhost => (vhost ? path`queues/${vhost}` : 'queues')} fields=${fields} id=${q => q.vhost + '\n' + q.name} label=${t('Queues')} search=${t('Find queues by name')}
        empty=${t('There are no queues yet. Clients declare queues, and you can create a queue here.')}
        always=${{ hide_parts: 'true' }} filters=${[
          { name: 'backlog', label: t('with a backlog'), ask: withBacklog },
          { name: 'stuck', label: t('no consumer'), ask: withoutConsumers },
          { name: 'behind', label: t('lacking mirrors'), ask: { has: 'mirrors_behind' } },
          { name: 'policy', label: t('with a policy'), ask: { has: 'policy' } },
          { name: 'streams', label: t('streams'), ask: { has: 'stream' } },
          { name: 'subscriptions', label: t('subscriptions'), ask: { has: 'subscription' } },
          { name: 'all', label: t('with partitions and sessions'), ask: { hide_parts: '' } },
        ]}
        columns=${rows => [
          { name: 'name', label: t('Name'), sort: 'name', get: q => html`<${Name} href=${to('queues', q.vhost, q.name)}>${q.name}<//><${PhoneState} q=${q} />` },
          several && { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 96, narrow: false, get: q => html`<bdi class="name" title=${q.vhost}>${q.vhost}</bdi>` },
          subscriptions && { name: 'stream', label: t('Stream'), sort: 'subscription.stream', narrow: false, get: q => q.subscription && html`<${Name} href=${sourceLink(q)}>${q.subscription.stream}<//>` },
          !streams && !subscriptions && { name: 'features', label: t('Features'), width: 168, narrow: false, get: features },
          { name: 'policy', label: t('Policy'), sort: 'policy', width: 120, extra: true, get: q => html`<bdi class="name" title=${q.policy}>${q.policy}</bdi>` },
          { name: 'state', label: t('State'), sort: 'state', width: 98, narrow: false, get: queueState },
          ...(rows.some(inCluster) ? replicaColumns() : []),
          ...(streams ? [
            { name: 'first', label: t('First offset'), sort: 'stream.first_offset', num: true, width: 116, narrow: false, get: q => count(q.stream?.first_offset) },
            { name: 'last', label: t('Last offset'), sort: 'stream.last_offset', num: true, width: 116, get: q => count(q.stream?.last_offset) },
            { name: 'age', label: t('Oldest'), sort: 'stream.first_timestamp', num: true, width: 96, narrow: false, get: q => age(q.stream?.first_timestamp), hint: t('Age of the oldest message') },
          ] : [
            { name: 'ready', label: t('Ready'), sort: 'messages_ready', num: true, width: 84, get: ready },
            { name: 'unacked', label: t('Unacked'), sort: 'messages_unacknowledged', num: true, width: 84, get: q => count(q.messages_unacknowledged), hint: t('Delivered, and not acknowledged yet') },
          ]),
          ...(subscriptions ? [
            { name: 'offset', label: t('Offset'), sort: 'subscription.offset', num: true, width: 104, extra: true, get: q => count(q.subscription?.offset) },
            { name: 'lag', label: t('Lag'), sort: 'subscription.lag', num: true, width: 84, narrow: false, get: q => count(q.subscription?.lag) },
            { name: 'skipped', label: t('Skipped'), sort: 'subscription.skipped', num: true, width: 84, narrow: false, get: q => count(q.subscription?.skipped) },
          ] : []),
          !subscriptions && { name: 'bytes', label: t('Size'), sort: streams ? 'stream.bytes' : 'message_bytes', num: true, width: 84, narrow: streams, extra: !streams && rows.some(inCluster), get: q => bytes(q.stream?.bytes ?? q.message_bytes) },
          { name: 'consumers', label: t('Consumers'), sort: 'consumers', num: true, width: 94, narrow: false, get: q => count(q.consumers) },
          !subscriptions && { name: 'in', label: t('In /s'), sort: 'message_stats.publish_details.rate', num: true, width: 68, narrow: false, get: q => rateOf(q, 'publish') },
          { name: 'out', label: t('Out /s'), sort: 'message_stats.deliver_get_details.rate', num: true, width: 68, narrow: false, get: q => rateOf(q, 'deliver_get') },
          !streams && { name: 'ack', label: t('Ack /s'), sort: 'message_stats.ack_details.rate', num: true, width: 68, narrow: false, extra: rows.some(inCluster), get: q => rateOf(q, 'ack') },
        ].filter(Boolean)} />
    <//>`;
}

function declare(vhosts, types) {
  const stream = v => (v.type || v.durable && !v.subscribe && vhosts.find(h => h.name === v.vhost)?.default_queue_type) === 'stream', other = v => !stream(v);
  const subscribes = v => other(v) && !!v.subscribe, stores = v => other(v) && !v.subscribe;
  openDialog({
    title: t('New queue'), action: t('Create queue'), wide: true,
    fields: [
      { name: 'name', label: t('Name'), required: true, half: true },
      { name: 'vhost', label: t('Vhost'), type: 'select', options: vhosts.map(v => v.name), half: true },
      { name: 'type', label: t('Type'), argument: 'x-queue-type', type: 'select', options: [['', t('Default for the vhost')], ...types], half: true },
      { name: 'durable', label: t('Durable'), hint: t('Survives a restart of the broker'), type: 'check', value: true, half: true, when: v => v.type !== 'stream' },
      { name: 'replicas', label: t('Initial cluster size'), argument: 'x-initial-cluster-size', hint: t('Number of copies'), type: 'number', half: true, when: stream },
      { name: 'age', label: t('Max age'), argument: 'x-max-age', hint: t('A number and one of s, m, h, D, M, Y, like 7D'), half: true, when: stream },
      { name: 'bytes', label: t('Max length bytes'), argument: 'x-max-length-bytes', type: 'number', hint: t('Without limits a stream grows until the disk is full'), half: true, when: stream },
      { name: 'hold', label: t('Max size while subscriptions lag'), argument: 'x-subscription-hold-bytes', type: 'number', hint: t('Empty: retention does not wait for subscriptions'), half: true, when: stream },
      { name: 'compact', label: t('Compaction'), argument: 'x-compact', type: 'check', hint: t('Keeps only the newest message of each key'), half: true, when: stream },
      { name: 'ttl', label: t('Message TTL'), argument: 'x-message-ttl', hint: t('milliseconds'), type: 'number', half: true, when: other },
      { name: 'most', label: t('Max length'), argument: 'x-max-length', hint: t('messages'), type: 'number', half: true, when: other },
      { name: 'dlx', label: t('Dead letter exchange'), argument: 'x-dead-letter-exchange', half: true, when: other },
      { name: 'dlk', label: t('Dead letter routing key'), argument: 'x-dead-letter-routing-key', hint: t('Empty: the original routing key'), half: true, when: other },
      { name: 'subscribe', label: t('Subscribe to the stream'), argument: 'x-subscribe', hint: t('The queue then reads that stream, and holds no copies'), half: true, when: v => v.type !== 'stream' },
      { name: 'keep', label: t('Keep acknowledged messages for'), argument: 'x-keep-acked', hint: t('For rewinding; an age like 24h'), half: true, when: stores },
      { name: 'partitions', label: t('Partitions'), argument: 'x-partitions', type: 'number', hint: t('Up to 64, each with its own leader. The number cannot change later'), half: true, when: v => stores(v) && v.durable },
      { name: 'offset', label: t('Start offset'), argument: 'x-stream-offset', hint: t('first, last, an offset, or an age like 20m. Empty: the next message'), half: true, when: subscribes },
      { name: 'selector', label: t('Selector'), argument: 'x-selector', hint: "region = 'eu' AND price > 100", when: subscribes },
      { name: 'group', label: t('Order by key'), argument: 'x-message-group', hint: t('The header that has the key, or routing_key'), half: true, when: other },
      { name: 'unique', label: t('Deduplication'), argument: 'x-message-deduplication', type: 'check', hint: t('By the header x-deduplication-header'), half: true, when: stores },
      { name: 'flight', label: t('Unacknowledged messages per key'), argument: 'x-group-in-flight', type: 'number', hint: t('Empty: 1, for strict order'), half: true, when: v => other(v) && !!v.group },
      { name: 'retry', label: t('Key during a retry'), argument: 'x-group-retry', type: 'select', options: [['', t('hold: later messages wait')], ['pass', t('pass: later messages overtake')]], half: true, when: v => other(v) && !!v.group },
      { name: 'ids', label: t('Deduplication window size'), argument: 'x-deduplication-window-size', type: 'number', hint: t('Without a window, an ID is remembered while its message is in the queue'), half: true, when: v => stores(v) && v.unique },
      { name: 'window', label: t('Deduplication window TTL'), argument: 'x-deduplication-window-ttl', hint: t('milliseconds'), type: 'number', half: true, when: v => stores(v) && v.unique },
      { name: 'more', label: t('More arguments'), type: 'json',
        hint: v => (stream(v) ? '{"x-stream-max-segment-size-bytes": 100000000, "x-queue-leader-locator": "balanced"}' : subscribes(v) ? '{"x-delivery-limit": 5}' : '{"x-overflow": "reject-publish", "x-max-priority": 5}') },
    ],
    async run(v) {
      const args = { ...v.more };
      if (v.type) args['x-queue-type'] = v.type;
      if (v.replicas) args['x-initial-cluster-size'] = Number(v.replicas);
      if (v.age) args['x-max-age'] = v.age;
      if (v.bytes) args['x-max-length-bytes'] = Number(v.bytes);
      if (v.hold) args['x-subscription-hold-bytes'] = Number(v.hold);
      if (v.compact) args['x-compact'] = true;
      if (v.subscribe) args['x-subscribe'] = v.subscribe;
      if (v.offset) args['x-stream-offset'] = /^\d+$/.test(v.offset) ? Number(v.offset) : v.offset;
      if (v.selector) args['x-selector'] = v.selector;
      if (v.keep) args['x-keep-acked'] = v.keep;
      if (v.partitions) args['x-partitions'] = Number(v.partitions);
      if (v.ttl) args['x-message-ttl'] = Number(v.ttl);
      if (v.most) args['x-max-length'] = Number(v.most);
      if (v.dlx) args['x-dead-letter-exchange'] = v.dlx;
      if (v.dlk) args['x-dead-letter-routing-key'] = v.dlk;
      if (v.group) args['x-message-group'] = v.group;
      if (v.flight) args['x-group-in-flight'] = Number(v.flight);
      if (v.retry) args['x-group-retry'] = v.retry;
      if (v.unique) args['x-message-deduplication'] = true;
      if (v.ids) args['x-deduplication-window-size'] = Number(v.ids);
      if (v.window) args['x-deduplication-window-ttl'] = Number(v.window);
      await call('PUT', path`queues/${v.vhost}/${v.name}`, { durable: v.durable ?? true, auto_delete: false, arguments: args });
    },
    nextPage: v => to('queues', v.vhost, v.name),
  });
}
