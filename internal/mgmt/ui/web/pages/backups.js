// The backups that the nodes make themselves: their schedules, their last runs, and a start by hand.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog } from '../dialog.js';
import { FindingsAbout } from '../findings.js';
import { bytes, count, span, when } from '../format.js';
import { Badge, Button, ErrorMessage, Figures, Page, Section, State, Table, Text, Time } from '../components.js';
import { may } from '../state.js';
import { t } from '../text.js';

const state = r => html`<${State} kind=${{ complete: r.error ? 'warn' : 'good', incomplete: 'warn', failed: 'bad' }[r.state]}>${{ running: t('running'), complete: t('complete'), incomplete: t('incomplete'), failed: t('failed') }[r.state]}<//>`;

const start = nodes => openDialog({
  title: t('Back up now'), action: t('Start'), done: t('The backup has started.'),
  text: t('The node saves all definitions and persistent messages, while clients go on.'),
  fields: [{ name: 'node', label: t('Node'), type: 'select', value: nodes[0].node, options: nodes.map(n => [n.node, `${n.node}: ${n.location}`]) }],
  run: v => call('POST', path`warren/backup-runs/${v.node}`),
});

export function Backups() {
  const { data: all, error } = usePoll('warren/backup-schedules?sort=node'), { data: runs } = usePoll('warren/backup-runs?sort=began&sort_reverse=true', 2);
  const nodes = all?.filter(n => n.location), last = all?.[0].last_success, next = nodes?.map(n => n.next).filter(Boolean).sort()[0];
  return html`
    <${Page} title=${t('Backups')} actions=${may.administer && nodes?.length > 0 && html`<${Button} main onClick=${() => start(nodes)}>${t('Back up now')}<//>`}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${FindingsAbout} which=${f => f.check.startsWith('backup_')} />
      <${Figures} items=${[[t('Last complete backup'), !all ? '–' : last ? when(last) : t('never')], [t('Next backup'), next ? when(next) : '–']]} />
      <${Section} title=${t('Schedules')}>
        <${Table} label=${t('Schedules')} rows=${nodes} id=${n => n.node} empty=${t('For regular backups, set warren.backup.location and warren.backup.schedule.')} columns=${[
          { name: 'node', label: t('Node'), width: 180, narrow: false, get: n => html`<${Text}>${n.node}<//>` },
          { name: 'location', label: t('Location'), get: n => html`<${Text}>${n.location}<//> ${n.encrypted && html`<${Badge}>${t('encrypted')}<//>`}` },
          { name: 'schedule', label: t('Schedule'), width: 130, get: n => n.schedule && html`<code>${n.schedule}</code>` },
          { name: 'keep', label: t('Backups kept'), num: true, width: 120, narrow: false, get: n => (n.keep_last ? count(n.keep_last) : t('all')) },
        ]} />
      <//>
      <${Section} title=${t('Last runs')} hint=${t('Since each node has started')}>
        <${Table} label=${t('Last runs')} rows=${runs} id=${r => r.node + r.began} empty=${t('None')} columns=${[
          { name: 'began', label: t('Start'), width: 190, get: r => html`<${Time} at=${r.began} />` },
          { name: 'state', label: t('State'), width: 110, get: state },
          { name: 'node', label: t('Node'), width: 150, narrow: false, get: r => html`<${Text}>${r.node}<//>` },
          { name: 'result', label: t('Result'), narrow: false, get: r => html`<${Text}>${r.error ?? r.id}<//>` },
          { name: 'took', label: t('Duration'), num: true, width: 90, narrow: false, get: r => span(r.ended && r.ended - r.began) },
          { name: 'messages', label: t('Messages'), num: true, width: 100, narrow: false, get: r => count(r.id && r.messages) },
          { name: 'bytes', label: t('Size'), num: true, width: 90, narrow: false, get: r => bytes(r.bytes) },
        ]} />
      <//>
    <//>`;
}
