// Components for pages: the frame, sections, figures, badges, buttons and tables.
import { html, useEffect, useLayoutEffect, useRef, useState } from './dom.js';
import { count, utc, when } from './format.js';
import { setQuery, to, useRoute } from './route.js';
import { entryOf } from './sections.js';
import { query, usePoll } from './api.js';
import { t } from './text.js';

// Page shows a page's title, the actions for the page as a whole, and its contents.
export function Page({ title, kind, path, actions, children }) {
  useEffect(() => { document.title = `${title} – Warren`; }, [title]);
  return html`
    <header class="head">
      <div class="title">
        ${path && html`<nav class="path" aria-label=${t('Breadcrumbs')}>${path}</nav>`}
        <h1 tabindex="-1"><bdi>${title}</bdi></h1>
        ${kind}
      </div>
      <div class="actions">${actions}</div>
    </header>
    <${Tabs} />
    ${children}`;
}

// Tabs leads from a list to the other pages of its entry in the menu.
function Tabs() {
  const [here, ...names] = useRoute().parts, tabs = entryOf(here)?.tabs;
  return !names.length && tabs?.length > 1 && html`
    <nav class="tabs" aria-label=${t('Related pages')}>${tabs.map(tab => html`
      <a key=${tab.path} href=${to(tab.path)} aria-current=${tab.path === here ? 'page' : undefined}>${tab.title}</a>`)}</nav>`;
}

// useVHost returns the vhost of a page that shows one at a time, and the field for choosing it.
export function useVHost() {
  const all = usePoll('vhosts?columns=name', 60).data?.map(v => v.name), chosen = useRoute().query.get('vhost');
  const vhost = chosen || (all?.includes('/') ? '/' : all?.[0]);
  return [vhost, all?.length > 1 && html`<select aria-label=${t('Vhost')} value=${vhost} onChange=${e => setQuery({ vhost: e.target.value })}>
    ${all.map(v => html`<option key=${v} value=${v}>${v}</option>`)}</select>`];
}

// Text shows a name that is no link. Its title has the whole name, in case it is truncated.
export const Text = ({ children }) => html`<bdi class="name" title=${children}>${children}</bdi>`;

export const Section = ({ title, hint, actions, children, wide }) => html`
  <section class=${wide ? 'wide' : ''}>
    <div class="caption"><h2>${title}</h2>${hint && html`<span class="hint">${hint}</span>`}<span class="fill"></span>${actions}</div>
    ${children}
  </section>`;

export const Button = ({ danger, main, children, ...rest }) => html`
  <button type="button" class=${danger ? 'danger' : main ? 'main' : ''} ...${rest}>${children}</button>`;

const figureWidth = 108; // least width of a figure, in pixels

// Figures shows numbers: [[label, text, unit or link]]. If they need several rows, the rows are about equally full.
export function Figures({ items }) {
  const box = useRef(), width = useWidth(box), all = items.filter(Boolean);
  const rows = Math.ceil(all.length / Math.max(1, Math.floor(width / figureWidth)));
  const fewest = Math.floor(all.length / rows), inFullerRows = (all.length % rows) * (fewest + 1);
  return html`
    <dl class="figures" ref=${box}>${all.map(([label, text, more], i) => html`
      <div key=${label} style=${{ '--in-row': i < inFullerRows ? fewest + 1 : fewest }}><dt>${label}</dt><dd>${more?.href ? html`<a href=${more.href}>${text}</a>` : text}${more?.unit && html`<small>${more.unit}</small>`}</dd></div>`)}
    </dl>`;
}

// useWidth returns the inner width of the element at ref, in pixels; 0 before the first layout.
export function useWidth(ref) {
  const [width, set] = useState(0);
  useLayoutEffect(() => {
    const measure = () => set(ref.current?.clientWidth || 0), watch = new ResizeObserver(measure);
    measure();
    watch.observe(ref.current);
    return () => watch.disconnect();
  }, []);
  return width;
}

export const Badge = ({ kind = '', children, title }) => html`<span class="badge ${kind}" title=${title}>${children}</span>`;

// State shows a state as a word with a coloured mark.
export const State = ({ kind, title, children }) => html`<span class="state ${kind}" title=${title}>${children}</span>`;

