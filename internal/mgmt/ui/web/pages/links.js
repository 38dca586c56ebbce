// Shovels and federation links: their status, and dialogs for creating, checking and deleting them.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog, selectorField } from '../dialog.js';
import { openEditDialog } from '../edit.js';
import { count, value } from '../format.js';
import { Button, Name, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { to } from '../route.js';
import { may } from '../state.js';
import { t } from '../text.js';

const state = s => (s === 'running' ? html`<${State} kind="good">${t('running')}<//>` : s === 'starting' ? html`<${State} kind="warn">${t('starting')}<//>` : html`<${State} kind="bad">${t('failed')}<//>`);
const blocked = l => l.blocked_status === 'blocked' && html`<${State} kind="bad">${t('blocked')}<//>`;
const behind = l => (l.messages_behind == null ? '–' : count(l.messages_behind));

// Errors shows the last error of each link that has had one, in full: the cause is usually at the end of a long text.
function Errors({ links, name }) {
  const failed = links?.filter(l => l.blocked_reason || l.last_error);
  return failed?.length > 0 && html`
    <${Section} title=${t('Last errors')}>
      <ul class="panel errors">${failed.map(l => html`<li><b><bdi>${name(l)}</bdi></b> <bdi>${l.blocked_reason || l.last_error}</bdi></li>`)}</ul>
    <//>`;
}

// checkLink checks a definition before it is saved, and shows the steps that fail. name is that of the definition that
// it replaces, if any, whose secrets the broker puts in place of the masks.
async function checkLink(component, vhost, v, name) {
  const steps = await call('POST', path`warren/check/${component}/${vhost}`, { value: v, name }, { quiet: true });
  const wrong = steps.filter(s => !s.ok).map(s => `${s.step}: ${s.reason}`);
  if (wrong.length) throw new Error(wrong.join('\n'));
}

const check = () => ({ name: 'check', label: t('Test the link before saving'), type: 'check', value: true });

export function Shovels() {
  const { data, error } = usePoll('shovels'), vhosts = usePoll('vhosts?columns=name', 60).data;
  return html`
    <${Page} title=${t('Shovels')} actions=${may.setPolicies && html`<${Button} disabled=${!vhosts} onClick=${() => shovel(vhosts)}>${t('New shovel')}<//>`}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${t('Shovels')} rows=${data} id=${s => s.vhost + '\n' + s.name} empty=${t('There are no shovels. A shovel moves messages from a queue or an exchange to a destination on any broker.')} columns=${[
        { name: 'name', label: t('Name'), get: s => html`<bdi class="name" title=${s.name}>${s.name}</bdi>` },
        { name: 'state', label: t('State'), width: 96, get: s => blocked(s) || state(s.state) },
        { name: 'from', label: t('Source'), narrow: false, get: s => html`<bdi class="name" title=${s.src_uri}>${s.src_queue || s.src_exchange || s.src_address || s.src_uri}</bdi>` },
        { name: 'to', label: t('Destination'), narrow: false, get: s => html`<bdi class="name" title=${s.dest_uri}>${s.dest_queue || s.dest_exchange || s.dest_address || s.dest_uri}</bdi>` },
        { name: 'moved', label: t('Moved'), num: true, width: 90, narrow: false, get: s => count(s.forwarded) },
        { name: 'behind', label: t('Backlog'), num: true, width: 90, narrow: false, get: behind },
        may.setPolicies && { name: 'act', label: '', width: 240, act: true, get: s => s.vhost && html`<${Button} onClick=${() => call('DELETE', path`shovels/vhost/${s.vhost}/${s.name}/restart`).catch(showError)}>${t('Restart')}<//>
          <${Button} onClick=${() => edit('shovel', s)}>${t('Edit')}<//>
          <${Button} danger onClick=${() => drop('shovel', s.vhost, s.name)}>${t('Delete')}<//>` },
      ].filter(Boolean)} />
      <${Errors} links=${data} name=${s => s.name} />
    <//>`;
}

// showError shows the error of a failed action.
const showError = e => openDialog({ title: t('The request failed'), text: e.message });

const drop = (component, vhost, name) => openDialog({
  title: t('Delete {name}', { name }), danger: true, action: t('Delete'), done: t('Deleted.'), text: t('The link stops immediately. The remaining messages stay at the source.'),
  run: () => call('DELETE', path`parameters/${component}/${vhost}/${name}`),
});

// edit changes the definition of a shovel or an upstream, which restarts it.
const edit = (component, { vhost, name }) => openEditDialog(path`parameters/${component}/${vhost}/${name}`, p => ({
  title: t('Edit {name}', { name }), action: t('Save'), done: t('Saved.'), wide: true,
  fields: [{ name: 'value', label: t('Parameters'), type: 'json', value: JSON.stringify(p?.value || {}, null, 2) }, check()],
  before: v => v.check && checkLink(component, vhost, v.value, name),
  save: v => [path`parameters/${component}/${vhost}/${name}`, { value: v.value }],
}));

