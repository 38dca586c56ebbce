// Kafka's open transactions.
import { html } from '../dom.js';
import { call, path } from '../api.js';
import { openDialog, confirmField } from '../dialog.js';
import { span } from '../format.js';
import { Button, List, Page, State, Text } from '../components.js';
import { t } from '../text.js';

const text = s => html`<${Text}>${s}<//>`;

export const KafkaTransactions = () => html`
  <${Page} title=${t('Kafka transactions')}>
    <${List} where=${vhost => (vhost ? path`kafka/transactions/${vhost}` : 'kafka/transactions')} id=${x => x.vhost + '\n' + x.id} label=${t('Kafka transactions')}
      search=${t('Find transactions by ID')} empty=${t('No Kafka producer has an open transaction.')} columns=${[
        { name: 'id', label: t('Transaction'), sort: 'id', get: x => text(x.id) },
        { name: 'streams', label: t('Partitions'), narrow: false, get: x => text(x.streams.join(', ')) },
        { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 80, narrow: false, get: x => text(x.vhost) },
        { name: 'user', label: t('Owner'), sort: 'user', width: 110, narrow: false, get: x => text(x.user) },
        { name: 'age', label: t('Age'), sort: 'age', num: true, width: 100, get: x => span(x.age) },
        { name: 'act', act: true, width: 110, get: x => (x.state === 'Ongoing'
          ? html`<${Button} danger aria-label=${t('Abort {id}', x)} onClick=${() => abort(x)}>${t('Abort')}<//>` : html`<${State} kind="warn">${t('decided')}<//>`) },
      ]} />
  <//>`;

const abort = x => openDialog({
  title: t('Abort {id}', x), danger: true, action: t('Abort'), fields: [confirmField(x.id)],
  text: t('The records of the transaction are never delivered, and its producer gets an error.'),
  run: () => call('DELETE', path`kafka/transactions/${x.vhost}/${x.id}`),
});
