// List preferences: the selected namespace (per tab) and the pinned jobs (per browser).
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