// Time shows nothing for an invalid time, since messages may contain any value.
export const Time = ({ at }) => !isNaN(new Date(at)) && html`<time datetime=${new Date(at).toISOString()} title=${utc(at)}>${when(at)}</time>`;

// Facts shows a list of properties: [[name, value]].
export const Facts = ({ items }) => html`
  <dl class="facts">${items.filter(Boolean).map(([name, v]) => html`<div key=${name}><dt>${name}</dt><dd><bdi>${v}</bdi></dd></div>`)}</dl>`;

// Meter shows how much of a resource is in use.
export const Meter = ({ of, used, bad, label }) => html`
  <span class="meter ${bad ? 'bad' : ''}" role="img" aria-label=${label}><i style=${{ width: `${Math.min(100, of ? (100 * used) / of : 0)}%` }}></i></span>`;

export const ErrorMessage = ({ error }) => error && html`<p class="trouble" role="alert">${error.message}</p>`;

// useLate reports whether a condition has lasted for a while. Short interruptions should not change the page.
function useLate(is) {
  const [late, set] = useState(false);
  useEffect(() => {
    if (!is) return set(false);
    const wait = setTimeout(set, 150, true);
    return () => clearTimeout(wait);
  }, [is]);
  return is && late;
}

// Table shows rows. A column is {name, label, get(row)}. Optional members are num (right-aligned), narrow (hidden on
// phones if false), extra (hidden except on wide screens), width in pixels, sort (the column for sorting by the broker)
// and hint. old means that the rows are not those requested last.
export function Table({ columns, rows, id, label, empty, sort, down, onSort, old }) {
  const late = useLate(!!old);
  const Head = c => {
    const on = c.sort && c.sort === sort;
    const name = c.sort && onSort ? html`<button type="button" onClick=${() => onSort(c.sort, on ? !down : !!c.num)}>${c.label}</button>` : c.label;
    // Not a heading, because headings must have text.
    if (c.act) return html`<td key=${c.name} class="act" style=${{ width: c.width + 'px' }}></td>`;
    return html`<th key=${c.name} scope="col" title=${c.hint} class=${cell(c)} style=${{ width: c.width && c.width + 'px' }}
      aria-sort=${on ? (down ? 'descending' : 'ascending') : undefined}>${name}</th>`;
  };
  // Leave space for names.
  const least = (kinds, rest) => columns.filter(kinds).reduce((sum, c) => sum + (rest < 100 && c.act ? 92 : c.width || rest), 0) + 'px';
  const sizes = { '--all': least(() => true, 150), '--most': least(c => !c.extra, 150), '--few': least(c => !c.extra && c.narrow !== false, 68) };
  return html`
    <div class="table ${late ? 'old' : ''}" aria-busy=${!!old} tabindex="0" role="region" aria-label=${label}>
      <table style=${sizes}>
        <thead><tr>${columns.map(Head)}</tr></thead>
        <tbody>
          ${rows?.map(row => html`<tr key=${id(row)}>${columns.map(c => html`<td key=${c.name} class=${cell(c)}>${c.get(row)}</td>`)}</tr>`)}
        </tbody>
      </table>
      ${!rows?.length && html`<p class="empty">${rows ? empty || t('None') : ' '}</p>`}
    </div>`;
}

const cell = c => (c.num ? 'num ' : '') + (c.extra ? 'extra ' : c.narrow === false ? 'roomy ' : '') + (c.act ? 'act' : '');

// Code shows an expression. A long one is truncated; the dialog for changing it shows all of it.
export const Code = ({ children }) => html`<code class="few" title=${children}>${children}</code>`;

// Name is a link to an object's page. Its title contains the whole name, in case it is truncated.
export const Name = ({ href, children }) => html`<a class="name" href=${href} title=${children}><bdi>${children}</bdi></a>`;

// useSlash returns the ref for a search field. The key / moves the focus there, except from other input fields.
export function useSlash() {
  const box = useRef();
  useEffect(() => {
    const slash = e => {
      if (e.key === '/' && !e.target.closest('input, textarea, select, dialog')) {
        e.preventDefault();
        box.current.focus();
      }
    };
    addEventListener('keydown', slash);
    return () => removeEventListener('keydown', slash);
  }, []);
  return box;
}

