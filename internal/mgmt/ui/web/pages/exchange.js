// A single exchange: its message rates and bindings.
import { html } from '../dom.js';
import { call, path, usePoll } from '../api.js';
import { confirmField, openDialog } from '../dialog.js';
import { Bindings, bind } from '../bindings.js';
import { Chart, Spans, historyQuery, rates, times } from '../chart.js';
import { count, exchange, rate, value } from '../format.js';
import { publish } from '../messages.js';
import { Badge, Button, Facts, Figures, Page, Section, ErrorMessage } from '../components.js';
import { useShared } from '../state.js';
import { openTail } from '../tail.js';
import { t } from '../text.js';
import { DelayedMessages } from './delayed.js';
import { features, isDelaying, isSuperStream } from './exchanges.js';
import { SuperStream } from './superstream.js';
import { removeTopic } from './topics.js';
import { toGraph } from './topology.js';

const bindingsMax = 1000; // each device has one

export function Exchange({ vhost, name }) {
  const { span } = useShared(), own = path`exchanges/${vhost}/${name || 'amq.default'}`;
  const { data: x, error } = usePoll(own + '?' + historyQuery(span, 'msg_rates'));
  const { data: out } = usePoll(own + '/bindings/source?limit=' + bindingsMax, 15);
  const { data: into } = usePoll(name && own + '/bindings/destination', 15);
  const gone = error?.status === 404, fixed = !name || name.startsWith('amq.');
  const delays = isDelaying(x), m = x?.message_stats, now = n => (x ? m?.[n + '_details']?.rate ?? 0 : null);
  return html`
    <${Page} title=${exchange(name)} kind=${x && !gone && html`<${Badge} kind="on">${x.type}<//> ${features(x)}`}
      path=${html`<a href="#/exchanges">${t('Exchanges')}</a> › <a href=${'#/exchanges?vhost=' + encodeURIComponent(vhost)}><bdi>${vhost}</bdi></a>`}
      actions=${x && !gone && html`
        ${!x.internal && html`<${Button} onClick=${() => publish({ vhost, exchange: name })}>${t('Publish')}<//>`}
        ${name && html`<${Button} onClick=${() => openTail(name, own)}>${t('Live tail')}<//>`}
        ${!fixed && html`<${Button} danger onClick=${() => (isSuperStream(x) ? removeTopic(name, path`stream/super-streams/${vhost}/${name}`) : remove(x, out))}>${t('Delete')}<//>`}`}>
      ${gone ? html`<p class="trouble" role="alert">${t('There is no such exchange, or not any more.')}</p>` : html`
      <${ErrorMessage} error=${error?.status ? error : null} />
      <${Figures} items=${[[t('In'), rate(now('publish_in')), { unit: t('/s') }], !delays && [t('Out'), rate(now('publish_out')), { unit: t('/s') }],
        [t('Total in'), count(x && (m?.publish_in ?? 0))], !delays && [t('Total out'), count(x && (m?.publish_out ?? 0))],
        x?.messages_delayed != null && [t('Delayed'), count(x.messages_delayed)],
        x?.delayed_dropped > 0 && [t('Dropped when due'), count(x.delayed_dropped)],
        x?.deduplication_ids != null && [t('Deduplication IDs'), count(x.deduplication_ids)], x?.duplicates != null && [t('Duplicates'), count(x.duplicates)]]} />
      <div class="bar-of-charts"><${Spans} /></div>
      <div class="charts one">
        <${Chart} title=${t('Messages per second')} at=${times(m?.publish_in_details)} lines=${[{ label: t('In'), colour: 'blue', values: rates(m?.publish_in_details) }, ...(delays ? [] : [{ label: t('Out'), colour: 'teal', values: rates(m?.publish_out_details) }])]} />
      </div>
      ${delays && !fixed && html`<${DelayedMessages} own=${own} />`}
      ${x?.type === 'x-mqtt' && html`<p><a href=${'#/retained?vhost=' + encodeURIComponent(vhost)}>${t('Retained messages')}</a></p>`}
      ${['x-kafka', 'x-rocketmq'].includes(x?.type) && html`<p><a href=${'#/groups?vhost=' + encodeURIComponent(vhost)}>${t('Groups')}</a></p>`}
      ${isSuperStream(x) && html`<${SuperStream} vhost=${vhost} name=${name} />`}
      <${Section} title=${t('Bindings')} hint=${name ? t('Where its messages go') : t('Every queue, by its name')} actions=${html`<a href=${toGraph(vhost, 'exchange', name)}>${t('Topology')}</a> ${name && !['amq.transactions', 'amq.scheduled', 'amq.mqtt', 'amq.mqtt.qos2', 'amq.kafka', 'amq.rocketmq'].includes(name) && html`<${Button} onClick=${() => bind({ vhost, from: name })}>${t('Bind')}<//>`}`}>
        <${Bindings} all=${out} />
        ${out?.length === bindingsMax && html`<p class="soft">${t('There are more bindings. A queue’s page has all of its own.')}</p>`}
      <//>
      ${into?.length > 0 && html`<${Section} title=${t('Source exchanges')} hint=${t('Exchanges that are bound to this exchange')}><${Bindings} all=${into} from /><//>`}
      ${x && (Object.keys(x.arguments).length > 0 || x.policy) && html`<${Section} title=${t('Settings')}>
        <${Facts} items=${[x.policy && [t('Policy'), x.policy], ...Object.entries(x.arguments).map(([k, v]) => [k, value(v)])]} /><//>`}`}
    <//>`;
}

function remove(x, out) {
  const delays = isDelaying(x); // even with a count of 0, which is some seconds old
  openDialog({
    title: t('Delete {name}', x), danger: true, action: t('Delete'), done: t('Deleted.'),
    text: [
      t('Deletes the exchange and its {n} bindings. Clients that publish to it get an error.', { n: count(out?.length ?? 0) }),
      delays && t('Its delayed messages are permanently deleted too.'),
    ].filter(Boolean).join(' '),
    fields: delays ? [confirmField(x.name)] : [],
    run: () => call('DELETE', path`exchanges/${x.vhost}/${x.name}`), nextPage: () => '#/exchanges',
  });
}
