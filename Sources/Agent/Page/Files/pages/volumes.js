// Dynamic host volumes, which are directories on a node, and CSI volumes, which plugins attach to any node.
import {call, load, remove, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {bytes, capital, commandLine, instanceName, plural, short} from '../core/format.js';
import {nodeRow} from '../core/live.js';
import {allocationLink, go, link, nodeLink, path, qualified, volumeLink} from '../core/router.js';
import {capability, has, visible} from '../core/session.js';
import {change, state} from '../core/store.js';
import {nomad} from '../parts/actions.js';
import {activity, backups, enableButton, historyOf, lastBackup, moveButton, snapshots} from '../parts/backups.js';
import {jobsOfVolume, ofCreating, ofDeleting} from '../parts/consequences.js';
import {actionButton} from '../parts/dialog.js';
import {allocationState} from '../parts/instances.js';
import {users} from '../parts/rows.js';
import {inNamespace, namespaceMenu, proposedNamespace} from '../parts/scope.js';
import {anchor, choice, command, facts, field, filterField, filtered, heading, hidden, loaded, section, status, table,
  tag, when} from '../parts/widgets.js';

/** A volume's state is what its node last reported, so it stays ready when that node is lost. */
function volumeStatus({State, NodeID}) {
  const node = State === 'ready' ? nodeRow(NodeID) : null;
  if (node && node.Status !== 'ready') return status(node.Status === 'down' ? 'bad' : 'warn', `Host ${node.Status}`);
  if (node?.IsSilent) return status('warn', 'Host not answering');
  return status({ready: 'good', pending: 'busy'}[State] ?? 'warn', capital(State));
}

const nodeOf = ({NodeID}) => anchor(nodeLink(NodeID), nodeRow(NodeID)?.Name ?? short(NodeID));

/** The size at the last backup, or else the capacity that the plugin has reported. */
function size(volume) {
  const count = historyOf(backups(), volume)?.Snapshots[0]?.Bytes ?? volume.CapacityBytes;
  return count > 0 && bytes(count);
}

const create = () => ({
  label: 'New volume', title: 'New volume', confirm: 'Create', done: 'The volume is being created.', asks: true,
  needs: capability({Namespace: '*'}, 'host-volume-create'),
  values: {Name: '', Namespace: proposedNamespace('host-volume-create'), NodeID: ''},
  effect: () => 'A directory is made on a host. A job that names the volume runs there.',
  warnings: ofCreating,
  fields: values => [
    field('Name', values, 'Name', {required: true, autofocus: true}),
    field('Namespace', values, 'Namespace', {required: true}),
    choice('Host', values.NodeID, [['', 'On any host'], ...state.overview.Nodes.filter(node => node.Status === 'ready')
      .slice(0, 500).map(node => [node.ID, `On ${node.Name}`])], NodeID => change(values, {NodeID})),
  ],
  command({Name, Namespace, NodeID}) {
    const lines = Object.entries({type: 'host', plugin_id: 'mkdir', name: Name, namespace: Namespace, node_id: NodeID})
      .filter(([, value]) => value).map(([name, value]) => `${name} = ${JSON.stringify(value)}`);
    return `${commandLine('printf', '%s\\n', lines)} | nomad volume create -`;
  },
  async run(values) {
    const body = {Volume: {...values, PluginID: 'mkdir'}};
    const {Volume} = await call(within(values, 'volume/host/create'), {method: 'PUT', body});
    go(volumeLink(Volume));
  },
});

const destroy = volume => ({
  label: 'Delete', title: `Delete ${volume.Name}`, done: 'The volume is deleted.', tone: 'danger',
  needs: capability(volume, 'host-volume-delete'),
  effect: () => volume.PluginID === 'mkdir'
    ? "The volume is deleted. For a week, 'nomad volume restore' brings its data back."
    : volume.PluginID ? 'The volume is deleted, and with it its data. This cannot be undone.'
    : 'The volume is forgotten. Its directory stays.',
  warnings: () => ofDeleting(volume),
  command: () => nomad(volume, 'volume delete', '-type=host', volume.ID),
  run: () => remove(within(volume, path`volume/host/${volume.ID}`)).then(() => go(link('storage'))),
});

const csiStatus = ({Schedulable, AccessMode}) =>
  Schedulable ? status('good', AccessMode ? 'In use' : 'Ready') : status('bad', 'Plugin not healthy');
const pluginHealth = volume => [volume.ControllerRequired && 'Controllers', 'Nodes'].filter(Boolean)
  .map(kind => `${volume[`${kind}Healthy`]} of ${volume[`${kind}Expected`]} ${kind.toLowerCase()}`).join(', ');

/** Nothing for a cluster without CSI volumes. */
function csiVolumes() {
  if (!has(capability({Namespace: '*'}, 'list-jobs', 'csi-list-volume', 'csi-read-volume', 'csi-mount-volume'))) {
    return null;
  }
  const {data} = load('volumes?type=csi&namespace=*', state.overview.Index);
  if (!data?.length) return null;
  return section('CSI volumes', null, table('CSI volumes', filtered(inNamespace(data), each => each.ID), [
    {title: 'Volume', order: each => each.ID, cell: each => [
      anchor(link(path`storage/volumes/csi/${each.ID}@${each.Namespace}`), each.ID),
      each.Namespace !== 'default' && tag(each.Namespace),
    ]},
    {title: 'State', cell: csiStatus}, {title: 'Plugin', cell: each => each.PluginID},
    {title: 'Healthy', cell: pluginHealth},
  ], {none: 'No volume matches'}));
}

const destroyCSI = volume => ({
  ...destroy({...volume, Name: volume.ID}), needs: capability(volume, 'csi-write-volume'), warnings: undefined,
  command: () => nomad(volume, 'volume delete', volume.ID),
  run: () => remove(within(volume, path`volume/csi/${volume.ID}/delete`)).then(() => go(link('storage'))),
});

const holders = volume => section('Mounted now', null, table('Instances', volume.Allocations ?? [], [
  {title: 'Instance', cell: each => anchor(allocationLink(each.ID), instanceName(each))},
  !volume.NodeID && {title: 'Host', cell: nodeOf},
  {title: 'State', cell: each => status(...allocationState(each))},
], {none: volume.AccessMode ? 'An instance that is removed or hidden holds it' : 'No instance has it mounted'}));

export function csiVolume(name) {
  const named = qualified(name);
  const result = load(within(named, path`volume/csi/${named.ID}`), state.overview.Index), found = result.data;
  return [
    heading({
      title: named.ID, trail: [['Volumes', link('storage')]], badge: found && csiStatus(found),
      actions: found && actionButton(destroyCSI(found)), details: [`Namespace ${named.Namespace}`],
    }),
    loaded(result, () => [
      facts([
        ['External ID', h('code', found.ExternalID)], ['Plugin', found.PluginID], ['Healthy', pluginHealth(found)],
        ['Provider', `${found.Provider} ${found.ProviderVersion}`],
        ['Size', found.Capacity > 0 && bytes(found.Capacity)],
        ['Access', found.RequestedCapabilities?.map(each => each.AccessMode).join(', ')],
        ['Topology', found.Topologies.map(each => Object.values(each.Segments).join(' ')).join(', ')],
      ]),
      holders(found),
    ]),
    command(nomad(named, 'volume status', named.ID)),
  ];
}

export function volumes() {
  if (!has(capability({Namespace: '*'}, 'host-volume-read'))) {
    return [heading({title: 'Volumes'}), hidden('host-volume-read'), csiVolumes()];
  }
  const result = load('volumes?type=host&namespace=*', state.overview.Index);
  return [
    heading({title: 'Volumes', details: [result.data && visible(plural(result.data.length, 'host volume'))],
      actions: [enableButton(backups()), actionButton(create(), 'primary')]}),
    h('.toolbar', filterField('Filter volumes'), namespaceMenu(result.data)),
    loaded(result, all => table('Volumes', filtered(inNamespace(all), each => `${each.Name} ${each.ID}`), [
      {title: 'Volume', order: each => each.Name, cell: each => [
        anchor(volumeLink(each), each.Name), h('small.mono', short(each.ID)),
        each.Namespace !== 'default' && tag(each.Namespace),
      ]},
      {title: 'State', cell: volumeStatus}, {title: 'Host', cell: nodeOf},
      {title: 'Plugin', cell: each => each.PluginID},
      all?.some(size) && {title: 'Size', class: 'number', cell: size},
      {title: 'Last backup', cell: each => lastBackup(historyOf(backups(), each))},
      {title: 'Created', class: 'number', order: each => each.CreateTime, cell: each => when(each.CreateTime)},
    ], {none: visible('No host volumes')})),
    csiVolumes(),
    command('nomad volume status'),
  ];
}

export function volume(name) {
  const named = qualified(name);
  const result = load(within(named, path`volume/host/${named.ID}`), state.overview.Index), found = result.data;
  return [
    heading({
      title: found?.Name ?? short(named.ID), trail: [['Volumes', link('storage')]],
      badge: found && volumeStatus(found), actions: found && [moveButton(found), actionButton(destroy(found))],
      details: [h('code', short(named.ID)), `Namespace ${named.Namespace}`],
    }),
    loaded(result, () => [
      activity(backups(), found),
      facts([
        ['Host', nodeOf(found)], ['Path', h('code', found.HostPath)], ['Plugin', found.PluginID], ['Size', size(found)],
        ['Last backup', lastBackup(historyOf(backups(), found))],
        ['Access', found.RequestedCapabilities?.map(each => each.AccessMode).join(', ')],
      ]),
      section('Named by', null, has(capability(found, 'read-job'))
        ? users(jobsOfVolume(found, state.overview.Index), 'No job names it') : hidden('read-job')),
      holders(found),
      snapshots(backups(), found),
    ]),
    command(nomad(named, 'volume status', '-type=host', short(named.ID))),
  ];
}
