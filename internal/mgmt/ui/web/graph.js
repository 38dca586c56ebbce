// A graph that can be moved and zoomed, with the positions from layout.js. Its nodes are a list of links, so it is
// accessible without a mouse and with a screen reader. The edges are also listed in a table on the page.
import { html, useEffect, useLayoutEffect, useRef } from './dom.js';
import { useWidth } from './components.js';
import { count, exchange, value } from './format.js';
import { layout } from './layout.js';
import { t } from './text.js';

export const kinds = () => ({ binding: t('binding'), alternate: t('alternate exchange'), 'dead-letter': t('dead letters'), federation: t('federation'), shovel: t('shovel'), subscription: t('subscription') });

// headersOf formats the arguments of a binding: those for a headers exchange as a=1 & b=2, a selector as [a > 1].
// The order of a partition does not affect routing, and is left out.
export function headersOf({ 'x-match': match = 'all', 'x-selector': selector, 'x-stream-partition-order': _, ...rest }) {
  const headers = Object.entries(rest).map(([k, v]) => (v === null ? k : `${k}=${value(v)}`)).join(value(match).startsWith('any') ? ' | ' : ' & ');
  return [headers, selector && `[${value(selector)}]`].filter(Boolean).join(' ');
}

// keysOf returns the label of an edge: its keys and arguments.
export function keysOf(e) {
  const keys = e.keys.map(k => [k.key, headersOf(k.arguments)].filter(Boolean).join(' ')).filter(Boolean);
  return keys.join(', ') + (keys.length && e.count > e.keys.length ? ' …' : '');
}

const least = 0.2, most = 2;

const readable = 0.7; // least scale at which a graph opens

const ruler = document.createElement('canvas').getContext('2d');

// textWidth returns the width of a text in pixels, in a font of style.css.
function textWidth(text, font) {
  ruler.font = font;
  return Math.ceil(ruler.measureText(text).width);
}

// measure returns the nodes and edges for layout, with the widths that their texts need, up to a limit.
function measure(nodes, edges, narrow) {
  const name = `600 13.5px ${getComputedStyle(document.body).fontFamily}`, key = '700 11.5px ui-monospace, Menlo, Consolas, "DejaVu Sans Mono", monospace';
  const nodeWidth = n => Math.max(textWidth(nameOf(n), name), textWidth(kindOf(n), name) * 0.8) + 28;
  return {
    nodes: nodes.map(n => ({ kind: n.kind, width: Math.min(narrow ? 168 : 260, Math.max(96, nodeWidth(n))) })),
    edges: edges.map(e => ({ from: e.from, to: e.to, label: keysOf(e) ? Math.min(narrow ? 150 : 240, textWidth(keysOf(e), key) + 10) : 0 })),
  };
}

