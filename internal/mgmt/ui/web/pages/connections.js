// Clients of all protocols: those that are connected, refused or disconnected, and a single connection.
import { html } from '../dom.js';
import { path, usePoll } from '../api.js';
import { Chart, Spans, historyQuery, rates, times } from '../chart.js';
import { Client } from '../clients.js';
import { FindingsAbout } from '../findings.js';
import { bytes, count, protocolName, span as length, value, when } from '../format.js';
import { Badge, Button, Facts, Figures, List, Name, Page, Section, State, Table, Text, Time, ErrorMessage } from '../components.js';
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

const onlyRequests = c => ['Kafka', 'RocketMQ'].includes(c?.protocol);

const ownName = c => c?.client_name;
const address = c => c.name.split(' -> ')[0];

const fields = 'name,client_name,protocol,vhost,user,state,ssl,node,connected_at,recv_oct_details.rate,send_oct_details.rate,client_properties';

export const Connections = () => html`
  <${Page} title=${t('Clients')}>
    <${List} where=${vhost => (vhost ? path`vhosts/${vhost}/connections` : 'connections')} id=${c => c.node + c.name} label=${t('Clients')} search=${t('Name, protocol, user or address')}
      searchIn="client_name,user,container_id,protocol" fields=${fields} empty=${t('No client is connected.')} columns=${[
        { name: 'name', label: t('Name'), sort: 'client_name', get: c => html`<${Client} connection=${c.name} name=${ownName(c) || address(c)} />` },
        { name: 'protocol', label: t('Protocol'), sort: 'protocol', width: 116, get: c => html`<${Text}>${c.protocol}<//>` },
        { name: 'address', label: t('Address'), sort: 'name', width: 140, narrow: false, get: c => html`<bdi class="name" title=${c.name}>${address(c)}</bdi>` },
        { name: 'node', label: t('Node'), sort: 'node', width: 130, narrow: false, get: c => html`<${Text}>${c.node}<//>` },
        { name: 'user', label: t('User'), sort: 'user', width: 90, narrow: false, get: c => html`<${Text}>${c.user}<//>` },
        { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 70, narrow: false, get: c => html`<${Text}>${c.vhost}<//>` },
        { name: 'client', label: t('Client library'), width: 150, extra: true, get: c => html`<${Text}>${program(c)}<//>` },
        { name: 'state', label: t('State'), sort: 'state', width: 96, narrow: false, get: state },
        { name: 'tls', label: 'TLS', sort: 'ssl', width: 52, extra: true, get: c => (c.ssl ? t('yes') : t('no')) },
        { name: 'in', label: t('In /s'), hint: t('From client'), sort: 'recv_oct_details.rate', num: true, width: 76, narrow: false, get: c => bytes(c.recv_oct_details?.rate) },
        { name: 'out', label: t('Out /s'), hint: t('To client'), sort: 'send_oct_details.rate', num: true, width: 76, narrow: false, get: c => bytes(c.send_oct_details?.rate) },
        { name: 'age', label: t('Connected for'), sort: 'connected_at', num: true, width: 112, narrow: false, get: c => length(Date.now() - c.connected_at) },
      ]} />
  <//>`;

const disconnectColumns = () => [
  { name: 'name', label: t('Name'), sort: 'name', width: 170, get: d => (d.protocol === 'mqtt' && d.vhost ? html`<${Name} href=${to('devices', d.vhost, d.name)}>${d.name}<//>` : html`<${Text}>${d.name}<//>`) },
  { name: 'protocol', label: t('Protocol'), sort: 'protocol', width: 100, narrow: false, get: d => protocolName(d.protocol) },
  { name: 'address', label: t('Address'), sort: 'peer_host', width: 120, narrow: false, get: d => html`<${Text}>${d.peer_host}<//>` },
  { name: 'user', label: t('User'), sort: 'user', width: 96, narrow: false, get: d => html`<${Text}>${d.user}<//>` },
  { name: 'reason', label: t('Reason'), get: d => (d.reason ? html`<span class="few" lang="en" title=${d.reason}>${d.reason}</span>` : html`<span class="soft">${t('closed in good order')}</span>`) },
  { name: 'count', label: t('In a row'), sort: 'count', num: true, width: 96, get: d => count(d.count), hint: t('How often this has happened, without a long pause') },
  { name: 'at', label: t('Last'), sort: 'at', num: true, width: 110, narrow: false, get: d => html`<span title=${when(d.at)}>${t('{time} ago', { time: length(Date.now() - d.at) })}</span>` },
];

