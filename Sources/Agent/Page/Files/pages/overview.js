// The overview page and the job and node lists. All three use only the data from the overview's socket.
import {h} from '../core/dom.js';
import {capital, cores, number, plural, sum} from '../core/format.js';
import {link, parameter} from '../core/router.js';
import {capability, has, isLimited, lack, visible} from '../core/session.js';
import {state} from '../core/store.js';
import {startJobs, stopJobs, toPlan} from '../parts/actions.js';
import {addNodeButton} from '../parts/admin.js';
import {actionButton} from '../parts/dialog.js';
import {icon} from '../parts/icons.js';
import {RESOURCES, jobKind, jobState, jobTable, legend, nodeTable, resourceTile, urgency}
  from '../parts/rows.js';
import {inNamespace, isQuietJob, namespaceMenu, pinnedFirst, usersFirst} from '../parts/scope.js';
import {activity} from '../parts/timeline.js';
import {verdictList} from '../parts/verdicts.js';
import {anchor, command, empty, filterChoice, filterField, filtered, guarded, heading, hidden, linkButton, notice,
  section, tag, when} from '../parts/widgets.js';

const runButton = () =>
  guarded(lack(toPlan({Namespace: '*'})), {class: 'primary', href: link('jobs/run')}, icon('plus'), 'Run a job');

function noJobs() {
  if (!has(capability({Namespace: '*'}, 'list-jobs', 'read-job'))) return hidden('list-jobs');
  return empty(isLimited() ? visible('No jobs') : 'No jobs yet',
    h('p', 'Paste a job file, or begin with a small one that says hello.'),
    linkButton(link('jobs/run', {sample: true}), 'Try the sample job'),
    h('p', 'For a Compose application, run this in its folder:'), command('nomad deploy'));
}

/** The number of jobs on the overview page. If there are more, unhealthy and recently changed jobs come first. */
const FIRST_JOBS = 15;
const leading = jobs => jobs.length <= FIRST_JOBS ? jobs : [...jobs].sort((a, b) =>
  Math.min(urgency(a), urgency({State: 'running'})) - Math.min(urgency(b), urgency({State: 'running'})) ||
  b.Index - a.Index);

/** Node readiness is unknown without a leader, because only the leader tracks heartbeats. */
const readiness = ({Cluster, Totals}) => Cluster.State === 'ready'
  ? `${number(Totals.ReadyNodes)} of ${plural(Totals.Nodes, 'host')} ready`
  : Totals.Nodes > 0 && `${plural(Totals.Nodes, 'host')}, state unknown`;

export function overview() {
  const {Cluster, Backups, Totals, Verdicts, Jobs, Nodes, Notes, Limits, Index} = state.overview;
  const isReady = Cluster.State === 'ready', readsNodes = has({node: 'read'});
  const volumes = state.overview.VolumeBackups;
  const backedUpAt = Math.max(volumes?.StateAt ?? 0, ...Backups.map(backup => backup.At));
  const {rows, more} = usersFirst(inNamespace(Jobs), isQuietJob, 'job');
  const folded = Jobs.filter(job => isQuietJob(job) && !rows.includes(job)).map(job => job.Key);
  return [
    heading({title: 'Overview', actions: runButton(), details: [
      isReady ? Cluster.Leader && `Leader ${Cluster.Leader}` : 'No leader',
      Cluster.Present > 0 &&
        `${Cluster.Present} of ${plural(Math.max(Cluster.Present, Cluster.Voters || Cluster.Expected), 'server')}`,
      readsNodes && readiness(state.overview),
      plural(Totals.Allocations, 'instance'),
      Jobs.length > 0 && anchor(link('public'), 'What is public'),
      backedUpAt > 0 && ['State backed up ', when(backedUpAt)],
      volumes?.Count > 0 && (volumes.Missing > 0
        ? anchor(link('storage'), `${plural(volumes.Missing, 'volume')} without a backup`)
        : ['Volumes backed up ', when(volumes.At)]),
    ]}),
    Limits && notice('warn', Limits),
    Verdicts.length
      ? section('Needs attention', tag(number(Totals.Verdicts)), verdictList(Verdicts))
      : state.connection === 'live' && h('.card.calm', icon('good'),
        `${visible('Nothing')} needs your attention.`),
    (isReady || Index > 0) && h('.columns',
      h('.stack',
        section('Jobs', namespaceMenu(Jobs), rows.length || !Jobs.every(isQuietJob)
          ? jobTable(pinnedFirst(leading(rows)), {size: FIRST_JOBS, isBrief: true}) : noJobs(), more),
        readsNodes && section('Hosts', legend(), nodeTable(Nodes, {size: 10, isBrief: true}))),
      activity(each => each.Severity || !folded.includes(`${each.JobID}@${each.Namespace}`))),
    (Notes ?? []).map(note => notice('info', note)),
  ];
}

