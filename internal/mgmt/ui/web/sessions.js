// The tables about a connection of AMQP 1.0: its sessions, and their links.
import { html } from './dom.js';
import { path, usePoll } from './api.js';
import { count } from './format.js';
import { Badge, Name, Section, Table } from './components.js';
import { to } from './route.js';
import { t } from './text.js';

const rowsMax = 200; // a connection may have many thousands of links

const text = s => html`<bdi class="name" title=${s}>${s}</bdi>`;

// linksOf returns the links of a session, with the same members for both directions.
const linksOf = s => [
  ...s.incoming_links.map(l => ({ ...l, session: s.channel_number, sends: true, address: l.target_address, unsettled: l.unconfirmed_messages })),
  ...s.outgoing_links.map(l => ({ ...l, session: s.channel_number, address: l.source_address, unsettled: l.unsettled_deliveries })),
];

function address(l, vhost) {
  if (l.kind === 'anonymous') return html`<span class="soft">${t('Given by each message')}</span>`;
  if (l.kind === 'coordinator') return html`<span class="soft">${t('Transactions')}</span>`;
  return l.queue_name ? html`<${Name} href=${to('queues', vhost, l.queue_name)}>${l.address}<//>` : text(l.address);
}

const filters = l => text((l.filter || []).map(f => `${f.name}: ${typeof f.value === 'string' ? f.value : JSON.stringify(f.value)}`).join('; '));

const shown = all => all?.length > rowsMax && t('{from}–{to} of {all}', { from: 1, to: rowsMax, all: count(all.length) });

// SessionParts shows the sessions and the links of the connection c.
export function SessionParts({ c }) {
  const { data: sessions } = usePoll(path`connections/${c.name}/sessions`), links = sessions?.flatMap(linksOf);
  return html`
    <${Section} title=${t('Sessions')} hint=${shown(sessions)}>
      <${Table} label=${t('Sessions')} rows=${sessions?.slice(0, rowsMax)} id=${s => s.channel_number} columns=${[
        { name: 'number', label: t('Session'), get: s => html`<${Name} href=${to('channels', `${c.name} (${s.channel_number + 1})`)}>${String(s.channel_number)}<//>` },
        { name: 'senders', label: t('Senders'), num: true, width: 92, get: s => count(s.incoming_links.length) },
        { name: 'receivers', label: t('Receivers'), num: true, width: 92, get: s => count(s.outgoing_links.length) },
        { name: 'window', label: t('Window'), num: true, width: 130, narrow: false, get: s => count(s.remote_incoming_window), hint: t('Frames with messages that the client still accepts') },
        { name: 'unsettled', label: t('Unsettled'), num: true, width: 96, get: s => count(s.outgoing_unsettled_deliveries) },
      ]} />
    <//>
    <${Section} title=${t('Senders and receivers')} hint=${shown(links) || t('The links of the sessions')}>
      <${Table} label=${t('Senders and receivers')} rows=${links?.slice(0, rowsMax)} id=${l => l.session + '/' + l.handle} columns=${[
        { name: 'address', label: t('Address'), get: l => address(l, c.vhost) },
        { name: 'direction', label: t('Direction'), width: 110, get: l => html`<${Badge}>${l.sends ? t('sends') : l.kind === 'browser' ? t('browses') : t('receives')}<//>` },
        { name: 'session', label: t('Session'), num: true, width: 80, narrow: false, get: l => l.session },
        { name: 'name', label: t('Name'), narrow: false, get: l => text(l.link_name) },
        { name: 'filters', label: t('Filters'), narrow: false, get: filters },
        { name: 'credit', label: t('Credit'), num: true, width: 80, get: l => count(l.credit), hint: t('Messages that the link may still carry') },
        { name: 'unsettled', label: t('Unsettled'), num: true, width: 96, narrow: false, get: l => count(l.unsettled) },
      ]} />
    <//>`;
}
