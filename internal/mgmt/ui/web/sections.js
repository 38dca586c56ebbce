// The entries of the menu, under their headings. An entry has one or more pages, which are its tabs.
import { may } from './state.js';
import { t } from './text.js';

// entry leaves out the tabs that the user's tags do not allow. A tab is [path, title].
const entry = (title, ...tabs) => ({ title, tabs: tabs.filter(Boolean).map(([path, name = title]) => ({ path, title: name })) });

export const sections = () => [
  { entries: [entry(t('Overview'), [''])] },
  { title: t('Messages'), entries: [
    entry(t('Topics'), ['topics'], ['kafka-transactions', t('Kafka transactions')]),
    entry(t('Queues'), ['queues'], ['transactions', t('Transactions')]),
    entry(t('Exchanges'), ['exchanges'], ['topology', t('Topology')]),
    entry(t('Traces'), may.monitor && ['traces']),
  ] },
  { title: t('Applications'), entries: [
    entry(t('Clients'), ['connections', t('Connected')], may.monitor && ['refused', t('Refused')], ['disconnects', t('Disconnects')], ['channels', t('Channels')]),
    entry(t('Groups'), ['groups'], ['lag', t('Lag by partition')]),
    entry(t('Devices'), ['devices', t('Sessions')], ['mqtt-topics', t('MQTT topics')], ['retained', t('Retained messages')]),
  ] },
  { title: t('Administration'), entries: [
    entry(t('Policies'), ['policies'], may.administer && ['definitions', t('Definitions')]),
    entry(t('Links'), may.monitor && ['shovels', t('Shovels')], may.monitor && ['federation', t('Federation')]),
    entry(t('Access'), may.administer && ['users', t('Users')], may.administer && ['vhosts', t('Vhosts')]),
    entry(t('Backups'), may.monitor && ['backups']),
    entry(t('Cluster'), may.monitor && ['cluster'], may.administer && ['log', t('Log')]),
  ] },
].map(s => ({ ...s, entries: s.entries.filter(e => e.tabs.length) }));

// entryOf returns the entry that has the page with a path.
export const entryOf = path => sections().flatMap(s => s.entries).find(e => e.tabs.some(tab => tab.path === path));
