// Channels: all of them, those of a connection, and a single one.
import { html } from '../dom.js';
import { path, usePoll } from '../api.js';
import { Chart, Spans, historyQuery, rates, times } from '../chart.js';
import { Client } from '../clients.js';
import { FindingsAbout, unackedColumns } from '../findings.js';
import { count, rate } from '../format.js';
import { Badge, Button, Facts, Figures, List, Name, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { to } from '../route.js';
import { may, shared, useShared } from '../state.js';
import { t } from '../text.js';
import { close } from '../close.js';

const now = (c, n) => rate(c.message_stats?.[n + '_details']?.rate ?? 0);

const most = n => (n === 0 ? t('no limit') : count(n)); // 0 means no limit in AMQP

const columns = () => [
  { name: 'name', label: t('Name'), sort: 'name', get: c => html`<${Client} connection=${c.connection_details.name} name=${c.connection_details.client_name} channel=${c.number} />` },
  { name: 'user', label: t('User'), sort: 'user', width: 110, extra: true, get: c => html`<bdi class="name" title=${c.user}>${c.user}</bdi>` },
  { name: 'mode', label: t('Mode'), width: 106, narrow: false, get: mode },
  { name: 'state', label: t('State'), sort: 'state', width: 100, extra: true, get: state },
  { name: 'unacked', label: t('Unacked'), sort: 'messages_unacknowledged', num: true, width: 88, get: c => count(c.messages_unacknowledged), hint: t('Delivered, and not acknowledged yet') },
  { name: 'unconfirmed', label: t('Unconfirmed'), sort: 'messages_unconfirmed', num: true, width: 112, narrow: false, get: c => count(c.messages_unconfirmed), hint: t('Published, and not confirmed yet') },
  { name: 'prefetch', label: t('Prefetch'), sort: 'prefetch_count', num: true, width: 88, narrow: false, get: c => most(c.prefetch_count) },
  { name: 'consumers', label: t('Consumers'), sort: 'consumer_count', num: true, width: 98, narrow: false, get: c => count(c.consumer_count) },
  { name: 'in', label: t('In /s'), sort: 'message_stats.publish_details.rate', num: true, width: 72, get: c => now(c, 'publish') },
  { name: 'out', label: t('Out /s'), sort: 'message_stats.deliver_get_details.rate', num: true, width: 72, narrow: false, get: c => now(c, 'deliver_get') },
  { name: 'ack', label: t('Ack /s'), sort: 'message_stats.ack_details.rate', num: true, width: 76, narrow: false, get: c => now(c, 'ack') },
];

const mode = c => html`${c.confirm && html`<${Badge} title=${t('Publishers get confirms.')}>${t('confirms')}<//>`}${c.transactional && html`<${Badge}>${t('transactions')}<//>`}`;
const state = c => (c.state === 'running' ? html`<${State} kind="good">${t('running')}<//>` : html`<${State} kind=${c.state === 'flow' ? 'warn' : ''}>${c.state === 'flow' ? t('flow control') : c.state}<//>`);

export const ChannelTable = ({ rows }) => html`<${Table} label=${t('Channels')} rows=${rows} id=${c => c.name} columns=${columns().map(({ sort, ...c }) => c)} empty=${t('The connection has no channels.')} />`;

export const Channels = () => html`
  <${Page} title=${t('Channels')}>
    <${List} where=${vhost => (vhost ? path`vhosts/${vhost}/channels` : 'channels')} id=${c => c.node + c.name} label=${t('Channels')} search=${t('Name, user or address')} searchIn="connection_details.client_name,user" columns=${columns()} empty=${t('No client has a channel.')}
      fields=${'name,number,connection_details,node,user,confirm,transactional,state,messages_unacknowledged,messages_unconfirmed,prefetch_count,consumer_count,' +
        'message_stats.publish_details.rate,message_stats.deliver_get_details.rate,message_stats.ack_details.rate'} />
  <//>`;

export function Channel({ name }) {
  const { span } = useShared();
  const { data: c, error } = usePoll(path`channels/${name}` + '?' + historyQuery(span, 'msg_rates'));
  const gone = error?.status === 404, m = c?.message_stats, line = (label, colour, n) => ({ label, colour, values: rates(m?.[n + '_details']) });
  const { name: connection, client_name: client } = c?.connection_details ?? {};
  return html`
    <${Page} title=${client ? `${client} (${c.number})` : name} kind=${c && !gone && html`${state(c)} ${mode(c)}`}
      path=${html`<a href="#/channels">${t('Channels')}</a>${connection && html` › <a href=${to('connections', connection)}><bdi>${client ?? connection}</bdi></a>`}`}
      actions=${c && !gone && (may.administer || c.user === shared.user.name) && html`<${Button} danger onClick=${() => close({ name: connection, user: c.user, node: c.node })}>${t('Close its connection')}<//>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such channel, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${FindingsAbout} linked which=${f => c && f.connection === connection && f.node === c.node} />
      <${Figures} items=${[[t('Published'), c ? now(c, 'publish') : '–', { unit: t('/s') }], [t('Delivered'), c ? now(c, 'deliver_get') : '–', { unit: t('/s') }], [t('Acknowledged'), c ? now(c, 'ack') : '–', { unit: t('/s') }],
        [t('Unacked'), count(c?.messages_unacknowledged)], [t('Unconfirmed'), count(c?.messages_unconfirmed)], [t('Prefetch'), most(c?.prefetch_count)]]} />
      <div class="bar-of-charts"><${Spans} /></div>
      <div class="charts one"><${Chart} title=${t('Messages per second')} at=${times(m?.publish_details || m?.ack_details)}
        lines=${[line(t('Published'), 'blue', 'publish'), line(t('Delivered'), 'teal', 'deliver_get'), line(t('Acknowledged'), 'amber', 'ack')]} /></div>
      <${Section} title=${t('Consumers')}>
        <${Table} label=${t('Consumers')} rows=${c && (c.consumer_details || [])} id=${k => k.consumer_tag} empty=${t('The channel has no consumers.')} columns=${[
          { name: 'tag', label: t('Consumer tag'), get: k => html`<bdi class="name">${k.consumer_tag}</bdi>` },
          { name: 'queue', label: t('Queue'), get: k => html`<${Name} href=${to('queues', k.queue.vhost, k.queue.name)}>${k.queue.name}<//>` },
          { name: 'prefetch', label: t('Prefetch'), num: true, width: 90, narrow: false, get: k => ('credit' in k ? t('credit {n}', { n: count(k.credit) }) : most(k.prefetch_count)) },
          ...unackedColumns(),
          { name: 'acks', label: t('Ack required'), width: 120, narrow: false, get: k => (k.ack_required ? t('yes') : t('no')) },
        ]} />
      <//>
      <${Section} title=${t('Details')}>${c && html`<${Facts} items=${[[t('Address'), connection], [t('User'), c.user], [t('Vhost'), c.vhost], [t('Node'), c.node],
        [t('Uncommitted messages'), count(c.messages_uncommitted)], [t('Global prefetch'), most(c.global_prefetch_count)]]} />`}<//>`}
    <//>`;
}
