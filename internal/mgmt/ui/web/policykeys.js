// The keys of policies, and the field in which a user picks them. A test of internal/definitions/policy checks that
// the list has every key with an effect.
import { html } from './dom.js';
import { value } from './format.js';
import { t } from './text.js';

const operator = true;

// groups returns the keys by subject. A key has a unit if its value is a whole number, or words if its value is one of
// some words. Any other value is a text. operator marks the keys that operator policies may have too.
function groups() {
  const ms = t('milliseconds'), size = t('bytes'), messages = t('messages'), copies = t('copies'), flag = ['true', 'false'];
  const age = t('A number and one of s, m, h, D, M, Y, like 7D');
  return [
    [t('Limits'), [
      { key: 'message-ttl', label: t('Message TTL'), unit: ms, operator },
      { key: 'expire-anywhere', label: t('Expire at any position'), words: flag, operator },
      { key: 'expires', label: t('Auto expire'), unit: ms, operator },
      { key: 'max-length', label: t('Max length'), unit: messages, operator },
      { key: 'max-length-bytes', label: t('Max length bytes'), unit: size, operator },
      { key: 'overflow', label: t('Overflow behaviour'), words: ['drop-head', 'reject-publish', 'reject-publish-dlx'], operator },
      { key: 'consumer-timeout', label: t('Consumer timeout'), unit: ms, operator },
      { key: 'max-deliver-rate', label: t('Max deliveries a second'), unit: messages, operator },
    ]],
    [t('Declarations'), [
      { key: 'declare-mismatch', label: t('Declarations that differ'), words: ['accept', 'refuse'] },
    ]],
    [t('Dead letters and retries'), [
      { key: 'dead-letter-exchange', label: t('Dead letter exchange'), hint: t('Empty: the default exchange') },
      { key: 'dead-letter-routing-key', label: t('Dead letter routing key') },
      { key: 'dead-letter-strategy', label: t('Dead letter strategy'), words: ['at-most-once', 'at-least-once'] },
      { key: 'delivery-limit', label: t('Delivery limit'), unit: t('redeliveries'), operator },
      { key: 'delayed-retry-min', label: t('First retry delay'), unit: ms, operator },
      { key: 'delayed-retry-max', label: t('Longest retry delay'), unit: ms, operator },
      { key: 'delayed-retry-multiplier', label: t('Retry delay multiplier'), unit: t('2 doubles each delay'), operator },
      { key: 'delayed-retry-type', label: t('Delayed retry type'), words: ['all', 'failed', 'returned', 'disabled'], operator },
    ]],
    [t('Replication and storage'), [
      { key: 'ha-mode', label: t('HA mode'), words: ['all', 'exactly', 'nodes'], hint: t('exactly and nodes need ha-params'), operator },
      { key: 'ha-params', label: t('HA params'), hint: t('A number of copies, or node names with commas between them'), operator },
      { key: 'ha-sync-mode', label: t('HA sync mode'), words: ['automatic', 'manual'], operator },
      { key: 'ha-promote-on-failure', label: t('HA mirror promotion on failure'), words: ['when-synced', 'always'] },
      { key: 'ha-disk-sync', label: t('HA disk sync'), words: ['preferred', 'required'], operator },
      { key: 'min-in-sync', label: t('Minimum in-sync copies'), unit: copies, operator },
      { key: 'target-group-size', label: t('Target group size'), unit: copies, operator },
      { key: 'queue-leader-locator', label: t('Leader locator'), words: ['client-local', 'balanced'] },
      { key: 'flush', label: t('Flush to disk'), words: ['sync', 'interval', 'none'], operator },
    ]],
    [t('Order, deduplication and rewinding'), [
      { key: 'message-group', label: t('Order by key'), hint: t('The header that has the key, or routing_key') },
      { key: 'group-in-flight', label: t('Unacknowledged messages per key'), unit: messages },
      { key: 'group-retry', label: t('Key during a retry'), words: ['hold', 'pass'] },
      { key: 'x-message-deduplication', label: t('Deduplication'), words: flag },
      { key: 'keep-acked', label: t('Keep acknowledged messages for'), hint: age },
    ]],
    [t('Streams'), [
      { key: 'max-age', label: t('Max age'), hint: age },
      { key: 'stream-max-segment-size-bytes', label: t('Max segment size'), unit: size },
      { key: 'subscription-hold-bytes', label: t('Max size while subscriptions lag'), unit: size },
      { key: 'initial-cluster-size', label: t('Initial cluster size'), unit: copies },
      { key: 'shared-tracking', label: t('Users share stored offsets'), words: flag },
    ]],
    [t('Exchanges'), [
      { key: 'alternate-exchange', label: t('Alternate exchange') },
      { key: 'super-stream-routing', label: t('Super stream routing'), words: ['key', 'hash', 'kafka'] },
      { key: 'x-cache-size', label: t('Deduplication cache size'), unit: t('IDs') },
      { key: 'x-cache-ttl', label: t('Deduplication cache TTL'), unit: ms },
      { key: 'x-cache-persistence', label: t('Deduplication cache persistence'), words: ['memory', 'disk'] },
    ]],
    [t('Federation'), [
      { key: 'federation-upstream-set', label: t('Federation upstream set'), hint: t('The set all has every upstream') },
      { key: 'federation-upstream', label: t('Federation upstream') },
      { key: 'federation-upstream-pattern', label: t('Federation upstream pattern') },
    ]],
  ];
}

