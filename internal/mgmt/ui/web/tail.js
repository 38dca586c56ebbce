// The live tail of a queue, an exchange, a topic or a filter of MQTT. It takes no message away.
import { html, useEffect, useRef, useState } from './dom.js';
import { call, query } from './api.js';
import { openDialog } from './dialog.js';
import { bytes, clock, count } from './format.js';
import { Message, maxShownBytes, preview, show } from './messages.js';
import { Button, State, Table, Text, ErrorMessage } from './components.js';
import { t } from './text.js';

const keptMax = 100; // messages

// readLines calls each with the objects of a response, as they arrive.
async function readLines(response, each) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = '', part; !(part = await reader.read()).done;) {
    const lines = (rest + part.value).split('\n');
    rest = lines.pop();
    each(lines.map(line => JSON.parse(line)));
  }
}

// useTail follows the tail at a path while that is not empty. It returns the latest messages, the newest first, with
// live, the numbers seen and dropped, and an error or a warning. onMessage is called with each message.
export function useTail(where, parameters, onMessage) {
  const [state, set] = useState({ messages: [] }), address = where && where + query({ truncate: maxShownBytes, ...parameters }), handler = useRef();
  handler.current = onMessage;
  useEffect(() => {
    if (!address) return set(was => ({ ...was, live: false }));
    const own = new AbortController(), now = { messages: [], seen: 0, dropped: 0, live: false };
    let later, changed = true;
    const take = o => {
      if (o.event === 'alive') return;
      changed = true;
      if (o.event === 'ready') now.live = true;
      else if (o.event === 'dropped') now.dropped += o.count;
      else if (o.event) now.error = new Error(o.reason);
      else {
        now.messages.push({ ...o, number: ++now.seen });
        handler.current?.(o);
      }
    };
    const follow = async () => {
      try {
        const response = await call('GET', address, undefined, { raw: true, signal: own.signal });
        now.error = null;
        await readLines(response, list => { list.forEach(take); now.messages = now.messages.slice(-keptMax); });
      } catch (error) {
        if (error.status) now.error = error;
      }
      Object.assign(now, { live: false });
      changed = true;
      if (!own.signal.aborted && !(now.error?.status < 429)) later = setTimeout(follow, 3000); // the node has ended the tail, or has failed
    };
    follow();
    const draw = setInterval(() => {
      if (changed) set({ ...now, messages: now.messages.toReversed() });
      changed = false;
    }, 250);
    return () => { own.abort(); clearTimeout(later); clearInterval(draw); };
  }, [address]);
  return state;
}

export const TailState = ({ tail }) => html`
  <span role="status">${tail.live ? html`<${State} kind="good">${t('live')}<//>` : html`<${State}>${t('not following')}<//>`}</span>
  <span class="soft">${t('Messages seen: {n}.', { n: count(tail.seen ?? 0) })} ${tail.dropped > 0 && t('Left out, because they came too fast: {n}.', { n: count(tail.dropped) })}</span>`;

// TailTable lists the messages of a tail. onOpen replaces the dialog that shows one.
export const TailTable = ({ tail, onOpen = m => show(m.topic ?? t('Message'), m) }) => html`
  <${ErrorMessage} error=${tail.error} />
  <${Table} label=${t('Live messages')} rows=${tail.messages} id=${m => m.number} empty=${t('Waiting for messages …')} columns=${[
    { name: 'time', label: t('Time'), width: 84, get: m => clock(m.timestamp, true) },
    { name: 'key', label: tail.messages[0]?.topic ? t('MQTT topic') : t('Key'), get: m => html`<${Text}>${m.topic ?? m.key ?? m.routing_key}<//>` },
    { name: 'message', label: t('Message'), get: m => html`<button type="button" class="open" onClick=${() => onOpen(m)}>${preview(m) || t('(empty)')}</button>` },
    { name: 'size', label: t('Size'), num: true, width: 76, narrow: false, get: m => bytes(m.payload_bytes) },
  ]} />`;

function Tail({ where }) {
  const [paused, pause] = useState(false), [opened, open] = useState(null), tail = useTail(paused ? '' : where);
  return html`
    <div class="tools"><${Button} onClick=${() => pause(!paused)}>${paused ? t('Follow') : t('Stop')}<//> <${TailState} tail=${tail} /></div>
    ${opened && html`<div class="messages"><${Message} key=${opened.number} m=${opened} /></div>`}
    <${TailTable} tail=${tail} onOpen=${open} />`;
}

// openTail opens the dialog with the tail of the queue or the exchange at a path of the API.
export const openTail = (name, own) => openDialog({
  title: t('Live tail of {name}', { name }), text: t('Shows messages as they arrive, and takes none away.'), wide: true, body: () => html`<${Tail} where=${own + '/tail'} />`,
});
