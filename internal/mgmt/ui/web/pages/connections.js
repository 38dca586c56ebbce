// Connections: all of them, a single one, and closing them.
import { html } from '../dom.js';
import { path, usePoll } from '../api.js';
import { Chart, Spans, historyQuery, rates, times } from '../chart.js';
import { Client } from '../clients.js';
import { ClientFindings } from '../findings.js';
import { bytes, count, rate, span as length, value } from '../format.js';
import { Badge, Button, Facts, Figures, List, Name, Page, Section, State, Time, ErrorMessage } from '../components.js';
import { to } from '../route.js';
import { may, shared, useShared } from '../state.js';
import { t } from '../text.js';
import { close, closeAll } from '../close.js';
import { SessionParts } from '../sessions.js';
import { ConsumerTable, PublisherTable } from '../streamclients.js';
import { ChannelTable } from './channels.js';

const state = c => (c.state === 'running' ? html`<${State} kind="good">${t('running')}<//>` : c.state === 'blocked' || c.state === 'blocking' ? html`<${State} kind="bad">${t('blocked')}<//>`
  : c.state === 'flow' ? html`<${State} kind="warn">${t('flow control')}<//>`
  : c.state === 'throttled' ? html`<${State} kind="warn">${t('throttled')}<//>` : html`<${State}>${c.state}<//>`);

const program = c => [c.client_properties?.product, c.client_properties?.version].filter(v => typeof v === 'string').join(' ');

const isStream = c => c?.protocol === 'stream';

const hasSessions = c => c?.protocol === 'AMQP 1-0';

const isMQTT = c => !!c?.protocol?.includes('MQTT');

const isKafka = c => c?.protocol === 'Kafka';

const ownName = c => (isMQTT(c) ? c.client_properties.client_id : c?.user_provided_name);

const searchIn = 'user_provided_name,user,container_id,client_properties.client_id';

const address = c => c.name.split(' -> ')[0];

const fields = 'name,user_provided_name,vhost,user,state,ssl,node,connected_at,recv_oct_details.rate,send_oct_details.rate,client_properties';

// columns returns the columns of a list of connections, with those that only this list has.
const columns = (...own) => [
  { name: 'name', label: t('Name'), sort: 'user_provided_name', get: c => html`<${Client} connection=${c.name} name=${ownName(c) || address(c)} />` },
  { name: 'address', label: t('Address'), sort: 'name', width: 156, narrow: false, get: c => html`<bdi class="name" title=${c.name}>${address(c)}</bdi>` },
  { name: 'node', label: t('Node'), sort: 'node', width: 136, narrow: false, get: c => html`<bdi class="name" title=${c.node}>${c.node}</bdi>` },
  { name: 'user', label: t('User'), sort: 'user', width: 96, get: c => html`<bdi class="name" title=${c.user}>${c.user}</bdi>` },
  { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 80, narrow: false, get: c => html`<bdi class="name" title=${c.vhost}>${c.vhost}</bdi>` },
  { name: 'client', label: t('Client library'), width: 150, extra: true, get: c => html`<bdi class="name" title=${program(c)}>${program(c)}</bdi>` },
  { name: 'state', label: t('State'), sort: 'state', width: 100, narrow: false, get: state },
  { name: 'tls', label: 'TLS', sort: 'ssl', width: 52, extra: true, get: c => (c.ssl ? t('yes') : t('no')) },
  ...own,
  { name: 'in', label: t('In /s'), hint: t('From client'), sort: 'recv_oct_details.rate', num: true, width: 76, narrow: false, get: c => bytes(c.recv_oct_details?.rate) },
  { name: 'out', label: t('Out /s'), hint: t('To client'), sort: 'send_oct_details.rate', num: true, width: 76, narrow: false, get: c => bytes(c.send_oct_details?.rate) },
  { name: 'age', label: t('Connected for'), sort: 'connected_at', num: true, width: 112, narrow: false, extra: own.length > 1, get: c => length(Date.now() - c.connected_at) },
];

export const Connections = () => html`
  <${Page} title=${t('Connections')}>
    <${List} where=${vhost => (vhost ? path`vhosts/${vhost}/connections` : 'connections')} id=${c => c.node + c.name} label=${t('Connections')} search=${t('Name, user or address')} searchIn=${searchIn}
      fields=${fields + ',channels,protocol'} empty=${t('No client is connected.')}
      columns=${columns({ name: 'channels', label: t('Channels'), sort: 'channels', num: true, width: 92, get: c => (isStream(c) ? html`<${Badge}>${t('stream')}<//>` : isMQTT(c) ? html`<${Badge}>MQTT<//>` : isKafka(c) ? html`<${Badge}>Kafka<//>` : count(c.channels)) })} />
  <//>`;

