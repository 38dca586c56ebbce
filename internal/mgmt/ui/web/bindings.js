// Tables of bindings, with actions to add and remove them, for the pages of queues and exchanges.
import { html } from './dom.js';
import { call, path } from './api.js';
import { openDialog } from './dialog.js';
import { exchange, value } from './format.js';
import { Button, Name, Table } from './components.js';
import { to } from './route.js';
import { t } from './text.js';

const place = name => name || 'amq.default';

const End = ({ vhost, kind, name }) => (kind === 'queue' ? html`<${Name} href=${to('queues', vhost, name)}>${name}<//>`
  : html`<${Name} href=${to('exchanges', vhost, place(name))}>${exchange(name)}<//>`);

// Bindings shows the other end of each binding: the source if from is true, otherwise the destination.
export const Bindings = ({ all, from }) => html`
  <${Table} label=${t('Bindings')} rows=${all} id=${b => [b.source, b.destination_type, b.destination, b.properties_key].join('\n')} columns=${[
    from ? { name: 'from', label: t('From exchange'), get: b => html`<${End} vhost=${b.vhost} name=${b.source} />` }
      : { name: 'to', label: t('To'), get: b => html`<${End} vhost=${b.vhost} kind=${b.destination_type} name=${b.destination} />` },
    ...(from ? [] : [{ name: 'kind', label: t('Type'), width: 110, narrow: false, get: b => (b.destination_type === 'queue' ? t('queue') : t('exchange')) }]),
    { name: 'key', label: t('Routing key'), get: b => html`<code><bdi>${b.routing_key}</bdi></code>` },
    { name: 'args', label: t('Arguments'), narrow: false, get: b => (Object.keys(b.arguments).length ? html`<code><bdi>${value(b.arguments)}</bdi></code>` : '') },
    { name: 'act', label: '', width: 96, act: true, get: b => b.source && html`<${Button} danger onClick=${() => unbind(b)}>${t('Unbind')}<//>` },
  ]} />`;

function unbind(b) {
  openDialog({
    title: t('Unbind'), danger: true, action: t('Unbind'), done: t('Unbound.'),
    text: t('“{to}” gets no more messages from “{from}” by the key “{key}”.', { to: b.destination, from: b.source, key: b.routing_key }),
    run: () => call('DELETE', path`bindings/${b.vhost}/e/${place(b.source)}/${b.destination_type === 'queue' ? 'q' : 'e'}/${b.destination}/${b.properties_key}`),
  });
}

// bind asks for what is missing of a binding: from or to, whichever is not given.
export function bind({ vhost, from, to: end, kind }) {
  openDialog({
    title: t('Bind'), action: t('Bind'), done: t('Bound.'),
    fields: [
      end == null && { name: 'kind', label: t('To'), type: 'select', options: [['q', t('a queue')], ['e', t('an exchange')]], half: true },
      end == null ? { name: 'to', label: t('Name'), required: true, half: true } : { name: 'from', label: t('From exchange'), required: true },
      { name: 'key', label: t('Routing key'), hint: t('What it means depends on the type of the exchange') },
      { name: 'args', label: t('Arguments'), type: 'json', hint: t('For exchanges of the type headers: {"x-match": "all", "colour": "red"}') },
    ].filter(Boolean),
    run: v => call('POST', path`bindings/${vhost}/e/${from ?? v.from}/${kind || v.kind}/${end ?? v.to}`, { routing_key: v.key, arguments: v.args }),
  });
}
