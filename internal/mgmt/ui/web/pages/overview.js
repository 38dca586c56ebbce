// The overview: problems with their solutions first, then message rates, backlogs and nodes.
import { html, useState } from '../dom.js';
import { query, usePoll } from '../api.js';
import { Chart, Spans, nonZeroLevels, levels, historyQuery, rates, times } from '../chart.js';
import { Findings } from '../findings.js';
import { brief, bytes, count, rate, span as length } from '../format.js';
import { Figures, Meter, Name, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { to } from '../route.js';
import { may, useShared } from '../state.js';
import { backlog } from '../streams.js';
import { t } from '../text.js';
import { Traffic, useTop } from '../traffic.js';
import { ready, withBacklog } from './queues.js';

const colours = ['blue', 'teal', 'amber', 'pink', 'violet', 'grey'];

// sortOrders returns the orders for the list of queues: the parameters of the request, and the filter of the whole list.
const sortOrders = () => [
  { name: t('by backlog'), only: 'backlog', ask: { sort: 'messages', ...withBacklog } },
  { name: t('by rate'), ask: { sort: 'message_stats.publish_details.rate', has: 'message_stats.publish' } },
  { name: t('by oldest message'), ask: { sort: 'oldest_message_age', has: 'oldest_message_age' } },
];

// Columns that the page needs. Samples of the others would be most of the response.
const overviewColumns = 'protocols,queue_totals,object_totals,message_stats.publish_details,message_stats.deliver_get_details,message_stats.ack_details';
const nodeColumns = 'name,type,running,being_drained,lease,queues_led,queues_behind,uptime,mem_used,mem_limit,mem_alarm,disk_free,disk_free_limit,disk_free_alarm,' +
  'mem_used_details.samples,disk_free_details.samples,confirm_latency,disk_sync_latency';

export function Overview() {
  const { span } = useShared(), [order, choose] = useState(0);
  const { ask, only } = sortOrders()[order];
  const { data: o, error } = usePoll('overview' + query({ columns: overviewColumns }) + '&' + historyQuery(span, 'msg_rates', 'lengths'));
  const { data: nodes } = usePoll(may.monitor && 'nodes' + query({ columns: nodeColumns }) + '&' + historyQuery(span, 'node_stats'));
  const groups = useTop('groups', 'lag', 'kind,lag,members'), lags = [...groups, ...useTop('stream/lag', 'lag', 'lag')].map(g => g.lag ?? 0); // a consumer may have no group
  const { data: topQueues, old } = usePoll('queues' + query({ page: 1, page_size: 8, sort_reverse: 'true', hide_parts: 'true', ...ask,
    columns: 'name,vhost,type,oldest_message_age,messages,messages_ready,messages_unacknowledged,consumers,message_stats.publish_details.rate,message_stats.deliver_get_details.rate' }));
  const { data: diagnosis, error: diagnosisError } = usePoll('doctor?cached=true');
  const { data: damage } = usePoll('damage', 15);
  const m = o?.message_stats, q = o?.queue_totals, all = o?.object_totals;
  const at = times(q?.messages_details), now = name => m?.[name + '_details']?.rate;
  const retained = levels(q?.messages_retained_details), waiting = levels(q?.messages_ready_details)?.map((n, i) => n - (retained?.[i] ?? 0));
  const line = (label, colour, name) => ({ label, colour, values: rates(m?.[name + '_details']) });
  const up = nodes?.filter(n => n.running) || [];
  const each = name => up.map((n, i) => ({ label: up.length > 1 ? n.name : t('now'), colour: colours[i % colours.length], values: nonZeroLevels(n[name + '_details']) }));
  // A single node has two lines, the median and the 99th percentile. With several nodes only the latter is shown, for
  // finding slow ones.
  const latency = name => up.flatMap((n, i) => (up.length > 1 ? [[n.name, 'p99', n]] : [[t('median'), 'median', n], [t('99th percentile'), 'p99', n]])
    .map(([label, share, n], j) => ({ label, colour: colours[i + 2 * j], bridge: true, values: n[name]?.samples?.toReversed().map(s => s[share] ?? null) })));
  const timed = name => up[0]?.[name]?.samples?.toReversed().map(s => s.timestamp / 1000) || [];
  const slowest = up.length > 1 ? t('99th percentile') : '';
  return html`
    <${Page} title=${t('Overview')} actions=${html`<${Spans} />`}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Findings} diagnosis=${diagnosis} error=${diagnosisError} damage=${damage} />
      <${Figures} items=${[
        [t('Ready'), count(backlog(q)), { href: '#/queues?only=backlog&sort=messages_ready&down=1' }],
        [t('Unacked'), count(q?.messages_unacknowledged), { href: '#/queues?sort=messages_unacknowledged&down=1' }],
        lags.length > 0 && [t('Largest lag'), count(Math.max(...lags)), { href: groups.length ? '#/groups' : '#/lag' }],
        [t('Published'), rate(now('publish')), { unit: t('/s') }],
        [t('Delivered'), rate(now('deliver_get')), { unit: t('/s') }],
        [t('Acknowledged'), rate(now('ack')), { unit: t('/s') }],
        [t('Connections'), count(all?.connections), { href: '#/connections' }],
        [t('Channels'), count(all?.channels), { href: '#/channels' }],
        [t('Queues'), count(all?.queues), { href: '#/queues' }],
        all?.consumers != null && [t('Consumers'), count(all.consumers)],
      ]} />
      <${Traffic} protocols=${o?.protocols} groups=${groups} findings=${diagnosis?.findings} />
      <div class="charts ${may.monitor ? 'all' : ''}">
        <${Chart} title=${t('Messages per second')} at=${at} lines=${[line(t('Published'), 'blue', 'publish'), line(t('Delivered'), 'teal', 'deliver_get'), line(t('Acknowledged'), 'amber', 'ack')]} />
        <${Chart} title=${t('Backlog')} at=${at} lines=${[{ label: t('Ready'), colour: 'blue', values: waiting }, { label: t('Unacknowledged'), colour: 'amber', values: levels(q?.messages_unacknowledged_details) }]} />
        ${may.monitor && html`
          <${Chart} title=${t('Memory')} at=${times(up[0]?.mem_used_details)} write=${bytes} lines=${each('mem_used')} />
          <${Chart} title=${t('Free disk space')} at=${times(up[0]?.disk_free_details)} write=${bytes} lines=${each('disk_free')} />
          <${Chart} title=${t('Confirm latency')} hint=${slowest} at=${timed('confirm_latency')} write=${brief} least=${0.1} lines=${latency('confirm_latency')} />
          <${Chart} title=${t('Disk sync latency')} hint=${slowest} at=${timed('disk_sync_latency')} write=${brief} least=${0.1} lines=${latency('disk_sync_latency')} />`}
      </div>
      <div class="columns">
        <${Section} title=${t('Top queues')} actions=${html`
          <span class="filters" role="group" aria-label=${t('Top queues')}>${sortOrders().map((o, i) => html`<button key=${i} type="button" aria-pressed=${i === order} onClick=${() => choose(i)}>${o.name}</button>`)}</span>
          <a href=${'#/queues' + query({ only, sort: ask.sort, down: 1 })}>${t('Show all')}</a>`}>
          <${Table} label=${t('Top queues')} rows=${topQueues?.items} old=${old} id=${r => r.vhost + '\n' + r.name} empty=${t('None')} columns=${[
            { name: 'name', label: t('Queue'), get: r => html`<${Name} href=${to('queues', r.vhost, r.name)}>${r.name}<//>` },
            { name: 'age', label: t('Oldest'), num: true, width: 96, get: r => length(r.oldest_message_age), hint: t('Age of the oldest ready message') },
            { name: 'ready', label: t('Ready'), num: true, width: 84, get: ready },
            { name: 'unacked', label: t('Unacked'), num: true, width: 88, narrow: false, get: r => count(r.messages_unacknowledged) },
            { name: 'in', label: t('In /s'), num: true, width: 72, get: r => rate(r.message_stats?.publish_details?.rate ?? 0) },
            { name: 'out', label: t('Out /s'), num: true, width: 72, narrow: false, get: r => rate(r.message_stats?.deliver_get_details?.rate ?? 0) },
            { name: 'consumers', label: t('Consumers'), num: true, width: 92, narrow: false, get: r => count(r.consumers) },
          ]} />
        <//>
        ${may.monitor && html`<${Nodes} nodes=${nodes} />`}
      </div>
    <//>`;
}

