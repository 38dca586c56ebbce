// Users: their tags, limits, and permissions in vhosts.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog, confirmField, watchView } from '../dialog.js';
import { openEditDialog } from '../edit.js';
import { Badge, Button, Code, Facts, Name, Page, Section, Table, ErrorMessage } from '../components.js';
import { Limits } from '../limits.js';
import { to } from '../route.js';
import { shared } from '../state.js';
import { t } from '../text.js';

const tags = ['administrator', 'monitoring', 'policymaker', 'management'];

// tagFields returns a check box for each tag that has an effect, and a text field for others.
const tagFields = (own = []) => [
  ...tags.map(name => ({ name, label: name, type: 'check', value: own.includes(name), half: true })),
  { name: 'others', label: t('Other tags'), value: own.filter(x => !tags.includes(x)).join(', '), hint: t('Separated by commas') },
];
const chosen = v => [...tags.filter(name => v[name]), ...v.others.split(',').map(s => s.trim()).filter(Boolean)];

export function Users() {
  const { data, error } = usePoll('users', 10), { data: rights } = usePoll('permissions', 10);
  const open = name => rights?.filter(p => p.user === name).map(p => p.vhost) || [];
  return html`
    <${Page} title=${t('Users')} actions=${html`<${Button} onClick=${create}>${t('New user')}<//>`}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${t('Users')} rows=${data} id=${u => u.name} columns=${[
        { name: 'name', label: t('Name'), get: u => html`<${Name} href=${to('users', u.name)}>${u.name}<//>` },
        { name: 'tags', label: t('Tags'), get: u => u.tags.map(x => html`<${Badge} key=${x} kind=${x === 'administrator' ? 'on' : ''}>${x}<//>`) },
        { name: 'vhosts', label: t('Vhosts'), narrow: false, get: u => (rights && !open(u.name).length ? html`<span class="soft">${t('No access')}</span>` : html`<bdi class="name" title=${open(u.name).join(', ')}>${open(u.name).join(', ')}</bdi>`) },
        { name: 'password', label: t('Password'), width: 120, narrow: false, get: u => (u.password_hash ? t('yes') : t('no')) },
      ]} />
    <//>`;
}

const create = () => openEditDialog(null, () => ({
  title: t('New user'), action: t('Create user'),
  fields: [
    { name: 'name', label: t('Name'), required: true, half: true },
    { name: 'password', label: t('Password'), type: 'password', half: true, hint: t('Empty: the user logs in by certificate only') },
    ...tagFields(),
  ],
  save: v => [path`users/${v.name}`, { tags: chosen(v), ...(v.password ? { password: v.password } : { password_hash: '' }) }],
  nextPage: v => to('users', v.name),
}));

