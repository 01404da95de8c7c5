// The job editor. A file is parsed and planned, then registered only if the job has not changed since the plan.
import {call, load, post, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {capital, number} from '../core/format.js';
import {jobRow} from '../core/live.js';
import {go, jobLink, link, parameter, path, qualified, withQuery} from '../core/router.js';
import {capability, has, obstacle} from '../core/session.js';
import {change, keep, redraw, toast} from '../core/store.js';
import {nomad, operand, submission, toPlan} from '../parts/actions.js';
import {scalingRemark} from '../parts/consequences.js';
import {diffView} from '../parts/diff.js';
import {editor} from '../parts/editor.js';
import {proposedNamespace} from '../parts/scope.js';
import {button, choice, command, empty, field, guarded, heading, loaded, notice, section, tag}
  from '../parts/widgets.js';

const sample = driver => `job "hello" {
  group "greeters" {
    count = 2

    task "greet" {
      driver = "${driver}"

      config {${driver === 'docker' ? '\n        image   = "busybox:1"' : ''}
        command = "/bin/sh"
        args    = ["-c", "while sleep 2; do echo Hello from $NOMAD_ALLOC_NAME; done"]
      }

      resources {
        cpu    = 50
        memory = 32
      }
    }
  }
}
`;

/** Puts the sample into an empty draft, with a driver that the nodes have. */
async function useSample(draft) {
  const nodes = has({node: 'read'}) ? await call('nodes?per_page=20').catch(() => []) : [];
  const works = name => nodes.some(node => node.Status === 'ready' && node.Drivers?.[name]?.Healthy);
  change(draft, {text: draft.text || sample(['exec', 'raw_exec'].find(works) ?? 'docker')});
}

/** Unsubmitted job files, by job. They survive navigation and signing in again, but not closing the tab. */
const drafts = new Map();
const NO_ERRORS = [];
const blank = values => ({text: '', variables: '', namespace: 'default', errors: NO_ERRORS, plan: null, ...values});

/** Splits an error message into `{line, text}` items. Parser errors have positions; others are nested lists. */
function errorsOf(message, text) {
  const placed = [...message.matchAll(/input\.hcl:(\d+),[\d,-]+: (.*?)(?=,? *\n?input\.hcl:\d|$)/gs)];
  if (placed.length) return placed.map(([, line, said]) => ({line: Number(line), text: said.trim()}));
  const items = message.split('\n')
    .map(line => line.replace(/^\s*\* |:? ?\d+ (errors? occurred|warnings?):$/g, '').trim());
  const lines = text.split('\n');
  let line = 0;
  return items.filter(Boolean).flatMap(item => {
    // "Task web validation failed" says where the following items belong.
    const [, kind, name] = item.match(/^Task( group)? (.+) validation failed$/) ?? [];
    if (!name) return [{line, text: item}];
    const start = `${kind ? 'group' : 'task'} "${name}"`;
    line = lines.findIndex((each, index) => index >= (kind ? 0 : line - 1) && each.trim().startsWith(start)) + 1;
    return [];
  });
}

const isJSON = draft => draft.text.trimStart().startsWith('{');

async function parse(draft) {
  if (/^services:/m.test(draft.text) && !/^job /m.test(draft.text)) {
    throw new Error("This looks like a Compose file, not a job file. Run 'nomad deploy' in its folder.");
  }
  if (!isJSON(draft)) {
    const body = {JobHCL: draft.text, Variables: draft.variables};
    return post(withQuery('jobs/parse', {namespace: draft.namespace}), body);
  }
  const value = JSON.parse(draft.text);
  return value.Job ?? value;
}

/** Runs `step` with the draft marked as busy, and shows any error that it throws. */
async function attempt(draft, step) {
  if (draft.isBusy) return;
  change(draft, {isBusy: true, errors: NO_ERRORS});
  try {
    await step();
  } catch (error) {
    const isOvertaken = /Enforcing job modify index/.test(error.message);
    const message = isOvertaken ? 'The job has been changed since this plan was made. Plan again.' : error.message;
    Object.assign(draft, {plan: null, errors: errorsOf(message, draft.text)});
  }
  change(draft, {isBusy: false});
}

/** The groups whose count a plan changes, each `{group, Old, New}`. */
const changedCounts = diff => (diff?.TaskGroups ?? []).filter(group => group.Type === 'Edited').flatMap(group =>
  (group.Fields ?? []).filter(each => each.Name === 'Count' && each.Type === 'Edited')
    .map(each => ({...each, group: group.Name})));

/** Gives each task whose image was not edited the build that it runs, which the file alone does not name. */
function keepBuilds(job, running) {
  for (const group of job.TaskGroups ?? []) for (const task of group.Tasks ?? []) {
    const old = running.TaskGroups.find(each => each.Name === group.Name)?.Tasks.find(each => each.Name === task.Name);
    const image = old?.Config?.image, build = old?.Meta?.nomadd_image;
    if (typeof image !== 'string' || image.split('@')[0] !== task.Config?.image) continue;
    task.Config.image = image;
    if (build) task.Meta = {nomadd_image: build, ...task.Meta};
  }
}

const plan = draft => attempt(draft, async () => {
  const {text, variables, namespace} = draft;
  const job = await parse(draft);
  job.Namespace ||= namespace;
  job.ID ||= job.Name;
  if (!job.ID) throw new Error('The job has no ID.');
  if (draft.job?.ID === job.ID && !isJSON(draft)) keepBuilds(job, draft.job);
  const planned = () => post(within(job, path`job/${job.ID}/plan`), {Job: job, Diff: true});
  let result = await planned();
  const counts = changedCounts(result.Diff);
  if (draft.keepsCounts && counts.length) {
    for (const {group, Old} of counts) job.TaskGroups.find(each => each.Name === group).Count = Number(Old);
    result = await planned();
  }
  // Discard the plan if the draft was edited while it was being made.
  if (text === draft.text && variables === draft.variables && namespace === draft.namespace) {
    draft.plan = {...result, job, counts};
  }
});

const submit = (key, draft) => attempt(draft, async () => {
  const {job, JobModifyIndex, Risks} = draft.plan;
  const Submission = {Source: draft.text, Variables: draft.variables, Format: isJSON(draft) ? 'json' : 'hcl2'};
  // The plan has shown these among its warnings.
  const Lose = (Risks ?? []).map(({Name}) => Name);
  await post(within(job, 'jobs'), {Job: job, Submission, EnforceIndex: true, JobModifyIndex, Lose});
  go(jobLink(job));
  drafts.delete(key);
  toast(`${job.ID} is submitted.`);
});

const UPDATES = {
  Place: 'new', Canary: 'canary', DestructiveUpdate: 'replaced', InPlaceUpdate: 'updated in place', Migrate: 'moved',
  Stop: 'stopped', Preemptions: 'of other jobs evicted', Ignore: 'unchanged',
};

const stepButton = (label, reason, onclick) => guarded(reason, {class: 'primary', onclick}, label);

function countChoice(draft) {
  const {counts} = draft.plan;
  const onchange = ({target}) => {
    if (draft.isBusy) return redraw();
    draft.keepsCounts = target.checked;
    plan(draft);
  };
  return counts.length > 0 && [
    !draft.keepsCounts && counts.map(({group, Old, New}) =>
      notice('warn', `Group ${group} has a count of ${Old} now, and this file sets it to ${New}.`)),
    h('label.check', h('input', {type: 'checkbox', checked: Boolean(draft.keepsCounts), onchange}),
      'Keep the current counts'),
  ];
}

function planView(key, draft) {
  const {job, Diff, Annotations, FailedTGAllocs, Warnings, JobModifyIndex} = draft.plan;
  const failures = Object.entries(FailedTGAllocs ?? {});
  return h('.card.form', {tabindex: -1, autofocus: true, key: 'plan'},
    failures.map(([group, metrics]) => notice('warn', h('strong', group), `: ${metrics.Reason ?? 'does not fit'}.`)),
    !failures.length && notice('good', JobModifyIndex ? 'The update fits.' : `${job.ID} is new, and it fits.`),
    errorsOf(Warnings ?? '', draft.text).map(({text}) => notice('warn', capital(text))),
    countChoice(draft),
    Object.entries(Annotations?.DesiredTGUpdates ?? {}).map(([group, counts]) => h('p', h('strong', group),
      Object.entries(UPDATES).map(([name, word]) => counts[name] > 0 && tag(`${number(counts[name])} ${word}`)))),
    Diff && (JobModifyIndex ? diffView(Diff) : h('details', h('summary', 'All its settings'), diffView(Diff))),
    command(nomad(job, 'job run', draft.keepsCounts && '-preserve-counts',
      fileWords(draft, job.ID, `-check-index=${JobModifyIndex}`))),
    stepButton('Run', obstacle(capability(job, 'submit-job', 'register-job')) || draft.isBusy && 'Wait for the answer.',
      () => submit(key, draft)));
}

const fileWords = (draft, name, option) => [
  option, draft.variables && `-var-file=${name}.vars.hcl`, ...isJSON(draft) ? ['-json', ...operand(`${name}.json`)]
    : operand(`${name}.nomad.hcl`),
];

function form(key, draft, remark) {
  const edit = values => {
    Object.assign(draft, values, {plan: null});
    redraw();
  };
  const {tree, goTo} = editor({text: draft.text, errors: draft.errors, oninput: text => edit({text})});
  const namespaces = (load('namespaces').data ?? []).map(({Name}) => [Name, Name]);
  if (namespaces.length && !namespaces.some(([name]) => name === draft.namespace)) [[draft.namespace]] = namespaces;
  const open = async ({target}) => target.files[0] && edit({text: await target.files[0].text(), errors: NO_ERRORS});
  const reason = obstacle(toPlan({Namespace: '*'})) ||
    !draft.text.trim() && 'Paste a job file first.';
  return h('.columns.run', {onkeydown: event => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey) && !reason) plan(draft);
  }},
  section('Job file', [
    namespaces.length > 1 && choice('Namespace', draft.namespace, namespaces, namespace => edit({namespace})),
    !draft.text && button(() => useSample(draft), 'Sample'),
    h('label.button', 'Open a file', h('input.spoken', {type: 'file', onchange: open})),
  ], remark && notice('warn', remark), tree,
  h('details', {open: draft.hasVariables ||= Boolean(draft.variables)}, h('summary', 'Values for its variables'),
    field('One on each line, as in a -var-file', draft, 'variables', {
      tag: 'textarea', rows: 3, placeholder: 'image = "web:2"', oninput: ({target}) => edit({variables: target.value}),
    }))),
  section('Plan', null,
    draft.errors.map(({line, text}) => notice('bad', line > 0 && button(() => goTo(line), `Line ${line}`), text)),
    draft.plan ? planView(key, draft) : empty('See what would change',
      h('p', 'Nothing runs until you have seen the plan. A job that reads other files with file() needs the CLI.'),
      stepButton(draft.isBusy ? 'Planning…' : 'Plan', reason, () => plan(draft)),
      command(nomad({Namespace: draft.namespace}, 'job plan', fileWords(draft, draft.name ?? 'job'))))));
}

