// A graph of the exchanges and queues in a vhost, with the route that a message would take.
import { html, useEffect, useState } from '../dom.js';
import { path, query, usePoll } from '../api.js';
import { openDialog, parseJSON } from '../dialog.js';
import { count, exchange, span } from '../format.js';
import { Graph, headersOf, keysOf, kinds } from '../graph.js';
import { Badge, Button, Name, Page, Table, ErrorMessage, useSlash } from '../components.js';
import { setQuery, to, useRoute } from '../route.js';
import { t } from '../text.js';

const place = name => name || 'amq.default';

// toGraph returns the link to the surroundings of an exchange or a queue.
export const toGraph = (vhost, kind, name) => '#/topology' + query({ vhost, [kind]: kind === 'exchange' ? place(name) : name });

const pageOf = (vhost, n) => ({ exchange: n.type === null ? null : to('exchanges', vhost, place(n.name)), queue: to('queues', vhost, n.name) })[n.kind];

// messageProperties parses the headers in the address, which may be invalid.
function messageProperties(q) {
  try { return q.has('headers') ? { headers: JSON.parse(q.get('headers')) } : {}; } catch { return {}; }
}

export function Topology() {
  const { query: q } = useRoute(), all = usePoll('vhosts?columns=name', 60).data;
  const vhost = q.get('vhost') || (all?.some(v => v.name === '/') ? '/' : all?.[0]?.name), x = q.get('exchange'), queue = q.get('queue'), from = q.get('from');
  const message = from && JSON.stringify({ exchange: from, routing_key: q.get('key') || '', properties: messageProperties(q) });
  const { data: last, error, old } = usePoll(vhost && path`topology/${vhost}` + query({ exchange: x, queue, message }), 30);
  const data = error?.status ? null : last; // the last response was for other parameters
  const about = queue ?? (x && exchange(x === 'amq.default' ? '' : x));
  const first = data ? data.nodes.findIndex(n => (from ? n.kind === 'exchange' && place(n.name) === from : about && n.kind === (queue ? 'queue' : 'exchange') && (queue ? n.name : place(n.name)) === (queue || x))) : -1;
  const used = data && [...new Set(data.edges.map(e => e.by))], called = kinds();
  const name = i => { const n = data.nodes[i]; return n.count ? `${n.name} … (${count(n.count)})` : exchange(n.name); };
  return html`
    <${Page} title=${t('Topology')} actions=${all?.length > 1 && html`
      <select aria-label=${t('Vhost')} value=${vhost} onChange=${e => { location.hash = '#/topology' + query({ vhost: e.target.value }); }}>
        ${all.map(v => html`<option key=${v.name} value=${v.name} selected=${v.name === vhost}>${v.name}</option>`)}</select>`}>
      <div class="tools">
        <${Find} key=${x + '\n' + queue} vhost=${vhost} />
        ${about && html`<span>${t('Neighbours of')} <b><bdi>${about}</bdi></b></span><a href=${'#/topology' + query({ vhost })}>${t('The whole vhost')}</a>`}
      </div>
      <${RouteForm} key=${[q.get('vhost'), x, from, q.get('key'), q.get('headers')].join('\n')} vhost=${vhost} q=${q} />
      <${ErrorMessage} error=${error?.status === 404 ? { message: t('There is nothing of that name, or not any more.') } : error?.status ? error : null} />
      ${data?.route && html`<${RouteExplanation} route=${data.route} vhost=${vhost} />`}
      ${all && !all.length && html`<p class="empty">${t('None')}</p>`}
      ${data && html`
        ${data.nodes.length > 0 && html`<${Graph} label=${t('Routes')} nodes=${data.nodes} edges=${data.edges} first=${first} old=${old} href=${n => pageOf(vhost, n)}
          around=${n => n.outside > 0 && !n.count && n.kind !== 'elsewhere' && n.type !== null && toGraph(vhost, n.kind, n.name)} open=${n => members(vhost, n)} />`}
        <p class="below">${used.map(by => html`<span key=${by} class=${'line ' + by}>${called[by]}</span>`)}
          ${data.left_out > 0 && html`<span>${t('The graph omits {n} exchanges and queues. Search for a name to see its neighbours.', { n: count(data.left_out) })}</span>`}
          ${!data.edges.length && html`<span>${t('Nothing is bound here.')}</span>`}</p>
        <details><summary>${t('Routes as a table')}</summary>
          <${Table} label=${t('Routes')} rows=${data.edges} id=${e => [e.from, e.to, e.by, e.on_route].join()} columns=${[
            { name: 'from', label: t('From'), get: e => html`<bdi class="name">${name(e.from)}</bdi>` },
            { name: 'by', label: t('Type'), width: 92, get: e => called[e.by] },
            { name: 'key', label: t('Binding key'), get: e => html`<code><bdi>${keysOf(e)}</bdi></code>` },
            { name: 'to', label: t('To'), get: e => html`<bdi class="name">${name(e.to)}</bdi>` },
          ]} />
        </details>`}
    <//>`;
}

