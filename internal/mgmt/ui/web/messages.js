// Dialogs for publishing a message, for taking messages out of a queue, and for displaying one.
import { html, useEffect, useState } from './dom.js';
import { call, path, query } from './api.js';
import { openDialog, watchView } from './dialog.js';
import { bytes, count, exchange as called } from './format.js';
import { Badge, Button, Time, ErrorMessage } from './components.js';
import { t } from './text.js';
import { transfer } from './transfer.js';

// publish opens the dialog for publishing a message to an exchange. With fixed the routing key cannot be changed,
// because the message is for one queue.
export function publish({ vhost, exchange, key = '', fixed }) {
  openDialog({
    title: fixed ? t('Publish to {name}', { name: key }) : t('Publish to {name}', { name: called(exchange) }), action: t('Publish'), wide: true,
    fields: [
      !fixed && { name: 'key', label: t('Routing key'), value: key },
      { name: 'payload', label: t('Message'), type: 'area' },
      { name: 'content_type', label: t('Content type'), half: true },
      { name: 'persistent', label: t('Persistent (delivery mode 2)'), type: 'check', value: true, half: true },
      { name: 'headers', label: t('Headers'), type: 'json', hint: '{"tenant": "acme"}', half: true },
      { name: 'more', label: t('Other properties'), type: 'json', hint: '{"correlation_id": "7", "reply_to": "answers", "expiration": "60000"}', half: true },
    ].filter(Boolean),
    async run(v) {
      const properties = { ...v.more, delivery_mode: v.persistent ? 2 : 1 };
      if (v.content_type) properties.content_type = v.content_type;
      if (Object.keys(v.headers).length) properties.headers = v.headers;
      const { routed } = await call('POST', path`exchanges/${vhost}/${exchange || 'amq.default'}/publish`,
        { routing_key: fixed ? key : v.key, payload: v.payload, payload_encoding: 'string', properties });
      if (!routed) throw new Error(t('The message was not routed: no binding matches.'));
      return t('Published.');
    },
  });
}

export const maxShownBytes = 50000; // maximum number of bytes of a message to display

// getMessages opens the dialog for taking messages out of a queue. There is a page for viewing them without consuming.
export const getMessages = (vhost, name, partition) => openDialog({ title: t('Get messages from {name}', { name }), text: partition && t('Only messages of partition {partition}.', { partition }), wide: true, body: () => html`<${Take} vhost=${vhost} name=${name} partition=${partition} />` });

function Take({ vhost, name, partition }) {
  const [got, setGot] = useState(null), [error, setError] = useState(null), [busy, setBusy] = useState(false);
  const [many, setMany] = useState(1), [ackMode, setAckMode] = useState('ack_requeue_false');
  const go = async () => {
    setBusy(true);
    setError(null);
    try {
      setGot(await call('POST', path`queues/${vhost}/${name}/get` + query({ partition }), { count: Number(many) || 1, ackmode: ackMode, encoding: 'auto', truncate: maxShownBytes }, { exact: true }));
    } catch (e) {
      setError(e);
    }
    setBusy(false);
  };
  return html`
    <div class="tools">
      <label>${t('Messages')} <input type="number" min="1" max="500" value=${many} onInput=${e => setMany(e.target.value)} /></label>
      <label>${t('Ack mode')} <select value=${ackMode} onChange=${e => setAckMode(e.target.value)}>
        <option value="ack_requeue_false">${t('Acknowledge: remove from the queue')}</option>
        <option value="reject_requeue_false">${t('Reject: drop or dead-letter')}</option>
      </select></label>
      <${Button} danger disabled=${busy} onClick=${go}>${t('Get and remove')}<//>
    </div>
    <p class="soft">${t('This removes the messages from the queue. Copy what you need before you close the dialog.')}</p>
    <${ErrorMessage} error=${error} />
    <div class="messages" aria-live="polite">
      ${got && !got.length && html`<p>${t('No message is ready.')}</p>`}
      ${got?.map((m, i) => html`<${Message} key=${i} m=${m} n=${i + 1} />`)}
    </div>`;
}