/** A filter by one attribute: a menu of the rows' values (omitted if there is no choice) and the matching predicate. */
function facet(rows, name, all, pick) {
  const chosen = parameter(name) === '*' ? '' : parameter(name);
  const values = [...new Set([...rows.map(pick), chosen].filter(Boolean))].sort();
  return {
    menu: (values.length > 1 || chosen) &&
      filterChoice(capital(name), name, [['', all], ...values.map(value => [value, value])]),
    test: row => !chosen || pick(row) === chosen,
  };
}

/** The maximum number of jobs in a bulk action: one page of the table. */
const BULK_JOBS = 50;

/** Buttons that start or stop all jobs that match the filters. */
function bulkActions(rows) {
  const stopped = rows.filter(job => job.State === 'stopped'), others = rows.filter(job => job.State !== 'stopped');
  return rows.length <= BULK_JOBS && h('.actions',
    stopped.length > 1 && actionButton(startJobs(stopped)), others.length > 1 && actionButton(stopJobs(others)));
}

export function jobs() {
  const {Jobs, Totals} = state.overview;
  const facets = [
    facet(Jobs, 'state', 'All states', job => jobState(job)[1]), facet(Jobs, 'type', 'All types', jobKind),
  ];
  const matching = filtered(inNamespace(Jobs).filter(job => facets.every(({test}) => test(job))),
    job => `${job.Key} ${job.Name}`);
  const {rows, more} = usersFirst(matching, isQuietJob, 'job');
  const counted = Jobs.filter(job => !isQuietJob(job) || rows.includes(job));
  const counts = Map.groupBy(counted.sort((a, b) => urgency(a) - urgency(b)), job => jobState(job)[1]);
  return [
    heading({title: 'Jobs', actions: runButton(),
      details: [...counts].map(([word, all]) => `${number(all.length)} ${word}`)}),
    Totals.Jobs > 0 && h('.toolbar', filterField('Filter jobs'), facets.map(({menu}) => menu), namespaceMenu(Jobs),
      matching.length < Jobs.length && bulkActions(rows)),
    counted.length > 0 ? jobTable(pinnedFirst(rows), {}) : noJobs(),
    more,
  ];
}

function capacity(nodes) {
  const added = kind => Object.fromEntries(RESOURCES.map(([, name]) => [name, sum(nodes, node => node[kind][name])]));
  const all = {Total: added('Total'), Reserved: added('Reserved')};
  all.Used = nodes.every(node => node.Used) ? added('Used') : null;
  return h('.tiles', RESOURCES.map(resource => {
    const [title, name, usual] = resource;
    const format = name === 'CPU' && nodes.every(node => node.CoreMHz)
      ? amount => cores(amount / all.Total.CPU * sum(nodes, node => node.Total.CPU / node.CoreMHz)) : usual;
    return resourceTile(all, [title, name, format]);
  }));
}

export function nodes() {
  const {Nodes, Notes, Totals, Verdicts} = state.overview;
  if (!has({node: 'read'})) return [heading({title: 'Hosts'}), hidden('node:read')];
  const facets = [
    facet(Nodes, 'state', 'All states', node => node.Status), facet(Nodes, 'pool', 'All pools', node => node.Pool),
    facet(Nodes, 'datacenter', 'All datacenters', node => node.Datacenter),
  ];
  const rows = filtered(Nodes.filter(node => facets.every(({test}) => test(node))),
    node => `${node.Name} ${node.Address} ${node.ID}`);
  const ready = rows.filter(node => node.Status === 'ready');
  return [
    heading({title: 'Hosts', actions: addNodeButton(),
      details: [readiness(state.overview), plural(Totals.Allocations, 'instance')]}),
    verdictList(Verdicts.filter(verdict => /^(node-|no-nodes)/.test(verdict.Kind))),
    ready.length > 0 && capacity(ready),
    h('.toolbar', filterField('Filter hosts'), facets.map(({menu}) => menu), h('.actions', legend())),
    nodeTable(rows, {}),
    (Notes ?? []).map(note => notice('info', note)),
  ];
}
