// The allocation table of a job or a node. An allocation shows the worst state among its tasks.
import {every, literal, load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {byName, bytes, capital, instanceName, megabytes, megahertz, number, short, sum} from '../core/format.js';
import {jobRow, nodeRow} from '../core/live.js';
import {allocationLink, jobLink, nodeLink, parameter, path} from '../core/router.js';
import {capability, has} from '../core/session.js';
import {settled} from '../core/store.js';
import {toReadLogs} from './actions.js';
import {portView} from './rows.js';
import {MEASURES, added, samples, useCell} from './usage.js';
import {anchor, filterChoice, filterField, filtered, loaded, section, spoken, status, table, tag, when}
  from './widgets.js';

/** Above this many allocations, filtering happens on the servers, which return at most this many. */
const MANY = 200;
/** Usage and ports are fetched per instance only if at most this many are running. */
const FEW = 10;
const RANK = ['bad', 'warn', 'busy', 'good', 'idle'];

export const hasEnded = allocation => ['complete', 'failed', 'lost'].includes(allocation.ClientStatus);
const isCurrent = allocation => allocation.DesiredStatus === 'run' ? !allocation.NextAllocation : !hasEnded(allocation);
/** The step of an earlier release, such as its migration, is never stopped, because it has ended by itself. */
const isSuperseded = (allocation, all) => allocation.ClientStatus === 'complete' &&
  all.some(other => other.Name === allocation.Name && other.CreateIndex > allocation.CreateIndex);
export const lastEvent = task => task.Events?.at(-1);

/** A task's state as `[tone, word]`. */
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
  if (ClientStatus === 'unknown' || nodeRow(allocation.NodeID)?.IsSilent) return ['warn', 'Unknown'];
  if (DesiredStatus !== 'run') return ['busy', 'Stopping'];
  const worst = Object.values(TaskStates ?? {}).map(taskState).find(([tone]) => tone === 'bad');
  if (worst || ClientStatus === 'pending') return worst ?? ['busy', 'Starting'];
  if (allocation.ClientDescription?.startsWith('Tasks are running, but ')) return ['bad', 'Unhealthy'];
  if (allocation.FailingChecks?.[0].Kind === 'starting') return ['busy', 'Starting'];
  // An allocation's deployment health is never updated, so check in the overview whether the job has recovered.
  const hasRecovered = () => jobRow({ID: allocation.JobID, Namespace: allocation.Namespace})?.State === 'running';
  return DeploymentStatus?.Healthy === false && !hasRecovered() ? ['warn', 'Unhealthy'] : ['good', 'Running'];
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
  '': {
    text: 'Current', test: (each, _, all) => isCurrent(each) && !isSuperseded(each, all),
    filter: 'DesiredStatus == "run" and NextAllocation == ""',
  },
  pending: {text: 'Pending', test: each => each.ClientStatus === 'pending', filter: 'ClientStatus == "pending"'},
  failed: {
    text: 'Failed or lost', test: each => ['failed', 'lost'].includes(each.ClientStatus),
    filter: '(ClientStatus == "failed" or ClientStatus == "lost")',
  },
  all: {text: 'All, with earlier ones', test: () => true},
};
/** The default view on a node's page. Unlike a job's default view, it omits finished allocations. */
const PRESENT = {
  test: each => !hasEnded(each),
  filter: '(ClientStatus == "pending" or ClientStatus == "running" or ClientStatus == "unknown")',
};

function boundedPath({member, value, namespace}, view) {
  const words = settled('instances', parameter('search')).split(/\s+/).filter(Boolean).map(word =>
    `(${['Name', 'NodeName', 'ID'].map(name => `${name} contains ${literal(word)}`).join(' or ')})`);
  const filter = [`${member} == ${literal(value)}`, view.filter, ...words].filter(Boolean).join(' and ');
  return within({Namespace: namespace}, 'allocations', {filter, per_page: MANY, reverse: true});
}

function hasChecks(whole) {
  const group = whole?.Job?.TaskGroups.find(each => each.Name === whole.TaskGroup);
  return Boolean(group) && [group, ...group.Tasks].some(each => each.Services?.some(({Checks}) => Checks?.length));
}

/** An allocation's latest check results, from its node. Consul's checks are not included. */
function checks(allocation) {
  const {data, error} = load(within(allocation, path`client/allocation/${allocation.ID}/checks`), every(5));
  const all = Object.values(!error && data || {}), passing = all.filter(each => each.Status === 'success').length;
  const tone = passing === all.length ? 'good' : all.some(each => each.Status === 'failure') ? 'bad' : 'busy';
  return all.length > 0 && status(tone, `${passing} of ${all.length}`);
}

