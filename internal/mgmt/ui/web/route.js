// The current address, in the part of the URL after #: /queues/%2F/orders?sort=messages. The paths are RabbitMQ's, so
// that bookmarks work.
import { useLayoutEffect, useState } from './dom.js';

const read = () => {
  const [where, query] = location.hash.replace(/^#\/?/, '').split('?');
  const parts = where.split('/').map(p => { try { return decodeURIComponent(p); } catch { return p; } });
  return { parts, query: new URLSearchParams(query) };
};

// to returns the link to a page.
export const to = (...parts) => '#/' + parts.map(encodeURIComponent).join('/');

const watchers = new Set();
addEventListener('hashchange', () => { // a single listener, so that the page is rendered once
  const here = read();
  for (const set of [...watchers]) set(here);
});

export function useRoute() {
  const [route, set] = useState(read);
  useLayoutEffect(() => { // see useShared
    watchers.add(set);
    return () => watchers.delete(set);
  }, []);
  return route;
}

// setQuery changes query parameters; an empty value removes one. It does not add an entry to the browser's history.
export function setQuery(values) {
  const { query } = read();
  for (const [k, v] of Object.entries(values)) v ? query.set(k, v) : query.delete(k);
  const [where] = location.hash.split('?');
  location.replace((where || '#/') + (query.size ? '?' + query : ''));
}
