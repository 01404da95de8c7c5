// A volume's snapshots, and the actions that back it up, restore it and move it.
import {call, every, load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {bytes, capital, commandLine, short} from '../core/format.js';
import {nodeRow} from '../core/live.js';
import {MANAGEMENT, capability} from '../core/session.js';
import {change, state} from '../core/store.js';
import {nomad} from './actions.js';
import {actionButton} from './dialog.js';
import {choice, field, notice, section, status, table, tag, when} from './widgets.js';

/** The progress of a change is not in the overview, so this polls. Nomad's servers give no answer. */
export const backups = () => load('volumes/backups?namespace=*', every(3)).data;
export const historyOf = (all, {ID}) => all?.Volumes.find(each => each.Volume.ID === ID);

export function lastBackup(history) {
  if (!history) return null;
  if (history.IsExcluded) return 'Excluded';
  const [last] = history.Snapshots;
  return history.Failure ? status('warn', 'Failing') : when(last?.UnchangedAt ?? last?.Time) ?? 'None';
}

const begin = (volume, body) =>
  call(within(volume, 'volumes/changes'), {method: 'PUT', body: {VolumeID: volume.ID, ...body}});
const usableNodes = () => state.overview.Nodes.filter(node => node.Status === 'ready' && node.IsEligible).slice(0, 500);
const nodeName = id => nodeRow(id)?.Name ?? short(id);
const nodeChoice = (values, nodes) => nodes.length > 0 &&
  choice('Host', values.NodeID, nodes.map(node => [node.ID, `To ${node.Name}`]), NodeID => change(values, {NodeID}));

/** The secrets stay out of the shown command. Backups that were turned off keep their repository. */
export function enableButton(all) {
  if (!all || all.Repository?.IsScheduled) return null;
  const isNew = !all.Repository, secret = {type: 'password', autocomplete: 'new-password'};
  const isS3 = ({Location}) => Location.trim().startsWith('s3:');
  return actionButton({
    label: 'Turn on backups', title: 'Turn on backups', confirm: 'Turn on', needs: MANAGEMENT, asks: isNew,
    done: 'Backups are on.',
    values: {Location: '', Password: '', Repeated: '', AWS_ACCESS_KEY_ID: '', AWS_SECRET_ACCESS_KEY: ''},
    effect: () => "Volumes, pushed images and the cluster's state are saved to a restic repository on a schedule. " +
      'Keep the password outside the cluster: no backup can be read without it.',
    fields: values => isNew && [
      field('Repository', values, 'Location', {required: true, autofocus: true, placeholder: 's3:HOST/BUCKET'}),
      field('Password', values, 'Password', {...secret, required: true}),
      field('Password again', values, 'Repeated', {...secret, required: true}),
      isS3(values) && field('Access key ID', values, 'AWS_ACCESS_KEY_ID', {}),
      isS3(values) && field('Secret access key', values, 'AWS_SECRET_ACCESS_KEY', {...secret, required: false}),
    ],
    command: ({Location}) => commandLine('nomad', 'volume', 'backup', 'enable',
      isNew ? ['-password-file', 'FILE', Location.trim() || 'REPOSITORY'] : []),
    run(values) {
      const {Location, Password, Repeated, ...keys} = values;
      if (Password !== Repeated) throw new Error('The two passwords differ.');
      // A password file is read without the white space around it.
      const settings = {Location: Location.trim(), Password: Password.trim(), Credentials: isS3(values) ? keys : {}};
      return call('volumes/backups', {method: 'PUT', body: {IsScheduled: true, ...isNew && settings}});
    },
  });
}

/** The other volumes of the volume's job on its node; with a snapshot, only those that were saved at its instant. */
function companions(volume, snapshot) {
  const {Sets, Volumes} = backups() ?? {};
  return (Sets ? Volumes : [])
    .filter(each => !snapshot || restorable(backups(), each.Volume).some(own => own.Time === snapshot.Time))
    .map(each => each.Volume)
    .filter(({ID, PluginID}) => ID !== volume.ID && Sets[ID] === Sets[volume.ID] && PluginID === 'mkdir');
}
const along = others => others.length ? ` The same happens to ${others.map(each => each.Name).join(', ')}.` : '';

const backUp = volume => ({
  label: 'Back up now', title: `Back up ${volume.Name}`, done: 'The backup has begun.',
  needs: capability(volume, 'host-volume-create'),
  effect: () => 'Its tasks are paused while the last changes are copied.',
  command: () => nomad(volume, 'volume backup now', short(volume.ID)),
  run: () => begin(volume, {Action: 'backup'}),
});

export function moveButton(volume) {
  const nodes = usableNodes().filter(node => node.ID !== volume.NodeID), others = companions(volume);
  return volume.PluginID === 'mkdir' && nodes.length > 0 && actionButton({
    label: 'Move', title: `Move ${volume.Name}`, done: 'The move has begun.',
    needs: capability(volume, 'host-volume-delete'), values: {NodeID: nodes[0].ID},
    effect: () => 'Its tasks stop while the last changes are copied, and start there. The former copy is kept.' +
      along(others),
    fields: values => nodeChoice(values, nodes),
    command: ({NodeID}) => nomad(volume, 'volume move', short(volume.ID), nodeName(NodeID)),
    run: values => begin(volume, {Action: 'move', Companions: others.map(each => each.ID), ...values}),
  });
}

/** What else a restore in place does to the volume's application. */
function cautions(volume, snapshot, others) {
  const {Jobs = {}, Volumes = []} = backups() ?? {}, jobs = Jobs[volume.ID] ?? [];
  const staying = Volumes.map(each => each.Volume).filter(each => each.Namespace === volume.Namespace &&
    ![volume, ...others].some(({ID}) => ID === each.ID) && Jobs[each.ID]?.some(job => jobs.includes(job)));
  return [
    staying.map(each => ` ${each.Name} stays as it is.`),
    typeof snapshot.Version !== 'number' ? []
      : ` It is from version ${snapshot.Version}. Migrations that have run since run again with the next deploy.`,
    nodeRow(volume.NodeID)?.Status === 'ready' ? []
      : ` Switch ${nodeName(volume.NodeID)} off first: its tasks may still run, and what they store is lost.`,
  ].flat().join('');
}

function restore(volume, snapshot) {
  const nodes = usableNodes(), proposed = nodes.find(node => node.ID === volume.NodeID) ?? nodes[0];
  const others = companions(volume, snapshot);
  return {
    label: 'Restore', title: `Restore ${volume.Name}`, done: 'The restore has begun.', tone: 'danger',
    needs: capability(volume, 'host-volume-create'), values: {Name: '', NodeID: proposed?.ID ?? volume.NodeID},
    effect: ({Name}) => Name ? `A new volume gets this snapshot, and ${volume.Name} stays as it is.`
      : 'Its tasks restart on this snapshot, without the later changes. The former copy is kept.' + along(others) +
        cautions(volume, snapshot, others),
    fields: values => [field('New name, to restore beside it', values, 'Name', {}), nodeChoice(values, nodes)],
    command: ({Name, NodeID}) => nomad(volume, 'volume restore', `-snapshot=${short(snapshot.ID)}`,
      `-node=${nodeName(NodeID)}`, Name !== '' && `-name=${Name}`, short(volume.ID)),
    run: values => begin(volume, {
      Action: 'restore', Snapshot: snapshot.ID, Companions: values.Name ? [] : others.map(each => each.ID), ...values,
    }),
  };
}

/** The progress or outcome of the volume's latest change. */
export function activity(all, volume) {
  const last = all?.Activities.filter(each => each.VolumeID === volume.ID || each.Companions?.includes(volume.ID))
    .pop();
  const failure = last ? last.Failure : historyOf(all, volume)?.Failure;
  if (failure) return notice('warn', `${capital(last?.Action ?? 'backup')} failed: ${failure}`);
  return Boolean(last?.Text) && notice(last.HasEnded ? 'good' : 'busy', last.Text,
    !last.HasEnded && last.SentBytes > 0 && ` (${bytes(last.SentBytes)} sent)`);
}

/** Its own, and those of the deleted volumes in whose place it was made. */
const restorable = (all, volume) => all.Volumes.filter(({Kind, IsOrphaned, Volume, Snapshots}) =>
  Volume.ID === volume.ID || (Kind === 'deleted' && !IsOrphaned && Volume.Name === volume.Name &&
    Volume.Namespace === volume.Namespace && Snapshots.every(each => each.Time < volume.CreateTime)))
  .flatMap(each => each.Snapshots);

export const snapshots = (all, volume) => all && section('Snapshots',
  all.Repository ? actionButton(backUp(volume)) : enableButton(all),
  table('Snapshots', restorable(all, volume), [
    {title: 'Snapshot', cell: each => [h('code', short(each.ID)), each.IsVerified && tag('read back')]},
    {title: 'Taken', cell: each => when(each.Time)},
    {title: 'Size', class: 'number', cell: each => bytes(each.Bytes)},
    {title: 'Action', class: 'number', cell: each => actionButton(restore(volume, each))},
  ], {none: all.Repository ? 'No backup yet' : 'Backups are off'}));
