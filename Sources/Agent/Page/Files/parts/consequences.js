// Warnings about an action's impact on jobs and their data. Those of a change to a job come from the servers. The
// `of...` functions serve as an action's `warnings`: they return a list of messages, or null while loading.
import {literal, load, post, within} from '../core/api.js';
import {commandLine, instant, listed, plural, short} from '../core/format.js';
import {jobStamp, nodeRow} from '../core/live.js';
import {path} from '../core/router.js';
import {capability, has, isLimited} from '../core/session.js';
import {state} from '../core/store.js';

/** Calls `make` with the data of all `load` results, or returns null while loading. A failed load becomes a warning. */
function foresee(results, make) {
  const error = results.find(result => result.data === undefined && result.error)?.error;
  if (error) return [`What this does to jobs and their data could not be checked: ${error.message}`];
  return results.every(result => result.data !== undefined) ? make(...results.map(result => result.data ?? [])) : null;
}

/** Loads the jobs with a group `g` that passes `test`, in the namespace of `thing`. Child jobs are left out. */
export function jobsWhere(thing, test, stamp) {
  // Without read-job the servers hide task groups from the filter, so no job would match.
  if (!has(capability(thing, 'read-job'))) return {error: new Error('your token lacks read-job.')};
  const filter = `ParentID == "" and (any TaskGroups as g { ${test} })`;
  return load(within(thing, 'jobs', {filter, per_page: 50}), stamp);
}

/** Loads the jobs that use a volume. With per_alloc, a job refers to the volume data[0] as data. */
export const jobsOfVolume = (volume, stamp) =>
  jobsWhere(volume, `any g.Volumes as _, v { v.Source == ${literal(volume.Name.replace(/\[\d+\]$/, ''))} }`, stamp);

