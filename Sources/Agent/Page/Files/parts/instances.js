// The allocations of a job or a node. The worst state of an allocation's tasks is its own.
import {literal, load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {byName, capital, number, short, sum} from '../core/format.js';
import {allocationLink, jobLink, nodeLink, parameter} from '../core/router.js';
import {capability, has} from '../core/session.js';
import {change, keep} from '../core/store.js';
import {toReadLogs} from './actions.js';
import {anchor, filterChoice, filterField, filtered, loaded, section, spoken, status, table, tag, when}
  from './widgets.js';

/** Of more allocations than this, the servers choose so many. */
const MANY = 200;
const RANK = ['bad', 'warn', 'busy', 'good', 'idle'];

export const hasEnded = allocation => ['complete', 'failed', 'lost'].includes(allocation.ClientStatus);
const isCurrent = allocation => allocation.DesiredStatus === 'run' ? !allocation.NextAllocation : !hasEnded(allocation);
export const lastEvent = task => task.Events?.at(-1);

/** `[tone, word]`. */
export function taskState(task) {
  if (task.Failed) return ['bad', 'Failed'];
  if (task.State === 'running') return ['good', 'Running'];
  if (task.State === 'dead') return ['idle', 'Ended'];
  const event = lastEvent(task);
  return event?.Type === 'Restarting' && event.StartDelay > 0 ? ['bad', 'Crashing'] : ['busy', 'Starting'];
}

export function allocationState(allocation) {
  const {ClientStatus, DesiredStatus, TaskStates, DeploymentStatus} = allocation;
  if (ClientStatus === 'complete') return ['idle', DesiredStatus === 'run' ? 'Complete' : 'Stopped'];
  if (hasEnded(allocation)) return ['bad', capital(ClientStatus)];
  if (ClientStatus === 'unknown') return ['warn', 'Unknown'];
  if (DesiredStatus !== 'run') return ['busy', 'Stopping'];
  const worst = Object.values(TaskStates ?? {}).map(taskState).find(([tone]) => tone === 'bad');
  if (worst || ClientStatus === 'pending') return worst ?? ['busy', 'Starting'];
  return DeploymentStatus?.Healthy === false ? ['warn', 'Unhealthy'] : ['good', 'Running'];
}

function tasks(allocation) {
  const all = Object.entries(allocation.TaskStates ?? {});
  const restarts = sum(all, ([, task]) => task.Restarts);
  return all.length > 0 && [
    all.map(([name, task]) => {
      const [tone, word] = taskState(task);
      return h('span.task', {class: tone, title: `${word}: ${lastEvent(task)?.DisplayMessage ?? ''}`},
        name, tone === 'good' || all.length === 1 ? spoken(` ${word}`) : ` (${word.toLowerCase()})`);
    }),
    restarts > 0 && h('small', `restarted ${number(restarts)}×`),
  ];
}

const VIEWS = {
  '': {text: 'Current', test: isCurrent, filter: 'DesiredStatus == "run" and NextAllocation == ""'},
  pending: {text: 'Pending', test: each => each.ClientStatus === 'pending', filter: 'ClientStatus == "pending"'},
  failed: {
    text: 'Failed or lost', test: each => ['failed', 'lost'].includes(each.ClientStatus),
    filter: '(ClientStatus == "failed" or ClientStatus == "lost")',
  },
  all: {text: 'All, with earlier ones', test: () => true},
};

/** The filter field's text as it was when typing last paused: each new one has the servers read every allocation. */
function settledSearch() {
  const typed = parameter('search'), search = keep('settled search', () => ({typed, text: typed}));
  if (search.typed !== typed) {
    search.typed = typed;
    clearTimeout(search.timer);
    search.timer = setTimeout(() => change(search, {text: typed}), 300);
  }
  return search.text;
}

function boundedPath({member, value, namespace}, view) {
  const words = settledSearch().split(/\s+/).filter(Boolean).map(word =>
    `(${['Name', 'NodeName', 'ID'].map(name => `${name} contains ${literal(word)}`).join(' or ')})`);
  const filter = [`${member} == ${literal(value)}`, view.filter, ...words].filter(Boolean).join(' and ');
  return within({Namespace: namespace}, 'allocations', {filter, per_page: MANY, reverse: true});
}

const columns = isOfJob => [
  {title: 'Instance', order: each => each.Name, cell: each => [
    anchor(allocationLink(each.ID), isOfJob ? each.Name.slice(each.JobID.length + 1) : each.Name),
    h('small.mono', short(each.ID)), each.DeploymentStatus?.Canary && tag('canary', 'busy'),
  ]},
  {title: 'State', order: each => RANK.indexOf(allocationState(each)[0]),
    cell: each => status(...allocationState(each))},
  {title: 'Tasks', cell: tasks},
  isOfJob
    ? {title: 'Node', order: each => each.NodeName, cell: each => anchor(nodeLink(each.NodeID), each.NodeName)}
    : {title: 'Job', cell: each => anchor(jobLink({ID: each.JobID, Namespace: each.Namespace}), each.JobID)},
  {title: 'Version', class: 'number', cell: each => `v${each.JobVersion ?? each.Job?.Version ?? 0}`},
  {title: 'Created', class: 'number minor', order: each => each.CreateTime, cell: each => when(each.CreateTime)},
  {title: '', class: 'end', cell: each => [
    has(toReadLogs(each)) && h('a.more', {href: allocationLink(each.ID, 'logs')}, 'Logs', spoken(` of ${each.Name}`)),
    each.ClientStatus === 'running' && has(capability(each, 'alloc-exec')) &&
      h('a.more', {href: allocationLink(each.ID, 'shell')}, 'Shell', spoken(` in ${each.Name}`)),
  ]},
];

/**
 * The section with the allocations whose `member` is `value`. `path` lists them all, and is used if `count` is small.
 */
export function instanceSection(title, source) {
  const view = Object.hasOwn(VIEWS, parameter('show')) ? VIEWS[parameter('show')] : VIEWS[''];
  const isLarge = source.count > MANY;
  const result = load(isLarge ? boundedPath(source, view) : source.path, source.stamp);
  const controls = [
    filterField('Filter instances'),
    filterChoice('Which instances', 'show', Object.entries(VIEWS).map(([value, {text}]) => [value, text])),
  ];
  return section(title, controls, loaded(result, all => {
    const rows = filtered((all ?? []).filter(view.test), each => `${each.Name} ${each.NodeName} ${each.ID}`)
      .sort((a, b) => byName(a.Name, b.Name) || b.CreateIndex - a.CreateIndex);
    return [
      table(title, rows, columns(source.member === 'JobID'), {none: 'No instances'}),
      isLarge && all.length >= MANY &&
        h('p.note', `These are ${MANY} of about ${number(source.count)}. The filter searches all of them.`),
    ];
  }));
}
