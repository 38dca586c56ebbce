// Requests to the broker's management API, the only interface that the pages use.
import { useLayoutEffect, useState } from './dom.js';
import { change, shared } from './state.js';
import { t } from './text.js';

const root = new URL('api/', document.baseURI);

// An ApiError is the error for a failed request. status is 0 if the broker does not answer.
export class ApiError extends Error {
  constructor(status, reason) {
    super(reason);
    this.status = status;
  }
}

// path`queues/${vhost}/${name}` inserts names into a path, and escapes them.
export function path(parts, ...names) {
  return parts.reduce((all, part, i) => all + encodeURIComponent(names[i - 1]) + part);
}

// query returns ?a=1&b=2 for the values that are not empty, and '' if there are none.
export function query(values) {
  const q = new URLSearchParams();
  for (const [k, v] of Object.entries(values)) if (v || v === 0) q.set(k, v);
  return q.size ? '?' + q : '';
}

// exact preserves large integers that a JavaScript number cannot represent, in browsers that support it.
const exact = JSON.rawJSON && ((_, v, { source }) => (Number.isInteger(v) && !Number.isSafeInteger(v) ? JSON.rawJSON(source) : v));

// call sends a request and returns the decoded response. options: headers, signal, raw (return the response itself),
// exact (see there), tagged (return {data, tag} with the object's version).
export async function call(method, where, body, options = {}) {
  const headers = { 'Warren-Page': '1', ...options.headers };
  if (body !== undefined) headers['Content-Type'] = 'application/json';
  const { user } = shared;
  const name = where.split('?')[0].split('/').find(p => p === '.' || p === '..'); // it would be a step in the path
  if (name) throw new ApiError(400, t('Browsers cannot request the name “{name}”. Use mqctl.', { name }));
  let response, text, problem = {}, unreachable = false;
  try {
    response = await fetch(new URL(where, root), { method, headers, signal: options.signal, cache: 'no-store',
      body: body === undefined ? undefined : typeof body === 'string' ? body : JSON.stringify(body) });
    if (options.raw && response.ok) return response;
    text = await response.text();
  } catch (e) {
    if (e.name === 'AbortError') throw e;
    change({ online: false });
    throw new ApiError(0, t('The broker does not answer.'));
  }
  if (!response.ok) try { problem = JSON.parse(text); } catch { unreachable = response.status >= 502; } // a proxy's own words
  change({ online: !unreachable });
  if (unreachable) throw new ApiError(0, t('The broker does not answer.'));
  if (!response.ok) {
    if (response.status === 401 && problem.error === 'not_authorized' && user && user === shared.user && !headers.Authorization) change({ expired: true }); // nobody has logged in since
    throw new ApiError(response.status, problem.reason || `${response.status} ${response.statusText}`);
  }
  if (method !== 'GET' && !options.quiet) dispatchEvent(new Event('changed'));
  const data = text ? JSON.parse(text, options.exact && exact || undefined) : null;
  return options.tagged ? { data, tag: response.headers.get('ETag') } : data;
}

// useChanged calls f after each change made on these pages.
export function useChanged(f) {
  useLayoutEffect(() => {
    addEventListener('changed', f);
    return () => removeEventListener('changed', f);
  }, []);
}

// usePoll requests a path at intervals while the page is visible, and immediately after each change. It returns the
// latest response as data, and as error the reason why there is no newer one. With an empty path it does nothing.
// options are those of call, and must not change.
export function usePoll(where, seconds = 5, options = {}) {
  const [result, setResult] = useState({});
  useLayoutEffect(() => { // an effect would wait for the next frame
    if (!where) return setResult({});
    let timer, running;
    const poll = async () => {
      clearTimeout(timer);
      if (document.hidden) return;
      if (shared.expired) {
        timer = setTimeout(poll, 1000);
        return;
      }
      running?.abort();
      const own = running = new AbortController();
      try {
        const data = await call('GET', where, undefined, { ...options, signal: own.signal });
        if (own.signal.aborted) return;
        setResult({ where, data });
      } catch (error) {
        if (own.signal.aborted) return;
        setResult(was => ({ where, data: was.data, error }));
      }
      timer = setTimeout(poll, (shared.online ? seconds : 2) * 1000);
    };
    poll();
    document.addEventListener('visibilitychange', poll);
    addEventListener('changed', poll);
    return () => {
      clearTimeout(timer);
      running?.abort();
      document.removeEventListener('visibilitychange', poll);
      removeEventListener('changed', poll);
    };
  }, [where, seconds]);
  return { ...result, old: result.where !== where };
}
