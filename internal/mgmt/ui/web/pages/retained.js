// The retained messages of MQTT.
import { html, useState } from '../dom.js';
import { call, path, query, usePoll } from '../api.js';
import { openDialog, confirmField } from '../dialog.js';
import { bytes, count } from '../format.js';
import { maxShownBytes, preview, show } from '../messages.js';
import { Button, Figures, Page, Table, Time, ErrorMessage, useVHost } from '../components.js';
import { t } from '../text.js';

const pageSize = 20; // messages; each comes with as much of its body as a dialog shows

export function Retained() {
  const [vhost, choose] = useVHost();
  return html`<${Page} title=${t('Retained messages')} actions=${choose}>${vhost && html`<${RetainedMessages} key=${vhost} vhost=${vhost} />`}<//>`;
}

// RetainedMessages lists the retained MQTT messages of a vhost, in the order of their topics.
function RetainedMessages({ vhost }) {
  const [cursors, go] = useState([]); // the value of next for each page after the first
  const [filter, setFilter] = useState('#'), where = path`retained-messages/${vhost}`;
  const { data, error, old } = usePoll(where + query({ filter, count: pageSize, truncate: maxShownBytes, next: cursors.at(-1) }), 10, { exact: true });
  const store = usePoll('vhosts?columns=name,mqtt').data?.find(v => v.name === vhost)?.mqtt;
  return html`
    <${Figures} items=${[
      [t('Retained messages'), count(store?.retained_messages)], [t('Size'), bytes(store?.retained_bytes)],
      [t('Wills'), count(store?.wills)], [t('Refused writes'), count(store?.writes_refused)],
    ]} />
    <div class="tools">
      <input type="search" aria-label=${t('Topic filter')} defaultValue="#" onChange=${e => { go([]); setFilter(e.target.value || '#'); }} />
      <${Button} danger onClick=${() => clear(where, filter)}>${t('Clear retained messages')}<//>
      <span class="pager">
        <button type="button" aria-label=${t('Previous page')} disabled=${!cursors.length} onClick=${() => go(cursors.slice(0, -1))}>‹</button>
        <button type="button" aria-label=${t('Next page')} disabled=${!data?.next || old} onClick=${() => go([...cursors, data.next])}>›</button>
      </span>
    </div>
    <${ErrorMessage} error=${error?.status ? error : null} />
    <${Table} label=${t('Retained messages')} rows=${data?.messages} id=${m => m.topic} old=${old} columns=${[
      { name: 'topic', label: t('MQTT topic'), get: m => html`<bdi class="name" title=${m.topic}>${m.topic}</bdi>` },
      { name: 'message', label: t('Message'), get: m => html`<button type="button" class="open" onClick=${() => show(m.topic, m)}>${preview(m) || t('(empty)')}</button>` },
      { name: 'expires', label: t('Expires at'), width: 212, narrow: false, get: m => (m.expires_at ? html`<${Time} at=${m.expires_at} />` : '–') },
      { name: 'size', label: t('Size'), num: true, width: 84, narrow: false, get: m => bytes(m.payload_bytes) },
    ]} />`;
}

const clear = (where, filter) => openDialog({
  title: t('Clear retained messages'), danger: true, action: t('Delete'), fields: [confirmField(filter)],
  text: t('Permanently deletes the retained messages whose topics match {filter}.', { filter }),
  run: async () => t('{cleared} deleted, {forbidden} kept for lack of permissions.', await call('DELETE', where + query({ filter }))),
});
