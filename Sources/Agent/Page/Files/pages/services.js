// The services that jobs have registered with the cluster, and where each instance listens.
import {load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {byName, plural, short} from '../core/format.js';
import {nodeRow} from '../core/live.js';
import {allocationLink, jobLink, link, nodeLink, path, qualified} from '../core/router.js';
import {state} from '../core/store.js';
import {nomad, operand} from '../parts/actions.js';
import {addressLink} from '../parts/rows.js';
import {anchor, command, filterField, filtered, heading, loaded, table, tag} from '../parts/widgets.js';

const address = ({Address, Port}) => addressLink(`${Address.includes(':') ? `[${Address}]` : Address}:${Port}`);
const tags = each => (each.Tags ?? []).map(text => tag(text));

/** A service's addresses as far as the overview has them, which spares a request for each row. */
const knownAddresses = ({ServiceName, Namespace}) => state.overview.Jobs.filter(job => job.Namespace === Namespace)
  .flatMap(job => job.Services).filter(each => each.Name === ServiceName).slice(0, 3);

export function services() {
  const result = load('services?namespace=*', state.overview.Index);
  const all = (result.data ?? []).flatMap(({Namespace, Services}) => Services.map(each => ({...each, Namespace})))
    .sort((a, b) => byName(a.ServiceName, b.ServiceName));
  return [
    heading({title: 'Services', details: [result.data && plural(all.length, 'service')]}),
    h('.toolbar', filterField('Filter services')),
    loaded(result, () => table('Services', filtered(all, each => `${each.ServiceName} ${each.Tags}`), [
      {title: 'Service', order: each => each.ServiceName, cell: each => [
        anchor(link(path`services/${each.ServiceName}@${each.Namespace}`), each.ServiceName),
        each.Namespace !== 'default' && tag(each.Namespace),
      ]},
      {title: 'Addresses', class: 'text', cell: each => knownAddresses(each).map(found => addressLink(found.Address))},
      {title: 'Tags', class: 'text', cell: tags},
    ], {key: each => `${each.ServiceName}@${each.Namespace}`, none: 'No job has a service with provider = "nomad"'})),
    command('nomad service list'),
  ];
}

export function service(name) {
  const named = qualified(name);
  const result = load(within(named, path`service/${named.ID}`, {per_page: 1000}), state.overview.Index);
  return [
    heading({title: named.ID, trail: [['Services', link('services')]]}),
    loaded(result, instances => table('Instances', instances ?? [], [
      {title: 'Address', cell: address},
      {title: 'Job', cell: each => anchor(jobLink({ID: each.JobID, Namespace: each.Namespace}), each.JobID)},
      {title: 'Allocation', cell: each => anchor(allocationLink(each.AllocID), h('code', short(each.AllocID)))},
      {title: 'Node', cell: each => anchor(nodeLink(each.NodeID), nodeRow(each.NodeID)?.Name ?? short(each.NodeID))},
      {title: 'Tags', class: 'text', cell: tags},
    ], {none: 'No instance is registered'})),
    command(nomad(named, 'service info', operand(named.ID))),
  ];
}
