// A job: its problems, deployment, groups and instances; its logs, releases and definition.
import {load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {capital, duration, instant, listed, megabytes, megahertz, moment, now, number, plural, relative, schedule,
  short, sum} from '../core/format.js';
import {jobRow, jobStamp} from '../core/live.js';
import {period, periodPicker} from '../core/period.js';
import {jobLink, link, parameter, path, qualified, serviceLink, setParameters, variableLink} from '../core/router.js';
import {lack} from '../core/session.js';
import {state} from '../core/store.js';
import * as actions from '../parts/actions.js';
import {jobCharts, jobFigures} from '../parts/charts.js';
import {scalingRemark} from '../parts/consequences.js';
import {actionButton} from '../parts/dialog.js';
import {diffView} from '../parts/diff.js';
import {instanceSection} from '../parts/instances.js';
import {logView, pastLogs} from '../parts/logs.js';
import {jobStatus, publicLinks} from '../parts/rows.js';
import {isPinned, togglePin} from '../parts/scope.js';
import {jobTimeline, shortCommit} from '../parts/timeline.js';
import {trafficSection} from '../parts/traffic.js';
import {verdictList} from '../parts/verdicts.js';
import {anchor, button, code, command, download, empty, facts, filterChoice, guarded, heading, linkButton, loaded,
  notice, quiet, section, squares, status, table, tabs, tag, toggle, when} from '../parts/widgets.js';

const read = (job, rest, parameters, stamp = jobStamp(job)) =>
  load(within(job, path`job/${job.ID}` + rest, parameters), stamp);
const isParent = job => Boolean(job.Periodic || job.ParameterizedJob) && !job.Dispatched;
const isCompose = job => Boolean(jobRow(job)?.IsCompose);
const isRestart = job => [job, ...job.TaskGroups ?? []].some(each => each.Meta?.nomadd_restart === String(job.Version));
const runsOf = job => (jobRow(job)?.Runs ?? []).map(run => ({...run, ID: run.JobID, Namespace: job.Namespace}));

const STATUS_TONES = {
  running: 'busy', pending: 'busy', paused: 'warn', blocked: 'warn', failed: 'bad',
  successful: 'good', complete: 'good',
};
const plainStatus = word => status(STATUS_TONES[word] ?? 'idle', capital(word));

/** `verdicts` are the job's diagnostics. The buttons that they have are omitted here. */
function deploymentView(job, deployment, verdicts) {
  const offered = verdicts.flatMap(each => each.Actions.map(action => action.Kind));
  const groups = Object.entries(deployment.TaskGroups ?? {});
  const waiting = groups.map(([, group]) => group)
    .filter(group => group.DesiredCanaries > 0 && !group.Promoted && !group.WaitsFor?.length);
  // A canary that crashes later still counts as healthy, so only a diagnostic reveals it.
  const canPromote = waiting.length > 0 && waiting.every(group => group.HealthyAllocs >= group.DesiredCanaries) &&
    !verdicts.some(each => each.DeploymentID === deployment.ID && each.AllocationID);
  const isPaused = deployment.Status === 'paused';
  const controls = [
    canPromote && actions.promoteDeployment, isPaused ? actions.resumeDeployment : actions.pauseDeployment,
    actions.failDeployment,
  ].filter(Boolean).map(make => make(deployment)).filter(action => !offered.includes(action.kind))
    .map(action => actionButton(action));
  const title = isRestart(job) ? 'Rolling restart' : `Deployment of v${deployment.JobVersion}`;
  return section(title, controls, h('.card.deployment',
    h('p', plainStatus(deployment.Status),
      isTelling(deployment.StatusDescription) &&
        quiet(deployment.StatusDescription.replace(/^Deployment is running (but )?/, ''))),
    groups.map(([name, group]) => {
      const {DesiredTotal, DesiredCanaries, PlacedAllocs, HealthyAllocs: good, UnhealthyAllocs: bad} = group;
      const note = group.WaitsFor?.length ? `waits for ${group.WaitsFor.join(', ')}` : !DesiredTotal && 'nothing to do';
      if (note) return h('div', {key: name}, h('strong', name), squares({idle: DesiredTotal}, true), quiet(note));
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
  const image = group => String(group.Tasks.find(task => task.Name === group.Name)?.Config?.image ?? '');
  const schedule = group => group.Meta?.nomadd_schedule;
  const times = jobRow(job)?.NextRuns ?? {};
  const nextRun = ({Name}) => Object.hasOwn(times, Name) && h('small', `next at ${times[Name]}`);
  const scales = !job.Stop && !job.ParentID && !isParent(job) && ['service', 'batch'].includes(job.Type);
  return table('Groups', job.TaskGroups, [
    {title: isCompose(job) ? 'Service' : 'Group', cell: group => h('strong', group.Name)},
    isCompose(job) ? {title: 'Image', class: 'text', cell: image} : {title: 'Tasks', class: 'text', cell: group => group.Tasks.map(
      task => h('span.task', task.Name, h('small', String(task.Config?.image ?? task.Driver))))},
    {title: 'CPU each', class: 'number', cell: group => megahertz(total(group, 'CPU'))},
    {title: 'Memory each', class: 'number', cell: group => megabytes(total(group, 'MemoryMB'))},
    {title: 'Instances', class: 'number', cell: group => job.Type.startsWith('sys') ? 'every host'
      : schedule(group) ? ['at ', h('code', schedule(group)), nextRun(group)] : number(group.Count)},
    scales && {title: '', class: 'end', cell: group =>
      actionButton(schedule(group) ? actions.runNow(job, group.Name) : actions.scaleGroup(job, group))},
  ], {key: group => group.Name});
}

/** How long a run took and how its tasks ended, from its allocations. */
function runOutcome(run) {
  const stamp = run.State === 'complete' ? run.State : jobStamp(run);
  const tasks = (read(run, '/allocations', {}, stamp).data ?? []).flatMap(each => Object.values(each.TaskStates ?? {}))
    .filter(task => instant(task.StartedAt ?? 0) > 0);
  if (!tasks.length) return {};
  const end = tasks.every(task => task.State === 'dead')
    ? Math.max(...tasks.map(task => instant(task.FinishedAt))) : now();
  const exits = tasks.map(task => task.Events?.findLast(event => event.Type === 'Terminated')).filter(Boolean)
    .sort((a, b) => b.Time - a.Time);
  const exit = run.State === 'failing' && exits.find(event => event.ExitCode) || exits[0];
  return {took: duration(end - Math.min(...tasks.map(task => instant(task.StartedAt)))), code: exit?.ExitCode};
}

const runTable = job => table('Runs', runsOf(job).map(run => ({...run, ...runOutcome(run)})), [
  {title: 'Run', cell: run => [anchor(jobLink(run), moment(run.At)), h('small', when(run.At))]},
  {title: 'State', cell: jobStatus},
  {title: 'Duration', class: 'number', cell: run => run.took},
  {title: 'Exit code', class: 'number', cell: run => run.code},
  {title: '', class: 'end', cell: run => h('a.more', {href: jobLink(run, 'logs')}, 'Logs')},
], {none: 'No runs yet'});

/** Links to the addresses and services that the job provides, and the services, variables and volumes that it names. */
function relations(job) {
  const {Namespace} = job, tasks = job.TaskGroups.flatMap(group => group.Tasks);
  const links = (names, address) => names.length > 0 && [...new Set(names)].slice(0, 20)
    .map(name => h('a.address', {href: address(name)}, name));
  const named = verb => tasks.flatMap(task => task.Templates ?? []).flatMap(template =>
    [...template.EmbeddedTmpl.matchAll(new RegExp(`\\b${verb} +"([\\w~/-]+)"`, 'g'))].map(match => match[1]));
  const volumes = job.TaskGroups.flatMap(group => Object.values(group.Volumes ?? {})).map(each => each.Source);
  const addresses = publicLinks(jobRow(job));
  const list = [
    ['Public address', addresses.length > 0 && addresses],
    ['Services', links((jobRow(job)?.Services ?? []).map(each => each.Name), name => serviceLink(name, Namespace))],
    ['Uses services', links(named('nomadService'), name => serviceLink(name, Namespace))],
    ['Uses variables', links(named('nomadVar'), Path => variableLink({Path, Namespace}))],
    ['Uses volumes', links(volumes, search => link('storage', {search}))],
  ];
  return list.some(([, value]) => value) && facts(list);
}

/** `count` includes terminal allocations, of which even a stopped job may have thousands. */
const instances = job => loaded(read(job, '/summary'), ({Summary}) => instanceSection('Instances', {
  member: 'JobID', value: job.ID, namespace: job.Namespace, stamp: jobStamp(job),
  path: within(job, path`job/${job.ID}/allocations`),
  count: sum(Object.values(Summary ?? {}), group => sum(Object.values(group), Number)),
}));

function summary(job) {
  const deployment = !isParent(job) && read(job, '/deployment').data;
  // The buttons of a diagnostic that several jobs share act on the first job, so the others show none.
  const verdicts = state.overview.Verdicts.flatMap(each => each.JobID === job.ID && each.Namespace === job.Namespace
    ? [each] : each.Alike?.includes(`${job.ID}@${job.Namespace}`) ? [{...each, Actions: []}] : []);
  return [
    verdictList(verdicts),
    deployment && !['successful', 'failed', 'cancelled'].includes(deployment.Status) &&
      deploymentView(job, deployment, verdicts),
    relations(job),
    jobFigures(job, jobRow(job)),
    trafficSection(jobRow(job)),
    section(isCompose(job) ? 'Services' : 'Groups', null, groupTable(job)),
    isParent(job) ? section('Latest runs', null, runTable(job)) : instances(job),
    command(actions.nomad(job, 'status', actions.operand(job.ID))),
  ];
}

function logs(job) {
  const tasks = [...new Set(job.TaskGroups.flatMap(group => group.Tasks.map(task => task.Name)))];
  if (!isParent(job)) return logView(job, {tasks});
  const runs = runsOf(job);
  if (!runs.length) return empty('No runs now', linkButton(jobLink(job, 'history', {since: '7d'}), 'See earlier ones'));
  const options = runs.map((run, index) => [index ? run.ID : '', `${index ? 'Run' : 'Latest'}, ${moment(run.At)}`]);
  return logView(runs.find(run => run.ID === parameter('run')) ?? runs[0],
    {tasks, controls: filterChoice('Run', 'run', options), family: parameter('run') ? undefined : job});
}

/** What happened in the chosen period. Of a job that has been collected, only `ID` and `Namespace` are known. */
function past(job) {
  const chosen = period(), timeline = jobTimeline(job, chosen), output = pastLogs(job, chosen);
  const tasks = [...new Set(job.TaskGroups?.flatMap(group => group.Tasks.map(task => task.Name)))];
  const noun = isCompose(job) ? 'service' : 'task', options = [['', `All ${noun}s`], ...tasks.map(name => [name, name])];
  return [
    periodPicker(tasks.length > 1 && filterChoice(capital(noun), 'task', options)),
    jobCharts(job, chosen),
    // The timeline is that of the whole job, so it follows what belongs to the chosen task.
    parameter('task') ? [output, timeline] : [timeline, output],
  ];
}

/** Who has submitted a version; empty without ACLs. Nomad's servers keep only the accessor of the token. */
const author = version => version.SubmittedBy === 'Bootstrap Token' ? 'Management token'
  : version.SubmittedBy || (version.NomadTokenID ? `token ${short(version.NomadTokenID)}` : '');

const OUTCOMES = {successful: 'Deployed', cancelled: 'Superseded', running: 'Deploying'};
/** Whether a deployment's status description says more than the status itself. */
const isTelling = text => !/^Deployment (is (running|paused)|completed successfully)$|^Cancelled /.test(text);

/** A job version with its deployment's outcome. Nomad's servers do not say which release it is. */
function release(job, version, deployment, {Kind = '', Number: first = 0, Commit: source = ''} = {}, diff) {
  const {Version, Stop, Stable, VersionTag} = version;
  const images = new Set(version.TaskGroups.flatMap(group => group.Tasks.map(task => task.Config?.image)));
  const isReturn = ['deploy', 'rollback'].includes(Kind) && first < Version - 1;
  return h('article.card.version', {key: Version, class: parameter('version') === String(Version) && 'chosen'},
    h('header', h('h2', `v${Version}`), Version === job.Version && tag('current', 'busy'),
      deployment ? status(STATUS_TONES[deployment.Status] ?? 'idle',
        OUTCOMES[deployment.Status] ?? capital(deployment.Status)) : Stable && tag('stable', 'good'),
      Kind === 'restart' && tag('restart'),
      Stop && tag('stopped'), isReturn && tag(`back to v${first}`), VersionTag && tag(VersionTag.Name),
      quiet(when(version.SubmitTime)), author(version) !== '' && quiet(`by ${author(version)}`),
      source && quiet('commit ', h('code', {title: source}, shortCommit(source))),
      h('.actions', Version !== job.Version && actionButton(actions.revertJob(job, Version)))),
    h('p.summary', [...images].map(image => image && h('code', String(image))),
      deployment && isTelling(deployment.StatusDescription) && quiet(deployment.StatusDescription)),
    diff ? diffView(diff) : h('p.diff.quiet', 'The oldest version that is kept.'));
}

const evaluations = job => loaded(read(job, '/evaluations'), list =>
  table('Evaluations', [...list ?? []].sort((a, b) => b.CreateIndex - a.CreateIndex), [
    {title: 'Cause', cell: each => h('span.count', each.TriggeredBy, h('small.mono', short(each.ID)))},
    {title: 'State', cell: each => plainStatus(each.Status)},
    {title: 'Outcome', class: 'text', cell: each => Object.entries(each.FailedTGAllocs ?? {})
      .map(([group, metrics]) => `${group}: ${metrics.Reason ?? 'not placed'}`).join('\n') || each.StatusDescription},
    {title: 'When', class: 'end', cell: each => when(each.CreateTime)},
  ], {none: 'No evaluations'}));

function releases(job, part) {
  const deployments = [...read(job, '/deployments').data ?? []].sort((a, b) => b.CreateIndex - a.CreateIndex);
  const isDiary = part === 'evaluations';
  // The servers forget a deployment after an hour, but the timeline knows for a week that it has failed.
  const past = !state.overview.Limits && load(within(job, 'timeline', {job: job.ID, since: '7d'}), '').data?.Entries;
  for (const {Kind, Severity, Version, Detail, At} of past || []) {
    if (Kind !== 'outcome' || !Severity) continue;
    deployments.push({JobVersion: Version, Status: 'failed', StatusDescription: Detail, At});
  }
  const history = !isDiary && read(job, '/versions', {diffs: true, releases: true});
  return [
    isDiary ? evaluations(job) : loaded(history, ({Versions, Diffs, Releases}) =>
      Versions.map((version, index) => release(job, version,
        // A job that was purged and run again repeats its version numbers.
        deployments.find(each => each.JobVersion === version.Version && !(each.At < instant(version.SubmitTime))),
        Releases?.[index], Diffs?.[index]))),
    h('p', h('a.more', {href: jobLink(job, isDiary ? 'versions' : 'evaluations')},
      isDiary ? 'Back to the releases' : 'The scheduler’s evaluations')),
    command(actions.nomad(job, ...isDiary ? ['job status', '-evals'] : ['job history', '-p'], actions.operand(job.ID))),
  ];
}

/** Matches comments, strings, numbers and block names, in the order of `TOKENS`. */
const TOKEN = new RegExp([
  /((?:#|\/\/).*)/, /("(?:[^\\"\n]|\\.)*"?|<<-?\w+\n[^]*?(?:\n *[A-Z]+$|$(?![^])))/, /\b(\d[\d.]*|true|false|null)\b/,
  /^( *[\w-]+)(?= [{"])/,
].map(part => part.source).join('|'), 'gm');
const TOKENS = ['cm-comment', 'cm-string', 'cm-number', 'cm-keyword'];
/** A longer file is shown without colours. */
const COLOURED_CHARACTERS = 50000;

function coloured(text) {
  if (text.length > COLOURED_CHARACTERS) return text;
  const pieces = [];
  let end = 0;
  for (const match of text.matchAll(TOKEN)) {
    pieces.push(text.slice(end, match.index), h('span', {class: TOKENS[match.slice(1).findIndex(Boolean)]}, match[0]));
    end = match.index + match[0].length;
  }
  return [pieces, text.slice(end)];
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
      code('Definition', coloured(text)),
      command(actions.nomad(job, 'job inspect', !isJSON && '-hcl', actions.operand(job.ID))),
    ];
  });
}

function buttons(job) {
  const edit = !job.ParentID && guarded(lack(actions.toPlan(job)), {href: jobLink(job, 'edit')}, 'Edit');
  const pin = !job.ParentID && button(() => togglePin(job), isPinned(job) ? 'Unpin' : 'Pin');
  if (job.Stop) return [pin, edit, actionButton(actions.purgeJob(job)), actionButton(actions.startJob(job), 'primary')];
  return [
    pin, edit,
    !isParent(job) && job.Status !== 'dead' && actionButton(actions.restartJob(job)),
    actionButton(actions.stopJob(job)),
    isParent(job) && actionButton((job.ParameterizedJob ? actions.dispatchJob : actions.runNow)(job), 'primary'),
  ];
}

const running = ({Running, Wanted}) => `${number(Math.min(Running, Wanted))} of ${number(Wanted)} running` +
  (Running > Wanted ? `, and ${number(Running - Wanted)} extra` : '');

function timetable({Specs, Spec, TimeZone, Enabled}) {
  if (!Enabled) return 'Its schedule is disabled';
  const crons = Specs?.length ? Specs : [Spec];
  return h('span', {title: crons.join(', ')}, `Runs ${listed(crons.map(cron => schedule(cron, TimeZone)))}`);
}

function top(job) {
  const row = jobRow(job), own = row?.ID === job.ID ? row : runsOf(job).find(run => run.ID === job.ID);
  const parent = job.ParentID ? [[job.ParentID, jobLink({ID: job.ParentID, Namespace: job.Namespace})]] : [];
  return heading({
    title: job.ID, trail: [['Jobs', link('jobs')], ...parent], actions: buttons(job),
    badge: own ? jobStatus(own) : plainStatus(job.Status),
    details: [
      job.Name !== job.ID && job.Name, isCompose(job) ? 'Application' : capital(job.Type),
      job.Namespace !== 'default' && `Namespace ${job.Namespace}`,
      [`v${job.Version}, `, when(job.SubmitTime)],
      !isParent(job) && own?.Wanted > 0 && running(own),
      job.Periodic && !job.Stop && timetable(job.Periodic),
      own?.NextAt > 0 && ['Next run ', when(own.NextAt)],
    ],
  });
}

/** Each tab is `[title, view, URL segments]`. Any other segment shows the first tab. */
const TABS = [
  ['Overview', summary, ['']], ['Logs', logs, ['logs']], ['History', past, ['history']],
  ['Releases', releases, ['versions', 'evaluations', 'deployments']], ['Definition', definition, ['definition']],
];

/** The page of a job that is loading, forbidden or gone. The history outlives the job. */
function absent(job, result, part) {
  const isGone = result.error?.status === 404;
  return [
    heading({title: job.ID, trail: [['Jobs', link('jobs')]], details: [isGone && 'No job has this name now']}),
    !isGone ? loaded(result) : part === 'history' ? h('.stack', past(job))
      : empty('Not found', h('p', 'A job that was stopped is removed after a while, but its history is kept.'),
        linkButton(jobLink(job, 'history', {since: '7d'}), 'See its history')),
  ];
}

export function job(name, part = '') {
  const result = read(qualified(name), '');
  const current = TABS.find(([, , parts]) => parts.includes(part)) ?? TABS[0];
  if (!result.data) return absent(qualified(name), result, part);
  return [
    top(result.data),
    tabs(TABS.map(tab => [tab[0], jobLink(result.data, tab[2][0]), tab === current])),
    h('.stack', {key: current[0]}, current[1](result.data, part)),
  ];
}
