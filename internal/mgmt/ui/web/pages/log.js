// The log of a node, updated as lines are written.
import { html, useEffect, useRef, useState } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { Page, ErrorMessage } from '../components.js';
import { setQuery, useRoute } from '../route.js';
import { t } from '../text.js';

const maxLines = 2000; // maximum number of lines

const level = line => (/ \[(error|critical)\] /.test(line) ? 'bad' : / \[warning\] /.test(line) ? 'warn' : '');

export function Log() {
  const [lines, set] = useState([]), [error, setError] = useState(null), [text, type] = useState(''), [follow, setFollow] = useState(true);
  const box = useRef(), { data: nodes, error: refusal } = usePoll('nodes?columns=name', 30);
  // Behind a load balancer each request may reach another node, so the page keeps the node of the first response.
  const serving = usePoll('overview?columns=node', 3600).data?.node, first = useRef();
  first.current ??= serving;
  const node = useRoute().query.get('node') || first.current;
  useEffect(() => {
    if (!node) return;
    set([]);
    const ended = new AbortController();
    let again;
    const read = async () => {
      try {
        const response = await call('GET', path`warren/nodes/${node}/log?lines=300&follow=true`, undefined, { raw: true, signal: ended.signal });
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
        if (e.status) setError(e.status === 503 ? { message: t('Node {name} does not answer.', { name: node }) } : e);
      }
      if (!ended.signal.aborted) again = setTimeout(read, 2000); // the broker may be restarting
    };
    read();
    return () => { ended.abort(); clearTimeout(again); };
  }, [node]);
  useEffect(() => { if (follow) box.current.scrollTop = box.current.scrollHeight; }, [lines, text, follow]);
  const low = text.toLowerCase();
  return html`
    <${Page} title=${t('Log')} actions=${nodes?.length > 1 && html`
      <label>${t('Node')} <select name="node" value=${node} onChange=${e => setQuery({ node: e.target.value })}>
        ${nodes.map(n => html`<option key=${n.name} value=${n.name} selected=${n.name === node}>${n.name}</option>`)}
      </select></label>`}>
      <div class="tools">
        <input type="search" aria-label=${t('Filter')} placeholder=${t('Filter')} value=${text} onInput=${e => type(e.target.value)} />
        <label class="check"><input type="checkbox" checked=${follow} onChange=${e => setFollow(e.target.checked)} />${t('Follow')}</label>
      </div>
      <${ErrorMessage} error=${error ?? (refusal?.status ? refusal : null)} />
      <pre class="log" ref=${box} tabindex="0" role="log" aria-label=${t('Log')}>${lines.filter(l => !low || l.toLowerCase().includes(low)).map((l, i) => html`<div key=${i} class=${level(l)}>${l}</div>`)}</pre>
    <//>`;
}
