// Traces: their definitions, finding traced messages, and the history of a message.
import { html } from '../dom.js';
import { call, path, query, usePoll } from '../api.js';
import { openDialog } from '../dialog.js';
import { bytes, clock, count, exchange as called, span, value } from '../format.js';
import { Button, Code, Facts, Name, Page, Section, State, Table, Time, ErrorMessage, useTyped } from '../components.js';
import { setQuery, to, useRoute } from '../route.js';
import { may } from '../state.js';
import { t } from '../text.js';

// The events and states of a message, each with its text and colour.
const eventStates = () => ({
  published: [t('published'), ''], queued: [t('in the queue'), ''], routed: [t('routed'), ''], delivered: [t('delivered'), 'good'], requeued: [t('requeued'), 'warn'],
  acked: [t('acknowledged'), 'good'], forwarded: [t('forwarded'), 'good'], ready: [t('waiting'), ''], unacked: [t('unacknowledged'), 'warn'],
  refused: [t('refused: the queue is full'), 'bad'], rejected: [t('rejected'), 'bad'], expired: [t('expired'), 'bad'], maxlen: [t('dropped: the queue was full'), 'bad'],
  delivery_limit: [t('delivery limit reached'), 'bad'], purged: [t('purged'), 'bad'], moved: [t('moved'), ''], deleted: [t('deleted with the queue'), 'bad'],
  duplicate: [t('dropped: a duplicate'), 'warn'], undecided: [t('given up with its transaction'), 'bad'],
});

const EventState = ({ of }) => { const [word, kind] = eventStates()[of] || [of, '']; return html`<${State} kind=${kind}>${word}<//>`; };
const queueLink = (vhost, name) => html`<a key=${name} href=${to('queues', vhost, name)}><bdi>${name}</bdi></a>`;
const exchangeLink = (vhost, name) => html`<a href=${to('exchanges', vhost, name || 'amq.default')}><bdi>${called(name)}</bdi></a>`;
const client = s => (s.connection?.includes(' -> ') ? html`<a href=${to('connections', s.connection)}><bdi>${s.user_provided_name || s.connection}</bdi></a>` : html`<bdi>${s.connection}</bdi>`);

const UnreachableNodes = ({ nodes }) => nodes?.length > 0 && html`<p class="trouble" role="alert">${t('No answer from {nodes}: what happened there is missing.', { nodes: nodes.join(', ') })}</p>`;

export function Traces() {
  const traces = usePoll('traces', 10), vhosts = usePoll('vhosts?columns=name', 60).data;
  return html`
    <${Page} title=${t('Traces')} actions=${may.administer && html`<${Button} main disabled=${!vhosts} onClick=${() => edit(vhosts)}>${t('New trace')}<//>`}>
      <${ErrorMessage} error=${traces.error?.status ? traces.error : null} />
      <${Find} vhosts=${vhosts} traceCount=${traces.data?.length} />
      <${Section} title=${t('Active traces')} hint=${t('A trace runs on all nodes until it is deleted')}>
        <${Table} label=${t('Active traces')} rows=${traces.data} id=${r => r.vhost + '\n' + r.name} empty=${t('There are no traces. A trace follows messages through the broker.')} columns=${[
          { name: 'name', label: t('Name'), get: r => html`<bdi class="name" title=${r.name}>${r.name}</bdi>` },
          vhosts?.length > 1 && { name: 'vhost', label: t('Vhost'), width: 110, narrow: false, get: r => html`<bdi class="name" title=${r.vhost}>${r.vhost}</bdi>` },
          { name: 'exchanges', label: t('Exchanges'), narrow: false, get: r => (r.exchanges ? html`<${Code}>${r.exchanges}<//>` : t('all')) },
          { name: 'queues', label: t('Queues'), narrow: false, get: r => (r.queues ? html`<${Code}>${r.queues}<//>` : t('all')) },
          { name: 'rate', label: t('Sample'), num: true, width: 80, get: r => +(r.rate * 100).toPrecision(3) + ' %' },
          { name: 'memory', label: t('Memory'), num: true, width: 90, narrow: false, get: r => bytes(r.bytes) },
          may.administer && { name: 'act', label: '', width: 164, act: true, get: r => html`<${Button} onClick=${() => edit(vhosts, r)}>${t('Edit')}<//> <${Button} danger onClick=${() => drop(r)}>${t('Delete')}<//>` },
        ].filter(Boolean)} />
      <//>
    <//>`;
}

