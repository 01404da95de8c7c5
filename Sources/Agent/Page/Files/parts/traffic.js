// A job's requests, errors and latency of the last hour, as the proxies of the ingress have counted them.
import {h} from '../core/dom.js';
import {clock, now, number, plural, sum} from '../core/format.js';
import {quiet, section, status} from './widgets.js';

const MINUTE = 60000, MINUTES = 60;
/** How long after its end a minute is usually reported. */
const LAG = 20000;

export const latency = time => !time ? '–' : time < 1000 ? `${Math.ceil(time)} ms` : `${+(time / 1000).toFixed(1)} s`;

export function errorShare({requests, errors}) {
  const percent = 100 * errors / (requests || 1);
  return errors > 0 && percent < 0.1 ? '<0.1%' : `${+percent.toFixed(1)}%`;
}

/** The totals of the last hour, and its minutes with requests, each with its position `x`. */
export function lastHour({Minutes}) {
  const end = Math.max(Math.floor((now() - LAG) / MINUTE) - 1, (Minutes.at(-1)?.At ?? 0) / MINUTE);
  const minutes = Minutes.map(each => ({...each, x: MINUTES - 1 - end + each.At / MINUTE})).filter(({x}) => x >= 0);
  const timed = sum(minutes, each => each.Mean && each.Requests);
  return {
    minutes, requests: sum(minutes, each => each.Requests), errors: sum(minutes, each => each.Errors),
    mean: sum(minutes, each => each.Mean * each.Requests) / (timed || 1),
  };
}

const peak = (minutes, name) => Math.max(0, ...minutes.map(each => each[name]));
const inWords = ({At, Requests, Errors, Mean, P95}) => `${clock(At).slice(0, 5)}: ${plural(Requests, 'request')}, ` +
  plural(Errors, 'error') + (Mean ? `, ${latency(Mean)} on average, 95% within ${latency(P95)}` : '');

/** One bar for each minute. `layers` has the class for each member that is drawn, the hindmost first. */
export function bars(label, minutes, layers) {
  const top = Math.max(1, ...Object.keys(layers).map(name => peak(minutes, name)));
  const bar = minute => Object.entries(layers).map(([name, kind]) => minute[name] > 0 &&
    h('rect', {class: kind, x: minute.x + 0.14, width: 0.72, y: 98 - 92 * minute[name] / top, height: 100}));
  return h('svg.bars', {viewBox: `0 0 ${MINUTES} 100`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label},
    minutes.map(minute => h('g', {key: minute.At}, h('title', inWords(minute)),
      h('rect.slot', {x: minute.x, width: 1, height: 100}), bar(minute))));
}

export const partialNote = ({IsPartial, PartialMinutes}) => IsPartial
  ? status('warn', 'Some requests are not being counted')
  : PartialMinutes.length > 0 &&
    status('idle', `Some requests were not counted, last at ${clock(PartialMinutes.at(-1)).slice(0, 5)}`);

/** The section of a job's page, from its row of the overview. */
export function trafficSection(row) {
  if (!row?.Traffic) return null;
  const hour = lastHour(row.Traffic), {minutes} = hour;
  const tile = (title, aside, figure, words, layers, top) => h('.card.tile', h('h2', title, h('small', aside)),
    h('p', h('strong', figure), ` ${words}`), bars(`${title} by minute`, minutes, layers),
    h('.axis', h('span', '1 h ago'), top && h('span', `peak ${top}`), h('span', 'now')));
  const rate = name => peak(minutes, name) > 0 && `${number(peak(minutes, name))}/min`;
  return section('The last hour', partialNote(row.Traffic) || quiet('Updated each minute'), h('.tiles',
    tile('Requests', '', number(hour.requests), 'through the ingress', {Requests: 'used'}, rate('Requests')),
    tile('Errors', 'status 5xx', number(hour.errors), hour.errors ? `or ${errorShare(hour)} of the requests` : '',
      {Errors: 'failed'}, rate('Errors')),
    tile('Latency', h('span.legend', h('span', h('i.used'), 'average'), h('span', h('i.reserved'), 'p95')),
      latency(hour.mean), hour.mean ? 'on average' : '', {P95: 'reserved', Mean: 'used'},
      hour.mean > 0 && latency(Math.max(peak(minutes, 'P95'), peak(minutes, 'Mean'))))));
}
