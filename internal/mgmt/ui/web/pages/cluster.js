// The nodes of the cluster, and its name.
import { html } from '../dom.js';
import { call, path, query, usePoll } from '../api.js';
import { openDialog, confirmField } from '../dialog.js';
import { count, span as length } from '../format.js';
import { Button, Facts, Page, Section, ErrorMessage } from '../components.js';
import { may } from '../state.js';
import { t } from '../text.js';
import { Nodes } from './overview.js';

export function Cluster() {
  const { data: nodes, error } = usePoll('nodes'), { data: name } = usePoll('cluster-name', 10), { data: o } = usePoll('overview?columns=node,rabbitmq_version,listeners', 30);
  const { data: upgrade } = usePoll('warren/upgrade', 30);
  return html`
    <${Page} title=${t('Cluster')} kind=${html`<bdi class="soft">${name?.name}</bdi>`} actions=${may.administer && name && html`
      <${Button} onClick=${() => rename(name.name)}>${t('Rename')}<//>
      ${nodes?.length > 1 && html`<${Button} onClick=${rebalance}>${t('Rebalance queues')}<//>`}`}>
      <${ErrorMessage} error=${error?.status ? error : null} />
      ${upgrade && html`<p class="soft">${upgrade.can_roll_back
        ? t('Cluster version {n}. The upgrade to version {to} is not finalised, so every node can go back.', { n: upgrade.cluster_version, to: upgrade.target_version })
        : t('Cluster version {n}.', { n: upgrade.cluster_version })}</p>`}
      <${Nodes} nodes=${nodes} more=${[
        { name: 'sockets', label: t('Sockets'), num: true, width: 80, narrow: false, get: n => n.running && count(n.sockets_used) },
        may.administer && nodes?.some(n => !n.running) && { name: 'act', label: '', width: 100, act: true, get: n => !n.running && html`<${Button} danger onClick=${() => forget(n.name)}>${t('Remove')}<//>` },
      ].filter(Boolean)} />
      ${nodes?.filter(n => n.running).map(n => html`
        <${Section} key=${n.name} title=${n.name} hint=${n.name === o?.node && t('serves this page')} actions=${may.administer && html`
          <a href=${'#/log' + query({ node: n.name })}>${t('Log')}</a>
          ${n.being_drained ? html`<${Button} onClick=${() => revive(n.name)}>${t('End maintenance')}<//>`
            : html`<${Button} danger onClick=${() => drain(n.name, nodes.length > 1)}>${t('Begin maintenance')}<//>`}`}>
          <${Facts} items=${[[t('Version'), `Warren ${n.warren_version}`], [t('Data directory'), n.db_dir], [t('Config files'), n.config_files.join(', ') || '–'], [t('Log files'), n.log_files.join(', ') || '–'], [t('Uptime'), length(n.uptime)], [t('Processors'), n.processors],
            [t('Listeners'), o?.listeners?.filter(l => l.node === n.name).map(l => `${l.protocol} ${l.port}`).join(', ') || '–']]} />
        <//>`)}
    <//>`;
}

const rename = name => openDialog({
  title: t('Rename the cluster'), action: t('Save'), done: t('Saved.'), text: t('Federation identifies the cluster by this name.'), fields: [{ name: 'name', label: t('Name'), required: true, value: name }],
  run: v => call('PUT', 'cluster-name', { name: v.name }),
});

const rebalance = () => openDialog({
  title: t('Rebalance queues'), action: t('Rebalance'), text: t('Moves the leaders of replicated queues until all nodes lead about the same number. Clients stay connected.'), run: () => call('POST', 'rebalance/queues'),
});

const drain = (name, others) => openDialog({
  title: t('Maintenance of {name}', { name }), danger: true, action: t('Begin maintenance'), fields: [confirmField(name)],
  text: others ? t('Moves the node’s queue leaders to other nodes, and closes its client connections. The node accepts no clients until the maintenance ends.')
    : t('This is the only node. It closes its client connections, and accepts no clients until the maintenance ends.'),
  async run() {
    const staying = (await call('POST', path`warren/nodes/${name}/drain`))?.staying;
    return staying && t('Queues that stay on the node, because no other node can lead them: {n}.', { n: count(staying.length) });
  },
});

const revive = name => call('POST', path`warren/nodes/${name}/revive`).catch(e => openDialog({ title: t('The request failed'), text: e.message }));

const forget = name => openDialog({
  title: t('Remove {name}', { name }), danger: true, action: t('Remove'), done: t('Removed.'), fields: [confirmField(name)], text: t('Use this only for a node that will not come back. Messages that exist only on this node are lost.'),
  run: () => call('DELETE', path`warren/nodes/${name}`),
});
