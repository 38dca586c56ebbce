// The parts of a queue's pages about partitions: their list, and the choice of one.
import { html, useState } from './dom.js';
import { bytes, count, span } from './format.js';
import { Section, Table } from './components.js';
import { inCluster, PhoneState, queueState, replicaColumns } from './queues.js';
import { to } from './route.js';
import { t } from './text.js';

// toMessages returns the link to the messages of a queue. The page shows one partition of a partitioned queue.
export const toMessages = (q, partition = 0) => to('queues', q.vhost, q.name, 'messages') + (q.partitions ? '?partition=' + partition : '');

export function Partitions({ q, actions }) {
  return html`
    <${Section} title=${t('Partitions')} hint=${t('Order, priorities and limits apply to each partition separately')} actions=${actions}>
      <${Table} label=${t('Partitions')} rows=${q.partitions} id=${p => p.partition} columns=${[
        { name: 'partition', label: t('Partition'), get: p => html`<a href=${toMessages(q, p.partition)} title=${t('Messages')}>${t('Partition {partition}', p)}</a> <${PhoneState} q=${p} />` },
        { name: 'state', label: t('State'), width: 98, narrow: false, get: queueState },
        ...(inCluster(q) ? replicaColumns() : []),
        { name: 'ready', label: t('Ready'), num: true, width: 84, get: p => count(p.messages_ready) },
        { name: 'unacked', label: t('Unacked'), num: true, width: 84, get: p => count(p.messages_unacknowledged) },
        { name: 'bytes', label: t('Size'), num: true, width: 84, narrow: false, get: p => bytes(p.message_bytes) },
        { name: 'age', label: t('Oldest'), num: true, width: 96, narrow: false, get: p => (p.oldest_message_age == null ? '–' : span(p.oldest_message_age)) },
      ]} />
    <//>`;
}

// PartitionSelect chooses a partition of q. It shows nothing unless q is partitioned.
export const PartitionSelect = ({ q, value, onValue }) => q?.partitions && html`
  <select aria-label=${t('Partition')} value=${value} onChange=${e => onValue(e.target.value)}>
    ${q.partitions.map(p => html`<option key=${p.partition} value=${p.partition}>${t('Partition {partition}', p)}</option>`)}
  </select>`;

// usePartition returns the chosen partition of q, and the PartitionSelect that changes it. The partition is '' unless q
// is partitioned.
export function usePartition(q) {
  const [chosen, choose] = useState('0');
  return [q.partitions ? chosen : '', html`<${PartitionSelect} q=${q} value=${chosen} onValue=${choose} />`];
}

// partitionFields returns the fields of a dialog that concerns one partition of q.
export const partitionFields = q => (q.partitions ? [{ name: 'partition', label: t('Partition'), type: 'select', options: q.partitions.map(p => String(p.partition)) }] : []);
