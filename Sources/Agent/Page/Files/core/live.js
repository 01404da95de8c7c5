// The overview's WebSocket (docs/internals/page.md), and the reconnect logic that it shares with the log socket.
import {connect} from './api.js';
import {byName, now, setClock} from './format.js';
import {redraw, state} from './store.js';

/** The agent sends a message every five seconds. After this many milliseconds without one, the connection is lost. */
const SILENCE = 12000;
const REFUSED = 1008;

/** Opens a socket and reconnects until it is closed or refused. `onlost` gets the reason for a refusal, or null. */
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
  // A restarted agent has no state until there is a leader, so keep showing the previous overview.
  if (next.Cluster.State !== 'ready' && !next.Index && previous?.Index) {
    const {Index, Jobs, Nodes, Totals, Rights} = previous;
    Object.assign(next, {Index, Jobs, Nodes, Totals, Rights, isRemembered: true});
    next.AsOf = previous.AsOf || state.confirmedAt;
  }
  if (state.connection !== 'live' || next.Cluster.State !== previous.Cluster.State) state.epoch++;
  Object.assign(state, {overview: next, connection: 'live'});
}

/** Shows the number of problems in the tab's title. Also called while the tab is hidden and nothing is rendered. */
export function showTitle() {
  const {overview, connection} = state;
  const mark = connection === 'lost' ? '(offline) ' : overview?.Totals.Verdicts ? `(${overview.Totals.Verdicts}) ` : '';
  const title = mark + [document.querySelector('h1')?.textContent, 'nomadd'].filter(Boolean).join(' · ');
  if (document.title !== title) document.title = title;
}

/** Opens the overview's socket with the current token. */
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

/** The overview's row for a job. A periodic or dispatched child gets its parent's row. */
export function jobRow({ID, Namespace}) {
  const find = id => state.overview.Jobs.find(job => job.ID === id && job.Namespace === Namespace);
  return find(ID) ?? find(ID.replace(/\/(periodic|dispatch)-[^/]*$/, ''));
}

export const nodeRow = id => nodes.get(id) ?? state.overview.Nodes.find(node => node.ID === id);

/** A stamp for `load` that changes whenever anything about this job changes. */
export const jobStamp = job => jobRow(job)?.Index ?? state.overview.Index;