const shovel = vhosts => openEditDialog(null, () => ({
  title: t('New shovel'), action: t('Create shovel'), done: t('Saved.'), wide: true,
  fields: [
    { name: 'name', label: t('Name'), required: true, half: true }, { name: 'vhost', label: t('Vhost'), type: 'select', options: vhosts.map(v => v.name), half: true },
    { name: 'src', label: t('Source URI'), argument: 'src-uri', value: 'amqp://', required: true, half: true, hint: t('amqp:// is this broker') },
    { name: 'queue', label: t('Source queue'), argument: 'src-queue', required: true, half: true },
    { name: 'dest', label: t('Destination URI'), argument: 'dest-uri', value: 'amqp://', required: true, half: true, hint: 'amqps://user:password@host/vhost' },
    { name: 'into', label: t('Destination'), type: 'select', options: [['dest-queue', t('a queue')], ['dest-exchange', t('an exchange')]], half: true },
    { name: 'target', label: t('Destination name'), required: true, half: true },
    { name: 'after', label: t('Auto-delete'), argument: 'src-delete-after', type: 'select', options: [['never', t('Never')], ['queue-length', t('After the initial length is transferred')]], half: true },
    selectorField(),
    { name: 'more', label: t('Other parameters'), type: 'json', hint: '{"src-prefetch-count": 500, "ack-mode": "on-publish"}' },
    check(),
  ],
  before: v => v.check && checkLink('shovel', v.vhost, shovelDefinition(v)),
  save: v => [path`parameters/shovel/${v.vhost}/${v.name}`, { value: shovelDefinition(v) }],
}));

const shovelDefinition = v => ({ 'src-protocol': 'amqp091', 'dest-protocol': 'amqp091', 'src-uri': v.src, 'src-queue': v.queue, 'dest-uri': v.dest, [v.into]: v.target, 'src-delete-after': v.after, 'src-selector': v.selector.trim() || undefined, ...v.more });

export function Federation() {
  const { data: links, error } = usePoll('federation-links'), { data: ups } = usePoll(may.setPolicies && 'parameters/federation-upstream', 10), vhosts = usePoll('vhosts?columns=name', 60).data;
  return html`
    <${Page} title=${t('Federation')}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Section} title=${t('Links')} hint=${t('Each federated exchange or queue has a link to each of its upstreams')}>
        <${Table} label=${t('Links')} rows=${links} id=${l => l.id + l.vhost + l.node} empty=${t('There is no link. Define an upstream, then a policy with federation-upstream-set.')} columns=${[
          { name: 'what', label: t('Exchange or queue'), get: l => html`<${Name} href=${to(l.type === 'queue' ? 'queues' : 'exchanges', l.vhost, l.queue || l.exchange)}>${l.queue || l.exchange}<//>` },
          { name: 'upstream', label: t('Upstream'), width: 140, narrow: false, get: l => html`<bdi class="name" title=${l.uri}>${l.upstream}</bdi>` },
          { name: 'state', label: t('State'), width: 96, get: l => blocked(l) || state(l.status) },
          { name: 'moved', label: t('Moved'), num: true, width: 90, narrow: false, get: l => count(l.forwarded) },
          { name: 'behind', label: t('Backlog'), num: true, width: 90, narrow: false, get: behind },
          may.setPolicies && { name: 'act', label: '', width: 96, act: true, get: l => html`<${Button} onClick=${() => call('DELETE', path`federation-links/vhost/${l.vhost}/${l.id}/${l.node}/restart`).catch(showError)}>${t('Restart')}<//>` },
        ].filter(Boolean)} />
      <//>
      <${Errors} links=${links} name=${l => `${l.queue || l.exchange} ← ${l.upstream}`} />
      ${may.setPolicies && html`<${Section} title=${t('Upstreams')} hint=${t('Other brokers that messages come from')} actions=${html`<${Button} disabled=${!vhosts} onClick=${() => upstream(vhosts)}>${t('New upstream')}<//>`}>
        <${Table} label=${t('Upstreams')} rows=${ups} id=${u => u.vhost + '\n' + u.name} columns=${[
          { name: 'name', label: t('Name'), get: u => html`<bdi class="name" title=${u.name}>${u.name}</bdi>` },
          { name: 'vhost', label: t('Vhost'), width: 120, narrow: false, get: u => html`<bdi class="name" title=${u.vhost}>${u.vhost}</bdi>` },
          { name: 'uri', label: 'URI', get: u => html`<bdi>${[].concat(u.value.uri).map(withoutPassword).join(', ')}</bdi>` },
          { name: 'rest', label: t('Other parameters'), narrow: false, get: u => { const { uri: _, ...rest } = u.value; return html`<code>${Object.keys(rest).length ? value(rest) : ''}</code>`; } },
          { name: 'act', label: '', width: 164, act: true, get: u => html`<${Button} onClick=${() => edit('federation-upstream', u)}>${t('Edit')}<//> <${Button} danger onClick=${() => drop('federation-upstream', u.vhost, u.name)}>${t('Delete')}<//>` },
        ]} />
      <//>`}
    <//>`;
}

// withoutPassword returns a URI without its password.
const withoutPassword = uri => String(uri).replace(/^(\w+:\/\/[^:@/]*):[^@/]*@/, '$1@');

const upstream = vhosts => openEditDialog(null, () => ({
  title: t('New upstream'), action: t('Create upstream'), done: t('Saved.'),
  fields: [
    { name: 'name', label: t('Name'), required: true, half: true }, { name: 'vhost', label: t('Vhost'), type: 'select', options: vhosts.map(v => v.name), half: true },
    { name: 'uri', label: 'URI', required: true, hint: 'amqps://user:password@host/vhost' },
    selectorField(),
    { name: 'more', label: t('Other parameters'), type: 'json', hint: '{"max-hops": 1, "prefetch-count": 1000}' },
    check(),
  ],
  before: v => v.check && checkLink('federation-upstream', v.vhost, upstreamDefinition(v)),
  save: v => [path`parameters/federation-upstream/${v.vhost}/${v.name}`, { value: upstreamDefinition(v) }],
}));

const upstreamDefinition = v => ({ uri: v.uri, selector: v.selector.trim() || undefined, ...v.more });
