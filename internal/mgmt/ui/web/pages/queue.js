// A single queue: its state, consumers, bindings, and effective settings.
import { html } from '../dom.js';
import { Aliases, alter } from '../alter.js';
import { call, path, query, usePoll } from '../api.js';
import { openDialog, confirmField, selectorField, watchView } from '../dialog.js';
import { Bindings, bind } from '../bindings.js';
import { Chart, Spans, levels, historyQuery, rates, times } from '../chart.js';
import { Client, ConsumerClient } from '../clients.js';
import { Findings, isStuck, unackedColumns } from '../findings.js';
import { bytes, count, rate, span as length, value, when } from '../format.js';
import { publish } from '../messages.js';
import { Badge, Button, Figures, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { Partitions, toMessages, usePartition } from '../partitions.js';
import { copiesText, features, inCluster, leaders, queueState } from '../queues.js';
import { may, useShared } from '../state.js';
import { StreamSections } from '../streamclients.js';
import { extent } from '../streams.js';
import { Selectors, Source, Subscriptions, progress, rewind, selectorColumn, selectorOf } from '../subscriptions.js';
import { openTail } from '../tail.js';
import { brokerText, t } from '../text.js';
import { transfer } from '../transfer.js';
import { GroupsOfStream } from './groups.js';
import { toGraph } from './topology.js';

// source returns the name of a consumer's channel; in the stream protocol, which has none, that of its connection.
const source = c => c.channel_details.name || c.channel_details.connection_name;

const waits = c => c.activity_status === 'waiting';

// causes returns the texts for the keys of messages_dlx_causes.
const causes = () => ({
  target_unavailable: t('A target queue is unavailable.'),
  no_exchange: t('The dead-letter exchange does not exist.'),
  no_route: t('The dead-letter exchange has no queue for them.'),
  target_full: t('A target queue is full.'),
  cycle: t('They would return to a queue that has dead-lettered them.'),
  invalid: t('Their headers are too large or invalid.'),
});

export function Queue({ vhost, name }) {
  const { span } = useShared(), own = path`queues/${vhost}/${name}`;
  const { data: q, error } = usePoll(own + '?' + historyQuery(span, 'lengths', 'msg_rates'));
  const { data: bindings } = usePoll(own + '/bindings', 15);
  const { data: rules } = usePoll(path`warren/explain/queues/${vhost}/${name}`, 15);
  const { data: damage } = usePoll(path`damage/${vhost}/${name}`, 15);
  const { data: diagnosis } = usePoll(path`doctor/${vhost}/${name}` + '?limit=100&cached=true');
  const gone = error?.status === 404, stream = q?.type === 'stream';
  const sub = q?.subscription, keeps = q?.messages_kept != null, selects = q?.consumer_details?.some(selectorOf);
  const graph = html`<a href=${toGraph(vhost, 'queue', name)}>${t('Topology')}</a>`;
  const m = q?.message_stats, at = times(q?.messages_details), now = n => (q?.messages != null ? m?.[n + '_details']?.rate ?? 0 : null);
  const line = (label, colour, n) => ({ label, colour, values: rates(m?.[n + '_details']) });
  return html`
    <${Page} title=${name} kind=${q && !gone && html`${queueState(q)} ${features(q)}
      ${inCluster(q) && html`<span class="soft">${t('Copies')}: ${copiesText(q)} · ${t('Leader')}: <bdi>${leaders(q) || '–'}</bdi></span>`}`}
      path=${html`<a href="#/queues">${t('Queues')}</a> › <a href=${'#/queues?vhost=' + encodeURIComponent(vhost)}><bdi>${vhost}</bdi></a>`}
      actions=${q && !gone && html`
        ${!sub && html`<${Button} onClick=${() => publish({ vhost, exchange: '', key: name, fixed: true })}>${t('Publish')}<//>`}
        <${Button} onClick=${() => { location.hash = toMessages(q); }}>${t('Messages')}<//>
        ${!q.exclusive && html`<${Button} onClick=${() => openTail(name, own)}>${t('Live tail')}<//>`}
        ${(sub || keeps) && html`<${Button} onClick=${() => rewind(q)}>${t('Rewind …')}<//>`}
        ${!q.exclusive && html`<${Button} onClick=${() => alter(q)}>${t('Change …')}<//>`}
        ${stream ? html`<${Button} onClick=${() => transfer({ vhost, name, stream, what: {} })}>${t('Copy a range …')}<//>`
          : html`<${Button} danger onClick=${() => purge(q)}>${t('Purge')}<//>`}
        <${Button} danger onClick=${() => remove(q)}>${t('Delete')}<//>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such queue, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Findings} diagnosis=${diagnosis} damage=${damage} vhost=${vhost} name=${name} />
      ${q?.waits_for && html`<p class="trouble" role="alert">${t('The queue waits for {nodes}: no running node has all of its messages.', { nodes: q.waits_for.join(', ') })}</p>`}
      ${q?.stream?.skipped > 0 && html`<p class="trouble" role="alert">${t('Consumers have skipped {n} messages that no node can read. The log has their offsets.', { n: count(q.stream.skipped) })}</p>`}
      ${sub?.skipped > 0 && html`<p class="trouble" role="alert">${t('The subscription has skipped {n} messages that its stream no longer had.', { n: count(sub.skipped) })}</p>`}
      ${Object.entries(q?.messages_dlx_causes ?? {}).map(([cause, n]) => html`<p class="trouble" role="alert" key=${cause}>${t('Dead letters that wait: {n}.', { n: count(n) })} ${causes()[cause]}</p>`)}
      <${Figures} items=${[
        ...(stream ? extent(q) : [
          [t('Ready'), q?.subscription?.stream_down ? '–' : count(q?.messages_ready)],
          [t('Unacked'), count(q?.messages_unacknowledged)],
          [t('Size'), bytes(q?.message_bytes)],
          [t('Oldest'), q?.oldest_message_age == null ? '–' : length(q.oldest_message_age)],
        ]),
        ...(sub ? progress(sub) : []),
        q?.messages_dlx > 0 && [t('Waiting dead letters'), count(q.messages_dlx)],
        q?.dead_letters_dropped > 0 && [t('Dropped dead letters'), count(q.dead_letters_dropped)],
        keeps && [t('Kept for rewind'), count(q.messages_kept)],
        keeps && [t('Size kept for rewind'), bytes(q.message_bytes_kept)],
        !sub && [t('Published'), rate(now('publish')), { unit: t('/s') }],
        [t('Delivered'), rate(now('deliver_get')), { unit: t('/s') }],
        !stream && [t('Acknowledged'), rate(now('ack')), { unit: t('/s') }],
        [t('Consumers'), count(q?.consumers)],
        !stream && [t('Consumer capacity'), q?.consumers ? Math.round(q.consumer_capacity * 100) + ' %' : '–'],
        q?.selector_evaluations && [t('Selector evaluations'), count(q.selector_evaluations)],
        q?.message_group && [t('Keys in use'), count(q.keys_in_use)],
        q?.message_group && [t('Held back'), count(q.messages_held_back)],
        q?.deduplication_ids != null && [t('Deduplication IDs'), count(q.deduplication_ids)],
        q?.deduplication_producers != null && [t('Producer IDs'), count(q.deduplication_producers)],
        (q?.deduplication_ids ?? q?.deduplication_producers ?? m?.duplicates) != null && [t('Duplicates'), count(m?.duplicates ?? 0)],
      ]} />
      <div class="bar-of-charts"><${Spans} /></div>
      <div class="charts">
        ${stream ? html`<${Chart} key="stream" title=${t('Messages')} at=${at} lines=${[{ label: t('Retained'), colour: 'blue', values: levels(q.messages_details) }]} />`
          : html`<${Chart} title=${t('Backlog')} at=${at} lines=${[{ label: t('Ready'), colour: 'blue', values: levels(q?.messages_ready_details) }, { label: t('Unacknowledged'), colour: 'amber', values: levels(q?.messages_unacknowledged_details) }]} />`}
        <${Chart} key=${sub ? 'out' : 'in and out'} title=${t('Messages per second')} at=${at} lines=${[...(sub ? [] : [line(t('Published'), 'blue', 'publish')]), line(t('Delivered'), 'teal', 'deliver_get'), line(t('Acknowledged'), 'amber', 'ack'), line(t('Redelivered'), 'pink', 'redeliver')]} />
      </div>
      ${q?.partitions && html`<${Partitions} q=${q} actions=${html`<${Synchronise} q=${q} own=${own} />`} />`}
      ${stream && html`<${GroupsOfStream} vhost=${vhost} name=${name} />`}
      <${Section} title=${t('Consumers')} hint=${q?.stream?.overtaken > 0 && t('Messages that retention removed before a consumer read them: {n}', { n: count(q.stream.overtaken) })}>
        <${Table} label=${t('Consumers')} rows=${q && (q.consumer_details || [])} id=${c => source(c) + '\n' + c.consumer_tag}
          empty=${q?.subscriptions ? t('Only its subscriptions read this stream.') : stream ? (q?.consumers ? t('Only its groups read this stream.') : t('The stream has no consumers.')) : q?.messages ? t('The queue has no consumers. Its messages wait until a consumer subscribes.') : t('The queue has no consumers.')} columns=${[
          { name: 'tag', label: t('Consumer tag'), narrow: false, get: c => html`<bdi class="name" title=${c.consumer_tag}>${c.consumer_tag}</bdi>` },
          { name: 'channel', label: t('Client'), get: c => html`<${ConsumerClient} of=${c} />` },
          { name: 'user', label: t('User'), width: 120, narrow: false, get: c => html`<bdi class="name" title=${c.channel_details.user}>${c.channel_details.user}</bdi>` },
          ...(selects ? [selectorColumn()] : []),
          { name: 'prefetch', label: t('Prefetch'), num: true, width: 96, get: c => ('credit' in c ? t('credit {n}', { n: count(c.credit) }) : c.prefetch_count ? count(c.prefetch_count) : stream ? '–' : t('no limit')) },
          ...unackedColumns(),
          ...(stream ? [
            { name: 'offset', label: t('Offset'), num: true, width: 120, narrow: false, get: c => (waits(c) ? '–' : count(c.offset)) },
            { name: 'lag', label: t('Lag'), num: true, width: 100, get: c => (waits(c) ? html`<${State}>${t('waiting')}<//>` : count(c.offset_lag)), hint: t('Messages that the consumer has not received yet') },
          ] : [
            { name: 'acks', label: t('Ack required'), width: 120, narrow: false, get: c => (c.ack_required ? t('yes') : t('no')) },
            { name: 'state', label: t('State'), width: 88, get: c => (isStuck(diagnosis, c) ? html`<${State} kind="warn">${t('stuck')}<//>`
              : c.active ? html`<${State} kind="good">${t('active')}<//>` : html`<${State}>${t('waiting')}<//>`) },
          ]),
        ]} />
      <//>
      ${selects && !stream && html`<${Selectors} q=${q} own=${own} />`}
      ${q?.declare_mismatches && html`<${Mismatches} q=${q} />`}
      ${q?.subscriptions && html`<${Subscriptions} own=${own} />`}
      ${q?.message_group && html`<${HeldKeys} q=${q} own=${own} />`}
      ${stream && html`<${StreamSections} q=${q} />`}
      ${q?.members?.length > 1 && !q.partitions && html`<${Mirrors} q=${q} own=${own} />`}
      ${sub ? html`<${Source} q=${q} actions=${graph} />` : html`
      <${Section} title=${t('Bindings')} hint=${t('Where its messages come from')} actions=${html`${graph} <${Button} onClick=${() => bind({ vhost, to: name, kind: 'q' })}>${t('Bind')}<//>`}>
        <${Bindings} all=${bindings} from />
      <//>`}
      <${Aliases} vhost=${vhost} name=${name} />
      <${Section} title=${t('Effective settings')} hint=${t('From its arguments and the policies that match it')}>
        <${EffectiveSettings} rules=${rules} />
      <//>`}
    <//>`;
}

const EffectiveSettings = ({ rules }) => html`
  <${Table} label=${t('Effective settings')} rows=${rules?.settings} id=${s => s.key + s.why} empty=${t('The queue has no arguments, and no policy matches it.')} columns=${[
    { name: 'key', label: t('Setting'), get: s => html`<code>${s.key}</code>` },
    { name: 'value', label: t('Effective value'), get: s => html`<b><bdi>${value(s.value)}</bdi></b>` },
    { name: 'argument', label: t('Argument'), narrow: false, get: s => html`<bdi>${value(s.argument)}</bdi>` },
    { name: 'policy', label: t('Policy'), narrow: false, get: s => html`<bdi>${value(s.policy)}</bdi>` },
    { name: 'operator', label: t('Operator policy'), narrow: false, get: s => html`<bdi>${value(s.operator_policy)}</bdi>` },
    { name: 'why', label: t('Reason'), get: s => html`<span class="soft">${brokerText(s.why)}</span>` },
  ]} />
  ${[['policies', t('Policy')], ['operator_policies', t('Operator policy')]].map(([kind, label]) => {
    const p = rules?.[kind]?.find(p => p.holds);
    return p && html`<p class="soft" key=${kind}>${label}: <b><bdi>${p.name}</bdi></b> <code>${p.pattern}</code></p>`;
  })}`;

const Mismatches = ({ q }) => html`
  <${Section} title=${t('Declarations that differ')} hint=${t('In all: {n}. They have not changed the queue', { n: count(q.declare_mismatches) })}>
    <${Table} label=${t('Declarations that differ')} rows=${q.declare_mismatch_details.map((m, at) => ({ ...m, at }))} id=${m => m.at} columns=${[
      { name: 'client', label: t('Client'), get: m => (m.connection_name ? html`<${Client} connection=${m.connection_name} name=${m.client_name} />` : m.user ? 'HTTP' : '–') },
      { name: 'user', label: t('User'), width: 110, narrow: false, get: m => html`<bdi class="name" title=${m.user}>${m.user ?? '–'}</bdi>` },
      { name: 'argument', label: t('Argument'), get: m => html`<code>${m.argument}</code>` },
      { name: 'declared', label: t('Declared'), get: m => html`<bdi class="name" title=${m.declared}>${m.declared}</bdi>` },
      { name: 'current', label: t('In the queue'), narrow: false, get: m => html`<bdi class="name" title=${m.current}>${m.current}</bdi>` },
      { name: 'outcome', label: t('Outcome'), width: 100, narrow: false, get: m => (m.accepted ? html`<${State}>${t('accepted')}<//>` : html`<${State} kind="warn">${t('refused')}<//>`) },
      { name: 'count', label: t('Count'), num: true, width: 70, narrow: false, get: m => count(m.count) },
      { name: 'last', label: t('Last time'), width: 190, narrow: false, get: m => when(m.last_at) },
    ]} />
  <//>`;

