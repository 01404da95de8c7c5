// One node: its resources over the last quarter of an hour, its allocations, drivers, events and attributes.
import {every, load} from '../core/api.js';
import {h} from '../core/dom.js';
import {byName, megahertz, short} from '../core/format.js';
import {nodeRow} from '../core/live.js';
import {period, periodPicker} from '../core/period.js';
import {link, path, withQuery} from '../core/router.js';
import {state} from '../core/store.js';
import * as actions from '../parts/actions.js';
import {actionButton} from '../parts/dialog.js';
import {instanceSection} from '../parts/instances.js';
import {RESOURCES, cpuFormat, nodeStatus} from '../parts/rows.js';
import {timelineSection} from '../parts/timeline.js';
import {verdictList} from '../parts/verdicts.js';
import {command, empty, heading, loaded, section, status, table, when} from '../parts/widgets.js';

/** The minimum time span of a chart, in milliseconds. */
const SHORTEST_SPAN = 60000;

/** The resources to chart. CPU is shown in cores if the node reports their speed. */
function resources(node) {
  return RESOURCES.map(([title, name, format]) => [title, name, name === 'CPU' ? cpuFormat(node) : format]);
}

function chart(row, samples, [title, name, format]) {
  const used = row.Used?.[name] ?? samples.at(-1)?.[name];
  const peak = Math.max(0, ...samples.map(sample => sample[name])), top = Math.max(row.Total[name], peak, 1);
  const end = samples.at(-1)?.At, span = Math.max(SHORTEST_SPAN, end - samples[0]?.At || 0);
  const x = sample => (100 - 100 * (end - sample.At) / span).toFixed(2), y = amount => 100 - 98 * amount / top;
  const line = samples.map(sample => `${x(sample)},${y(sample[name]).toFixed(2)}`).join(' ');
  const figure = (kind, amount, name = kind) => amount !== undefined &&
    h('div', h('dt', h('i', {class: kind}), name), h('dd', format(amount)));
  return h('.card.tile',
    h('h2', title, h('small', format(row.Total[name]),
      name === 'CPU' && format !== megahertz && `, ${megahertz(row.Total.CPU)}`)),
    h('dl.legend.figures',
      figure('used', used), figure('reserved', row.Reserved[name]), figure('free', row.Free[name], 'not reserved')),
    h('svg.chart', {
      viewBox: '0 0 100 100', preserveAspectRatio: 'none', role: 'img',
      'aria-label': samples.length ? `${title} in use, at most ${format(peak)} of late` : `No history of ${title}`,
    },
    h('rect.reserved', {y: y(row.Reserved[name]), width: 100, height: 100}),
    samples.length > 1 && [
      h('polygon', {points: `${x(samples[0])},100 ${line} 100,100`}), h('polyline', {points: line}),
    ]),
    h('.axis', samples.length > 1
      ? [h('span', `${Math.round(span / 60000)} min ago`), h('span', `peak ${format(peak)}`), h('span', 'now')]
      : 'No history yet'));
}

function details(node) {
  const drivers = Object.entries(node.Drivers ?? {}).sort(([a], [b]) => byName(a, b));
  const attributes = [
    ...Object.entries(node.Meta ?? {}).map(([name, value]) => [`meta.${name}`, value]),
    ...Object.entries(node.Attributes ?? {}).map(([name, value]) => [`attr.${name}`, value]),
  ];
  return h('.columns.even',
    h('.stack',
      section('Drivers', null, table('Drivers', drivers, [
        {title: 'Driver', cell: ([name]) => name},
        {title: 'State', cell: ([, {Healthy, Detected}]) =>
          Healthy ? status('good', 'Healthy') : Detected ? status('bad', 'Unhealthy') : status('idle', 'Absent')},
        {title: 'Why', class: 'text', cell: ([, driver]) => !driver.Healthy && driver.HealthDescription},
      ], {key: ([name]) => name}))),
    section('Attributes', null, table('Attributes', attributes, [
      {title: 'Name', cell: ([name]) => h('code', name)}, {title: 'Value', class: 'text', cell: ([, value]) => value},
    ], {key: ([name]) => name, size: 10})));
}

/** The last few events, for servers that keep no timeline. */
const events = node => h('ol.card.timeline',
  [...node?.Events ?? []].reverse().map(event => h('li', h('p', event.Message), when(event.Timestamp))));

function buttons(row) {
  if (row.Status === 'down') return actionButton(actions.purgeNode(row));
  if (row.IsDraining) return actionButton(actions.stopDrain(row));
  return [actionButton(actions.setEligibility(row, !row.IsEligible)), actionButton(actions.drainNode(row))];
}

export function node(id) {
  const row = nodeRow(id) ?? state.overview.Nodes.find(each => each.ID.startsWith(id));
  const trail = [['Nodes', link('clients')]];
  if (!row) {
    return [heading({title: `Node ${short(id)}`, trail}),
      empty('Not found', h('p', 'There is no such node, or your token lacks node:read.'))];
  }
  const isUp = row.Status === 'ready', whole = load(path`node/${row.ID}`, row.Index);
  const samples = isUp && load(withQuery('client/usage', {node_id: row.ID}), every(5)).data || [];
  return [
    heading({title: row.Name, trail, badge: nodeStatus(row), actions: buttons(row), details: [
      h('code', short(row.ID)), row.Address, `Datacenter ${row.Datacenter}`, `Pool ${row.Pool}`,
      row.Version && `Works as Nomad ${row.Version}`,
    ]}),
    verdictList(state.overview.Verdicts.filter(verdict => verdict.NodeID === row.ID && !verdict.JobID)),
    isUp && h('.tiles', resources(row).map(resource => chart(row, samples, resource))),
    instanceSection('Instances', {
      member: 'NodeID', value: row.ID, namespace: '*', stamp: row.Index, count: row.Allocations,
      path: path`node/${row.ID}/allocations`,
    }),
    periodPicker(),
    timelineSection({node_id: row.ID}, period(), [['timeline', `-node=${short(row.ID)}`]], events(whole.data)),
    loaded(whole, details),
    command(actions.nomad({}, 'node status', short(row.ID))),
  ];
}