export const StreamConnections = () => html`
  <${Page} title=${t('Stream connections')}>
    <${List} where=${vhost => (vhost ? path`stream/connections/${vhost}` : 'stream/connections')} id=${c => c.node + c.name} label=${t('Stream connections')} search=${t('Name, user or address')} searchIn=${searchIn}
      fields=${fields + ',publishers,subscriptions'} empty=${t('No client of the stream protocol is connected.')}
      columns=${columns(
        { name: 'publishers', label: t('Publishers'), sort: 'publishers', num: true, width: 92, narrow: false, get: c => count(c.publishers) },
        { name: 'consumers', label: t('Consumers'), sort: 'subscriptions', num: true, width: 98, get: c => count(c.subscriptions) },
      )} />
  <//>`;

// StreamParts shows the publishers and the consumers of a connection of the stream protocol.
function StreamParts({ c }) {
  const own = path`stream/connections/${c.vhost}/${c.name}`;
  const { data: publishers } = usePoll(own + '/publishers'), { data: consumers } = usePoll(own + '/consumers');
  return html`
    <${Section} title=${t('Publishers')}><${PublisherTable} rows=${publishers} /><//>
    <${Section} title=${t('Consumers')}><${ConsumerTable} rows=${consumers} /><//>`;
}

export function Connection({ name }) {
  const { span } = useShared(), own = path`connections/${name}`;
  const { data: c, error } = usePoll(own + '?' + historyQuery(span, 'data_rates'));
  const { data: channels } = usePoll(error?.status === 404 || isStream(c) || hasSessions(c) || isMQTT(c) || isKafka(c) ? '' : own + '/channels');
  const gone = error?.status === 404, mine = c?.user === shared.user.name;
  return html`
    <${Page} title=${ownName(c) || name} kind=${c && !gone && html`${state(c)} ${isStream(c) && html`<${Badge}>${t('stream')}<//>`} ${hasSessions(c) && html`<${Badge}>AMQP 1.0<//>`} ${/MQTT|STOMP|Kafka/.test(c.protocol) && html`<${Badge}>${c.protocol}<//>`} ${c.ssl && html`<${Badge}>TLS<//>`}`} path=${html`<a href="#/connections">${t('Connections')}</a>`}
      actions=${c && !gone && (may.administer || mine) && html`
        <${Button} danger onClick=${() => close(c)}>${t('Close')}<//>
        <${Button} danger onClick=${() => closeAll(c.user)}>${t('Close all connections of {name}', { name: c.user })}<//>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such connection, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${ClientFindings} connection=${name} node=${c?.node} />
      <${Figures} items=${[[t('From client'), bytes(c?.recv_oct_details?.rate), { unit: t('/s') }], [t('To client'), bytes(c?.send_oct_details?.rate), { unit: t('/s') }],
        ...(isStream(c) ? [[t('Publishers'), count(c.publishers)], [t('Consumers'), count(c.subscriptions)]] : isMQTT(c) || isKafka(c) ? [] : [[hasSessions(c) ? t('Sessions') : t('Channels'), count(c?.channels)]]),
        [t('Heartbeat'), !c ? '–' : c.timeout ? t('{n} s', { n: c.timeout }) : t('off')], [t('Connected for'), c ? length(Date.now() - c.connected_at) : '–']]} />
      <div class="bar-of-charts"><${Spans} /></div>
      <div class="charts one"><${Chart} title=${t('Bytes per second')} at=${times(c?.recv_oct_details)} write=${bytes}
        lines=${[{ label: t('From client'), colour: 'blue', values: rates(c?.recv_oct_details) }, { label: t('To client'), colour: 'teal', values: rates(c?.send_oct_details) }]} /></div>
      ${isStream(c) ? html`<${StreamParts} c=${c} />` : hasSessions(c) ? html`<${SessionParts} c=${c} />` : !isMQTT(c) && !isKafka(c) && html`<${Section} title=${t('Channels')}><${ChannelTable} rows=${channels} /><//>`}
      <${Section} title=${t('Details')}>
        ${c && html`<${Facts} items=${[[t('Address'), c.name], hasSessions(c) && [t('Container ID'), c.container_id], isMQTT(c) && [t('Session'), html`<${Name} href=${to('mqtt-sessions', c.vhost, ownName(c))}>${ownName(c)}<//>`], [t('User'), c.user], [t('Vhost'), c.vhost], [t('Node'), c.node], [t('Connected'), html`<${Time} at=${c.connected_at} />`],
          [t('Authentication'), c.auth_mechanism], c.ssl && [t('Encryption'), [c.ssl_protocol, c.ssl_cipher].filter(Boolean).join(', ')], c.peer_cert_subject && [t('Certificate'), c.peer_cert_subject],
          ...Object.entries(c.client_properties || {}).map(([k, v]) => [k, value(v)])]} />`}
      <//>`}
    <//>`;
}
