// The state shared by all parts of the page: the user, the connection to the broker, the open dialog, and display
// options. A component that calls useShared is rendered again when any of it changes.
import { useLayoutEffect, useState } from './dom.js';

const stored = name => { try { return localStorage.getItem('warren.' + name); } catch { return null; } };

export const shared = {
  user: undefined, // {name, tags}; null: not logged in, undefined: unknown yet
  loginOptions: {}, // how users log in: the response of /api/auth
  expired: false, // the session has ended while the page was open
  online: true,
  majority: true, // false: the node that serves the page has an outdated view of its cluster
  scriptError: '', // error in these scripts
  dialog: null, // see dialog.js
  notes: [], // short messages that disappear after a while
  theme: stored('theme') || 'auto', // light, dark or auto
  language: stored('language') || (navigator.language.startsWith('zh') ? 'zh' : 'en'),
  span: Number(stored('span')) || 600, // time range of charts in seconds
};

// applyPreferences applies the theme and the language before anything is rendered.
function applyPreferences() {
  document.documentElement.dataset.theme = shared.theme;
  document.documentElement.lang = shared.language === 'zh' ? 'zh-CN' : 'en';
}
applyPreferences();

const watchers = new Set();

// change sets some members of shared.
export function change(values) {
  if (Object.entries(values).every(([k, v]) => shared[k] === v)) return;
  Object.assign(shared, values);
  applyPreferences();
  for (const draw of [...watchers]) draw();
}

// savePreferences does the same, and stores the values in the browser.
export function savePreferences(values) {
  for (const [k, v] of Object.entries(values)) {
    try { localStorage.setItem('warren.' + k, v); } catch { /* then it holds until the page is closed */ }
  }
  change(values);
}

export function useShared() {
  const [, draw] = useState(0);
  // An effect would miss changes before the next frame, which may be late for a page in the background.
  useLayoutEffect(() => {
    const again = () => draw(n => n + 1);
    watchers.add(again);
    return () => watchers.delete(again);
  }, []);
  return shared;
}

// showToast shows a short message for a while.
export function showToast(text) {
  const one = { text };
  change({ notes: [...shared.notes, one] });
  setTimeout(() => change({ notes: shared.notes.filter(n => n !== one) }), 6000);
}

const has = (...tags) => tags.some(t => shared.user?.tags.includes(t));

// may contains the rights that the user's tags give, as described in docs/reference/management-api.md.
export const may = {
  get monitor() { return has('administrator', 'monitoring'); },
  get setPolicies() { return has('administrator', 'policymaker'); },
  get administer() { return has('administrator'); },
};
