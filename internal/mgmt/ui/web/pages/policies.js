// Policies and operator policies. Before a policy is saved, the broker lists the objects that it matches.
import { html, useEffect, useState } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog, parseJSON } from '../dialog.js';
import { openEditDialog } from '../edit.js';
import { count, value } from '../format.js';
import { Button, Code, Name, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { PolicyKeys, definitionOf, splitDefinition } from '../policykeys.js';
import { to } from '../route.js';
import { may } from '../state.js';
import { t } from '../text.js';

const kinds = () => [['all', t('queues and exchanges')], ['queues', t('queues')], ['classic_queues', t('classic queues')], ['quorum_queues', t('quorum queues')], ['streams', t('streams')], ['exchanges', t('exchanges')]];

export function Policies() {
  const vhosts = usePoll('vhosts?columns=name', 60).data, editable = usePoll('overview?columns=is_op_policy_updating_enabled', 60).data?.is_op_policy_updating_enabled;
  return html`
    <${Page} title=${t('Policies')}>
      <${Kind} where="policies" vhosts=${vhosts} title=${t('Policies')} hint=${t('The matching policy with the highest priority applies')} change=${may.setPolicies} />
      <${Kind} where="operator-policies" vhosts=${vhosts} title=${t('Operator policies')} hint=${t('Limits that policies and clients cannot exceed')} change=${may.administer && editable} />
    <//>`;
}

function Kind({ where, vhosts, title, hint, change }) {
  const { data, error } = usePoll(where, 10);
  return html`
    <${Section} title=${title} hint=${hint} actions=${change && html`<${Button} disabled=${!vhosts} onClick=${() => edit(where, vhosts)}>${where === 'policies' ? t('New policy') : t('New operator policy')}<//>`}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${title} rows=${data} id=${p => p.vhost + '\n' + p.name} columns=${[
        { name: 'name', label: t('Name'), get: p => html`<bdi class="name" title=${p.name}>${p.name}</bdi>${vhosts?.length > 1 && html`<span class="phone soft"><bdi>${p.vhost}</bdi></span>`}` },
        vhosts?.length > 1 && { name: 'vhost', label: t('Vhost'), width: 110, narrow: false, get: p => html`<bdi class="name" title=${p.vhost}>${p.vhost}</bdi>` },
        { name: 'pattern', label: t('Pattern'), get: p => html`<${Code}>${p.pattern}<//>` },
        { name: 'to', label: t('Apply to'), width: 170, narrow: false, get: p => kinds().find(([k]) => k === p['apply-to'])?.[1] || p['apply-to'] },
        { name: 'definition', label: t('Definition'), narrow: false, get: p => Object.entries(p.definition).map(([k, v]) => html`<div key=${k}><code>${k}</code> <bdi>${value(v)}</bdi></div>`) },
        { name: 'priority', label: t('Priority'), num: true, width: 80, narrow: false, get: p => p.priority },
        change && { name: 'act', label: '', width: 164, act: true, get: p => html`<${Button} onClick=${() => edit(where, vhosts, p)}>${t('Edit')}<//> <${Button} danger onClick=${() => remove(where, p)}>${t('Delete')}<//>` },
      ].filter(Boolean)} />
    <//>`;
}

const own = (where, v) => where + path`/${v.vhost}/${v.name}`;
const policyOf = (v, definition) => ({ pattern: v.pattern, 'apply-to': v.to, priority: Number(v.priority) || 0, definition });

// joinDefinition returns the settings of both fields. others is the parsed JSON.
function joinDefinition(texts, others) {
  if (others?.constructor !== Object) throw new Error(`${t('Other settings')}: ${t('this is not a JSON object')}`);
  return { ...definitionOf(texts), ...others };
}

const edit = (where, vhosts, old) => openEditDialog(old && own(where, old), now => {
  const p = now || old, { texts, others } = splitDefinition(p?.definition ?? {});
  return {
    title: p ? t('Edit {name}', p) : where === 'policies' ? t('New policy') : t('New operator policy'), action: t('Save'), done: t('Saved.'), wide: true,
    fields: [
      p ? { name: 'name', label: t('Name'), type: 'select', options: [p.name], half: true } : { name: 'name', label: t('Name'), required: true, half: true },
      { name: 'vhost', label: t('Vhost'), type: 'select', options: p ? [p.vhost] : vhosts.map(v => v.name), half: true },
      { name: 'pattern', label: t('Pattern'), required: true, value: p?.pattern ?? '', hint: t('A regular expression. Without ^ and $ it matches anywhere in a name') },
      { name: 'to', label: t('Apply to'), type: 'select', options: kinds(), value: p?.['apply-to'] ?? 'all', half: true },
      { name: 'priority', label: t('Priority'), type: 'number', value: p?.priority ?? 0, half: true },
      { name: 'keys', label: t('Definition'), value: texts, input: field => html`<${PolicyKeys} ...${field} forOperator=${where !== 'policies'} />` },
      { name: 'definition', label: t('Other settings'), type: 'json', value: Object.keys(others).length ? JSON.stringify(others, null, 2) : '', hint: t('Optional: more keys, as a JSON object') },
    ],
    body: ({ values }) => html`<${Preview} where=${where} values=${values} />`,
    save: v => [own(where, v), policyOf(v, joinDefinition(v.keys, v.definition))],
  };
});

// editedPolicy returns the policy in the dialog, without its settings while they are incomplete. The settings decide
// whether the policy applies to streams.
function editedPolicy(values) {
  try {
    return policyOf(values, joinDefinition(values.keys, parseJSON(values.definition)));
  } catch {
    return policyOf(values, {});
  }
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
  }, [where, values.vhost, values.name, values.pattern, values.to, values.priority, values.keys, values.definition]);
  const { data, error } = got;
  return html`
    <div class="preview" aria-live="polite">
      <h3>${data ? t('The policy matches {n}, and applies to {m} of them', { n: count(data.matches), m: count(data.holds) }) : t('Matching queues and exchanges')}</h3>
      <${ErrorMessage} error=${error} />
      ${data?.items.length > 0 && html`<${Table} label=${t('Matching queues and exchanges')} rows=${data.items} id=${i => i.kind + '\n' + i.name} columns=${[
        { name: 'name', label: t('Name'), get: i => html`<${Name} href=${to(i.kind === 'exchange' ? 'exchanges' : 'queues', values.vhost, i.name)}>${i.name}<//>` },
        { name: 'kind', label: t('Type'), width: 100, narrow: false, get: i => (i.kind === 'exchange' ? t('exchange') : t('queue')) },
        { name: 'holds', label: t('Applies'), width: 120, get: i => (i.holds ? html`<${State} kind="good">${t('yes')}<//>`
          : i.places_replicas ? html`<${State} kind="warn" title=${t('The policy decides on which nodes this stream has copies.')}>${t('copies only')}<//>` : html`<${State}>${t('no')}<//>`) },
        { name: 'now', label: t('Current policy'), get: i => html`<bdi>${i.now || '–'}</bdi>` },
      ]} />`}
      ${data?.matches > data?.items.length && html`<p class="soft">${t('The first {n} are shown.', { n: count(data.items.length) })}</p>`}
    </div>`;
}

const remove = (where, p) => openDialog({
  title: t('Delete {name}', p), danger: true, action: t('Delete'), done: t('Deleted.'), text: t('Its queues and exchanges immediately get the next matching policy, if there is one.'),
  run: () => call('DELETE', own(where, p)),
});
