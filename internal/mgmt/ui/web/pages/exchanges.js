// The list of exchanges, and the dialog for a new one.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog } from '../dialog.js';
import { exchange, rate } from '../format.js';
import { Badge, Button, List, Name, Page } from '../components.js';
import { to } from '../route.js';
import { t } from '../text.js';

export const features = x => html`
  ${x.durable === false && html`<${Badge} title=${t('It is gone when the broker stops.')}>${t('transient')}<//>`}
  ${x.internal && html`<${Badge} title=${t('Only other exchanges send to it, no client.')}>${t('internal')}<//>`}
  ${x.auto_delete && html`<${Badge} title=${t('It is deleted when nobody uses it any more.')}>${t('auto-delete')}<//>`}`;

export function Exchanges() {
  const vhosts = usePoll('vhosts?columns=name', 60).data, types = usePoll('overview?columns=exchange_types', 3600).data?.exchange_types;
  return html`
    <${Page} title=${t('Exchanges')} actions=${html`<${Button} disabled=${!vhosts || !types} onClick=${() => declare(vhosts, types)}>${t('New exchange')}<//>`}>
      <${List} where=${vhost => (vhost ? path`exchanges/${vhost}` : 'exchanges')} id=${x => x.vhost + '\n' + x.name} label=${t('Exchanges')} search=${t('Find exchanges by name')}
        fields="name,vhost,type,durable,internal,auto_delete,policy,message_stats.publish_in_details.rate,message_stats.publish_out_details.rate"
        filters=${[{ name: 'used', label: t('in use'), ask: { has: 'message_stats.publish_in' } }, { name: 'policy', label: t('with a policy'), ask: { has: 'policy' } }]}
        columns=${[
          { name: 'name', label: t('Name'), sort: 'name', get: x => html`<${Name} href=${to('exchanges', x.vhost, x.name || 'amq.default')}>${exchange(x.name)}<//>` },
          { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 130, narrow: false, get: x => html`<bdi class="name" title=${x.vhost}>${x.vhost}</bdi>` },
          { name: 'type', label: t('Type'), sort: 'type', width: 160, get: x => x.type },
          { name: 'features', label: t('Kind'), width: 180, narrow: false, get: features },
          { name: 'policy', label: t('Policy'), sort: 'policy', width: 130, narrow: false, get: x => html`<bdi class="name" title=${x.policy}>${x.policy}</bdi>` },
          { name: 'in', label: t('In /s'), sort: 'message_stats.publish_in_details.rate', num: true, width: 84, get: x => rate(x.message_stats?.publish_in_details?.rate ?? 0) },
          { name: 'out', label: t('Out /s'), sort: 'message_stats.publish_out_details.rate', num: true, width: 84, narrow: false, get: x => rate(x.message_stats?.publish_out_details?.rate ?? 0) },
        ]} />
    <//>`;
}

function declare(vhosts, types) {
  const deduplicates = v => v.type === 'x-message-deduplication';
  openDialog({
    title: t('New exchange'), action: t('Create exchange'),
    fields: [
      { name: 'name', label: t('Name'), required: true, half: true },
      { name: 'vhost', label: t('Vhost'), type: 'select', options: vhosts.map(v => v.name), half: true },
      { name: 'type', label: t('Type'), type: 'select', options: types.filter(x => !x.internal_purpose).map(x => x.name), half: true },
      { name: 'durable', label: t('Survives a restart'), type: 'check', value: true, half: true },
      { name: 'ids', label: t('Ids remembered at most'), type: 'number', value: 100000, required: true, half: true, when: deduplicates },
      { name: 'window', label: t('Ids remembered for, milliseconds'), type: 'number', half: true, when: deduplicates },
      { name: 'alternate', label: t('Alternate exchange'), hint: t('Gets what no queue here takes') },
      { name: 'more', label: t('More arguments'), type: 'json' },
    ],
    async run(v) {
      const args = { ...v.more };
      if (v.ids) args['x-cache-size'] = Number(v.ids);
      if (v.window) args['x-cache-ttl'] = Number(v.window);
      if (v.alternate) args['alternate-exchange'] = v.alternate;
      await call('PUT', path`exchanges/${v.vhost}/${v.name}`, { type: v.type, durable: v.durable, auto_delete: false, internal: false, arguments: args });
    },
    nextPage: v => to('exchanges', v.vhost, v.name),
  });
}
