// Kafka's groups: all of them, and a single one with its members and offsets. Kafka's open transactions.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog, confirmField } from '../dialog.js';
import { count, span } from '../format.js';
import { Badge, Button, Facts, Figures, List, Name, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { to } from '../route.js';
import { t } from '../text.js';

const text = s => html`<bdi class="name" title=${s}>${s}</bdi>`;

const state = g => (g.state === 'Stable' ? html`<${State} kind="good">${t('stable')}<//>`
  : g.state === 'Empty' ? html`<${State}>${t('no members')}<//>` : html`<${State} kind="warn">${t('rebalancing')}<//>`);

const unknown = () => html`<${State} kind="bad">${t('unknown')}<//>`;

const partition = p => (p.topic ? `${p.topic}:${p.partition}` : p.stream);

export const KafkaGroups = () => html`
  <${Page} title=${t('Kafka groups')}>
    <${List} where=${vhost => (vhost ? path`kafka/groups/${vhost}` : 'kafka/groups')} id=${g => g.vhost + '\n' + g.name} label=${t('Kafka groups')}
      search=${t('Name or user')} searchIn="user" empty=${t('No Kafka client has used a group.')} filters=${[
        { name: 'lagging', label: t('lagging'), ask: { has: 'lag' } },
        { name: 'empty', label: t('no members'), ask: { lacks: 'member_count' } },
      ]} columns=${[
        { name: 'name', label: t('Name'), sort: 'name', get: g => html`<${Name} href=${to('kafka-groups', g.vhost, g.name)}>${g.name}<//>` },
        { name: 'state', label: t('State'), sort: 'state', width: 120, get: state },
        { name: 'topics', label: t('Topics'), narrow: false, get: g => text(g.topics.join(', ')) },
        { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 80, narrow: false, get: g => text(g.vhost) },
        { name: 'user', label: t('Created by'), sort: 'user', width: 110, narrow: false, get: g => text(g.user) },
        { name: 'members', label: t('Members'), sort: 'member_count', num: true, width: 94, narrow: false, get: g => count(g.member_count) },
        { name: 'lag', label: t('Lag'), sort: 'lag', num: true, width: 110, get: g => (g.lag == null ? unknown() : count(g.lag)) },
      ]} />
  <//>`;

export function KafkaGroup({ vhost, name }) {
  const own = path`kafka/groups/${vhost}/${name}`, { data: g, error } = usePoll(own);
  const gone = error?.status === 404;
  return html`
    <${Page} title=${name} kind=${g && !gone && state(g)} path=${html`<a href=${to('kafka-groups')}>${t('Kafka groups')}</a>`}
      actions=${g && !gone && !g.member_count && html`<${Button} danger onClick=${() => remove(own, g)}>${t('Delete')}<//>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such group, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Figures} items=${[[t('Lag'), count(g?.lag)], [t('Members'), count(g?.member_count)], [t('Partitions'), count(g?.partition_count)]]} />
      <${Section} title=${t('Partitions')}>
        <${Table} label=${t('Partitions')} rows=${g?.partitions} id=${p => p.stream} columns=${[
          { name: 'partition', label: t('Partition'), get: p => html`<${Name} href=${to('queues', vhost, p.stream)}>${partition(p)}<//>` },
          { name: 'client', label: t('Client ID'), narrow: false, get: p => text(p.client_id) },
          { name: 'offset', label: t('Next offset'), num: true, width: 120, narrow: false, get: p => count(p.offset) },
          { name: 'end', label: t('End offset'), num: true, width: 120, narrow: false, get: p => count(p.end_offset) },
          { name: 'lag', label: t('Lag'), num: true, width: 110, get: p => (p.end_offset == null ? unknown() : count(p.lag)) },
        ]} />
      <//>
      <${Section} title=${t('Members')}>
        <${Table} label=${t('Members')} rows=${g?.members} id=${m => m.id} columns=${[
          { name: 'client', label: t('Client ID'), get: m => html`<bdi class="name" title=${m.id}>${m.client_id}</bdi> ${m.instance_id && html`<${Badge}>${m.instance_id}<//>`}` },
          { name: 'host', label: t('Address'), width: 156, narrow: false, get: m => text(m.host) },
          { name: 'assignment', label: t('Partitions'), get: m => text(m.assignment.map(partition).join(', ')) },
        ]} />
      <//>
      <${Section} title=${t('Details')}>
        ${g && html`<${Facts} items=${[[t('Vhost'), g.vhost], [t('Created by'), g.user],
          g.protocol_type && [t('Protocol'), [g.type === 'consumer' ? 'KIP-848' : g.protocol_type, g.protocol].filter(Boolean).join(', ')], [t('Generation'), count(g.generation)]]} />`}
      <//>`}
    <//>`;
}

const remove = (own, g) => openDialog({
  title: t('Delete {name}', g), danger: true, action: t('Delete'), fields: [confirmField(g.name)], nextPage: () => to('kafka-groups'),
  text: t('Permanently deletes the committed offsets of the group.'),
  run: () => call('DELETE', own),
});

export const KafkaTransactions = () => html`
  <${Page} title=${t('Kafka transactions')}>
    <${List} where=${vhost => (vhost ? path`kafka/transactions/${vhost}` : 'kafka/transactions')} id=${x => x.vhost + '\n' + x.id} label=${t('Kafka transactions')}
      search=${t('Find transactions by ID')} empty=${t('No Kafka producer has an open transaction.')} columns=${[
        { name: 'id', label: t('Transaction'), sort: 'id', get: x => text(x.id) },
        { name: 'streams', label: t('Partitions'), narrow: false, get: x => text(x.streams.join(', ')) },
        { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 80, narrow: false, get: x => text(x.vhost) },
        { name: 'user', label: t('Owner'), sort: 'user', width: 110, narrow: false, get: x => text(x.user) },
        { name: 'age', label: t('Age'), sort: 'age', num: true, width: 100, get: x => span(x.age) },
        { name: 'act', act: true, width: 110, get: x => (x.state === 'Ongoing'
          ? html`<${Button} danger aria-label=${t('Abort {id}', x)} onClick=${() => abort(x)}>${t('Abort')}<//>` : html`<${State} kind="warn">${t('decided')}<//>`) },
      ]} />
  <//>`;

const abort = x => openDialog({
  title: t('Abort {id}', x), danger: true, action: t('Abort'), fields: [confirmField(x.id)],
  text: t('The records of the transaction are never delivered, and its producer gets an error.'),
  run: () => call('DELETE', path`kafka/transactions/${x.vhost}/${x.id}`),
});
