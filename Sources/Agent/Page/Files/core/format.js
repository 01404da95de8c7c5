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

/** Milliseconds since 1970, from any of the API's forms: RFC 3339, nanoseconds, milliseconds or seconds. */
export function instant(time) {
  if (typeof time === 'string') return Date.parse(time);
  return time > 1e15 ? time / 1e6 : time > 1e11 ? time : time * 1000;
}

/** Milliseconds in the largest unit that says something: "40 s", "3 min", "5 h", "2 d". */
export function duration(milliseconds) {
  const seconds = Math.abs(milliseconds) / 1000;
  if (seconds < 60) return `${Math.floor(seconds)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} d`;
}

let skew = 0;
/** The agent's time, by which ages are right even if this machine's clock is wrong. */
export const now = () => Date.now() + skew;
export const setClock = time => skew = time - Date.now();

export function relative(time) {
  const age = now() - instant(time);
  if (age < -1000) return `in ${duration(age)}`;
  return age < 60000 ? 'just now' : `${duration(age)} ago`;
}

export const clock = time => new Date(instant(time)).toTimeString().slice(0, 8);

/** A command line that a shell reads as these words. Absent words are left out. */
export function commandLine(...words) {
  const quoted = word => /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
  return words.flat().filter(word => word || word === 0).map(word => quoted(String(word))).join(' ');
}

export const toBase64 = text => btoa(Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte))
  .join(''));
export const fromBase64 = text => Uint8Array.from(atob(text), character => character.charCodeAt(0));
