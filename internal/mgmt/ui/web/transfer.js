// The dialog for moving or copying messages, or for sending an edited one. It shows the number of messages for each
// destination in advance.
import { html, useEffect, useState } from './dom.js';
import { call, path, query } from './api.js';
import { openDialog, parseJSON, selectorField, watchView } from './dialog.js';
import { bytes, count, when } from './format.js';
import { change, shared, useShared } from './state.js';
import { bounds, rangeHint } from './streams.js';
import { t } from './text.js';

// transfer opens the dialog for messages of a queue. what selects the messages, in the API's format. dead means that
// some were dead-lettered. With edited, {payload, encoding, properties}, a single message is sent with these contents.
// From a stream messages are copied. Unless what lists them, the dialog asks for a range, at first from and until.
// A partitioned queue needs the partition.
export function transfer({ vhost, name, partition, what, dead, edited, stream, from, until }) {
  const endpoint = verb => path`queues/${vhost}/${name}/${verb}` + query({ partition }), ranged = stream && !what.messages;
  openDialog({
    title: edited ? t('Edit and send') : stream ? t('Copy messages') : t('Move or copy messages'), wide: !!edited || ranged,
    text: partition && t('Only messages of partition {partition}.', { partition }),
    action: v => (edited ? t('Send') : stream || v.stay ? t('Copy') : t('Move')),
    fields: [
      edited && { name: 'payload', label: edited.encoding === 'base64' ? t('Message, as base64') : t('Message'), type: 'area', value: edited.payload },
      edited && { name: 'properties', label: t('Properties and headers'), type: 'json', value: JSON.stringify(edited.properties, null, 2) },
      ranged && { name: 'from', label: t('Start'), value: from, half: true, hint: rangeHint() },
      ranged && { name: 'until', label: t('End'), value: until, half: true, hint: t('An offset is included, a time is not. Empty: the newest message') },
      ranged && { name: 'pattern', label: t('Only with routing key'), value: what.filter?.routing_key, hint: t('* and # match words. Empty: all') },
      !what.messages && selectorField(what.selector),
      { name: 'kind', label: t('Destination'), value: dead ? 'origin' : 'queue', options: [
        ...(dead ? [['origin', t('the original queue of each message')], ['again', t('the original exchange of each message')]] : []),
        ['queue', t('a queue')], ['exchange', t('an exchange')]], type: 'select' },
      { name: 'target', label: t('Name'), half: true, hint: dead ? t('Only for another queue or exchange') : '' },
      { name: 'key', label: t('Routing key'), half: true, hint: t('Empty: the original routing key') },
      !stream && { name: 'stay', label: t('Copy: keep the originals'), type: 'check', half: true },
      dead && { name: 'deaths', label: t('Keep the x-death header and its counts'), type: 'check' },
    ].filter(Boolean),
    body: ({ values }) => html`<${Preview} endpoint=${endpoint} values=${values} stream=${stream} filter=${ranged && what.filter} order=${v => order(v, what, edited)} />`,
    async run(v, fill) {
      if (['queue', 'exchange'].includes(v.kind) && !v.target) throw new Error(t('Enter the name of the queue or exchange.'));
      if (ranged) return replay(endpoint, order(v, what), fill);
      const isCopy = v.stay || stream, done = await runTransfer(endpoint, isCopy, order(v, what, edited), sum => change({ moved: sum }));
      if (done.stopped) throw new Error(t('{n} messages transferred. The others stay: {why}', { n: count(done.done), why: done.stopped }));
      return isCopy ? t('{n} messages copied.', { n: count(done.done) }) : t('{n} messages moved.', { n: count(done.done) });
    },
  });
}

// replay copies a range of a stream. If it ends early the rest becomes the dialog's range, so that another attempt
// does not begin again.
async function replay(endpoint, order, fill) {
  const unchanged = watchView();
  let sum = { done: 0 }, why;
  try {
    why = (await runTransfer(endpoint, true, order, now => change({ moved: sum = now }))).stopped;
  } catch (e) {
    if (e.status && !sum.rest) throw e;
    why = e.status ? e.message : t('The broker does not answer. It may have copied more.');
  } finally {
    change({ moved: null });
  }
  const copied = t('{n} messages copied.', { n: count(sum.done) });
  if (!why && !sum.rest) return sum.gone ? `${copied} ${t('{n} no longer exist', { n: count(sum.gone) })}` : copied;
  const text = [copied, sum.rest && t('Offsets {from} to {until} are left.', sum.rest), why].filter(Boolean).join(' ');
  if (sum.rest) fill({ from: String(sum.rest.from), until: String(sum.rest.until) });
  if (!unchanged()) openDialog({ title: t('The copy has stopped'), text });
  throw new Error(text);
}

