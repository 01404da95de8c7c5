// The merged logs of a job's tasks. The numbers of buffered and of rendered lines are both bounded.
import {h} from '../core/dom.js';
import {clock, now, number, plural, short} from '../core/format.js';
import {follow} from '../core/live.js';
import {parameter, path} from '../core/router.js';
import {change, keep, redraw} from '../core/store.js';
import {nomad, operand} from './actions.js';
import {plain, runs} from './colours.js';
import {icon} from './icons.js';
import {button, command, download, filterChoice, notice, quiet, toggle} from './widgets.js';

const KEPT_LINES = 20000;
const KEPT_CHARACTERS = 8e6;
const DRAWN_LINES = 400;
const DRAWN_COLUMNS = 2000;

function open(job, parameters) {
  const log = {
    lines: [], size: 0, count: 0, sources: new Map(), current: [], problems: new Map(), isLive: false,
    shades: new Map(), width: 0, orders: new Map(),
  };
  /** `time` is in milliseconds, or 0 if unknown. A source's lines stay in order even if its clock goes back. */
  function add(source, raw, time) {
    const order = Math.max(log.orders.get(source.Source) ?? 0, time || now());
    log.orders.set(source.Source, order);
    log.lines.push({key: log.count++, source, raw, text: plain(raw), time, order});
    log.size += raw.length;
  }
  function trim() {
    let gone = 0;
    while (log.lines.length - gone > KEPT_LINES || log.size > KEPT_CHARACTERS) log.size -= log.lines[gone++].raw.length;
    log.lines.splice(0, gone);
  }
  function receive(message) {
    // A new connection sends the last lines again.
    if (!log.isLive) {
      Object.assign(log, {lines: [], size: 0, isLive: true});
      for (const map of [log.sources, log.problems, log.orders]) map.clear();
    }
    if (message.Type === 'sources') {
      Object.assign(log, {current: message.Sources, omitted: message.Omitted});
      for (const source of message.Sources) {
        const name = sourceName(job, source);
        if (!log.shades.has(name)) log.shades.set(name, log.shades.size);
        log.width = Math.max(log.width, name.length);
        log.sources.set(source.Source, {...source, shade: log.shades.get(name)});
      }
      for (const number of log.problems.keys()) {
        if (!message.Sources.some(source => source.Source === number)) log.problems.delete(number);
      }
    } else if (message.Type === 'lines') {
      log.problems.delete(message.Source);
      const known = log.lines.length;
      message.Lines.forEach((line, index) => add(log.sources.get(message.Source), line, message.Times[index] / 1000));
      if (log.lines[known].order < log.lines[known - 1]?.order) log.lines.sort((a, b) => a.order - b.order);
      trim();
    } else if (message.Type === 'problem') log.problems.set(message.Source, message.Text);
    // Throttle rendering to about twelve times a second.
    log.timer ??= setTimeout(() => {
      log.timer = null;
      redraw();
    }, 80);
  }
  const lose = refusal => change(log, {isLive: false, refusal});
  return Object.assign(log, follow(path`logs/${job.ID}`, {namespace: job.Namespace, ...parameters}, receive, lose));
}

/** The filter as a pattern, null if it is empty, or undefined if it is not a valid one. */
function pattern({filter, isPattern}) {
  try {
    return filter ? new RegExp(isPattern ? filter : filter.replace(/[^\w\s]/g, '\\$&'), 'i') : null;
  } catch {
    return undefined;
  }
}

const sourceName = (job, source) => `${source.Name.slice(job.ID.length + 1)} ${source.Task}`;
const fullTime = line => line.time ? new Date(line.time).toISOString() : '-';

function lineView(job, line, matcher) {
  // Reuse the line's cached tree, so that `patch` skips it.
  if (line.tree && line.filter === matcher?.source) return line.tree;
  const match = matcher?.exec(line.text), {source, text} = line;
  const content = match && text.length <= DRAWN_COLUMNS
    ? [text.slice(0, match.index), h('mark', match[0]), text.slice(match.index + match[0].length)]
    : runs(line.raw.slice(0, DRAWN_COLUMNS)).map(([piece, kind]) => kind ? h('span', {class: kind}, piece) : piece);
  const colour = [4, 5, 6, 2, 3][source.shade % 5];
  line.filter = matcher?.source;
  return line.tree = h('.line', {key: line.key, class: source.Stream},
    h('span.time', {title: fullTime(line)}, line.time > 0 && clock(line.time)),
    h('span.source', {class: `c${colour}`, title: `${short(source.AllocationID)} on ${source.Node}, ${source.Stream}`},
      sourceName(job, source)),
    h('span', content, line.raw.length > DRAWN_COLUMNS && quiet(' … (the download has the rest)')));
}

