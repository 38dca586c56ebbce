// Devices: the sessions of MQTT.
import { html } from '../dom.js';
import { call, path, query, usePoll } from '../api.js';
import { Client } from '../clients.js';
import { openDialog, confirmField } from '../dialog.js';
import { FindingsAbout } from '../findings.js';
import { count, span } from '../format.js';
import { Badge, Button, Facts, Figures, List, Name, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { to } from '../route.js';
import { t } from '../text.js';
import { DisconnectTable } from './connections.js';

const text = s => html`<bdi class="name" title=${s}>${s}</bdi>`;

const state = s => (s.connected ? html`<${State} kind="good">${t('connected')}<//>` : html`<${State}>${t('offline')}<//>`);

const expiry = s => (!s.persistent ? t('at once') : s.expiry_interval === 'infinity' ? t('never') : span(s.expiry_interval * 1000));

export const Devices = () => html`
  <${Page} title=${t('Devices')}>
    <${List} where=${vhost => (vhost ? path`mqtt/sessions/${vhost}` : 'mqtt/sessions')} id=${s => s.vhost + '\n' + s.name} label=${t('Devices')} search=${t('Client ID')}
      empty=${t('No MQTT client has a session.')} fields="name,vhost,node,persistent,expiry_interval,messages,connected,subscription_count" filters=${[
        { name: 'connected', label: t('connected'), ask: { has: 'connected' } },
        { name: 'offline', label: t('offline'), ask: { lacks: 'connected' } },
      ]} columns=${[
        { name: 'name', label: t('Client ID'), sort: 'name', get: s => html`<${Name} href=${to('devices', s.vhost, s.name)}>${s.name}<//>` },
        { name: 'state', label: t('State'), sort: 'connected', width: 110, get: state },
        { name: 'subscriptions', label: t('Subscriptions'), sort: 'subscription_count', num: true, width: 120, narrow: false, get: s => count(s.subscription_count) },
        { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 80, narrow: false, get: s => text(s.vhost) },
        { name: 'node', label: t('Node'), sort: 'node', width: 136, narrow: false, hint: t('The node that leads the queue'), get: s => text(s.node) },
        { name: 'expiry', label: t('Expiry'), sort: 'expiry_interval', num: true, width: 100, narrow: false, hint: t('After the last connection has ended'), get: expiry },
        { name: 'messages', label: t('Messages'), sort: 'messages', num: true, width: 94, get: s => count(s.messages) },
      ]} />
    <p class="soft">${t('A device that has neither a subscription nor a persistent session is only under Clients. Those that keep reconnecting:')} <a href="#/disconnects">${t('Disconnects')}</a></p>
  <//>`;

const toSessions = () => html`<a href=${to('devices')}>${t('Devices')}</a>`;

export function Device({ vhost, name }) {
  const own = path`mqtt/sessions/${vhost}/${name}`, { data: s, error } = usePoll(own);
  const gone = error?.status === 404, c = s?.connection_details;
  const { data: past } = usePoll(path`disconnects/${vhost}` + query({ client: name, sort: 'at', sort_reverse: 'true' }));
  const rows = s && [...s.subscriptions, ...(s.shared_subscriptions ?? []).map(filter => ({ filter, shared: true }))];
  return html`
    <${Page} title=${name} kind=${s && !gone && state(s)} path=${toSessions()}
      actions=${s && !gone && html`<${Button} danger onClick=${() => remove(own, s)}>${t('Delete')}<//>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such session, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${FindingsAbout} which=${f => f.client === name && f.vhost === vhost} />
      <${Figures} items=${[[t('Ready'), count(s?.messages_ready)], [t('Unacknowledged'), count(s?.messages_unacknowledged)], [t('Expiry'), s ? expiry(s) : '–']]} />
      <${Section} title=${t('Subscriptions')}>
        <${Table} label=${t('Subscriptions')} rows=${rows} id=${r => [r.filter, r.exchange, r.qos].join('\n')} columns=${[
          { name: 'filter', label: t('Topic filter'), get: r => (r.shared ? html`<${Name} href=${to('queues', vhost, 'mqtt-subscription-' + r.filter)}>${r.filter}<//>` : text(r.filter)) },
          { name: 'qos', label: 'QoS', num: true, width: 60, get: r => r.qos ?? '–' },
          { name: 'identifier', label: 'ID', num: true, width: 100, narrow: false, get: r => r.identifier || '–' },
          { name: 'options', label: t('Options'), narrow: false, get: r => html`${r.no_local && html`<${Badge}>No Local<//>`} ${r.retain_as_published && html`<${Badge}>Retain As Published<//>`}` },
        ]} />
      <//>
      ${past?.length > 0 && html`<${Section} title=${t('Last disconnect')}><${DisconnectTable} rows=${past} /><//>`}
      <${Section} title=${t('Details')}>
        ${s && html`<${Facts} items=${[[t('Vhost'), s.vhost], [t('Node'), s.node],
          c && [t('Connection'), html`<${Client} connection=${c.name} />`], c && [t('Connected to'), c.node], c && [t('User'), c.user],
          ...s.queues.map(q => ['QoS ' + q.at(-1), html`<${Name} href=${to('queues', vhost, q)}>${q}<//>`])]} />`}
      <//>`}
    <//>`;
}

const remove = (own, s) => openDialog({
  title: t('Delete the session {name}', s), danger: true, action: t('Delete'), fields: [confirmField(s.name)], nextPage: () => to('devices'),
  text: t('Permanently deletes its subscriptions and its messages. A connected client is disconnected.'),
  run: () => call('DELETE', own),
});
