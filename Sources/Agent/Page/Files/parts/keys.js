// Keyboard shortcuts, their help dialog, and the global search.
import {literal, load} from '../core/api.js';
import {h} from '../core/dom.js';
import {nodeRow} from '../core/live.js';
import {allocationLink, go, jobLink, link, nodeLink, serviceLink, variableLink, volumeLink} from '../core/router.js';
import {capability, has} from '../core/session.js';
import {change, settled, state} from '../core/store.js';
import {jobsWhere} from './consequences.js';
import {openDialog} from './dialog.js';
import {icon} from './icons.js';

/** The main pages. The shortcut is g followed by `key`, and `paths` are the first URL segments of the page. */
export const PLACES = [
  {name: 'Overview', key: 'h', paths: ['']},
  {name: 'Jobs', key: 'j', paths: ['jobs', 'allocations', 'exec', 'evaluations', 'deployments']},
  {name: 'HTTPS', key: 't', paths: ['https']},
  {name: 'Hosts', key: 'c', paths: ['clients', 'topology']},
  {name: 'History', key: 'y', paths: ['history'], isFurther: true},
  {name: 'Servers', key: 's', paths: ['servers'], isFurther: true},
  {name: 'Services', key: 'e', paths: ['services', 'public'], isFurther: true},
  {name: 'Variables', key: 'v', paths: ['variables'], isFurther: true},
  {name: 'Volumes', key: 'r', paths: ['storage', 'csi'], isFurther: true},
];

/** Search candidates that the overview lacks: variables, volumes and jobs by image, if the token may list them. */
function storedThings(wanted) {
  const may = right => state.overview && has(capability({Namespace: '*'}, right));
  const list = (right, path) => may(right) && load(path).data || [];
  const image = settled('image', wanted);
  const withImage = image.length > 2 && image === wanted && may('read-job') && jobsWhere({Namespace: '*'},
    `any g.Tasks as t { t.Config.image contains ${literal(image)} }`).data || [];
  return [
    ...list('variables', 'vars?namespace=*').map(each =>
      ({name: each.Path, kind: 'variables', note: each.Namespace, href: () => variableLink(each)})),
    ...list('host-volume-read', 'volumes?type=host&namespace=*').map(each =>
      ({name: each.Name, kind: 'volumes', note: nodeRow(each.NodeID)?.Name, href: () => volumeLink(each)})),
    ...withImage.map(job =>
      ({name: job.ID, kind: 'jobs', note: `image with ${image}`, also: image, href: () => jobLink(job)})),
  ];
}

function matches(text) {
  const wanted = text.trim().toLowerCase(), {Jobs = [], Nodes = []} = state.overview ?? {};
  const all = [
    ...Jobs.map(job => ({name: job.ID, kind: 'jobs', note: job.Namespace, href: () => jobLink(job)})),
    ...Nodes.map(({ID, Name, Address}) =>
      ({name: Name, kind: 'hosts', note: Address, also: Address, href: () => nodeLink(ID)})),
    ...PLACES.map(({name, paths}) => ({name, kind: name.toLowerCase(), href: () => link(paths[0])})),
    {name: 'Run a job', kind: 'plus', href: () => link('jobs/run')},
    ...Jobs.flatMap(job => job.Services.map(({Name, Address}) =>
      ({name: Name, kind: 'services', note: Address, also: Address, href: () => serviceLink(Name, job.Namespace)}))),
    ...storedThings(wanted),
  ];
  function place({name, also}) {
    const at = name.toLowerCase().indexOf(wanted);
    // A match in the name comes before one in an address or an image.
    return at < 0 && also?.includes(wanted) ? Number.MAX_SAFE_INTEGER : at;
  }
  const found = all.map(entry => [place(entry), entry]).filter(([at]) => at >= 0).sort(([a], [b]) => a - b)
    .slice(0, 10).map(([, entry]) => entry);
  const isID = /^[\da-f]{4}[\da-f-]*$/.test(wanted);
  return isID ? [...found, {name: `Instance ${wanted}`, kind: 'jobs', href: () => allocationLink(wanted)}] : found;
}

export function openSearch() {
  const view = {text: '', index: 0};
  openDialog('Search', () => {
    const found = matches(view.text);
    function onkeydown(event) {
      const step = {ArrowDown: 1, ArrowUp: found.length - 1}[event.key];
      if (!found.length || !step && event.key !== 'Enter') return;
      event.preventDefault();
      if (step) change(view, {index: (view.index + step) % found.length});
      else go((found[view.index] ?? found[0]).href());
    }
    return [
      h('input', {
        role: 'combobox', 'aria-label': 'Search', 'aria-expanded': true, 'aria-controls': 'found', autofocus: true,
        'aria-activedescendant': found.length ? `found-${view.index}` : null, spellcheck: 'false', value: view.text,
        placeholder: 'A name, an image, an address or an ID', onkeydown,
        oninput: event => change(view, {text: event.target.value, index: 0}),
      }),
      h('ul', {id: 'found', role: 'listbox', 'aria-label': 'Results'}, found.map((entry, index) => h('li', {
        id: `found-${index}`, role: 'option', 'aria-selected': index === view.index, onclick: () => go(entry.href()),
      }, icon(entry.kind), h('span', entry.name), h('small', entry.note)))),
      !found.length && h('p.quiet', {role: 'status'}, 'Nothing has this name.'),
    ];
  }, 'search');
}

/** Single-key shortcuts interfere with speech input, so they can be turned off. */
const OFF = 'nomadd.keys-off';

export function openHelp() {
  const rows = [
    ['Search', '/'], ['Filter this page', 'f'], ['Next and previous row', 'j', 'k'], ['Run a job', 'g', 'n'],
    ...PLACES.map(({name, key}) => [name, 'g', key]), ['This list', '?'],
  ];
  const onchange = event => localStorage.setItem(OFF, event.target.checked ? '' : 'true');
  openDialog('Keys', () => [
    h('dl.keys', rows.map(([name, ...keys]) => h('div', h('dt', name), h('dd', keys.map(key => h('kbd', key)))))),
    h('label.check', h('input', {type: 'checkbox', checked: !localStorage.getItem(OFF), onchange}), 'Use these keys'),
  ]);
}

function moveByRow(step) {
  const rows = [...document.querySelectorAll('main :is(tbody tr, .verdict):has(a, button)')];
  const index = rows.findIndex(row => row.contains(document.activeElement));
  rows[Math.max(0, Math.min(index + step, rows.length - 1))]?.querySelector('a, button').focus();
}

const SINGLE = {
  '/': openSearch, '?': openHelp, j: () => moveByRow(1), k: () => moveByRow(-1),
  f: () => document.querySelector('input.filter')?.focus(),
};
let previous = '';

addEventListener('keydown', event => {
  const {key, target} = event, hasModifier = event.ctrlKey || event.metaKey || event.altKey;
  if (state.dialog || target.closest('.screen, .editor')) return;
  const isTyping = target.closest('input, textarea, select');
  let action = hasModifier && key === 'k' && openSearch;
  if (!hasModifier && !isTyping && !localStorage.getItem(OFF)) {
    const place = key === 'n' ? 'jobs/run' : PLACES.find(each => each.key === key)?.paths[0];
    action = previous === 'g' && place !== undefined ? () => go(link(place)) : SINGLE[key];
    previous = key;
  }
  if (!action) return;
  event.preventDefault();
  action();
});
