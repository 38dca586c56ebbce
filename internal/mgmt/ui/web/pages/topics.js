// Topics: all of them, and a single one with its groups, partitions and settings.
import { html } from '../dom.js';
import { call, path, query, usePoll } from '../api.js';
import { Chart, Spans, historyQuery, rates, times } from '../chart.js';
import { confirmField, openDialog } from '../dialog.js';
import { FindingsAbout } from '../findings.js';
import { bytes, count, rate, span as length } from '../format.js';
import { Badge, Button, Facts, Figures, List, Name, Page, Section, State, Table, Text, ErrorMessage } from '../components.js';
import { PhoneState, inCluster, queueState, replicaColumns, stateFields } from '../queues.js';
import { to } from '../route.js';
import { useShared } from '../state.js';
import { t } from '../text.js';
import { GroupTable } from './groups.js';

const rateOf = (o, name) => rate(o && (o.message_stats?.[name + '_details']?.rate ?? 0));

const retention = x => [x.compacted && t('compacted'), x.retention_ms && length(x.retention_ms), x.retention_bytes != null && bytes(x.retention_bytes)].filter(Boolean).join(', ') || t('for ever');

const offline = x => x.partitions_online < x.partitions && html`<${State} kind="bad">${t('{n} offline', { n: x.partitions - x.partitions_online })}<//>`;

export function Topics() {
  const vhosts = usePoll('vhosts?columns=name', 60).data;
  return html`
    <${Page} title=${t('Topics')} actions=${html`<${Button} disabled=${!vhosts} onClick=${() => create(vhosts)}>${t('New topic')}<//>`}>
      <${List} where=${vhost => (vhost ? path`topics/${vhost}` : 'topics')} id=${x => x.vhost + '\n' + x.name} label=${t('Topics')} search=${t('Find topics by name')} first="name"
        empty=${t('There are no topics yet. Clients of Kafka and RocketMQ create topics, and you can create one here.')} columns=${[
          { name: 'name', label: t('Name'), sort: 'name', get: x => html`<${Name} href=${to('topics', x.vhost, x.name)}>${x.name}<//>` },
          vhosts?.length > 1 && { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 96, narrow: false, get: x => html`<${Text}>${x.vhost}<//>` },
          { name: 'partitions', label: t('Partitions'), sort: 'partitions', num: true, width: 100, narrow: false, get: x => offline(x) || count(x.partitions) },
          { name: 'messages', label: t('Records'), sort: 'messages', num: true, width: 110, get: x => count(x.messages) },
          { name: 'bytes', label: t('Size'), sort: 'bytes', num: true, width: 84, narrow: false, get: x => bytes(x.bytes) },
          { name: 'in', label: t('In /s'), sort: 'message_stats.publish_details.rate', num: true, width: 76, get: x => rateOf(x, 'publish') },
          { name: 'out', label: t('Out /s'), sort: 'message_stats.deliver_get_details.rate', num: true, width: 76, narrow: false, get: x => rateOf(x, 'deliver_get') },
          { name: 'retention', label: t('Retention'), sort: 'retention_ms', num: true, width: 170, narrow: false, get: retention },
        ].filter(Boolean)} />
    <//>`;
}

export const TopicPath = ({ vhost, name }) => html`<a href="#/topics">${t('Topics')}</a> › <a href=${'#/topics' + query({ vhost })}><bdi>${vhost}</bdi></a>${name && html` › <a href=${to('topics', vhost, name)}><bdi>${name}</bdi></a>`}`;

