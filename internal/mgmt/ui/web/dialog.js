// Dialogs. openDialog({title, text, fields, action, run, nextPage}) opens one. run gets the values, and a function that
// changes some of them. If it succeeds the dialog closes, and nextPage(values) is the next page. If it fails the dialog
// shows the error. action is the text of the button, or a function of the values that returns the text.
//
// A field is {name, label, type, value, hint, options, required, half, when}. type is that of an input, or one of area,
// select, check, json (an object; "" is an empty one) and confirm, which disables the action until the field contains
// its text. hint may be a function of the values. With when(values) false a field is hidden, and run does not get it.
// argument is the name of the argument that the field sets. input is a component that replaces the usual input.
import { html, useLayoutEffect, useRef, useState } from './dom.js';
import { change, showToast, shared } from './state.js';
import { t } from './text.js';

export const openDialog = dialog => change({ dialog: { ...dialog, key: Math.random() } });
const close = () => change({ dialog: null });

// watchView returns a function that reports whether the page and its dialog are still the same. If not, the result of
// an earlier action must not open a dialog.
export function watchView() {
  const { dialog } = shared, place = location.hash;
  return () => shared.dialog === dialog && location.hash === place;
}

// parseJSON parses a json field.
export function parseJSON(text, label) {
  if (!text?.trim()) return {};
  try {
    return JSON.parse(text);
  } catch (e) {
    throw new Error(`${label}: ${t('this is not JSON')} (${e.message})`);
  }
}

export function Dialog({ title, text, fields = [], action, danger, run, done, nextPage, wide, body: Body }) {
  const box = useRef();
  const [values, set] = useState(() => Object.fromEntries(fields.map(f => [f.name, f.value ?? (f.type === 'check' ? false : f.options ? first(f) : '')])));
  const [error, setError] = useState('');
  const [busy, setBusy] = useState(false);
  useLayoutEffect(() => {
    const before = document.activeElement;
    box.current.showModal();
    box.current.querySelector('.inside input, .inside select, .inside textarea, footer button')?.focus();
    return () => before?.isConnected && before.focus();
  }, []);
  const shown = fields.filter(f => f.when?.(values) ?? true), fill = some => set(was => ({ ...was, ...some }));
  const ready = shown.every(f => f.type !== 'confirm' || values[f.name] === f.text);
  const submit = async e => {
    e.preventDefault();
    if (busy || !ready) return;
    setBusy(true);
    setError('');
    const unchanged = watchView();
    try {
      const out = Object.fromEntries(shown.map(f => [f.name, f.type === 'json' ? parseJSON(values[f.name], f.label) : values[f.name]]));
      const outcome = await run(out, fill);
      if (unchanged()) {
        close();
        if (nextPage) location.hash = nextPage(out);
      }
      if (typeof outcome === 'string' || done) showToast(typeof outcome === 'string' ? outcome : done);
    } catch (e) {
      setError(e.message);
      setBusy(false);
    }
  };
  return html`
    <dialog ref=${box} class=${wide ? 'wide' : ''} onClose=${close} aria-labelledby="asked">
      <form method="dialog" onSubmit=${submit}>
        <header><h2 id="asked">${title}</h2><button type="button" class="plain" aria-label=${t('Close')} onClick=${close}>×</button></header>
        <div class="inside">
          ${text && html`<p>${text}</p>`}
          <div class="fields">${shown.map(f => html`<${Field} key=${f.name} ...${f} hint=${typeof f.hint === 'function' ? f.hint(values) : f.hint} is=${values[f.name]} onValue=${v => fill({ [f.name]: v })} />`)}</div>
          ${Body && html`<${Body} values=${values} />`}
        </div>
        <footer>
          <p class="trouble" role="alert">${error}</p>
          <button type="button" onClick=${close}>${run ? t('Cancel') : t('Close')}</button>
          ${run && html`<button type="submit" class=${danger ? 'danger' : 'main'} disabled=${busy || !ready}>${typeof action === 'function' ? action(values) : action}</button>`}
        </footer>
      </form>
    </dialog>`;
}

const pair = o => (Array.isArray(o) ? o : [o, o]);
const first = f => pair(f.options[0] ?? '')[0];

function Field({ name, label, type = 'text', options, hint, argument, required, half, text, input: Input, is, onValue }) {
  const id = 'field-' + name;
  const note = (argument || hint) && html`<small id=${id + '-hint'}>${argument && html`<code>${argument}</code> `}${hint}</small>`;
  const common = { id, name, required, 'aria-describedby': note && id + '-hint', onInput: e => onValue(type === 'check' ? e.target.checked : e.target.value) };
  const input = Input ? html`<${Input} id=${id} is=${is} onValue=${onValue} />`
    : options && type !== 'text' ? html`<select ...${common} value=${is}>${options.map(pair).map(([v, l]) => html`<option key=${v} value=${v} selected=${v === is}>${l}</option>`)}</select>`
    : type === 'area' || type === 'json' ? html`<textarea ...${common} rows=${type === 'json' ? Math.min(14, Math.max(3, is.split('\n').length)) : 6} spellcheck="false" value=${is}></textarea>`
    : type === 'check' ? html`<input type="checkbox" ...${common} checked=${is} />`
    : html`<input type=${type === 'confirm' ? 'text' : type} ...${common} value=${is} autocomplete=${type === 'password' ? 'new-password' : 'off'} spellcheck="false" />`;
  if (type === 'check') return html`<label class="check ${half ? 'half' : ''}">${input}${label}${note}</label>`;
  return html`
    <div class="field ${half ? 'half' : ''}">
      <label for=${id}>${type === 'confirm' ? html`${t('To confirm, type:')} <b><bdi>${text}</bdi></b>` : label}</label>
      ${input}
      ${note}
    </div>`;
}

// confirmField returns the field that dialogs for destructive actions need.
export const confirmField = text => ({ name: 'confirm', type: 'confirm', text });

// selectorField returns the field for a selector. The broker checks it.
export const selectorField = value => ({ name: 'selector', label: t('Selector'), value, hint: t('Only messages that meet a condition, such as {example}. Empty: all', { example: "region = 'eu' AND amount > 100" }) });
