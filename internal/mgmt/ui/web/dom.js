// The rendering functions for all pages: Preact, its hooks, and html`<div>…</div>`. Values inserted into such a
// template are always escaped.
import { h } from './lib/preact.js';
import htm from './lib/htm.js';

export { render } from './lib/preact.js';
export { useErrorBoundary, useState, useEffect, useLayoutEffect, useRef } from './lib/hooks.js';
export const html = htm.bind(h);
