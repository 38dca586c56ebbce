// The findings of the broker's diagnosis, the same as those of mqctl doctor.
import { html, useState } from './dom.js';
import { usePoll } from './api.js';
import { Damage } from './damage.js';
import { count, span } from './format.js';
import { to } from './route.js';
import { brokerText, t } from './text.js';

// Damage shows these findings instead, with a button that dismisses them.
const isDamage = f => f.check === 'damage' || f.check === 'messages_lost';

// shownMax limits the findings of each check, so that the charts stay in view. In a longer list only the first finding
// is unfolded.
const shownMax = 3;

// pageOf returns the link to the subject of a finding, if the subject has a page.
function pageOf(f) {
  if (f.group) return to('groups', f.vhost, f.queue ? 'stream' : f.protocol, f.group);
  if (f.check === 'clients_refused') return '#/refused';
  if (f.check === 'client_id_conflict' || f.check === 'reconnect_loop') return '#/disconnects';
  if (f.check === 'session_backlog') return '#/devices?sort=messages&down=1';
  if (f.queue) return to('queues', f.vhost, f.queue);
  if (f.exchange) return to('exchanges', f.vhost, f.exchange);
  if (f.connection) return to('connections', f.connection);
  if (f.link) return f.commands?.[0].includes('shovel_status') ? '#/shovels' : '#/federation';
  if (f.check === 'undecided_transactions') return '#/transactions';
  if (f.check === 'kafka_transaction_open') return '#/kafka-transactions';
  if (f.check.endsWith('_alarm')) return '#/queues?sort=message_bytes&down=1';
  return f.vhost ? '#/queues?vhost=' + encodeURIComponent(f.vhost) : null;
}

function Finding({ f, linked, more, showMore, open }) {
  const href = linked && pageOf(f), title = brokerText(f.title);
  return html`
    <li class=${f.severity === 'critical' ? 'bad' : 'warn'}>
      <details open=${open}>
        <summary><b>${title}</b> <span lang="en">${f.problem}</span>${more > 0 && html` <i>${t('More of this kind: {n}.', { n: count(more) })}</i>`}</summary>
        <p><b>${t('Why')}</b> <span lang="en">${f.cause} ${f.details}</span></p>
        <p><b>${t('What to do')}</b> <span lang="en">${f.remedy}</span></p>
        ${f.commands?.map(c => html`<code key=${c}>${c}</code>`)}
        ${href && html`<p><a href=${href}>${t('Open its page')}</a></p>`}
      </details>
      ${more > 0 && showMore && html`<button type="button" onClick=${showMore}>${t('Show more of this kind')}</button>`}
    </li>`;
}

// Findings is the list on top of the overview. With vhost and name it is the list of one queue, which is left out while
// it is empty. error is the reason why there is no newer diagnosis.
export function Findings({ diagnosis, error, damage, vhost, name }) {
  const [expanded, setExpanded] = useState([]); // checks whose findings are all shown
  const found = diagnosis?.findings.filter(f => !isDamage(f)) ?? [];
  const healthy = !error && !found.length && !damage?.length;
  if (healthy && name) return null;
  const items = [...new Set(found.map(f => f.check))].flatMap(check => {
    const all = found.filter(f => f.check === check), shown = expanded.includes(check) ? all : all.slice(0, shownMax);
    const more = all.length - shown.length + (diagnosis.omitted[check] ?? 0);
    return shown.map((f, i) => html`<${Finding} key=${check + i} f=${f} linked=${!name} open=${found.length <= shownMax || f === found[0]} more=${i === shown.length - 1 && more}
      showMore=${shown.length < all.length && (() => setExpanded([...expanded, check]))} />`);
  });
  return html`
    <ul class="findings" aria-label=${t('What needs attention')}>
      ${error && html`<li class="warn"><b>${t('The check for problems has failed.')}</b> <span>${error.message}</span></li>`}
      ${items}
      <${Damage} entries=${damage} vhost=${vhost} name=${name} />
      ${diagnosis?.partial && !name && html`<li>${healthy && html`<b>${t('No problems found that you may see.')}</b> `}<span>${t('Your tags and permissions show only a part of the findings.')}</span></li>`}
      ${healthy && !diagnosis?.partial && (diagnosis ? html`<li class="good"><b>${t('No problems found.')}</b> <span>${t('Most problems show here within a minute.')}</span></li>` : html`<li> </li>`)}
    </ul>`;
}

// FindingsAbout lists the findings for which a function is true. It is left out while there are none.
export function FindingsAbout({ which, linked }) {
  const found = usePoll('doctor?limit=100&cached=true', 10).data?.findings.filter(which) ?? [];
  return found.length > 0 && html`
    <ul class="findings" aria-label=${t('What needs attention')}>${found.map((f, i) => html`<${Finding} key=${i} f=${f} linked=${linked} open=${i === 0} />`)}</ul>`;
}

// isStuck reports whether the diagnosis names a consumer as stuck.
export const isStuck = (diagnosis, c) => diagnosis?.findings.some(f => f.check === 'stuck_consumer' &&
  f.consumer_tag === c.consumer_tag && f.connection === c.channel_details.connection_name);

// unackedColumns returns the columns about a consumer's unacknowledged messages.
export const unackedColumns = () => [
  { name: 'unacked', label: t('Unacked'), num: true, width: 84, get: c => (c.ack_required ? count(c.messages_unacknowledged) : '–') },
  { name: 'oldest', label: t('Oldest unacked'), num: true, width: 124, narrow: false, get: c => (c.oldest_unacknowledged_age == null ? '–' : span(c.oldest_unacknowledged_age)),
    hint: t('Time since the delivery of the oldest message that the consumer has not acknowledged') },
];
