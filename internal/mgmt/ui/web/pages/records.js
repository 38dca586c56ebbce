// The records of a topic, of all partitions together: a search that begins with the newest, and a live tail.
import { html, useEffect, useState } from '../dom.js';
import { call, path, query, useChanged } from '../api.js';
import { bytes, count } from '../format.js';
import { maxShownBytes, preview, show } from '../messages.js';
import { Button, Page, Table, Text, Time, ErrorMessage } from '../components.js';
import { setQuery, useRoute } from '../route.js';
import { bounds, rangeHint } from '../streams.js';
import { TailState, useTail } from '../tail.js';
import { t } from '../text.js';
import { filterOf } from './messages.js';
import { TopicPath, publishRecord } from './topics.js';

const pageSize = 50;
const fields = ['record', 'path', 'header', 'body', 'partition', 'from', 'until']; // in the address

export function Records({ vhost, name }) {
  const { query: q } = useRoute(), own = path`topics/${vhost}/${name}`, live = !!q.get('live');
  const selection = { key: q.get('record'), path: q.get('path'), filter: filterOf(q), partition: q.get('partition') };
  const place = fields.map(f => q.get(f)).join('\n'), narrowed = place.trim() !== '';
  const tail = useTail(live && own + '/tail', selection);
  const found = useSearch(!live && own + '/messages', { ...selection, ...bounds(q.get('from'), q.get('until')) }, place);
  const find = e => {
    e.preventDefault();
    setQuery(Object.fromEntries(new FormData(e.target)));
    found.again();
  };
  const input = (field, label, placeholder, size = 11) => html`<label>${label} <input name=${field} size=${size} spellcheck="false" defaultValue=${q.get(field) || ''} placeholder=${placeholder} /></label>`;
  return html`
    <${Page} title=${t('Messages in {name}', { name })} path=${html`<${TopicPath} vhost=${vhost} name=${name} />`} actions=${html`
      <${Button} main onClick=${() => setQuery({ live: live ? '' : '1' })}>${live ? t('Stop') : t('Live tail')}<//>
      <${Button} onClick=${() => publishRecord(vhost, name)}>${t('Publish')}<//>`}>
      <form class="tools search" role="search" aria-label=${t('Messages')} key=${place} onSubmit=${find}>
        ${input('record', t('Key'))} ${input('path', t('JSON path'), 'user.id=42', 14)} ${input('header', t('Header'), 'tenant=acme')} ${input('body', t('Body contains'))}
        ${input('partition', t('Partition'), t('all'), 3)}
        ${!live && html`<span class="range" title=${rangeHint()}>${input('from', t('Start'), '1h', 6)} ${input('until', t('End'), '14:20', 6)}</span>`}
        <${Button} type="submit">${t('Find')}<//>
        ${narrowed && html`<${Button} onClick=${() => setQuery(Object.fromEntries(fields.map(f => [f, ''])))}>${t('Clear')}<//>`}
      </form>
      <div class="tools">${live ? html`<${TailState} tail=${tail} />` : html`
        <span class="soft" role="status">${found.busy ? t('Searching, {n} records to go …', { n: count(found.left) }) : t('The newest first.')}
          ${found.undecoded > 0 && ' ' + t('The path could not look into {n} bodies that cannot be decoded.', { n: count(found.undecoded) })}</span>
        ${found.busy && html`<${Button} onClick=${found.stop}>${t('Cancel')}<//>`}`}
      </div>
      <${ErrorMessage} error=${live ? tail.error : found.error} />
      <${Table} label=${t('Messages')} rows=${live ? tail.messages : found.messages} id=${m => m.partition + ':' + m.offset}
        empty=${live ? t('Waiting for messages …') : found.busy ? t('Searching …') : found.next ? ' ' : narrowed ? t('Nothing matches.') : t('The topic is empty.')} columns=${[
          { name: 'stored', label: t('Stored'), width: 196, narrow: false, get: m => html`<${Time} at=${m.timestamp} />` },
          { name: 'partition', label: t('Partition'), num: true, width: 76, narrow: false, get: m => m.partition },
          { name: 'offset', label: t('Offset'), num: true, width: 100, narrow: false, get: m => count(m.offset) },
          { name: 'key', label: t('Key'), width: 150, get: m => html`<${Text}>${m.key ?? '–'}<//>` },
          { name: 'message', label: t('Message'), get: m => html`<button type="button" class="open" onClick=${() => show(name, m)}>${preview(m) || t('(empty)')}</button>` },
          { name: 'size', label: t('Size'), num: true, width: 76, narrow: false, get: m => bytes(m.payload_bytes) },
        ]} />
      ${!live && !found.busy && found.next && html`<p><${Button} onClick=${found.more}>${t('Show older')}<//></p>`}
    <//>`;
}

// useSearch finds a page of records, and with more() the next. A request has a time limit, so a page may take several.
function useSearch(where, parameters, place) {
  const [found, set] = useState({}), [turn, setTurn] = useState({ first: true });
  const again = () => setTurn({ first: true });
  useChanged(again);
  useEffect(() => {
    if (!where || turn.stopped && turn.place === place) return set(was => ({ ...was, busy: false }));
    const own = new AbortController();
    let now = turn.first || turn.place !== place ? { messages: [], undecoded: 0 } : found;
    const wanted = now.messages.length + pageSize;
    set({ ...now, busy: true });
    (async () => {
      try {
        do {
          const a = await call('GET', where + query({ ...parameters, truncate: maxShownBytes, count: wanted - now.messages.length, next: now.next }), undefined, { signal: own.signal, exact: true });
          now = { messages: [...now.messages, ...a.messages], undecoded: now.undecoded + a.undecoded, next: a.next, left: a.left, busy: !!a.next && now.messages.length + a.messages.length < wanted };
          set(now);
        } while (now.busy);
      } catch (error) {
        if (!own.signal.aborted) set({ ...now, busy: false, error });
      }
    })();
    return () => own.abort();
  }, [where, place, turn]);
  return { ...found, again, more: () => setTurn({ place }), stop: () => setTurn({ place, stopped: true }) };
}
