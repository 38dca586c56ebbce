// The parts of a queue's page about subscriptions, the selectors of consumers, and rewinding.
import { html } from './dom.js';
import { call, path, query, usePoll } from './api.js';
import { openDialog, watchView } from './dialog.js';
import { count, value } from './format.js';
import { Code, Facts, Name, Section, Table, ErrorMessage } from './components.js';
import { partitionFields, usePartition } from './partitions.js';
import { to } from './route.js';
import { bounds, rangeHint } from './streams.js';
import { t } from './text.js';

export const selectorOf = consumer => value(consumer.arguments?.['x-selector']);

const Selector = ({ text }) => (text ? html`<${Code}>${text}<//>` : '–');

const lagHint = () => t('Messages from the oldest unacknowledged message to the end of the stream');

// selectorColumn returns the column for a table of consumers.
export const selectorColumn = () => ({ name: 'selector', label: t('Selector'), narrow: false, get: c => html`<${Selector} text=${selectorOf(c)} />` });

// progress returns the Figures of a subscription.
export const progress = s => [[t('Offset'), count(s.offset)], [t('Lag'), count(s.lag)], [t('Skipped'), count(s.skipped)]];

// sourceLink leads to the stream or the super stream of a subscription.
export const sourceLink = q => to(q.subscription.super_stream ? 'exchanges' : 'queues', q.vhost, q.subscription.stream);

// Source takes the place of a subscription's bindings.
export const Source = ({ q, actions }) => html`
  <${Section} title=${t('Subscription')} hint=${t('Where its messages come from')} actions=${actions}>
    <${Facts} items=${[
      [t('Stream'), html`<a href=${sourceLink(q)}>${q.subscription.stream}</a>`],
      [t('Selector'), html`<${Selector} text=${q.subscription.selector} />`],
      [t('Start offset'), count(q.subscription.start_offset)],
    ]} />
  <//>`;

export function Subscriptions({ own }) {
  const { data, error } = usePoll(own + '/subscriptions?columns=vhost,name,subscription,consumers');
  return html`
    <${Section} title=${t('Subscriptions')} hint=${t('Each of them counts as one consumer of the stream')}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${t('Subscriptions')} rows=${data} id=${q => q.name} columns=${[
        { name: 'name', label: t('Name'), get: q => html`<${Name} href=${to('queues', q.vhost, q.name)}>${q.name}<//>` },
        { name: 'selector', label: t('Selector'), narrow: false, get: q => html`<${Selector} text=${q.subscription?.selector} />` },
        { name: 'consumers', label: t('Consumers'), num: true, width: 94, narrow: false, get: q => count(q.consumers) },
        { name: 'offset', label: t('Offset'), num: true, width: 120, narrow: false, get: q => count(q.subscription?.offset) },
        { name: 'lag', label: t('Lag'), num: true, width: 100, get: q => count(q.subscription?.lag), hint: lagHint() },
        { name: 'skipped', label: t('Skipped'), num: true, width: 100, get: q => count(q.subscription?.skipped) },
      ]} />
    <//>`;
}

export function Selectors({ q, own }) {
  const [partition, select] = usePartition(q);
  const { data, error } = usePoll(own + '/selectors' + query({ partition }));
  return html`
    <${Section} title=${t('Selectors')} hint=${t('Consumers with the same selector share its work')} actions=${select}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${t('Selectors')} rows=${data} id=${s => s.selector} columns=${[
        { name: 'selector', label: t('Selector'), get: s => html`<${Selector} text=${s.selector} />` },
        { name: 'consumers', label: t('Consumers'), num: true, width: 94, narrow: false, get: s => count(s.consumers) },
        { name: 'examined', label: t('Examined'), num: true, width: 110, get: s => count(s.examined) },
        { name: 'matches', label: t('Matches waiting'), num: true, width: 140, narrow: false, get: s => count(s.matches) },
        { name: 'unexamined', label: t('Not examined yet'), num: true, width: 150, narrow: false, get: s => count(s.unexamined) },
      ]} />
    <//>`;
}

// rewind asks for the place, and then for the confirmation of the dry run's result.
export function rewind(q) {
  const send = (place, dry) => call('POST', path`queues/${q.vhost}/${q.name}/rewind` + query({ partition: place.partition }), { to: place.to, dry_run: dry });
  const title = t('Rewind {name}', q);
  const confirm = (place, found) => openDialog({
    title, action: t('Rewind'), danger: true,
    text: [
      t('Messages to redeliver: {n}.', { n: count(found.messages) }),
      found.offset != null && t('They begin at offset {n}.', { n: count(found.offset) }),
      found.gone > 0 && t('The stream no longer has the {n} before them.', { n: count(found.gone) }),
    ].filter(Boolean).join(' '),
    run: async () => t('Messages that will be redelivered: {n}.', { n: count((await send(place, false)).messages) }),
  });
  openDialog({
    title, action: t('Count the messages'),
    text: t('Acknowledged messages are redelivered from the position that you choose. Consumers can stay attached.'),
    fields: [...partitionFields(q), { name: 'to', label: t('Rewind to'), required: true, hint: t('{places}; first for the oldest message, -10 for the last ten', { places: rangeHint() }) }],
    async run(v) {
      const unchanged = watchView(), place = { partition: v.partition, to: bounds(v.to).from }, found = await send(place, true);
      if (unchanged()) confirm(place, found);
    },
  });
}
