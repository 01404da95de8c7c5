// Renders diagnostics (`Verdicts` in the API) with their buttons. The agent writes the text, as for `nomad status`.
import {h} from '../core/dom.js';
import {now, plural, relative} from '../core/format.js';
import {jobRow, nodeRow} from '../core/live.js';
import {allocationLink, jobLink, link, nodeLink, volumeLink} from '../core/router.js';
import {lack} from '../core/session.js';
import {change, keep} from '../core/store.js';
import * as actions from './actions.js';
import {plain} from './colours.js';
import {actionButton} from './dialog.js';
import {icon} from './icons.js';
import {anchor, button, guarded, spoken, tag, when} from './widgets.js';

export const TONES = {error: 'bad', warning: 'warn', notice: 'busy'};
const SHOWN = 8;

/** Maps a diagnostic's action to a URL or to an action from actions.js. */
function target(verdict, {Kind, Version}) {
  const {Namespace, JobID, AllocationID, Task} = verdict;
  const job = {Namespace, ID: JobID}, deployment = {Namespace, JobID, ID: verdict.DeploymentID};
  const node = {ID: verdict.NodeID, Name: nodeRow(verdict.NodeID)?.Name ?? verdict.Subject};
  switch (Kind) {
    case 'servers': return link('servers');
    case 'node': return nodeLink(node.ID);
    case 'volume': return volumeLink({ID: verdict.VolumeID, Namespace});
    case 'allocation': return allocationLink(AllocationID);
    case 'logs': return AllocationID ? allocationLink(AllocationID, 'logs', {task: Task}) : jobLink(job, 'logs');
    case 'edit': return jobLink(job, 'edit');
    case 'diff': return jobLink(job, 'versions', {version: Version});
    case 'restart': return actions.restartAllocation({Namespace, ID: AllocationID, Name: `this instance of ${JobID}`});
    case 'reschedule': return actions.rescheduleJob(job);
    case 'run-now': return actions.runNow(job, jobRow(job)?.IsPeriodic ? '' : verdict.Group);
    case 'stop-run': return actions.stopJob({Namespace, ID: verdict.ChildID});
    case 'revert': return actions.revertJob(job, Version);
    case 'promote': return actions.promoteDeployment(deployment);
    case 'fail': return actions.failDeployment(deployment);
    case 'resume': return actions.resumeDeployment(deployment);
    case 'stop-drain': return actions.stopDrain(node);
    case 'enable': return actions.setEligibility(node, true);
  }
}

function remedyButton(verdict, action) {
  // Only a Compose application is deployed by its name. Its next deploy would undo an edit.
  if (action.Kind === 'edit' && action.Command.startsWith('nomad deploy -name=')) return null;
  const found = target(verdict, action);
  if (typeof found !== 'string') {
    // Use the action's usual label, except that a restart here skips a restart delay and so reads "Retry".
    const label = action.Kind === 'restart' ? 'Retry' : found?.label;
    return found && actionButton({...found, label}, action.Kind === 'promote' && 'primary');
  }
  const isHere = found === location.pathname + location.search;
  const need = {edit: actions.toPlan, logs: actions.toReadLogs}[action.Kind]?.(verdict);
  return !isHere && guarded(need && lack(need), {href: found, title: action.Command || null}, action.Label);
}

function verdictView(verdict) {
  const {Severity, Subject, Namespace, JobID, NodeID, Lines, NextAt} = verdict;
  const place = JobID ? jobLink({ID: JobID, Namespace}) : NodeID ? nodeLink(NodeID) : link('servers');
  return h('li.verdict', {key: verdict.Key, class: TONES[Severity], 'data-kind': verdict.Kind},
    icon(Severity === 'notice' ? 'info' : TONES[Severity]),
    h('.subject', spoken(`${Severity}: `), h('h2', anchor(place, Subject)),
      h('small', JobID && Namespace !== 'default' && [tag(Namespace), ' '], when(verdict.Since))),
    h('.story',
      h('p', h('strong', verdict.Summary), ' ', verdict.Cause,
        NextAt > now() && ` ${verdict.Next} ${relative(NextAt)}.`),
      Lines.length > 0 && h('pre', Lines.map(plain).join('\n')),
      verdict.Remedy && h('p.quiet', verdict.Remedy)),
    h('.actions', verdict.Actions.map(action => remedyButton(verdict, action))));
}

export function verdictList(verdicts) {
  const view = keep('verdicts', () => ({showsAll: false}));
  const shown = view.showsAll ? verdicts : verdicts.slice(0, SHOWN);
  const rest = verdicts.length - shown.length;
  return verdicts.length > 0 && h('.card.verdicts', h('ul', {'aria-label': 'Problems'}, shown.map(verdictView)),
    rest > 0 && h('footer.pages', button(() => change(view, {showsAll: true}), `Show ${plural(rest, 'other')}`)));
}
