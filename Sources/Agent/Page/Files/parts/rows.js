// The job and node tables, used on the overview page and on the list pages.
import {h} from '../core/dom.js';
import {bytes, capital, cores, megabytes, megahertz, number, relative} from '../core/format.js';
import {jobLink, nodeLink, serviceLink} from '../core/router.js';
import {jobRow} from '../core/live.js';
import {has} from '../core/session.js';
import {state} from '../core/store.js';
import {toReadLogs} from './actions.js';
import {isPinned} from './scope.js';
import {added, samples, strain, useCell} from './usage.js';
import {anchor, loaded, quiet, spoken, squares, status, table, tag} from './widgets.js';

export const JOB_TONES = {
  failing: 'bad', degraded: 'warn', deploying: 'busy', starting: 'busy', running: 'good', waiting: 'idle',
  complete: 'good', stopped: 'idle',
};

/** The displayed state of a job or child job in the overview, as `[tone, word]`. */
export function jobState({ID, Namespace, State, JobID: isRun, Unplaced, Failing, IsParameterized, NextAt}) {
  const awaits = kind => State === 'deploying' && state.overview.Verdicts.some(each =>
    each.JobID === ID && each.Namespace === Namespace && each.Actions.some(action => action.Kind === kind));
  if (awaits('promote')) return ['busy', 'to promote'];
  if (awaits('resume')) return ['warn', 'paused'];
  // An overview with limits may come from Nomad's servers, whose lists do not tell the next launch.
  const plan = NextAt > 0 || state.overview.Limits ? 'scheduled' : 'not scheduled';
  if (State === 'waiting') return ['idle', IsParameterized ? 'on demand' : plan];
  const word = State !== 'failing' ? State : isRun ? 'failed' : Unplaced > 0 && !Failing ? 'unplaced' : State;
  return [JOB_TONES[State] ?? 'idle', word];
}

export function jobStatus(job) {
  const [tone, word] = jobState(job);
  return status(tone, capital(word));
}

/** A sort key that puts the worst job state first. */
export const urgency = job => Object.keys(JOB_TONES).indexOf(job.State);

/** "2/3", or "3/3 +1" with a canary. */
const runningOf = ({Running, Wanted}) => `${number(Math.min(Running, Wanted))}/${number(Wanted)}` +
  (Running > Wanted ? ` +${number(Running - Wanted)}` : '');

export const jobKind = job => job.IsPeriodic ? 'periodic' : job.IsParameterized ? 'parameterized' : job.Type;

/** A service without a port is registered with 0, and is only a name for its address. */
export const hostAndPort = (host, port) => port ? `${host.includes(':') ? `[${host}]` : host}:${port}` : host;

/**
 * Renders an address, as a link if its port or one of `words` (port label, tags, check protocol) suggests HTTP. Tasks
 * choose their own addresses, so only a well-formed host and port becomes a link.
 */
export function addressView(address, words = []) {
  const says = scheme => words.some(word => new RegExp(`(^|[^a-z])${scheme}([^a-z]|$)`, 'i').test(word));
  const scheme = /:8?443$/.test(address) || words.includes('https') ? 'https'
    : (/:(80|8080)$/.test(address) || says('http')) && 'http';
  if (!scheme || !/^([\w.-]+|\[[\da-f:.]+\]):\d+$/i.test(address)) return h('code.place', address);
  return h('a.address', {href: `${scheme}://${address}/`, target: '_blank', rel: 'noopener noreferrer'}, address);
}

/** The URLs of the ingress come from job files, so each is validated. */
const isOrigin = url => /^https?:\/\/[a-z\d.-]+(:\d+)?$/i.test(url);

/** One of a job's `Names`, as a link if it has a URL. */
export const nameLink = ({Name, URL}, kind) => !isOrigin(URL) ? h('strong', Name)
  : h('a', {class: kind, href: `${URL}/`, target: '_blank', rel: 'noopener noreferrer'}, Name);

/** Links to a job's ingress URLs. */
export const publicLinks = row => (row?.URLs ?? []).filter(isOrigin)
  .map(url => h('a.address.public', {href: `${url}/`, target: '_blank', rel: 'noopener noreferrer'}, url));

/** Protocol hints for `addressView`: the port's label and the protocols of its HTTP checks. */
function portWords({Job, TaskGroup}, label) {
  const group = Job?.TaskGroups.find(each => each.Name === TaskGroup);
  const services = [group, ...group?.Tasks ?? []].flatMap(each => each?.Services ?? []);
  const checks = services.flatMap(service => (service.Checks ?? [])
    .filter(check => check.Type === 'http' && (check.PortLabel || service.PortLabel) === label));
  return [label, ...checks.map(check => check.Protocol || 'http')];
}

/** Renders a port of a full allocation (not a list stub). It can be a link only while the allocation runs. */
export function portView(allocation, {Label, HostIP, Value}) {
  const address = hostAndPort(HostIP, Value);
  return allocation.ClientStatus === 'running' ? addressView(address, portWords(allocation, Label))
    : h('code.place', address);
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
    job.State === 'complete' ? `${number(Complete)} done` : runningOf(job));
}

/** The jobs, each with `Use` if all its running instances have a sample: a part would be taken for the whole. */
function withUse(jobs) {
  const tasks = Map.groupBy(samples('*'), task => `${task.ParentID || task.JobID}@${task.Namespace}`);
  return jobs.map(job => {
    const all = added(tasks.get(job.Key) ?? []);
    return {...job, Use: all.Instances > 0 && all.Instances >= job.Running ? all : null};
  });
}

