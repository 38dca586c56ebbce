// The log of the node that serves this page, updated as lines are written.
import { html, useEffect, useRef, useState } from '../dom.js';
import { call } from '../api.js';
import { Page, ErrorMessage } from '../components.js';
import { t } from '../text.js';

const maxLines = 2000; // maximum number of lines

const level = line => (/ \[(error|critical)\] /.test(line) ? 'bad' : / \[warning\] /.test(line) ? 'warn' : '');

export function Log() {
  const [lines, set] = useState([]), [error, setError] = useState(null), [text, type] = useState(''), [follow, setFollow] = useState(true);
  const box = useRef();
  useEffect(() => {
    const ended = new AbortController();
    let again;
    const read = async () => {
      try {
        const response = await call('GET', 'warren/log?lines=300&follow=true', undefined, { raw: true, signal: ended.signal });
        setError(null);
        set([]);
        const from = response.body.pipeThrough(new TextDecoderStream()).getReader();
        for (let rest = ''; ;) {
          const { value, done } = await from.read();
          if (done) break;
          const parts = (rest + value).split('\n');
          rest = parts.pop();
          if (parts.length) set(was => [...was, ...parts].slice(-maxLines));
        }
      } catch (e) {
        if (ended.signal.aborted) return;
        if (e.status) setError(e);
      }
      if (!ended.signal.aborted) again = setTimeout(read, 2000); // the broker may be restarting
    };
    read();
    return () => { ended.abort(); clearTimeout(again); };
  }, []);
  useEffect(() => { if (follow) box.current.scrollTop = box.current.scrollHeight; }, [lines, text, follow]);
  const low = text.toLowerCase();
  return html`
    <${Page} title=${t('Log')}>
      <div class="tools">
        <input type="search" aria-label=${t('Only lines with')} placeholder=${t('Only lines with')} value=${text} onInput=${e => type(e.target.value)} />
        <label class="check"><input type="checkbox" checked=${follow} onChange=${e => setFollow(e.target.checked)} />${t('Stay at the end')}</label>
      </div>
      <${ErrorMessage} error=${error} />
      <pre class="log" ref=${box} tabindex="0" role="log" aria-label=${t('Log')}>${lines.filter(l => !low || l.toLowerCase().includes(low)).map((l, i) => html`<div key=${i} class=${level(l)}>${l}</div>`)}</pre>
    <//>`;
}
