// Damaged, repaired and lost messages, as the nodes have recorded them.
import { html } from './dom.js';
import { call, path } from './api.js';
import { openDialog } from './dialog.js';
import { count } from './format.js';
import { Button, Time } from './components.js';
import { to } from './route.js';
import { may } from './state.js';
import { t } from './text.js';

const isLoss = d => d.lost || d.possibly_lost || d.unknown_loss;

const subject = d => (d.queue ? t('Queue {queue} in {vhost}', d) : d.exchange ? t('Exchange {exchange} in {vhost}', d) : t('File {file}', d));

// facts returns the sentences about an entry, the worst first.
const facts = d => [
  d.lost > 0 && t('Messages lost: {n}.', { n: count(d.lost) }),
  d.possibly_lost > 0 && t('Up to {n} messages may be lost.', { n: count(d.possibly_lost) }),
  d.unknown_loss && t('Messages of unknown queues may be lost.'),
  d.in_doubt > 0 && t('The leader lacked {n} messages that may be confirmed ones. They wait in quarantine on this node.', { n: count(d.in_doubt) }),
  d.found + d.repaired > 0 && t('Damage found: {found}, repaired: {repaired}.', { found: count(d.found), repaired: count(d.repaired) }),
].filter(Boolean).join(' ');

const dismiss = where => openDialog({
  title: t('Dismiss the reports'), action: t('Dismiss'), run: () => call('DELETE', where),
  text: t('Removes these reports from all running nodes. It repairs nothing, and the log keeps its lines.'),
});

// shown limits the entries on a page; a failing disk can damage thousands of queues.
const shown = 10;

// Damage is items for a list of findings: those of one queue, or without a name those of all queues.
export function Damage({ entries, vhost, name }) {
  if (!entries?.length) return null;
  const sorted = entries.toSorted((a, b) => !isLoss(a) - !isLoss(b) || b.last_at - a.last_at);
  return html`
    ${sorted.slice(0, shown).map(d => html`
      <li key=${d.node + '\n' + subject(d)} class=${isLoss(d) ? 'bad' : 'warn'}>
        <b>${d.queue && !name ? html`<a href=${to('queues', d.vhost, d.queue)}>${subject(d)}</a>` : subject(d)}: ${facts(d)}</b>
        <span>${t('Reported by {node}', d)}, <${Time} at=${d.last_at} /></span>
      </li>`)}
    <li class="warn">
      ${sorted.length > shown && html`<b>${t('Further reports: {n}.', { n: count(sorted.length - shown) })}</b>`}
      <span>${t('Check the disks of these nodes. For the present state of all copies: mqctl verify')} </span>
      ${may.administer && html`<${Button} onClick=${() => dismiss(name ? path`damage/${vhost}/${name}` : 'damage')}>${t('Dismiss')}<//>`}
    </li>`;
}