const namesInTemplate = variable => `x.EmbeddedTmpl matches ${literal(`["\`]${variable.Path}["\`@]`)}`;
const hasSecret = variable => `any t.Secrets as s { s.Provider == "nomad" and s.Path == ${literal(variable.Path)} }`;
const jobsWithTask = (thing, test, stamp) => jobsWhere(thing, `any g.Tasks as t { ${test} }`, stamp);

/** Loads the jobs whose templates or `secret` blocks contain a variable's literal path. */
export const jobsOfVariable = (variable, stamp) =>
  jobsWithTask(variable, `(any t.Templates as x { ${namesInTemplate(variable)} }) or (${hasSecret(variable)})`, stamp);

/** The groups of a job that read one of these items through a `secret` block, which only a new instance evaluates. */
const groupsReading = (job, variable, keys) => job.TaskGroups.filter(group => group.Count > 0 &&
  group.Tasks.flatMap(task => task.Secrets ?? []).some(({Name, Provider, Path}) => Provider === 'nomad' &&
    Path === variable.Path && keys.some(key => JSON.stringify(group).includes(`\${secret.${Name}.${key}}`))))
  .map(group => group.Name);

const ids = jobs => listed(jobs.map(job => job.ID));
/** The command moves the volumes itself before it drains, so the web UI can only name it. */
const withVolumes = node =>
  `To take the volume along, run: ${commandLine('nomad', 'node', 'drain', '-enable', '-move-volumes=HOST', node)}`;

const nodeName = ({NodeID}) => nodeRow(NodeID)?.Name ?? `host ${short(NodeID)}`;
const isLive = each => each.DesiredStatus === 'run' && ['pending', 'running', 'unknown'].includes(each.ClientStatus);
const allVolumes = () => load('volumes?type=host&namespace=*', state.overview.Index);
const twinsOf = (volume, all) =>
  all.filter(each => each.Name === volume.Name && each.Namespace === volume.Namespace && each.ID !== volume.ID);

const subjectOf = (job, group) => `${job.TaskGroups.length > 1 ? `Group ${group} of job` : 'Job'} ${job.ID}`;

/** Warns if a degraded group has all its healthy instances on this node. `siblings` are the job's allocations. */
function outage({Job: job, TaskGroup}, node, siblings) {
  const working = siblings.filter(each => each.TaskGroup === TaskGroup && isLive(each) &&
    each.ClientStatus === 'running' && (each.FailingChecks ?? []).every(check => check.Kind === 'unready'));
  const count = job.TaskGroups.find(each => each.Name === TaskGroup)?.Count;
  return working.length > 0 && working.length < count && working.every(each => each.NodeID === node.ID) &&
    `${subjectOf(job, TaskGroup)} works only on ${node.Name}: its other instances fail their checks or do not run. ` +
    'Unless they recover, the drain stops it by the deadline.';
}

const siblingsIn = job => job.Type === 'service' && job.TaskGroups.some(group => group.Count > 1)
  ? load(within(job, path`job/${job.ID}/allocations`), jobStamp(job)) : {data: []};

/**
 * The warning, if any, about what a drain does to one allocation. `plan` is the job's dry run without the node, if
 * available, and `here` counts the group's instances on the node.
 */
function fate({Job: job, JobID, TaskGroup, Name}, node, own, others, plan, here) {
  if (job.Type === 'batch') {
    return `Job ${JobID} is stopped if it has not finished by the deadline, and does not run again.`;
  }
  if (job.Type !== 'service') {
    return job.Type === 'system' && job.TaskGroups.some(group => group.Networks?.length) &&
      `Job ${JobID} is a system job and does not move, so its ports on ${node} close.`;
  }
  const group = job.TaskGroups.find(each => each.Name === TaskGroup);
  if (!group) return null;
  const subject = subjectOf(job, TaskGroup);
  const stranded = reason =>
    `${subject} cannot move: ${reason}. What it runs there stays down until ${node} is eligible again.`;
  if (!others.length) return stranded('no other host takes work');
  let change;
  for (const volume of Object.values(group.Volumes ?? {}).filter(each => each.Type === 'host')) {
    const name = volume.Source + (volume.PerAlloc ? Name.slice(Name.lastIndexOf('[')) : '');
    const holders = others.filter(each => Object.hasOwn(each.HostVolumes ?? {}, name)).map(each => each.Name);
    if (!holders.length || volume.Sticky) {
      return stranded(`its volume ${name} is on ${node}`) +
        (own[name]?.ID ? ` If it is mirrored, it switches hosts instead. ${withVolumes(node)}` : '');
    }
    if (volume.ReadOnly) continue;
    change =
      `${subject} will get another volume named ${name}, on ${listed(holders, 'or')}. Its data stays on ${node}.`;
  }
  const isPinned = [job, group, ...group.Tasks].flatMap(each => each.Constraints ?? [])
    .some(({LTarget, Operand}) => LTarget.includes('.unique.') && ['=', '==', 'is'].includes(Operand));
  if (isPinned) return stranded(`a constraint ties it to ${node}`);
  if (Object.hasOwn(plan?.FailedTGAllocs ?? {}, TaskGroup)) {
    return stranded('no other host meets its constraints and has room');
  }
  if (!change && here > 1 && here === group.Count && group.Migrate?.MaxParallel >= here) {
    return `${subject} moves all its instances at once, as its migrate block allows, and is down meanwhile.`;
  }
  return change ?? (group.Count === 1 && `${subject} has one instance, and is down while that moves.`);
}

/** The maximum number of jobs to plan for a drain, since each plan is a dry run on the servers. */
const PLANS = 20;

function planWithout(node, job) {
  const Constraints = [...job.Constraints ?? [], {LTarget: '${node.unique.id}', Operand: '!=', RTarget: node.ID}];
  return load(within(job, path`job/${job.ID}/plan`), '', address => post(address, {Job: {...job, Constraints}}));
}

export const ofDraining = (node, keepsSystem) => foresee([
  load(path`node/${node.ID}/allocations`), load('nodes'),
], (all, nodes) => {
  const others = nodes
    .filter(each => each.ID !== node.ID && each.Status === 'ready' && each.SchedulingEligibility === 'eligible');
  const own = nodes.find(each => each.ID === node.ID)?.HostVolumes ?? {};
  const moving = all.filter(each => isLive(each) && each.Job && !(keepsSystem && each.Job.Type === 'system'));
  const byJob = [...Map.groupBy(moving, each => `${each.Namespace}/${each.JobID}`).values()];
  const plans = byJob.slice(0, PLANS).map(([{Job: job}]) =>
    job.Type === 'service' && has(capability(job, 'submit-job', 'plan-job')) && planWithout(node, job));
  const fates = foresee(byJob.map(([{Job}]) => siblingsIn(Job)), (...siblings) =>
    byJob.flatMap((allocations, index) => allocations.map(each => {
      const here = allocations.filter(other => other.TaskGroup === each.TaskGroup).length;
      return fate(each, node.Name, own, others, plans[index]?.data, here) || outage(each, node, siblings[index]);
    })));
  if (!fates || plans.some(plan => plan && !plan.data && !plan.error)) return null;
  const sentences = [...new Set(fates.filter(Boolean))].sort();
  const unseen = 'Jobs that your token may not read may be affected too.';
  return isLimited() ? [...sentences, unseen] : sentences;
});

export const ofForgetting = node => foresee([load(path`node/${node.ID}`)], ({HostVolumes}) => {
  const names = Object.keys(HostVolumes ?? {});
  return !names.length ? [] : [`The data of ${listed(names)} stays on ${node.Name}. Forgetting the host moves no ` +
    "volume, and a new one of the same name elsewhere would be empty. 'nomad volume restore' brings back a backup."];
});

export const ofCreating = volume => foresee([allVolumes()], all => {
  const twins = twinsOf(volume, all), {Name, NodeID} = volume;
  const same = twins.find(each => !NodeID || each.NodeID === NodeID);
  if (same) return [`A volume named ${Name} exists already, on ${nodeName(same)}. No second one is made.`];
  return !twins.length ? [] : [`A volume named ${Name} exists already, on ${listed(twins.map(nodeName))}. This makes ` +
    `another, which has none of its data. A job that names ${Name} may get either, unless its volume block has ` +
    'sticky = true.'];
});

export const ofDeleting = volume => foresee([jobsOfVolume(volume), allVolumes()], (jobs, all) => {
  if (volume.Allocations?.some(isLive)) return ['An instance is using it, so it cannot be deleted now.'];
  const twins = twinsOf(volume, all).map(nodeName);
  const next = twins.length ? `gets the volume of that name on ${listed(twins, 'or')}, with other data`
    : 'cannot start until there is a volume of that name again';
  return !jobs.length ? []
    : [`It is named by the job${jobs.length > 1 ? 's' : ''} ${ids(jobs)}. What needs it ${next}.`];
});

/** Also gives `take` the restarts, as `{job, groups}`, by which the `changed` items reach `secret` blocks. */
export const ofSaving = (variable, {changed, removed}, take) => foresee([
  jobsWithTask(variable, `any t.Templates as x { ${namesInTemplate(variable)} and x.ChangeMode == "restart" }`),
  jobsWithTask(variable, hasSecret(variable)),
], (templated, stubs) => {
  const loads = ending => stubs.map(job => load(within(job, path`job/${job.ID}` + ending), jobStamp(job)));
  return foresee(loads(''), (...jobs) => foresee(loads('/allocations'), (...allocations) => {
    const restarts = jobs.map((job, index) => ({job, groups: groupsReading(job, variable, changed)
      .filter(name => allocations[index].some(each => each.TaskGroup === name && isLive(each)))}))
      .filter(({job, groups}) => groups.length && !job.Type.endsWith('batch'));
    const deprived = jobs.filter(job => groupsReading(job, variable, removed).length);
    take(restarts);
    return [
      templated.length && `Saving restarts the tasks of ${ids(templated)} whose templates show a changed item.`,
      ...restarts.map(({job, groups}) => `Saving restarts ${listed(groups)} of ${job.ID}, as in a release.`),
      deprived.length && `New instances of ${ids(deprived)} cannot start without the removed items.`,
    ].filter(Boolean);
  }));
});

export const ofPurging = variable => foresee([jobsOfVariable(variable)], jobs => !jobs.length ? []
  : [`Tasks of ${ids(jobs)} read it, and cannot start without it.`]);

/** What the servers say about a revert or a scaling. Confirming accepts it, so the names go into `values.Lose`. */
export const ofChanging = (job, query, values) =>
  foresee([load(within(job, path`job/${job.ID}/risks`, query), jobStamp(job))], risks => {
    values.Lose = risks.map(({Name}) => Name).filter(Boolean);
    return risks.map(({Text}) => `${Text}.`);
  });

const liveRuns = job => load(within(job, 'jobs',
  {prefix: `${job.ID}/`, filter: `ParentID == ${literal(job.ID)} and Status != "dead"`, per_page: 50}));

/** `job` is a whole job or a row of the overview. */
const hasRuns = job => job.Periodic || job.ParameterizedJob || job.IsPeriodic || job.IsParameterized;

export const ofStopping = (...jobs) => foresee(jobs.filter(hasRuns).map(liveRuns), (...lists) =>
  lists.filter(runs => runs.length).map(runs => `Runs that have begun go on until you stop them too: ${ids(runs)}.`));

export function ofForcing(job) {
  const reads = [load(within(job, path`job/${job.ID}`), jobStamp(job)), liveRuns(job)];
  return foresee(reads, ({Periodic}, runs) => !Periodic?.ProhibitOverlap || !runs.length ? []
    : [`In spite of prohibit_overlap, this run begins beside ${ids(runs)}.`]);
}

export function ofRestarting(job) {
  const plan = load(within(job, path`job/${job.ID}/rolling-restart`));
  if (plan.error?.status === 501) return ['These servers have no rolling restart. Restart the job in place.'];
  return foresee([plan], ({Refusal, Warnings}) => Refusal ? [Refusal] : Warnings);
}

export const ofRestartingInPlace = job => job.TaskGroups.filter(group => job.Type === 'service' && group.Count === 1)
  .map(group => `Group ${group.Name} has one instance, so it is down until that is ready again.`);

export const versionsOf = job => load(within(job, path`job/${job.ID}/versions`));
export const hasCanaries = version => Boolean(version?.TaskGroups.some(group => group.Update?.Canary > 0));

/** A note on the groups that have been scaled since the job file was submitted, or ''. */
export function scalingRemark(job, stamp) {
  if (!has(capability(job, 'read-job', 'read-job-scaling'))) return '';
  const groups = Object.entries(load(within(job, path`job/${job.ID}/scale`), stamp).data?.TaskGroups ?? {});
  // A scaling event and the job version that it creates have slightly different times, so allow one second.
  const isRecent = event => instant(event.Time) > instant(job.SubmitTime) - 1000;
  return groups.filter(([, {Desired, Events}]) => Events?.some(event => event.Count === Desired && isRecent(event)))
    .map(([name, {Desired}]) =>
      `Group ${name} was scaled to ${plural(Desired, 'instance')}, which the file does not say.`)
    .join(' ');
}