/** The address, check and resource usage columns for running instances. */
function liveColumns(rows) {
  const running = rows.filter(each => each.ClientStatus === 'running');
  if (!running.length || running.length > FEW) return [];
  const whole = new Map(running.map(each => [each.ID, load(path`allocation/${each.ID}`, each.JobVersion).data]));
  const usage = (title, reserved, format, used) => ({title, class: 'number', cell(each) {
    const given = Object.values(whole.get(each.ID)?.AllocatedResources?.Tasks ?? {});
    const stats = given.length > 0 && load(within(each, path`client/allocation/${each.ID}/stats`), every(5));
    return stats && [!stats.error && stats.data?.ResourceUsage && used(stats.data.ResourceUsage),
      h('small.limit', `${stats.error || !stats.data ? '' : 'of '}${format(sum(given, reserved))}`)];
  }});
  const ports = each => whole.get(each.ID)?.AllocatedResources?.Shared?.Ports ?? [];
  return [
    running.some(each => ports(each).length) && {title: 'Address', cell: each =>
      ports(each).slice(0, 2).map(port => h('div', portView({...whole.get(each.ID), ClientStatus: 'running'}, port)))},
    running.some(each => hasChecks(whole.get(each.ID))) &&
      {title: 'Checks', cell: each => hasChecks(whole.get(each.ID)) && checks(each)},
    usage('CPU', task => task.Cpu.CpuShares, megahertz, ({CpuStats}) => megahertz(CpuStats?.TotalTicks ?? 0)),
    usage('Memory', task => task.Memory.MemoryMB, megabytes,
      ({MemoryStats}) => bytes(MemoryStats?.RSS || MemoryStats?.Usage || 0)),
  ];
}

/** What each instance on a node uses. One answer of the node covers them all. */
function useColumns(node) {
  const tasks = Map.groupBy(samples('*', {node_id: node}), task => task.AllocID);
  const use = each => added(each.ClientStatus === 'running' && tasks.get(each.ID) || []);
  return MEASURES.map(([name, format]) => tasks.size > 0 && {
    title: name, class: 'number', order: each => -use(each)[name], cell(each) {
      const all = use(each);
      return all.Instances > 0 &&
        useCell(format(all[name]), format(all[`${name}Reserved`]), name === 'Memory' && all.tone);
    },
  });
}

const columns = (isOfJob, rows, source) => [
  {title: 'Instance', order: each => each.Name, cell: each => [
    anchor(allocationLink(each.ID), isOfJob ? each.Name.slice(each.JobID.length + 1) : instanceName(each)),
    h('small.mono', short(each.ID)), each.DeploymentStatus?.Canary && tag('canary', 'busy'),
  ]},
  {title: 'State', order: each => RANK.indexOf(allocationState(each)[0]),
    cell: each => status(...allocationState(each))},
  {title: 'Tasks', cell: tasks},
  isOfJob
    ? {title: 'Host', order: each => each.NodeName, cell: each => anchor(nodeLink(each.NodeID), each.NodeName)}
    : {title: 'Job', cell: each => anchor(jobLink({ID: each.JobID, Namespace: each.Namespace}), each.JobID)},
  ...isOfJob ? liveColumns(rows) : useColumns(source.value),
  {title: 'Version', class: 'number', cell: each => `v${each.JobVersion ?? each.Job?.Version ?? 0}`},
  {title: 'Created', class: 'number minor', order: each => each.CreateTime, cell: each => when(each.CreateTime)},
  {title: '', class: 'end', cell: each => [
    has(toReadLogs(each)) && h('a.more', {href: allocationLink(each.ID, 'logs')}, 'Logs', spoken(` of ${each.Name}`)),
    each.ClientStatus === 'running' && has(capability(each, 'alloc-exec')) &&
      h('a.more', {href: allocationLink(each.ID, 'shell')}, 'Shell', spoken(` in ${each.Name}`)),
  ]},
];

const ROUTINE_EVENTS = ['Received', 'Task Setup'];

function recentEvents(allocations) {
  const events = allocations.flatMap(allocation => Object.entries(allocation.TaskStates ?? {}).flatMap(
    ([task, {Events}]) => (Events ?? []).map(event => ({...event, allocation, task}))))
    .filter(event => !ROUTINE_EVENTS.includes(event.Type)).sort((a, b) => b.Time - a.Time).slice(0, 6);
  return events.length > 0 && h('.events', h('h3', 'Recent events'), h('ol.card.timeline', events.map(
    ({allocation, task, Type, DisplayMessage, Time}) => h('li',
      h('p', anchor(allocationLink(allocation.ID), `${task} on ${allocation.NodeName}`), ` ${DisplayMessage || Type}`),
      when(Time)))));
}

/**
 * The section with the allocations whose `member` is `value`. `path` lists them all, and is used if `count` is small.
 */
export function instanceSection(title, source) {
  const isOfJob = source.member === 'JobID', show = Object.hasOwn(VIEWS, parameter('show')) ? parameter('show') : '';
  const view = show || isOfJob ? VIEWS[show] : PRESENT;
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
      table(title, rows, columns(isOfJob, rows, source), {none: 'No instances'}),
      isLarge && all.length >= MANY &&
        h('p.note', `These are ${MANY} of about ${number(source.count)}. The filter searches all of them.`),
      isOfJob && recentEvents(all ?? []),
    ];
  }));
}
