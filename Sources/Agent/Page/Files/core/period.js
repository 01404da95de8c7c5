// The period that charts, timeline and logs show together. It is part of the URL, as `since` and `until`.
import {h} from './dom.js';
import {now} from './format.js';
import {parameter, setParameters} from './router.js';
import {keep} from './store.js';

const UNITS = {s: 1000, m: 60000, h: 3600000, d: 86400000};
const PRESETS = ['1h', '6h', '24h', '7d'];
const USUAL = '24h';
/** Counts the choices, so that choosing the same relative period again moves it to the present. */
let choices = 0;

/** Reads "90m" as that long before `end`, or an absolute time. The result is NaN for anything else. */
function read(text, end) {
  const [, count, unit] = text.match(/^(\d+)([smhd])$/) ?? [];
  return unit ? end - count * UNITS[unit] : /^\d{4}-/.test(text) ? new Date(text).getTime() : NaN;
}

/**
 * The chosen period in milliseconds since 1970. It stays the same until the user chooses again or leaves the page, so
 * it can be part of a request's path. `isOpen` means that it ends in the present: a view may then follow what is new.
 * A period that cannot be read becomes the last 24 hours, with `isWrong`.
 */
export function period() {
  const from = parameter('since') || USUAL, to = parameter('until');
  return keep(`period ${from} ${to} ${choices}`, () => {
    const end = Math.ceil(now() / UNITS.m) * UNITS.m, since = read(from, end), until = to ? read(to, end) : end;
    return since >= 0 && since < until ? {since, until, isOpen: !to}
      : {since: read(USUAL, end), until: end, isOpen: true, isWrong: true};
  });
}

/** A time as the URL and the command take it. Text, such as "24h", stays as it is. */
export const timeText = time => typeof time === 'number' ? new Date(time).toISOString().replace(/\.\d+/, '') : time;

/** The parameters that carry the chosen period to another page. */
export const periodParameters = () => ({since: parameter('since'), until: parameter('until')});

/** Chooses a period. Each end is milliseconds since 1970 or a text such as "6h". Without `until` it ends now. */
export function setPeriod(since, until = '') {
  choices++;
  // A step in the browser's history, so that Back undoes a zoom.
  history.pushState(null, '', location.href);
  setParameters({since: timeText(since), until: timeText(until), logs_until: ''});
}

/** The value of a `datetime-local` field, which is in the browser's zone. */
const local = time => new Date(time - new Date(time).getTimezoneOffset() * UNITS.m).toISOString().slice(0, 16);

/** The buttons for the usual periods, and fields for any other. `lead` is a control that comes before them. */
export function periodPicker(lead) {
  const {since, until, isOpen, isWrong} = period(), chosen = isWrong ? USUAL : isOpen && (parameter('since') || USUAL);
  // A field is half-typed most of the time, so nothing is chosen before the form is sent.
  const typed = keep(`period fields ${since} ${until}`, () => ({From: local(since), To: local(until)}));
  const field = name => h('label', name, h('input', {
    type: 'datetime-local', required: true, value: typed[name], min: name === 'To' ? typed.From : null,
    oninput: event => typed[name] = event.target.value,
  }));
  function onsubmit(event) {
    event.preventDefault();
    const from = new Date(typed.From).getTime();
    setPeriod(from, Math.max(new Date(typed.To).getTime(), from + UNITS.m));
  }
  return h('.period', {role: 'group', 'aria-label': 'Period'}, lead,
    h('.presets', PRESETS.map(preset => h('button.button',
      {type: 'button', 'aria-pressed': preset === chosen, onclick: () => setPeriod(preset)},
      preset.replace(/\D/, ' $&')))),
    h('form', {onsubmit}, field('From'), field('To'), h('button.button', 'Show')),
    isWrong && h('span.quiet', {role: 'status'}, 'The period of this link cannot be read.'));
}
