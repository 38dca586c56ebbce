// Groups of all kinds: one list, and a single group with its lag, its partitions and its reset.
import { html } from '../dom.js';
import { call, path, query, usePoll } from '../api.js';
import { Chart, Spans, historyQuery, levels, times } from '../chart.js';
import { confirmField, openDialog, watchView } from '../dialog.js';
import { FindingsAbout } from '../findings.js';
import { count, span as length } from '../format.js';
import { Badge, Button, Figures, List, Name, Page, Section, State, Table, Text, ErrorMessage } from '../components.js';
import { to } from '../route.js';
import { useShared } from '../state.js';
import { bounds, rangeHint } from '../streams.js';
import { t } from '../text.js';

const kindOf = g => (g.type === 'share' ? t('Kafka share group') : { kafka: t('Kafka group'), rocketmq: t('RocketMQ group'), subscription: t('subscription'), stream: t('stream offset'), mqtt: t('MQTT share group') }[g.kind] ?? g.kind);

// The consumers of these kinds commit offsets.
const commits = kind => kind === 'kafka' || kind === 'rocketmq';

const state = g => (g.state === 'active' ? html`<${State} kind="good">${t('active')}<//>`
  : g.state === 'empty' ? html`<${State} kind=${g.lag > 0 ? 'warn' : ''}>${t('no members')}<//>` : html`<${State} kind="warn">${t('rebalancing')}<//>`);

const lagTime = o => length(o.lag_seconds == null ? null : o.lag_seconds * 1000);

const timeColumn = () => ({ name: 'time', label: t('Lag in time'), sort: 'lag_seconds', num: true, width: 110, narrow: false, get: lagTime, hint: t('Age of the oldest message that the group has yet to process') });

const columns = several => [
  { name: 'name', label: t('Name'), sort: 'name', get: g => html`<${Name} href=${to('groups', g.vhost, g.kind, g.name)}>${g.name}<//>` },
  several && { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 80, narrow: false, get: g => html`<${Text}>${g.vhost}<//>` },
  { name: 'kind', label: t('Type'), sort: 'kind', width: 140, narrow: false, get: kindOf },
  { name: 'state', label: t('State'), sort: 'state', width: 116, get: state },
  { name: 'topics', label: t('Topics'), narrow: false, get: g => html`<${Text}>${g.topics.join(', ')}<//>` },
  { name: 'members', label: t('Members'), sort: 'members', num: true, width: 90, narrow: false, get: g => count(g.members) },
  { name: 'lag', label: t('Lag'), sort: 'lag', num: true, width: 100, get: g => (g.lag == null ? html`<${State} kind="bad">${t('unknown')}<//>` : count(g.lag)) },
  timeColumn(),
].filter(Boolean);

const idOf = g => [g.vhost, g.kind, g.name].join('\n');

export const GroupTable = ({ rows }) => html`<${Table} label=${t('Groups')} rows=${rows} id=${idOf} columns=${columns()} empty=${t('No group reads it.')} />`;

// GroupsOfStream lists the groups of the protocols that read a stream. The stream's page has its own for the others.
export function GroupsOfStream({ vhost, name }) {
  const rows = usePoll(path`groups/${vhost}` + query({ stream: name })).data?.filter(g => g.kind !== 'subscription' && g.kind !== 'stream');
  return rows?.length > 0 && html`<${Section} title=${t('Groups')} hint=${t('The lag includes their other topics')}><${GroupTable} rows=${rows} /><//>`;
}

export const Groups = () => html`
  <${Page} title=${t('Groups')}>
    <${List} where=${vhost => (vhost ? path`groups/${vhost}` : 'groups')} id=${idOf} label=${t('Groups')} first="lag" firstDown search=${t('Find groups by name')}
      empty=${t('There are no groups, subscriptions or stored offsets yet.')} columns=${rows => columns(rows.some(g => g.vhost !== '/'))} filters=${[
        { name: 'lagging', label: t('lagging'), ask: { has: 'lag' } },
        { name: 'empty', label: t('no members'), ask: { lacks: 'members' } },
      ]} />
  <//>`;

const partitionOf = p => (p.stream === null ? p.topic : `${p.topic}:${p.partition}`);

