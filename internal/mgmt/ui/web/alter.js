// Changing a queue's arguments, type and name, and the aliases that a new name leaves behind.
import { html } from './dom.js';
import { call, path, usePoll } from './api.js';
import { Button, Section, Table } from './components.js';
import { confirmField, openDialog, watchView } from './dialog.js';
import { count } from './format.js';
import { to } from './route.js';
import { t } from './text.js';

// differences returns a row for each member that differs between two objects.
function differences(before = {}, after = {}) {
  const show = v => (v == null ? '–' : JSON.stringify(v));
  return [...new Set([...Object.keys(before), ...Object.keys(after)])].sort()
    .map(key => ({ key, before: show(before[key]), after: show(after[key]) })).filter(d => d.before !== d.after);
}

const withoutType = ({ 'x-queue-type': _, ...others }) => others;

// alter asks for a change, and shows its dry run before it makes the change. The request has only what the user has
// edited, so it cannot undo another user's change.
export function alter(q) {
  const title = t('Change {name}', q), shown = withoutType(q.arguments);
  const send = (change, dry) => call('PATCH', path`queues/${q.vhost}/${q.name}`, { ...change, dry_run: dry }, { quiet: dry });
  const harmsOf = found => ({ drop_messages: found.messages_dropped > 0, cancel_consumers: found.consumers_cancelled.length > 0 });
  const isHarmful = found => Object.values(harmsOf(found)).includes(true);
  const confirm = (change, found) => openDialog({
    title, wide: true, action: t('Change queue'), done: t('Changed.'), danger: isHarmful(found),
    text: t('Nothing has changed yet. These would be the effects:'),
    fields: isHarmful(found) ? [confirmField(q.name)] : [],
    body: () => html`<${Effects} of=${found} />`,
    run: () => send({ ...change, ...harmsOf(found) }, false),
    nextPage: () => to('queues', q.vhost, found.after.name),
  });
  openDialog({
    title, action: t('Show the effects'),
    text: t('Messages, bindings and consumers stay. A declaration of the queue as it is now still succeeds afterwards.'),
    fields: [
      { name: 'name', label: t('Name'), value: q.name, required: true, half: true },
      { name: 'type', label: t('Type'), type: 'select', value: q.type, options: q.type === 'stream' ? ['stream'] : [...new Set([q.type, 'classic', 'quorum', 'stream'])], half: true },
      { name: 'alias', label: t('Keep the old name as an alias'), type: 'check', value: true, when: v => v.name !== q.name },
      { name: 'arguments', label: t('Arguments'), type: 'json', value: JSON.stringify(shown, null, 2) },
    ],
    async run(v) {
      const unchanged = watchView(), change = {
        arguments: Object.fromEntries(differences(shown, v.arguments).map(d => [d.key, v.arguments[d.key] ?? null])),
        ...(v.type !== q.type && { type: v.type }),
        ...(v.name !== q.name && { name: v.name, no_alias: !v.alias }),
      };
      const found = await send(change, true);
      if (unchanged()) confirm(change, found);
    },
  });
}

function Effects({ of: { before, after, permissions, messages_dropped: dropped, drop_reason: why, consumers_cancelled: cancelled, notes } }) {
  const summary = s => ({
    [t('Name')]: s.name, [t('Type')]: s.type, [t('Aliases')]: s.aliases.join(', ') || null, [t('Replicated')]: s.replicated,
    [t('Policy')]: s.policy, [t('Operator policy')]: s.operator_policy,
  });
  const permission = (user, is) => name => ({ key: t('Permission {name} of user {user}', { name, user }), before: is ? t('no') : t('yes'), after: is ? t('yes') : t('no') });
  const rows = [
    ...differences(summary(before), summary(after)),
    ...differences(withoutType(before.arguments), withoutType(after.arguments)),
    ...differences(before.effective_policy_definition, after.effective_policy_definition).map(d => ({ ...d, key: t('Policy key {key}', d) })),
    ...permissions.flatMap(p => [...p.gained.map(permission(p.user, true)), ...p.lost.map(permission(p.user, false))]),
  ];
  return html`
    <${Table} label=${t('Effects')} rows=${rows} id=${d => d.key} empty=${t('The queue is like that already.')} columns=${[
      { name: 'key', label: t('Setting'), get: d => html`<bdi class="name" title=${d.key}>${d.key}</bdi>` },
      { name: 'before', label: t('Before'), get: d => html`<bdi class="name" title=${d.before}>${d.before}</bdi>` },
      { name: 'after', label: t('After'), get: d => html`<b><bdi class="name" title=${d.after}>${d.after}</bdi></b>` },
    ]} />
    ${dropped > 0 && html`<p class="trouble" role="alert">${t('Messages that would be dropped: {n}.', { n: count(dropped) })} <bdi>(${why})</bdi></p>`}
    ${cancelled.map(c => html`<p class="trouble" role="alert">${t('The consumer {consumer_tag} on {connection_name} would break: {reason}.', c)}</p>`)}
    ${notes.map(note => html`<p key=${note}>${note}</p>`)}`;
}

// Aliases lists the old names of a queue, if it has any.
export function Aliases({ vhost, name }) {
  const rows = usePoll(path`queue-aliases/${vhost}` + '?queue=' + encodeURIComponent(name), 15).data;
  const remove = ({ alias }) => openDialog({
    title: t('Delete {name}', { name: alias }), danger: true, action: t('Delete'), done: t('Deleted.'),
    text: t('The queue stays. Messages to the old name then reach no queue, and a declaration of that name creates a new queue.'),
    run: () => call('DELETE', path`queue-aliases/${vhost}/${alias}`),
  });
  return rows?.length > 0 && html`
    <${Section} title=${t('Aliases')} hint=${t('Old names that still lead to this queue')}>
      <${Table} label=${t('Aliases')} rows=${rows} id=${a => a.alias} columns=${[
        { name: 'alias', label: t('Name'), get: a => html`<bdi class="name" title=${a.alias}>${a.alias}</bdi>` },
        { name: 'act', label: '', width: 140, act: true, get: a => html`<${Button} danger onClick=${() => remove(a)}>${t('Delete alias')}<//>` },
      ]} />
    <//>`;
}
