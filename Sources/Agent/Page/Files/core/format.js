// Numbers, sizes and times as people read them.

export const number = new Intl.NumberFormat('en').format;
export const plural = (count, noun, many = `${noun}s`) => `${number(count)} ${count === 1 ? noun : many}`;
export const short = id => id.slice(0, 8);
export const capital = text => text.charAt(0).toUpperCase() + text.slice(1);
export const sum = (list, pick) => list.reduce((total, each) => total + pick(each), 0);

/** "a, b and c", with at most five names. */
export function listed(names, conjunction = 'and') {
  const shown = names.length > 5 ? [...names.slice(0, 4), `${names.length - 4} others`] : names;
  return shown.length > 1 ? `${shown.slice(0, -1).join(', ')} ${conjunction} ${shown.at(-1)}` : shown.join();
}

/** Compares names so that web[2] comes before web[10]. */
export const byName = new Intl.Collator('en', {numeric: true}).compare;

function scaled(value, step, units) {
  let unit = 0;
  for (; value >= step && unit < units.length - 1; unit++) value /= step;
  return `${Number(value.toFixed(value < 100 && unit > 0 ? 1 : 0))} ${units[unit]}`;
}

export const bytes = value => scaled(value, 1024, ['B', 'KB', 'MB', 'GB', 'TB', 'PB']);
export const megabytes = value => scaled(value, 1024, ['MB', 'GB', 'TB', 'PB']);
export const megahertz = value => scaled(value, 1000, ['MHz', 'GHz', 'THz']);
export const cores = count => count > 0 && count < 0.005 ? '< 0.01 cores'
  : plural(Number(count.toFixed(count < 1 ? 2 : 1)), 'core');

/** Milliseconds since 1970, from any of the API's forms: RFC 3339, nanoseconds, milliseconds or seconds. */
export function instant(time) {
  if (typeof time === 'string') return Date.parse(time);
  return time > 1e15 ? time / 1e6 : time > 1e11 ? time : time * 1000;
}

/** Formats milliseconds in a single unit: "40 s", "3 min", "5 h", "2 d". */
export function duration(milliseconds) {
  const seconds = Math.abs(milliseconds) / 1000;
  if (seconds < 60) return `${Math.floor(seconds)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} d`;
}

let skew = 0;
/** The time on the agent's clock, so that ages are correct even if the browser's clock is wrong. */
export const now = () => Date.now() + skew;
export const setClock = time => skew = time - Date.now();

export function relative(time) {
  const age = now() - instant(time);
  if (age < -1000) return `in ${duration(age)}`;
  return age < 60000 ? 'just now' : `${duration(age)} ago`;
}

/** The day and the time in this browser's zone: "Mar 3, 14:05:09". */
export const moment = time =>
  `${new Date(instant(time)).toLocaleDateString('en', {month: 'short', day: 'numeric'})}, ${clock(time)}`;

const DAYS = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday', 'Sunday'];
const SHORTHANDS = {'@hourly': '0 * * * *', '@daily': '0 0 * * *', '@weekly': '0 0 * * 0', '@monthly': '0 0 1 * *'};

/** The usual forms of a cron expression in words. Any other is returned as it is. */
export function schedule(cron, zone) {
  const fields = (SHORTHANDS[cron] ?? cron).trim().split(/\s+/), [minute, hour, day, month, weekday] = fields;
  if (fields.length !== 5 || month !== '*') return cron;
  const isNumber = text => /^\d+$/.test(text), isDaily = day === '*' && weekday === '*';
  // A step that does not divide the hour or the day leaves a shorter gap at its end.
  const step = (text, whole) =>
    text === '*' ? 1 : /^\*\/\d+$/.test(text) && whole % text.slice(2) === 0 && +text.slice(2);
  const every = (count, unit) => `every ${count > 1 ? plural(count, unit) : unit}`;
  if (isDaily && hour === '*' && step(minute, 60)) return every(step(minute, 60), 'minute');
  if (!isNumber(minute)) return cron;
  if (isDaily && step(hour, 24)) return `${every(step(hour, 24), 'hour')} at :${minute.padStart(2, 0)}`;
  const days = isDaily ? 'daily' : day === '*' ? DAYS[weekday] && `every ${DAYS[weekday]}`
    : weekday === '*' && isNumber(day) && `on day ${day} of each month`;
  return days && isNumber(hour) ? `${days} at ${hour.padStart(2, 0)}:${minute.padStart(2, 0)} ${zone || 'UTC'}` : cron;
}

/** "web.app[1]", or "web[1]" if the group has the same name as its job. */
export const instanceName = ({Name, JobID, TaskGroup}) =>
  JobID && TaskGroup === JobID ? Name.slice(JobID.length + 1) : Name;

export const clock = time => new Date(instant(time)).toTimeString().slice(0, 8);

/** Joins words into a shell command line, quoting as needed. Absent words are left out. */
export function commandLine(...words) {
  // A terminal acts on pasted control characters even between quotes.
  const escaped = word => word.replaceAll("'", "'\\''").replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu,
    control => `'$'${encodeURIComponent(control).replaceAll('%', '\\x')}''`);
  const quoted = word => /^[\w@%+=:,./-]+$/.test(word) ? word : `'${escaped(word)}'`;
  return words.flat().filter(word => word || word === 0).map(word => quoted(String(word))).join(' ');
}

export const toBase64 = text => btoa(Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte))
  .join(''));
export const fromBase64 = text => Uint8Array.from(atob(text), character => character.charCodeAt(0));