// Graph draws the nodes and edges of the API's topology. href(node) returns the link for a node, and around(node) the
// link to its surroundings. open(node) is called for a node that stands for several queues.
export function Graph({ label, nodes, edges, href, around, open, first, old }) {
  const box = useRef(), world = useRef(), view = useRef({ x: 0, y: 0, k: 1 }), cached = useRef({});
  const boxWidth = useWidth(box), narrow = boxWidth < 620;
  const [above, beside] = narrow ? [40, 0] : [0, 40]; // room for the buttons
  const pad = narrow ? 10 : 24, roomWidth = boxWidth - beside - 2 * pad;
  const what = JSON.stringify([nodes.map(n => [n.kind, n.name, n.count]), edges.map(e => [e.from, e.to, keysOf(e)]), boxWidth, first]);
  if (cached.current.what !== what) {
    const sizes = measure(nodes, edges, narrow);
    cached.current = { what, labels: sizes.edges.map(e => e.label), plan: layout(sizes.nodes, sizes.edges, roomWidth) };
  }
  const { plan, labels } = cached.current;
  // The frame is as high as the graph, so scrolling the page shows every row.
  const height = above + Math.ceil(plan.height * Math.max(readable, Math.min(1, roomWidth / plan.width))) + 2 * pad + 4 + 'px';

  const show = v => {
    const el = box.current, k = Math.min(most, Math.max(least, v.k));
    // A part of the graph always remains visible.
    const keep = (at, length, room) => Math.min(room - 60, Math.max(60 - length * k, at));
    view.current = { k, x: keep(v.x, plan.width, el.clientWidth), y: keep(v.y, plan.height, el.clientHeight) };
    world.current.style.transform = `translate(${view.current.x}px, ${view.current.y}px) scale(${k})`;
  };
  // zoom changes the scale, keeping the point at x, y in place. The middle of a high frame may be off the screen.
  const zoom = (by, x = box.current.clientWidth / 2, y = above + pad) => {
    const v = view.current, k = Math.min(most, Math.max(least, v.k * by));
    show({ k, x: x - ((x - v.x) * k) / v.k, y: y - ((y - v.y) * k) / v.k });
  };
  // whole fits the graph into the view, but with a scale of at least small. If that is not enough, the view starts at
  // the first node, or at the node with the most edges.
  const whole = small => {
    const w = box.current.clientWidth - beside, h = box.current.clientHeight - above;
    const k = Math.max(small, Math.min(1, (w - 2 * pad) / plan.width, (h - 2 * pad) / plan.height)), n = plan.nodes[first < 0 ? mostConnected(edges) : first];
    const spare = w - plan.width * k;
    show({ k, x: spare >= 2 * pad - 1 ? spare / 2 : Math.max(spare - pad, pad - n.x * k), y: above + pad });
  };

  useLayoutEffect(() => whole(readable), [what]);

  const act = useRef();
  act.current = { show, zoom, whole };
  useEffect(() => {
    const el = box.current, pointers = new Map();
    let moved = false, from;
    const begin = () => { // centre and distance of the fingers
      const [a, b = a] = [...pointers.values()];
      from = { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2, apart: Math.hypot(a.x - b.x, a.y - b.y), v: view.current };
    };
    const place = e => ({ x: e.clientX - el.getBoundingClientRect().left, y: e.clientY - el.getBoundingClientRect().top });
    const on = {
      pointerdown(e) {
        if (e.button || e.target.closest('.zoom')) return;
        if (!pointers.size) moved = false;
        pointers.set(e.pointerId, place(e));
        begin();
      },
      pointermove(e) {
        if (!pointers.has(e.pointerId)) return;
        pointers.set(e.pointerId, place(e));
        const [a, b = a] = [...pointers.values()], x = (a.x + b.x) / 2, y = (a.y + b.y) / 2;
        if (!moved && pointers.size < 2 && Math.hypot(x - from.x, y - from.y) < 5) return;
        if (!moved) el.setPointerCapture(e.pointerId);
        moved = true;
        const k = Math.min(most, Math.max(least, from.apart ? (from.v.k * Math.hypot(a.x - b.x, a.y - b.y)) / from.apart : from.v.k));
        act.current.show({ k, x: x - ((from.x - from.v.x) * k) / from.v.k, y: y - ((from.y - from.v.y) * k) / from.v.k });
      },
      pointerup(e) {
        if (pointers.delete(e.pointerId) && pointers.size) begin();
      },
      pointercancel(e) { // the browser has taken the gesture to scroll the page, so its first pixels were no drag
        if (pointers.has(e.pointerId)) act.current.show(from.v);
        on.pointerup(e);
      },
      dragstart(e) { e.preventDefault(); },
      click(e) { // do not follow a link after dragging it
        if (moved && !e.target.closest('.zoom')) e.preventDefault();
        moved = false;
      },
      wheel(e) {
        if (!e.ctrlKey && !e.metaKey) return; // the page scrolls; browsers report a pinch as the wheel with Ctrl
        e.preventDefault();
        const { x, y } = place(e), step = e.deltaY * (e.deltaMode ? 24 : 1) * 4;
        act.current.zoom(Math.exp(-Math.max(-200, Math.min(200, step)) / 500), x, y);
      },
      keydown(e) {
        const v = view.current, direction = { ArrowLeft: [1, 0], ArrowRight: [-1, 0], ArrowUp: [0, 1], ArrowDown: [0, -1] }[e.key];
        if (e.ctrlKey || e.metaKey || e.altKey) return;
        if (direction) act.current.show({ ...v, x: v.x + 70 * direction[0], y: v.y + 70 * direction[1] });
        else if (e.key === '+' || e.key === '=') act.current.zoom(1.25);
        else if (e.key === '-') act.current.zoom(0.8);
        else if (e.key === '0') act.current.whole(least);
        else return;
        e.preventDefault();
      },
      focusin(e) { // scroll the focused node into view
        const at = e.target.closest('li')?.getBoundingClientRect(), all = el.getBoundingClientRect(), v = view.current;
        if (!at || moved || pointers.size) return;
        const by = (low, high, from, to) => (low < from ? from - low + 20 : high > to ? to - high - 20 : 0);
        act.current.show({ ...v, x: v.x + by(at.left, at.right, all.left, all.right), y: v.y + by(at.top, at.bottom, all.top, all.bottom) });
      },
    };
    for (const [name, f] of Object.entries(on)) el.addEventListener(name, f, { passive: false });
    return () => { for (const [name, f] of Object.entries(on)) el.removeEventListener(name, f); };
  }, []);

  const asked = edges.some(e => e.on_route), px = n => n + 'px';
  return html`
    <div ref=${box} class="graph ${old ? 'old' : ''} ${asked ? 'asked' : ''} ${narrow ? 'narrow' : ''}" style=${{ height }} tabindex="0" role="group" aria-label=${label}>
      <div ref=${world} class="world" style=${{ width: px(plan.width), height: px(plan.height) }}>
        <svg width=${plan.width} height=${plan.height} aria-hidden="true">
          ${plan.edges.map((e, i) => html`<g key=${i} class=${`edge ${edges[i].by} ${edges[i].on_route ? 'on' : ''}`}>
            <path d=${e.path} /><path class="arrow" d=${`M${e.arrow[0]} ${e.arrow[1]}l${-8 * e.arrow[2]} -4.5v9z`} /></g>`)}
        </svg>
        ${plan.edges.map((e, i) => e.label && keysOf(edges[i]) && html`
          <span key=${'l' + i} aria-hidden="true" class=${`key ${edges[i].on_route ? 'on' : ''}`} title=${keysOf(edges[i])}
            style=${{ left: px(e.label[0] - labels[i]), top: px(e.label[1] - 9), width: px(labels[i]) }}><bdi>${keysOf(edges[i])}</bdi></span>`)}
        <ul>${nodes.map((n, i) => {
          const at = plan.nodes[i], more = around(n);
          return html`
            <li key=${n.kind + n.name} class=${`node ${n.kind} ${n.on_route ? 'on' : ''} ${i === first ? 'first' : ''} ${n.type === null ? 'missing' : ''}`} style=${{ left: px(at.x), top: px(at.y), width: px(at.w), height: px(at.h) }}>
              <${NodeLabel} n=${n} href=${href(n)} open=${open} />
              ${more && html`<a class="more" href=${more} title=${t('Neighbours of {name}', { name: exchange(n.name) })} aria-label=${`+${count(n.outside)}: ${t('Neighbours of {name}', { name: exchange(n.name) })}`} draggable=${false}>+${count(n.outside)}</a>`}
            </li>`;
        })}</ul>
      </div>
      <div class="zoom">
        <button type="button" aria-label=${t('Zoom in')} title=${t('Zoom in')} onClick=${() => zoom(1.25)}>+</button>
        <button type="button" aria-label=${t('Zoom out')} title=${t('Zoom out')} onClick=${() => zoom(0.8)}>−</button>
        <button type="button" aria-label=${t('Fit to the frame')} title=${t('Fit to the frame')} onClick=${() => whole(least)}>⤢</button>
      </div>
    </div>`;
}