// order returns the body of the API's request.
function order(v, what, edited) {
  const to = v.kind === 'origin' ? { origin: 'queue' } : v.kind === 'again' ? { origin: 'exchange' } : { [v.kind]: v.target };
  if (v.key) to.routing_key = v.key;
  const o = { ...what, to, forget_deaths: !!to.origin && !v.deaths };
  if ('pattern' in v) Object.assign(o, bounds(v.from, v.until), { filter: { ...what.filter, routing_key: v.pattern } });
  if ('selector' in v) o.selector = v.selector.trim() || undefined;
  if (edited) Object.assign(o, { payload: v.payload, payload_encoding: edited.encoding, properties: typeof v.properties === 'string' ? parseJSON(v.properties, t('Properties and headers')) : v.properties });
  return o;
}

// runTransfer repeats the request until all messages are processed, and adds up the results. It stops when the dialog
// is closed.
async function runTransfer(endpoint, isCopy, order, onProgress, signal) {
  const sum = { done: 0, nowhere: 0, gone: 0, bytes: 0, queues: {} }, dialog = shared.dialog;
  try {
    for (let next = ''; ;) {
      const a = await call('POST', endpoint(isCopy ? 'copy' : 'move'), { ...order, next }, { signal, quiet: true });
      for (const k of ['done', 'nowhere', 'gone', 'bytes']) sum[k] += a[k] ?? 0;
      for (const [q, n] of Object.entries(a.queues)) sum.queues[q] = (sum.queues[q] || 0) + n;
      if ('first_offset' in a) Object.assign(sum, { first: sum.first ?? a, last: a });
      Object.assign(sum, { range: sum.range ?? a.range, rest: a.rest });
      onProgress({ ...sum });
      sum.stopped = a.stopped;
      next = a.next;
      if (!next || a.stopped || shared.dialog !== dialog) return sum;
    }
  } finally {
    if (!order.dry_run) dispatchEvent(new Event('changed'));
  }
}

// Progress shows how much of a stream's range has been read.
const Progress = ({ range, rest }) => range && html`
  <progress aria-label=${t('Progress')} max=${range.until + 1 - range.from} value=${(rest?.from ?? range.until + 1) - range.from}></progress>`;

// Preview shows the expected result. filter is that of a range.
function Preview({ endpoint, values, order, stream, filter }) {
  const { moved } = useShared(), [got, setResult] = useState({}), { routing_key: _, ...more } = filter || {};
  useEffect(() => change({ moved: null }), []);
  useEffect(() => {
    setResult({});
    const asked = new AbortController();
    const wait = setTimeout(async () => {
      try {
        const o = order(values);
        if (o.to.queue === '' || o.to.exchange === '') return;
        setResult({ sum: await runTransfer(endpoint, values.stay || stream, { ...o, dry_run: true }, part => setResult({ part }), asked.signal) });
      } catch (e) {
        if (!asked.signal.aborted) setResult({ error: e.message });
      }
    }, 400);
    return () => { clearTimeout(wait); asked.abort(); };
  }, [JSON.stringify(values)]);
  const { sum, part, error } = got;
  const queues = Object.entries(sum?.queues || {}).sort((a, b) => b[1] - a[1]);
  return html`
    <div class="preview" role="status">
      ${Object.keys(more).length > 0 && html`<p>${t('Only those that match')} <code><bdi>${JSON.stringify(more)}</bdi></code></p>`}
      ${moved ? html`<p><b>${t('{n} messages transferred', { n: count(moved.done) })}</b></p><${Progress} ...${moved} />`
        : error || sum?.stopped ? html`<p class="soft">${error || sum.stopped}</p>`
        : !sum ? html`<p class="soft">${part ? t('Counting: {n}', { n: count(part.done) }) : t('A preview appears here')}</p><${Progress} ...${part} />`
        : html`
          <p><b>${t('Messages to transfer: {n}', { n: count(sum.done) })}</b>${sum.nowhere > 0 && ' · ' + t('{n} are unroutable, and stay', { n: count(sum.nowhere) })}${sum.gone > 0 && ' · ' + t('{n} no longer exist', { n: count(sum.gone) })}</p>
          ${sum.first && html`<p>${bytes(sum.bytes)} · ${t('Offsets {from}–{to}', { from: count(sum.first.first_offset), to: count(sum.last.last_offset) })} · ${when(sum.first.first_timestamp)} – ${when(sum.last.last_timestamp)}</p>`}
          <ul>${queues.slice(0, 8).map(([q, n]) => html`<li key=${q}><bdi>${q}</bdi> <b>${count(n)}</b></li>`)}${queues.length > 8 && html`<li>${t('and {n} more queues', { n: count(queues.length - 8) })}</li>`}</ul>`}
    </div>`;
}
