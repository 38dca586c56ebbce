// Charts of statistics, drawn by uPlot from the samples in the API.
import { html, useEffect, useLayoutEffect, useRef, useState } from './dom.js';
import uPlot from './lib/uplot.js';
import { bytes, clock, count, rate, short, utc, when } from './format.js';
import { savePreferences, useShared } from './state.js';
import { t } from './text.js';

// spans are the available time ranges of charts, each with the interval between samples, in seconds.
const spans = [[60, 5], [600, 10], [3600, 30], [28800, 240], [86400, 600]];

const names = () => ({ 60: t('Minute'), 600: t('10 minutes'), 3600: t('Hour'), 28800: t('8 hours'), 86400: t('Day') });

export const Spans = () => {
  const { span } = useShared(), called = names();
  return html`<span class="filters spans" role="group" aria-label=${t('Time range of the charts')}>${spans.map(([s]) => html`
    <button key=${s} type="button" aria-pressed=${s === span} onClick=${() => savePreferences({ span: s })}>${called[s]}</button>`)}</span>`;
};

// historyQuery returns the query parameters for samples of the given kinds: lengths, msg_rates, node_stats, data_rates.
export function historyQuery(span, ...kinds) {
  const step = spans.find(([s]) => s === span)?.[1] || 10;
  return kinds.map(k => `${k}_age=${span}&${k}_incr=${step}`).join('&');
}

// levels and rates convert the samples of a metric, the newest first, to the values of a chart.
export const levels = details => details?.samples?.toReversed().map(s => s.sample);
// For metrics that are never 0 while the broker is running.
export const nonZeroLevels = details => levels(details)?.map(v => v || null);
export const rates = details => details?.samples?.toReversed().map((s, i, all) =>
  (i ? Math.max(0, (s.sample - all[i - 1].sample) / ((s.timestamp - all[i - 1].timestamp) / 1000)) : null));
export const times = details => details?.samples?.toReversed().map(s => s.timestamp / 1000) || [];

// colour returns the value of a colour in style.css in the present theme.
function colour(at, name) {
  at.style.color = `var(--${name})`;
  const is = getComputedStyle(at).color;
  at.style.color = '';
  return is;
}

const height = 150;

// plain formats a value for the legend, which has more space than an axis.
const plain = v => (v % 1 ? rate(v) : count(v));
const doubled = Array.from({ length: 60 }, (_, i) => 2 ** i); // tick intervals of an axis for bytes

// fewPoints reports whether a line has so few values that its points must be drawn.
const fewPoints = (u, line) => u.data[line].filter(v => v != null).length < 12;

// Chart draws lines: [{label, colour, values, bridge}] over the times in at, in seconds. bridge connects a line across
// missing values. write formats a value. The axis extends at least to least.
export function Chart({ title, at, lines, write, hint, least = 1 }) {
  const { theme, language, span } = useShared();
  const box = useRef(), plot = useRef();
  const [under, point] = useState(null);
  const unknown = !at.length, now = Math.floor(Date.now() / 5000) * 5;
  if (unknown) at = [now - span, now]; // draw the frame before there are any samples
  const kinds = lines.map(l => l.label).join('\n');
  const data = [at, ...lines.map(l => (l.values?.length === at.length ? l.values : at.map(() => (unknown ? null : 0))))];
  const [dark, turn] = useState(0);
  useEffect(() => {
    const system = matchMedia('(prefers-color-scheme: dark)');
    const turned = () => turn(n => n + 1);
    system.addEventListener('change', turned);
    return () => system.removeEventListener('change', turned);
  }, []);
  useLayoutEffect(() => {
    const el = box.current, grid = { stroke: colour(el, 'line'), width: 1 }, ink = colour(el, 'soft'), font = '11px system-ui, sans-serif';
    const u = plot.current = new uPlot({
      width: el.clientWidth, height, legend: { show: false }, padding: [8, 24, 0, 0],
      cursor: { y: false, points: { size: 6 }, drag: { x: false, y: false }, sync: { key: 'all' } },
      scales: { y: { range: (_, low, high) => [0, Math.max(high || 0, least) * 1.08] } },
      series: [{}, ...lines.map((l, i) => ({ stroke: colour(el, l.colour), width: 1.5, spanGaps: !!l.bridge, points: { show: l.bridge ? fewPoints : false, size: 4 },
        fill: i === 0 && lines.length < 3 ? colour(el, l.colour).replace(/rgb\((.*)\)/, 'rgba($1, 0.08)') : undefined }))],
      axes: [
        { stroke: ink, font, grid: { show: false }, ticks: { show: false }, size: 22, space: 70, values: (_, all) => all.map(s => clock(s * 1000, span <= 600)) },
        { stroke: ink, font, grid, ticks: { show: false }, size: 56, space: 34, values: (_, all) => all.map(write || short), ...(write === bytes && { incrs: doubled }) },
      ],
      hooks: { setCursor: [u => point(u.cursor.idx ?? null)] },
    }, data, el);
    const fit = new ResizeObserver(() => el.clientWidth && u.setSize({ width: el.clientWidth, height }));
    fit.observe(el);
    return () => { fit.disconnect(); u.destroy(); };
  }, [kinds, theme, language, span, dark]);
  useLayoutEffect(() => { plot.current?.setData(data); }, [at.at(-1), at.length, at[0]]);
  const shown = under != null && under < at.length ? under : at.length - 1;
  const values = lines.map((_, i) => (data[i + 1][shown] == null ? '–' : (write || plain)(data[i + 1][shown])));
  return html`
    <figure class="chart">
      <figcaption>
        <b>${title}</b>${hint && html` <span class="hint">${hint}</span>`}
        <time title=${at.length ? utc(at[shown] * 1000) : ''}>${under != null && at.length ? when(at[shown] * 1000) : ''}</time>
        <span class="legend">${lines.map((l, i) => html`<span key=${l.label}><i class=${'c-' + l.colour}></i>${l.label} <em>${values[i]}</em></span>`)}</span>
      </figcaption>
      <div ref=${box} role="img" aria-label=${`${title}: ${lines.map((l, i) => `${l.label} ${values[i]}`).join(', ')}`}></div>
    </figure>`;
}
