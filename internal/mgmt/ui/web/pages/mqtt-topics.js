// MQTT's topics as a live tree. The broker keeps no list of topics, so the tree begins with the retained messages, and
// grows with what is published while the page is open.
import { html, useEffect, useRef, useState } from '../dom.js';
import { call, path, query } from '../api.js';
import { openDialog } from '../dialog.js';
import { count } from '../format.js';
import { maxShownBytes, preview, show } from '../messages.js';
import { Badge, Button, Page, Section, useVHost } from '../components.js';
import { setQuery, useRoute } from '../route.js';
import { TailState, TailTable, useTail } from '../tail.js';
import { t } from '../text.js';

const topicsMax = 5000, shownMax = 100; // in the tree, and below one level

const newLevel = () => ({ below: new Map(), topics: 0, messages: 0 });

// enter puts a message into a tree. A retained message that was published earlier does not count as traffic.
function enter(tree, m, earlier) {
  const levels = [tree];
  for (const name of m.topic.split('/')) {
    const { below } = levels.at(-1);
    if (!below.has(name) && tree.topics >= topicsMax) return void (tree.full = true);
    if (!below.has(name)) below.set(name, newLevel());
    levels.push(below.get(name));
  }
  const own = levels.at(-1), first = !own.last;
  if (first || !earlier) own.last = m;
  for (const l of levels) Object.assign(l, { topics: l.topics + first, messages: l.messages + !earlier });
}

export function MQTTTopics() {
  const [vhost, choose] = useVHost(), filter = useRoute().query.get('topic') || '#', [paused, pause] = useState(false), [, draw] = useState(0);
  const tree = useRef(newLevel());
  useEffect(() => {
    if (!vhost) return;
    const own = tree.current = newLevel();
    call('GET', path`retained-messages/${vhost}` + query({ filter, count: 500, truncate: maxShownBytes })).then(a => {
      for (const m of a.messages) enter(own, { ...m, retain: true }, true);
      own.full ||= !!a.next;
      draw(n => n + 1);
    }, () => {}); // the tail gets the same error
  }, [vhost, filter]);
  const tail = useTail(vhost && !paused && path`mqtt/tail/${vhost}`, { topic: filter }, m => enter(tree.current, m));
  const watch = e => {
    e.preventDefault();
    pause(false);
    setQuery({ topic: new FormData(e.target).get('topic') });
  };
  return html`
    <${Page} title=${t('MQTT topics')} actions=${html`${choose} <${Button} disabled=${!vhost} onClick=${() => publish(vhost, /[#+]/.test(filter) ? '' : filter)}>${t('Publish')}<//>`}>
      <form class="tools" role="search" aria-label=${t('Topic filter')} key=${filter} onSubmit=${watch}>
        <input type="search" name="topic" spellcheck="false" aria-label=${t('Topic filter')} placeholder="sensors/+/temperature" defaultValue=${filter} />
        <${Button} type="submit" main>${t('Watch')}<//>
        <${Button} onClick=${() => pause(!paused)}>${paused ? t('Follow') : t('Stop')}<//>
        <${TailState} tail=${tail} />
      </form>
      <div class="halves">
        <${Section} title=${t('Topics')} hint=${tree.current.full ? t('Only a part: use a narrower filter') : t('Retained, or seen since this page was opened')}>
          <div class="tree">${tree.current.topics ? html`<${Levels} of=${tree.current} prefix="" vhost=${vhost} />` : html`<p class="soft">${t('None')}</p>`}</div>
        <//>
        <${Section} title=${t('Live messages')}><${TailTable} tail=${tail} /><//>
      </div>
    <//>`;
}

function Levels({ of, prefix, vhost }) {
  const names = [...of.below.keys()].sort();
  return html`<ul>
    ${names.slice(0, shownMax).map(name => html`<${Level} key=${name} name=${name} level=${of.below.get(name)} topic=${prefix + name} few=${names.length <= 3} vhost=${vhost} />`)}
    ${names.length > shownMax && html`<li class="soft">${t('and {n} more', { n: count(names.length - shownMax) })}</li>`}
  </ul>`;
}

function Level({ name, level, topic, few, vhost }) {
  const [toggled, toggle] = useState(null), { last, below } = level, open = toggled ?? (few || level.topics === 1);
  return html`<li>
    <div>
      ${below.size ? html`<button type="button" class="fold" aria-expanded=${open} aria-label=${topic} onClick=${() => toggle(!open)}>${open ? '▾' : '▸'}</button>` : html`<span class="fold"></span>`}
      <a href=${'#/mqtt-topics' + query({ vhost, topic: below.size ? topic + '/#' : topic })} title=${t('Watch only this')}><bdi>${name || t('(empty)')}</bdi></a>
      ${last && html`<button type="button" class="open" onClick=${() => show(topic, last)}>${preview(last) || t('(empty)')}</button>`}
      ${last?.retain && html`<${Badge}>${t('retained')}<//>`}
      <small>${[level.topics > 1 && t('topics: {n}', { n: count(level.topics) }), level.messages > 0 && t('messages: {n}', { n: count(level.messages) })].filter(Boolean).join(' · ')}</small>
    </div>
    ${open && below.size > 0 && html`<${Levels} of=${level} prefix=${topic + '/'} vhost=${vhost} />`}
  </li>`;
}

const publish = (vhost, topic) => openDialog({
  title: t('Publish over MQTT'), action: t('Publish'), wide: true,
  fields: [
    { name: 'topic', label: t('MQTT topic'), value: topic, required: true },
    { name: 'payload', label: t('Message'), type: 'area' },
    { name: 'retain', label: t('Retain'), type: 'check', hint: t('It replaces the topic’s retained message; an empty one clears it') },
  ],
  run: async v => ((await call('POST', path`mqtt/publish/${vhost}`, { ...v, payload_encoding: 'string' })).routed ? t('Published.') : t('Published. No session subscribes to the topic.')),
});