function HeldKeys({ q, own }) {
  const [partition, select] = usePartition(q);
  const { data, error } = usePoll(own + '/keys' + query({ count: 20, partition }));
  // A tag is unique only within its channel, so several consumers may have the tag of a key.
  const holders = k => q.consumer_details?.filter(c => c.consumer_tag === k.consumer_tag) ?? [];
  return html`
    <${Section} title=${t('Held keys')} hint=${t('By {key}; the 20 with the most messages held back', q.message_group)} actions=${select}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${t('Held keys')} rows=${data} id=${k => k.key} empty=${t('No key is held.')} columns=${[
        { name: 'key', label: t('Message key'), get: k => html`<bdi class="name" title=${k.key}>${k.key}</bdi>` },
        { name: 'consumer', label: t('Consumer tag'), narrow: false, get: k => html`<bdi class="name" title=${k.consumer_tag}>${k.consumer_tag ?? '–'}</bdi>` },
        { name: 'client', label: t('Client'), get: k => holders(k).map(c => html`<${ConsumerClient} key=${source(c)} of=${c} />`) },
        { name: 'unacked', label: t('Unacked'), num: true, width: 84, narrow: false, get: k => count(k.messages_unacknowledged) },
        { name: 'retry', label: t('Awaiting retry'), num: true, width: 120, narrow: false, get: k => count(k.messages_delayed) },
        { name: 'back', label: t('Held back'), num: true, width: 94, get: k => count(k.messages_held_back) },
      ]} />
    <//>`;
}

