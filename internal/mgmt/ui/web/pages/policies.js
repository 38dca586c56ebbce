// Policies and operator policies. Before a policy is saved, the broker lists the objects that it matches.
import { html, useEffect, useState } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog, parseJSON } from '../dialog.js';
import { openEditDialog } from '../edit.js';
import { count, value } from '../format.js';
import { Button, Code, Name, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { to } from '../route.js';
import { may } from '../state.js';
import { t } from '../text.js';

const kinds = () => [['all', t('queues and exchanges')], ['queues', t('queues')], ['classic_queues', t('classic queues')], ['quorum_queues', t('quorum queues')], ['streams', t('streams')], ['exchanges', t('exchanges')]];

// example returns settings for the kind of objects that a policy is for.
const example = (where, to) => (to !== 'streams' ? '{"max-length": 100000, "message-ttl": 3600000, "dead-letter-exchange": "dead"' +
  (where === 'policies' ? ', "message-group": "order-id", "group-in-flight": 1, "group-retry": "hold", "keep-acked": "24h"}' : '}')
  : where === 'policies' ? '{"max-age": "7D", "max-length-bytes": 20000000000, "stream-max-segment-size-bytes": 100000000, "subscription-hold-bytes": 50000000000}' : '{"max-length-bytes": 20000000000}');

export function Policies() {
  const vhosts = usePoll('vhosts?columns=name', 60).data, editable = usePoll('overview?columns=is_op_policy_updating_enabled', 60).data?.is_op_policy_updating_enabled;
  return html`
    <${Page} title=${t('Policies')}>
      <${Kind} where="policies" vhosts=${vhosts} title=${t('Policies')} hint=${t('Of those that match, the one with the highest priority holds')} change=${may.setPolicies} />
      <${Kind} where="operator-policies" vhosts=${vhosts} title=${t('Operator policies')} hint=${t('Limits that no policy and no client exceeds')} change=${may.administer && editable} />
    <//>`;
}

function Kind({ where, vhosts, title, hint, change }) {
  const { data, error } = usePoll(where, 10);
  return html`
    <${Section} title=${title} hint=${hint} actions=${change && html`<${Button} disabled=${!vhosts} onClick=${() => edit(where, vhosts)}>${where === 'policies' ? t('New policy') : t('New operator policy')}<//>`}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${title} rows=${data} id=${p => p.vhost + '\n' + p.name} columns=${[
        { name: 'name', label: t('Name'), get: p => html`<bdi class="name" title=${p.name}>${p.name}</bdi>` },
        vhosts?.length > 1 && { name: 'vhost', label: t('Vhost'), width: 110, narrow: false, get: p => html`<bdi class="name" title=${p.vhost}>${p.vhost}</bdi>` },
        { name: 'pattern', label: t('Pattern'), get: p => html`<${Code}>${p.pattern}<//>` },
        { name: 'to', label: t('For'), width: 150, narrow: false, get: p => kinds().find(([k]) => k === p['apply-to'])?.[1] || p['apply-to'] },
        { name: 'definition', label: t('Settings'), narrow: false, get: p => Object.entries(p.definition).map(([k, v]) => html`<div key=${k}><code>${k}</code> <bdi>${value(v)}</bdi></div>`) },
        { name: 'priority', label: t('Priority'), num: true, width: 80, narrow: false, get: p => p.priority },
        change && { name: 'act', label: '', width: 164, act: true, get: p => html`<${Button} onClick=${() => edit(where, vhosts, p)}>${t('Change')}<//> <${Button} danger onClick=${() => remove(where, p)}>${t('Delete')}<//>` },
      ].filter(Boolean)} />
    <//>`;
}

const own = (where, v) => where + path`/${v.vhost}/${v.name}`;
const policyOf = v => ({ pattern: v.pattern, 'apply-to': v.to, priority: Number(v.priority) || 0, definition: typeof v.definition === 'string' ? parseJSON(v.definition, t('Settings')) : v.definition });