// members lists the queues that share a node.
const members = (vhost, n) => openDialog({ title: t('{n} queues', { n: count(n.count) }), text: t('These queues have the same bindings.'), body: () => html`
  <ul class="plain">${n.names.map(name => html`<li key=${name}><${Name} href=${toGraph(vhost, 'queue', name)}>${name}<//></li>`)}</ul>
  ${n.count > n.names.length && html`<p class="soft">${t('and {n} more', { n: count(n.count - n.names.length) })}</p>`}` });

const maxFound = 6; // of each kind

// Find looks for exchanges and queues by a part of their names.
function Find({ vhost }) {
  const box = useSlash(), [text, type] = useState(''), [part, wait] = useState('');
  useEffect(() => {
    const later = setTimeout(() => wait(text.trim()), 200);
    return () => clearTimeout(later);
  }, [text]);
  const where = kind => vhost && part && path`${kind}/${vhost}` + query({ page: 1, page_size: maxFound, name: part, columns: 'name' });
  const exchanges = usePoll(where('exchanges'), 60), queues = usePoll(where('queues'), 60);
  const list = part && exchanges.data && queues.data && [...exchanges.data.items.map(o => ['exchange', o.name]), ...queues.data.items.map(o => ['queue', o.name])];
  const left = list && exchanges.data.filtered_count + queues.data.filtered_count - list.length;
  return html`
    <form class="find" role="search" onSubmit=${e => { e.preventDefault(); if (list?.[0]) location.hash = toGraph(vhost, ...list[0]); }}>
      <input ref=${box} type="search" name="find" title=${t('Shortcut: /')} placeholder=${t('Find exchanges and queues')} aria-label=${t('Find exchanges and queues')} value=${text} onInput=${e => type(e.target.value)} autocomplete="off" />
      <div role="status">${list && html`<ul>
        ${list.map(([kind, name]) => html`<li key=${kind + name}><a href=${toGraph(vhost, kind, name)}><small>${kind === 'queue' ? t('queue') : t('exchange')}</small><bdi>${exchange(name)}</bdi></a></li>`)}
        ${!list.length && html`<li class="soft">${t('Nothing matches.')}</li>`}
        ${left > 0 && html`<li class="soft">${t('and {n} more', { n: count(left) })}</li>`}</ul>`}</div>
    </form>`;
}

// RouteForm asks where a message would go. What is typed stays in its fields until it is asked; then it is in the
// address.
function RouteForm({ vhost, q }) {
  const [error, setError] = useState(null), from = q.get('from') || q.get('exchange') || '';
  const names = usePoll(vhost && path`exchanges/${vhost}` + query({ page: 1, page_size: 200, columns: 'name' }), 120).data?.items;
  const submit = e => {
    e.preventDefault();
    const v = Object.fromEntries(new FormData(e.target));
    try {
      const headers = parseJSON(v.headers, t('Headers'));
      if (Array.isArray(headers) || typeof headers !== 'object' || !headers) throw new Error(`${t('Headers')}: ${t('this is not a JSON object')}`);
      setError(null);
      setQuery({ vhost, from: v.from || 'amq.default', key: v.key, headers: Object.keys(headers).length ? v.headers : '' });
    } catch (e) {
      setError(e);
    }
  };
  return html`
    <form class="route-form" onSubmit=${submit}>
      <b>${t('Where would a message go?')}</b>
      <label>${t('Exchange')}<input name="from" list="exchanges" defaultValue=${from} placeholder="amq.default" spellcheck="false" autocomplete="off" /></label>
      <datalist id="exchanges">${names?.map(x => html`<option key=${x.name} value=${place(x.name)}></option>`)}</datalist>
      <label>${t('Routing key')}<input name="key" defaultValue=${q.get('key') || ''} spellcheck="false" autocomplete="off" /></label>
      <label>${t('Headers')}<input name="headers" defaultValue=${q.get('headers') || ''} placeholder=${'{"a": 1}'} spellcheck="false" autocomplete="off" /></label>
      <span><button type="submit" class="main">${t('Show the route')}</button>
      ${q.has('from') && html`<${Button} onClick=${() => setQuery({ from: '', key: '', headers: '' })}>${t('Clear')}<//>`}</span>
      <${ErrorMessage} error=${error} />
    </form>`;
}

const maxListed = 12; // queues, and bindings of one exchange

// RouteExplanation says where a message would go, and by what.
function RouteExplanation({ route, vhost }) {
  const conditions = o => {
    const said = [o.delay && t('after {time}', { time: o.delay < 1000 ? o.delay + ' ms' : o.delay < 600000 ? t('{n} s', { n: count(o.delay / 1000) }) : span(o.delay) }), !o.certain && t('perhaps')].filter(Boolean);
    return said.length > 0 && ` (${said.join(', ')})`;
  };
  return html`
    <div class="answer" role="status">
      ${route.routed ? html`<p><b>${t('The message would go to')}</b> ${route.queues.slice(0, maxListed).map((o, i) => html`${i > 0 && ' · '}<a key=${o.name} href=${to('queues', vhost, o.name)}><bdi>${o.name}</bdi></a>${conditions(o)}`)}
        ${route.queue_count > maxListed && ` ${t('and {n} more', { n: count(route.queue_count - maxListed) })}`}</p>` : html`<p class="lost"><b>${t('The message would be unroutable.')}</b></p>`}
      <ol>${route.steps.map((s, i) => html`<li key=${i}><b><bdi>${exchange(s.exchange)}</bdi></b> <${Badge}>${s.type}<//>${conditions(s)} ${stepOutcome(s)}</li>`)}</ol>
    </div>`;
}

function stepOutcome(s) {
  const name = html`<b><bdi>${s.alternate_exchange}</bdi></b>`;
  if (s.outcome === 'alternate') return html`${t('No binding matches, so it goes to the alternate exchange')} ${name}`;
  if (s.outcome === 'unmatched') return html`${t('No binding matches.')} ${s.alternate_exchange && html`${t('This alternate exchange does not exist:')} ${name}`}`;
  if (s.outcome === 'kept') return t('The message is not forwarded, because it has already visited the destinations.');
  return html`${s.picks === 'random' ? t('Any one of {n}:', { n: count(s.picks_from) }) : s.picks === 'hash' ? t('Of {n} bindings, the hash selects', { n: count(s.picks_from) }) : ''}${' '}
    ${s.bindings.slice(0, maxListed).map((b, i) => html`<span key=${i} class="by"> → <bdi>${b.destination}</bdi> ${!s.picks && html`<code><bdi>${[b.routing_key, headersOf(b.arguments)].filter(Boolean).join(' ')}</bdi></code>`}</span>`)}
    ${s.bindings.length > maxListed && t('and {n} more', { n: count(Math.max(s.bindings.length, s.destination_count) - maxListed) })}`;
}
