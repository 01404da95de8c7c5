// The variables pages. A value enters the DOM only when the user reveals it, and never appears in the CLI command.
import {call, load, post, remove, within} from '../core/api.js';
import {h} from '../core/dom.js';
import {plural} from '../core/format.js';
import {go, joined, link, path, qualified, variableLink} from '../core/router.js';
import {capability, has, visible} from '../core/session.js';
import {change, keep, state} from '../core/store.js';
import {nomad, operand} from '../parts/actions.js';
import {jobsOfVariable, ofPurging, ofSaving} from '../parts/consequences.js';
import {actionButton} from '../parts/dialog.js';
import {users} from '../parts/rows.js';
import {inNamespace, isInternalVariable, namespaceMenu, proposedNamespace, usersFirst} from '../parts/scope.js';
import {anchor, button, command, copy, field, filterField, filtered, heading, hidden, iconButton, loaded, section,
  spoken, table, tag, toggle, when} from '../parts/widgets.js';

const segmentsOf = text => joined(text.split('/'));
const endpoint = (variable, parameters) => within(variable, `var/${segmentsOf(variable.Path)}`, parameters);

/** Turns a check-and-set conflict (409) into a readable error. */
const explained = isNew => error => Promise.reject(error.status !== 409 ? error
  : new Error(isNew ? 'A variable with this path exists.' : 'Somebody has changed or locked it meanwhile.'));

