// The list of exchanges, and the dialog for a new one.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { openDialog } from '../dialog.js';
import { count, exchange, rate, value } from '../format.js';
import { Badge, Button, List, Name, Page } from '../components.js';
import { lifetime } from '../queues.js';
import { to } from '../route.js';
import { t } from '../text.js';

export const isSuperStream = x => x?.arguments['x-super-stream'] === true;

// isDelaying reports whether an exchange delays messages. Such an exchange counts a message as routed on its arrival,
// so its count of outgoing messages would mislead.
export const isDelaying = x => x?.type === 'x-delayed-message' || x?.type === 'x-scheduled';

export const features = x => html`
  ${isSuperStream(x) && html`<${Badge} kind="on">${t('super stream')}<//>`}
  ${lifetime(x)}
  ${x.internal && html`<${Badge} title=${t('Clients cannot publish to it. Only other exchanges can route to it.')}>${t('internal')}<//>`}
  ${x.arguments['alternate-exchange'] != null && html`<${Badge} title=${`${t('Alternate exchange')}: ${value(x.arguments['alternate-exchange'])}`}>AE<//>`}
  ${x.messages_delayed > 0 && html`<${Badge}>${t('{n} delayed', { n: count(x.messages_delayed) })}<//>`}`;

export function Exchanges() {
  const vhosts = usePoll('vhosts?columns=name', 60).data, types = usePoll('overview?columns=exchange_types', 3600).data?.exchange_types;
  return html`
    <${Page} title=${t('Exchanges')} actions=${html`<${Button} disabled=${!vhosts || !types} onClick=${() => declare(vhosts, types)}>${t('New exchange')}<//>`}>
      <${List} where=${vhost => (vhost ? path`exchanges/${vhost}` : 'exchanges')} id=${x => x.vhost + '\n' + x.name} label=${t('Exchanges')} search=${t('Find exchanges by name')}
        fields="name,vhost,type,durable,internal,auto_delete,arguments,policy,messages_delayed,message_stats.publish_in_details.rate,message_stats.publish_out_details.rate"
        filters=${[{ name: 'used', label: t('in use'), ask: { has: 'message_stats.publish_in' } }, { name: 'policy', label: t('with a policy'), ask: { has: 'policy' } }]}
        columns=${[
          { name: 'name', label: t('Name'), sort: 'name', get: x => html`<${Name} href=${to('exchanges', x.vhost, x.name || 'amq.default')}>${exchange(x.name)}<//>` },
          { name: 'vhost', label: t('Vhost'), sort: 'vhost', width: 96, narrow: false, get: x => html`<bdi class="name" title=${x.vhost}>${x.vhost}</bdi>` },
          { name: 'type', label: t('Type'), sort: 'type', get: x => x.type },
          { name: 'features', label: t('Features'), width: 180, narrow: false, get: features },
          { name: 'policy', label: t('Policy'), sort: 'policy', width: 130, narrow: false, get: x => html`<bdi class="name" title=${x.policy}>${x.policy}</bdi>` },
          { name: 'in', label: t('In /s'), sort: 'message_stats.publish_in_details.rate', num: true, width: 84, get: x => rate(x.message_stats?.publish_in_details?.rate ?? 0) },
          { name: 'out', label: t('Out /s'), sort: 'message_stats.publish_out_details.rate', num: true, width: 84, narrow: false, get: x => rate(isDelaying(x) ? null : x.message_stats?.publish_out_details?.rate ?? 0) },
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
      { name: 'durable', label: t('Durable'), hint: t('Survives a restart of the broker'), type: 'check', value: true, half: true },
      { name: 'ids', label: t('Deduplication cache size'), argument: 'x-cache-size', hint: t('IDs'), type: 'number', value: 100000, required: true, half: true, when: deduplicates },
      { name: 'window', label: t('Deduplication cache TTL'), argument: 'x-cache-ttl', hint: t('milliseconds'), type: 'number', half: true, when: deduplicates },
      { name: 'routing', label: t('Routing type'), argument: 'x-delayed-type', type: 'select', options: ['direct', 'topic', 'fanout', 'headers'], half: true, when: isDelaying },
      { name: 'alternate', label: t('Alternate exchange'), argument: 'alternate-exchange', hint: t('Gets the unroutable messages') },
      { name: 'more', label: t('More arguments'), type: 'json' },
    ],
    async run(v) {
      const args = { ...(v.routing && { 'x-delayed-type': v.routing }), ...v.more };
      if (v.ids) args['x-cache-size'] = Number(v.ids);
      if (v.window) args['x-cache-ttl'] = Number(v.window);
      if (v.alternate) args['alternate-exchange'] = v.alternate;
      await call('PUT', path`exchanges/${v.vhost}/${v.name}`, { type: v.type, durable: v.durable, auto_delete: false, internal: false, arguments: args });
    },
    nextPage: v => to('exchanges', v.vhost, v.name),
  });
}
