// Groups, subscriptions and consumers of streams, sorted by their lag.
import { html } from '../dom.js';
import { path } from '../api.js';
import { Client } from '../clients.js';
import { count } from '../format.js';
import { List, Name, Page, State } from '../components.js';
import { to } from '../route.js';
import { t } from '../text.js';

const kinds = () => ({ group: t('group'), kafka_group: t('Kafka group'), rocketmq_group: t('RocketMQ group'), subscription: t('subscription'), consumer: t('consumer') });

const text = s => html`<bdi class="name" title=${s}>${s}</bdi>`;

// LagList lists the readers at where(vhost). Without vhosts all readers are in one vhost.
export const LagList = ({ where, vhosts }) => html`
  <${List} where=${where} vhosts=${vhosts} first="lag" firstDown label=${t('Consumer lag')} search=${t('Name, stream or client')} searchIn="stream,client_name,user"
    id=${r => [r.kind, r.vhost, r.stream, r.name, r.user, r.connection_name].join('\n')} empty=${t('No group, subscription or consumer reads a stream.')}
    filters=${[
      { name: 'lagging', label: t('lagging'), ask: { has: 'lag' } },
      { name: 'stored', label: t('groups and subscriptions'), ask: { lacks: 'connection_name' } },
      { name: 'connected', label: t('consumers'), ask: { has: 'connection_name' } },
    ]}
    columns=${[
      { name: 'name', label: t('Name'), sort: 'name', get: r => (r.kind === 'subscription' ? html`<${Name} href=${to('queues', r.vhost, r.name)}>${r.name}<//>`
        : r.kind.endsWith('_group') ? html`<${Name} href=${to('groups', r.vhost, r.kind.replace('_group', ''), r.name)}>${r.name}<//>` : text(r.name)) },
      { name: 'kind', label: t('Type'), sort: 'kind', width: 140, narrow: false, get: r => kinds()[r.kind], hint: t('A group is a name with a stored offset') },
      { name: 'stream', label: t('Stream'), sort: 'stream', get: r => html`<${Name} href=${to('queues', r.vhost, r.stream)}>${r.stream}<//>` },
      vhosts && { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 96, narrow: false, get: r => text(r.vhost) },
      { name: 'client', label: t('Client or user'), narrow: false, get: r => (r.connection_name ? html`<${Client} connection=${r.connection_name} name=${r.client_name} />` : text(r.user)) },
      { name: 'offset', label: t('Next offset'), sort: 'offset', num: true, width: 120, narrow: false, get: r => count(r.offset) },
      { name: 'lag', label: t('Lag'), sort: 'lag', num: true, width: 110, hint: t('Messages from the next offset to the end of the stream'),
        get: r => (r.lag == null ? html`<${State} kind="bad">${t('unknown')}<//>` : count(r.lag)) },
    ].filter(Boolean)} />`;

export const Lag = () => html`
  <${Page} title=${t('Lag by partition')}>
    <${LagList} vhosts where=${vhost => (vhost ? path`stream/lag/${vhost}` : 'stream/lag')} />
  <//>`;