// Find lists the traced messages that match a value. The search is stored in the address.
function Find({ vhosts, traceCount }) {
  const { query: q } = useRoute(), [text, type] = useTyped('value', 250), [header, name] = useTyped('header', 250);
  const vhost = q.get('vhost') || (vhosts?.some(v => v.name === '/') ? '/' : vhosts?.[0]?.name);
  const { data, error, old } = usePoll(vhost && path`traced-messages/${vhost}` + query({ value: q.get('value')?.trim(), header: q.get('header')?.trim() }));
  return html`
    <${Section} title=${t('Find a message')} hint=${data && t('{n} found', { n: count(data.found) })}>
      <div class="tools" role="search">
        <input type="search" name="value" aria-label=${t('Message ID, correlation ID or header')} placeholder=${t('Message ID, correlation ID or header')} value=${text} onInput=${e => type(e.target.value)} />
        <input type="search" name="header" aria-label=${t('Header name (optional)')} placeholder=${t('Header name (optional)')} value=${header} onInput=${e => name(e.target.value)} />
        ${vhosts?.length > 1 && html`<select aria-label=${t('Vhost')} value=${vhost} onChange=${e => setQuery({ vhost: e.target.value })}>${vhosts.map(v => html`<option key=${v.name} value=${v.name}>${v.name}</option>`)}</select>`}
      </div>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${UnreachableNodes} nodes=${data?.silent_nodes} />
      <${Table} label=${t('Find a message')} rows=${data?.messages} old=${old} id=${m => m.id} empty=${traceCount ? t('No traced message matches.') : t('No message is traced yet.')} columns=${[
        { name: 'id', label: t('Message'), get: m => html`<${Name} href=${to('traces', vhost, m.id)}>${m.message_id || m.correlation_id || m.id}<//>` },
        { name: 'at', label: t('Published at'), width: 210, narrow: false, get: m => html`<${Time} at=${m.at_us / 1000} />` },
        { name: 'exchange', label: t('Exchange'), narrow: false, get: m => html`<bdi class="name" title=${m.exchange}>${called(m.exchange)}</bdi>` },
        { name: 'key', label: t('Routing key'), extra: true, get: m => html`<bdi class="name" title=${m.routing_key}>${m.routing_key}</bdi>` },
        { name: 'queues', label: t('Queues'), get: m => (m.queues.length ? m.queues.map(p => html`<div key=${p.name}>${queueLink(vhost, p.name)} <${EventState} of=${p.state} /></div>`) : t('in no queue')) },
      ]} />
    <//>`;
}

function edit(vhosts, r) {
  const number = (name, label, otherwise) => ({ name, label, type: 'number', half: true, value: r?.[name] ?? otherwise });
  openDialog({
    title: r ? t('Edit {name}', r) : t('New trace'), action: t('Save'), done: t('Saved.'), wide: true,
    text: t('A trace records the properties and the path of the messages that clients publish from now on. At the limit, each node drops its oldest records.'),
    fields: [
      r ? { name: 'name', label: t('Name'), type: 'select', options: [r.name], half: true } : { name: 'name', label: t('Name'), required: true, half: true },
      { name: 'vhost', label: t('Vhost'), type: 'select', options: r ? [r.vhost] : vhosts.map(v => v.name), half: true },
      { name: 'exchanges', label: t('Exchange pattern'), value: r?.exchanges ?? '', half: true, hint: t('A regular expression; empty: all') },
      { name: 'queues', label: t('Queue pattern'), value: r?.queues ?? '', half: true, hint: t('A regular expression; empty: all') },
      { name: 'part', label: t('Sample rate, in percent'), value: String(r ? +(r.rate * 100).toPrecision(6) : 100), half: true, hint: t('Messages are sampled at random') },
      number('max_messages', t('Max messages'), 1000),
      number('max_payload_bytes', t('Max payload bytes'), 0),
    ],
    run: ({ name, vhost, part, ...v }) => call('PUT', path`traces/${vhost}/${name}`,
      { exchanges: v.exchanges, queues: v.queues, rate: Number(part) / 100, max_messages: Number(v.max_messages), max_payload_bytes: Number(v.max_payload_bytes), ...(r && { max_bytes: r.max_bytes }) }),
  });
}

