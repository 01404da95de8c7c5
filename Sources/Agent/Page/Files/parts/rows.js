// The overview's jobs and nodes as tables, for the first screen and for their own pages.
import {h} from '../core/dom.js';
import {capital, megabytes, megahertz, number, relative} from '../core/format.js';
import {jobLink, nodeLink} from '../core/router.js';
import {jobRow} from '../core/live.js';
import {has} from '../core/session.js';
import {state} from '../core/store.js';
import {toReadLogs} from './actions.js';
import {anchor, loaded, quiet, spoken, squares, status, table, tag} from './widgets.js';

export const JOB_TONES = {
  failing: 'bad', degraded: 'warn', deploying: 'busy', starting: 'busy', running: 'good', waiting: 'idle',
  complete: 'good', stopped: 'idle',
};

/** For a job or a run of the overview. The word says how it fails, or that it waits for a person. */
export function jobStatus({ID, Namespace, State, JobID: isRun, Unplaced, Failing}) {
  const awaits = kind => State === 'deploying' && state.overview.Verdicts.some(each =>
    each.JobID === ID && each.Namespace === Namespace && each.Actions.some(action => action.Kind === kind));
  if (awaits('promote')) return status('busy', 'To promote');
  if (awaits('resume')) return status('warn', 'Paused');
  const word = State !== 'failing' ? State : isRun ? 'failed' : Unplaced > 0 && !Failing ? 'unplaced' : State;
  return status(JOB_TONES[State] ?? 'idle', capital(word));
}

/** "2/3", or "3/3 +1" with a canary. */
export const runningOf = ({Running, Wanted}, between) => number(Math.min(Running, Wanted)) + between + number(Wanted) +
  (Running > Wanted ? ` +${number(Running - Wanted)}` : '');

export const jobKind = job => job.IsPeriodic ? 'periodic' : job.IsParameterized ? 'parameterized' : job.Type;

/** Only what looks like a host and a port becomes a link: a task chooses its own address. */
export function addressLink(address) {
  if (!/^([\w.-]+|\[[\da-f:.]+\]):\d+$/i.test(address)) return h('code', address);
  return h('a.address', {href: `http://${address}/`, target: '_blank', rel: 'noopener noreferrer'}, address);
}

function instances(job) {
  if (job.IsPeriodic || job.IsParameterized) {
    const failed = job.Runs.filter(run => run.State === 'failing').length;
    if (!job.Runs.length) return quiet('No runs yet');
    return h('span.count', h('span.squares.runs', {'aria-hidden': true},
      job.Runs.slice(0, 8).reverse().map(run => h('i', {class: JOB_TONES[run.State]}))),
    failed ? `${failed} of ${job.Runs.length} failed` : relative(job.Runs[0].At));
  }
  if (job.State === 'stopped') return null;
  const {Running, Starting, Failing, Unplaced, Complete} = job;
  return h('span.count', squares({good: Running, busy: Starting, bad: Failing, idle: Complete, missing: Unplaced}),
    job.State === 'complete' ? `${number(Complete)} done` : runningOf(job, '/'));
}

export const jobTable = (jobs, {size, isBrief}) => table('Jobs', jobs, [
  {title: 'Job', order: job => job.ID, cell: job => [
    anchor(jobLink(job), job.ID), job.Namespace !== 'default' && tag(job.Namespace),
    jobKind(job) !== 'service' && h('small', jobKind(job)),
  ]},
  {title: 'State', order: job => Object.keys(JOB_TONES).indexOf(job.State), cell: jobStatus},
  {title: 'Instances', order: job => job.Running, cell: instances},
  !isBrief && {title: 'Version', class: 'number minor', cell: job => `v${job.Version}`},
  !isBrief && {title: 'CPU', class: 'number minor', order: job => job.CPU,
    cell: job => job.CPU > 0 && megahertz(job.CPU)},
  {title: 'Memory', class: 'number minor', order: job => job.MemoryMB,
    cell: job => job.MemoryMB > 0 && megabytes(job.MemoryMB)},
  {title: 'Address', cell: job => job.Services.length > 0 && addressLink(job.Services[0].Address)},
  {title: '', class: 'end', cell: job => has(toReadLogs(job)) &&
    h('a.more', {href: jobLink(job, 'logs')}, 'Logs', spoken(` of ${job.ID}`))},
], {key: job => job.Key, size, none: 'No jobs'});

/** The jobs that use a volume or a variable, from the result of `jobsWhere`. */
export const users = (result, none) => loaded(result, jobs => table('Jobs', jobs ?? [], [
  {title: 'Job', cell: job => anchor(jobLink(job), job.ID)},
  {title: 'State', cell: job => jobRow(job) && jobStatus(jobRow(job))},
], {none}));

export function nodeStatus(node) {
  if (node.Status !== 'ready') return status(node.Status === 'down' ? 'bad' : 'warn', capital(node.Status));
  if (node.IsDraining) return status('busy', 'Draining');
  return node.IsEligible ? status('good', 'Ready') : status('idle', 'Ineligible');
}

/** Each is `[title, member of Amounts, format]`. */
export const RESOURCES = [['CPU', 'CPU', megahertz], ['Memory', 'MemoryMB', megabytes], ['Disk', 'DiskMB', megabytes]];

/** One bar for a resource: the pale part is reserved by allocations, the solid line is in use, the rest is free. */
export function meter({Total, Reserved, Free, Used}, [, name, format]) {
  const share = amount => Math.min(100, 100 * amount / (Total[name] || 1));
  const words = `${Used ? `${format(Used[name])} used, ` : ''}${format(Reserved[name])} reserved, `;
  return h('.meter', {title: `${words}${format(Free[name])} free`, class: share(Reserved[name]) > 90 && 'full'},
    h('.bar', h('i.reserved', {style: {width: `${share(Reserved[name])}%`}}),
      Used && h('i.used', {style: {width: `${share(Used[name])}%`}})),
    h('small', spoken(words), `${format(Free[name])} free`));
}

export const legend = () => h('.legend', {'aria-hidden': true},
  ['used', 'reserved', 'free'].map(name => h('span', h('i', {class: name}), name)));

export const nodeTable = (nodes, {size, isBrief}) => table('Nodes', nodes, [
  {title: 'Node', order: node => node.Name, cell: node => anchor(nodeLink(node.ID), node.Name)},
  {title: 'State', order: node => `${node.Status} ${!node.IsDraining} ${node.IsEligible}`, cell: nodeStatus},
  !isBrief && {title: 'Place', order: node => `${node.Datacenter} ${node.Pool}`, class: 'minor',
    cell: node => h('span.count', node.Address, h('small', node.Datacenter),
      node.Pool !== 'default' && tag(node.Pool))},
  RESOURCES.slice(0, isBrief ? 2 : 3).map(resource => ({
    title: resource[0], class: 'wide', order: node => node.Free[resource[1]],
    cell: node => node.Status !== 'down' && meter(node, resource),
  })),
  {title: 'Allocations', class: 'number', order: node => node.Allocations, cell: node => number(node.Allocations)},
].flat(), {size, none: 'No nodes'});