export function User({ name }) {
  const own = path`users/${name}`;
  const { data: u, error } = usePoll(own, 10), { data: rights } = usePoll(own + '/permissions', 10), { data: topics } = usePoll(own + '/topic-permissions', 10);
  const { data: vhosts } = usePoll('vhosts?columns=name', 60), { data: keys } = usePoll('warren/access-keys?user=' + encodeURIComponent(name), 10);
  const gone = error?.status === 404;
  return html`
    <${Page} title=${name} kind=${u && !gone && u.tags.map(x => html`<${Badge} key=${x} kind=${x === 'administrator' ? 'on' : ''}>${x}<//>`)} path=${html`<a href="#/users">${t('Users')}</a>`}
      actions=${u && !gone && html`
        <${Button} onClick=${() => changeTags(u)}>${t('Edit tags')}<//>
        <${Button} onClick=${() => password(u)}>${t('Set password')}<//>
        ${name !== shared.user.name && html`<${Button} danger onClick=${() => remove(name)}>${t('Delete')}<//>`}`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such user, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Section} title=${t('Permissions')} hint=${t('Regular expressions for names; empty: none')} actions=${html`<${Button} disabled=${!vhosts} onClick=${() => setPermissions(name, vhosts)}>${t('Set permissions')}<//>`}>
        <${Table} label=${t('Permissions')} rows=${rights} id=${p => p.vhost} empty=${t('The user has no access to any vhost.')} columns=${[
          { name: 'vhost', label: t('Vhost'), get: p => html`<bdi>${p.vhost}</bdi>` },
          ...['configure', 'write', 'read'].map(k => ({ name: k, label: { configure: t('Configure'), write: t('Write'), read: t('Read') }[k], get: p => html`<${Code}>${p[k]}<//>` })),
          { name: 'act', label: '', width: 164, act: true, get: p => html`<${Button} onClick=${() => setPermissions(name, vhosts, p)}>${t('Edit')}<//> <${Button} danger onClick=${() => clearPermissions(p)}>${t('Clear')}<//>` },
        ]} />
      <//>
      <${Section} title=${t('Topic permissions')} hint=${t('The routing keys that the user may use with topic exchanges')} actions=${html`<${Button} disabled=${!vhosts} onClick=${() => setTopicPermissions(name, vhosts)}>${t('Set topic permissions')}<//>`}>
        <${Table} label=${t('Topic permissions')} rows=${topics} id=${p => p.vhost + '\n' + p.exchange} empty=${t('No limits: every routing key.')} columns=${[
          { name: 'vhost', label: t('Vhost'), get: p => html`<bdi>${p.vhost}</bdi>` },
          { name: 'exchange', label: t('Exchange'), get: p => html`<bdi>${p.exchange || t('all')}</bdi>` },
          { name: 'write', label: t('Write'), get: p => html`<code>${p.write}</code>` },
          { name: 'read', label: t('Read'), get: p => html`<code>${p.read}</code>` },
          { name: 'act', label: '', width: 90, act: true, get: p => html`<${Button} danger onClick=${() => clearTopicPermissions(p)}>${t('Clear')}<//>` },
        ]} />
      <//>
      <${Section} title=${t('Access keys')} hint=${t('For clients that sign their requests')} actions=${html`<${Button} disabled=${!vhosts} onClick=${() => addKey(name, vhosts)}>${t('Add access key')}<//>`}>
        <${Table} label=${t('Access keys')} rows=${keys} id=${k => k.id} empty=${t('The user has no access keys.')} columns=${[
          { name: 'id', label: t('Access key'), get: k => html`<${Code}>${k.id}<//>` },
          { name: 'vhost', label: t('Vhost'), get: k => html`<bdi>${k.vhost}</bdi>` },
          { name: 'secret', label: t('Secret'), get: k => (k.decryptable ? t('Stored encrypted') : html`<span class="trouble">${t('Cannot be decrypted: add the key again')}</span>`) },
          { name: 'act', label: '', width: 90, act: true, get: k => html`<${Button} danger onClick=${() => deleteKey(k)}>${t('Delete')}<//>` },
        ]} />
      <//>
      <${Limits} where=${path`user-limits/${name}`} />`}
    <//>`;
}

const changeTags = u => openEditDialog(path`users/${u.name}`, (now = u) => ({
  title: t('Tags of {name}', u), action: t('Save'), done: t('Saved.'), fields: tagFields(now.tags),
  save: (v, now = u) => [path`users/${u.name}`, { tags: chosen(v), password_hash: now.password_hash, hashing_algorithm: now.hashing_algorithm }],
}));

const password = u => openEditDialog(path`users/${u.name}`, () => ({
  title: t('Password of {name}', u), action: t('Save'), done: t('Saved.'), text: t('The user’s web sessions end. The user’s connections stay open.'),
  fields: [{ name: 'password', label: t('New password'), type: 'password', required: true }],
  save: (v, now = u) => [path`users/${u.name}`, { tags: now.tags, password: v.password }],
}));

const remove = name => openDialog({
  title: t('Delete {name}', { name }), danger: true, action: t('Delete'), done: t('Deleted.'), text: t('Deletes the user and its permissions, and closes its connections.'), fields: [confirmField(name)],
  run: () => call('DELETE', path`users/${name}`), nextPage: () => '#/users',
});

const setPermissions = (user, vhosts, old) => openEditDialog(old && path`permissions/${old.vhost}/${user}`, (p = old) => ({
  title: t('Permissions of {name}', { name: user }), action: t('Save'), done: t('Saved.'),
  text: t('Regular expressions for the names of queues and exchanges. Configure allows declaring and deleting, write allows publishing, and read allows consuming. A binding needs read on its source and write on its destination.'),
  fields: [
    { name: 'vhost', label: t('Vhost'), type: 'select', options: p ? [p.vhost] : vhosts.map(v => v.name) },
    { name: 'configure', label: t('Configure'), value: p ? p.configure : '.*' }, { name: 'write', label: t('Write'), value: p ? p.write : '.*' }, { name: 'read', label: t('Read'), value: p ? p.read : '.*' },
  ],
  save: ({ vhost, ...rights }) => [path`permissions/${vhost}/${user}`, rights],
}));

const clearPermissions = p => openDialog({
  title: t('Clear permissions'), danger: true, action: t('Clear'), text: t('{user} will not be able to open the vhost “{vhost}”.', p), run: () => call('DELETE', path`permissions/${p.vhost}/${p.user}`),
});

const setTopicPermissions = (user, vhosts) => openDialog({
  title: t('Topic permissions of {name}', { name: user }), action: t('Save'), done: t('Saved.'),
  fields: [
    { name: 'vhost', label: t('Vhost'), type: 'select', options: vhosts.map(v => v.name), half: true }, { name: 'exchange', label: t('Exchange'), required: true, half: true },
    { name: 'write', label: t('Write'), value: '.*', half: true }, { name: 'read', label: t('Read'), value: '.*', half: true },
  ],
  run: ({ vhost, ...rights }) => call('PUT', path`topic-permissions/${vhost}/${user}`, rights),
});

const clearTopicPermissions = p => openDialog({
  title: t('Clear topic permissions'), action: t('Clear'), text: t('Every routing key of “{exchange}” will be allowed again.', p), run: () => call('DELETE', path`topic-permissions/${p.vhost}/${p.user}/${p.exchange}`),
});

const addKey = (user, vhosts) => openDialog({
  title: t('Add access key'), action: t('Add access key'),
  fields: [
    { name: 'vhost', label: t('Vhost'), type: 'select', options: vhosts.map(v => v.name) },
    { name: 'id', label: t('Access key'), hint: t('Empty: it is generated'), half: true },
    { name: 'secret', label: t('Secret'), type: 'password', hint: t('Empty: it is generated'), half: true },
  ],
  run: async values => {
    const unchanged = watchView(), key = await call('POST', 'warren/access-keys', { user, ...values });
    if (!key.secret) return t('Saved.');
    if (unchanged()) showKey(key);
  },
});

const showKey = key => openDialog({
  title: t('Access key'), text: t('Copy the secret now. It is not shown again.'),
  body: () => html`<${Facts} items=${[[t('Access key'), html`<code>${key.id}</code>`], [t('Secret'), html`<code>${key.secret}</code>`]]} />`,
});

const deleteKey = k => openDialog({
  title: t('Delete {name}', { name: k.id }), danger: true, action: t('Delete'), done: t('Deleted.'), text: t('Requests that are signed with this key will be refused.'),
  run: () => call('DELETE', path`warren/access-keys/${k.id}`),
});
