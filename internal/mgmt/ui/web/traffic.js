// The way of the messages on the overview, from left to right: publishers by protocol, the busiest exchanges and topics,
// queues and groups, and consumers by protocol. What has a finding is marked, and is shown however quiet it is.
import { html } from './dom.js';
import { query, usePoll } from './api.js';
import { count, exchange, protocolName, rate } from './format.js';
import { Section } from './components.js';
import { to } from './route.js';
import { brokerText, t } from './text.js';

const rowsMax = 6; // of a column, beside those with findings

// useTop returns the first rows of a list, by the highest values of sort.
export const useTop = (list, sort, columns, more) => usePoll(list + query({ page: 1, page_size: rowsMax, sort, sort_reverse: 'true', columns: 'name,vhost,' + columns, ...more })).data?.items ?? [];

// merged returns the busiest rows, and the rows that findings add. rowOf returns the row that a finding is about.
function merged(rows, findings, rowOf) {
  const byID = new Map(rows.map(r => [r.id, r])), busiest = rows.filter(r => r.rate > 0 || r.waiting > 0 || r.always).sort((a, b) => (b.rate ?? 0) - (a.rate ?? 0)).slice(0, rowsMax);
  const marked = new Map();
  for (const f of findings) {
    const row = rowOf(f);
    if (row && !marked.has(row.id) && marked.size < rowsMax) marked.set(row.id, { ...row, ...byID.get(row.id), finding: f });
  }
  return [...marked.values(), ...busiest.filter(r => !marked.has(r.id))];
}

const object = (kind, page, vhost, name, ...between) => ({ id: [page, vhost, name].join('\n'), kind, name, href: to(page, vhost, ...between, name) });

export function Traffic({ protocols = {}, groups, findings = [] }) {
  const published = 'message_stats.publish_details.rate', entered = 'message_stats.publish_in_details.rate', delivered = 'message_stats.deliver_get_details.rate';
  const topics = useTop('topics', published, published), exchanges = useTop('exchanges', entered, entered + ',arguments');
  const queues = useTop('queues', published, `type,messages_ready,${published},${delivered}`, { hide_parts: 'true' });
  const ofTopic = (vhost, name) => object(t('topic'), 'topics', vhost, name), ofQueue = (vhost, name) => object(t('queue'), 'queues', vhost, name);
  const ofExchange = (vhost, name) => ({ ...object(t('exchange'), 'exchanges', vhost, name || 'amq.default'), name: exchange(name === 'amq.default' ? '' : name) });
  const ofGroup = (vhost, kind, name) => object(t('group'), 'groups', vhost, name, kind);
  const ofProtocol = label => ({ id: label, name: protocolName(label), href: '#/connections' + query({ name: protocolName(label).replace('1.0', '1-0') }) });
  const clients = counter => Object.entries(protocols).map(([label, p]) => ({ ...ofProtocol(label), always: p[counter] > 0, rate: p[counter + '_details']?.rate ?? 0,
    note: p.connections != null && t('connections: {n}', { n: count(p.connections) }) }));
  const columns = [
    [t('Publishers'), merged(clients('publish'), findings, f => f.protocol && !f.group && { ...ofProtocol(f.protocol), href: f.check.endsWith('_refused') ? '#/refused' : '#/disconnects' })],
    [t('Exchanges and topics'), merged([
      ...topics.map(x => ({ ...ofTopic(x.vhost, x.name), rate: x.message_stats?.publish_details?.rate })),
      ...exchanges.filter(x => !x.arguments?.['x-super-stream']).map(x => ({ ...ofExchange(x.vhost, x.name), rate: x.message_stats?.publish_in_details?.rate })),
    ], findings, f => f.exchange && ofExchange(f.vhost, f.exchange))],
    [t('Queues and groups'), merged([
      ...queues.filter(q => q.type !== 'stream' && q.message_stats?.publish_details?.rate > 0).map(q => ({ ...ofQueue(q.vhost, q.name), rate: q.message_stats.deliver_get_details?.rate ?? 0, always: true, note: t('ready: {n}', { n: count(q.messages_ready) }) })),
      ...groups.map(g => ({ ...ofGroup(g.vhost, g.kind, g.name), waiting: g.lag, always: g.members > 0, note: t('lag: {n}', { n: count(g.lag) }) })),
    ], findings, f => (f.group ? ofGroup(f.vhost, f.queue ? 'stream' : f.protocol, f.group) : f.check === 'session_backlog' && f.client ? object(t('device'), 'devices', f.vhost, f.client) : f.queue && ofQueue(f.vhost, f.queue)))],
    [t('Consumers'), merged(clients('deliver_get'), [], null)],
  ];
  const most = Math.max(1, ...columns.flatMap(([, rows]) => rows.map(r => r.rate ?? 0)));
  return html`
    <${Section} title=${t('Traffic')} hint=${t('Messages per second')}>
      <div class="traffic">${columns.map(([title, rows]) => html`
        <div key=${title}><h3>${title}</h3><ul>${rows.length ? rows.map(r => html`
          <li key=${r.id} class=${r.finding ? (r.finding.severity === 'critical' ? 'bad' : 'warn') : ''}><a href=${r.href} title=${r.finding?.problem ?? r.name}>
            <bdi>${r.name}</bdi><b>${r.rate != null && rate(r.rate)}</b>
            <small>${[r.finding && brokerText(r.finding.title), r.kind, r.note].filter(Boolean).join(' · ')}</small>
            <i style=${{ width: `${(100 * (r.rate ?? 0)) / most}%` }}></i>
          </a></li>`) : html`<li class="none">${t('None')}</li>`}</ul></div>`)}
      </div>
    <//>`;
}
