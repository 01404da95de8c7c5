// The servers, as this agent knows them. That needs no leader, so a cluster can be watched as it forms.
import {every, load} from '../core/api.js';
import {h} from '../core/dom.js';
import {capital, number, plural} from '../core/format.js';
import {state} from '../core/store.js';
import {saveSnapshot} from '../parts/admin.js';
import {actionButton} from '../parts/dialog.js';
import {icon} from '../parts/icons.js';
import {verdictList} from '../parts/verdicts.js';
import {command, facts, heading, hidden, quiet, status, tag, when} from '../parts/widgets.js';

const STATES = {
  ready: ['good', 'Has a leader'], forming: ['busy', 'Forming'], leaderless: ['bad', 'No leader'],
  unreachable: ['bad', 'Unreachable'],
};

function seat(server, cluster, health) {
  const backup = state.overview.Backups.find(each => each.Server === server.Name);
  const isWell = server.IsReachable;
  const role = server.IsLeader ? 'Leader' : server.IsVoter ? 'Voter' : cluster.Voters ? 'Not voting' : 'Waiting';
  return h('li.card.seat', {key: `${server.Name} ${server.Address}`},
    h('header', icon('hosts'), h('h2', server.Name), tag(role, server.IsLeader && 'busy')),
    h('p', status(isWell ? 'good' : server.Status === 'left' ? 'idle' : 'bad',
      isWell || server.Status === 'left' ? capital(server.Status) : 'Unreachable'), h('code', server.Address)),
    server.NomaddVersion && facts([['Version', `nomadd ${server.NomaddVersion}`]]),
    health && facts([
      ['Log index', number(health.LastIndex)], ['Term', health.LastTerm],
      [health.Healthy ? 'Healthy since' : 'Unhealthy since', when(health.StableSince)],
    ]),
    backup && facts([['Last backup', backup.At ? when(backup.At) : 'None yet']]),
    server.Note && h('p', quiet(capital(server.Note))));
}

function tolerance({State, Servers, Needed}) {
  const spare = Servers.filter(server => server.IsVoter && server.IsReachable).length - Needed;
  if (State !== 'ready' || !Servers.length) return null;
  return spare > 0 ? `${plural(spare, 'server')} may fail` : 'No server may fail';
}

export function servers() {
  const {Cluster: cluster, Rights, Verdicts} = state.overview;
  const isForming = cluster.State === 'forming';
  // Autopilot's health endpoint returns an error while a server is unhealthy. A diagnostic covers that case.
  const isWhole = cluster.State === 'ready' && cluster.Servers.every(server => server.IsReachable);
  const healths = isWhole && Rights.Operator ? load('operator/autopilot/health', every(5)).data?.Servers : null;
  const awaited = isForming ? Math.max(0, Math.min(cluster.Expected - cluster.Present, 9)) : 0;
  return [
    heading({title: 'Servers', badge: status(...STATES[cluster.State]), details: [
      `Region ${cluster.Region}`,
      isForming ? `${cluster.Present} of ${cluster.Expected} have met`
        : cluster.Voters > 0 && `A quorum is ${cluster.Needed} of ${plural(cluster.Voters, 'voter')}`,
      tolerance(cluster),
    ], actions: actionButton(saveSnapshot())}),
    verdictList(Verdicts.filter(verdict => /^(no-leader|forming|unreachable|server-\w+)$/.test(verdict.Kind))),
    h('ul.tiles', {'aria-label': 'Servers'},
      cluster.Servers.map(server => seat(server, cluster, healths?.find(each => each.Address === server.Address))),
      Array.from({length: awaited}, () => h('li.card.seat.awaited',
        h('header', icon('hosts'), h('h2', 'Another server')), h('p', status('busy', 'Expected'))))),
    !cluster.Servers.length && cluster.Present > 0 && hidden('agent:read or node:read'),
    command('nomad operator quorum'),
  ];
}
