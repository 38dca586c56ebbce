// The messages in a queue: browsing them without consuming, moving and copying them, and returning dead letters to
// their origin. A stream is browsed by offset and time, and its messages can only be copied. A partitioned queue is
// browsed one partition at a time.
import { html, useEffect, useState } from '../dom.js';
import { call, path, query, useChanged, usePoll } from '../api.js';
import { bytes, count } from '../format.js';
import { getMessages, death, number, open, preview } from '../messages.js';
import { Badge, Button, Figures, Page, Section, Table, Time, ErrorMessage } from '../components.js';
import { PartitionSelect } from '../partitions.js';
import { setQuery, to, useRoute } from '../route.js';
import { bounds, extent, rangeHint } from '../streams.js';
import { t } from '../text.js';
import { transfer } from '../transfer.js';

const pageSize = 50; // messages per page

export function Messages({ vhost, name }) {
  const { query: q } = useRoute(), own = path`queues/${vhost}/${name}`;
  const filter = filterOf(q), selector = q.get('selector')?.trim() || '', narrowed = filter || selector;
  const position = Number(q.get('position')) || 1, range = { from: q.get('from') || '', until: q.get('until') || '' };
  const { data: queue } = usePoll(own + '?columns=type,messages,stream,partitions.partition'), stream = queue?.type === 'stream';
  const partition = q.get('partition') || (queue?.partitions ? '0' : '');
  const place = [partition, filter, selector, position, range.from, range.until].join('\n');
  const [cursors, go] = useState([]); // values for requesting each page, from the answers for the previous ones
  const [picked, pick] = useState(new Set());
  useEffect(() => { go([]); pick(new Set()); }, [place]);
  useChanged(() => pick(new Set())); // the selected messages may have been moved
  const { messages, next, ready, reached, busy, error, old } = useMessages(own, filter, selector, cursors.at(-1), { partition, position, ...range });
  const gone = error?.status === 404, dead = messages?.some(death) || q.get('dead');
  const what = picked.size ? { messages: [...picked] } : { ...(filter && { filter: JSON.parse(filter) }), ...(selector && { selector }) };
  const toggle = id => { const now = new Set(picked); now.delete(id) || now.add(id); pick(now); };
  const here = messages?.map(m => m.id) || [], all = here.length > 0 && here.every(id => picked.has(id));
  const top = messages?.[0]?.offset, oldest = queue?.stream?.first_offset;
  const before = cursors.length ? () => go(cursors.slice(0, -1))
    : stream ? !narrowed && top > oldest && (() => setQuery({ from: String(Math.max(oldest, top - pageSize)) }))
    : position > 1 && (() => setQuery({ position: position > pageSize + 1 ? String(position - pageSize) : '' }));
  const shown = messages?.length > 0 && { from: count(number(messages[0])), to: count(number(messages.at(-1))), all: count(ready) };
  return html`
    <${Page} title=${t('Messages in {name}', { name })} path=${html`<a href="#/queues">${t('Queues')}</a> › <a href=${'#/queues?vhost=' + encodeURIComponent(vhost)}><bdi>${vhost}</bdi></a> › <a href=${to('queues', vhost, name)}><bdi>${name}</bdi></a>`}
      actions=${queue && !gone && (stream ? html`
        <${Button} main onClick=${() => transfer({ vhost, name, stream, what, dead, ...range })}>${picked.size ? t('Copy {n} …', { n: count(picked.size) }) : t('Copy a range …')}<//>` : html`
        <${Button} main disabled=${!here.length} onClick=${() => transfer({ vhost, name, partition, what, dead })}>
          ${picked.size ? t('Move or copy {n} …', { n: count(picked.size) }) : narrowed ? t('Move or copy all that match …') : t('Move or copy all …')}<//>
        <${Button} danger onClick=${() => getMessages(vhost, name, partition)}>${t('Get messages …')}<//>`)}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such queue, or not any more.')}</p>` : html`
      ${stream && html`<${Figures} items=${extent(queue)} />`}
      ${(stream ? q.get('dead') : queue && dead) && html`<${DeadLetters} vhost=${vhost} name=${name} partition=${partition} own=${own} stream=${stream} range=${range} selector=${selector} times=${deathRange(q)} />`}
      <${Section} title=${t('Messages')} hint=${stream ? `${t('Start')}, ${t('End')}: ${rangeHint()}` : t('In delivery order. Browsing does not change the queue.')}>
        <${Search} q=${q} position=${position} narrowed=${narrowed} range=${stream && range} dead=${dead || q.get('since') || q.get('before')} key=${place} />
        <div class="tools">
          <${PartitionSelect} q=${queue} value=${partition} onValue=${p => setQuery({ partition: p, position: '' })} />
          ${stream && html`<${Button} onClick=${() => { setQuery({ from: String(-pageSize), until: '' }); go([]); dispatchEvent(new Event('changed')); }}>${t('Show the newest')}<//>`}
          ${!(stream ? q.get('dead') : dead) && html`<${Button} onClick=${() => setQuery({ dead: '1' })}>${t('Find dead letters')}<//>`}
          <span class="pager">
            <span aria-live="polite">${busy ? (stream ? t('Searching, at {n}', { n: count(reached) }) : t('Searching, at {n} of {all}', { n: count(reached), all: count(ready) }))
              : !shown ? '' : stream ? t('Offsets {from}–{to}', shown) : t('{from}–{to} of {all}', shown)}</span>
            <button type="button" aria-label=${t('Previous page')} disabled=${!before} onClick=${before || undefined}>‹</button>
            <button type="button" aria-label=${t('Next page')} disabled=${!next || busy} onClick=${() => go([...cursors, next])}>›</button>
          </span>
        </div>
        <${ErrorMessage} error=${error} />
        <${Table} label=${t('Messages')} rows=${messages} id=${m => m.id} old=${old} empty=${busy ? t('Searching …') : narrowed || stream ? t('Nothing matches.') : t('No message is ready.')} columns=${[
          { name: 'pick', width: 40, label: html`<input type="checkbox" aria-label=${t('All on this page')} checked=${all} onChange=${() => pick(new Set(all ? [...picked].filter(id => !here.includes(id)) : [...picked, ...here]))} />`,
            get: m => html`<input type="checkbox" aria-label=${t('Message {n}', { n: count(number(m)) })} checked=${picked.has(m.id)} onChange=${() => toggle(m.id)} />` },
          { name: 'position', label: stream ? t('Offset') : t('Position'), num: true, width: stream ? 100 : 76, get: m => count(number(m)) },
          stream && { name: 'stored', label: t('Stored'), width: 212, narrow: false, get: m => html`<${Time} at=${m.timestamp} />` },
          { name: 'message', label: t('Message'), get: m => html`<button type="button" class="open" onClick=${() => open(vhost, name, partition, m)}>${preview(m) || t('(empty)')}</button>` },
          { name: 'key', label: t('Routing key'), narrow: false, get: m => html`<bdi class="name" title=${m.routing_key}>${m.routing_key}</bdi>` },
          dead && { name: 'died', label: t('Original queue'), width: 210, narrow: false, get: m => death(m) && html`<span class="name" title=${death(m).queue}><${Badge}>${death(m).reason}<//> <bdi>${death(m).queue}</bdi></span>` },
          !stream && { name: 'redelivered', label: t('Redelivered'), width: 110, narrow: false, extra: true, get: m => (m.redelivered ? t('yes') : '') },
          { name: 'size', label: t('Size'), num: true, width: 84, narrow: false, get: m => bytes(m.payload_bytes) },
        ].filter(Boolean)} />
      <//>`}
    <//>`;
}