// open opens the dialog with one message of a queue, as found by the queue's page.
export const open = (vhost, name, partition, m) => openDialog({ title: t('Message {n}', { n: count(number(m)) }), wide: true, body: () => html`<${One} vhost=${vhost} name=${name} partition=${partition} found=${m} />` });

// show opens the dialog with a message whose contents are loaded already.
export const show = (title, m) => openDialog({ title, wide: true, body: () => html`<div class="messages"><${Message} m=${m} /></div>` });

// number returns the offset of a message in a stream, and the position of any other.
export const number = m => m.offset ?? m.position;

function One({ vhost, name, partition, found }) {
  const stream = 'offset' in found;
  const [m, setMessage] = useState(null), [error, setError] = useState(null);
  const load = whole => call('GET', path`queues/${vhost}/${name}/messages` + query({ partition, id: found.id, truncate: whole ? '' : maxShownBytes }), undefined, { exact: true })
    .then(a => a.messages[0] || Promise.reject(new Error(t('The message is no longer in the queue.'))));
  useEffect(() => { load().then(setMessage, setError); }, []);
  const edit = async () => {
    const unchanged = watchView();
    try {
      const all = await load(true);
      if (!unchanged()) return;
      // Omit user_id, as a copy must not claim to be from another user.
      const { user_id: _, ...properties } = Array.isArray(all.properties) ? {} : all.properties;
      transfer({ vhost, name, partition, stream, what: { messages: [found.id] }, dead: !!death(all), edited: { payload: all.payload, encoding: all.payload_encoding, properties } });
    } catch (e) {
      setError(e);
    }
  };
  const move = () => transfer({ vhost, name, partition, stream, what: { messages: [found.id] }, dead: !!death(m) });
  return html`
    <${ErrorMessage} error=${error} />
    <div class="messages">${m && html`<${Message} m=${m} n=${number(found)} actions=${html`<${Button} onClick=${move}>${stream ? t('Copy …') : t('Move or copy …')}<//> <${Button} onClick=${edit}>${t('Edit and send …')}<//>`} />`}</div>`;
}

// sentFields returns the names and values in the sections of AMQP 1.0. A section that is too large is a string.
const sentFields = sections => Object.entries(sections).flatMap(([section, fields]) => (typeof fields === 'string' ? [[section, fields]]
  : Object.entries(fields).map(([k, v]) => [section === 'properties' ? k : `${section}.${k}`, v])));

// The headers that repeat what the first line says about a topic's record.
const inRecordHead = ['x-kafka-key', 'x-stream-offset'];

