// The parts that pages about streams share: ranges as people type them, and the statistics of a stream.
import { bytes, count, span } from './format.js';
import { t } from './text.js';

const clock = /^(?:(today|yesterday|今天|昨天|\d{4}-\d\d-\d\d)[ T]*)?(?:(\d\d?):(\d\d)(?::(\d\d(?:\.\d+)?))?)?$/;

// localTime parses a day, a time of day, or both, in the user's time zone. A time of day alone is on the given day. It
// returns null for any other text.
function localTime(text, day) {
  const [all, date, h = 0, m = 0, s = 0] = clock.exec(text) || [];
  if (!all || h > 23 || m > 59 || s >= 60) return null;
  const dated = /^\d/.test(date || ''), at = dated ? new Date(date + 'T12:00') : date ? new Date() : new Date(day);
  if (dated && at.getDate() !== Number(date.slice(8))) return null;
  if (date === 'yesterday' || date === '昨天') at.setDate(at.getDate() - 1);
  at.setHours(h, m, 0, Math.round(s * 1000));
  return at;
}

// bounds returns the ends of a range for the API. Local times are converted; all other values are left to the broker.
export function bounds(from, until) {
  [from, until] = [from, until].map(v => String(v ?? '').trim().replace(/(?<=^\d{1,3}|,\d{3}),(?=\d{3}\b)/g, '')); // offsets as they are shown
  const first = localTime(from, new Date()), last = localTime(until, first || (/T/.test(from) && Date.parse(from)) || new Date());
  return { from: first?.toISOString() ?? from, until: last?.toISOString() ?? until };
}

export const rangeHint = () => t('An offset, an age like 20m, or a time like 2026-12-25 14:00 or yesterday 14:00');

// age formats the time since a message was stored.
export const age = at => span(at == null ? null : Date.now() - at);

// extent returns the Figures for the retained part of a stream.
export const extent = q => [
  [t('Messages'), count(q.messages)],
  [t('First offset'), count(q.stream?.first_offset)],
  [t('Last offset'), count(q.stream?.last_offset)],
  [t('Size'), bytes(q.stream?.bytes)],
  [t('Oldest'), age(q.stream?.first_timestamp)],
  [t('Newest'), age(q.stream?.last_timestamp)],
];

// backlog returns the ready messages in the totals of a vhost or of the broker, without the messages that streams retain.
export const backlog = totals => totals && totals.messages_ready - (totals.messages_retained ?? 0);