// useTyped returns the text of a search field, and a function that sets it. After wait milliseconds the text is stored
// in the address, under name. A link with another value changes the field.
export function useTyped(name, wait) {
  const is = useRoute().query.get(name) || '', [text, type] = useState(is), sent = useRef(is);
  useLayoutEffect(() => {
    const later = setTimeout(() => {
      if (text === sent.current) return;
      sent.current = text;
      setQuery({ [name]: text, page: '' });
    }, wait);
    return () => clearTimeout(later);
  }, [text]);
  // A normal effect might run after the next keystroke.
  useLayoutEffect(() => { if (is !== sent.current) type(sent.current = is); }, [is]);
  return [text, type];
}

const pageSize = 50;

// List is a Table that is searched, sorted and paged by the broker, so its length is not limited. where(vhost) returns
// the path. filters are [{name, label, ask}], where ask contains the query parameters; always has those of every
// request. searchIn has the fields that
// are searched besides the name. columns may be a function of the rows. The selection is stored in the address.
export function List({ where, columns, fields, id, label, empty, filters = [], vhosts = true, first, firstDown, search, searchIn, always }) {
  const { query: q } = useRoute();
  const [text, type] = useTyped('name', 40); // milliseconds: the broker answers faster than people type
  const box = useSlash();
  const all = usePoll(vhosts && 'vhosts?columns=name', 60).data;
  const vhost = q.get('vhost') || '', regex = q.get('regex') || '', page = Number(q.get('page')) || 1;
  const sort = q.get('sort') || first, down = q.has('sort') ? !!q.get('down') : !!firstDown;
  const filter = filters.find(f => f.name === q.get('only'));
  const { data, error, old } = usePoll(where(vhost) + query({ page, page_size: pageSize, name: q.get('name'), use_regex: regex && 'true', search_in: searchIn, sort,
    sort_reverse: down ? 'true' : 'false', columns: fields, ...always, ...filter?.ask }));
  useEffect(() => { if (error?.status === 400 && page > 1) setQuery({ page: '' }); }, [error]);
  const from = data ? (data.page - 1) * data.page_size : 0;
  return html`
    <div class="tools" role="search">
      <input ref=${box} type="search" placeholder=${search} aria-label=${search} title=${t('Shortcut: /')} value=${text} onInput=${e => type(e.target.value)} />
      <label class="check"><input type="checkbox" checked=${!!regex} onChange=${e => setQuery({ regex: e.target.checked ? '1' : '', page: '' })} />${t('Regex')}</label>
      ${all?.length > 1 && html`<select aria-label=${t('Vhost')} value=${vhost} onChange=${e => setQuery({ vhost: e.target.value, page: '' })}>
        <option value="">${t('All vhosts')}</option>${all.map(v => html`<option key=${v.name} value=${v.name}>${v.name}</option>`)}
      </select>`}
      ${filters.length > 0 && html`<span class="filters" role="group" aria-label=${t('Show only')}>${filters.map(f => html`
        <button key=${f.name} type="button" aria-pressed=${f === filter} onClick=${() => setQuery({ only: f === filter ? '' : f.name, page: '' })}>${f.label}</button>`)}</span>`}
      <span class="pager">
        <span aria-live="polite">${data ? (data.filtered_count ? t('{from}–{to} of {all}', { from: count(from + 1), to: count(from + data.item_count), all: count(data.filtered_count) }) : t('None')) : ''}</span>
        <button type="button" aria-label=${t('Previous page')} disabled=${page <= 1} onClick=${() => setQuery({ page: page > 2 ? String(page - 1) : '' })}>‹</button>
        <button type="button" aria-label=${t('Next page')} disabled=${!data || page >= data.page_count} onClick=${() => setQuery({ page: String(page + 1) })}>›</button>
      </span>
    </div>
    <${ErrorMessage} error=${error?.status ? error : null} />
    <${Table} columns=${typeof columns === 'function' ? columns(data?.items ?? []) : columns} rows=${data?.items} id=${id} label=${label} old=${old} sort=${sort} down=${down}
      empty=${data?.total_count ? t('Nothing matches.') : empty}
      onSort=${(s, d) => setQuery({ sort: s, down: d ? '1' : '', page: '' })} />`;
}