export function Topic({ vhost, name }) {
  const { span } = useShared(), own = path`topics/${vhost}/${name}`;
  const { data: x, error } = usePoll(own + '?' + historyQuery(span, 'msg_rates')), gone = error?.status === 404, m = x?.message_stats;
  const { data: groups } = usePoll(!gone && path`groups/${vhost}` + query({ topic: name }));
  const { data: streams } = usePoll(!gone && own + '/partitions' + query({ columns: `name,messages,stream,message_stats.publish_details.rate,message_stats.deliver_get_details.rate,${stateFields}` }));
  return html`
    <${Page} title=${name} kind=${x && !gone && html`${x.compacted && html`<${Badge}>${t('compacted')}<//>`} ${offline(x)}`} path=${html`<${TopicPath} vhost=${vhost} />`}
      actions=${x && !gone && html`
        <a class="button main" href=${to('topics', vhost, name, 'messages')}>${t('Browse and search')}</a>
        <${Button} onClick=${() => publishRecord(vhost, name)}>${t('Publish')}<//>
        <${Button} onClick=${() => alter(own, x)}>${t('Change')}<//>
        <${Button} danger onClick=${() => removeTopic(name, own)}>${t('Delete')}<//>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such topic, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${FindingsAbout} which=${f => f.vhost === vhost && (f.topic === name || x?.streams.includes(f.queue))} linked />
      <${Figures} items=${[[t('Records'), count(x?.messages)], [t('Size'), bytes(x?.bytes)], [t('In'), rateOf(x, 'publish'), { unit: t('/s') }], [t('Out'), rateOf(x, 'deliver_get'), { unit: t('/s') }],
        [t('Partitions'), count(x?.partitions)], [t('Replicas'), count(x?.replicas)], [t('Retention'), x ? retention(x) : '–']]} />
      <div class="bar-of-charts"><${Spans} /></div>
      <div class="charts one"><${Chart} title=${t('Messages per second')} at=${times(m?.publish_details)}
        lines=${[{ label: t('In'), colour: 'blue', values: rates(m?.publish_details) }, { label: t('Out'), colour: 'teal', values: rates(m?.deliver_get_details) }]} /></div>
      <${Section} title=${t('Groups')} hint=${t('The lag includes their other topics')}><${GroupTable} rows=${groups} /><//>
      <${Section} title=${t('Partitions')}>
        <${Table} label=${t('Partitions')} rows=${x && streams?.toSorted((a, b) => x.streams.indexOf(a.name) - x.streams.indexOf(b.name))} id=${q => q.name} columns=${[
          { name: 'number', label: t('Partition'), num: true, width: 76, get: q => x.streams.indexOf(q.name) },
          { name: 'name', label: t('Stream'), get: q => html`<${Name} href=${to('queues', vhost, q.name)}>${q.name}<//><${PhoneState} q=${q} />` },
          { name: 'state', label: t('State'), width: 104, narrow: false, get: queueState },
          ...(streams?.some(inCluster) ? replicaColumns() : []),
          { name: 'messages', label: t('Records'), num: true, width: 100, get: q => count(q.messages) },
          { name: 'next', label: t('Next offset'), num: true, width: 110, narrow: false, get: q => count(q.stream?.next_offset) },
          { name: 'bytes', label: t('Size'), num: true, width: 84, narrow: false, get: q => bytes(q.stream?.bytes) },
          { name: 'in', label: t('In /s'), num: true, width: 68, narrow: false, get: q => rateOf(q, 'publish') },
          { name: 'out', label: t('Out /s'), num: true, width: 68, narrow: false, get: q => rateOf(q, 'deliver_get') },
        ]} />
      <//>
      <${Section} title=${t('Settings')} hint=${t('Defaults are grey. A policy of the streams takes precedence')}>
        ${x && html`<div class="settings"><${Facts} items=${x.config.map(s => [s.name, html`<span class=${s.default ? 'soft' : ''}>${s.value}</span>`])} /></div>`}
      <//>`}
    <//>`;
}

const hour = 3_600_000;

