// The services that jobs have registered with the cluster, and where each instance listens.
import {every, load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {byName, plural, short, sum} from '../core/format.js';
import {nodeRow} from '../core/live.js';
import {allocationLink, jobLink, link, nodeLink, path, qualified, serviceLink} from '../core/router.js';
import {capability, has, visible} from '../core/session.js';
import {state} from '../core/store.js';
import {nomad, operand} from '../parts/actions.js';
import {allPorts, exposure} from '../parts/exposure.js';
import {addressView, hostAndPort, nameLink, publicLinks} from '../parts/rows.js';
import {inNamespace, isQuietJob, namespaceMenu, usersFirst} from '../parts/scope.js';
import {anchor, command, filterField, filtered, heading, hidden, loaded, section, table,
  tag} from '../parts/widgets.js';

const address = ({Address, Port, Tags}) => addressView(hostAndPort(Address, Port), Tags ?? []);

/** Traefik's tags are configuration, and may hold password hashes, so they are folded. */
function tags({Tags}) {
  const {routing, plain = []} = Object.groupBy(Tags ?? [], text => /^traefik\./i.test(text) ? 'routing' : 'plain');
  return [plain.map(text => tag(text)),
    routing && h('details', h('summary', plural(routing.length, 'Traefik tag')), h('pre', routing.join('\n')))];
}

const names = ({ServiceName, Namespace}) => state.overview.Jobs.filter(job => job.Namespace === Namespace)
  .flatMap(job => job.Names).filter(name => name.Service === ServiceName && name.URL)
  .map(name => nameLink(name, 'address'));

/** The number of addresses shown in a service's row. */
const SHOWN = 3;

function failing({ServiceName, Namespace}) {
  const services = state.overview.Jobs.filter(job => job.Namespace === Namespace)
    .flatMap(job => job.Services).filter(each => each.Name === ServiceName);
  const count = sum(services, each => each.Failing ?? 0);
  return count > 0 && tag(`${count} failing`, 'bad');
}

/** A service's addresses. They are fetched only for visible rows, and again when a job with that service changes. */
function addresses({ServiceName, Namespace}) {
  const owners = state.overview.Jobs
    .filter(job => job.Namespace === Namespace && job.Services.some(each => each.Name === ServiceName));
  const stamp = `${owners.map(job => job.Index)} ${every(10)}`;
  const found = load(within({Namespace}, path`service/${ServiceName}`, {per_page: 100}), stamp).data ?? [];
  const rest = found.length - SHOWN;
  const more = rest > 0 && h('small', `and ${found.length < 100 ? rest : 'many'} more`);
  return [found.slice(0, SHOWN).map(address), more, failing({ServiceName, Namespace})];
}

export function services() {
  if (!has(capability({Namespace: '*'}, 'read-job'))) return [heading({title: 'Services'}), hidden('read-job')];
  const result = load('services?namespace=*', state.overview.Index);
  const all = (result.data ?? []).flatMap(({Namespace, Services}) => Services.map(each => ({...each, Namespace})))
    .sort((a, b) => byName(a.ServiceName, b.ServiceName));
  const own = state.overview.Jobs.filter(isQuietJob)
    .flatMap(job => job.Services.map(({Name}) => `${Name}@${job.Namespace}`));
  const key = each => `${each.ServiceName}@${each.Namespace}`;
  const {rows, more} = usersFirst(inNamespace(all), each => own.includes(key(each)), 'service');
  const none = `${visible('No services')}. Those that are registered in Consul are not listed here.`;
  return [
    heading({title: 'Services', details: [
      result.data && visible(plural(rows.length, 'service')), anchor(link('public'), 'What is public'),
    ]}),
    h('.toolbar', filterField('Filter services'), namespaceMenu(all)),
    loaded(result, () => table('Services', filtered(rows, each => `${each.ServiceName} ${each.Tags}`), [
      {title: 'Service', order: each => each.ServiceName, cell: each => [
        anchor(serviceLink(each.ServiceName, each.Namespace), each.ServiceName),
        each.Namespace !== 'default' && tag(each.Namespace),
      ]},
      state.overview.Jobs.some(job => job.Names.length > 0) &&
        {title: 'Public names', class: 'text lines', cell: names},
      {title: 'Addresses', class: 'text', cell: addresses},
      {title: 'Tags', class: 'text', cell: tags},
    ], {key, size: 20, none})),
    more,
    command('nomad service list'),
  ];
}

export function service(name) {
  const named = qualified(name);
  const result = load(within(named, path`service/${named.ID}`, {per_page: 1000}), state.overview.Index);
  return [
    heading({title: named.ID, trail: [['Services', link('services')]],
      details: names({ServiceName: named.ID, Namespace: named.Namespace}),
      badge: failing({ServiceName: named.ID, Namespace: named.Namespace})}),
    loaded(result, instances => table('Instances', instances ?? [], [
      {title: 'Address', cell: address},
      {title: 'Job', cell: each => anchor(jobLink({ID: each.JobID, Namespace: each.Namespace}), each.JobID)},
      {title: 'Instance', cell: each => anchor(allocationLink(each.AllocID), h('code', short(each.AllocID)))},
      {title: 'Host', cell: each => anchor(nodeLink(each.NodeID), nodeRow(each.NodeID)?.Name ?? short(each.NodeID))},
      {title: 'Tags', class: 'text', cell: tags},
    ], {none: 'No instance is registered'})),
    command(nomad(named, 'service info', operand(named.ID))),
  ];
}

/** Everything that jobs offer outside the cluster: the names of the ingress, and ports. */
export function publicPage() {
  const head = heading({title: 'What is public', trail: [['Services', link('services')]]});
  if (!has(capability({Namespace: '*'}, 'read-job'))) return [head, hidden('read-job')];
  const filter = 'ClientStatus == "running" or ClientStatus == "pending"';
  const result = load(within({Namespace: '*'}, 'allocations', {resources: true, task_states: false, filter}), every(10));
  const ports = (result.data ?? []).flatMap(each => allPorts(each).filter(port => exposure(each, port))
    .map(port => ({...each, port})));
  ports.sort((a, b) => a.port.Value - b.port.Value || byName(a.NodeName, b.NodeName));
  return [
    head,
    section('Through the ingress', null, table('Names', state.overview.Jobs.filter(job => job.URLs.length > 0), [
      {title: 'Job', cell: job => anchor(jobLink(job), job.ID)},
      {title: 'Addresses', class: 'text', cell: publicLinks},
    ], {key: job => job.Key, none: visible('No names')})),
    section('Ports', null, loaded(result, () => table('Ports', ports, [
      {title: 'Job', cell: each => anchor(jobLink({ID: each.JobID, Namespace: each.Namespace}), each.JobID)},
      {title: 'Port', cell: each => anchor(allocationLink(each.ID), each.port.Label)},
      {title: 'Host', cell: each => anchor(nodeLink(each.NodeID), each.NodeName)},
      {title: 'Address', class: 'text', cell: each => [
        h('code', hostAndPort(each.port.HostIP, each.port.Value)), exposure(each, each.port),
      ]},
    ], {key: each => `${each.ID} ${each.port.Label}`, none: visible('No public ports')}))),
  ];
}
