// What a job or a node has used over a period. A time without samples is a gap, and never a zero.
import {every, load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {bytes, clock, duration, moment, number, plural, short, sum} from '../core/format.js';
import {periodParameters, setPeriod, timeText} from '../core/period.js';
import {parameter, path} from '../core/router.js';
import {change, keep, state} from '../core/store.js';
import {nomad, operand} from './actions.js';
import {errorShare, latency} from './traffic.js';
import {MEASURES, added, samples, strain} from './usage.js';
import {command, empty, loaded, notice, quiet, section, status} from './widgets.js';

const MINUTE = 60000, WIDTH = 1000, MEGABYTE = 1 << 20;
/** A drag that is shorter, in pixels, only points. */
const DRAG_MIN = 12;

/** A limit is drawn if it is at most this many times the highest value. A higher one would flatten the line. */
const LIMIT_RATIO_MAX = 2;

/** The round number at which an axis ends that must reach `value`. `base` is the step from one unit to the next. */
function axisTop(value, base) {
  const unit = base ** Math.max(0, Math.floor(Math.log(value) / Math.log(base)));
  const power = 10 ** Math.floor(Math.log10(value / unit));
  return unit * Math.min(base, power * [1, 2, 3, 4, 6, 8, 10].find(each => each * power * unit >= value * 0.9999));
}

const minute = time => moment(time).slice(0, -3);
const highest = (points, pick) => points.reduce((best, each) => pick(each) > pick(best) ? each : best);

/** Splits points into runs without a gap. */
function runs(points, step) {
  const all = [];
  points.forEach((point, index) =>
    point.At - points[index - 1]?.At <= step ? all.at(-1).push(point) : all.push([point]));
  return all;
}

/** The time under the pointer, which all charts of a page show, and the start of a drag. */
const pointer = () => keep('chart pointer', () => ({}));

function gestures({Since, Until}) {
  const view = pointer();
  function time({currentTarget, clientX}) {
    const {left, width} = currentTarget.getBoundingClientRect();
    return Since + (Until - Since) * Math.min(Math.max((clientX - left) / width, 0), 0.9999);
  }
  return {
    onpointerdown(event) {
      if (event.button) return;
      event.currentTarget.setPointerCapture(event.pointerId);
      change(view, {at: time(event), from: time(event), x: event.clientX});
    },
    onpointermove: event => change(view, {at: time(event)}),
    onpointerup(event) {
      const [since, until] = [view.from, time(event)].sort((a, b) => a - b);
      const isDrag = view.from && Math.abs(event.clientX - view.x) >= DRAG_MIN;
      change(view, {from: null, at: isDrag ? null : view.at});
      if (isDrag) setPeriod(Math.floor(since / MINUTE) * MINUTE, Math.ceil(until / MINUTE) * MINUTE);
    },
    onpointercancel: () => change(view, {at: null, from: null}),
    // A finger leaves at the end of each tap, and its values stay.
    onpointerleave: event => event.pointerType === 'mouse' && change(view, {at: null}),
  };
}

/**
 * One chart. `mean`, `peak` and `limit` read a point, `summary` and `words` describe the period and a point, and
 * `marks` lists a point's events as `[tone, text]`. With `isSoft`, the limit is a reservation, which may be exceeded.
 * The axis reaches at least `least`, so that a trifle does not fill the chart.
 */
function chart(report, {
  title, points, mean, peak, limit = _ => 0, isSoft, format, least, summary, words, marks = _ => [],
}) {
  const {Since, Until, Step} = report, view = pointer();
  const drawn = points.filter(point => point.Seconds !== 0 || peak(point) > 0), parts = runs(drawn, Step);
  const most = pick => Math.max(0, ...drawn.map(pick));
  const used = Math.max(most(peak), most(mean), least);
  const isNear = point => limit(point) > 0 && limit(point) <= LIMIT_RATIO_MAX * used;
  const top = axisTop(Math.max(used, most(point => isNear(point) ? limit(point) : 0)), format === bytes ? 1024 : 1000);
  const x = time => +(WIDTH * (time - Since) / (Until - Since)).toFixed(1);
  const y = value => +(100 - 100 * value / top).toFixed(1);
  const steps = (run, pick) => run.map((point, index) =>
    `${index ? 'V' : `M${x(point.At)},`}${y(pick(point))}H${x(point.At + Step)}`).join('');
  const line = (pick, test) => runs(drawn.filter(test), Step).map(run => steps(run, pick)).join('');
  const area = run => `${steps(run, peak)}V100H${x(run[0].At)}Z`;
  // Processors that are full for a moment are no trouble.
  const tone = point => !isSoft && limit(point) > 0 && strain((title === 'CPU' ? mean : peak)(point) / limit(point));
  const upright = (kind, time) => h('path', {class: kind, d: `M${x(time)},0V100`});
  const isPointed = view.at >= Since && view.at < Until;
  const pointed = isPointed && points.find(point => point.At <= view.at && view.at < point.At + Step);
  const start = Since + Math.floor((view.at - Since) / Step) * Step;
  const [figure, rest] = !isPointed ? summary
    : pointed && drawn.includes(pointed) ? words(pointed) : ['–', 'not measured'];
  const shown = isPointed ? pointed : drawn.length > 0 && highest(drawn, peak);
  const events = pointed ? marks(pointed) : [];
  const bound = limit(shown || points.at(-1));
  return h('.card.tile', {key: title},
    h('h2', title, bound > 0 && h('small', isSoft ? `${format(bound)} reserved` : `${format(bound)} at most`)),
    h('p.reading', h('strong', {class: shown && tone(shown)}, figure),
      ` ${[rest, ...events.map(([, text]) => text)].filter(Boolean).join('; ')}`),
    h('.plot', h('.scale', {'aria-hidden': true}, [top, top / 2].map(value => h('span', format(value))), h('span', '0')),
    h('svg.chart', {
      viewBox: `0 0 ${WIDTH} 100`, preserveAspectRatio: 'none', role: 'img',
      'aria-label': `${title}: ${summary.join(' ')}`, ...gestures(report),
    },
    h('path.measured',
      {d: parts.map(run => `M${x(run[0].At)},0H${x(run.at(-1).At + Step)}V100H${x(run[0].At)}Z`).join('')}),
    h('path.grid', {d: `M0,0H${WIDTH}M0,50H${WIDTH}`}),
    h('path.peak', {class: title === 'Errors' && 'bad', d: parts.map(area).join('')}),
    ['warn', 'bad'].map(kind =>
      h('path.peak', {class: kind, d: runs(drawn.filter(point => tone(point) === kind), Step).map(area).join('')})),
    h('path.mean', {class: title === 'Errors' && 'bad', d: line(mean, point => point.Seconds !== 0)}),
    h('path.limit', {class: !isSoft && 'bad', d: line(limit, isNear)}),
    points.map(point => marks(point).slice(0, 1).map(([kind]) => upright(`mark ${kind}`, point.At + Step / 2))),
    isPointed && view.from && h('rect.chosen',
      {x: x(Math.min(view.from, view.at)), width: Math.abs(x(view.at) - x(view.from)), height: 100}),
    isPointed && upright('pointer', view.at)),
    h('.axis', isPointed ? h('span', minute(start), Step > MINUTE && ` to ${clock(start + Step).slice(0, 5)}`)
      : [h('span', minute(Since)), h('span', minute(Until))])));
}

/** The charts of one task, or of a host. */
function resourceCharts(report, {Task, Points: points, Total}) {
  const marks = ({Kills, Restarts}) => [
    Kills > 0 && ['bad', `${plural(Kills, 'kill')} for lack of memory`],
    Restarts > 0 && ['warn', plural(Restarts, Task ? 'restart' : 'reboot')],
  ].filter(Boolean);
  const measured = ([name, format]) => {
    const isSoft = !Total[`${name}Limit`], at = Total[`${name}PeakAt`];
    const words = (point, time = '') => [format(point[`${name}Peak`]),
      `at the peak${time}${point.Seconds > 0 ? `; ${format(point[name])} on average` : ''}`];
    return chart(report, {
      title: name, points, format, least: name === 'CPU' ? 0.1 : 10 * MEGABYTE, isSoft,
      marks: name === 'Memory' || !Task ? marks : undefined,
      mean: point => point[name], peak: point => point[`${name}Peak`],
      limit: point => point[`${name}${isSoft ? 'Reserved' : 'Limit'}`],
      summary: at ? words(Total, `, ${minute(at)}`) : ['–', 'not measured'], words,
    });
  };
  // A task's figure has only its directory, which would be mistaken for its data.
  const sized = points.filter(point => !Task && point.Disk > 0), size = point => point.Disk;
  return h('.tiles', [...MEASURES].reverse().map(measured), sized.length > 0 && chart(report, {
    title: 'Disk', points: sized, format: bytes, least: MEGABYTE, mean: size, peak: size,
    limit: point => point.DiskLimit,
    summary: [bytes(Total.Disk), `at the peak, ${minute(highest(sized, size).At)}`],
    words: point => [bytes(point.Disk), 'used'],
  }));
}

function trafficCharts(report) {
  const points = report.Traffic, total = name => sum(points, point => point[name]);
  const counted = (name, noun, rest) => chart(report, {
    title: name, points, format: value => `${number(value)}/min`, least: 4,
    marks: point => point.IsPartial ? [['warn', 'not all were counted']] : [],
    mean: point => point[name] / point.Minutes, peak: point => point[`${name}Peak`],
    summary: [number(total(name)), [rest, total(name) > 0 &&
      `at most ${number(Math.max(...points.map(point => point[`${name}Peak`])))} a minute`].filter(Boolean).join('; ')],
    words: point => [number(point[name]), point.IsPartial ? `or more ${noun}` : noun],
  });
  const timed = points.filter(point => point.Latency > 0), weight = sum(timed, point => point.Requests);
  return h('.tiles', counted('Requests', 'requests', 'through the ingress'),
    counted('Errors', 'with status 5xx',
      `or ${errorShare({requests: total('Requests'), errors: total('Errors')})} of the requests`),
    timed.length > 0 && chart(report, {
      title: 'Latency', points: timed, format: latency, least: 10,
      mean: point => point.Latency, peak: point => point.LatencyPeak,
      summary: [latency(sum(timed, point => point.Latency * point.Requests) / weight),
        `on average; p95 at most ${latency(Math.max(...timed.map(point => point.LatencyPeak)))}`],
      words: point => [latency(point.Latency), `on average; p95 ${latency(point.LatencyPeak)}`],
    }));
}

/** A task's name, and what has happened to it. */
function caption({Group, Task, Total: {Kills, Restarts}, PeakAllocID, PeakNode}) {
  return h('.caption', Task && h('h3', Group === Task ? Task : `${Group}.${Task}`),
    Kills > 0 && status('bad', Task ? `Killed ${Kills > 1 ? plural(Kills, 'time') : 'once'} for lack of memory`
      : `${plural(Kills, 'task')} killed for lack of memory`),
    Restarts > 0 && status('warn', plural(Restarts, Task ? 'restart' : 'reboot')),
    PeakAllocID && quiet('Most memory: instance ', h('code', short(PeakAllocID)), ` on ${PeakNode}`));
}

/** Reads the report of a period. If most of that lies before the first sample, the rest is read, in finer steps. */
function usageReport(thing, place, {since, until, isOpen}) {
  const read = from => load(within(thing, place, {since: from, until: isOpen ? '' : until}), isOpen ? every(30) : '');
  const whole = read(since), {Series = [], Traffic = []} = whole.data ?? {};
  const first = Math.min(...[Traffic, ...Series.map(each => each.Points)].map(points => points[0]?.At ?? Infinity));
  return first > (since + until) / 2 && first < until ? read(first) : whole;
}

/** The report with only the task that the address names, if it has others too. */
function narrowed(report) {
  const task = parameter('task'), Series = report.Series.filter(each => each.Task === task);
  return task && Series.length < report.Series.length ? {...report, Series, Traffic: []} : report;
}

/** The section for the report at `place`. A period that ends in the present grows with it. */
function usageSection(thing, place, period, words) {
  if (state.overview.Limits) return null;
  const result = usageReport(thing, place, period), {until, isOpen} = period;
  const asked = periodParameters(), step = result.data?.Step;
  const legend = step && h('.legend', h('span', h('i.used'), 'average'),
    h('span', h('i.reserved'), `peak of ${duration(step)}`), h('span', '╌ limit'), h('span', '│ restart'),
    h('span', 'Drag to zoom'));
  const shown = {...result, data: result.data && narrowed(result.data)};
  return section('Usage', legend, h('.stack.charts', loaded(shown, report => [
    report.Omissions.map(({Text}) => notice('warn', Text)),
    report.Series.map(series => h('div', {key: `${series.Group} ${series.Task}`},
      caption(series), resourceCharts(report, series))),
    report.Traffic.length > 0 && h('div', h('.caption', h('h3', 'Ingress'),
      report.Traffic.some(point => point.IsPartial) && status('warn', 'At the marks, some requests were not counted')),
    trafficCharts(report)),
    !report.Series.length && !report.Traffic.length && !report.Omissions.length &&
      empty('Nothing was recorded in this period', h('p', 'Hosts take a sample every ten seconds, and keep a week.')),
  ]), command(nomad(thing, words[0], `-since=${asked.since || '24h'}`, !isOpen && `-until=${timeText(until)}`,
    words[1]))));
}

/** With several instances of a task, a chart has their average, and the peak of the highest. */
export const jobCharts = (job, period) =>
  usageSection(job, path`usage/job/${job.ID}`, period, ['job usage', operand(job.ID)]);
export const nodeCharts = (node, period) =>
  usageSection({}, path`usage/node/${node.ID}`, period, ['node usage', short(node.ID)]);

/** What a job's running instances use now, beside what they have reserved. */
export function jobFigures(job, row) {
  const tasks = row?.Running > 0 ? samples(job.Namespace, {job: job.ID}) : [], all = added(tasks);
  if (!tasks.length) return null;
  const part = all.Instances < row.Running && `by ${all.Instances} of ${plural(row.Running, 'instance')}`;
  const tiles = MEASURES.map(([name, format]) => {
    const reserved = all[`${name}Reserved`], tone = name === 'Memory' && all.tone;
    return h('.card.tile', h('h2', name, h('small', tone ? 'an instance is near its limit' : part)),
      h('p', h('strong', {class: tone}, format(all[name])), ` used, ${format(reserved)} reserved`),
      h('.bar', {class: tone}, h('i.used', {style: {width: `${Math.min(100, 100 * all[name] / (reserved || 1))}%`}})));
  });
  return section('In use now', null, h('.tiles', tiles));
}
