// The list of queues, and the dialog for a new one.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog } from '../dialog.js';
import { bytes, count, rate } from '../format.js';
import { Badge, Button, List, Name, Page, State } from '../components.js';
import { to, useRoute } from '../route.js';
import { age } from '../streams.js';
import { t } from '../text.js';

const fields = 'name,vhost,type,durable,exclusive,auto_delete,state,messages_ready,messages_unacknowledged,message_bytes,consumers,policy,mirrors_behind,stream,subscription,' +
  'message_stats.publish_details.rate,message_stats.deliver_get_details.rate,message_stats.ack_details.rate';

// withoutConsumers selects the queues whose messages wait without a consumer. Those of a stream do not wait.
export const withoutConsumers = { has: 'messages', lacks: 'consumers,stream.next_offset' };

// useQueueTypes returns the names of the types of queues, once the broker has responded.
export const useQueueTypes = () => usePoll('overview?columns=queue_types', 3600).data?.queue_types.map(x => x.name);

export const queueState = q => ({ running: html`<${State} kind="good">${t('running')}<//>`, syncing: html`<${State} kind="warn">${t('syncing')}<//>`,
  minority: html`<${State} kind="bad">${t('minority')}<//>`, down: html`<${State} kind="bad">${t('down')}<//>` })[q.state] || q.state;