const drop = r => openDialog({
  title: t('Delete {name}', r), danger: true, action: t('Delete'), done: t('Deleted.'), text: t('Deletes the trace and its records. The messages are not affected.'),
  run: () => call('DELETE', path`traces/${r.vhost}/${r.name}`),
});

// after formats the time between two steps.
const after = us => (us < 10e6 ? (us / 1000).toFixed(3) + ' ms' : span(us / 1000));

export function Traced({ vhost, id }) {
  const { data: m, error } = usePoll(path`traced-messages/${vhost}/${id}`);
  const gone = error?.status === 404, { headers, ...rest } = m?.properties || {}, nodes = new Set(m?.steps.map(s => s.node));
  return html`
    <${Page} title=${m?.message_id || m?.correlation_id || id} path=${html`<a href=${'#/traces' + query({ vhost })}>${t('Traces')}</a>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('This message is not traced, or its trace is no longer kept.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${UnreachableNodes} nodes=${m?.silent_nodes} />
      <${Section} title=${t('Queues')}>
        <${Table} label=${t('Queues')} rows=${m?.queues} id=${p => p.name} empty=${t('The message reached no queue.')} columns=${[
          { name: 'name', label: t('Queue'), get: p => queueLink(vhost, p.name) },
          { name: 'state', label: t('State'), get: p => html`<${EventState} of=${p.state} />` },
          { name: 'since', label: t('State since'), width: 210, narrow: false, get: p => html`<${Time} at=${p.since_us / 1000} />` },
          { name: 'to', label: t('Delivered to'), narrow: false, get: p => (p.connection ? client(p) : '–') },
        ]} />
      <//>
      <${Section} title=${t('History')} hint=${m?.steps_missing > 0 && t('{n} steps in between are not kept', { n: count(m.steps_missing) })}>
        <ol class="story">${m?.steps.map((s, i) => html`
          <li key=${s.at_us + s.what + i}>
            <time datetime=${new Date(s.at_us / 1000).toISOString()}>${clock(s.at_us / 1000, true)}</time>
            <span class="num">+${after(s.at_us - m.steps[0].at_us)}</span>
            <${EventState} of=${s.what} />
            <div>${s.queue != null ? queueLink(vhost, s.queue) : html`${exchangeLink(vhost, s.exchange)} <code><bdi>${s.routing_key}</bdi></code> → ${
              s.delayed ? t('delayed') : s.awaits ? (s.awaits === 'decision' ? t('awaits the decision') : t('checked for duplicates')) :
              s.queues.length ? s.queues.map((name, k) => html`${k > 0 && ', '}${queueLink(vhost, name)}`) : t('no queue')}`}
              ${s.connection && html` · ${client(s)} (<bdi>${s.user}</bdi>)`} ${s.redelivered && html`<small class="soft">${t('redelivered')}</small>`}</div>
            ${nodes.size > 1 && html`<bdi class="soft">${s.node}</bdi>`}
          </li>`)}</ol>
      <//>
      ${m && html`<${Section} title=${t('Message')}>
        <${Facts} items=${[[t('Exchange'), called(m.exchange)], [t('Routing key'), m.routing_key], [t('Size'), bytes(m.payload_bytes)], [t('Record ID'), m.id],
          ...Object.entries(rest).map(([k, v]) => [k, value(v)]), ...Object.entries(headers || {}).map(([k, v]) => [t('header {k}', { k }), value(v)])]} />
        ${m.payload != null && html`<pre tabindex="0">${m.payload}</pre>`}
      <//>`}`}
    <//>`;
}
