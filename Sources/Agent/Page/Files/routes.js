// Maps URLs to pages. A URL of Nomad's web UI that has no page here leads to the closest equivalent.
import {load} from './core/api.js';
import {h} from './core/dom.js';
import {allocationLink, go, jobLink, joined, link, parameter, path, qualified, segments} from './core/router.js';
import {redraw} from './core/store.js';
import {account} from './pages/account.js';
import {jobs, nodes, overview} from './pages/overview.js';
import {button, empty, heading, linkButton, loaded} from './parts/widgets.js';

/** The lazily loaded page modules. An entry is undefined while loading, and null if loading failed. */
const modules = new Map();

function fetchModule(name) {
  if (modules.has(name)) return;
  modules.set(name, undefined);
  import(`./pages/${name}.js`).catch(() => null).then(module => {
    modules.set(name, module);
    redraw();
  });
}

/** Prefetches all page modules, so that pages open at once, even if the agent becomes unreachable. */
export const fetchPages = () =>
  ['job', 'allocation', 'node', 'servers', 'run', 'https', 'services', 'variables', 'volumes', 'history']
    .forEach(fetchModule);

const page = (module, view = module) => (...names) => {
  fetchModule(module);
  if (modules.get(module) !== null) return modules.get(module)?.[view](...names);
  return empty('This page could not be loaded', button(() => location.reload(), 'Try again'));
};

const redirect = place => (...names) => {
  const address = place(...names);
  queueMicrotask(() => go(address, true));
};

/** Evaluations and deployments have no pages of their own, so redirect to their job's history. */
const toHistory = kind => id => loaded(load(path`${kind}/${id}`),
  redirect(found => jobLink({ID: found.JobID, Namespace: found.Namespace}, `${kind}s`)));

function shellAddress(job, group, task) {
  const allocation = parameter('allocation');
  return allocation ? allocationLink(allocation, 'shell', {task}) : jobLink(qualified(job));
}

/** `:` matches one segment and `*` all the rest; they become the view's arguments. The first match wins. */
const ROUTES = [
  ['', overview],
  ['jobs', jobs],
  ['jobs/run/*', page('run')],
  ['jobs/:/edit', page('run', 'edit')],
  ['jobs/:/services/:', redirect((job, name) => link(path`services/${name}@${qualified(job).Namespace}`))],
  ['jobs/:/*', page('job')],
  ['allocations', redirect(() => link('jobs'))],
  ['allocations/:/fs/*', (id, ...rest) => page('allocation')(id, 'fs', ...rest)],
  ['allocations/:/:/logs', redirect((id, task) => allocationLink(id, 'logs', {task}))],
  ['allocations/:/:/fs/*', redirect((id, ...rest) => allocationLink(id, `fs/${joined(rest)}`))],
  ['allocations/:/*', page('allocation')],
  ['exec/:/*', redirect(shellAddress)],
  ['evaluations', () => parameter('currentEval') ? toHistory('evaluation')(parameter('currentEval')) : jobs()],
  ['evaluations/:', toHistory('evaluation')],
  ['deployments/:', toHistory('deployment')],
  ['clients', nodes],
  ['topology', nodes],
  ['clients/:/*', page('node')],
  ['servers/*', page('servers')],
  ['history', page('history')],
  ['https', page('https')],
  ['public', page('services', 'publicPage')],
  ['services', page('services')],
  ['services/:', page('services', 'service')],
  ['variables/var/:/*', page('variables', 'variable')],
  ['variables/path/*', redirect((...names) => link('variables', {search: names.join('/')}))],
  ['variables/*', page('variables')],
  ['storage/volumes/dynamic/:', page('volumes', 'volume')],
  ['storage/volumes/csi/:', page('volumes', 'csiVolume')],
  ['storage/*', page('volumes')],
  ['csi/*', page('volumes')],
  ['settings/*', account],
];

/** The segments that the pattern's wildcards capture, or null if it does not match. */
function match(pattern, names) {
  const parts = pattern.split('/').filter(Boolean), isOpen = parts.at(-1) === '*';
  if (isOpen) parts.pop();
  if (isOpen ? names.length < parts.length : names.length !== parts.length) return null;
  if (parts.some((part, index) => part !== ':' && part !== names[index])) return null;
  return names.filter((_, index) => index >= parts.length || parts[index] === ':');
}

export function currentPage() {
  for (const [pattern, view] of ROUTES) {
    const names = match(pattern, segments());
    if (names) return view(...names);
  }
  return [
    heading({title: 'No such page'}),
    empty('There is nothing at this address', h('p', 'Policies and roles are managed with nomad acl.'),
      linkButton(link(), 'Go to the overview')),
  ];
}