export const features = q => html`
  ${q.type && q.type !== 'classic' && html`<${Badge}>${q.type}<//>`}
  ${q.subscription && html`<${Badge} title=${t('It reads the stream “{stream}”.', q.subscription)}>${t('subscription')}<//>`}
  ${q.durable === false && html`<${Badge} title=${t('It is gone when the broker stops.')}>${t('transient')}<//>`}
  ${q.exclusive && html`<${Badge} title=${t('It belongs to one connection, and goes with it.')}>${t('exclusive')}<//>`}
  ${q.auto_delete && html`<${Badge} title=${t('It is deleted when nobody uses it any more.')}>${t('auto-delete')}<//>`}`;

export function Queues() {
  const vhosts = usePoll('vhosts?columns=name,default_queue_type', 60).data, types = useQueueTypes();
  const several = vhosts?.length > 1, only = useRoute().query.get('only'), streams = only === 'streams', subscriptions = only === 'subscriptions';
  return html`
    <${Page} title=${t('Queues')} actions=${html`<${Button} disabled=${!vhosts || !types} onClick=${() => declare(vhosts, types)}>${t('New queue')}<//>`}>
      <${List} where=${vhost => (vhost ? path`queues/${vhost}` : 'queues')} fields=${fields} id=${q => q.vhost + '\n' + q.name} label=${t('Queues')} search=${t('Find queues by name')}
        empty=${t('There are no queues yet. Clients declare them, or you make one here.')}
        filters=${[
          { name: 'backlog', label: t('with messages'), ask: { has: 'messages' } },
          { name: 'stuck', label: t('no consumer'), ask: withoutConsumers },
          { name: 'behind', label: t('mirrors behind'), ask: { has: 'mirrors_behind' } },
          { name: 'policy', label: t('with a policy'), ask: { has: 'policy' } },
          { name: 'streams', label: t('streams'), ask: { has: 'stream' } },
          { name: 'subscriptions', label: t('subscriptions'), ask: { has: 'subscription' } },
        ]}
        columns=${[
          { name: 'name', label: t('Name'), sort: 'name', get: q => html`<${Name} href=${to('queues', q.vhost, q.name)}>${q.name}<//>` },
          several && { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 96, narrow: false, get: q => html`<bdi class="name" title=${q.vhost}>${q.vhost}</bdi>` },
          subscriptions && { name: 'stream', label: t('Stream'), sort: 'subscription.stream', narrow: false, get: q => q.subscription && html`<${Name} href=${to('queues', q.vhost, q.subscription.stream)}>${q.subscription.stream}<//>` },
          !streams && !subscriptions && { name: 'features', label: t('Kind'), width: 120, narrow: false, get: features },
          { name: 'policy', label: t('Policy'), sort: 'policy', width: 120, extra: true, get: q => html`<bdi class="name" title=${q.policy}>${q.policy}</bdi>` },
          { name: 'state', label: t('State'), sort: 'state', width: 92, narrow: false, get: queueState },
          ...(streams ? [
            { name: 'first', label: t('First offset'), sort: 'stream.first_offset', num: true, width: 116, narrow: false, get: q => count(q.stream?.first_offset) },
            { name: 'last', label: t('Last offset'), sort: 'stream.last_offset', num: true, width: 116, get: q => count(q.stream?.last_offset) },
            { name: 'age', label: t('Oldest'), sort: 'stream.first_timestamp', num: true, width: 96, narrow: false, get: q => age(q.stream?.first_timestamp), hint: t('Age of the oldest') },
          ] : [
            { name: 'ready', label: t('Ready'), sort: 'messages_ready', num: true, width: 84, get: q => count(q.messages_ready) },
            { name: 'unacked', label: t('Unacked'), sort: 'messages_unacknowledged', num: true, width: 84, get: q => count(q.messages_unacknowledged), hint: t('Delivered, and not acknowledged yet') },
          ]),
          ...(subscriptions ? [
            { name: 'offset', label: t('Offset'), sort: 'subscription.offset', num: true, width: 104, extra: true, get: q => count(q.subscription?.offset) },
            { name: 'lag', label: t('Lag'), sort: 'subscription.lag', num: true, width: 84, narrow: false, get: q => count(q.subscription?.lag) },
            { name: 'skipped', label: t('Skipped'), sort: 'subscription.skipped', num: true, width: 84, narrow: false, get: q => count(q.subscription?.skipped) },
          ] : []),
          !subscriptions && { name: 'bytes', label: t('Size'), sort: streams ? 'stream.bytes' : 'message_bytes', num: true, width: 84, narrow: streams, get: q => bytes(q.stream?.bytes ?? q.message_bytes) },
          { name: 'consumers', label: t('Consumers'), sort: 'consumers', num: true, width: 94, narrow: false, get: q => count(q.consumers) },
          !subscriptions && { name: 'in', label: t('In /s'), sort: 'message_stats.publish_details.rate', num: true, width: 68, narrow: false, get: q => rate(q.message_stats?.publish_details?.rate ?? 0) },
          { name: 'out', label: t('Out /s'), sort: 'message_stats.deliver_get_details.rate', num: true, width: 68, narrow: false, get: q => rate(q.message_stats?.deliver_get_details?.rate ?? 0) },
          !streams && { name: 'ack', label: t('Ack /s'), sort: 'message_stats.ack_details.rate', num: true, width: 68, narrow: false, get: q => rate(q.message_stats?.ack_details?.rate ?? 0) },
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
      { name: 'type', label: t('Type'), type: 'select', options: [['', t('as the vhost has it')], ...types], half: true },
      { name: 'durable', label: t('Survives a restart'), type: 'check', value: true, half: true, when: v => v.type !== 'stream' },
      { name: 'replicas', label: t('Replicas'), type: 'number', half: true, when: stream },
      { name: 'age', label: t('Keep messages for'), hint: t('A number and one of s, m, h, D, M, Y, like 7D'), half: true, when: stream },
      { name: 'bytes', label: t('Bytes at most'), type: 'number', hint: t('Without limits a stream grows until the disk is full'), half: true, when: stream },
      { name: 'hold', label: t('Bytes at most while subscriptions lag'), type: 'number', hint: t('Empty: retention does not wait for subscriptions'), half: true, when: stream },
      { name: 'subscribe', label: t('Subscribe to the stream'), hint: t('The queue then reads that stream, and holds no copies'), half: true, when: v => v.type !== 'stream' },
      { name: 'keep', label: t('Keep acknowledged messages for'), hint: t('For rewinding; an age like 24h'), half: true, when: stores },
      { name: 'offset', label: t('Begin at'), hint: t('first, last, an offset, or an age like 20m. Empty: the next message'), half: true, when: subscribes },
      { name: 'selector', label: t('Selector'), hint: "region = 'eu' AND price > 100", when: subscribes },
      { name: 'ttl', label: t('Messages live for, milliseconds'), type: 'number', half: true, when: other },
      { name: 'most', label: t('Messages at most'), type: 'number', half: true, when: other },
      { name: 'dlx', label: t('Exchange for dead letters'), half: true, when: other },
      { name: 'dlk', label: t('Their routing key'), hint: t('Empty: as each message came'), half: true, when: other },
      { name: 'group', label: t('Order by key'), hint: t('The header that has the key, or routing_key'), half: true, when: other },
      { name: 'unique', label: t('Leave out duplicates'), type: 'check', hint: t('By the header x-deduplication-header'), half: true, when: stores },
      { name: 'flight', label: t('Unacknowledged messages per key'), type: 'number', hint: t('Empty: 1, for strict order'), half: true, when: v => other(v) && !!v.group },
      { name: 'retry', label: t('While a message awaits a retry'), type: 'select', options: [['', t('its key is held')], ['pass', t('later ones pass')]], half: true, when: v => other(v) && !!v.group },
      { name: 'ids', label: t('Ids remembered at most'), type: 'number', hint: t('Both empty: while the message is in the queue'), half: true, when: v => stores(v) && v.unique },
      { name: 'window', label: t('Ids remembered for, milliseconds'), type: 'number', half: true, when: v => stores(v) && v.unique },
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
      if (v.subscribe) args['x-subscribe'] = v.subscribe;
      if (v.offset) args['x-stream-offset'] = /^\d+$/.test(v.offset) ? Number(v.offset) : v.offset;
      if (v.selector) args['x-selector'] = v.selector;
      if (v.keep) args['x-keep-acked'] = v.keep;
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
