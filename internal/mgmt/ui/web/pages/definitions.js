// Export and import of definitions: everything except messages, as a file.
import { html, useEffect, useState } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog } from '../dialog.js';
import { count, value } from '../format.js';
import { Button, Page, Section, State, Table, ErrorMessage } from '../components.js';
import { showToast } from '../state.js';
import { brokerText, t } from '../text.js';

export function Definitions() {
  const vhosts = usePoll('vhosts?columns=name', 60).data;
  const [vhost, set] = useState(''), [error, setError] = useState(null), [file, take] = useState(null);
  const save = async () => {
    setError(null);
    try {
      const response = await call('GET', vhost ? path`definitions/${vhost}` : 'definitions', undefined, { raw: true });
      const link = document.createElement('a');
      link.href = URL.createObjectURL(await response.blob());
      link.download = `definitions-${new Date().toISOString().slice(0, 10)}.json`;
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 10000);
    } catch (e) {
      setError(e);
    }
  };
  const read = async e => {
    setError(null);
    take(null);
    const [one] = e.target.files;
    if (!one) return;
    const text = await one.text();
    try {
      JSON.parse(text);
      take({ name: one.name, text });
    } catch (e) {
      setError(new Error(`${one.name}: ${t('this is not JSON')} (${e.message})`));
    }
  };
  const where = html`<label>${t('Vhost')} <select value=${vhost} onChange=${e => set(e.target.value)}><option value="">${t('All vhosts')}</option>${vhosts?.map(v => html`<option key=${v.name} value=${v.name}>${v.name}</option>`)}</select></label>`;
  return html`
    <${Page} title=${t('Definitions')} actions=${where}>
      <${ErrorMessage} error=${error} />
      <div class="columns">
        <${Section} title=${t('Export')}>
          <div class="panel">
            <p>${vhost ? t('Exchanges, queues, bindings, policies and parameters of this vhost, in RabbitMQ’s format.') : t('Users, vhosts, permissions, exchanges, queues, bindings, policies and parameters, in RabbitMQ’s format.')}</p>
            <p><b>${t('Keep the file secret.')}</b> ${t('It has the passwords of shovels and federation upstreams in clear text.')} ${!vhost && t('It has the passwords of users as hashes.')}</p>
            <${Button} main onClick=${save}>${t('Download definitions')}<//>
          </div>
        <//>
        <${Section} title=${t('Import')}>
          <div class="panel">
            <p>${t('Creates and updates the definitions in a file from Warren or RabbitMQ. An import deletes nothing, and skips invalid definitions.')}</p>
            <label>${t('File')} <input type="file" accept=".json,application/json" onChange=${read} /></label>
          </div>
        <//>
      </div>
      ${file && html`<${Review} vhost=${vhost} file=${file} />`}
    <//>`;
}

const changes = () => ({ changed: [t('changed'), 'warn'], kept: [t('unchanged'), ''], new: [t('new'), 'good'] });

// Review shows the effect of an import, as computed by the broker, before it is executed.
function Review({ vhost, file }) {
  const [{ found, error, of }, take] = useState({});
  useEffect(() => {
    const ended = new AbortController();
    take({});
    call('POST', (vhost ? path`definitions/${vhost}` : 'definitions') + '?dry_run=diff', file.text, { quiet: true, signal: ended.signal })
      .then(found => take({ found, of: file }), error => ended.signal.aborted || take({ error }));
    return () => ended.abort();
  }, [vhost, file]);
  const ready = found && of === file;
  return html`
    <${Section} title=${file.name} hint=${ready && t('New: {new}. Changed: {changed}. Refused: {refused}.', { new: count(found.new), changed: count(found.changed), refused: count(found.refused) })}
      actions=${html`<${Button} main disabled=${!ready || !(found.new + found.changed)} onClick=${() => load(vhost, file, found)}>${t('Import')}<//>`}>
      <${ErrorMessage} error=${error} />
      ${ready && found.refused > 0 && html`<div class="trouble" role="alert"><p>${t('The import skips these invalid definitions:')}</p>
        <ul class="reasons">${found.reasons.map(r => html`<li key=${r}><bdi>${r}</bdi></li>`)}</ul></div>`}
      <${Table} label=${t('What the import does')} rows=${ready && found.items} id=${i => [i.change, i.kind, i.vhost, i.name, JSON.stringify(i.members)].join('\n')}
        empty=${ready && !found.refused ? t('No changes: all definitions exist already.') : ' '} columns=${[
        { name: 'change', label: t('Action'), width: 116, get: i => html`<${State} kind=${changes()[i.change][1]}>${changes()[i.change][0]}<//>` },
        { name: 'vhost', label: t('Vhost'), width: 110, narrow: false, get: i => html`<bdi class="name" title=${i.vhost}>${i.vhost}</bdi>` },
        { name: 'name', label: t('Name'), get: i => html`<span class="soft">${brokerText(i.kind)}</span> <bdi class="name" title=${i.name}>${i.name}</bdi>` },
        { name: 'what', label: t('Details'), get: i => i.members.map(m => html`<div key=${m.name} class="few"><code>${m.name}</code> ${shown(i, m)}</div>`) },
      ]} />
      ${ready && found.items.length < found.new + found.changed + found.kept && html`<p class="soft">${t('The first {n} are shown.', { n: count(found.items.length) })}</p>`}
      ${ready && found.kept > 0 && html`<p class="soft">${t('Exchanges and queues that exist stay as they are, whatever the file says. Delete them first if they are to change.')}</p>`}
    <//>`;
}

// shown returns the text for the change of one member of an entry.
const shown = (i, m) => (m.name === 'password' ? (i.change === 'new' ? '•••' : t('changed')) : i.change === 'new' ? html`<bdi>${value(m.to)}</bdi>`
  : i.change === 'kept' ? html`<b><bdi>${value(m.from) || '–'}</bdi></b> <span class="soft">${t('not')} <bdi>${value(m.to) || '–'}</bdi></span>`
  : html`<bdi>${value(m.from) || '–'}</bdi> → <b><bdi>${value(m.to) || '–'}</bdi></b>`);

const load = (vhost, file, found) => openDialog({
  title: t('Import {name}', file), action: t('Import'), danger: found.changed > 0,
  text: t('Creates {new} definitions and changes {changed}.', { new: count(found.new), changed: count(found.changed) }) + ' ' + (vhost ? t('The target is the vhost “{vhost}”.', { vhost }) : t('The targets are the vhosts in the file.')),
  async run() {
    await call('POST', vhost ? path`definitions/${vhost}` : 'definitions', file.text);
    showToast(t('Imported.'));
  },
});
