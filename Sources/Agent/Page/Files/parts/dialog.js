// Everything that changes the cluster is an action, and is confirmed in one kind of dialog, which names the effect and
// shows the command that does the same.
import {h} from '../core/dom.js';
import {obstacle} from '../core/session.js';
import {change, redraw, state, toast} from '../core/store.js';
import {command, guarded, iconButton, notice} from './widgets.js';

/** Opens a modal dialog with the content that `view` returns. The browser traps and later restores the focus. */
export function openDialog(title, view, kind) {
  change(state, {dialog: {title, view, kind}});
}

export const closeDialog = () => change(state, {dialog: null});

export const dialogView = ({title, view, kind}) => h('.dialog', {key: title, class: kind},
  h('header', h('h2', {id: 'dialog-title'}, title), iconButton('close', 'Close', closeDialog)), view());

/**
 * The button for an action: `{label, title, needs, command, run, done}` and optionally `effect`, `fields`, `values`,
 * `asks` (a field takes the focus), `confirm` and `tone`. `needs` is passed to `obstacle`. Members that are functions
 * receive the form's values. `warnings` comes from consequences.js, and confirming is disabled until it has a result.
 * An unavailable button stays focusable and shows the reason.
 */
export function actionButton(action, tone) {
  const props = {key: action.label, class: tone || (action.tone === 'danger' && 'risky'), title: action.title};
  const onclick = () => confirm(action);
  return guarded(obstacle(action.needs), {...props, 'aria-haspopup': 'dialog', onclick}, action.label);
}

function confirm(action) {
  const values = {...action.values};
  const progress = {isBusy: false, isWaiting: false, error: null};
  let warnings = [];
  // A dangerous action focuses Cancel, so that pressing Enter twice destroys nothing.
  const isRisky = action.tone === 'danger';
  async function submit(event) {
    event?.preventDefault();
    // Enter in a field often comes before the warnings for what was typed. It counts if there turn out to be none.
    progress.isWaiting = Boolean(action.asks) && !warnings;
    if (progress.isBusy || !warnings) return;
    const dialog = state.dialog;
    change(progress, {isBusy: true, error: null});
    try {
      await action.run(values);
      if (state.dialog === dialog) state.dialog = null;
      state.epoch++;
      toast(action.done);
    } catch (error) {
      if (state.dialog === dialog) Object.assign(progress, {isBusy: false, error});
      else toast(error.message, 'bad');
    }
    redraw();
  }
  function foresight() {
    // Freeze the warnings while the action runs, so that its own changes do not cause new ones.
    if (action.warnings && !progress.isBusy) warnings = action.warnings(values);
    if (progress.isWaiting && warnings) {
      progress.isWaiting = false;
      if (!warnings.length) queueMicrotask(submit);
    }
    return h('.warnings', {role: 'status'},
      warnings ? warnings.map(text => notice('warn', text)) : h('p.loading', 'Checking what this does…'));
  }
  openDialog(action.title, () => h('form', {onsubmit: submit},
    action.effect && h('p', action.effect(values)),
    foresight(),
    action.fields?.(values),
    command(action.command(values)),
    progress.error && notice('bad', h('pre', progress.error.message)),
    h('footer',
      h('button.button', {type: 'button', onclick: closeDialog, autofocus: isRisky && !action.asks}, 'Cancel'),
      h('button.button', {
        class: action.tone ?? 'primary', 'aria-disabled': progress.isBusy || !warnings,
        autofocus: !isRisky && !action.asks,
      }, action.confirm ?? action.label))));
}
