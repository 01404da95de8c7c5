// Which ports answer outside the cluster.
import {every, load} from '../core/api.js';
import {path} from '../core/router.js';
import {state} from '../core/store.js';
import {status} from './widgets.js';

const portsOf = network => [...network.ReservedPorts ?? [], ...network.DynamicPorts ?? []];

/** The ports of an allocation's group, and those of its tasks' own `network` blocks. */
export function allPorts({AllocatedResources}) {
  const networks = Object.values(AllocatedResources?.Tasks ?? {}).flatMap(task => task.Networks ?? []);
  return [
    ...AllocatedResources?.Shared?.Ports ?? [],
    ...networks.flatMap(network => portsOf(network).map(port => ({...port, HostIP: network.IP}))),
  ];
}

/** Whether an address is unicast and neither private nor local. The warning in `job plan` uses the same rule. */
function isPublic(address) {
  if (address.includes(':')) return /^[23][\da-f]{3}:/i.test(address);
  const [first, second] = address.split('.').map(Number);
  const isLocal = [0, 10, 127].includes(first) || first >= 224 || (first === 169 && second === 254);
  return !isLocal && !(first === 172 && second >> 4 === 1) && !(first === 192 && second === 168) &&
    !(first === 100 && second >> 6 === 1);
}

/** Warns if a port is public, or if the bridge also maps it on the node's public address. */
export function exposure(allocation, {Label, HostIP}) {
  if (isPublic(HostIP)) return [' ', status('warn', 'Public address')];
  // Behind NAT, the host network `public` has a private address.
  const asked = (allocation.AllocatedResources.Shared.Networks ?? []).flatMap(portsOf);
  if (asked.some(port => port.Label === Label && port.HostNetwork === 'public')) {
    return [' ', status('warn', 'Open to the host’s network')];
  }
  const mode = allocation.AllocatedResources.Shared.Networks?.[0]?.Mode || 'host';
  if (['host', 'none'].includes(mode) || !state.overview.Nodes.some(node => node.ID === allocation.NodeID)) return null;
  const attributes = load(path`node/${allocation.NodeID}`, every(60)).data?.Attributes ?? {};
  const other = attributes['unique.network.public-address'], ipv6 = attributes['unique.network.public-ipv6-address'];
  if (other) return [' ', status('warn', `Also on the public address ${other}`)];
  return ipv6 && mode.startsWith('cni/') ? [' ', status('warn', `May also be on the public address ${ipv6}`)] : null;
}
