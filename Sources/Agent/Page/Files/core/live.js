// The overview's WebSocket (docs/internals/page.md), and what every socket needs to outlive an agent's restart.
import {connect} from './api.js';
import {byName, now, setClock} from './format.js';
import {redraw, state} from './store.js';

/** The agent says something every five seconds. A cable that is pulled says nothing at all. */
const SILENCE = 12000;
const REFUSED = 1008;

/** Keeps a socket open until it is closed or refused. `onlost` gets null, or the reason of a refusal. */
export function follow(path, parameters, onmessage, onlost) {
  let socket, timer, pause = 0;
  function after(delay, action) {
    clearTimeout(timer);
    timer = setTimeout(action, delay);
  }
  function close() {
    clearTimeout(timer);
    socket.close();
  }
  function lose(event) {
    close();
    if (event?.code === REFUSED) return onlost(event.reason || 'Permission denied');
    pause = Math.min(2 * pause + 100, 2000);
    after(pause, open);
    onlost(null);
  }
  function open() {
    after(SILENCE, lose);
    socket = connect(path, parameters, {onclose: lose, onmessage(message) {
      pause = 0;
      after(SILENCE, lose);
      onmessage(message);
    }});
  }
  open();
  return {close};
}

/** The rows as the agent has sent them, by key. */
const jobs = new Map(), nodes = new Map();
let socket;

function merged(rows, changed, gone, before, compare) {
  if (before && !changed.length && !gone.length) return before;
  for (const row of changed) rows.set(row.Key, row);
  for (const key of gone) rows.delete(key);
  return [...rows.values()].sort(compare);
}

function apply({Type, Overview: next, GoneJobs = [], GoneNodes = []}) {
  const previous = state.overview;
  if (Type === 'overview') setClock(next.Now);
  const base = Type === 'change' && !previous.isRemembered ? previous : {};
  if (Type === 'overview') for (const rows of [jobs, nodes]) rows.clear();
  next.Jobs = merged(jobs, next.Jobs, GoneJobs, base.Jobs,
    (a, b) => byName(a.ID, b.ID) || byName(a.Namespace, b.Namespace));
  next.Nodes = merged(nodes, next.Nodes, GoneNodes, base.Nodes, (a, b) => byName(a.Name, b.Name));
  // An agent that has just started and has no leader knows less than this page did.
  if (next.Cluster.State !== 'ready' && !next.Index && previous?.Index) {
    const {Index, Jobs, Nodes, Activity, Totals, Rights} = previous;
    Object.assign(next, {Index, Jobs, Nodes, Activity, Totals, Rights, isRemembered: true});
    next.AsOf = previous.AsOf || state.confirmedAt;
  }
  if (state.connection !== 'live' || next.Cluster.State !== previous.Cluster.State) state.epoch++;
  Object.assign(state, {overview: next, connection: 'live'});
}

/** The tab's title counts the problems. It is also set while the tab is hidden, when nothing is drawn. */
export function showTitle() {
  const {overview, connection} = state;
  const mark = connection === 'lost' ? '(offline) ' : overview?.Totals.Verdicts ? `(${overview.Totals.Verdicts}) ` : '';
  const title = mark + [document.querySelector('h1')?.textContent, 'nomadd'].filter(Boolean).join(' · ');
  if (document.title !== title) document.title = title;
}

/** Connects, with the token of the moment. */
export function goLive() {
  socket?.close();
  state.connection = 'connecting';
  socket = follow('overview/live', {}, message => {
    if (message.Type === 'hello') state.agent = message;
    if (message.Overview) apply(message);
    state.confirmedAt = now();
    showTitle();
    redraw();
  }, refusal => {
    Object.assign(state, {connection: refusal ? 'refused' : 'lost', refusal});
    if (refusal) state.overview = state.dialog = null;
    showTitle();
    redraw();
  });
}

/** The overview's row of a job, which is that of its parent for a child, or of a node. */
export function jobRow({ID, Namespace}) {
  const find = id => state.overview.Jobs.find(job => job.ID === id && job.Namespace === Namespace);
  return find(ID) ?? find(ID.replace(/\/(periodic|dispatch)-[^/]*$/, ''));
}

export const nodeRow = id => nodes.get(id) ?? state.overview.Nodes.find(node => node.ID === id);

/** A stamp for `load` that changes with anything of this job. */
export const jobStamp = job => jobRow(job)?.Index ?? state.overview.Index;
