// The merged logs of a job's tasks: followed over a WebSocket, and searched on the nodes, which also have those of past
// instances. The numbers of buffered and of rendered lines are both bounded.
import {call, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {bytes, clock, moment, now, number, plural, short} from '../core/format.js';
import {follow} from '../core/live.js';
import {timeText} from '../core/period.js';
import {jobLink, parameter, path, setParameters} from '../core/router.js';
import {lack} from '../core/session.js';
import {change, keep, redraw, settled} from '../core/store.js';
import {nomad, operand, toReadLogs} from './actions.js';
import {plain, runs} from './colours.js';
import {icon} from './icons.js';
import {button, command, download, filterChoice, hidden, notice, quiet, section, toggle} from './widgets.js';

const KEPT_LINES = 20000;
const KEPT_CHARACTERS = 8e6;
const DRAWN_LINES = 400;
const DRAWN_COLUMNS = 2000;
/** A page costs a node about a second at most. After this many, the user says whether the search goes on. */
const PAGES_UNASKED = 20;
const PAGE_LINES = 5000;

function open(job, parameters) {
  const log = {
    lines: [], size: 0, count: 0, sources: new Map(), current: [], problems: new Map(), isLive: false,
    orders: new Map(), isCut: false,
    /** The time up to which lines have been dropped from `lines`, or may have been missed without a connection. */
    lostUntil: 0,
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
    if (gone > 0) Object.assign(log, {isCut: true, lostUntil: log.lines[gone - 1].order});
    log.lines.splice(0, gone);
  }
  function receive(message) {
    // A new connection sends the last lines again.
    if (!log.isLive) {
      Object.assign(log, {lines: [], size: 0, isLive: true, lostUntil: log.count ? now() : 0});
      for (const map of [log.sources, log.problems, log.orders]) map.clear();
    }
    if (message.Type === 'sources') {
      Object.assign(log, {current: message.Sources, omitted: message.Omitted});
      for (const source of message.Sources) log.sources.set(source.Source, source);
      for (const number of log.problems.keys()) {
        if (!message.Sources.some(source => source.Source === number)) log.problems.delete(number);
      }
    } else if (message.Type === 'lines') {
      log.problems.delete(message.Source);
      log.isCut ||= message.Cut;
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

/** A search on the nodes, from the newest line back. `more` goes on while `token` says that there is more. */
function search(job, parameters, first) {
  const found = {lines: [], size: 0, omissions: new Map(), bytes: 0, token: '', began: now(), isClosed: false};
  function take(page) {
    const lines = page.Lines.map(({Source, Text, Time, File, Offset}) => {
      const source = page.Sources[Source], key = [source.AllocationID, source.Task, source.Stream, File, Offset].join();
      found.size += Text.length;
      return {key, source, raw: Text, text: plain(Text), time: Time / 1000};
    });
    // What a node has written since then comes over the WebSocket. Output may reach its file a little after its time.
    found.until = Math.max(found.until ?? page.SearchedAt / 1000 - 5000, lines[0]?.time ?? 0);
    found.lines = [...lines.reverse(), ...found.lines];
    for (const omission of page.Omissions) found.omissions.set(omission.Text, omission);
    Object.assign(found, {token: page.NextToken, bytes: found.bytes + page.SearchedBytes});
  }
  async function more(count) {
    const wanted = found.lines.length + count;
    Object.assign(found, {isBusy: true, error: null});
    try {
      for (let pages = 0; pages < PAGES_UNASKED && found.lines.length < wanted && !found.isClosed; pages++) {
        const paging = {reverse: true, per_page: wanted - found.lines.length, next_token: found.token};
        take(await call(within(job, 'history/logs', {job: job.ID, ...parameters, ...paging})));
        redraw();
        if (!found.token || isFull(found)) break;
      }
    } catch (error) {
      found.error = error;
    }
    found.isBusy = false;
    redraw();
  }
  more(Math.min(first, PAGE_LINES));
  return Object.assign(found, {more, close: () => found.isClosed = true});
}

const isFull = found => found.lines.length >= KEPT_LINES || found.size > KEPT_CHARACTERS;
const searched = (job, view, parameters) => keep(
  `search ${view.round} ${job.Namespace} ${job.ID} ${JSON.stringify(parameters)}`,
  () => search(job, parameters, view.drawn));

/** The filter in the URL, as of the last pause in typing: `grep` for the nodes, `matcher` for lines that are here. */
function filter() {
  const text = settled('log filter', parameter('grep'));
  const grep = parameter('regex') ? text : text.replace(/[\\.+*?()|[\]{}^$]/g, '\\$&');
  try {
    return {grep, matcher: grep ? new RegExp(grep, 'i') : null};
  } catch {
    // The nodes have another dialect, and say what is wrong with a pattern.
    return {grep, matcher: null};
  }
}

// The stream becomes an option of the command to copy, so a link must not choose it freely.
const stream = () => ['stdout', 'stderr'].find(name => name === parameter('type')) ?? '';
/** "app[0] main", or "web[0]" where the task is named as its group, as a service of a Compose file is. */
function sourceName(job, {Name, Task}) {
  const instance = Name.slice(job.ID.length + 1);
  return instance.startsWith(`${Task}[`) ? instance : `${instance} ${Task}`;
}
const fullTime = line => line.time ? new Date(line.time).toISOString() : '-';
const day = time => new Date(time).toDateString();

/** `look` has what all lines share. With `isSequel`, a phone leaves out the time and the source. */
function lineView(line, isSequel, {job, matcher, label, shades}) {
  const {source, text, time} = line, name = label(source), stamp = `${name} ${isSequel} ${matcher}`;
  // Reuse the line's cached tree, so that `patch` skips it.
  if (line.stamp === stamp) return line.tree;
  const match = text.length <= DRAWN_COLUMNS && matcher?.exec(text);
  const content = match
    ? [text.slice(0, match.index), h('mark', match[0]), text.slice(match.index + match[0].length)]
    : runs(line.raw.slice(0, DRAWN_COLUMNS)).map(([piece, kind]) => kind ? h('span', {class: kind}, piece) : piece);
  if (!shades.has(name)) shades.set(name, shades.size);
  const title = [`${short(source.AllocationID)} on ${source.Node}`, source.Stream,
    source.JobVersion >= 0 && `version ${source.JobVersion}`].filter(Boolean).join(', ');
  const around = matcher && time > 0 &&
    jobLink(job, 'history', {since: timeText(time - 600000), until: timeText(time + 2000)});
  line.stamp = stamp;
  return line.tree = h('.line', {key: line.key, class: `${source.Stream}${isSequel ? ' sequel' : ''}`},
    h(around ? 'a.time' : 'span.time', {title: fullTime(line), href: around || null}, time > 0 && clock(time)),
    h('span.source', {class: `c${[4, 5, 6, 2, 3][shades.get(name) % 5]}`, title}, name),
    h('span.text', content, line.raw.length > DRAWN_COLUMNS && quiet(' … (the download has the rest)')));
}

/** The last `view.drawn` of the lines. Where they come from a search, each names its allocation. */
function box(job, view, lines, {matcher, found, earlier, none, onscroll}) {
  const drawn = lines.slice(-view.drawn);
  const label = source => sourceName(job, source) + (found ? ` ${short(source.AllocationID)}` : '');
  const look = {job, matcher, label, shades: view.shades};
  const width = drawn.reduce((most, line) => Math.max(most, label(line.source).length), 0);
  const canGoOn = found?.token && !found.isBusy && !isFull(found);
  function showMore() {
    if (lines.length <= view.drawn) found ? found.more(1000) : earlier();
    onscroll?.();
    change(view, {drawn: Math.min(view.drawn, lines.length) + 1000});
  }
  // The box is laid out bottom-up, so it follows new output without scripting. Scrolling up pauses the log.
  return h('.log.card', {
    tabindex: 0, role: 'log', 'aria-live': 'off', 'aria-label': 'Output', style: {'--width': `${width}ch`},
    onscroll: event => event.target.scrollTop < -40 && onscroll?.(),
  }, h('div',
    (lines.length > view.drawn || canGoOn || earlier) && button(showMore, 'Earlier'),
    drawn.map((line, index) => {
      const before = drawn[index - 1];
      const isSequel = Boolean(before) && label(before.source) === label(line.source) &&
        Math.floor(before.time / 1000) === Math.floor(line.time / 1000);
      return [
        !isSequel && line.time > 0 && day(line.time) !== day(before?.time || now()) &&
          h('p.day', {key: `day ${line.key}`}, day(line.time)),
        lineView(line, isSequel, look),
      ];
    }),
    !lines.length && none && h('p.quiet', none)));
}

/** What an empty box says of a search. It denies a line only if everything was searched. */
function nothingFound(found, grep) {
  if (found.isBusy) return 'Searching…';
  if (found.error) return '';
  if (found.token) return 'No line matches so far. There is earlier output.';
  return (grep ? 'No line matches' : 'No output') + (found.omissions.size ? ' in what could be searched.' : '.');
}

function searchSummary(found, lines, grep) {
  if (found.isBusy) return 'Searching…';
  const count = plural(lines.length, grep ? 'matching line' : 'line');
  if (found.token && isFull(found)) return `The last ${count}. Narrow the search, or use the command for all.`;
  const from = lines.length ? `, from ${moment(lines[0].time)}` : '';
  if (found.token) return `The last ${count}${from}; there may be more`;
  return found.error ? count : `${count} in ${bytes(found.bytes)} of present and past output`;
}

function searchProblems(found, consequence = '') {
  const texts = [...found.omissions.keys()];
  const reason = [404, 501].includes(found.error?.status) ? 'the leader runs Nomad'
    : found.error?.message.replace(/\.$/, '');
  return [
    found.error && notice('bad', `The hosts were not searched: ${reason}. ${consequence} `,
      found.error.status !== 400 && button(() => found.more(DRAWN_LINES), 'Try again')),
    texts.length > 0 && notice('warn', texts.length === 1 ? texts[0]
      : h('details', h('summary', `${texts.length} parts could not be searched`), texts.map(text => h('p', text)))),
  ];
}

function problems(log) {
  if (log.refusal) return notice('bad', `These logs cannot be shown: ${log.refusal}`);
  const texts = [...log.problems].map(([number, text]) => `${log.sources.get(number)?.Node ?? 'The job'}: ${text}`);
  return texts.length > 0 && notice('warn', [...new Set(texts)].join(' '));
}

/** A phone shows only the search field, until the user asks for the rest. */
function toolbar(job, view, lines, {tasks, found, controls, actions}) {
  const remark = found?.token ? '# Earlier lines are missing. The command below the log prints them all.\n' : '';
  const save = () => download(`${job.ID.replaceAll('/', '-')}.log`,
    remark + lines.map(line => `${fullTime(line)} ${sourceName(job, line.source)} ${line.source.Stream} ${line.text}\n`)
      .join(''));
  return h('.toolbar.log-tools', {class: view.hasOptions && 'open'},
    h('input.filter', {
      type: 'search', placeholder: 'Search the logs', 'aria-label': 'Filter lines', value: parameter('grep'),
      spellcheck: 'false', autocapitalize: 'off', 'aria-invalid': found?.error?.status === 400,
      oninput: event => setParameters({grep: event.target.value}),
    }),
    h('button.button.options', {
      type: 'button', 'aria-expanded': view.hasOptions, onclick: () => change(view, {hasOptions: !view.hasOptions}),
    }, 'Options'),
    toggle('Regex', Boolean(parameter('regex')), () => setParameters({regex: !parameter('regex')})),
    tasks.length > 1 && filterChoice('Task', 'task', [['', 'All tasks'], ...tasks.map(name => [name, name])]),
    filterChoice('Stream', 'type', [['', 'Both streams'], ['stdout', 'stdout'], ['stderr', 'stderr']]),
    controls,
    h('.actions', actions, button(save, icon('download'), 'Download')));
}

const newView = () => ({frozen: null, drawn: DRAWN_LINES, shades: new Map(), hasOptions: false, round: 0});
const selection = grep => [grep && [`-grep=${grep}`, '-i'], stream() && `-${stream()}`,
  parameter('task') && `-task=${parameter('task')}`].flat();

/**
 * The logs of `job`, which has `ID` and `Namespace`, or of one of its allocations. `controls` go in the toolbar. A
 * search covers `family`, which for a run can be its parent.
 */
export function logView(job, {tasks, allocation, controls, family = job}) {
  const view = keep('log view', newView);
  const {grep, matcher} = filter(), task = parameter('task'), type = stream();
  const parameters = {
    allocation, task, type, ended: Boolean(allocation || parameter('ended')), tail: allocation ? 131072 : 32768,
  };
  const log = keep(`log ${job.Namespace} ${job.ID} ${JSON.stringify(parameters)}`, () => {
    view.frozen = null;
    return open(job, parameters);
  });
  const found = (grep || parameter('ended')) && !lack(toReadLogs(job)) &&
    searched(family, view, {allocation, task, type, grep, ignore_case: Boolean(grep)}) || null;
  const all = view.frozen ?? log.lines;
  let lines = grep ? all.filter(line => matcher?.test(line.text)) : all;
  if (found?.until) {
    // The WebSocket also reaches nodes that cannot search.
    const left = new Set([...found.omissions.values()].map(each => each.Cause !== 'expired' && each.NodeName));
    lines = [...found.lines, ...lines.filter(line => line.time > found.until || left.has(line.source.Node))]
      .sort((a, b) => left.size > 0 ? (a.order ?? a.time) - (b.order ?? b.time) : 0);
  }
  const freeze = () => view.frozen || change(view, {frozen: [...log.lines]});
  function togglePause() {
    change(view, {frozen: view.frozen ? null : [...log.lines], drawn: DRAWN_LINES});
    if (!view.frozen) document.querySelector('.log').scrollTop = 0;
  }
  const allocations = new Set(log.current.map(source => source.AllocationID)).size;
  const instances = !allocation && !grep &&
    filterChoice('Instances', 'ended', [['', 'Current'], ['true', 'With earlier attempts']]);
  const shown = found ? family : job;
  return h('.logs.followed',
    toolbar(shown, view, lines, {
      tasks, found, controls: [controls, instances], actions: toggle('Pause', Boolean(view.frozen), togglePause),
    }),
    problems(log),
    found && searchProblems(found, found.until || !matcher && grep ? '' : 'Only the latest output is shown.'),
    log.lostUntil > found?.began && notice('warn', 'Some output since this search is missing here. ',
      button(() => change(view, {round: view.round + 1}), 'Search again')),
    box(shown, view, lines, {
      matcher, found, onscroll: freeze, earlier: !found && log.isCut && (() => setParameters({ended: true})),
      none: found ? nothingFound(found, grep) : log.isLive && 'No output yet.',
    }),
    h('.toolbar',
      quiet(found ? searchSummary(found, lines, grep) : !log.isLive ? !log.refusal && 'Connecting…' : [
        log.isCut && 'The last ', `${plural(all.length, 'line')} from ${plural(allocations, 'instance')}`,
      ], log.omitted > 0 && `; ${plural(log.omitted, 'more task')} not followed`,
      view.frozen &&
        `; paused, ${number(log.count - 1 - view.frozen.reduce((last, {key}) => Math.max(last, key), -1))} new`),
      command(allocation && !found ? nomad(job, 'logs', '-f', type && `-${type}`, short(allocation), task)
        : nomad(job, 'logs', !grep && '-f', ...selection(grep), allocation && `-alloc=${short(allocation)}`,
          !grep && found && '-all', operand((grep ? family : job).ID)))));
}

/** The output of `job` in a period of `core/period.js`. Of a job that is gone, only `ID` and `Namespace` are needed. */
export function pastLogs(job, {since, until: end}) {
  if (lack(toReadLogs(job))) return section('Logs', null, hidden('read-logs'));
  const view = keep('past log view', newView), {grep, matcher} = filter();
  const chosen = new Date(parameter('logs_until')).getTime(), until = chosen > since && chosen < end ? chosen : end;
  const found = searched(job, view, {
    since: Math.round(since), until: Math.round(until), task: parameter('task'), type: stream(), grep,
    ignore_case: Boolean(grep),
  });
  return section('Logs', null, h('.logs.past',
    toolbar(job, view, found.lines, {tasks: [], found}),
    searchProblems(found),
    until < end && notice('info', `These lines end with the event, at ${moment(until)}. `,
      button(() => setParameters({logs_until: ''}), 'Show later lines')),
    box(job, view, found.lines, {matcher, found, none: nothingFound(found, grep)}),
    h('.toolbar', quiet(searchSummary(found, found.lines, grep)),
      command(nomad(job, 'logs', ...selection(grep), `-since=${timeText(since)}`, `-until=${timeText(until)}`,
        operand(job.ID))))));
}
