// The web UI's global state, the scheduling of renders, and the lifetime of resources that views own.

export const state = {
  /** The agent's `hello`, its latest overview, and the time of its last message. */
  agent: null,
  overview: null,
  confirmedAt: 0,
  /** 'connecting', 'live', 'lost', or 'refused' with the reason in `refusal`. */
  connection: 'connecting',
  refusal: null,
  /** Incremented on each reconnect, change of cluster state and action, which makes `load` fetch everything again. */
  epoch: 0,
  /** Whether the user has chosen this page within the web UI. Any website can load a URL or move in the history. */
  isPageChosen: false,
  dialog: null,
  toast: null,
  /** The progress of the in-place restart that this tab is running, if any. */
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

/** Renders synchronously. Only for key and click handlers whose result the next event relies on. */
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

/** Schedules a render for the next frame. Repeated calls are coalesced. */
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
 * Returns a view's state, request or socket, which `make` creates on first use and later renders reuse. After the first
 * render that does not ask for `key`, the value is dropped and its `close` is called.
 */
export function keep(key, make) {
  wanted.add(key);
  if (!kept.has(key)) kept.set(key, make());
  return kept.get(key);
}

/** Debounces a field: returns its text as of the last pause in typing. For searches that query the servers. */
export function settled(name, typed) {
  const search = keep(`settled ${name}`, () => ({typed, text: typed}));
  if (search.typed !== typed) {
    search.typed = typed;
    clearTimeout(search.timer);
    search.timer = setTimeout(() => change(search, {text: typed}), 300);
  }
  return search.text;
}

/** Shows a short-lived message, which screen readers also announce. */
export function toast(text, tone = 'good') {
  const shown = state.toast = {text, tone};
  setTimeout(() => state.toast === shown && change(state, {toast: null}), tone === 'good' ? 4000 : 8000);
  redraw();
}
