// Formatting of numbers, sizes and times, in the user's language and time zone.
import { shared } from './state.js';
import { t } from './text.js';

const none = '–';
const made = {};
const english = navigator.languages.find(l => l.startsWith('en')) || 'en';
const writer = (kind, options) => (made[shared.language + kind] ??= new Intl[kind.split(' ')[0]](shared.language === 'zh' ? 'zh-CN' : english, options));

export const count = n => (n == null ? none : writer('NumberFormat', {}).format(n));

// rate formats a number per second. Small ones have one decimal.
export function rate(n) {
  if (n == null) return none;
  return n > 0 && n < 10 ? writer('NumberFormat small', { minimumFractionDigits: 1, maximumFractionDigits: 1 }).format(Math.max(n, 0.1)) : count(Math.round(n));
}

const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];

export function bytes(n) {
  if (n == null) return none;
  let i = 0;
  for (; n >= 1000 && i < units.length - 1; i++) n /= 1024;
  return `${n < 10 && i > 0 ? n.toFixed(1) : Math.round(n)} ${units[i]}`;
}

// short formats a number for the axis of a chart.
export const short = n => (Math.abs(n) < 10000 ? String(+n.toFixed(2)) : writer('NumberFormat short', { notation: 'compact', maximumFractionDigits: 1 }).format(n));

// span formats a duration in milliseconds.
export function span(ms) {
  if (ms == null) return none;
  const s = Math.max(0, Math.floor(ms / 1000)); // clocks may differ
  if (s < 60) return t('{n} s', { n: s });
  if (s < 3600) return t('{n} min', { n: Math.floor(s / 60) });
  if (s < 86400) return t('{h} h {m} min', { h: Math.floor(s / 3600), m: Math.floor(s / 60) % 60 });
  if (s % 86400 < 3600) return t('{n} d', { n: Math.floor(s / 86400) });
  return t('{d} d {h} h', { d: Math.floor(s / 86400), h: Math.floor(s / 3600) % 24 });
}

// brief formats a short duration in milliseconds.
export function brief(ms) {
  if (ms == null) return none;
  if (!ms) return '0';
  return ms < 1 ? `${Math.round(ms * 1000)} µs` : ms < 1000 ? `${+ms.toPrecision(3)} ms` : t('{n} s', { n: +(ms / 1000).toPrecision(3) });
}

export const when = ms => writer('DateTimeFormat', { dateStyle: 'medium', timeStyle: 'medium' }).format(new Date(ms));
export const utc = ms => new Date(ms).toISOString().replace('T', ' ').slice(0, 19) + ' UTC';
export const clock = (ms, seconds) => writer(seconds ? 'DateTimeFormat s' : 'DateTimeFormat m', { hour: '2-digit', minute: '2-digit', ...(seconds && { second: '2-digit' }), hourCycle: 'h23' }).format(new Date(ms));

// exchange returns the display name of an exchange.
export const exchange = name => name || t('(default exchange)');

// value formats any JSON value on one line.
export const value = v => (typeof v === 'string' ? v : v == null ? '' : JSON.stringify(v));

// protocolName returns the usual name of a protocol, given its label in the API.
export const protocolName = label => ({ amqp091: 'AMQP 0-9-1', amqp10: 'AMQP 1.0', kafka: 'Kafka', rocketmq: 'RocketMQ', stream: t('stream') }[label] ?? label.toUpperCase());
