// The part of an exchange's page about delayed messages.
import { html, useState } from '../dom.js';
import { query, usePoll } from '../api.js';
import { bytes, span } from '../format.js';
import { maxShownBytes, preview, show } from '../messages.js';
import { Section, Table, Time, ErrorMessage } from '../components.js';
import { t } from '../text.js';

const pageSize = 20; // messages; each comes with as much of its body as a dialog shows

// DelayedMessages lists the messages of the exchange at own, in the order of their due times.
export function DelayedMessages({ own }) {
  const [cursors, go] = useState([]); // the value of next for each page after the first
  const { data, error, old } = usePoll(own + '/messages' + query({ count: pageSize, truncate: maxShownBytes, next: cursors.at(-1) }), 10, { exact: true });
  return html`
    <${Section} title=${t('Delayed messages')} hint=${t('The message that is due first is on top')} actions=${html`
      <span class="pager">
        <button type="button" aria-label=${t('Previous page')} disabled=${!cursors.length} onClick=${() => go(cursors.slice(0, -1))}>‹</button>
        <button type="button" aria-label=${t('Next page')} disabled=${!data?.next || old} onClick=${() => go([...cursors, data.next])}>›</button>
      </span>`}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Table} label=${t('Delayed messages')} rows=${data?.messages} id=${m => m.id} old=${old} columns=${[
        { name: 'in', label: t('Due in'), num: true, width: 110, get: m => span(m.due_at - Date.now()) },
        { name: 'at', label: t('Due at'), width: 212, narrow: false, get: m => html`<${Time} at=${m.due_at} />` },
        { name: 'message', label: t('Message'), get: m => html`<button type="button" class="open" onClick=${() => show(t('Delayed message'), m)}>${preview(m) || t('(empty)')}</button>` },
        { name: 'key', label: t('Routing key'), get: m => html`<bdi class="name" title=${m.routing_key}>${m.routing_key}</bdi>` },
        { name: 'size', label: t('Size'), num: true, width: 84, narrow: false, get: m => bytes(m.payload_bytes) },
      ]} />
    <//>`;
}
