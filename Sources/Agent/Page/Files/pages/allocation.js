// One allocation: its tasks with their events and usage, its checks, logs, files and a shell.
import {call, every, load, request, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {byName, bytes, clock, instanceName, instant, megabytes, megahertz, number, short} from '../core/format.js';
import {jobStamp} from '../core/live.js';
import {allocationLink, jobLink, joined, link, nodeLink, parameter, path, withQuery} from '../core/router.js';
import {keep, state, toast} from '../core/store.js';
import * as actions from '../parts/actions.js';
import {actionButton} from '../parts/dialog.js';
import {exposure} from '../parts/exposure.js';
import {icon} from '../parts/icons.js';
import {allocationState, hasEnded, taskState} from '../parts/instances.js';
import {logView} from '../parts/logs.js';
import {portView} from '../parts/rows.js';
import {shellView} from '../parts/shell.js';
import {verdictList} from '../parts/verdicts.js';
import {anchor, button, code, command, download, empty, facts, heading, loaded, quiet, section, status, table, tabs,
  tag, when} from '../parts/widgets.js';

/** At most this many bytes from the end of a file are shown. */
const SHOWN_BYTES = 262144;

const jobOf = allocation => ({ID: allocation.JobID, Namespace: allocation.Namespace});
const ofClient = (allocation, what) => allocation.ClientStatus === 'running'
  ? load(within(allocation, path`client/allocation/${allocation.ID}/${what}`), every(3)).data : null;

function taskView(allocation, name, task, usage) {
  const given = allocation.AllocatedResources?.Tasks?.[name], memory = usage?.MemoryStats;
  const controls = task.State === 'running' &&
    [actionButton(actions.signalTask(allocation, name)), actionButton(actions.restartAllocation(allocation, name))];
  const isWrong = event => event.FailsTask || event.ExitCode > 0 || /Fail|Unhealthy/.test(event.Type);
  return section(`Task ${name}`, controls,
    facts([
      ['State', status(...taskState(task))], ['Started', when(task.StartedAt)], ['Restarts', number(task.Restarts)],
      ['CPU', given && [usage && `${megahertz(usage.CpuStats.TotalTicks)} of `, megahertz(given.Cpu.CpuShares)]],
      ['Memory', given && [memory && `${bytes(memory.RSS || memory.Usage)} of `, megabytes(given.Memory.MemoryMB)]],
    ]),
    table(`Events of ${name}`, [...task.Events ?? []].reverse(), [
      {title: 'Event', cell: event => isWrong(event) ? status('bad', event.Type) : event.Type},
      {title: 'Message', class: 'text', cell: event => event.DisplayMessage?.trim().replace(/\.\d{4,}s$/, 's')},
      {title: 'Time', class: 'end', cell: event => [clock(event.Time), h('small', when(event.Time))]},
    ], {key: event => `${event.Time} ${event.Type}`, none: 'No events'}));
}

function summary(allocation) {
  const {ID, Namespace, PreviousAllocation, NextAllocation, TaskStates} = allocation;
  const usage = ofClient(allocation, 'stats'), checks = Object.values(ofClient(allocation, 'checks') ?? {});
  const other = id => id && anchor(allocationLink(id), h('code', short(id)));
  const ports = (allocation.AllocatedResources?.Shared?.Ports ?? []).map(port =>
    [`Port ${port.Label}`, [portView(allocation, port), exposure(allocation, port)]]);
  const more = [
    ...ports, ['Replaces', other(PreviousAllocation)], ['Replaced by', other(NextAllocation)],
    ['Why it stops', allocation.DesiredStatus !== 'run' && allocation.DesiredDescription],
  ];
  return [
    verdictList(state.overview.Verdicts.filter(verdict => verdict.AllocationID === ID)),
    more.some(([, value]) => value) && facts(more),
    checks.length > 0 && section('Checks', null, table('Checks', checks, [
      // A node can send any JSON here, and `h` takes an object outside a list for the element's attributes.
      {title: 'Check', cell: check => [check.Check, h('small', [check.Service])]},
      {title: 'State', cell: ({Status}) => status({success: 'good', failure: 'bad'}[Status] ?? 'busy', Status)},
      {title: 'Output', class: 'text', cell: check => check.Output},
    ])),
    Object.entries(TaskStates ?? {}).map(
      ([name, task]) => taskView(allocation, name, task, usage?.Tasks?.[name]?.ResourceUsage)),
    !TaskStates && empty('No task has begun', h('p', 'The host has not reported on this instance yet.')),
    command(actions.nomad({Namespace}, 'status', short(ID))),
  ];
}

function files(allocation, names) {
  const file = `/${names.join('/')}`;
  const endpoint = (verb, more) => within(allocation, path`client/fs/${verb}/${allocation.ID}`, {path: file, ...more});
  const place = parts => allocationLink(allocation.ID, joined(['fs', ...parts]));
  const listing = () => loaded(load(endpoint('ls'), every(5)), entries =>
    table('Files', [...entries ?? []].sort((a, b) => b.IsDir - a.IsDir || byName(a.Name, b.Name)), [
      {title: 'Name', order: entry => entry.Name,
        cell: entry => anchor(place([...names, entry.Name]), icon(entry.IsDir ? 'folder' : 'file'), entry.Name)},
      {title: 'Size', class: 'number', order: entry => entry.Size, cell: entry => !entry.IsDir && bytes(entry.Size)},
      {title: 'Changed', class: 'number', order: entry => instant(entry.ModTime), cell: entry => when(entry.ModTime)},
    ], {key: entry => entry.Name, none: 'This folder is empty'}));
  const content = ({Size, ModTime}) => {
    const offset = Math.max(0, Size - SHOWN_BYTES);
    const read = () => request(endpoint('readat', {offset, limit: SHOWN_BYTES})).then(answer => answer.text());
    return !Size ? empty('This file is empty') : loaded(load(endpoint('readat'), ModTime, read), text => [
      offset > 0 && quiet(`The last ${bytes(SHOWN_BYTES)} of ${bytes(Size)}`),
      text.includes('\0') ? empty('This is not text') : code(file, text),
    ]);
  };
  const save = () => request(endpoint('cat')).then(answer => answer.blob())
    .then(blob => download(names.at(-1), blob), error => toast(error.message, 'bad'));
  const info = load(endpoint('stat'), every(5));
  return [
    h('.toolbar', h('nav.trail', {'aria-label': 'Folders'},
      ['Files', ...names].map((name, index) => anchor(place(names.slice(0, index)), name))),
    info.data?.IsDir === false && h('.actions', button(save, icon('download'), 'Download'))),
    loaded(info, found => found.IsDir ? listing() : content(found)),
    command(actions.nomad(allocation, 'alloc fs', short(allocation.ID), file)),
  ];
}

/** Fetches an allocation by ID or ID prefix, since the CLI prints only the first eight characters. */
async function find(id) {
  if (id.length < 36) {
    const prefix = id.replaceAll('-', '').length % 2 ? id.slice(0, -1) : id;
    const found = (await call(withQuery('allocations', {prefix, namespace: '*', per_page: 20, task_states: 'false'})))
      .filter(each => each.ID.startsWith(id));
    const message = `${found.length ? 'More than one' : 'No'} instance has an ID that begins with ${id}.`;
    if (found.length !== 1) throw Object.assign(new Error(message), {status: 404});
    id = found[0].ID;
  }
  return call(path`allocation/${id}`);
}

export function allocation(id, part = '', ...rest) {
  const known = keep(`job of ${id}`, () => ({}));
  const result = load(path`allocation/${id}`, known.job ? jobStamp(known.job) : '', () => find(id));
  if (!result.data) return [heading({title: `Instance ${short(id)}`}), loaded(result)];
  const found = result.data, job = known.job = jobOf(found), tasks = Object.keys(found.TaskStates ?? {});
  const views = {
    '': ['Overview', () => summary(found)],
    logs: ['Logs', () => logView(job, {tasks, allocation: found.ID})],
    fs: ['Files', () => files(found, rest)],
    shell: ['Shell', () => shellView(found)],
  };
  const current = Object.hasOwn(views, part) ? part : '';
  return [
    heading({
      title: instanceName(found), trail: [['Jobs', link('jobs')], [job.ID, jobLink(job)]],
      badge: [status(...allocationState(found)), found.DeploymentStatus?.Canary && tag('canary', 'busy')],
      details: [
        ['Instance ', h('code', short(found.ID))], ['On ', anchor(nodeLink(found.NodeID), found.NodeName)],
        found.Job && `v${found.Job.Version}`, ['Created ', when(found.CreateTime)],
      ],
      actions: !hasEnded(found) &&
        [actionButton(actions.restartAllocation(found)), actionButton(actions.stopAllocation(found))],
    }),
    tabs(Object.entries(views).map(([name, [title]]) =>
      [title, allocationLink(found.ID, name, {task: name !== 'fs' && parameter('task')}), name === current])),
    h('.stack', {key: current}, views[current][1]()),
  ];
}
