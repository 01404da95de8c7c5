// URLs and navigation. Paths match those of Nomad's web UI, below any prefix that a proxy puts before /ui/.
import {drawNow, state} from './store.js';

/** The URL of the overview page, with a trailing slash. */
export const root = new URL('..', import.meta.url);

/** Adds parameters to a path, leaving out the empty ones. */
export function withQuery(path, parameters = {}) {
  const pairs = Object.entries(parameters).filter(([, value]) => value != null && value !== '' && value !== false);
  return pairs.length ? `${path}?${new URLSearchParams(pairs)}` : path;
}

/** A template tag for paths that encodes each interpolated value as one segment. */
export const path = (texts, ...values) => String.raw({raw: texts}, ...values.map(encodeURIComponent));

export const joined = names => names.map(encodeURIComponent).join('/');
export const link = (place = '', parameters) => root.pathname + withQuery(place, parameters);
export const jobLink = ({ID, Namespace}, tab = '', parameters) =>
  link(path`jobs/${ID}@${Namespace}` + (tab && `/${tab}`), parameters);
export const allocationLink = (id, tab = '', parameters) =>
  link(path`allocations/${id}` + (tab && `/${tab}`), parameters);
export const nodeLink = id => link(path`clients/${id}`);
export const serviceLink = (name, namespace) => link(path`services/${name}@${namespace}`);
export const variableLink = ({Path, Namespace}) => link(`variables/var/${joined(Path.split('/'))}@${Namespace}`);
export const volumeLink = ({ID, Namespace}) => link(path`storage/volumes/dynamic/${ID}@${Namespace}`);

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    // A stray percent sign stands for itself.
    return text;
  }
}

/** The segments of the current URL below the root. */
export const segments = () => location.pathname.slice(root.pathname.length).split('/').filter(Boolean).map(decoded);
export const parameter = name => new URLSearchParams(location.search).get(name) ?? '';

/** Splits "web@default" into ID and namespace. */
export function qualified(text) {
  const [, ID, Namespace] = text.match(/^(.*)@([\w-]+)$/s) ?? [text, text, parameter('namespace') || 'default'];
  return {ID, Namespace};
}

/** Moves keyboard and screen reader focus to the start of the main content. */
export const focusContent = () => document.querySelector('main').focus({preventScroll: true});

/** Shows another page. `replaces` keeps the current one out of the history. */
export function go(address, replaces = false) {
  history[replaces ? 'replaceState' : 'pushState'](null, '', address);
  state.isPageChosen ||= !replaces;
  state.dialog = null;
  drawNow();
  if (replaces) return;
  scrollTo(0, 0);
  focusContent();
}

/** Stores filters in the URL, so that they survive sharing the link and navigating back. */
export function setParameters(values) {
  go(withQuery(location.pathname, {...Object.fromEntries(new URLSearchParams(location.search)), ...values}), true);
}

addEventListener('popstate', () => {
  state.isPageChosen = false;
  state.dialog = null;
  drawNow();
});

addEventListener('click', event => {
  const anchor = event.target.closest('a[href]');
  if (!anchor || event.defaultPrevented || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
  if (anchor.target || !anchor.href.startsWith(root.href)) return;
  event.preventDefault();
  go(anchor.href);
});
