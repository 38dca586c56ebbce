// Dialogs for objects that several users may change at the same time. A change is only accepted for the version of the
// object that was displayed (ETag, If-Match). Otherwise the dialog shows the present version, and keeps the user's
// input.
import { html } from './dom.js';
import { call } from './api.js';
import { openDialog, watchView } from './dialog.js';
import { value } from './format.js';
import { Table } from './components.js';
import { t } from './text.js';

// read returns an object with its version, or {} if it does not exist.
async function read(where) {
  try {
    return await call('GET', where, undefined, { exact: true, tagged: true });
  } catch (e) {
    if (e.status === 404) return {};
    throw e;
  }
}

// openEditDialog opens the dialog described by build(now), with the same members as for openDialog, for the object at
// where. Without where it creates a new object. In place of run, save(values, now) returns the path and the new object.
// before(values) is optional.
export async function openEditDialog(where, build) {
  let seen = {}, concurrent;
  const unchanged = watchView();
  try {
    if (where) seen = await read(where);
  } catch (e) {
    return unchanged() && openDialog({ title: t('The request failed'), text: e.message });
  }
  if (!unchanged()) return;
  const { save, before, body: Body, ...dialog } = build(seen.data);
  openDialog({
    ...dialog,
    body: ({ values }) => html`${concurrent && html`<${ConcurrentChanges} ...${concurrent} />`}${Body && html`<${Body} values=${values} />`}`,
    async run(v) {
      await before?.(v);
      const [to, what] = save(v, seen.data);
      try {
        await call('PUT', to, what, { headers: seen.tag ? { 'If-Match': seen.tag } : { 'If-None-Match': '*' } });
      } catch (e) {
        if (e.status !== 412) throw e;
        const now = await read(to);
        concurrent = now.data && { was: seen.data, is: now.data };
        const why = !now.data ? t('Somebody has deleted it meanwhile. Save again to create it again.')
          : seen.data ? t('Somebody has changed it meanwhile, as you see above. Save again to replace that.') : t('This name exists already, as you see above. Save again to replace its definition.');
        seen = now;
        throw new Error(why);
      }
    },
  });
}

const shown = (name, v) => (name === 'password_hash' ? (v ? '•••' : '') : value(v));

// ConcurrentChanges shows another user's changes to the object.
function ConcurrentChanges({ was, is }) {
  const differs = Object.keys(is).filter(k => !was || JSON.stringify(was[k]) !== JSON.stringify(is[k]));
  return html`
    <div class="preview" role="status">
      <${Table} label=${t('Current version')} rows=${differs} id=${k => k} columns=${[
        { name: 'name', label: t('Setting'), width: 150, get: k => html`<code>${k}</code>` },
        was && { name: 'was', label: t('Before'), get: k => html`<bdi>${shown(k, was[k])}</bdi>` },
        { name: 'is', label: t('Now'), get: k => html`<b><bdi>${shown(k, is[k])}</bdi></b>` },
      ].filter(Boolean)} />
    </div>`;
}