export function run() {
  if (!drafts.has('')) drafts.set('', blank({namespace: proposedNamespace('submit-job')}));
  const draft = drafts.get('');
  if (parameter('sample')) keep('sample', () => useSample(draft));
  return [heading({title: 'Run a job', trail: [['Jobs', link('jobs')]]}), form('', draft)];
}

/** Matches the strings, heredocs and comments of HCL, and the brackets and line ends outside them. */
const STRUCTURE = /"(?:[^"\\\n]|\\.)*"|<<-?(\w+)\r?\n[^]*?^[ \t]*\1$|(?:#|\/\/).*|\/\*[^]*?\*\/|[[\]{}()\n]/gm;

/** Splits HCL into its top-level arguments, blocks and other lines. */
function statements(text) {
  const found = [];
  let depth = 0, start = 0;
  for (const {0: token, index} of text.matchAll(STRUCTURE)) {
    depth += '[{('.includes(token) - ']})'.includes(token);
    if (token !== '\n' || depth) continue;
    found.push(text.slice(start, index));
    start = index + 1;
  }
  return [...found, text.slice(start)];
}

/** Turns a submission's -var-file and -var options into one file, in which each name keeps only its last value. */
function variablesOf({Source, Variables, VariableFlags}) {
  // A -var is literal text unless the variable's type or default says otherwise.
  const textual = statements(Source).filter(each => !/\b(type|default)\s*=\s*(?!string\b|["<\s])/.test(each))
    .map(each => each.match(/^\s*variable\s+"?([\w-]+)/)?.[1]);
  const quoted = value => JSON.stringify(value).replace(/([$%])\{/g, '$1$1{');
  const flags = Object.entries(VariableFlags ?? {})
    .map(([name, value]) => `${name} = ${/^[[{]/.test(value) && !textual.includes(name) ? value : quoted(value)}`);
  const all = [...statements(Variables ?? ''), ...flags];
  const names = all.map(each => each.match(/^\s*([\w-]+)\s*=/)?.[1]);
  return all.filter((_, index) => !names[index] || names.lastIndexOf(names[index]) === index).join('\n').trimStart();
}

const FROM_COMPOSE = 'This job is made from a Compose file, and the next "nomad deploy" undoes what you change here. ' +
  'Change that file instead: mem_limit for memory, cpus for processors, deploy.replicas for instances.';

/**
 * Makes a draft from a job's stored source. Scaling creates a version without source, so earlier ones are tried too.
 */
async function stored(named) {
  const job = await call(within(named, path`job/${named.ID}`));
  const common = {name: job.ID, namespace: job.Namespace, job};
  for (let version = job.Version; version >= Math.max(0, job.Version - 5); version--) {
    const source = await submission(job, version);
    if (!source?.Source) continue;
    const isCompose = source.Format === 'json' && jobRow(job)?.IsCompose;
    const remark = isCompose ? FROM_COMPOSE : version < job.Version &&
      `This is the file of v${version}. The job has changed since; the plan shows what would be undone.`;
    return blank({...common, text: source.Source, variables: variablesOf(source), remark});
  }
  const text = JSON.stringify({Job: {...job, Stop: false}}, null, 2);
  return blank({...common, text});
}

export function edit(name) {
  const job = qualified(name), key = `${job.ID}@${job.Namespace}`;
  const result = load(`draft of ${key}`, jobRow(job)?.Version, () => stored(job)), old = drafts.get(key);
  // Keep an edited draft, but replace an unedited one when the job changes.
  const isEdited = old && (old.text !== old.original.text || old.variables !== old.original.variables);
  const isStale = old?.job.JobModifyIndex !== result.data?.job.JobModifyIndex;
  if (result.data && isStale && !isEdited) drafts.set(key, {...result.data, original: result.data});
  const overtaken = isStale && isEdited && `You began this draft at v${old.job.Version}, and the job has changed ` +
    'since. The plan shows what would be undone. Reload the page to start again.';
  return [
    heading({title: `Edit ${job.ID}`, trail: [['Jobs', link('jobs')], [job.ID, jobLink(job)]]}),
    loaded(result, found =>
      form(key, drafts.get(key), overtaken || scalingRemark(found.job) || drafts.get(key).remark)),
  ];
}