/** The `KEY=value` lines of a .env file as items. Throws for a line that is neither that, a comment nor empty. */
function parseEnvironment(text) {
  return text.split('\n').flatMap((line, index) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [, key, ...values] = line.trim()
      .match(/^(?:export\s+)?([\w.-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|(?!["'])(.*?))(?:\s+#.*)?$/) ?? [];
    if (!key) throw new Error(`Line ${index + 1} of the .env text is not KEY=value.`);
    const escaped = values[0]?.replace(/\\([n"\\])/g, (_, letter) => letter === 'n' ? '\n' : letter);
    return [[key, escaped ?? values[1] ?? values[2]]];
  });
}

function itemFields(values) {
  const without = item => change(values, {items: values.items.filter(each => each !== item)});
  const valueField = item => !item.isHidden ? field('Value', item, 'value', {tag: 'textarea', rows: 1})
    : h('div', h('button.button', {type: 'button', onclick: () => change(item, {isHidden: false})},
      'Show and change', spoken(` ${item.key}`)));
  return [
    values.items.map(item => h('.item',
      field('Key', item, 'key', {required: !values.pasted || Boolean(item.value)}), valueField(item),
      iconButton('close', `Remove ${item.key}`, () => without(item)))),
    values.pasted !== undefined && field('Lines of a .env file, which replace items of the same key', values, 'pasted',
      {tag: 'textarea', rows: 4, placeholder: 'KEY=value', autofocus: true}),
    h('.toolbar', button(() => change(values, {items: [...values.items, {key: '', value: ''}]}), 'Add an item'),
      values.pasted === undefined && button(() => change(values, {pasted: ''}), 'Paste a .env')),
  ];
}

/** The items to store. `nomad deploy` keeps later values of NAME as NAME__2 and so on, which follow a changed NAME. */
function itemsOf(old, pairs) {
  const items = new Map(pairs), isChanged = key => items.has(key) && items.get(key) !== old?.Items?.[key];
  for (const key of items.keys()) {
    const [, name, number] = key.match(/^(.+)__(\d+)$/) ?? [];
    if (number > 1 && isChanged(name) && !isChanged(key)) items.set(key, items.get(name));
  }
  return items;
}

/** The keys of the stored items that the form changes, and of those that it removes. */
function differences(old, values) {
  // A pasted line that is still incomplete counts as a change, and is refused when saving.
  const pasted = (values.pasted ?? '').split('\n').flatMap(line => {
    try { return parseEnvironment(line); } catch { return [[line.split('=')[0].trim(), null]]; }
  });
  const now = itemsOf(old, [...values.items.map(item => [item.key, item.value]), ...pasted]);
  const keys = Object.keys(old.Items ?? {}).filter(key => now.get(key) !== old.Items[key]);
  return {changed: keys.filter(key => now.has(key)), removed: keys.filter(key => !now.has(key))};
}

/** Returns what has gone wrong, or ''. */
async function restart({job, groups}) {
  const query = new URLSearchParams(groups.map(name => ['group', name]));
  const address = `${within(job, path`job/${job.ID}/rolling-restart`)}&${query}`;
  try {
    await post(address);
    return '';
  } catch (error) {
    return `${job.ID} keeps the old values until you restart it: ${error.message}`;
  }
}

function save(old) {
  let restarts = [];
  const index = old?.ModifyIndex ?? 0, items = Object.entries(old?.Items ?? {'': ''});
  const Namespace = old?.Namespace ?? proposedNamespace('variables-write');
  return {
    label: old ? 'Edit' : 'New variable', title: old ? `Edit ${old.Path}` : 'New variable', confirm: 'Save',
    done: 'The variable is saved.', asks: !old,
    needs: capability({Namespace: old?.Namespace ?? '*'}, 'variables-write'),
    values: {Path: old?.Path, Namespace, items: items.map(([key, value]) => ({key, value, isHidden: Boolean(old)}))},
    warnings: old && (values => ofSaving(old, differences(old, values), found => { restarts = found; })),
    fields: values => [
      !old && field('Path', values, 'Path', {required: true, autofocus: true, placeholder: 'nomad/jobs/web'}),
      !old && field('Namespace', values, 'Namespace', {required: true}),
      itemFields(values),
    ],
    command: values => nomad(values, 'var put', `-check-index=${index}`, operand(values.Path || 'PATH'),
      values.items.map(item => `${item.key || 'KEY'}=...`)),
    async run(values) {
      const typed = values.items.filter(item => item.key).map(item => [item.key, item.value]);
      if (new Map(typed).size < typed.length) throw new Error('Two items have the same key.');
      const Items = Object.fromEntries(itemsOf(old, [...typed, ...parseEnvironment(values.pasted ?? '')]));
      await call(endpoint(values, {cas: index}), {method: 'PUT', body: {Items}}).catch(explained(!old));
      const failures = (await Promise.all(restarts.map(restart))).filter(Boolean);
      if (failures.length) throw new Error(`The variable is saved, but ${failures.join(' ')}`);
      go(variableLink(values), Boolean(old));
    },
  };
}

const purge = variable => ({
  label: 'Delete', title: `Delete ${variable.Path}`, done: 'The variable is deleted.', tone: 'danger',
  needs: capability(variable, 'variables-destroy'),
  effect: () => 'All its items are deleted. This cannot be undone.',
  warnings: () => ofPurging(variable),
  command: () => nomad(variable, 'var purge', `-check-index=${variable.ModifyIndex}`, operand(variable.Path)),
  run: () => remove(endpoint(variable, {cas: variable.ModifyIndex}))
    .then(() => go(link('variables')), explained(false)),
});

export function variables() {
  if (!has(capability({Namespace: '*'}, 'variables'))) {
    return [heading({title: 'Variables', actions: actionButton(save())}), hidden('a variables block in a policy')];
  }
  const result = load('vars?namespace=*', state.overview.Index);
  const {rows, more} = usersFirst(inNamespace(result.data), isInternalVariable, 'variable');
  return [
    heading({title: 'Variables', details: [result.data && visible(plural(rows.length, 'variable'))],
      actions: actionButton(save(), 'primary')}),
    h('.toolbar', filterField('Filter variables'), namespaceMenu(result.data)),
    loaded(result, () => table('Variables', filtered(rows, each => `${each.Path} ${each.Namespace}`), [
      {title: 'Path', order: each => each.Path, cell: each => [
        anchor(variableLink(each), each.Path), each.Namespace !== 'default' && tag(each.Namespace),
        each.Lock && tag('locked', 'warn'),
      ]},
      {title: 'Changed', class: 'number', order: each => each.ModifyTime, cell: each => when(each.ModifyTime)},
    ], {key: each => `${each.Path}@${each.Namespace}`, none: visible('No variables')})),
    more,
    command('nomad var list'),
  ];
}

export function variable(...names) {
  const {ID: Path, Namespace} = qualified(names.join('/'));
  const result = load(endpoint({Path, Namespace}), state.overview.Index), found = result.data;
  const shown = keep(`shown of ${Path}@${Namespace}`, () => Object.create(null));
  return [
    heading({
      title: Path, trail: [['Variables', link('variables')]],
      details: [`Namespace ${Namespace}`, found && ['Changed ', when(found.ModifyTime)]],
      actions: found && [actionButton(save(found)), actionButton(purge(found))],
    }),
    loaded(result, ({Items}) => table('Items', Object.entries(Items ?? {}), [
      {title: 'Key', cell: ([key]) => h('code', key)},
      {title: 'Value', class: 'text', cell: ([key, value]) =>
        shown[key] ? h('code', value) : [h('code', {'aria-hidden': true}, '••••••••••'), spoken('hidden')]},
      {title: '', class: 'end', cell: ([key, value]) => [
        toggle('Show', Boolean(shown[key]), () => change(shown, {[key]: !shown[key]})),
        iconButton('copy', `Copy ${key}`, () => copy(value)),
      ]},
    ], {key: ([key]) => key, none: 'No items'})),
    found && has(capability(found, 'read-job')) && section('Read by', null,
      users(jobsOfVariable(found, state.overview.Index), 'No job names this path')),
    command(nomad({Namespace}, 'var get', operand(Path))),
  ];
}
