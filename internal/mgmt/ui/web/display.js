// The selection of language and theme.
import { html } from './dom.js';
import { savePreferences, useShared } from './state.js';
import { t } from './text.js';

const Choice = ({ label, name, options }) => {
  const now = useShared()[name];
  return html`<select aria-label=${label} title=${label} value=${now} onChange=${e => savePreferences({ [name]: e.target.value })}>
    ${options.map(([v, l]) => html`<option key=${v} value=${v} selected=${v === now}>${l}</option>`)}</select>`;
};

export const DisplaySettings = () => html`
  <div class="display">
    <${Choice} label=${t('Language')} name="language" options=${[['en', 'English'], ['zh', '简体中文']]} />
    <${Choice} label=${t('Theme')} name="theme" options=${[['auto', t('Auto')], ['light', t('Light')], ['dark', t('Dark')]]} />
  </div>`;