const edit = (where, vhosts, old) => openEditDialog(old && own(where, old), now => {
  const p = now || old;
  return {
    title: p ? t('Change {name}', p) : where === 'policies' ? t('New policy') : t('New operator policy'), action: t('Save'), done: t('Saved.'), wide: true,
    fields: [
      p ? { name: 'name', label: t('Name'), type: 'select', options: [p.name], half: true } : { name: 'name', label: t('Name'), required: true, half: true },
      { name: 'vhost', label: t('Vhost'), type: 'select', options: p ? [p.vhost] : vhosts.map(v => v.name), half: true },
      { name: 'pattern', label: t('Pattern'), required: true, value: p?.pattern ?? '', hint: t('A regular expression, looked for anywhere in a name unless it has ^ and $') },
      { name: 'to', label: t('For'), type: 'select', options: kinds(), value: p?.['apply-to'] ?? 'all', half: true },
      { name: 'priority', label: t('Priority'), type: 'number', value: p?.priority ?? 0, half: true },
      { name: 'definition', label: t('Settings'), type: 'json', value: p ? JSON.stringify(p.definition, null, 2) : '', hint: v => example(where, v.to) },
    ],
    body: ({ values }) => html`<${Preview} where=${where} values=${values} />`,
    save: v => [own(where, v), policyOf(v)],
  };
});

// editedPolicy is the policy in the dialog, without its settings while they are no JSON object. They decide whether it
// holds for streams.
function editedPolicy(values) {
  try {
    const p = policyOf(values);
    if (p.definition?.constructor === Object) return p;
  } catch { /* still being typed */ }
  return policyOf({ ...values, definition: {} });
}

// Preview shows the objects that the policy in the dialog matches, with a short delay after each change.
function Preview({ where, values }) {
  const [got, setResult] = useState({});
  useEffect(() => {
    let stopped = false;
    const timer = setTimeout(async () => {
      if (!values.pattern) return setResult({});
      try {
        const data = await call('POST', `warren/preview/${where}` + path`/${values.vhost}/${values.name || 'new'}`, editedPolicy(values), { quiet: true });
        if (!stopped) setResult({ data });
      } catch (error) {
        if (!stopped) setResult({ error });
      }
    }, 300);
    return () => { stopped = true; clearTimeout(timer); };
  }, [where, values.vhost, values.name, values.pattern, values.to, values.priority, values.definition]);
  const { data, error } = got;
  return html`
    <div class="preview" aria-live="polite">
      <h3>${data ? t('It matches {n}, and holds for {m} of them', { n: count(data.matches), m: count(data.holds) }) : t('What it matches is shown here')}</h3>
      <${ErrorMessage} error=${error} />
      ${data?.items.length > 0 && html`<${Table} label=${t('What it matches is shown here')} rows=${data.items} id=${i => i.kind + '\n' + i.name} columns=${[
        { name: 'name', label: t('Name'), get: i => html`<${Name} href=${to(i.kind === 'exchange' ? 'exchanges' : 'queues', values.vhost, i.name)}>${i.name}<//>` },
        { name: 'kind', label: t('Kind'), width: 100, narrow: false, get: i => (i.kind === 'exchange' ? t('exchange') : t('queue')) },
        { name: 'holds', label: t('Holds'), width: 80, get: i => (i.holds ? html`<${State} kind="good">${t('yes')}<//>` : html`<${State}>${t('no')}<//>`) },
        { name: 'now', label: t('Until now'), get: i => html`<bdi>${i.now || '–'}</bdi>` },
      ]} />`}
      ${data?.matches > data?.items.length && html`<p class="soft">${t('The first {n} are shown.', { n: count(data.items.length) })}</p>`}
    </div>`;
}

const remove = (where, p) => openDialog({
  title: t('Delete {name}', p), danger: true, action: t('Delete'), done: t('Deleted.'), text: t('What it matches obeys the next policy that does, or none, at once.'),
  run: () => call('DELETE', own(where, p)),
});
