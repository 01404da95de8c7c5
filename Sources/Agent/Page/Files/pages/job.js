// A job: its problems, deployment, groups and instances; its logs, versions, history and definition.
import {load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {capital, instant, megabytes, megahertz, now, number, plural, relative, short, sum}
  from '../core/format.js';
import {jobRow, jobStamp} from '../core/live.js';
import {jobLink, link, parameter, path, qualified, setParameters} from '../core/router.js';
import {lack} from '../core/session.js';
import {state} from '../core/store.js';
import * as actions from '../parts/actions.js';
import {scalingRemark} from '../parts/consequences.js';
import {actionButton} from '../parts/dialog.js';
import {diffView} from '../parts/diff.js';
import {instanceSection} from '../parts/instances.js';
import {logView} from '../parts/logs.js';
import {addressLink, jobStatus, runningOf} from '../parts/rows.js';
import {verdictList} from '../parts/verdicts.js';
import {anchor, button, code, command, download, empty, filterChoice, guarded, heading, loaded, notice, quiet,
  section, squares, status, table, tabs, tag, toggle, when} from '../parts/widgets.js';

const read = (job, rest, parameters, stamp = jobStamp(job)) =>
  load(within(job, path`job/${job.ID}` + rest, parameters), stamp);
const isParent = job => Boolean(job.Periodic || job.ParameterizedJob) && !job.Dispatched;
const runsOf = job => (jobRow(job)?.Runs ?? []).map(run => ({...run, ID: run.JobID, Namespace: job.Namespace}));

const STATUS_TONES = {
  running: 'busy', pending: 'busy', paused: 'warn', blocked: 'warn', failed: 'bad',
  successful: 'good', complete: 'good',
};
const plainStatus = word => status(STATUS_TONES[word] ?? 'idle', capital(word));

/** `offered` are the kinds of action that a verdict above it has a button for. */
function deploymentView(deployment, offered) {
  const groups = Object.entries(deployment.TaskGroups ?? {});
  const hasCanaries = groups.some(([, group]) => group.DesiredCanaries > 0 && !group.Promoted);
  const isPaused = deployment.Status === 'paused';
  const controls = [
    hasCanaries && actions.promoteDeployment, isPaused ? actions.resumeDeployment : actions.pauseDeployment,
    actions.failDeployment,
  ].filter(Boolean).map(make => make(deployment)).filter(action => !offered.includes(action.label.toLowerCase()))
    .map(action => actionButton(action));
  return section(`Deployment of v${deployment.JobVersion}`, controls, h('.card.deployment',
    h('p', plainStatus(deployment.Status), quiet(deployment.StatusDescription)),
    groups.map(([name, group]) => {
      const {DesiredTotal, DesiredCanaries, PlacedAllocs, HealthyAllocs: good, UnhealthyAllocs: bad} = group;
      const deadline = group.RequireProgressBy;
      const parts = {good, busy: PlacedAllocs - good - bad, bad, missing: DesiredTotal - PlacedAllocs};
      return h('div', {key: name}, h('strong', name), squares(parts, true), h('span',
        `${number(good)} of ${number(DesiredTotal)} healthy`, bad > 0 && `, ${number(bad)} unhealthy`,
        DesiredCanaries > 0 && !group.Promoted && `, ${plural(DesiredCanaries, 'canary', 'canaries')} first`,
        instant(deadline ?? 0) > now() && quiet(`; deadline ${relative(deadline)}`)));
    })));
}

function groupTable(job) {
  const total = (group, name) => sum(group.Tasks, task => task.Resources?.[name] ?? 0);
  const scales = !job.Stop && !job.ParentID && !isParent(job) && ['service', 'batch'].includes(job.Type);
  return table('Groups', job.TaskGroups, [
    {title: 'Group', cell: group => h('strong', group.Name)},
    {title: 'Tasks', class: 'text', cell: group => group.Tasks.map(
      task => h('span.task', task.Name, h('small', String(task.Config?.image ?? task.Driver))))},
    {title: 'CPU each', class: 'number', cell: group => megahertz(total(group, 'CPU'))},
    {title: 'Memory each', class: 'number', cell: group => megabytes(total(group, 'MemoryMB'))},
    {title: 'Count', class: 'number', cell: group => job.Type.startsWith('sys') ? 'every node' : number(group.Count)},
    scales && {title: '', class: 'end', cell: group => actionButton(actions.scaleGroup(job, group))},
  ], {key: group => group.Name});
}

const runTable = job => table('Runs', runsOf(job), [
  {title: 'Run', cell: run => anchor(jobLink(run), run.ID.slice(job.ID.length + 1))},
  {title: 'State', cell: jobStatus},
  {title: 'Began', cell: run => when(run.At)},
  {title: '', class: 'end', cell: run => h('a.more', {href: jobLink(run, 'logs')}, 'Logs')},
], {none: 'No runs yet'});

/** The count has those that have ended too: a stopped job wants none, and may still have thousands. */
const instances = job => loaded(read(job, '/summary'), ({Summary}) => instanceSection('Instances', {
  member: 'JobID', value: job.ID, namespace: job.Namespace, stamp: jobStamp(job),
  path: within(job, path`job/${job.ID}/allocations`),
  count: sum(Object.values(Summary ?? {}), group => sum(Object.values(group), Number)),
}));

function summary(job) {
  const deployment = !isParent(job) && read(job, '/deployment').data;
  const verdicts = state.overview.Verdicts.filter(each => each.JobID === job.ID && each.Namespace === job.Namespace);
  return [
    verdictList(verdicts),
    deployment && !['successful', 'failed', 'cancelled'].includes(deployment.Status) &&
      deploymentView(deployment, verdicts.flatMap(each => each.Actions.map(action => action.Kind))),
    section('Groups', null, groupTable(job)),
    isParent(job) ? section('Latest runs', null, runTable(job)) : instances(job),
    command(actions.nomad(job, 'job status', actions.operand(job.ID))),
  ];
}

function logs(job) {
  const tasks = [...new Set(job.TaskGroups.flatMap(group => group.Tasks.map(task => task.Name)))];
  if (!isParent(job)) return logView(job, {tasks});
  const runs = runsOf(job);
  if (!runs.length) return empty('No runs yet');
  const options = runs.map((run, index) => [index ? run.ID : '', `${index ? 'Run' : 'Latest'}, ${relative(run.At)}`]);
  return logView(runs.find(run => run.ID === parameter('run')) ?? runs[0],
    {tasks, controls: filterChoice('Run', 'run', options)});
}

/** Who has submitted a version; empty without ACLs. Nomad's servers keep only the accessor of the token. */
const author = version => version.SubmittedBy || (version.NomadTokenID ? `token ${short(version.NomadTokenID)}` : '');

const versions = job => loaded(read(job, '/versions', {diffs: true}), ({Versions, Diffs}) => [
  Versions.map((each, index) => h('article.card.version', {
    key: each.Version, class: parameter('version') === String(each.Version) && 'chosen',
  },
  h('header', h('h2', `v${each.Version}`), each.Version === job.Version && tag('current', 'busy'),
    each.Stable && tag('stable', 'good'), each.Stop && tag('stopped'), each.VersionTag && tag(each.VersionTag.Name),
    quiet(when(each.SubmitTime)), author(each) !== '' && quiet(`by ${author(each)}`),
    h('.actions', each.Version !== job.Version && actionButton(actions.revertJob(job, each.Version)))),
  Diffs?.[index] ? diffView(Diffs[index]) : h('p.diff.quiet', 'The oldest version that is kept.'))),
  command(actions.nomad(job, 'job history', '-p', actions.operand(job.ID))),
]);

/** Deployments and evaluations in one list, the newest first. */
function history(job) {
  const deployments = (read(job, '/deployments').data ?? []).map(each => ({
    ...each, what: `Deployment of v${each.JobVersion}`, text: each.StatusDescription,
  }));
  return loaded(read(job, '/evaluations'), list => {
    const evaluations = (list ?? []).map(each => {
      const failures = Object.entries(each.FailedTGAllocs ?? {})
        .map(([group, metrics]) => `${group}: ${metrics.Reason ?? 'not placed'}`);
      return {...each, what: `Evaluation: ${each.TriggeredBy}`, text: failures.join('\n') || each.StatusDescription};
    });
    return table('History', [...deployments, ...evaluations].sort((a, b) => b.CreateIndex - a.CreateIndex), [
      {title: 'What', cell: each => h('span.count', each.what, h('small.mono', short(each.ID)))},
      {title: 'State', cell: each => plainStatus(each.Status)},
      {title: 'Outcome', class: 'text', cell: each => each.text},
      {title: 'When', class: 'end', cell: each => when(each.CreateTime)},
    ]);
  });
}

function definition(job) {
  const key = within(job, path`job/${job.ID}/submission`, {version: job.Version});
  const remark = scalingRemark(job, jobStamp(job));
  return loaded(load(key, '', () => actions.submission(job, job.Version)), source => {
    const isJSON = !source?.Source || parameter('view') === 'json';
    const text = isJSON ? JSON.stringify({Job: job}, null, 2) : source.Source;
    return [
      h('.toolbar',
        source?.Source ? toggle('As JSON', isJSON, () => setParameters({view: !isJSON && 'json'}))
          : quiet('This version was not made from a file.'),
        h('.actions', button(() => download(`${job.ID}.${isJSON ? 'json' : 'nomad.hcl'}`, text), 'Download'))),
      !isJSON && remark && notice('warn', remark),
      code('Definition', text),
      command(actions.nomad(job, 'job inspect', !isJSON && '-hcl', actions.operand(job.ID))),
    ];
  });
}

function buttons(job) {
  const edit = !job.ParentID && guarded(lack(actions.toPlan(job)), {href: jobLink(job, 'edit')}, 'Edit');
  if (job.Stop) return [edit, actionButton(actions.purgeJob(job)), actionButton(actions.startJob(job), 'primary')];
  return [
    edit,
    !isParent(job) && job.Status !== 'dead' && actionButton(actions.restartJob(job)),
    actionButton(actions.stopJob(job)),
    isParent(job) && actionButton((job.ParameterizedJob ? actions.dispatchJob : actions.runNow)(job), 'primary'),
  ];
}

function top(job) {
  const row = jobRow(job), own = row?.ID === job.ID ? row : runsOf(job).find(run => run.ID === job.ID);
  const parent = job.ParentID ? [[job.ParentID, jobLink({ID: job.ParentID, Namespace: job.Namespace})]] : [];
  return heading({
    title: job.ID, trail: [['Jobs', link('jobs')], ...parent], actions: buttons(job),
    badge: own ? jobStatus(own) : plainStatus(job.Status),
    details: [
      job.Name !== job.ID && job.Name, capital(job.Type), job.Namespace !== 'default' && `Namespace ${job.Namespace}`,
      [`v${job.Version}, `, when(job.SubmitTime)],
      !isParent(job) && own?.Wanted > 0 && `${runningOf(own, ' of ')} running`,
      job.Periodic && h('code', job.Periodic.Specs?.join(', ') || job.Periodic.Spec),
      own?.NextAt > 0 && ['Next run ', when(own.NextAt)],
      ...(own?.Services ?? []).slice(0, 3).map(service => addressLink(service.Address)),
    ],
  });
}

/** Each is `[title, view, segments that lead to it]`. Nomad's other parts of a job are on the first. */
const TABS = [
  ['Overview', summary, ['']], ['Logs', logs, ['logs']], ['Versions', versions, ['versions']],
  ['History', history, ['evaluations', 'deployments']], ['Definition', definition, ['definition']],
];

export function job(name, part = '') {
  const result = read(qualified(name), '');
  const current = TABS.find(([, , parts]) => parts.includes(part)) ?? TABS[0];
  if (!result.data) return [heading({title: qualified(name).ID, trail: [['Jobs', link('jobs')]]}), loaded(result)];
  return [
    top(result.data),
    tabs(TABS.map(tab => [tab[0], jobLink(result.data, tab[2][0]), tab === current])),
    h('.stack', {key: current[0]}, current[1](result.data)),
  ];
}