// filterOf converts the address to a filter for the API; '' selects everything.
export function filterOf(q) {
  const f = {};
  if (q.get('key')) f.routing_key = q.get('key');
  if (q.get('header')) {
    const [name, ...value] = q.get('header').split('=');
    f.headers = { [name]: value.length ? value.join('=') : null };
  }
  if (q.get('body')) f.body = q.get('body');
  if (q.get('died')) f.queue = q.get('died');
  if (q.get('reason')) f.reason = q.get('reason');
  Object.assign(f, deathRange(q));
  return Object.keys(f).length ? JSON.stringify(f) : '';
}

// deathRange returns the members of a filter for the times at which the messages were dead-lettered.
function deathRange(q) {
  const { from, until } = bounds(q.get('since'), q.get('before'));
  return { ...(from && { died_from: from }), ...(until && { died_until: until }) };
}

// useMessages requests a page of messages. A request has a time limit, so it may take several to find enough.
function useMessages(own, filter, selector, page, start) {
  const [got, setGot] = useState({}), [turn, again] = useState(0);
  const key = [own, filter, selector, page, ...Object.values(start)].join('\n');
  useChanged(() => again(n => n + 1));
  useEffect(() => {
    const own_ = new AbortController();
    let later;
    (async () => {
      let messages = [], next = page, busy = true;
      try {
        while (busy) {
          const a = await call('GET', own + '/messages' + query({ partition: start.partition, count: pageSize - messages.length, truncate: 300, filter, selector, ...(next ? { next } : { position: start.position, ...bounds(start.from, start.until) }) }), undefined, { signal: own_.signal, exact: true });
          messages = [...messages, ...a.messages];
          next = a.next;
          busy = !!next && messages.length < pageSize;
          setGot({ key, messages, next, ready: a.messages_ready, reached: a.rest?.from ?? a.next_position, busy });
        }
      } catch (error) {
        if (own_.signal.aborted) return;
        setGot(was => ({ ...(error.status === 400 ? { messages: [] } : was), key, busy: false, error })); // earlier messages do not answer a wrong search
        if (!error.status) later = setTimeout(again, 2000, n => n + 1); // the broker does not answer
      }
    })();
    return () => { clearTimeout(later); own_.abort(); };
  }, [key, turn]);
  return { ...got, old: got.key !== undefined && got.key !== key };
}