function problems(log) {
  if (log.refusal) return notice('bad', `These logs cannot be shown: ${log.refusal}`);
  const texts = [...log.problems].map(([number, text]) => `${log.sources.get(number)?.Node ?? 'The job'}: ${text}`);
  return texts.length > 0 && notice('warn', [...new Set(texts)].join(' '));
}

/** The logs of `job`, which has `ID` and `Namespace`, or of one of its allocations. `controls` go in the toolbar. */
export function logView(job, {tasks, allocation, controls}) {
  const view = keep('log view', () => ({filter: '', isPattern: false, frozen: null, drawn: DRAWN_LINES}));
  // The stream becomes an option of the command to copy, so a link must not choose it freely.
  const type = ['stdout', 'stderr'].find(name => name === parameter('type')) ?? '';
  const parameters = {
    allocation, task: parameter('task'), type,
    ended: Boolean(allocation) || parameter('ended'), tail: allocation ? 131072 : 32768,
  };
  const log = keep(`log ${job.Namespace} ${job.ID} ${JSON.stringify(parameters)}`, () => {
    view.frozen = null;
    return open(job, parameters);
  });
  const matcher = pattern(view);
  const all = view.frozen ?? log.lines;
  const lines = matcher ? all.filter(line => matcher.test(line.text)) : all;
  const freeze = isOn => change(view, {frozen: isOn ? [...log.lines] : null, drawn: DRAWN_LINES});
  function togglePause() {
    freeze(!view.frozen);
    if (!view.frozen) document.querySelector('.log').scrollTop = 0;
  }
  const save = () => download(`${job.ID.replaceAll('/', '-')}.log`,
    lines.map(line => `${fullTime(line)} ${sourceName(job, line.source)} ${line.source.Stream} ${line.text}\n`)
      .join(''));
  const allocations = new Set(log.current.map(source => source.AllocationID)).size;
  return h('.logs',
    h('.toolbar',
      h('input.filter', {
        type: 'search', placeholder: 'Filter lines', 'aria-label': 'Filter lines', value: view.filter,
        'aria-invalid': matcher === undefined, oninput: event => change(view, {filter: event.target.value}),
      }),
      toggle('Regex', view.isPattern, () => change(view, {isPattern: !view.isPattern})),
      controls,
      tasks.length > 1 && filterChoice('Task', 'task', [['', 'All tasks'], ...tasks.map(name => [name, name])]),
      filterChoice('Stream', 'type', [['', 'Both streams'], ['stdout', 'stdout'], ['stderr', 'stderr']]),
      !allocation && filterChoice('Instances', 'ended', [['', 'Current'], ['true', 'With earlier attempts']]),
      h('.actions', toggle('Pause', Boolean(view.frozen), togglePause), button(save, icon('download'), 'Download'))),
    problems(log),
    // The box is laid out bottom-up, so it follows new output without scripting. Scrolling up pauses the log.
    h('.log.card', {
      tabindex: 0, role: 'log', 'aria-live': 'off', 'aria-label': 'Output', style: {'--width': `${log.width}ch`},
      onscroll: event => event.target.scrollTop < -40 && !view.frozen && freeze(true),
    }, h('div',
      lines.length > view.drawn && button(() => change(view, {frozen: [...all], drawn: view.drawn + 1000}), 'Earlier'),
      lines.slice(-view.drawn).map(line => lineView(job, line, matcher)),
      !lines.length && log.isLive && h('p.quiet', all.length ? 'No line matches.' : 'No output yet.'))),
    h('.toolbar',
      quiet(!log.isLive ? !log.refusal && 'Connecting…' : [
        matcher && `${number(lines.length)} of `,
        `${plural(all.length, 'line')} from ${plural(allocations, 'instance')}`,
        log.omitted > 0 && `; ${plural(log.omitted, 'more task')} not followed`,
        view.frozen &&
          `; paused, ${number(log.count - 1 - view.frozen.reduce((last, {key}) => Math.max(last, key), -1))} new`,
      ]),
      command(nomad(job, allocation ? 'alloc logs' : 'job logs', '-f', parameters.type && `-${parameters.type}`,
        ...allocation ? [short(allocation), parameters.task]
          : [parameters.task && `-task=${parameters.task}`, parameters.ended && '-all', operand(job.ID)]))));
}
