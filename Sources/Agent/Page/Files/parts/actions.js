// The actions behind the buttons, each with its labels, required permission, CLI command and API request.
// `actionButton` in dialog.js documents the fields.
import {call, post, remove, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {capital, commandLine, instanceName, listed, plural, short, toBase64} from '../core/format.js';
import {go, jobLink, link, path} from '../core/router.js';
import {NODE_WRITE, capability, has} from '../core/session.js';
import {hasCanaries, ofChanging, ofDraining, ofForcing, ofForgetting, ofRestarting, ofRestartingInPlace, ofStopping,
  versionsOf} from './consequences.js';
import {restartInTurn} from './restart.js';
import {checkbox, field} from './widgets.js';

/** A CLI command for a namespaced object: `nomad(job, 'stop', '-purge', operand(job.ID))`. */
export const nomad = (thing, verb, ...words) => commandLine('nomad', verb.split(' '),
  thing.Namespace && thing.Namespace !== 'default' && `-namespace=${thing.Namespace}`, ...words);

/** The first positional argument. Adds `--` if the name begins with a dash, so that it is not read as an option. */
export const operand = name => name.startsWith('-') ? ['--', name] : [name];

const jobPath = (job, rest = '', parameters) => within(job, path`job/${job.ID}` + rest, parameters);
const submit = (thing, narrower) => capability(thing, 'submit-job', narrower);
export const toPlan = job => submit(job, 'plan-job');
export const toReadLogs = job => capability(job, 'read-logs', 'read-fs');

/** The file from which a version was made, or null if it came without one. */
export const submission = (job, version) =>
  call(jobPath(job, '/submission', {version})).catch(error => error.status === 404 ? null : Promise.reject(error));

const KEPT = 'A stopped job can be started again until the servers delete it, by default within four hours. ' +
  'They keep what nomad deploy has made.';

export const stopJob = job => ({
  label: 'Stop', title: `Stop ${job.ID}`, done: `${job.ID} is stopping.`, tone: 'danger',
  needs: submit(job, 'deregister-job'),
  effect: () => `All its instances are stopped. ${KEPT}`,
  warnings: () => ofStopping(job),
  command: () => nomad(job, 'stop', operand(job.ID)),
  run: () => remove(jobPath(job)),
});

/** A bulk action that runs `action` for each job in turn and stops at the first failure. */
const forAll = (jobs, action, effect) => {
  const all = jobs.map(action), {label, tone, values} = all[0], count = plural(jobs.length, 'job');
  return {
    label: `${label} ${count}`, title: `${label} ${count}`, done: `Done for ${count}.`, tone,
    needs: (all.find(each => !has(each.needs)) ?? all[0]).needs,
    effect: () => `${effect} ${listed(jobs.map(job => job.ID))}.`,
    command: () => all.map(each => each.command(values)).join(' && '),
    async run() {
      for (const each of all) {
        await each.run(values).catch(error => Promise.reject(new Error(`${each.title}: ${error.message}`)));
      }
    },
  };
};

export const stopJobs = jobs =>
  ({...forAll(jobs, stopJob, `${KEPT} This stops all instances of`), warnings: () => ofStopping(...jobs)});
export const startJobs = jobs => forAll(jobs, startJob, 'These run again as they are stored:');

export const purgeJob = job => ({
  label: 'Purge', title: `Purge ${job.ID}`, done: `${job.ID} is gone.`, tone: 'danger', needs: submit(job, 'purge-job'),
  effect: () => 'The job is forgotten, with all its versions. This cannot be undone. Its volumes and variables ' +
    "stay; 'nomad remove' offers to delete them too.",
  warnings: () => ofStopping(job),
  command: () => nomad(job, 'stop', '-purge', operand(job.ID)),
  run: () => remove(jobPath(job, '', {purge: true})).then(() => go(link('jobs'))),
});

export const startJob = job => ({
  label: 'Start', title: `Start ${job.ID}`, done: `${job.ID} is starting.`, needs: submit(job, 'register-job'),
  effect: () => 'The job runs again exactly as it is stored.',
  command: () => nomad(job, 'job start', operand(job.ID)),
  async run() {
    const stored = await call(jobPath(job));
    await post(jobPath(job), {
      Job: {...stored, Stop: false}, Submission: await submission(job, stored.Version),
      EnforceIndex: true, JobModifyIndex: stored.JobModifyIndex,
    });
  },
});

export const restartJob = job => ({
  label: 'Restart', title: `Restart ${job.ID}`, done: `${job.ID} is restarting.`,
  values: {batch: 1, isInPlace: job.Type.endsWith('batch')}, needs: capability(job, 'alloc-lifecycle'),
  effect: ({isInPlace}) => isInPlace
    ? 'Its instances restart in place and in turn, each when the one before is healthy. Keep this tab open.'
    : 'The servers replace its instances in turn, and stop if one does not become healthy. As in an update, files ' +
      'outside volumes and sticky disks are not kept. You can close this tab.',
  warnings: ({isInPlace}) => isInPlace ? ofRestartingInPlace(job) : ofRestarting(job),
  fields: values => h('.stack', checkbox('Restart in place, with the same files', values, 'isInPlace'),
    values.isInPlace &&
      field('Instances at a time', values, 'batch', {type: 'number', min: 1, max: 100, required: true})),
  command: ({batch, isInPlace}) => isInPlace
    ? nomad(job, 'job restart', batch > 1 && `-batch-size=${batch}`, operand(job.ID))
    : nomad(job, 'restart', operand(job.ID)),
  run: ({batch, isInPlace}) => isInPlace ? restartInTurn(job, Number(batch)) : post(jobPath(job, '/rolling-restart')),
});

export const scaleGroup = (job, group) => ({
  label: 'Scale', title: `Scale ${job.TaskGroups.length > 1 ? `${group.Name} of ` : ''}${job.ID}`,
  done: `${job.ID} is being scaled.`,
  needs: submit(job, 'scale-job'), values: {count: group.Count}, asks: true,
  effect: () => `It now has ${plural(group.Count, 'instance')}. The file keeps its own count, which returns when the ` +
    'file is deployed again.',
  warnings: values => ofChanging(job, {group: group.Name, count: `${Math.trunc(Number(values.count))}`}, values),
  fields: values => field('Instances', values, 'count',
    {type: 'number', min: group.Scaling?.Min ?? 0, max: group.Scaling?.Max, required: true, autofocus: true}),
  command: ({count}) => nomad(job, 'scale', operand(job.ID), `${group.Name}=${count}`),
  run: ({count, Lose}) => post(jobPath(job, '/scale'), {Count: Number(count), Target: {Group: group.Name}, Lose}),
});

export const revertJob = (job, version) => ({
  label: 'Revert', title: `Revert ${job.ID} to v${version}`, done: `${job.ID} goes back to v${version}.`,
  needs: submit(job, 'revert-job'),
  effect: () => `The job gets a new version that equals v${version}.`,
  warnings: values => ofChanging(job, {version: `${version}`, skip_canaries: `${Boolean(values.skips)}`}, values),
  fields: values => hasCanaries(versionsOf(job).data?.Versions.find(each => each.Version === version)) &&
    has(submit(job, 'register-job')) && checkbox('Skip the canaries', values, 'skips'),
  command: ({skips}) => nomad(job, 'rollback', skips && '-skip-canary', operand(job.ID), version),
  run: ({skips, Lose}) =>
    post(jobPath(job, '/revert'), {JobID: job.ID, JobVersion: version, SkipCanaries: Boolean(skips), Lose}),
});

export const rescheduleJob = job => ({
  label: 'Retry', title: `Retry ${job.ID}`, done: `${job.ID} is being placed again.`,
  needs: submit(job, 'evaluate-job'),
  effect: () => 'Its failed instances are replaced now, whatever delays and limits the job sets.',
  command: () => nomad(job, 'job eval', '-force-reschedule', operand(job.ID)),
  run: () => post(jobPath(job, '/evaluate'), {JobID: job.ID, EvalOptions: {ForceReschedule: true}}),
});

export const runNow = (job, group = '') => ({
  label: 'Run now', title: `Run ${group || job.ID} now`, done: `A run of ${group || job.ID} has begun.`,
  needs: capability(job, 'submit-job', 'dispatch-job', 'force-periodic-job'),
  effect: () => 'One run begins now. The schedule stays as it is.',
  warnings: () => (group ? [] : ofForcing(job)),
  command: () => nomad(job, 'job periodic force', operand(job.ID), group),
  run: () => post(jobPath(job, '/periodic/force', group ? {group} : {})),
});

export function dispatchJob(job) {
  const {MetaRequired, MetaOptional, Payload} = job.ParameterizedJob;
  const names = [...MetaRequired ?? [], ...MetaOptional ?? []];
  const given = values => names.map(name => [name, values[`meta ${name}`]]).filter(([, value]) => value);
  return {
    label: 'Dispatch', title: `Dispatch ${job.ID}`, done: `A run of ${job.ID} has begun.`, asks: names.length > 0,
    needs: capability(job, 'dispatch-job'),
    fields: values => [
      names.map((name, index) => field(MetaRequired?.includes(name) ? name : `${name} (optional)`, values,
        `meta ${name}`, {required: MetaRequired?.includes(name), placeholder: job.Meta?.[name], autofocus: !index})),
      Payload !== 'forbidden' && field(Payload === 'required' ? 'Payload' : 'Payload (optional)', values, 'payload',
        {tag: 'textarea', rows: 3, required: Payload === 'required'}),
    ],
    command: values => (values.payload ? `${commandLine('printf', '%s', values.payload)} | ` : '') + nomad(job,
      'job dispatch', given(values).flatMap(pair => ['-meta', pair.join('=')]), operand(job.ID), values.payload && '-'),
    async run(values) {
      const body = {Meta: Object.fromEntries(given(values)), Payload: values.payload ? toBase64(values.payload) : null};
      const {DispatchedJobID} = await post(jobPath(job, '/dispatch'), body);
      go(jobLink({ID: DispatchedJobID, Namespace: job.Namespace}));
    },
  };
}

function deploymentAction(verb, endpoint, body, words) {
  return deployment => ({
    ...words, kind: verb, title: `${capital(verb)} the deployment of ${deployment.JobID}`,
    needs: submit(deployment, `${endpoint}-deployment`),
    command: () => nomad(deployment, `deployment ${verb}`, short(deployment.ID)),
    run: () => post(within(deployment, path`deployment/${endpoint}/${deployment.ID}`),
      {DeploymentID: deployment.ID, ...body}),
  });
}

export const promoteDeployment = deploymentAction('promote', 'promote', {All: true}, {
  label: 'Promote', done: 'The canaries are promoted.',
  effect: () => 'The canaries stay, and the other instances are replaced by the new version.',
});
export const failDeployment = deploymentAction('fail', 'fail', {}, {
  label: 'Fail deployment', done: 'The deployment is marked as failed.', tone: 'danger',
  effect: () => 'No more instances are replaced. With auto_revert, the job goes back to its last stable version.',
});
export const pauseDeployment = deploymentAction('pause', 'pause', {Pause: true}, {
  label: 'Pause', done: 'The deployment is paused.', effect: () => 'No more instances are replaced until you resume.',
});
export const resumeDeployment = deploymentAction('resume', 'pause', {Pause: false}, {
  label: 'Resume', done: 'The deployment has resumed.', effect: () => 'Instances are replaced again.',
});

/** Without `task`, restarts all tasks. Only that form also restarts a task that is waiting out its restart delay. */
export const restartAllocation = (allocation, task) => ({
  label: 'Restart', title: `Restart ${task ?? instanceName(allocation)}`, done: 'It is restarting.',
  needs: capability(allocation, 'alloc-lifecycle'),
  effect: () => `${task ? 'The task restarts' : 'All its tasks restart'} now, on the same host with the same files.`,
  command: () => nomad(allocation, 'alloc restart', !task && '-all-tasks', short(allocation.ID), task),
  run: () => post(within(allocation, path`client/allocation/${allocation.ID}/restart`),
    {TaskName: task, AllTasks: !task}),
});

export const stopAllocation = allocation => ({
  label: 'Replace', title: `Replace ${instanceName(allocation)}`, done: 'It is being replaced.', tone: 'danger',
  needs: capability(allocation, 'alloc-lifecycle'),
  effect: () => ({
    system: 'This instance is stopped, and a new one starts on its host if that still takes the job. Until then the ' +
      "host lacks it. Nomad's servers also need 'nomad job eval' for that.",
    sysbatch: 'This instance is stopped, and this version of the job does not run on its host again.',
  })[allocation.JobType ?? allocation.Job?.Type] ??
    'This instance is stopped, and the job gets a new one, perhaps on another host.',
  command: () => nomad(allocation, 'alloc stop', short(allocation.ID)),
  run: () => post(within(allocation, path`allocation/${allocation.ID}/stop`)),
});

export const signalTask = (allocation, task) => ({
  label: 'Signal', title: `Signal ${task}`, done: 'The signal is sent.', confirm: 'Send', values: {signal: 'SIGHUP'},
  needs: capability(allocation, 'alloc-lifecycle'),
  fields: values => field('Signal', values, 'signal', {required: true}),
  command: ({signal}) => nomad(allocation, 'alloc signal', '-s', signal, short(allocation.ID), task),
  run: ({signal}) => post(within(allocation, path`client/allocation/${allocation.ID}/signal`),
    {Signal: signal, Task: task}),
});

export const drainNode = node => ({
  label: 'Drain', title: `Drain ${node.Name}`, done: `${node.Name} is draining.`, tone: 'danger', needs: NODE_WRITE,
  values: {minutes: 60},
  effect: () => 'Its instances are stopped, and replaced on other hosts where that is possible. It takes no new ones ' +
    "until you make it eligible again. For a reboot, use 'nomad node reboot' instead.",
  warnings: ({keepsSystem}) => ofDraining(node, keepsSystem),
  fields: values => h('.stack',
    field('Stop what is left after (minutes)', values, 'minutes', {type: 'number', min: 1, required: true}),
    checkbox('Leave system jobs running', values, 'keepsSystem')),
  command: ({minutes, keepsSystem}) =>
    nomad({}, 'node drain', '-enable', `-deadline=${minutes}m`, keepsSystem && '-ignore-system', short(node.ID)),
  run: ({minutes, keepsSystem}) => post(path`node/${node.ID}/drain`,
    {NodeID: node.ID, DrainSpec: {Deadline: minutes * 60e9, IgnoreSystemJobs: Boolean(keepsSystem)}}),
});

export const stopDrain = node => ({
  label: 'Stop drain', title: `Stop draining ${node.Name}`, done: 'The drain is stopped.', needs: NODE_WRITE,
  effect: () => 'What still runs there stays, and the host takes new instances again.',
  command: () => nomad({}, 'node drain', '-disable', short(node.ID)),
  run: () => post(path`node/${node.ID}/drain`, {NodeID: node.ID, DrainSpec: null, MarkEligible: true}),
});

export const setEligibility = (node, isOn) => ({
  label: `Make ${isOn ? 'eligible' : 'ineligible'}`, title: `Make ${node.Name} ${isOn ? 'eligible' : 'ineligible'}`,
  needs: NODE_WRITE,
  done: `${node.Name} is ${isOn ? 'eligible' : 'ineligible'}.`,
  effect: () => isOn ? 'The host takes new instances again.' : 'It takes no new instances. What runs there stays.',
  command: () => nomad({}, 'node eligibility', isOn ? '-enable' : '-disable', short(node.ID)),
  run: () => post(path`node/${node.ID}/eligibility`, {NodeID: node.ID, Eligibility: isOn ? 'eligible' : 'ineligible'}),
});

export const purgeNode = node => ({
  label: 'Forget', title: `Forget ${node.Name}`, done: `${node.Name} is forgotten.`, tone: 'danger', needs: NODE_WRITE,
  effect: () => 'The host leaves all lists. If its agent starts again, it joins again.',
  warnings: () => ofForgetting(node),
  command: () => nomad({}, 'operator api', '-X', 'POST', `/v1/node/${node.ID}/purge`),
  run: () => post(path`node/${node.ID}/purge`).then(() => go(link('clients'))),
});