export function Group({ vhost, kind, name }) {
  const { span } = useShared(), own = path`groups/${vhost}/${kind}/${name}`, ofKafka = kind === 'kafka' && path`kafka/groups/${vhost}/${name}`;
  const { data: g, error } = usePoll(own + '?' + historyQuery(span, 'lengths')), gone = error?.status === 404;
  const { data: kafka } = usePoll(!gone && ofKafka);
  return html`
    <${Page} title=${name} kind=${g && !gone && html`<${Badge} kind="on">${kindOf(g)}<//> ${state(g)}`} path=${html`<a href=${to('groups')}>${t('Groups')}</a> › <bdi>${vhost}</bdi>`}
      actions=${g && !gone && html`
        ${(commits(kind) || kind === 'subscription') && html`<${Button} onClick=${() => reset(own, g)}>${t('Reset …')}<//>`}
        ${g.queue && html`<a class="button" href=${to('queues', vhost, g.queue)}>${t('Its queue')}</a>`}
        ${g.dead_letter_topic && html`<a class="button" href=${to('topics', vhost, g.dead_letter_topic)}>${t('Dead letters')}</a>`}
        ${commits(kind) && !g.members && html`<${Button} danger onClick=${() => remove(own, g)}>${t('Delete')}<//>`}`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such group, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${FindingsAbout} which=${f => f.vhost === vhost && (f.group === name || !!f.queue && (f.queue === g?.queue || g?.type === 'share' && f.queue.startsWith(name + ':')))} />
      <${Figures} items=${[[t('Lag'), count(g?.lag)], [t('Lag in time'), g ? lagTime(g) : '–'], [t('Members'), count(g?.members)], [t('Partitions'), count(g?.partitions.length)],
        g?.dead_letters != null && [t('Dead letters'), count(g.dead_letters)], ofKafka && [t('Generation'), count(kafka?.generation)]]} />
      <div class="bar-of-charts"><${Spans} /></div>
      <div class="charts one"><${Chart} title=${t('Lag')} at=${times(g?.lag_details)} lines=${[{ label: t('Messages'), colour: 'blue', values: levels(g?.lag_details) }]} /></div>
      <${Section} title=${t('Partitions')}>
        <${Table} label=${t('Partitions')} rows=${g?.partitions} id=${p => partitionOf(p) + '\n' + p.user} columns=${[
          { name: 'partition', label: t('Partition'), get: p => (p.stream ? html`<${Name} href=${to('topics', vhost, p.topic)}>${partitionOf(p)}<//>` : html`<${Text}>${p.topic}<//>`) },
          { name: 'client', label: t('Client or user'), narrow: false, get: p => html`<${Text}>${p.client ?? p.user}<//>` },
          { name: 'offset', label: t('Next offset'), num: true, width: 120, narrow: false, get: p => count(p.offset) },
          { name: 'lag', label: t('Lag'), num: true, width: 100, get: p => count(p.lag) },
          timeColumn(),
        ]} />
      <//>
      ${ofKafka && html`<${Section} title=${t('Members')} hint=${kafka && [kafka.type, kafka.protocol].filter(Boolean).join(', ')}>
        <${Table} label=${t('Members')} rows=${kafka?.members} id=${m => m.id} columns=${[
          { name: 'client', label: t('Client ID'), get: m => html`<bdi class="name" title=${m.id}>${m.client_id}</bdi> ${m.instance_id && html`<${Badge}>${m.instance_id}<//>`}` },
          { name: 'host', label: t('Address'), width: 156, narrow: false, get: m => html`<${Text}>${m.host}<//>` },
          { name: 'assignment', label: t('Partitions'), get: m => html`<${Text}>${m.assignment.map(partitionOf).join(', ')}<//>` },
        ]} />
      <//>`}`}
    <//>`;
}

const remove = (own, g) => openDialog({
  title: t('Delete {name}', g), danger: true, action: t('Delete'), fields: [confirmField(g.name)], nextPage: () => to('groups'),
  text: t('Permanently deletes the committed offsets of the group.') + (g.kind === 'rocketmq' ? ' ' + t('The topics {retries} and {dead} stay.', { retries: '%RETRY%' + g.name, dead: '%DLQ%' + g.name }) : ''),
  run: () => call('DELETE', own),
});

// reset asks for the position, and then for the confirmation of the preview. Skipping messages takes the name.
function reset(own, g) {
  const send = (place, dry) => call('POST', own + '/reset', { ...place, dry_run: dry }, { quiet: dry }), title = t('Reset {name}', g);
  const confirm = (place, found) => openDialog({
    title, action: t('Reset'), danger: true, wide: true, done: t('The group is reset.'), fields: found.skipped > 0 ? [confirmField(g.name)] : [],
    text: t('Messages that the group reads again: {repeated}. Messages that it skips: {skipped}.', { repeated: count(found.repeated), skipped: count(found.skipped) }),
    body: () => html`<div class="preview"><${Table} label=${t('Preview')} rows=${found.partitions} id=${partitionOf} columns=${[
      { name: 'partition', label: t('Partition'), get: p => html`<${Text}>${partitionOf(p)}<//>` },
      { name: 'now', label: t('Next offset'), num: true, width: 120, get: p => count(p.offset) },
      { name: 'then', label: t('New offset'), num: true, width: 120, get: p => count(p.new_offset) },
    ]} /></div>`,
    run: () => send(place, false),
  });
  openDialog({
    title, action: t('Preview'),
    text: commits(g.kind) && g.type !== 'share' ? t('Stop the group’s consumers first. They go on from the position that you choose.') : t('The group can only go back. Its consumers can stay attached.'),
    fields: [
      { name: 'to', label: t('Position'), value: '1h', required: true, hint: t('{places}; first for the oldest message, next for the end', { places: rangeHint() }) },
      g.topics.length > 1 && { name: 'topic', label: t('Topic'), type: 'select', options: [['', t('all')], ...g.topics] },
    ].filter(Boolean),
    async run(v) {
      const unchanged = watchView(), place = { to: bounds(v.to).from, topic: v.topic }, found = await send(place, true);
      if (unchanged()) confirm(place, found);
    },
  });
}
