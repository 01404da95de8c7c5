// List preferences: the selected namespace (per tab), the pinned jobs (per browser), and nomadd's own rows.
import {h} from '../core/dom.js';
import {plural} from '../core/format.js';
import {parameter, setParameters} from '../core/router.js';
import {capability, has} from '../core/session.js';
import {drawNow, state} from '../core/store.js';
import {choice} from './widgets.js';

const NAMESPACE = 'nomadd.namespace', PINS = 'nomadd.pins';

/** The selected namespace, or '' for all. The URL's parameter overrides the tab's stored choice. */
const chosen = () => (parameter('namespace') || sessionStorage.getItem(NAMESPACE) || '').replace('*', '');

/** The namespace that a form proposes: the selected one, or else another in which the token has the capability. */
export const proposedNamespace = needed => [chosen(), 'default', ...Object.keys(state.overview.Rights.Namespaces)]
  .find(Namespace => Namespace && has(capability({Namespace}, needed))) ?? 'default';

export function inNamespace(rows) {
  const name = chosen();
  return (rows ?? []).filter(row => !name || row.Namespace === name);
}

/** The namespace menu for `rows`. Shown if there are several namespaces, or if one is selected. */
export function namespaceMenu(rows) {
  const names = [...new Set([...(rows ?? []).map(row => row.Namespace), chosen()].filter(Boolean))].sort();
  return (names.length > 1 || chosen() !== '') &&
    choice('Namespace', chosen(), [['', 'All namespaces'], ...names.map(name => [name, name])], namespace => {
      sessionStorage.setItem(NAMESPACE, namespace);
      setParameters({namespace});
    });
}

const pins = () => new Set(localStorage.getItem(PINS)?.split('\n'));
const pinKey = job => `${job.ID}@${job.Namespace}`;
export const isPinned = job => pins().has(pinKey(job));

export function togglePin(job) {
  const all = pins();
  if (!all.delete(pinKey(job))) all.add(pinKey(job));
  localStorage.setItem(PINS, [...all].join('\n'));
  drawNow();
}

export function pinnedFirst(jobs) {
  const all = pins();
  return [...jobs].sort((a, b) => all.has(pinKey(b)) - all.has(pinKey(a)));
}

/** Whether nomadd keeps this variable for itself: below nomadd/, or beside its own jobs. */
export const isInternalVariable = ({Path, Namespace}) => Path.startsWith('nomadd/') ||
  !Path.startsWith('nomad/') && state.overview.Jobs.some(job => job.IsInternal && job.Namespace === Namespace);

/** Whether this is one of nomadd's own jobs, and nothing is wrong with it. */
export const isQuietJob = job => job.IsInternal && job.State === 'running' && !isPinned(job) &&
  !state.overview.Verdicts.some(each => each.JobID === job.ID && each.Namespace === job.Namespace);

/**
 * Leaves nomadd's own rows out of a list, unless the user searches or asks for them. Returns the rows to show, and the
 * button that goes below them.
 */
export function usersFirst(all, isInternal, noun) {
  const users = all.filter(row => !isInternal(row)), own = all.filter(isInternal);
  const isTheirNamespace = !users.length && !['', 'default'].includes(chosen());
  if (!own.length || parameter('search') || isTheirNamespace) return {rows: all};
  const isOpen = Boolean(parameter('internal'));
  return {
    rows: isOpen ? [...users, ...own] : users,
    more: h('button.internal', {'aria-expanded': isOpen, onclick: () => setParameters({internal: !isOpen})},
      `${isOpen ? 'Hide' : 'Show'} ${plural(own.length, noun)} of nomadd itself`),
  };
}