const isSynchronised = (q, node) => node === q.leader || (q.synchronised_slave_nodes?.includes(node) ?? true);

// Synchronise is the button for a queue with a running mirror that lacks messages.
function Synchronise({ q, own }) {
  const behind = q.sync_messages == null && q.online?.some(n => !isSynchronised(q, n));
  const run = () => call('POST', own + '/actions', { action: 'sync' });
  return behind && may.administer && html`<${Button} onClick=${() => openDialog({ title: t('Synchronise mirrors'), text: t('Copies the existing messages to the unsynchronised mirrors.'), action: t('Synchronise'), run })}>${t('Synchronise')}<//>`;
}

function Mirrors({ q, own }) {
  const { majority } = useShared();
  // The API does not say which copies of a quorum queue or a stream are unsynchronised, only how many.
  const unsure = !q.synchronised_slave_nodes && q.mirrors_behind > q.members.length - q.online.length;
  return html`
    <${Section} title=${t('Copies')} hint=${q.sync_messages != null ? t('Synchronising: {n} messages copied', { n: count(q.sync_messages) }) : ''}
      actions=${html`<${Synchronise} q=${q} own=${own} />`}>
      <${Table} label=${t('Copies')} rows=${q.members} id=${n => n} columns=${[
        { name: 'node', label: t('Node'), get: n => html`<bdi class="name">${n}</bdi>` },
        { name: 'role', label: t('Role'), width: 88, get: n => (n === q.leader ? html`<${Badge} kind="on">${t('leader')}<//>` : t('mirror')) },
        { name: 'behind', label: t('Messages behind'), num: true, width: 150, narrow: false, get: n => (n === q.leader ? '' : count(q.mirror_details?.find(m => m.node === n)?.messages_behind)) },
        { name: 'state', label: t('State'), width: 150, get: n => (!q.online.includes(n) ? html`<${State} kind="bad">${t('down')}<//>`
          : !majority ? html`<${State}>${t('unknown')}<//>`
          : unsure && n !== q.leader ? html`<${State}>${t('running')}<//>`
          : isSynchronised(q, n) ? html`<${State} kind="good">${t('synchronised')}<//>` : html`<${State} kind="warn">${t('unsynchronised')}<//>`) },
      ]} />
    <//>`;
}