export function Message({ m, n, actions }) {
  const { headers: all, ...rest } = Array.isArray(m.properties) ? {} : m.properties;
  const headers = Object.fromEntries(Object.entries(all || {}).filter(([name]) => m.partition == null || !inRecordHead.includes(name)));
  const [format, setFormat] = useState('');
  return html`
    <article>
      <header>${n != null && html`<b>${count(n)}</b>`} ${m.partition != null ? html`<span>${t('Partition')} ${m.partition}</span> <span>${t('Offset')} ${count(m.offset)}</span> <span>${t('Key')} <code><bdi>${m.key ?? '–'}</bdi></code></span>`
        : html`<span>${t('Exchange')} <bdi>${called(m.exchange)}</bdi></span> <span>${t('Routing key')} <code><bdi>${m.routing_key}</bdi></code></span>`}
        <span>${bytes(m.payload_bytes)}</span> ${m.timestamp > 0 && html`<${Time} at=${m.timestamp} />`} ${m.due_at && html`<span>${t('Due at')} <${Time} at=${m.due_at} /></span>`} ${m.redelivered && html`<${Badge}>${t('redelivered')}<//>`}</header>
      ${[...Object.entries(rest), ...Object.entries(headers).map(([k, v]) => [t('header {k}', { k }), v])].length > 0 && html`
        <dl class="facts">${Object.entries(rest).map(([k, v]) => html`<div key=${k}><dt>${k}</dt><dd><bdi>${text(v)}</bdi></dd></div>`)}
        ${Object.entries(headers).map(([k, v]) => html`<div key=${'h' + k}><dt>${t('header {k}', { k })}</dt><dd><bdi>${text(v)}</bdi></dd></div>`)}</dl>`}
      ${m.amqp10 && Object.keys(m.amqp10).length > 0 && html`
        <p class="soft">${t('As it was published over AMQP 1.0')}</p>
        <dl class="facts">${sentFields(m.amqp10).map(([k, v], i) => html`<div key=${i}><dt>${k}</dt><dd><bdi>${text(v)}</bdi></dd></div>`)}</dl>`}
      <div class="tools">
        <label>${t('Format')} <select value=${format} onChange=${e => setFormat(e.target.value)}>
          <option value="">${t('Auto')}</option><option value="text">${t('Text')}</option><option value="json">JSON</option><option value="hex">${t('Hex')}</option>
        </select></label> ${m.decoded && html`<${Badge} kind="on">${formatOf(m.decoded)}<//>`} ${actions}
      </div>
      <pre tabindex="0">${body(m, format)}</pre>
      ${m.decoding_error && html`<p class="soft">${t('Shown as bytes:')} <span lang="en">${m.decoding_error}</span></p>`}
      ${m.payload_bytes > maxShownBytes && html`<p class="soft">${t('Only the beginning is shown.')}</p>`}
    </article>`;
}

const formatOf = ({ format, schema_id: id }) => {
  const name = { avro: 'Avro', protobuf: 'Protobuf', json: 'JSON' }[format];
  return id ? t('{name}, schema {id}', { name, id }) : t('{name}, without a schema', { name });
};

const isBinary = m => m.payload_encoding === 'base64' || !!m.decoding_error;

// death is where and why a message was dead-lettered last: {queue, reason}.
export function death(m) {
  const last = m.properties?.headers?.['x-death']?.[0];
  return last?.queue && typeof last.queue === 'string' ? { queue: last.queue, reason: text(last.reason) } : null;
}

// preview is the beginning of a message on one line.
export function preview(m) {
  if (m.decoded) return m.decoded.json.slice(0, 200);
  if (isBinary(m)) return t('(bytes)') + ' ' + [...raw(m).subarray(0, 24)].map(b => b.toString(16).padStart(2, '0')).join(' ');
  return m.payload.slice(0, 200).replace(/\s+/g, ' ');
}

const text = v => (typeof v === 'string' ? v : JSON.stringify(v));

const raw = m => (m.payload_encoding === 'base64' ? Uint8Array.from(atob(m.payload), c => c.charCodeAt(0)) : new TextEncoder().encode(m.payload));

// body is a message as people read it best: JSON with its lines, text as it is, and anything else as bytes; or as they
// want it.
function body(m, format) {
  const decoded = (!format || format === 'json') && m.decoded?.json;
  if (format === 'hex' || !format && !decoded && isBinary(m)) return dump(raw(m));
  const all = decoded || (m.payload_encoding === 'base64' ? new TextDecoder().decode(raw(m)) : m.payload);
  if (format === 'json' || !format && /^\s*[[{]/.test(all)) {
    try {
      return JSON.stringify(JSON.parse(all, JSON.rawJSON && ((_, v, { source }) => (typeof v === 'number' ? JSON.rawJSON(source) : v))), null, 2);
    } catch { /* it only looks like it */ }
  }
  return all;
}

function dump(all) {
  const lines = [];
  for (let i = 0; i < all.length; i += 16) {
    const part = [...all.subarray(i, i + 16)];
    lines.push(`${i.toString(16).padStart(6, '0')}  ${part.map(b => b.toString(16).padStart(2, '0')).join(' ').padEnd(47)}  ${part.map(b => (b > 31 && b < 127 ? String.fromCharCode(b) : '.')).join('')}`);
  }
  return lines.join('\n');
}
