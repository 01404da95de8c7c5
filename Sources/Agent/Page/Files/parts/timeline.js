// What happened to a job, a node or the cluster, as the servers have recorded it.
import {every, load} from '../core/api.js';
import {h} from '../core/dom.js';
import {clock, commandLine, duration, moment, now, number, short} from '../core/format.js';
import {periodParameters, timeText} from '../core/period.js';
import {jobLink, link, nodeLink, withQuery} from '../core/router.js';
import {capability, has} from '../core/session.js';
import {TONES} from './verdicts.js';
import {anchor, command, empty, hidden, loaded, notice, quiet, section, spoken, tag, when} from './widgets.js';

const MINUTE = 60000;
/** What is shown before and after an entry that is chosen. A cause comes before its effect. */
const BEFORE = 30 * MINUTE, AFTER = 10 * MINUTE;

/** The parameters of an entry's task and period. The logs end at a crash or a reboot, which later lines would hide. */
const around = ({Kind, At, Until, IsOngoing, Task}) => ({
  task: Task,
  since: timeText(Math.floor((At - BEFORE) / MINUTE) * MINUTE),
  until: IsOngoing || Until + AFTER > now() ? '' : timeText(Math.ceil((Until + AFTER) / MINUTE) * MINUTE),
  logs_until: ['crash', 'node'].includes(Kind) && timeText((Kind === 'node' ? Until : At) + 2000),
});

/** The page that shows an entry's moment: the history of its job, or else of its node or of the cluster. */
const momentLink = entry => entry.JobID
  ? jobLink({ID: entry.JobID, Namespace: entry.Namespace}, 'history', around(entry))
  : entry.NodeID ? withQuery(nodeLink(entry.NodeID), around(entry)) : link('history', around(entry));

const tone = ({Kind, Severity}) => TONES[Severity] ?? {outcome: 'good', release: 'busy'}[Kind];
const day = time => new Date(time).toLocaleDateString('en', {weekday: 'long', month: 'long', day: 'numeric'});
/** The end of a stretch, with its day only if that differs. */
const end = (start, time) => day(start) === day(time) ? clock(time) : moment(time);

function sentence(entry) {
  const {Kind, Severity, Subject, Namespace, Text, Place} = entry;
  const name = Subject + (['', 'default'].includes(Namespace) ? '' : `@${Namespace}`);
  return [
    Severity && spoken(`${Severity}: `), h('strong', name), Kind === 'problem' ? ': ' : ' ', Text,
    Place && ` on ${Place}`,
  ];
}

function extent({Kind, At, Until, Count, IsOngoing}) {
  if (Count > 1) return `${number(Count)} times` + (Until > At ? `, until ${end(At, Until)}` : '');
  if (Kind !== 'problem') return '';
  return IsOngoing ? 'Still going on' : `Until ${end(At, Until)}, for ${duration(Until - At)}`;
}

function entryView(entry) {
  const {Key, Kind, At, Version, Author, Commit, Detail, Lines} = entry;
  const facts = [
    extent(entry), Author && `by ${Author === 'Bootstrap Token' ? 'the management token' : Author}`,
    Commit && ['commit ', h('code', {title: Commit}, shortCommit(Commit))],
  ].filter(Boolean);
  return h('li', {key: Key, class: tone(entry), 'data-kind': Kind},
    h('time', {datetime: new Date(At).toISOString()}, clock(At)),
    h('.story',
      h('p', h('a', {href: momentLink(entry), title: 'Show this moment'}, sentence(entry)),
        Version != null && [' ', tag(`v${Version}`)]),
      Detail && h('p.quiet', Detail),
      Lines.length > 0 && h('pre', {'aria-label': 'Last words'}, Lines.join('\n')),
      facts.length > 0 && h('p.details', facts.map(fact => h('span', fact)))));
}

const entryList = all => h('.card.entries', {tabindex: 0, role: 'group', 'aria-label': 'Entries'},
  [...Map.groupBy(all, entry => day(entry.At))].map(([name, entries]) =>
    h('div', {key: name}, h('h3', name), h('ol', entries.map(entryView)))));

/** Keeps a suffix, such as the mark of uncommitted changes. */
export const shortCommit = commit => commit.replace(/^[\da-f]{9,}/, short);

const omissionView = ({Text, Period: part}) =>
  notice('idle', part && h('strong', `${moment(part.Since)} to ${end(part.Since, part.Until)}. `), Text);

/** Only nomadd's servers keep a timeline. */
const answered = (result, view, otherwise) => [404, 501].includes(result.error?.status)
  ? otherwise ?? empty('These servers keep no timeline') : loaded(result, view);

/**
 * The section for a period. `filter` has the parameters of `/v1/timeline`, and `words` begin the same as a command.
 * `otherwise` is shown if the servers keep no timeline.
 */
export function timelineSection(filter, {since, until, isOpen}, words, otherwise) {
  const result = load(withQuery('timeline', {...filter, since, until: !isOpen && until}), isOpen ? every(5) : '');
  const given = periodParameters(), [nomad, ...operands] = words;
  const options = Object.entries(given).filter(([, value]) => value).map(([name, value]) => `-${name}=${value}`);
  const entries = section('Timeline', null, answered(result, ({Entries, Omissions}) => [
    result.error && notice('warn', `This may be out of date: ${result.error.message}`),
    Omissions.map(omissionView),
    Entries.length > 0 ? entryList(Entries) : empty('Nothing is recorded for this period'),
    !given.since && h('p', h('a.more', {href: withQuery(location.pathname, {since: '7d'})},
      'These are the last 24 hours. Show the week')),
  ], otherwise));
  return [entries, result.data && command(commandLine('nomad', nomad, options, operands))];
}

/** The runs of a periodic or parameterized job are in the timeline of their parent. */
export function jobTimeline({ID, ParentID, Namespace}, chosen) {
  const job = ParentID || ID;
  return timelineSection({job, namespace: Namespace}, chosen,
    [['job', 'timeline', Namespace !== 'default' && `-namespace=${Namespace}`], job.startsWith('-') && '--', job]);
}

/** The newest entries of the week that `isWanted` accepts, in one line each. */
export function activity(isWanted) {
  if (!has({node: 'read'}) && !has(capability({Namespace: '*'}, 'read-job'))) {
    return section('Activity', null, hidden('read-job'));
  }
  return section('Activity', h('a.more', {href: link('history', {since: '7d'})}, 'History'),
    answered(load('timeline?since=7d&limit=30', every(5)), ({Entries}) => {
      const shown = Entries.filter(isWanted).slice(0, 12);
      return shown.length === 0 ? empty('Nothing is recorded for the last week')
        : h('ol.card.timeline', shown.map(entry => h('li', {key: entry.Key, class: tone(entry)},
          h('p', anchor(momentLink(entry), sentence(entry)), extent(entry) && quiet(` · ${extent(entry)}`)),
          when(entry.At))));
    }));
}