const describe = key => groups().flatMap(([, keys]) => keys).find(k => k.key === key);

const isWhole = text => /^\s*-?\d+\s*$/.test(text);

// parse converts the text of a key's input to the value in a definition. The broker checks the value.
function parse(key, text) {
  const { unit, words } = describe(key);
  if ((unit || key === 'ha-params') && isWhole(text)) return JSON.rawJSON?.(String(BigInt(text))) ?? Number(text);
  if (unit) throw new Error(t('{key} must be a whole number.', { key }));
  if (key === 'ha-params') return text.split(',').map(node => node.trim()).filter(Boolean);
  if ((words || key === 'message-group') && /^(true|false)$/.test(text)) return text === 'true';
  return text;
}

// splitDefinition divides a definition into the texts for the inputs, by key, and the other settings. A setting gets
// an input only if the input gives the same value back.
export function splitDefinition(definition) {
  const texts = {}, others = {};
  for (const [key, v] of Object.entries(definition)) {
    const known = describe(key), text = Array.isArray(v) ? v.join(', ') : value(v);
    const fits = known && (known.unit ? isWhole(text) : known.words?.includes(text) ?? true);
    if (fits && JSON.stringify(parse(key, text)) === JSON.stringify(v)) texts[key] = text;
    else others[key] = v;
  }
  return { texts, others };
}

// definitionOf converts the texts of PolicyKeys to a definition. It throws an error for a text that is no number.
export const definitionOf = texts => Object.fromEntries(Object.entries(texts).map(([key, text]) => [key, parse(key, text)]));

// PolicyKeys is the input of a dialog's field. Its value has the text for each key that the user has picked.
export function PolicyKeys({ id, is, onValue, forOperator }) {
  const offered = groups().map(([title, keys]) => [title, keys.filter(k => !(k.key in is) && (k.operator || !forOperator))]);
  const add = ({ target }) => {
    onValue({ ...is, [target.value]: describe(target.value).words?.[0] ?? '' });
    target.value = '';
  };
  const remove = key => onValue(Object.fromEntries(Object.entries(is).filter(([other]) => other !== key)));
  return html`
    ${Object.entries(is).map(([key, text]) => {
      const { label, unit, words, hint } = describe(key);
      const input = { id: 'key-' + key, name: key, value: text, 'aria-describedby': `key-${key}-hint`, onInput: e => onValue({ ...is, [key]: e.target.value }) };
      return html`
        <div class="policy-key" key=${key}>
          <label for=${input.id}>${label} <code>${key}</code></label>
          ${words ? html`<select ...${input}>${words.map(w => html`<option key=${w} selected=${w === text}>${w}</option>`)}</select>`
            : html`<input ...${input} inputmode=${unit && 'numeric'} required=${!!unit} autocomplete="off" spellcheck="false" />`}
          <small id=${`key-${key}-hint`}>${unit ?? hint}</small>
          <button type="button" class="plain" aria-label=${t('Remove {name}', { name: key })} onClick=${() => remove(key)}>×</button>
        </div>`;
    })}
    <select id=${id} name="add" onChange=${add}>
      <option value="">${t('Add a setting …')}</option>
      ${offered.map(([title, keys]) => keys.length > 0 && html`<optgroup key=${title} label=${title}>
        ${keys.map(k => html`<option key=${k.key} value=${k.key}>${k.label} (${k.key})</option>`)}</optgroup>`)}
    </select>`;
}
