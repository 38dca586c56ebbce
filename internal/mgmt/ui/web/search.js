// One search for any object, by a part of its name. It asks the lists of the API, so it finds what the user may list.
import { html, useEffect, useRef, useState } from './dom.js';
import { call, query } from './api.js';
import { to } from './route.js';
import { may } from './state.js';
import { t } from './text.js';

const inVHost = page => o => to(page, o.vhost, o.name);

// kinds returns [word, list, link, parameters] for each kind of object.
const kinds = () => [
  [t('topic'), 'topics', inVHost('topics')],
  [t('queue'), 'queues', inVHost('queues'), { hide_parts: 'true' }],
  [t('exchange'), 'exchanges', inVHost('exchanges')],
  [t('group'), 'groups', g => to('groups', g.vhost, g.kind, g.name), { columns: 'name,vhost,kind' }],
  [t('device'), 'mqtt/sessions', inVHost('devices')],
  [t('client'), 'connections', c => to('connections', c.name), { columns: 'name,vhost,client_name', search_in: 'client_name' }],
  [t('policy'), 'policies', () => to('policies')],
  may.administer && [t('user'), 'users', u => to('users', u.name)],
  may.administer && [t('vhost'), 'vhosts', v => to('vhosts', v.name)],
].filter(Boolean);

const perKind = 4;

async function find(text, signal) {
  const lower = text.toLowerCase(), label = o => o.client_name || o.name;
  const lists = await Promise.all(kinds().map(async ([kind, list, link, more]) => {
    // A list that fails is left out: a protocol may be absent, and the page shows it if the broker is.
    const found = await call('GET', list + query({ page: 1, page_size: perKind, name: text, columns: 'name,vhost', ...more }), undefined, { signal }).catch(() => []);
    return (found.items ?? found.filter(o => o.name.toLowerCase().includes(lower)).slice(0, perKind)).map(o => ({ kind, name: label(o), vhost: o.vhost, href: link(o) }));
  }));
  const isTopic = o => lists[0].some(topic => topic.name === o.name && topic.vhost === o.vhost);
  return lists.flat().filter(o => o.kind !== t('exchange') || !isTopic(o)).sort((a, b) => (b.name === text) - (a.name === text));
}

export function Search() {
  const box = useRef(), [text, type] = useState(''), [found, setFound] = useState(null);
  useEffect(() => {
    const shortcut = e => {
      if (e.key !== 'k' || !(e.ctrlKey || e.metaKey)) return;
      e.preventDefault();
      box.current.querySelector('input').focus();
    };
    addEventListener('keydown', shortcut);
    return () => removeEventListener('keydown', shortcut);
  }, []);
  useEffect(() => {
    const leave = e => { if (e.type === 'hashchange' || !box.current.contains(e.target)) type(''); }, events = ['hashchange', 'focusin', 'pointerdown'];
    events.forEach(name => addEventListener(name, leave));
    return () => events.forEach(name => removeEventListener(name, leave));
  }, []);
  useEffect(() => {
    setFound(null);
    if (!text.trim()) return;
    const own = new AbortController(), later = setTimeout(() => find(text.trim(), own.signal).then(all => own.signal.aborted || setFound(all)), 200);
    return () => { clearTimeout(later); own.abort(); };
  }, [text]);
  const keys = e => {
    const stops = [...box.current.querySelectorAll('input, a')], at = stops.indexOf(e.target), step = { ArrowDown: 1, ArrowUp: -1 }[e.key];
    if (step) stops[at + step]?.focus();
    else if (e.key === 'Escape') { type(''); stops[0].focus(); }
    else if (e.key === 'Enter' && at === 0) stops[1]?.click();
    else return;
    e.preventDefault();
  };
  return html`
    <div class="find anything" role="search" aria-label=${t('Find anything')} ref=${box} onKeyDown=${keys}>
      <input name="anything" autocomplete="off" spellcheck="false" placeholder=${t('Find anything')} aria-label=${t('Find anything')} title=${t('Shortcut: Ctrl+K')} value=${text} onInput=${e => type(e.target.value)} />
      ${found && html`<ul>${found.length ? found.map(o => html`
        <li key=${o.kind + o.href + o.name}><a href=${o.href} onClick=${() => type('')}><small>${o.kind}</small><bdi>${o.name}</bdi>${o.vhost && o.vhost !== '/' && html`<bdi class="soft">${o.vhost}</bdi>`}</a></li>`) : html`<li>${t('Nothing matches.')}</li>`}</ul>`}
    </div>`;
}