export const jobTable = (jobs, {size, isBrief}) => table('Jobs', withUse(jobs), [
  {title: 'Job', order: job => job.ID, cell: job => [
    anchor(jobLink(job), job.ID), job.Namespace !== 'default' && tag(job.Namespace),
    isPinned(job) && tag('pinned'), jobKind(job) !== 'service' && h('small', jobKind(job)),
  ]},
  {title: 'State', order: urgency, cell: jobStatus},
  {title: 'Instances', order: job => job.Running, cell: instances},
  !isBrief && {title: 'Version', class: 'number minor', cell: job => `v${job.Version}`},
  !isBrief && {title: 'CPU', class: 'number minor', order: job => job.Use?.CPU ?? 0, cell: ({Use, CPU}) =>
    Use ? useCell(cores(Use.CPU), cores(Use.CPUReserved)) : CPU > 0 && useCell(null, megahertz(CPU))},
  {title: 'Memory', class: 'number minor', order: job => job.Use?.Memory ?? 0, cell: ({Use, MemoryMB}) =>
    Use ? useCell(bytes(Use.Memory), bytes(Use.MemoryReserved), Use.tone)
      : MemoryMB > 0 && useCell(null, megabytes(MemoryMB))},
  {title: 'Services', cell: job => publicLinks(job)[0] ??
    job.Services.slice(0, 2).map(({Name}) => h('a.address', {href: serviceLink(Name, job.Namespace)}, Name))},
  {title: '', class: 'end', cell: job => has(toReadLogs(job)) &&
    h('a.more', {href: jobLink(job, 'logs')}, 'Logs', spoken(` of ${job.ID}`))},
], {key: job => job.Key, size, none: 'No jobs'});

/** The jobs that use a volume or a variable, from the result of `jobsWhere`. */
export const users = (result, none) => loaded(result, jobs => table('Jobs', jobs ?? [], [
  {title: 'Job', cell: job => anchor(jobLink(job), job.ID)},
  {title: 'State', cell: job => jobRow(job) && jobStatus(jobRow(job))},
], {none}));

export function nodeStatus(node) {
  // Only a leader tracks heartbeats, so without one the status may be stale.
  if (node.Status === 'ready' && state.overview.Cluster.State !== 'ready') return status('idle', 'Was ready');
  if (node.Status !== 'ready') return status(node.Status === 'down' ? 'bad' : 'warn', capital(node.Status));
  if (node.IsSilent) return status('warn', 'Not answering');
  if (node.IsDraining) return status('busy', 'Draining');
  return node.IsEligible ? status('good', 'Ready') : status('idle', 'Ineligible');
}

/** Each is `[title, member of Amounts, format]`. */
export const RESOURCES = [['CPU', 'CPU', megahertz], ['Memory', 'MemoryMB', megabytes], ['Disk', 'DiskMB', megabytes]];

/** Shows MHz as cores of this node, if their speed is known. */
export const cpuFormat = node => node?.CoreMHz ? amount => cores(amount / node.CoreMHz) : megahertz;

/** One bar for a resource: the pale part is reserved by instances, and the solid line is in use on the whole node. */
export function meter({Total, Reserved, Used}, [, name, format]) {
  const share = amounts => Math.min(100, 100 * amounts[name] / (Total[name] || 1));
  const words = show => `${Used ? `${show(Used)} used, ` : ''}${show(Reserved)} reserved`;
  const title = `${words(amounts => format(amounts[name]))}, of ${format(Total[name])}`;
  return h('.meter', {title, class: share(Reserved) > 90 && 'full'},
    h('.bar', {class: Used && strain(share(Used) / 100)}, h('i.reserved', {style: {width: `${share(Reserved)}%`}}),
      Used && h('i.used', {style: {width: `${share(Used)}%`}})),
    h('small', words(amounts => `${Math.round(share(amounts))}%`)));
}

/** A large figure of what is in use on whole nodes, or of what is reserved if that is not known. */
export function resourceTile(amounts, resource) {
  const {Total, Reserved, Used} = amounts, [title, name, format] = resource;
  const tone = Used && strain(Used[name] / (Total[name] || 1));
  return h('.card.tile', h('h2', title, h('small', format(Total[name]))),
    h('p', h('strong', {class: tone}, format((Used ?? Reserved)[name])),
      Used ? ` used, ${format(Reserved[name])} reserved` : ' reserved'), meter(amounts, resource));
}

export const legend = () => h('.legend', {'aria-hidden': true},
  ['used', 'reserved'].map(name => h('span', h('i', {class: name}), name)));

export const nodeTable = (nodes, {size, isBrief}) => table('Hosts', nodes, [
  {title: 'Host', order: node => node.Name, cell: node => anchor(nodeLink(node.ID), node.Name)},
  {title: 'State', order: node => `${node.Status} ${!node.IsDraining} ${node.IsEligible}`, cell: nodeStatus},
  !isBrief && {title: 'Version', order: node => node.NomaddVersion ?? '', class: 'minor',
    cell: node => node.NomaddVersion ?? `Nomad ${node.Version}`},
  !isBrief && {title: 'Place', order: node => `${node.Datacenter} ${node.Pool}`, class: 'minor',
    cell: node => h('span.count', node.Address, h('small', node.Datacenter),
      node.Pool !== 'default' && tag(node.Pool))},
  RESOURCES.slice(0, isBrief ? 2 : 3).map(resource => ({
    title: resource[0], class: 'wide', order: node => node.Free[resource[1]],
    cell: node => node.Status !== 'down' && meter(node, resource),
  })),
  {title: 'Instances', class: 'number', order: node => node.Allocations, cell: node => number(node.Allocations)},
].flat(), {size, none: 'No hosts'});
