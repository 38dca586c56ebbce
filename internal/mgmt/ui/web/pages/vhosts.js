// Vhosts: their contents, and dialogs for creating, changing and deleting them.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog, confirmField } from '../dialog.js';
import { count, rate } from '../format.js';
import { Badge, Button, Code, Facts, Figures, List, Name, Page, Section, Table, ErrorMessage } from '../components.js';
import { Limits } from '../limits.js';
import { to } from '../route.js';
import { backlog } from '../streams.js';
import { t } from '../text.js';
import { useQueueTypes } from './queues.js';

const fields = (types, v) => [
  { name: 'description', label: t('Description'), value: v?.description || '' },
  { name: 'default_queue_type', label: t('Default queue type'), type: 'select', value: v?.default_queue_type || 'undefined', options: [['undefined', t('The broker’s default')], ...types], half: true },
  { name: 'tags', label: t('Tags'), value: v?.tags?.join(', ') || '', half: true },
  { name: 'protected_from_deletion', label: t('Protected from deletion'), type: 'check', value: !!v?.protected_from_deletion, half: true },
  { name: 'tracing', label: t('Firehose tracing: copy each message to amq.rabbitmq.trace'), type: 'check', value: !!v?.tracing, half: true },
];

export function VHosts() {
  const types = useQueueTypes();
  return html`
    <${Page} title=${t('Vhosts')} actions=${html`<${Button} disabled=${!types} onClick=${() => create(types)}>${t('New vhost')}<//>`}>
      <${List} where=${() => 'vhosts'} vhosts=${false} id=${v => v.name} label=${t('Vhosts')} search=${t('Find vhosts by name')}
        fields="name,description,messages_ready,messages_retained,messages_unacknowledged,protected_from_deletion,tracing,message_stats.publish_details.rate,message_stats.deliver_get_details.rate"
        columns=${[
          { name: 'name', label: t('Name'), sort: 'name', get: v => html`<${Name} href=${to('vhosts', v.name)}>${v.name}<//>` },
          { name: 'description', label: t('Description'), narrow: false, get: v => html`<bdi class="name" title=${v.description}>${v.description}</bdi>` },
          { name: 'badges', label: t('Features'), width: 160, narrow: false, get: badges },
          { name: 'ready', label: t('Ready'), num: true, width: 96, get: v => count(backlog(v)) },
          { name: 'unacked', label: t('Unacked'), sort: 'messages_unacknowledged', num: true, width: 90, get: v => count(v.messages_unacknowledged) },
          { name: 'in', label: t('In /s'), num: true, width: 76, narrow: false, get: v => rate(v.message_stats?.publish_details?.rate ?? 0) },
          { name: 'out', label: t('Out /s'), num: true, width: 76, narrow: false, get: v => rate(v.message_stats?.deliver_get_details?.rate ?? 0) },
        ]} />
    <//>`;
}

const badges = v => html`${v.protected_from_deletion && html`<${Badge}>${t('protected')}<//>`}${v.tracing && html`<${Badge}>${t('traced')}<//>`}`;

export function VHost({ name }) {
  const { data: v, error } = usePoll(path`vhosts/${name}`), { data: rights } = usePoll(path`vhosts/${name}/permissions`, 10);
  const gone = error?.status === 404, types = useQueueTypes();
  return html`
    <${Page} title=${name} kind=${v && !gone && badges(v)} path=${html`<a href="#/vhosts">${t('Vhosts')}</a>`} actions=${v && !gone && html`
      <${Button} disabled=${!types} onClick=${() => change(v, types)}>${t('Edit')}<//>
      <${Button} danger disabled=${v.protected_from_deletion} onClick=${() => remove(v)}>${t('Delete')}<//>`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such vhost, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Figures} items=${[[t('Ready'), count(backlog(v))], [t('Unacked'), count(v?.messages_unacknowledged)],
        v?.messages_retained > 0 && [t('Retained in streams'), count(v.messages_retained)],
        [t('Published'), rate(v && (v.message_stats?.publish_details?.rate ?? 0)), { unit: t('/s') }], [t('Delivered'), rate(v && (v.message_stats?.deliver_get_details?.rate ?? 0)), { unit: t('/s') }]]} />
      ${v && html`<${Section} title=${t('Details')}><${Facts} items=${[[t('Description'), v.description || '–'], [t('Tags'), v.tags.join(', ') || '–'], [t('Default queue type'), v.default_queue_type === 'undefined' ? t('The broker’s default') : v.default_queue_type]]} /><//>`}
      <${Section} title=${t('Permissions')} hint=${t('Change them on the user’s page')}>
        <${Table} label=${t('Permissions')} rows=${rights} id=${p => p.user} empty=${t('No user has access to this vhost.')} columns=${[
          { name: 'user', label: t('User'), get: p => html`<${Name} href=${to('users', p.user)}>${p.user}<//>` },
          { name: 'configure', label: t('Configure'), get: p => html`<${Code}>${p.configure}<//>` },
          { name: 'write', label: t('Write'), get: p => html`<${Code}>${p.write}<//>` },
          { name: 'read', label: t('Read'), get: p => html`<${Code}>${p.read}<//>` },
        ]} />
      <//>
      <${Limits} where=${path`vhost-limits/${name}`} ofVHost />`}
    <//>`;
}

const create = types => openDialog({
  title: t('New vhost'), action: t('Create vhost'), fields: [{ name: 'name', label: t('Name'), required: true }, ...fields(types)],
  run: ({ name, ...about }) => call('PUT', path`vhosts/${name}`, about), nextPage: v => to('vhosts', v.name),
});

const change = (v, types) => openDialog({ title: t('Edit {name}', v), action: t('Save'), done: t('Saved.'), fields: fields(types, v), run: about => call('PUT', path`vhosts/${v.name}`, about) });

const remove = v => openDialog({
  title: t('Delete {name}', v), danger: true, action: t('Delete'), done: t('Deleted.'), fields: [confirmField(v.name)],
  text: t('Permanently deletes the vhost with all its exchanges, queues, policies and permissions, and {n} messages. Its clients are disconnected.', { n: count(v.messages) }),
  run: () => call('DELETE', path`vhosts/${v.name}`), nextPage: () => '#/vhosts',
});