// settingFields returns the fields for the usual settings, and one for the others. config has the topic's own values.
function settingFields({ 'retention.ms': ms, 'retention.bytes': size, 'cleanup.policy': policy, ...others }) {
  return [
    { name: 'hours', label: t('Keep records for, in hours'), argument: 'retention.ms', hint: t('Empty: the default. -1: for ever'), value: ms === undefined ? '' : String(ms < 0 ? -1 : ms / hour), half: true },
    { name: 'size', label: t('Most bytes of a partition'), argument: 'retention.bytes', type: 'number', value: size ?? '', half: true },
    { name: 'policy', label: t('Cleanup'), argument: 'cleanup.policy', type: 'select', value: policy ?? 'delete', options: [...new Set(['delete', 'compact', 'compact,delete', policy ?? 'delete'])], half: true },
    { name: 'others', label: t('Other settings'), type: 'json', hint: '{"min.insync.replicas": "2"}', value: Object.keys(others).length ? JSON.stringify(others, null, 2) : '' },
  ];
}

// configOf returns the settings in the values of settingFields. null stands for the default.
function configOf(v, before = {}) {
  const hours = v.hours.trim();
  if (isNaN(hours)) throw new Error(t('The hours are not a number.'));
  return { ...Object.fromEntries(Object.keys(before).map(name => [name, null])), ...v.others, 'retention.bytes': v.size || null, 'cleanup.policy': v.policy === 'delete' ? null : v.policy,
    'retention.ms': hours === '' ? null : String(hours < 0 ? -1 : Math.round(hours * hour)) };
}

const create = vhosts => openDialog({
  title: t('New topic'), action: t('Create topic'), wide: true, nextPage: v => to('topics', v.vhost, v.name),
  fields: [
    { name: 'name', label: t('Name'), required: true, half: true },
    { name: 'vhost', label: t('Vhost'), type: 'select', options: vhosts.map(v => v.name), half: true },
    { name: 'partitions', label: t('Partitions'), type: 'number', value: '1', hint: t('Up to one consumer of a group reads each'), half: true },
    ...settingFields({}),
  ],
  run: v => call('PUT', path`topics/${v.vhost}/${v.name}`, { partitions: Number(v.partitions), config: configOf(v) }),
});

function alter(own, x) {
  const before = Object.fromEntries(x.config.filter(s => !s.default).map(s => [s.name, s.value]));
  const changesRetention = v => ['hours', 'size', 'policy'].some((name, i) => v[name] !== settingFields(before)[i].value);
  openDialog({
    title: t('Change {name}', x), action: t('Change'), wide: true, done: t('Changed.'),
    fields: [
      { name: 'partitions', label: t('Partitions'), type: 'number', value: String(x.partitions), hint: t('With more partitions, keys move to other partitions'), half: true },
      ...settingFields(before),
      { ...confirmField(x.name), when: changesRetention, hint: t('The new retention may delete records at once') },
    ],
    run: v => call('PATCH', own, { partitions: Number(v.partitions), config: configOf(v, before) }),
  });
}

// removeTopic deletes the topic or the super stream at a path of the API.
export const removeTopic = (name, own) => openDialog({
  title: t('Delete {name}', { name }), danger: true, action: t('Delete'), done: t('Deleted.'), fields: [confirmField(name)], nextPage: () => '#/topics',
  text: t('Permanently deletes the topic with all its partitions, their records and their subscriptions.'),
  run: () => call('DELETE', own),
});

export const publishRecord = (vhost, name) => openDialog({
  title: t('Publish to {name}', { name }), action: t('Publish'), wide: true,
  fields: [
    { name: 'key', label: t('Key'), hint: t('Records with the same key go to the same partition') },
    { name: 'payload', label: t('Message'), type: 'area' },
    { name: 'headers', label: t('Headers'), type: 'json', hint: '{"tenant": "acme"}' },
  ],
  async run(v) {
    const properties = { delivery_mode: 2, ...(Object.keys(v.headers).length && { headers: v.headers }) };
    const { routed } = await call('POST', path`topics/${vhost}/${name}/publish`, { key: v.key, payload: v.payload, payload_encoding: 'string', properties });
    if (!routed) throw new Error(t('The message was not routed: no binding matches.'));
    return t('Published.');
  },
});
