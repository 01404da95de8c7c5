// What running tasks use at present, from the samples that their nodes take every ten seconds.
import {every, load, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {bytes, cores, sum} from '../core/format.js';
import {capability, has} from '../core/session.js';
import {state} from '../core/store.js';

/** In a larger cluster, a list does not ask every node. */
const NODES_MAX = 50;

/** The tone for a share of a limit; nothing while there is room. */
export const strain = share => share >= 0.95 ? 'bad' : share >= 0.85 ? 'warn' : null;

/** The samples of a namespace's tasks, or of those that `narrowing` names by `job` or `node_id`. */
export function samples(Namespace, narrowing) {
  const {Cluster, Totals, Limits} = state.overview;
  if (Limits || Cluster.State !== 'ready' || !narrowing && Totals.Nodes > NODES_MAX) return [];
  if (!Totals.Allocations || !has(capability({Namespace}, 'read-job'))) return [];
  const {data, error} = load(within({Namespace}, 'usage/tasks', narrowing), every(10));
  return !error && data?.Tasks || [];
}

/** The sum of samples, with the tone of the one that is nearest to its limit. `Instances` counts their allocations. */
export function added(tasks) {
  const total = name => [name, sum(tasks, task => task.Usage[name])];
  return {
    ...Object.fromEntries(['CPU', 'CPUReserved', 'Memory', 'MemoryReserved'].map(total)),
    Instances: new Set(tasks.map(task => task.AllocID)).size,
    tone: strain(Math.max(0, ...tasks.map(({Usage}) => Usage.MemoryLimit && Usage.Memory / Usage.MemoryLimit))),
  };
}

/** A table's cell: what is used, above what is reserved. `used` is absent if it is not known. */
export const useCell = (used, reserved, tone) =>
  [used && h('span.use', {class: tone}, used), h('small.limit', `${reserved} reserved`)];

/** Each is `[title, format]`; the title is also the member of a sample. */
export const MEASURES = [['CPU', cores], ['Memory', bytes]];
