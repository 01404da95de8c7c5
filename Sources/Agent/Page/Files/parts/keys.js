// The keyboard: shortcuts, their list, and the search that leads to any page, job, node or allocation.
import {h} from '../core/dom.js';
import {allocationLink, go, jobLink, link, nodeLink} from '../core/router.js';
import {change, state} from '../core/store.js';
import {openDialog} from './dialog.js';
import {icon} from './icons.js';

/** The main pages. `key` follows g, as in Nomad's page, and `paths` are the first segments that belong to it. */
export const PLACES = [
  {name: 'Overview', key: 'h', paths: ['']},
  {name: 'Jobs', key: 'j', paths: ['jobs', 'allocations', 'exec', 'evaluations', 'deployments']},
  {name: 'Nodes', key: 'c', paths: ['clients', 'topology']},
  {name: 'Servers', key: 's', paths: ['servers']},
  {name: 'Services', key: 'e', paths: ['services']},
  {name: 'Variables', key: 'v', paths: ['variables']},
  {name: 'Volumes', key: 'r', paths: ['storage', 'csi']},
];

function matches(text) {
  const wanted = text.trim().toLowerCase(), {Jobs = [], Nodes = []} = state.overview ?? {};
  const all = [
    ...Jobs.map(job => ({name: job.ID, kind: 'jobs', note: job.Namespace, href: () => jobLink(job)})),
    ...Nodes.map(node => ({name: node.Name, kind: 'nodes', note: node.Address, href: () => nodeLink(node.ID)})),
    ...PLACES.map(({name, paths}) => ({name, kind: name.toLowerCase(), href: () => link(paths[0])})),
    {name: 'Run a job', kind: 'plus', href: () => link('jobs/run')},
  ];
  const place = entry => entry.name.toLowerCase().indexOf(wanted);
  const found = all.filter(entry => place(entry) >= 0).sort((a, b) => place(a) - place(b)).slice(0, 10);
  const isID = /^[\da-f]{4}[\da-f-]*$/.test(wanted);
  return isID ? [...found, {name: `Allocation ${wanted}`, kind: 'jobs', href: () => allocationLink(wanted)}] : found;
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
        placeholder: 'A job, a node, a page or an allocation’s ID', onkeydown,
        oninput: event => change(view, {text: event.target.value, index: 0}),
      }),
      h('ul', {id: 'found', role: 'listbox', 'aria-label': 'Results'}, found.map((entry, index) => h('li', {
        id: `found-${index}`, role: 'option', 'aria-selected': index === view.index, onclick: () => go(entry.href()),
      }, icon(entry.kind), h('span', entry.name), h('small', entry.note)))),
      !found.length && h('p.quiet', {role: 'status'}, 'Nothing has this name.'),
    ];
  }, 'search');
}

/** Single keys get in the way of speech input, so they can be turned off. */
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