const disconnectID = d => [d.node, d.protocol, d.vhost, d.user, d.name, d.outcome].join('\n');

export const DisconnectTable = ({ rows }) => html`<${Table} label=${t('Disconnects')} rows=${rows} id=${disconnectID} columns=${disconnectColumns().slice(1)} />`;

const DisconnectList = ({ title, ...rest }) => html`
  <${Page} title=${title}>
    <${List} where=${vhost => (vhost ? path`disconnects/${vhost}` : 'disconnects')} id=${disconnectID} label=${title} firstDown columns=${disconnectColumns()}
      search=${t('Name, user or address')} searchIn="user,peer_host,reason" ...${rest} />
  <//>`;

export const Refused = () => html`<${DisconnectList} title=${t('Refused clients')} always=${{ has: 'refused' }} first="at" empty=${t('No client has been refused lately.')} />`;

export const Disconnects = () => html`<${DisconnectList} title=${t('Disconnects')} always=${{ lacks: 'refused' }} first="count" empty=${t('No client has lost its connection lately.')} />`;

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
  const { data: channels } = usePoll(error?.status === 404 || isStream(c) || hasSessions(c) || isMQTT(c) || onlyRequests(c) ? '' : own + '/channels');
  const gone = error?.status === 404, mine = c?.user === shared.user.name;
  return html`
    <${Page} title=${ownName(c) || name} kind=${c && !gone && html`${state(c)} ${isStream(c) && html`<${Badge}>${t('stream')}<//>`} ${hasSessions(c) && html`<${Badge}>AMQP 1.0<//>`} ${/MQTT|STOMP|Kafka|RocketMQ/.test(c.protocol) && html`<${Badge}>${c.protocol}<//>`} ${c.ssl && html`<${Badge}>TLS<//>`}`} path=${html`<a href="#/connections">${t('Clients')}</a>`}
      actions=${c && !gone && (may.administer || mine) && html`
        <${Button} danger onClick=${() => close(c)}>${t('Close')}<//>
        <${Button} danger onClick=${() => closeAll(c.user)}>${t('Close all connections of {name}', { name: c.user })}<//>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such connection, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${FindingsAbout} linked which=${f => c && (f.connection ? f.connection === name && f.node === c.node : !!f.client && f.client === ownName(c) && f.vhost === c.vhost)} />
      <${Figures} items=${[[t('From client'), bytes(c?.recv_oct_details?.rate), { unit: t('/s') }], [t('To client'), bytes(c?.send_oct_details?.rate), { unit: t('/s') }],
        ...(isStream(c) ? [[t('Publishers'), count(c.publishers)], [t('Consumers'), count(c.subscriptions)]] : isMQTT(c) || onlyRequests(c) ? [] : [[hasSessions(c) ? t('Sessions') : t('Channels'), count(c?.channels)]]),
        [t('Heartbeat'), !c ? '–' : c.timeout ? t('{n} s', { n: c.timeout }) : t('off')], [t('Connected for'), c ? length(Date.now() - c.connected_at) : '–']]} />
      <div class="bar-of-charts"><${Spans} /></div>
      <div class="charts one"><${Chart} title=${t('Bytes per second')} at=${times(c?.recv_oct_details)} write=${bytes}
        lines=${[{ label: t('From client'), colour: 'blue', values: rates(c?.recv_oct_details) }, { label: t('To client'), colour: 'teal', values: rates(c?.send_oct_details) }]} /></div>
      ${isStream(c) ? html`<${StreamParts} c=${c} />` : hasSessions(c) ? html`<${SessionParts} c=${c} />` : !isMQTT(c) && !onlyRequests(c) && html`<${Section} title=${t('Channels')}><${ChannelTable} rows=${channels} /><//>`}
      <${Section} title=${t('Details')}>
        ${c && html`<${Facts} items=${[[t('Address'), c.name], hasSessions(c) && [t('Container ID'), c.container_id], isMQTT(c) && [t('Session'), html`<${Name} href=${to('devices', c.vhost, ownName(c))}>${ownName(c)}<//>`], [t('User'), c.user], [t('Vhost'), c.vhost], [t('Node'), c.node], [t('Connected'), html`<${Time} at=${c.connected_at} />`],
          [t('Authentication'), c.auth_mechanism], c.ssl && [t('Encryption'), [c.ssl_protocol, c.ssl_cipher].filter(Boolean).join(', ')], c.peer_cert_subject && [t('Certificate'), c.peer_cert_subject],
          ...Object.entries(c.client_properties || {}).map(([k, v]) => [k, value(v)])]} />`}
      <//>`}
    <//>`;
}
