// The limits of a user or a vhost, with their use in the whole cluster.
import { html } from './dom.js';
import { call, path, usePoll } from './api.js';
import { Button, Meter, Section, Table } from './components.js';
import { openDialog } from './dialog.js';
import { bytes, count } from './format.js';
import { t } from './text.js';

function all() {
  const perSecond = format => n => format(n) + t('/s'), none = t('0 allows none');
  return [
    { name: 'max-connections', format: count, hint: none },
    { name: 'max-channels', format: count, hint: none },
    { name: 'max-queues', format: count, hint: none, vhostOnly: true },
    { name: 'max-publish-rate', format: perSecond(count), hint: t('Messages a second. Faster publishers wait') },
    { name: 'max-publish-bytes-rate', format: perSecond(bytes), hint: t('Bytes of bodies a second. Faster publishers wait') },
    { name: 'max-deliver-rate', format: perSecond(count), hint: t('Messages a second. Further messages wait in their queues') },
    { name: 'max-bytes', format: bytes, hint: t('Bytes of bodies in all queues and streams. Further publishes are refused'), vhostOnly: true },
  ];
}

// Limits shows the limits at a path of the API.
export function Limits({ where, ofVHost }) {
  const { value = {}, used = {} } = usePoll(where + '?used=true').data?.[0] ?? {};
  const rows = all().filter(l => ofVHost || !l.vhostOnly).map(l => ({ ...l, value: value[l.name], used: used[l.name] }));
  return html`
    <${Section} title=${t('Limits')} hint=${t('For all nodes together')}>
      <${Table} label=${t('Limits')} rows=${rows} id=${l => l.name} columns=${[
        { name: 'limit', label: t('Limit'), get: l => html`<code>${l.name}</code>` },
        { name: 'value', label: t('Value'), num: true, width: 110, get: l => (l.value >= 0 ? l.format(l.value) : t('no limit')) },
        { name: 'used', label: t('Used'), num: true, width: 110, narrow: false, get: l => (l.used == null ? '–' : l.format(l.used)) },
        { name: 'share', label: t('Share'), width: 140, narrow: false, get: l => l.used != null && l.value > 0 && html`
          <${Meter} of=${l.value} used=${l.used} bad=${l.used >= l.value} label=${Math.round((100 * l.used) / l.value) + ' %'} />` },
        { name: 'act', label: '', width: 164, act: true, get: l => html`<${Button} onClick=${() => edit(where, l)}>${t('Edit')}<//>
          ${l.value != null && html` <${Button} danger onClick=${() => clear(where, l.name)}>${t('Clear')}<//>`}` },
      ]} />
    <//>`;
}

const edit = (where, { name, value, hint }) => openDialog({
  title: name, action: t('Save'), done: t('Saved.'), fields: [{ name: 'value', label: t('Maximum'), required: true, value: value ?? '', hint }],
  run: v => call('PUT', where + path`/${name}`, { value: isNaN(v.value) ? v.value : Number(v.value) }),
});

const clear = (where, name) => openDialog({ title: name, text: t('Removes the limit.'), action: t('Clear'), run: () => call('DELETE', where + path`/${name}`) });
