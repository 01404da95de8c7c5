// One node: its resources now and over time, its allocations, drivers, events and attributes.
import {load} from '../core/api.js';
import {h} from '../core/dom.js';
import {byName, short} from '../core/format.js';
import {nodeRow} from '../core/live.js';
import {period, periodPicker} from '../core/period.js';
import {link, path} from '../core/router.js';
import {state} from '../core/store.js';
import * as actions from '../parts/actions.js';
import {nodeCharts} from '../parts/charts.js';
import {actionButton} from '../parts/dialog.js';
import {instanceSection} from '../parts/instances.js';
import {RESOURCES, cpuFormat, nodeStatus, resourceTile} from '../parts/rows.js';
import {timelineSection} from '../parts/timeline.js';
import {verdictList} from '../parts/verdicts.js';
import {command, empty, heading, loaded, section, status, table, when} from '../parts/widgets.js';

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
  const trail = [['Hosts', link('clients')]];
  if (!row) {
    return [heading({title: `Host ${short(id)}`, trail}),
      empty('Not found', h('p', 'There is no such host, or your token lacks node:read.'))];
  }
  const isUp = row.Status === 'ready', whole = load(path`node/${row.ID}`, row.Index);
  return [
    heading({title: row.Name, trail, badge: nodeStatus(row), actions: buttons(row), details: [
      h('code', short(row.ID)), row.Address, `Datacenter ${row.Datacenter}`, `Pool ${row.Pool}`,
      row.NomaddVersion && `nomadd ${row.NomaddVersion}`, row.Version && `Works as Nomad ${row.Version}`,
    ]}),
    verdictList(state.overview.Verdicts.filter(verdict => verdict.NodeID === row.ID && !verdict.JobID)),
    isUp && h('.tiles', RESOURCES.map(([title, name, format]) =>
      resourceTile(row, [title, name, name === 'CPU' ? cpuFormat(row) : format]))),
    instanceSection('Instances', {
      member: 'NodeID', value: row.ID, namespace: '*', stamp: row.Index, count: row.Allocations,
      path: path`node/${row.ID}/allocations`,
    }),
    periodPicker(),
    nodeCharts(row, period()),
    timelineSection({node_id: row.ID}, period(), [['timeline', `-node=${short(row.ID)}`]], events(whole.data)),
    loaded(whole, details),
    command(actions.nomad({}, 'node status', short(row.ID))),
  ];
}
