// The tables about clients of the stream protocol: publishers, consumers, and the tracking records that a stream keeps
// for them.
import { html } from './dom.js';
import { path, usePoll } from './api.js';
import { Client } from './clients.js';
import { count } from './format.js';
import { Name, Section, State, Table } from './components.js';
import { to } from './route.js';
import { t } from './text.js';

const text = s => html`<bdi class="name" title=${s}>${s}</bdi>`;

const streamColumn = () => ({ name: 'stream', label: t('Stream'), get: r => html`<${Name} href=${to('queues', r.queue.vhost, r.queue.name)}>${r.queue.name}<//>` });

const connectionColumn = () => ({ name: 'connection', label: t('Connection'), get: r => html`<${Client} connection=${r.connection_details.name} name=${r.connection_details.client_name} />` });

// PublisherTable shows the publishers of a connection or, with ofStream, those of a stream.
export const PublisherTable = ({ rows, ofStream }) => html`
  <${Table} label=${t('Publishers')} rows=${rows} id=${p => p.connection_details.name + '\n' + p.publisher_id} columns=${[
    ofStream ? connectionColumn() : streamColumn(),
    { name: 'id', label: 'ID', num: true, width: 56, narrow: false, get: p => p.publisher_id },
    { name: 'reference', label: t('Name'), get: p => text(p.reference), hint: t('The stream drops repeated messages of a publisher with a name') },
    { name: 'published', label: t('Published'), num: true, width: 120, get: p => count(p.published) },
    { name: 'confirmed', label: t('Confirmed'), num: true, width: 120, narrow: false, get: p => count(p.confirmed) },
    { name: 'errored', label: t('Refused'), num: true, width: 100, narrow: false, get: p => count(p.errored) },
  ]} />`;

// ConsumerTable shows the subscriptions of a connection.
export const ConsumerTable = ({ rows }) => html`
  <${Table} label=${t('Consumers')} rows=${rows} id=${c => c.subscription_id} columns=${[
    streamColumn(),
    { name: 'id', label: 'ID', num: true, width: 56, narrow: false, get: c => c.subscription_id },
    { name: 'reference', label: t('Name'), narrow: false, get: c => text(c.properties.name) },
    { name: 'consumed', label: t('Delivered'), num: true, width: 120, narrow: false, get: c => count(c.consumed) },
    { name: 'offset', label: t('Offset'), num: true, width: 120, narrow: false, get: c => (c.active ? count(c.offset) : '–') },
    { name: 'lag', label: t('Lag'), num: true, width: 100, get: c => (c.active ? count(c.offset_lag) : '–'), hint: t('Messages that the consumer has not received yet') },
    { name: 'credits', label: t('Credit'), num: true, width: 76, narrow: false, get: c => count(c.credits), hint: t('Chunks that the consumer has requested') },
    { name: 'state', label: t('State'), width: 88, get: c => (c.active ? html`<${State} kind="good">${t('active')}<//>` : html`<${State}>${t('waiting')}<//>`) },
  ]} />`;

const rowsMax = 100; // a stream may have many thousands of names

// TrackingTable shows the values of an object by name, in the given columns, unless there are none.
function TrackingTable({ title, hint, values, columns }) {
  const all = Object.entries(values || {});
  return all.length > 0 && html`
    <${Section} title=${title} hint=${all.length > rowsMax ? t('{from}–{to} of {all}', { from: 1, to: rowsMax, all: count(all.length) }) : hint}>
      <${Table} label=${title} rows=${all.slice(0, rowsMax)} id=${([name]) => name} columns=${[{ name: 'name', label: t('Name'), get: ([name]) => text(name) }, ...columns]} />
    <//>`;
}

// StreamSections shows a stream's publishers, stored offsets and publishing ids. Sections without rows are left out,
// because clients of AMQP cause none.
export function StreamSections({ q }) {
  const { data: publishers } = usePoll(path`stream/publishers/${q.vhost}/${q.name}`);
  const { data: tracking } = usePoll(path`stream/${q.vhost}/${q.name}/tracking`);
  const after = offset => q.stream && Math.max(0, q.stream.next_offset - 1 - offset);
  return html`
    ${publishers?.length > 0 && html`<${Section} title=${t('Publishers')} hint=${t('Of the stream protocol')}><${PublisherTable} rows=${publishers} ofStream /><//>`}
    <${TrackingTable} title=${t('Stored offsets')} hint=${t('Consumers continue after them')} values=${tracking?.offsets} columns=${[
      { name: 'offset', label: t('Offset'), num: true, width: 120, get: ([, offset]) => count(offset) },
      { name: 'lag', label: t('Lag'), num: true, width: 100, get: ([, offset]) => count(after(offset)), hint: t('Messages after this offset') },
    ]} />
    <${TrackingTable} title=${t('Publishing IDs')} hint=${t('The highest ID of each named publisher')} values=${tracking?.writers} columns=${[
      { name: 'id', label: 'ID', num: true, width: 220, get: ([, id]) => count(id) },
    ]} />`;
}