const roles = () => ({ disc: t('disc'), ram: 'RAM', witness: t('witness') });

export const Nodes = ({ nodes, more = [], wide }) => html`
  <${Section} title=${t('Nodes')} wide=${wide}>
    <${Table} label=${t('Nodes')} rows=${nodes} id=${n => n.name} columns=${[
      { name: 'name', label: t('Node'), get: n => html`<bdi class="name" title=${n.name}>${n.name}</bdi>` },
      { name: 'state', label: t('State'), width: 120, get: n => (!n.running ? html`<${State} kind="bad">${t('down')}<//>` : n.mem_alarm || n.disk_free_alarm ? html`<${State} kind="bad">${t('alarm')}<//>`
        : n.lease === false ? html`<${State} kind="bad">${t('cut off')}<//>` : n.being_drained ? html`<${State} kind="warn">${t('maintenance')}<//>` : html`<${State} kind="good">${t('running')}<//>`) },
      ...(nodes?.some(n => n.queues_led != null) ? [
        { name: 'role', label: t('Type'), width: 76, narrow: false, get: n => roles()[n.type] || n.type, hint: t('Where the node stores messages. A witness stores no messages, and only votes.') },
        { name: 'lease', label: t('Lease'), width: 72, narrow: false, get: n => (n.lease ? t('valid') : t('expired')), hint: t('A node delivers and confirms only while its lease is valid.') },
        { name: 'leads', label: t('Leaders'), num: true, width: 72, narrow: false, get: n => count(n.queues_led), hint: t('Queues that the node leads') },
        { name: 'behind', label: t('Unsynchronised'), num: true, width: 122, narrow: false, get: n => count(n.queues_behind), hint: t('Queues whose copy on this node lacks messages') },
      ] : []),
      { name: 'memory', label: t('Memory'), num: true, width: 116, narrow: false, get: n => n.running && html`${bytes(n.mem_used)} <${Meter} used=${n.mem_used} of=${n.mem_limit} bad=${n.mem_alarm} label=${t('of {limit}', { limit: bytes(n.mem_limit) })} />` },
      { name: 'disk', label: t('Free disk'), num: true, width: 80, narrow: false, get: n => n.running && bytes(n.disk_free) },
      { name: 'uptime', label: t('Uptime'), num: true, width: 88, narrow: false, get: n => n.running && length(n.uptime) },
      ...more,
    ]} />
  <//>`;
