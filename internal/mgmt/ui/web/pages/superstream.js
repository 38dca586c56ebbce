// The part of an exchange's page about a super stream: its partitions, and the lag of their readers.
import { html } from '../dom.js';
import { path, query, usePoll } from '../api.js';
import { bytes, count, rate } from '../format.js';
import { Name, Section, Table, ErrorMessage } from '../components.js';
import { PhoneState, inCluster, queueState, replicaColumns, stateFields } from '../queues.js';
import { to } from '../route.js';
import { t } from '../text.js';
import { LagList } from './lag.js';

export function SuperStream({ vhost, name }) {
  const own = path`stream/super-streams/${vhost}/${name}`;
  const { data: definition, error } = usePoll(own, 15);
  const { data: streams } = usePoll(own + '/partitions' + query({ columns: `name,messages,stream.bytes,message_stats.publish_details.rate,${stateFields}` }));
  const { data: readers } = usePoll(own + '/lag?columns=stream,lag');
  const byName = new Map(streams?.map(q => [q.name, q])), largest = new Map();
  for (const r of readers ?? []) if (r.lag != null) largest.set(r.stream, Math.max(r.lag, largest.get(r.stream) ?? 0));
  const rows = streams && definition?.partitions.filter(p => byName.has(p.name)).map(p => ({ ...byName.get(p.name), ...p }));
  return html`
    <${Section} title=${t('Partitions')} hint=${definition && (definition.routing !== 'key' ? t('The hash of the routing key chooses the partition') : t('The binding key chooses the partition'))}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${t('Partitions')} rows=${rows} id=${q => q.name + '\n' + q.binding_key} columns=${[
        { name: 'name', label: t('Stream'), get: q => html`<${Name} href=${to('queues', vhost, q.name)}>${q.name}<//><${PhoneState} q=${q} />` },
        { name: 'key', label: t('Binding key'), width: 110, narrow: false, get: q => html`<code><bdi>${q.binding_key}</bdi></code>` },
        { name: 'state', label: t('State'), width: 104, narrow: false, get: queueState },
        ...(streams?.some(inCluster) ? replicaColumns() : []),
        { name: 'messages', label: t('Messages'), num: true, width: 100, get: q => count(q.messages) },
        { name: 'bytes', label: t('Size'), num: true, width: 84, narrow: false, get: q => bytes(q.stream?.bytes) },
        { name: 'in', label: t('In /s'), num: true, width: 68, narrow: false, get: q => rate(q.message_stats?.publish_details?.rate ?? 0) },
        { name: 'lag', label: t('Largest lag'), num: true, width: 104, get: q => count(largest.get(q.name)) },
      ]} />
    <//>
    <${Section} title=${t('Consumer lag')}><${LagList} vhosts=${false} where=${() => own + '/lag'} /><//>`;
}
