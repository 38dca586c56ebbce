// The entry point: authentication, the current page, and the frame around all pages. menu.js contains the table of
// pages.
import { html, render, useEffect, useErrorBoundary, useLayoutEffect, useRef, useState } from './dom.js';
import { call, usePoll } from './api.js';
import { Dialog, openDialog } from './dialog.js';
import { Login } from './login.js';
import { DisplaySettings } from './display.js';
import { pageFor } from './menu.js';
import { to, useRoute } from './route.js';
import { Search } from './search.js';
import { entryOf, sections } from './sections.js';
import { change, shared, useShared } from './state.js';
import { t } from './text.js';

// logOut ends the session.
async function logOut() {
  try {
    const ended = await call('DELETE', 'session');
    if (ended?.next) return location.assign(ended.next); // the provider has a session too
  } catch (e) {
    // Status 401 means that the session has already ended.
    if (e.status !== 401) return openDialog({ title: t('The request failed'), text: e.message });
  }
  change({ user: null, expired: false });
  location.hash = '';
}

function Menu({ here }) {
  const [open, set] = useState(false);
  const name = usePoll('cluster-name', 60).data?.name;
  useEffect(() => set(false), [here.parts.join('/')]);
  const current = entryOf(here.parts[0] || '')?.title;
  return html`
    <aside class=${open ? 'open' : ''}>
      <div class="brand">
        <a href="#/"><img src="ui/icon.svg" alt="" width="22" height="22" /><b>Warren</b></a>
        <button type="button" class="plain burger" aria-expanded=${open} aria-controls="menu" onClick=${() => set(!open)}>${t('Menu')}</button>
      </div>
      <nav id="menu" aria-label=${t('Menu')}>
        <p class="cluster" title=${t('The name of the cluster')}>${t('Cluster')}: <bdi>${name}</bdi></p>
        <${Search} />
        ${sections().map(s => html`${s.title && html`<p class="heading" aria-hidden="true">${s.title}</p>`}<ul key=${s.title} aria-label=${s.title}>${s.entries.map(e => html`
          <li key=${e.title}><a href=${to(e.tabs[0].path)} onClick=${() => set(false)} aria-current=${e.title === current ? 'page' : undefined}>${e.title}</a></li>`)}</ul>`)}
        <div class="who">
          <p><bdi>${shared.user.name}</bdi><small>${shared.user.tags.join(', ')}</small></p>
          <${DisplaySettings} />
          <button type="button" onClick=${logOut}>${t('Log out')}</button>
        </div>
      </nav>
    </aside>`;
}

// ErrorBoundary keeps an error of one page from reaching the frame, so that the menu and the other pages go on working.
function ErrorBoundary({ children }) {
  const [error] = useErrorBoundary(error => onScriptError({ error }));
  return error ? null : children;
}

// ClusterBar warns on every page while the cluster's state makes lists and figures incomplete.
function ClusterBar() {
  const { data } = usePoll('warren/quorum'), majority = data?.has_quorum ?? true;
  useEffect(() => change({ majority }), [majority]);
  if (!majority) return html`<p class="bar bad">${t('This node has no majority. The pages may be outdated, and may lack links, transactions and messages that exist.')}</p>`;
  return data?.nodes_down > 0 && html`<p class="bar warn">${t('A node is down. The pages lack its clients, its share of the charts, and the contents of queues that are down.')}</p>`;
}

function App() {
  const { user, expired, online, scriptError, dialog, notes, language } = useShared();
  const here = useRoute(), main = useRef(), place = here.parts.join('/');
  useLayoutEffect(() => {
    scrollTo(0, 0);
    change({ dialog: null }); // it belongs to the previous page
    // Moving the focus makes screen readers announce the page.
    if (main.current?.dataset.seen) main.current.querySelector('h1')?.focus({ preventScroll: true });
    if (main.current) main.current.dataset.seen = '1';
  }, [place]);
  if (user === undefined) return online ? null : html`<p class="bar bad" role="status">${t('The broker does not answer. Trying again …')}</p>`;
  if (!user) return html`<${Login} />`;
  const { draw: Draw, args } = pageFor(here.parts);
  return html`
    <a class="skip" href="#main" onClick=${e => { e.preventDefault(); main.current.focus(); }}>${t('Skip to the content')}</a>
    <${Menu} here=${here} />
    <main id="main" ref=${main} tabindex="-1">
      <div class="bars" role="status">
        ${!online && html`<p class="bar bad">${t('The broker does not answer. Trying again …')}</p>`}
        ${online && html`<${ClusterBar} />`}
        ${scriptError && html`<p class="bar bad">${t('This page has a script error:')} <code>${scriptError}</code> <button type="button" onClick=${() => location.reload()}>${t('Reload')}</button></p>`}
      </div>
      <${ErrorBoundary} key=${place + language}><${Draw} ...${args} /><//>
    </main>
    ${dialog && html`<${Dialog} key=${dialog.key} ...${dialog} />`}
    ${expired && html`<${Login} again />`}
    <div class="notes" role="status">${notes.map(n => html`<p>${n.text}</p>`)}</div>`;
}

const onScriptError = e => {
  const what = e.reason ?? e.error ?? e.message;
  if (what?.name === 'AbortError' || String(e.message).startsWith('ResizeObserver')) return;
  console.error(what);
  change({ scriptError: String(what?.message || what) });
};
addEventListener('error', onScriptError);
addEventListener('unhandledrejection', onScriptError);

render(html`<${App} />`, document.body);

// restoreSession checks whether there is a session already. It tries again while the broker does not answer.
async function restoreSession() {
  try {
    const [user, loginOptions] = await Promise.allSettled([call('GET', 'whoami'), call('GET', 'auth')]);
    if (loginOptions.value) change({ loginOptions: loginOptions.value });
    if (user.reason) throw user.reason;
    change({ user: user.value });
  } catch (e) {
    if (e.status) change({ user: null });
    else setTimeout(restoreSession, 2000);
  }
}
restoreSession();