// Search is the form for the filter. The selection is stored in the address. Only a stream has a range.
function Search({ q, position, narrowed, range, dead }) {
  const find = e => {
    e.preventDefault();
    const v = Object.fromEntries(new FormData(e.target));
    setQuery({ key: v.key, header: v.header, body: v.body, selector: v.selector.trim(), from: v.from, until: v.until, since: v.since, before: v.before, position: v.position > 1 ? v.position : '' });
  };
  return html`
    <form class="tools search" role="search" onSubmit=${find}>
      <label>${t('Routing key')} <input name="key" defaultValue=${q.get('key') || ''} placeholder="order.*.#" /></label>
      <label>${t('Header')} <input name="header" defaultValue=${q.get('header') || ''} placeholder="tenant=acme" /></label>
      <label>${t('Body contains')} <input name="body" spellcheck="false" defaultValue=${q.get('body') || ''} placeholder=${t('case-sensitive')} /></label>
      <label class="long">${t('Selector')} <input name="selector" size="30" spellcheck="false" defaultValue=${q.get('selector') || ''} placeholder="region = 'eu' AND amount > 100" /></label>
      ${range ? html`
        <label>${t('Start')} <input name="from" size="15" defaultValue=${range.from} placeholder=${t('yesterday 14:00')} /></label>
        <label>${t('End')} <input name="until" size="15" defaultValue=${range.until} placeholder="14:20" /></label>`
        : html`<label>${t('From position')} <input name="position" type="number" min="1" defaultValue=${position} /></label>`}
      ${dead && !range && html`
        <label>${t('Dead-lettered since')} <input name="since" size="15" defaultValue=${q.get('since') || ''} placeholder="yesterday" /></label>
        <label>${t('Dead-lettered before')} <input name="before" size="15" defaultValue=${q.get('before') || ''} placeholder="today" /></label>`}
      <${Button} type="submit">${t('Find')}<//>
      ${['died', 'reason'].map(k => q.get(k) && html`<span class="filters" key=${k}><button type="button" aria-pressed="true" title=${t('Clear the search')} onClick=${() => setQuery({ [k]: '' })}><bdi>${q.get(k)}</bdi> ×</button></span>`)}
      ${(narrowed || range.from || range.until) && html`<${Button} onClick=${() => setQuery({ key: '', header: '', body: '', selector: '', died: '', reason: '', since: '', before: '', position: '', from: '', until: '' })}>${t('Clear')}<//>`}
    </form>`;
}

// DeadLetters shows where and why the dead letters in a queue, or in a range of a stream, have died.
function DeadLetters({ vhost, name, partition, own, stream, range, selector, times }) {
  const [got, setGot] = useState({}), [turn, again] = useState(0), filter = JSON.stringify(times);
  useChanged(() => again(n => n + 1));
  useEffect(() => {
    const own_ = new AbortController();
    let later;
    (async () => {
      const groups = new Map();
      let next = '', others = 0;
      try {
        do {
          const a = await call('GET', own + '/dead-letters' + query({ partition, next, selector, filter, ...bounds(range.from, range.until) }), undefined, { signal: own_.signal });
          for (const d of a.dead_letters) {
            const id = d.queue + '\n' + d.reason, was = groups.get(id);
            groups.set(id, was ? { ...was, messages: was.messages + d.messages, message_bytes: was.message_bytes + d.message_bytes,
              oldest: Math.min(was.oldest, d.oldest), newest: Math.max(was.newest, d.newest) } : d);
          }
          next = a.next;
          others += a.others;
          setGot({ rows: [...groups.values()].sort((a, b) => b.messages - a.messages), others, reached: next && a.next_position });
        } while (next);
      } catch (error) {
        if (own_.signal.aborted) return;
        setGot(was => (error.status === 400 ? { rows: [] } : { ...was, error })); // the list of messages shows a wrong search
        if (!error.status) later = setTimeout(again, 2000, n => n + 1);
      }
    })();
    return () => { clearTimeout(later); own_.abort(); };
  }, [own, partition, turn, selector, filter, range.from, range.until]);
  return html`
    <${Section} title=${t('Dead letters')} hint=${got.reached ? t('Searching, at {n}', { n: count(got.reached) }) : got.others ? t('Other messages, which are not dead letters: {n}', { n: count(got.others) }) : ''}>
      <${ErrorMessage} error=${got.error} />
      <${Table} label=${t('Dead letters')} rows=${got.rows} id=${d => d.queue + '\n' + d.reason} empty=${t('No message here was dead-lettered.')} columns=${[
        { name: 'queue', label: t('Original queue'), get: d => html`<a class="name" href=${to('queues', vhost, d.queue)} title=${d.queue}><bdi>${d.queue}</bdi></a><span class="phone">${d.reason}</span>` },
        { name: 'reason', label: t('Reason'), width: 110, narrow: false, get: d => html`<span title=${reasons()[d.reason]}>${d.reason}</span>` },
        { name: 'messages', label: t('Messages'), num: true, width: 90, get: d => count(d.messages) },
        { name: 'size', label: t('Size'), num: true, width: 84, narrow: false, get: d => bytes(d.message_bytes) },
        { name: 'oldest', label: t('Oldest'), width: 212, narrow: false, get: d => d.oldest > 0 && html`<${Time} at=${d.oldest * 1000} />` },
        { name: 'newest', label: t('Newest'), width: 212, narrow: false, extra: true, get: d => d.newest > 0 && html`<${Time} at=${d.newest * 1000} />` },
        { name: 'act', act: true, width: 150, get: d => html`
          <${Button} aria-label=${t('Show the dead letters of {name}', { name: d.queue })} onClick=${() => setQuery({ died: d.queue, reason: d.reason, position: '' })}>${t('Show')}<//>
          <${Button} aria-label=${t('Return the dead letters of {name}', { name: d.queue })} onClick=${() => transfer({ vhost, name, partition, stream, ...range, dead: true, what: { filter: { queue: d.queue, reason: d.reason, ...times }, ...(selector && { selector }) } })}>${t('Return')}<//>` },
      ]} />
    <//>`;
}

const reasons = () => ({
  rejected: t('A consumer rejected it.'), expired: t('Its TTL expired.'), maxlen: t('The queue was full.'), delivery_limit: t('It reached the delivery limit.'),
  undecided: t('Its transaction was given up.'),
});
