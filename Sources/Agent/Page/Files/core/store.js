// What the whole page knows, when it is drawn, and how long the things that a view asks for live.

export const state = {
  /** The agent's `hello`, its latest overview, and when it last said anything. */
  agent: null,
  overview: null,
  confirmedAt: 0,
  /** 'connecting', 'live', 'lost', or 'refused' with the reason in `refusal`. */
  connection: 'connecting',
  refusal: null,
  /** Grows with each connection, leader and action. Whatever was read before is read again. */
  epoch: 0,
  dialog: null,
  toast: null,
  /** A restart in place that this tab is carrying out. */
  restart: null,
};

let draw = () => {};
let isScheduled = false;
const kept = new Map();
const wanted = new Set();

/** Sets the function that draws everything. */
export function drawWith(action) {
  draw = action;
}

/** Draws now. Only for answers to keys and clicks whose result the next event relies on. */
export function drawNow() {
  isScheduled = false;
  wanted.clear();
  draw();
  for (const [key, thing] of kept) {
    if (wanted.has(key)) continue;
    kept.delete(key);
    thing.close?.();
  }
}

/** Draws in the next frame, however often it is called before. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  requestAnimationFrame(() => isScheduled && drawNow());
}

/** Assigns `values` to `target`, and shows the result. */
export function change(target, values) {
  Object.assign(target, values);
  drawNow();
}

/**
 * A view's own state, request or socket: made at first use, and the same in every later drawing. After the first
 * drawing that does not ask for it, it is forgotten and its `close` is called.
 */
export function keep(key, make) {
  wanted.add(key);
  if (!kept.has(key)) kept.set(key, make());
  return kept.get(key);
}

/** A field's text as it was when typing last paused, for searches that are work for the servers. */
export function settled(name, typed) {
  const search = keep(`settled ${name}`, () => ({typed, text: typed}));
  if (search.typed !== typed) {
    search.typed = typed;
    clearTimeout(search.timer);
    search.timer = setTimeout(() => change(search, {text: typed}), 300);
  }
  return search.text;
}

/** Says something briefly, to screen readers too. */
export function toast(text, tone = 'good') {
  const shown = state.toast = {text, tone};
  setTimeout(() => state.toast === shown && change(state, {toast: null}), tone === 'good' ? 4000 : 8000);
  redraw();
}
