// The login form, or the buttons for single sign-on: for the first login, or on top of a page whose session has ended.
import { html, useLayoutEffect, useRef, useState } from './dom.js';
import { call, query } from './api.js';
import { DisplaySettings } from './display.js';
import { change, shared } from './state.js';
import { t } from './text.js';

// basic returns the value of an HTTP header for basic authentication.
const basic = (name, password) => 'Basic ' + btoa(String.fromCharCode(...new TextEncoder().encode(`${name}:${password}`)));

// ssoErrorText returns the text for the broker's reason why single sign-on has failed.
const ssoErrorText = why => ({
  provider: t('The login provider does not answer, or does not accept this broker. The broker’s log has the details.'),
  attempt: t('The login has taken too long, or began in another browser. Try again.'),
  user: t('The login provider has refused the login.'),
  token: t('The broker does not accept the provider’s token. Its log has the reason.'),
  tag: t('This user has no tag that opens these pages, such as management.'),
})[why] ?? '';

// The reason is shown once, and must not stay in the address.
let refused = new URLSearchParams(location.search).get('refused');
if (refused) history.replaceState(null, '', location.pathname + location.hash);

// The provider remembers a user whom the broker has refused, and would send the same one back without asking.
const anew = refused === 'tag' || refused === 'token';

// beginSSO leaves for the provider of a resource server. The user comes back to the present page.
const beginSSO = server => location.assign(new URL('oauth/begin' + query({ server, anew, place: location.hash.slice(1) }), document.baseURI));

export function Login({ again }) {
  const [error, setError] = useState(ssoErrorText(refused));
  const providers = Object.values(shared.loginOptions.oauth_resource_servers ?? {}), byPassword = !shared.loginOptions.oauth_disable_basic_auth;
  const [busy, setBusy] = useState(false);
  const form = useRef(), box = useRef();
  useLayoutEffect(() => {
    if (again) box.current.showModal();
    else document.title = 'Warren';
    refused = null;
    form.current.elements[byPassword ? again ? 'password' : 'name' : 0].focus();
  }, []);
  const submit = async e => {
    e.preventDefault();
    const { name, password } = form.current.elements;
    setBusy(true);
    setError('');
    try {
      const user = await call('POST', 'session', undefined, { headers: { Authorization: basic(name.value, password.value) } });
      if (again && user.name !== shared.user.name) location.hash = '';
      change({ user, expired: false });
    } catch (e) {
      setError(e.status === 429 ? t('Too many wrong passwords. Wait a minute.') : e.message === 'Not_Authorized' ? t('The name or the password is wrong.')
        : e.message === 'Not management user' ? t('This user has no tag that opens these pages, such as management.') : e.message);
      setBusy(false);
      password.select();
    }
  };
  const inside = html`
    <form ref=${form} class="login" onSubmit=${submit}>
      <h1><img src="ui/icon.svg" alt="" width="32" height="32" />Warren</h1>
      ${again && html`<p>${t('The session has ended. Log in again to continue.')}</p>`}
      ${providers.map(p => html`<button type="button" class="main" onClick=${() => beginSSO(p.id)}>
        ${providers.length > 1 || p.label !== p.id ? t('Log in with {provider}', { provider: p.label }) : t('Log in with single sign-on')}</button>`)}
      ${byPassword && html`
      <label>${t('Name')}<input name="name" autocomplete="username" required defaultValue=${again ? shared.user.name : ''} spellcheck="false" autocapitalize="none" /></label>
      <label>${t('Password')}<input name="password" type="password" autocomplete="current-password" required /></label>`}
      <p class="trouble" role="alert">${error}</p>
      ${byPassword && html`<button type="submit" class=${providers.length ? '' : 'main'} disabled=${busy}>${t('Log in')}</button>`}
      ${!again && html`<${DisplaySettings} />`}
    </form>`;
  return again ? html`<dialog ref=${box} onCancel=${e => e.preventDefault()} aria-label=${t('Log in')}>${inside}</dialog>` : html`<div class="login-page">${inside}</div>`;
}