function mostConnected(edges) {
  const many = {};
  for (const e of edges) for (const i of [e.from, e.to]) many[i] = (many[i] || 0) + 1;
  return Object.keys(many).reduce((best, i) => (many[i] > (many[best] || 0) ? i : best), 0);
}

const nameOf = n => (n.kind === 'exchange' ? exchange(n.name) : n.name) + (n.count ? ' …' : '');

// kindOf returns the text above a node's name: its type.
function kindOf(n) {
  if (n.count) return t('{n} queues', { n: count(n.count) });
  if (n.kind === 'exchange') return n.type ?? t('does not exist');
  if (n.kind === 'elsewhere') return t('remote');
  return n.subscription ? t('subscription') : { stream: t('stream'), quorum: t('quorum queue') }[n.queue_type] ?? t('queue');
}

// NodeLabel shows a node's type and name.
function NodeLabel({ n, href, open }) {
  const name = nameOf(n), inside = html`<small>${kindOf(n)}</small><bdi>${name}</bdi>`;
  if (n.count) return html`<button type="button" title=${n.names.join('\n')} onClick=${() => open(n)}>${inside}</button>`;
  return href ? html`<a href=${href} title=${name} draggable=${false}>${inside}</a>` : html`<span title=${name}>${inside}</span>`;
}
