// Undecided transactions, and the dialogs that decide them by hand.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog, confirmField } from '../dialog.js';
import { bytes, count, span } from '../format.js';
import { Button, Figures, List, Name, Page } from '../components.js';
import { to, useRoute } from '../route.js';
import { t } from '../text.js';

// most is the number of transactions that the broker lists.
const most = 1000;

export function Transactions() {
  const chosen = useRoute().query.get('vhost'), vhosts = usePoll('vhosts?columns=name,transactions').data;
  const sum = name => vhosts?.reduce((n, v) => n + (chosen && v.name !== chosen ? 0 : v.transactions?.[name] ?? 0), 0);
  const waiting = vhosts?.filter(v => (!chosen || v.name === chosen) && v.transactions?.undecided).map(v => v.name);
  return html`
    <${Page} title=${t('Transactions')} actions=${waiting?.length > 0 && html`<${Button} danger onClick=${() => rollBackAll(waiting)}>${t('Roll back many')}<//>`}>
      <${Figures} items=${[
        [t('Undecided'), count(sum('undecided'))], [t('Being released'), count(sum('messages_releasing'))],
        [t('Committed'), count(sum('committed'))], [t('Rolled back'), count(sum('rolled_back'))], [t('Given up'), count(sum('given_up'))],
        [t('Refused messages'), count(sum('messages_refused'))], [t('Memory'), bytes(sum('memory'))],
      ]} />
      ${sum('undecided') > most && html`<p class="soft">${t('Only the oldest {n} are listed and searched.', { n: count(most) })}</p>`}
      <${List} where=${vhost => (vhost ? path`transactions/${vhost}` : 'transactions')} id=${x => [x.vhost, x.owner, x.id].join('\n')} label=${t('Transactions')}
        search=${t('Find transactions by ID')} empty=${t('No transaction waits for a decision.')} columns=${[
          { name: 'id', label: t('Transaction'), sort: 'id', get: x => html`<bdi class="name" title=${x.id}>${x.id}</bdi>` },
          vhosts?.length > 1 && { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 110, narrow: false, get: x => html`<bdi class="name" title=${x.vhost}>${x.vhost}</bdi>` },
          { name: 'owner', label: t('Owner'), sort: 'owner', width: 110, narrow: false, get: x => (x.owner ? html`<bdi class="name" title=${x.owner}>${x.owner}</bdi>` : '–') },
          { name: 'age', label: t('Age'), sort: 'age', num: true, width: 100, get: x => span(x.age) },
          { name: 'messages', label: t('Messages'), sort: 'messages', num: true, width: 94, narrow: false, get: x => count(x.messages) },
          { name: 'bytes', label: t('Size'), sort: 'message_bytes', num: true, width: 84, narrow: false, get: x => bytes(x.message_bytes) },
          { name: 'checks', label: t('Checks'), sort: 'checks', num: true, width: 84, narrow: false, hint: t('Checks that have reached a consumer, and their limit'),
            get: x => (x.reply_to ? `${count(x.checks)} / ${count(x.check_limit)}` : '–') },
          { name: 'reply', label: t('Check queue'), narrow: false, get: x => (x.reply_to ? html`<${Name} href=${to('queues', x.vhost, x.reply_to)}>${x.reply_to}<//>` : '–') },
          { name: 'act', act: true, width: 180, get: x => html`
            <${Button} aria-label=${t('Commit {id}', x)} onClick=${() => commit(x)}>${t('Commit')}<//>
            <${Button} danger aria-label=${t('Roll back {id}', x)} onClick=${() => rollBack(x)}>${t('Roll back')}<//>` },
        ].filter(Boolean)} />
    <//>`;
}

const decide = (x, decision) => call('POST', path`transactions/${x.vhost}/${x.id}?owner=${x.owner ?? ''}`, { decision });

function commit(x) {
  openDialog({
    title: t('Commit {id}', x), action: t('Commit'), done: t('Committed.'),
    text: t('Delivers the transaction’s {n} messages. The publisher can then no longer roll back.', { n: count(x.messages) }),
    run: () => decide(x, 'commit'),
  });
}

function rollBack(x) {
  openDialog({
    title: t('Roll back {id}', x), danger: true, action: t('Roll back'), done: t('Rolled back.'),
    text: t('Permanently deletes the transaction’s {n} messages. The publisher can then no longer commit.', { n: count(x.messages) }),
    fields: [confirmField(x.id)], run: () => decide(x, 'rollback'),
  });
}

function rollBackAll(vhosts) {
  openDialog({
    title: t('Roll back many transactions'), danger: true, action: t('Roll back'),
    text: t('Permanently deletes the messages of all matching undecided transactions. Only an administrator can roll back other users’ transactions.'),
    fields: [
      { name: 'vhost', label: t('Vhost'), type: 'select', options: vhosts },
      { name: 'owner', label: t('Owner'), half: true, hint: t('Empty: all users') },
      { name: 'seconds', label: t('Minimum age, in seconds'), type: 'number', half: true, value: '0', required: true },
      confirmField('rollback'),
    ],
    run: async v => {
      const where = path`transactions/${v.vhost}?owner=${v.owner}&older_than=${Math.round(v.seconds * 1000)}`;
      return t('{n} rolled back.', { n: count((await call('POST', where, { decision: 'rollback' })).transactions) });
    },
  });
}