function purge(q) {
  openDialog({
    title: t('Purge {name}', q), danger: true, action: t('Purge'), done: t('Purged.'),
    text: q.subscription ? t('Skips the {n} ready messages. They stay in the stream.', { n: count(q.messages_ready) })
      : t('Permanently deletes the {n} ready messages. Unacknowledged messages stay.', { n: count(q.messages_ready) }),
    fields: q.messages_ready === 0 ? [] : [selectorField(), confirmField(q.name)],
    run: v => (v.selector ? purgeMatching(q, v.selector) : call('DELETE', path`queues/${q.vhost}/${q.name}/contents`)),
  });
}

// purgeMatching repeats the request until all messages are examined. It stops when the dialog is closed.
async function purgeMatching(q, selector) {
  const unchanged = watchView(), done = () => t('{n} messages purged.', { n: count(purged) });
  let purged = 0, next = '';
  try {
    do {
      const a = await call('DELETE', path`queues/${q.vhost}/${q.name}/messages` + query({ selector, next }));
      purged += a.purged;
      next = a.next;
    } while (next && unchanged());
  } catch (e) {
    throw purged ? new Error(`${done()} ${e.message}`) : e;
  }
  return next ? `${done()} ${t('The rest was not examined.')}` : done();
}

function remove(q) {
  const empty = q.messages === 0; // a queue whose leader does not answer has no count
  const ifEmpty = empty && !q.partitions; // the broker refuses conditions for a partitioned queue
  const what = q.subscription ? t('Deletes the subscription and its progress. The messages stay in the stream.')
    : empty ? t('Deletes the queue, which is empty, and its bindings.')
    : q.messages ? t('Permanently deletes the queue, its bindings and its {n} messages.', { n: count(q.messages) })
    : t('Permanently deletes the queue, its bindings and an unknown number of messages.');
  openDialog({
    title: t('Delete {name}', q), danger: true, action: t('Delete'), done: t('Deleted.'),
    text: [
      what,
      q.subscriptions && t('Its subscriptions are deleted with it: {n}.', { n: count(q.subscriptions) }),
      q.messages_kept && t('The acknowledged messages that it keeps are deleted too: {n}.', { n: count(q.messages_kept) }),
    ].filter(Boolean).join(' '),
    fields: !ifEmpty || q.subscriptions || q.messages_kept ? [confirmField(q.name)] : [],
    run: () => call('DELETE', path`queues/${q.vhost}/${q.name}` + (ifEmpty ? '?if-empty=true' : '')), nextPage: () => '#/queues',
  });
}
